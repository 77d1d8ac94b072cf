//! Tests which replicas a new primary waits for, and for how long.
use serde_json::json;

use super::*;
use crate::cluster::facts::sql::Walsender;
use crate::cluster::failover::eligibility::{Candidate, Election, Ineligible, eligible};
use crate::cluster::state::command::Outcome;
use crate::cluster::state::{Lease, Member, Purpose};
use crate::cluster::sync::tests::{LEADER, copy_of, dynamic, member, with_standbys};
use crate::cluster::sync::{next_step, sync_set_has_standbys_of};
use crate::postgres::wal::timeline_history::Switch;

const BOTH: &str = "ANY 1 (b,c)";

/// Returns the cluster after b has stopped cleanly at LSN 90 and a has been granted the lease.
fn handed_over() -> ClusterState {
    let named =
        |name: &str| Member { name: name.into(), version: "0.11.0".into(), ..Member::default() };
    let before = Sync { leader: "b".into(), ..Sync::default() };
    let position = Some((1, Lsn(90)));
    let end =
        LeaseEnd { epoch: 1, holder: "b".into(), position, clean: true, ..Default::default() };
    ClusterState {
        members: (1..).zip([LEADER, "b", "c"].map(named)).collect(),
        epoch: 2,
        lease: Some(Lease::new(1, 2, 10_000, Purpose::Lead)),
        lease_end: Some(end.into()),
        sync: Some(before.granted(LEADER.into(), Some(copy_of(LEADER)), 2)),
        ..with_standbys(&[])
    }
}

fn standby_at(lsn: u64) -> SqlFacts {
    SqlFacts { in_recovery: true, timeline: 1, receive_lsn: Lsn(lsn), ..SqlFacts::default() }
}

fn stopped_b() -> Facts {
    Facts { raft_id: 2, sql: None, state: PgState::Stopped, ..member("b", SqlFacts::default()) }
}

fn running_c(sql: SqlFacts) -> Facts {
    Facts { raft_id: 3, ..member("c", sql) }
}

/// Calls `decide` for a, whose WAL ends at LSN 100.
fn decide<T>(cluster: &ClusterState, others: &[&Facts], decide: impl Fn(NewPrimary) -> T) -> T {
    let (sql, dynamic) = (&standby_at(100), &dynamic(SynchronousMode::Quorum));
    let (name, copy) = (LEADER, copy_of(LEADER));
    decide(NewPrimary { name, copy, sql, is_starting: false, cluster, dynamic, others })
}

fn setting(cluster: &ClusterState, others: &[&Facts]) -> Option<String> {
    decide(cluster, others, |it| it.setting_before_promotion(None)).map(|it| it.value)
}

/// Returns the cluster once the first set of b and c has been applied.
fn with_first_set() -> ClusterState {
    let (mut cluster, others) = (handed_over(), [&stopped_b(), &running_c(standby_at(80))]);
    let command = decide(&cluster, &others, |it| it.first_set(Some(BOTH), 2)).expect("a set");
    assert_eq!(cluster.apply(9, command), Outcome::Done);
    cluster
}

/// Promise P10.
#[test]
fn only_promotable_replica_that_needs_no_rewind_is_awaited() {
    let (mut cluster, b, c) = (handed_over(), stopped_b(), running_c(standby_at(80)));
    assert_eq!(setting(&cluster, &[&b, &c]).as_deref(), Some(BOTH));
    assert_eq!(setting(&cluster, &[]), None);
    let tagged = |tag: &str| Facts { tags: (&json!({tag: true})).into(), ..c.clone() };
    for unfit in [
        running_c(standby_at(101)),
        running_c(SqlFacts { timeline: 2, ..standby_at(80) }),
        running_c(SqlFacts { replay_paused: true, ..standby_at(80) }),
        running_c(SqlFacts { in_recovery: false, ..standby_at(80) }),
        tagged("nofailover"),
        tagged("nosync"),
        tagged("nostream"),
        Facts { leaving: true, ..c.clone() },
        Facts { phase: Phase::Building, ..c.clone() },
        Facts { copy: 0, ..c.clone() },
        Facts { sql: None, state: PgState::StartFailed, ..c.clone() },
    ] {
        assert_eq!(setting(&cluster, &[&unfit]), None, "{unfit:?}");
    }
    let crashed = LeaseEnd { epoch: 1, holder: "b".into(), ..LeaseEnd::default() };
    cluster.lease_end = Some(crashed.into());
    assert_eq!(setting(&cluster, &[&b]), None, "the last leader may have more WAL");
}

/// Promise P2.
#[test]
fn stream_is_ended_only_if_previous_leader_may_run() {
    for (clean, may_confirm) in [(true, false), (false, true)] {
        let mut cluster = handed_over();
        let end = LeaseEnd { epoch: 1, holder: "b".into(), ttl_ms: 10_000, ..Default::default() };
        cluster.lease_end = Some(LeaseEnd { clean, ..end }.into());
        assert_eq!(decide(&cluster, &[], |it| it.may_confirm_to_previous_leader()), may_confirm);
    }
}

#[test]
fn first_set_has_a_floor_and_binds_a_repeated_promotion() {
    let cluster = with_first_set();
    let set = cluster.sync.as_ref().expect("a set");
    assert_eq!((set.sync_standby.len(), set.quorum, set.floor), (2, 1, Some((1, Lsn(100)))));
    let stored = serde_json::to_value(set).expect("the set is JSON");
    assert_eq!((&stored["floor"], stored["before"].get("floor")), (&json!([1, 100]), None));
    assert_eq!(cluster.feature_level(), "0.11.0");
    assert!(set.before.is_some() && !sync_set_has_standbys_of(LEADER, &cluster));
    let binding = Some(FirstSetting { value: BOTH.into(), is_binding: true });
    assert_eq!(decide(&cluster, &[], |it| it.setting_before_promotion(None)), binding);
    let in_flight = decide(&handed_over(), &[], |it| it.setting_before_promotion(Some(BOTH)));
    assert_eq!(in_flight, binding);
}

