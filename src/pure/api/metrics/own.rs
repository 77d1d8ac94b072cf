//! The series that Patroni lacks: Raft, the lease, the guard, leader changes and replica builds.
use super::super::snapshot::Snapshot;
use super::{Page, certificates};
use crate::api::admin::pause;
use crate::api::sites;

pub(super) fn own(page: &mut Page, snapshot: &Snapshot, files: &[(&'static str, i64)]) {
    let raft = &snapshot.view.raft;
    let guard = &snapshot.local.guard;
    page.flag(
        "surus_writable",
        "1 if PostgreSQL on this node accepts writes and is allowed to.",
        snapshot.is_writable(),
    );
    let is_witness = snapshot.config.postgresql.is_none();
    page.flag(
        "surus_witness",
        "1 if this member is a witness, which has no PostgreSQL.",
        is_witness,
    );
    page.flag("surus_lease_held", "1 if this node holds the leader lease.", snapshot.lease());
    page.counter(
        "surus_lease_epoch",
        "Epoch of the most recently granted lease.",
        snapshot.view.cluster.epoch,
    );
    page.flag("surus_raft_quorum", "1 if a quorum was seen within ttl.", snapshot.fresh());
    page.flag("surus_raft_leader", "1 if this node is the arbiter.", raft.role == "leader");
    page.counter("surus_raft_term", "Current Raft term.", raft.term);
    page.counter("surus_raft_commit_index", "Index of the last committed Raft entry.", raft.commit);
    page.counter("surus_raft_applied_index", "Index of the last applied Raft entry.", raft.applied);
    page.counter(
        "surus_raft_fsync_total",
        "Number of durable writes to the Raft log.",
        raft.fsync_count,
    );
    page.gauge(
        "surus_raft_fsync_max_microseconds",
        "Duration of the slowest durable write to the Raft log.",
        raft.fsync_max_us,
    );
    build(page, snapshot);
    leader_change(page, snapshot);
    site_losses(page, snapshot);
    page.gauge(
        "surus_parallel_primaries",
        "Number of members other than the leader that were made primaries manually during a pause.",
        pause::second_primaries(snapshot).len(),
    );
    let waits = snapshot.view.cluster.resume_waits_for().is_some();
    page.flag(
        "surus_resume_waits",
        "1 while resuming from a pause is waiting for the leader.",
        waits,
    );
    commits(page, snapshot);
    page.flag("surus_guard_armed", "1 if a guard is armed for PostgreSQL.", guard.armed);
    page.counter(
        "surus_guard_fenced_total",
        "Number of times the guard has fenced PostgreSQL.",
        guard.fenced_count,
    );
    let watchdog = &snapshot.local.watchdog;
    let open = watchdog.fed_at.is_some();
    page.flag("surus_watchdog_open", "1 if the kernel watchdog is active on this node.", open);
    certificates::ends(page, snapshot, files);
}

fn commits(page: &mut Page, snapshot: &Snapshot) {
    let lacks_standby = snapshot.without_synchronous().is_some();
    let (is_blocked, waits) = (snapshot.commits_are_blocked(), snapshot.commits_wait());
    let help = "1 if synchronous mode is on but commits do not wait for any standby. 0 in a \
                cluster with one server.";
    page.flag("surus_commits_unprotected", help, lacks_standby && !is_blocked && !waits);
    let help = "1 if a commit has waited 2 s for a standby, or strict synchronous mode has none.";
    page.flag(
        "surus_commits_blocked",
        help,
        is_blocked || waits && snapshot.waiting_commits() != Some(0),
    );
}

fn site_losses(page: &mut Page, snapshot: &Snapshot) {
    let losses = sites::losses(snapshot);
    page.gauges(
        "surus_site_loss_survivable",
        "1 if the cluster would accept writes and keep every commit after losing this site now.",
        "site",
        losses.iter().map(|loss| (loss.name.as_str(), u8::from(loss.survivable).to_string())),
    );
}

/// Adds the observed phases of the last leader change, and the WAL lost in leader changes.
fn leader_change(page: &mut Page, snapshot: &Snapshot) {
    let change = snapshot.view.cluster.leader_changes.last();
    let seen = change.into_iter().flat_map(|change| change.phases.named());
    let seen = seen.filter_map(|(phase, at)| Some((phase, at?)));
    page.gauges(
        "surus_leader_change_seconds",
        "Time from the previous leader's last heartbeat to each phase of the last leader change.",
        "phase",
        seen.map(|(phase, ms)| (phase, format!("{}.{:03}", ms / 1000, ms % 1000))),
    );
    let lost = snapshot.view.cluster.losses.iter().map(|loss| loss.bytes);
    page.counter(
        "surus_lost_wal_bytes_total",
        "Known bytes of WAL that new leaders lacked compared with their predecessors.",
        lost.fold(0, u64::saturating_add),
    );
}

/// Adds the replica build series. They always exist, so that alerts can precede the first build.
fn build(page: &mut Page, snapshot: &Snapshot) {
    let build = snapshot.facts().and_then(|facts| facts.build.clone());
    page.flag("surus_replica_build", "1 while a replica build is in progress.", build.is_some());
    let build = build.unwrap_or_default();
    page.gauge(
        "surus_replica_build_attempt",
        "Number of the build's current round over all methods, 0 if there is no build.",
        build.attempt,
    );
    page.gauge("surus_replica_build_bytes_done", "Bytes copied so far.", build.bytes_done);
    page.gauge(
        "surus_replica_build_bytes_total",
        "Size of the source in bytes, 0 while unknown.",
        build.bytes_total,
    );
    page.gauge(
        "surus_replica_build_bytes_per_second",
        "Copy rate in bytes per second.",
        build.bytes_per_second,
    );
    page.flag(
        "surus_replica_build_backing_off",
        "1 while the build waits to retry after all methods or the start of the new replica \
         failed.",
        build.next_attempt_s.is_some(),
    );
}
