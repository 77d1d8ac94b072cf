//! Tests the wait for a last primary, n2, that is not available for the election.
use serde_json::json;

use super::tests::{Case, report};
use super::*;
use crate::cluster::facts::Phase;
use crate::cluster::facts::sql::{SqlFacts, SqlFailure};
use crate::cluster::failover::cause::Cause;
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::state::command::Command;
use crate::cluster::state::{ClusterState, FailoverRequest, Initialize, Lease, Purpose, Sync};
use crate::consensus::context::Example;
use crate::consensus::election::ending::{Ending, explain};
use crate::postgres::state::Role;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

pub(super) fn absent() -> Case {
    let mut case = Case::new("n2", 0, true);
    case.is_n2_connected = false;
    case
}

/// Ends the lease of `holder` with `command`.
fn ended(mut case: Case, holder: RaftId, command: Command) -> Case {
    let cluster = &mut case.example.cluster;
    cluster.lease = Some(Lease::new(holder, cluster.epoch, 6_000, Purpose::Lead));
    case.seen.record_end(Ending::of(cluster, &command).map(|it| it.end));
    cluster.apply(9, command);
    case
}

pub(super) fn release(epoch: u64, cause: Cause, end: Option<u64>) -> Command {
    let shutdown = end.map(|end| Status { optime: Lsn(end), timeline: 3 });
    let reason = cause.release_reason("");
    Command::Release { epoch, reason, shutdown, hand_over_to: None, carried_out: false }
}

fn stopped_at(end: u64) -> Case {
    ended(absent(), 2, release(4, Cause::DaemonStopped, Some(end)))
}

fn expired(case: Case, last: Option<LastLeader>) -> Case {
    let reason = Cause::Unreachable.expiry_reason("n2", 6_000, "");
    ended(case, 2, Command::LeaseOver { epoch: 4, reason, last, judged_at: None })
}

pub(super) fn primary_at(position: u64) -> Facts {
    let sql = Some(SqlFacts { timeline: 3, flush_lsn: Lsn(position), ..SqlFacts::default() });
    Facts { sql, ..report(2, PgState::Running) }
}

fn synchronous(case: Case) -> Case {
    let mut case = case.configured(json!({"synchronous_mode": true}));
    let sync = Sync { leader: "n2".into(), sync_standby: vec!["n1".into()], ..Sync::default() };
    case.example.cluster.sync = Some(sync);
    case
}

/// Promise P2.
#[test]
fn candidate_behind_clean_stop_waits_for_absent_primary() {
    assert_eq!(stopped_at(548).wait_s(), Some(300));
    assert_eq!(synchronous(stopped_at(548)).wait_s(), Some(300));
    let (_, decision) = stopped_at(548).decide(1_000);
    let cause = "waiting for n2, which has more WAL and is stopped or unreachable";
    assert!(decision.reason.starts_with(cause), "{}", decision.reason);
    let mut after_snapshot = stopped_at(548).remembering(&primary_at(500));
    after_snapshot.seen.record_end(None);
    assert_eq!(after_snapshot.wait_s(), Some(300));
}

#[test]
fn candidate_that_lacks_no_record_before_shutdown_checkpoint_does_not_wait() {
    assert_eq!([stopped_at(400).wait_s(), stopped_at(500).wait_s()], [Some(0), Some(0)]);
    let at_segment = |end| {
        let mut case = stopped_at(end);
        case.n1_at = Lsn(16 << 20);
        case.wait_s()
    };
    assert_eq!([40, 48].map(|bytes| at_segment((16 << 20) + bytes)), [Some(0), Some(300)]);
}

#[test]
fn ordinary_failover_does_not_wait() {
    assert_eq!(expired(absent().remembering(&primary_at(900)), None).wait_s(), Some(0));
    let last = Some(LastLeader { epoch: 4, on: 3, at: Lsn(900), left: None });
    assert_eq!(expired(absent(), last).wait_s(), Some(0), "all daemons restarted afterwards");
    let full =
        || ended(absent().remembering(&primary_at(900)), 2, release(4, Cause::DiskFull, None));
    assert_eq!(full().wait_s(), Some(0));
    assert_eq!(full().with_wal_end(8 << 20).wait_s(), Some(0), "a burst preceded the crash");
}

/// Returns an election after all daemons have restarted and n2 has given up its lease.
fn failed_after_power_failure(cause: Cause) -> Case {
    let mut case = Case::new("n2", 100, false);
    case.n2.state = PgState::StartFailed;
    let recovering = Facts { phase: Phase::Recovering, ..case.n2.clone() };
    ended(case.remembering(&recovering), 2, release(4, cause, None))
}