/// Promise P2. Neither the position nor the checkpointer of a starting server can be observed.
#[test]
fn standby_that_is_still_starting_is_promoted_with_the_placeholder() {
    let (cluster, unknown) = (handed_over(), SqlFacts::default());
    let while_starting = |others: &[&Facts]| {
        decide(&cluster, others, |it| {
            let starting = NewPrimary { sql: &unknown, is_starting: true, ..it };
            assert_eq!(starting.first_set(Some(BOTH), 2), None);
            starting.setting_before_promotion(None)
        })
    };
    let placeholder = FirstSetting { value: STRICT_PLACEHOLDER.into(), is_binding: false };
    let c = running_c(standby_at(80));
    assert_eq!(while_starting(&[&stopped_b(), &c]), Some(placeholder));
    assert_eq!(while_starting(&[]), None);
    assert_eq!(while_starting(&[&Facts { leaving: true, ..c }]), None);
}

#[test]
fn first_set_needs_an_applied_setting_and_members_that_can_read_it() {
    let (mut cluster, others) = (handed_over(), [&stopped_b(), &running_c(standby_at(80))]);
    assert_eq!(decide(&cluster, &others, |it| it.first_set(None, 2)), None);
    cluster.members.values_mut().for_each(|member| member.version = "0.10.0".into());
    assert_eq!(decide(&cluster, &others, |it| it.first_set(Some(BOTH), 2)), None);
    assert_eq!(setting(&cluster, &others).as_deref(), Some(BOTH), "the commits still wait");
}

/// Returns the facts of a after its promotion, with these standbys connected.
fn promoted(connected: &[&str]) -> Facts {
    let row = |name: &&str| Walsender {
        application_name: name.to_string(),
        state: "streaming".into(),
        sync_state: "quorum".into(),
        ..Walsender::default()
    };
    let sql = SqlFacts {
        timeline: 2,
        left: Some(Switch { timeline: 1, at: Lsn(100) }),
        synchronous_standby_names: BOTH.into(),
        replication: connected.iter().map(row).collect(),
        ..SqlFacts::default()
    };
    Facts { raft_id: 1, ..member(LEADER, sql) }
}

/// Promises P2 and P10.
#[test]
fn removal_of_an_expected_replica_is_postponed_for_a_limited_time() {
    let (cluster, dynamic) = (with_first_set(), dynamic(SynchronousMode::Quorum));
    let (b, c, id) = (stopped_b(), running_c(standby_at(80)), copy_of(LEADER));
    for connected in [&[][..], &["c"]] {
        let (mut wait, own) = (StandbyWait::default(), promoted(connected));
        let mut is_due = |others: &[&Facts], now| {
            let sql = own.sql.as_ref().expect("the server responds");
            let mut step = next_step((LEADER, id), &cluster, &dynamic, sql, &[&own, &b, &c]);
            wait.review(&mut step, (&own, id), (&cluster, &dynamic), others, now);
            step.is_some()
        };
        assert!(!is_due(&[&b, &c], 0));
        assert!(is_due(&[], 1), "the replicas' hosts are lost");
        // The host stands still, and only the first two intervals of that time count.
        let (resumed, end) = (60_000, 60_000 + POSTPONE_MS - 2 * POLL_MS);
        assert!((resumed..end).all(|now| !is_due(&[&b, &c], now)));
        assert!(is_due(&[&b, &c], end));
    }
}

/// Promise P2.
#[test]
fn floor_remains_until_enough_standbys_have_reported_it() {
    let (cluster, dynamic, own) =
        (with_first_set(), dynamic(SynchronousMode::Quorum), promoted(&[]));
    let floor = |c: SqlFacts| {
        let (members, sql) = ([&running_c(c)], own.sql.as_ref().expect("the server responds"));
        let inputs = SyncInputs::new((LEADER, 3), &cluster, &dynamic, sql, &members);
        inputs.set_of(&["b".to_owned(), "c".to_owned()].into(), 1).floor
    };
    assert_eq!(floor(standby_at(80)), Some((1, Lsn(100))));
    assert_eq!(floor(SqlFacts { timeline: 2, ..standby_at(100) }), None);
}

/// The leader is lost before its only standby has received anything from it. Promise P2.
#[test]
fn successor_must_have_reached_the_floor() {
    let (mut cluster, dynamic) = (handed_over(), dynamic(SynchronousMode::Quorum));
    let first_set = |it: NewPrimary| it.first_set(Some("ANY 1 (c)"), 2);
    let command = decide(&cluster, &[&running_c(standby_at(80))], first_set).expect("a set");
    assert_eq!(cluster.apply(9, command), Outcome::Done);
    cluster.lease = None;
    let evaluate = |lsn| {
        let system_identifier = cluster.system_identifier().unwrap_or_default().to_owned();
        let c = Facts {
            has_postgres: true,
            ..running_c(SqlFacts { system_identifier, ..standby_at(lsn) })
        };
        let all = [Candidate { id: 3, member: &cluster.members[&3], fresh: Some(&c) }];
        let (last, request) = (Default::default(), Default::default());
        let election =
            Election::of_request((&cluster, &dynamic), (&last, &cluster.timelines), &request);
        eligible(&election, &all, &all[0]).map(|_| ())
    };
    let below = Ineligible::BelowFloor { timeline: 1, position: Lsn(80), lag_bytes: 20 };
    assert_eq!((evaluate(80), evaluate(100)), (Err(below), Ok(())));
}
