//! The series that Patroni does not have: Raft, the lease, the guard, leader changes and replica
//! builds.
use super::super::snapshot::Snapshot;
use super::{Page, certificates};
use crate::patroni::admin::pause;

pub(super) fn own(page: &mut Page, snapshot: &Snapshot) {
    let raft = &snapshot.view.raft;
    let guard = &snapshot.local.guard;
    page.flag(
        "surus_writable",
        "1 if PostgreSQL here takes writes and may.",
        snapshot.is_writable(),
    );
    page.flag("surus_lease_held", "1 if this node holds the leader lease.", snapshot.lease());
    page.counter("surus_lease_epoch", "Number of the last grant.", snapshot.view.cluster.epoch);
    page.flag("surus_raft_quorum", "1 if a quorum was seen within ttl.", snapshot.fresh());
    page.flag("surus_raft_leader", "1 if this node is the arbiter.", raft.role == "leader");
    page.counter("surus_raft_term", "Raft's term.", raft.term);
    page.counter("surus_raft_commit_index", "Raft's last committed entry.", raft.commit);
    page.counter("surus_raft_applied_index", "Raft's last applied entry.", raft.applied);
    page.counter("surus_raft_fsync_total", "Durable writes of the Raft log.", raft.fsync_count);
    page.gauge(
        "surus_raft_fsync_max_microseconds",
        "The slowest durable write of the Raft log.",
        raft.fsync_max_us,
    );
    build(page, snapshot);
    leader_change(page, snapshot);
    page.gauge(
        "surus_parallel_primaries",
        "Members that run as a primary beside the leader, made by hand in a pause.",
        pause::second_primaries(snapshot).len(),
    );
    let waits = snapshot.view.cluster.resume_waits_for().is_some();
    page.flag("surus_resume_waits", "1 while the end of a pause waits for the leader.", waits);
    let strict = snapshot.dynamic.synchronous_mode_strict;
    page.flag(
        "surus_commits_unprotected",
        "1 in synchronous mode while commits wait for no standby.",
        snapshot.without_synchronous().is_some() && !strict,
    );
    page.flag("surus_guard_armed", "1 if a guard watches PostgreSQL.", guard.armed);
    page.counter(
        "surus_guard_fenced_total",
        "How often the guard had to stop PostgreSQL.",
        guard.fenced_count,
    );
    let watchdog = &snapshot.local.watchdog;
    let open = watchdog.fed_at.is_some();
    page.flag("surus_watchdog_open", "1 if the kernel's watchdog counts for this node.", open);
    certificates::ends(page, snapshot);
}

/// Adds the observed phases of the last leader change, and the amount of WAL lost in leader
/// changes.
fn leader_change(page: &mut Page, snapshot: &Snapshot) {
    let change = snapshot.view.cluster.leader_changes.last();
    let seen = change.into_iter().flat_map(|change| change.phases.named());
    let seen = seen.filter_map(|(phase, at)| Some((phase, at?)));
    page.gauges(
        "surus_leader_change_seconds",
        "From the last sign of the leader before to each phase of the last change of leader.",
        "phase",
        seen.map(|(phase, ms)| (phase, format!("{}.{:03}", ms / 1000, ms % 1000))),
    );
    let lost = snapshot.view.cluster.losses.iter().map(|loss| loss.bytes);
    page.counter(
        "surus_lost_wal_bytes_total",
        "Bytes of WAL that new leaders lacked of those before them, as far as it is known.",
        lost.fold(0, u64::saturating_add),
    );
}

/// Adds the replica build series. They are always present, so that alerts can be written before the
/// first build.
fn build(page: &mut Page, snapshot: &Snapshot) {
    let build = snapshot.facts().and_then(|facts| facts.build.clone());
    page.flag("surus_replica_build", "1 while a replica build is under way.", build.is_some());
    let build = build.unwrap_or_default();
    page.gauge(
        "surus_replica_build_attempt",
        "Which round over all methods the build is in, 0 without one.",
        build.attempt,
    );
    page.gauge(
        "surus_replica_build_bytes_done",
        "Bytes that were copied so far.",
        build.bytes_done,
    );
    page.gauge(
        "surus_replica_build_bytes_total",
        "Bytes that the source has, 0 while that is unknown.",
        build.bytes_total,
    );
    page.gauge(
        "surus_replica_build_bytes_per_second",
        "How fast the copy grows.",
        build.bytes_per_second,
    );
    page.flag(
        "surus_replica_build_backing_off",
        "1 while every method, or the start on the copy, has failed and the next attempt is waited for.",
        build.next_attempt_s.is_some(),
    );
}