/// Promise P2.
#[test]
fn lag_behind_failed_primary_is_measured_or_awaited() {
    for cause in [Cause::StartFailed, Cause::DiskFull, Cause::DataUnusable, Cause::WatchdogUnusable]
    {
        let case = || failed_after_power_failure(cause);
        assert_eq!(case().wait_s(), Some(300), "{cause:?}");
        assert_eq!([900, 8 << 20].map(|end| case().with_wal_end(end).wait_s()), [Some(0), None]);
        assert_eq!(synchronous(case()).wait_s(), Some(0));
        assert_eq!(case().configured(json!({"primary_start_timeout": 0})).wait_s(), Some(10));
    }
}

/// Promise P2.
#[test]
fn position_is_awaited_from_primary_that_cannot_lead() {
    let changes: [fn(&mut Facts); 3] = [
        |n2| n2.data = DataDirectory::Empty,
        |n2| n2.watchdog_failed = true,
        |n2| n2.tags = (&json!({"nofailover": true})).into(),
    ];
    for change in changes {
        let mut case = expired(Case::new("n2", 100, false), None);
        change(&mut case.n2);
        assert_eq!(case.wait_s(), Some(300));
    }
}

/// Promise P2.
#[test]
fn standbys_give_position_of_paused_primary_without_daemon() {
    let mut case = absent().remembering(&primary_at(500));
    let lease = Some(Lease::new(2, 4, 6_000, Purpose::Lead));
    let mut paused = ClusterState { lease, ..case.example.cluster.clone() };
    paused.pause = Some(Default::default());
    let (latest_end_lsn, replication_state) = (Lsn(8 << 20), Some("streaming".into()));
    let sql = SqlFacts { in_recovery: true, timeline: 3, ..SqlFacts::default() };
    let sql = Some(SqlFacts { latest_end_lsn, replication_state, ..sql });
    case.seen
        .observe(&Example::of(paused).at(60_000), &Facts { sql, ..report(1, PgState::Running) });
    assert_eq!(expired(case, None).wait_s(), None);
}

/// The primary has lost its state directory during a pause, and no standby streams. Promise P2.
#[test]
fn primary_under_new_id_gives_its_position() {
    let wait_s = |name: &str, system_identifier: &str| {
        let mut case = absent().remembering(&primary_at(500));
        let lease = Some(Lease::new(2, 4, 6_000, Purpose::Lead));
        let initialize = Initialize::Done { system_identifier: "7".into() };
        let paused = ClusterState { lease, initialize, ..case.example.cluster.clone() };
        let mut returned = Facts { raft_id: 9, name: name.into(), ..primary_at(8 << 20) };
        returned.sql.as_mut().unwrap().system_identifier = system_identifier.into();
        case.seen.observe(&Example::of(paused).at(60_000), &returned);
        expired(case, None).wait_s()
    };
    assert_eq!(wait_s("n2", "7"), None, "n1 lags too much");
    assert_eq!([wait_s("n3", "7"), wait_s("n2", "8")], [Some(0); 2], "it is another server");
}

#[test]
fn wait_continues_until_returning_primary_can_be_ranked() {
    let wait_s = |change: &dyn Fn(&mut Facts)| {
        let mut case = stopped_at(548);
        case.is_n2_connected = true;
        change(&mut case.n2);
        case.wait_s()
    };
    assert_eq!(wait_s(&|n2| n2.leaving = true), Some(300));
    assert_eq!(wait_s(&|n2| n2.data = DataDirectory::Unknown), Some(300));
    assert_eq!(wait_s(&|n2| n2.state = PgState::StartFailed), Some(300));
    assert_eq!(wait_s(&|n2| n2.data = DataDirectory::Empty), Some(0));
    assert_eq!(wait_s(&|n2| n2.watchdog_failed = true), Some(0));
}

#[test]
fn wal_that_cannot_return_or_is_not_needed_is_not_awaited() {
    let mut removed = stopped_at(548);
    removed.example.cluster.members.remove(&2);
    let mut superseded = stopped_at(548);
    superseded.example.cluster.timelines.record(4, &[Switch { timeline: 3, at: Lsn(500) }]);
    let mut follower = stopped_at(548);
    follower = follower.configured(json!({"standby_cluster": {"host": "remote"}}));
    assert_eq!([removed, superseded, follower].map(Case::wait_s), [Some(0); 3]);
}

#[test]
fn only_named_candidate_skips_the_wait() {
    let wait_s = |name: &str| {
        let mut case = stopped_at(548);
        let request = FailoverRequest { candidate: Some(name.into()), ..Default::default() };
        case.example.cluster.apply(10, Command::SetFailover { request });
        case.wait_s()
    };
    assert_eq!([wait_s("n1"), wait_s("n3")], [Some(0), Some(300)]);
}

