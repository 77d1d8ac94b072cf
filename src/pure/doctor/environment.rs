//! Findings about the environment of a member's PostgreSQL: other management programs, privileges,
//! overridden settings and collations.
use super::local::slow_log;
use super::{Finding, HostFacts, Severity, warning};
use crate::api::snapshot::Snapshot;

pub fn findings(snapshot: &Snapshot, host: &HostFacts) -> Vec<Finding> {
    let found = [managers(host), start_conf(host), collations(snapshot, host), overridden(host)];
    found.into_iter().chain([root(host), raft_disk(snapshot, host)]).flatten().collect()
}

/// Reports other PostgreSQL managers, only as information because they may manage another server.
fn managers(host: &HostFacts) -> Option<Finding> {
    let names = host.other_managers.join(" and ");
    let text =
        format!("{names} is also running on this host and is not aware of the leader's lease");
    let remedy = "check which data directory it manages; if it is this member's, stop it and disable its \
         service";
    let found = || Finding::new(Severity::Info, "other_manager", text, remedy);
    (!names.is_empty()).then(found)
}

fn start_conf(host: &HostFacts) -> Option<Finding> {
    let file = host.start_conf.as_ref()?;
    let text = format!(
        "the distribution starts PostgreSQL at boot, before Surus knows which member is the \
         leader ({file})"
    );
    Some(warning("starts_at_boot", text, format!("write `manual` to {file}")))
}

/// Reports a collation version mismatch. A recorded order replaces this check, except for indexes
/// that are older than the record, as in adopted or restored data.
fn collations(snapshot: &Snapshot, host: &HostFacts) -> Option<Finding> {
    let cluster = &snapshot.view.cluster;
    let differs = snapshot.facts().is_some_and(|facts| cluster.sorts_differently(facts));
    let names = host.other_collations.as_ref().filter(|_| !differs)?;
    let text =
        format!("the collation version of this host differs from the one used to create {names}");
    if cluster.sort_order.is_none() {
        let remedy = "use the same version of the C library or ICU on all hosts; then run `REINDEX \
             DATABASE NAME` and `ALTER DATABASE NAME REFRESH COLLATION VERSION` on the leader";
        let text = format!("{text}: indexes on text columns may miss rows on this member");
        return Some(warning("collations", text, remedy));
    }
    let remedy = "if the data came from another operating system, rebuild its indexes; `ALTER \
         DATABASE NAME REFRESH COLLATION VERSION` on the leader ends PostgreSQL's warnings";
    let text = format!("{text}, but the member shows no difference from the recorded sort order");
    Some(Finding::new(Severity::Info, "collations", text, remedy))
}

fn overridden(host: &HostFacts) -> Option<Finding> {
    let text = format!(
        "parameters of the dynamic configuration are overridden on this member: {}",
        host.overridden.join(", ")
    );
    let remedy = "if this is unintended, run `ALTER SYSTEM RESET NAME` on this member or remove them from \
         its configuration file; then run `surus ctl reload`";
    let found = || Finding::new(Severity::Info, "overridden", text, remedy);
    (!host.overridden.is_empty()).then(found)
}

/// Reports a daemon that runs as root, but only as a service. A manually started daemon, such as
/// that of `surus demo`, is assumed to be a trial.
fn root(host: &HostFacts) -> Option<Finding> {
    let text = String::from("the daemon runs as root");
    let remedy = "start the daemon as PostgreSQL's OS user, as docs/surus.service does; or, while the \
         daemon is stopped, make that user the owner of raft.data_dir and its contents";
    let is_reported = host.is_root && host.service.is_some();
    is_reported.then(|| Finding::new(Severity::Info, "root", text, remedy))
}

/// Reports a slow Raft log on a disk shared with PostgreSQL, whose writes can delay renewals until
/// the lease is lost. Most hosts share the disk, which is harmless while it is fast.
fn raft_disk(snapshot: &Snapshot, host: &HostFacts) -> Option<Finding> {
    let is_shared = |holds: &Vec<&str>| holds.len() > 1 && holds.contains(&super::disk::RAFT);
    let shared = host.disks.iter().any(|disk| is_shared(&disk.holds));
    let text = String::from("the Raft log shares a disk with PostgreSQL's data");
    let remedy = "if commits keep the disk busy, move raft.data_dir to a separate disk";
    let is_reported = shared && slow_log(snapshot).is_some();
    is_reported.then(|| Finding::new(Severity::Info, "raft_disk", text, remedy))
}
