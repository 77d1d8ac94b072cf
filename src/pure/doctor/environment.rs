//! Findings about the environment of a member's PostgreSQL: other management programs, privileges,
//! overridden settings and collations.
use super::local::slow_log;
use super::{Finding, HostFacts, Severity, warning};
use crate::patroni::snapshot::Snapshot;

pub fn findings(snapshot: &Snapshot, host: &HostFacts) -> Vec<Finding> {
    let found = [managers(host), start_conf(host), collations(host), overridden(host)];
    found.into_iter().chain([root(host), raft_disk(snapshot, host)]).flatten().collect()
}

/// Reports other PostgreSQL managers. The finding is informational, because they may manage a
/// different server.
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

/// Reports a collation version mismatch. PostgreSQL detects it only when a client connects to the
/// database, and still serves queries.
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

/// Reports a daemon that runs as root, but only as a service. A manually started daemon, such as
/// that of `surus demo`, is assumed to be a trial.
fn root(host: &HostFacts) -> Option<Finding> {
    let text = String::from("its daemon runs as root");
    let remedy = "start it as PostgreSQL's account, as docs/surus.service does; or give that account raft.data_dir with \
                  all that lies there while the daemon is stopped";
    let is_told = host.is_root && host.service.is_some();
    is_told.then(|| Finding::new(Severity::Info, "root", text, remedy))
}

/// Reports a slow Raft log on a disk shared with PostgreSQL, whose writes can delay renewals until
/// the lease is lost. Most hosts share the disk, which is harmless while it is fast.
fn raft_disk(snapshot: &Snapshot, host: &HostFacts) -> Option<Finding> {
    let is_shared = |holds: &Vec<&str>| holds.len() > 1 && holds.contains(&"raft.data_dir");
    let shared = host.disks.iter().any(|disk| is_shared(&disk.holds));
    let text = String::from("its Raft log shares a disk with PostgreSQL's data");
    let remedy = "where commits keep the disk busy, give raft.data_dir one of its own";
    let is_told = shared && slow_log(snapshot).is_some();
    is_told.then(|| Finding::new(Severity::Info, "raft_disk", text, remedy))
}
