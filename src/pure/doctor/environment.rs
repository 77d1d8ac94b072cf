//! Findings about what surrounds a member's PostgreSQL on its host: other managers, rights, settings and collations
//! that come from elsewhere.
use super::local::slow_log;
use super::{Finding, HostFacts, Severity, warning};
use crate::patroni::snapshot::Snapshot;

pub fn findings(snapshot: &Snapshot, host: &HostFacts) -> Vec<Finding> {
    let found = [managers(host), start_conf(host), collations(host), overridden(host)];
    found.into_iter().chain([root(host), raft_disk(snapshot, host)]).flatten().collect()
}

/// It may be there for another PostgreSQL, which Surus cannot know.
fn managers(host: &HostFacts) -> Option<Finding> {
    let names = host.other_managers.join(" and ");
    let text = format!("{names} runs on its host as well, and knows nothing of the leader's lease");
    let remedy =
        "see which data directory it manages; if it is this one, stop it and disable its service";
    let found = || Finding::new(Severity::Info, "other_manager", text, remedy);
    (!names.is_empty()).then(found)
}

fn start_conf(host: &HostFacts) -> Option<Finding> {
    let file = host.start_conf.as_ref()?;
    let text = format!(
        "the distribution starts its PostgreSQL when the host boots, before Surus knows who leads ({file})"
    );
    Some(warning("starts_at_boot", text, format!("write `manual` into {file}")))
}

/// PostgreSQL finds out by itself only when a client connects to the database, and then serves all the same.
fn collations(host: &HostFacts) -> Option<Finding> {
    let names = host.other_collations.as_ref()?;
    let text = format!(
        "its host sorts text in another way than the one on which {names} was made: indexes on text miss rows there"
    );
    let remedy = "bring all hosts to one version of the C library or ICU; then, on the leader, `REINDEX DATABASE NAME` \
                  and `ALTER DATABASE NAME REFRESH COLLATION VERSION`";
    Some(warning("collations", text, remedy))
}

fn overridden(host: &HostFacts) -> Option<Finding> {
    let text = format!(
        "here other values than those of the dynamic configuration count: {}",
        host.overridden.join(", ")
    );
    let remedy = "if that is not meant: `ALTER SYSTEM RESET NAME` there, or take them out of the node's own file; then \
                  `surus ctl reload`";
    let found = || Finding::new(Severity::Info, "overridden", text, remedy);
    (!host.overridden.is_empty()).then(found)
}

/// Of a service alone: a daemon that a person has started, as `surus demo` does, is there for a trial.
fn root(host: &HostFacts) -> Option<Finding> {
    let text = String::from("its daemon runs as root");
    let remedy = "start it as PostgreSQL's account, as docs/surus.service does; or give that account raft.data_dir with \
                  all that lies there while the daemon is stopped";
    let is_told = host.is_root && host.service.is_some();
    is_told.then(|| Finding::new(Severity::Info, "root", text, remedy))
}

/// A write of PostgreSQL's that keeps the disk busy can cost the lease. It is so on most hosts, and does no harm while
/// the disk is fast.
fn raft_disk(snapshot: &Snapshot, host: &HostFacts) -> Option<Finding> {
    let is_shared = |holds: &Vec<&str>| holds.len() > 1 && holds.contains(&"raft.data_dir");
    let shared = host.disks.iter().any(|disk| is_shared(&disk.holds));
    let text = String::from("its Raft log shares a disk with PostgreSQL's data");
    let remedy = "where commits keep the disk busy, give raft.data_dir one of its own";
    let is_told = shared && slow_log(snapshot).is_some();
    is_told.then(|| Finding::new(Severity::Info, "raft_disk", text, remedy))
}
