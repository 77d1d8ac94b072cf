use super::*;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::state::{Initialize, Lease, Member};
use crate::postgres::wal::timeline_history::Switch;

/// Member 1 leads on timeline 3, member 2 is its standby, and member 3 is a witness.
fn cluster() -> ClusterState {
    ClusterState {
        members: [1, 2, 3].map(|id| (id, Member { witness: id == 3, ..Member::default() })).into(),
        initialize: Initialize::Done { system_identifier: "7".into() },
        lease: Some(Lease::new(1, 4, 5_000, Purpose::Lead)),
        epoch: 4,
        timeline: 3,
        ..ClusterState::default()
    }
}

fn standby(change: fn(&mut SqlFacts)) -> Facts {
    let mut sql = SqlFacts { in_recovery: true, timeline: 3, ..SqlFacts::default() };
    (sql.system_identifier, sql.receive_lsn) = ("7".into(), Lsn(900));
    change(&mut sql);
    Facts { raft_id: 2, sql: Some(sql), data: DataDirectory::Empty, ..Facts::default() }
}

fn may_start(cluster: &ClusterState, report: &Facts, (timeline, end): (u32, u64)) -> bool {
    let evidence = Evidence { own: 1, cluster, reports: vec![report], disconnected: Vec::new() };
    evidence.written(timeline).is_none_or(|it| it.check((timeline, Lsn(end))).is_ok())
}

#[test]
fn primary_behind_its_standby_does_not_start() {
    let starts = |end| may_start(&cluster(), &standby(|_| {}), end);
    assert_eq!([(3, 900), (3, 892), (2, 950)].map(starts), [true, false, false]);
}

#[test]
fn primary_before_recorded_timeline_does_not_start() {
    let mut cluster = cluster();
    cluster.timelines.record(2, &[Switch { timeline: 1, at: Lsn(500) }]);
    let starts = |end| may_start(&cluster, &Facts::default(), end);
    assert_eq!([(1, 500), (2, 500), (3, 400)].map(starts), [false, true, true]);
    cluster.binds_from = 3;
    assert!(may_start(&cluster, &Facts::default(), (1, 500)), "a cutover has left that history");
}

#[test]
fn wal_of_another_history_does_not_prevent_start() {
    let changes: [fn(&mut SqlFacts); 5] = [
        |sql| sql.timeline = 2,
        |sql| sql.timeline = 4,
        |sql| sql.beside_on = 3,
        |sql| sql.in_recovery = false,
        |sql| sql.system_identifier = "8".into(),
    ];
    assert_eq!(changes.map(|it| may_start(&cluster(), &standby(it), (3, 500))), [true; 5]);
}

#[test]
fn remembered_position_prevents_start_unless_data_is_only_copy() {
    let witness = |epoch| {
        let last_leader = LastLeader { epoch, on: 3, at: Lsn(900), left: None };
        Facts { raft_id: 3, derived: last_leader.into(), ..Facts::default() }
    };
    let mut cluster = cluster();
    assert!(!may_start(&cluster, &witness(4), (3, 500)));
    assert!(may_start(&cluster, &witness(3), (3, 500)), "that was another lease");
    cluster.members.remove(&2);
    assert!(may_start(&cluster, &witness(4), (3, 500)));
}

#[test]
fn data_from_before_promotion_is_not_promoted_again() {
    let has_led = |cluster: &ClusterState, epoch| {
        let last_leader = LastLeader { epoch, on: 3, at: Lsn(900), left: None };
        let report = Facts { derived: last_leader.into(), ..Facts::default() };
        Evidence { own: 1, cluster, reports: vec![&report], disconnected: Vec::new() }
            .has_led(3, (2, Lsn(400)))
    };
    let mut cluster = cluster();
    assert!(has_led(&cluster, 4) && !has_led(&cluster, 3));
    cluster.timelines.record(3, &[Switch { timeline: 2, at: Lsn(500) }]);
    assert!(has_led(&cluster, 0), "all daemons have restarted");
}

#[test]
fn crashed_primary_behind_switch_point_recovers_as_standby() {
    let history = vec![Switch { timeline: 3, at: Lsn(900) }];
    let leader = Lineage { timeline: 4, history, ..Lineage::default() };
    let runs = [(3, 500), (3, 900), (2, 500)].map(|(on, at)| crashed_run((on, Lsn(at)), &leader));
    assert_eq!(runs.map(|it| it == LastRun::CrashedPrimary), [false, true, true]);
}

#[test]
fn only_new_daemon_waits_for_reports() {
    let waits = |round, disconnected: &[RaftId], now| {
        let (cluster, report) = (&cluster(), Facts { round, ..standby(|_| {}) });
        let (reports, disconnected) = (vec![&report], disconnected.to_vec());
        !Evidence { own: 1, cluster, reports, disconnected }.awaited(10_000, now).is_empty()
    };
    assert!(waits(0, &[], 11_999) && !waits(0, &[], 12_000));
    assert!(!waits(10_050, &[], 10_100));
    assert!(waits(0, &[2], 10_499) && !waits(0, &[2], 10_500));
}