/// The candidate was stopped for an hour while a witness remained the arbiter.
#[test]
fn wait_starts_again_when_candidate_returns() {
    let mut case = stopped_at(548);
    assert_eq!([case.decide(1_000).0, case.decide(3_600_000).0], [None, None]);
}

/// n3 was granted the lease and stopped as a standby, whose control file shows an old checkpoint.
#[test]
fn clean_stop_binds_until_a_timeline_begins() {
    let mut case = stopped_at(548);
    let (_, decision) = case.decide(1_000);
    let mut command = Command::NobodyEligible { decision };
    case.example.cluster.initialize = Initialize::Done { system_identifier: String::new() };
    let lease = Some(Lease::new(2, 4, 6_000, Purpose::Lead));
    let before = ClusterState { lease, ..case.example.cluster.clone() };
    let ending = Ending::of(&before, &release(4, Cause::DaemonStopped, Some(548)));
    explain(&case.example.at(1), (&Gossip::new(1), &case.seen), ending.as_ref(), &mut command);
    let cluster = &mut case.example.cluster;
    cluster.apply(10, command);
    cluster.members.insert(3, Member { name: "n3".into(), ..Member::default() });
    cluster.epoch = 5;
    assert_eq!(ended(case, 3, release(5, Cause::DaemonStopped, Some(100))).wait_s(), Some(300));
}

/// The primary's release reached no majority. Promise P2.
#[test]
fn primary_whose_end_is_not_recorded_is_awaited() {
    assert_eq!(expired(absent(), None).wait_s(), Some(300), "no daemon has heard its position");
    assert_eq!(synchronous(expired(absent(), None)).wait_s(), Some(0));
    let leaving = |at| absent().remembering(&Facts { leaving: true, ..primary_at(at) });
    assert_eq!([900, 500].map(|at| expired(leaving(at), None).wait_s()), [Some(300), Some(0)]);
}

/// A member that was cut off has passed on the position of an earlier leader. Promise P2.
#[test]
fn position_of_earlier_leader_does_not_bound_the_loss() {
    let wait_s = |epoch, on| {
        let mut case = absent();
        let switch = Switch { timeline: 2, at: Lsn(400) };
        case.example.cluster.timelines.record(3, &[switch]);
        let last_leader = LastLeader { epoch, on, at: Lsn(400), left: None };
        case.seen.observe(
            &case.example.at(0),
            &Facts { derived: last_leader.into(), ..case.n2.clone() },
        );
        expired(case, None).wait_s()
    };
    assert_eq!(wait_s(3, 2), Some(300));
    assert_eq!(wait_s(4, 3), Some(0), "this is the position of the last leader");
}

/// A suspended primary is killed when its daemon stops.
#[test]
fn killed_primary_is_awaited_only_in_asynchronous_mode() {
    let leaving = || absent().remembering(&Facts { leaving: true, ..primary_at(900) });
    let released = || ended(leaving(), 2, release(4, Cause::DaemonStopped, None));
    let cases = || [released(), expired(leaving(), None)];
    assert_eq!(cases().map(Case::wait_s), [Some(300); 2]);
    assert_eq!(cases().map(synchronous).map(Case::wait_s), [Some(0); 2]);
}

/// Returns an election after the monitoring query of n2 has failed for `seconds`, while n1 reported
/// `standby`.
fn after_failing_query(seconds: u64, standby: &SqlFacts) -> Case {
    let mut case = absent().remembering(&primary_at(500));
    let lease = Some(Lease::new(2, 4, 6_000, Purpose::Lead));
    let before = Example::of(ClusterState { lease, ..case.example.cluster.clone() });
    let (sql_failure, role) = (Some(SqlFailure::default()), Role::Primary);
    let n2 = Facts { sql_failure, role, postmaster_alive: true, ..report(2, PgState::Running) };
    let n1 = Facts { sql: Some(standby.clone()), ..report(1, PgState::Running) };
    for now in (1..=seconds).map(|second| second * 1_000) {
        [&n2, &n1].into_iter().for_each(|facts| case.seen.observe(&before.at(now), facts));
    }
    expired(case, None)
}

/// Promise P2.
#[test]
fn outdated_position_does_not_bound_the_loss() {
    let idle = SqlFacts { in_recovery: true, timeline: 3, ..SqlFacts::default() };
    assert_eq!([2, 60].map(|s| after_failing_query(s, &idle).wait_s()), [Some(0), Some(300)]);
    let replication_state = Some(String::from("streaming"));
    let streams = |end| SqlFacts {
        latest_end_lsn: Lsn(end),
        replication_state: replication_state.clone(),
        ..idle.clone()
    };
    assert_eq!(after_failing_query(60, &streams(900)).wait_s(), Some(0));
    assert_eq!(after_failing_query(60, &streams(8 << 20)).wait_s(), None, "n1 lags too much");
}
