//! Tests the bounds in a cluster of the primary n1, the standbys n2 and n3, and the witness n4.
use serde_json::json;

use super::lower_bound::Sources;
use super::saved::{HandoverPoint, SavedBounds, SavedPosition};
use super::saver::{Observed, Saver};
use crate::cluster::Millis;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::{SqlFacts, Walsender};
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::state::{ClusterState, Decision, Initialize, Lease, Member, Purpose, Standby};
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// Returns a cluster on timeline 3 whose `maximum_lag_on_failover` is 100 bytes.
fn cluster() -> ClusterState {
    let member =
        |id| (id, Member { name: format!("n{id}"), witness: id == 4, ..Member::default() });
    let (winner, reason, at) = (Some("n1".into()), String::new(), String::new());
    let mut cluster = ClusterState {
        members: (1..=4).map(member).collect(),
        initialize: Initialize::Done { system_identifier: "7".into() },
        config: Some(json!({"ttl": 10, "maximum_lag_on_failover": 100})),
        epoch: 4,
        lease: Some(Lease::new(1, 4, 10_000, Purpose::Lead)),
        decisions: vec![Decision { epoch: 4, winner, reason, verdicts: Vec::new(), at }],
        timeline: 3,
        ..ClusterState::default()
    };
    cluster.timelines.record(3, &[Switch { timeline: 2, at: Lsn(50) }]);
    cluster
}

fn report(raft_id: u64, sql: Option<SqlFacts>) -> Facts {
    let sql = sql.map(|sql| SqlFacts { system_identifier: "7".into(), ..sql });
    Facts { raft_id, name: format!("n{raft_id}"), copy: raft_id, sql, ..Facts::default() }
}

fn primary(lsn: u64) -> Facts {
    report(1, Some(SqlFacts { timeline: 3, flush_lsn: Lsn(lsn), ..SqlFacts::default() }))
}

fn standby(raft_id: u64, timeline: u32, lsn: u64) -> Facts {
    let (in_recovery, receive_lsn) = (true, Lsn(lsn));
    report(raft_id, Some(SqlFacts { in_recovery, timeline, receive_lsn, ..SqlFacts::default() }))
}

fn position(lsn: u64) -> SavedPosition {
    let (system_identifier, primary) = ("7".into(), "n1".into());
    SavedPosition { system_identifier, epoch: 4, primary, copy: 1, timeline: 3, lsn: Lsn(lsn) }
}

/// Returns the report of a restarted witness that has saved `lsn`.
fn witness(lsn: u64) -> Facts {
    let mut facts = report(4, None);
    facts.derived.saved_position = Some(position(lsn));
    facts
}

fn bound_with(cluster: &ClusterState, last: LastLeader, reports: &[Facts]) -> u64 {
    let (dynamic, reports) = (&cluster.dynamic(), reports.iter().collect::<Vec<_>>());
    Sources { cluster, dynamic, last, fresh: reports.clone(), reports }.lower_bound().0
}

fn bound(reports: &[Facts]) -> u64 {
    bound_with(&cluster(), LastLeader::default(), reports)
}

/// Promise P2.
#[test]
fn saved_position_and_standbys_bound_forgotten_position() {
    assert_eq!(bound(&[standby(2, 3, 200), witness(900)]), 900);
    assert_eq!(bound(&[standby(2, 3, 200), standby(3, 3, 950), witness(900)]), 950);
    assert_eq!(bound(&[standby(2, 3, 200), standby(3, 2, 950)]), 200, "an abandoned tail");
    assert_eq!(bound(&[standby(2, 3, 200), standby(3, 4, 950)]), 200, "a manual promotion");
}

#[test]
fn only_saved_position_raises_remembered_position() {
    let last = LastLeader { epoch: 4, on: 3, at: Lsn(200), left: None };
    assert_eq!(bound_with(&cluster(), last, &[standby(3, 3, 950)]), 0, "a burst of writes");
    assert_eq!(bound_with(&cluster(), last, &[witness(900)]), 900, "the arbiter was cut off");
}

/// Promise P7.
#[test]
fn saved_position_ends_with_its_history() {
    type Change = fn(&mut ClusterState);
    let changes: [(&str, Change); 6] = [
        ("failover", |it| it.timelines.record(4, &[Switch { timeline: 3, at: Lsn(200) }])),
        ("restore, undo or handover", |it| it.binds_from = 4),
        ("new data", |it| it.initialize = Initialize::Done { system_identifier: "8".into() }),
        ("reverted Raft log", |it| it.epoch = 3),
        ("removed member", |it| drop(it.members.remove(&4))),
        ("standby cluster", |it| {
            let section = json!({"host": "r"});
            it.config = Some(json!({"standby_cluster": section}));
            it.standby = Some(Standby { section, ..Standby::default() });
        }),
    ];
    for (name, change) in changes {
        let mut cluster = cluster();
        change(&mut cluster);
        assert_eq!(bound_with(&cluster, LastLeader::default(), &[witness(900)]), 0, "{name}");
    }
}

/// The operator has accepted the loss, and all hosts lost power just after the promotion.
#[test]
fn unrecorded_timeline_of_last_leader_supersedes_saved_position() {
    let cluster = ClusterState { timeline: 4, ..cluster() };
    let reports = [standby(2, 4, 210), witness(900)];
    assert_eq!(bound_with(&cluster, LastLeader::default(), &reports), 210);
}

/// Promises P2 and P7.
#[test]
fn reverted_primary_lowers_saved_position_but_new_copy_does_not() {
    let returned = |copy| bound(&[Facts { copy, ..standby(1, 3, 300) }, witness(900)]);
    assert_eq!([1, 0, 8].map(returned), [300, 300, 900]);
    let mut stopped = report(1, None);
    assert_eq!(bound(&[stopped.clone(), witness(900)]), 900, "its WAL cannot be read");
    stopped.wal_end = Some((3, Lsn(300)));
    assert_eq!(bound(&[stopped, witness(900)]), 300);
}

fn next_write(saver: &mut Saver, now: Millis, reports: &[Facts]) -> Option<SavedBounds> {
    let (cluster, reports) = (&cluster(), reports.iter().collect());
    let observed = Observed { cluster_id: "c", cluster, dynamic: &cluster.dynamic(), reports };
    saver.next_write(now, &observed)
}

/// Returns the LSN that is written, if any, and completes the write.
fn save(saver: &mut Saver, now: Millis, reports: &[Facts]) -> Option<u64> {
    let saved = next_write(saver, now, reports)?;
    saver.written(saved.clone());
    saved.position.map(|position| position.lsn.0)
}

#[test]
fn position_is_saved_once_per_ttl_while_standby_lags() {
    let mut saver = Saver::default();
    let mut round = |now, lsn, behind| {
        save(&mut saver, now, &[primary(lsn), standby(2, 3, lsn), standby(3, 3, behind)])
    };
    assert_eq!(round(0, 300, 200), None, "the lag is within the limit");
    assert_eq!(round(1_000, 301, 200), Some(301));
    assert_eq!(round(60_000, 301, 200), None, "the primary is idle");
    assert_eq!(round(61_000, 900, 200), Some(900));
    assert_eq!(round(70_999, 2_000, 900), None, "ttl has not passed");
    assert_eq!(round(71_000, 2_000, 900), Some(2_000));
    assert_eq!(round(90_000, 3_000, 3_000), None, "the standby has caught up");
}

#[test]
fn position_is_saved_for_silent_standby_unless_primary_is_idle() {
    let mut saver = Saver::default();
    let mut round = |now, lsn| save(&mut saver, now, &[primary(lsn), standby(2, 3, lsn)]);
    let written = [round(0, 300), round(20_000, 300), round(40_000, 900)];
    assert_eq!(written, [Some(300), None, Some(900)]);
}

#[test]
fn writes_since_report_of_streaming_standby_are_not_lag() {
    let (mut leader, mut behind) = (primary(900), standby(3, 3, 200));
    let (application_name, state) = ("n3".into(), "streaming".into());
    let row = Walsender { application_name, state, flush_lsn: Lsn(900), ..Walsender::default() };
    leader.sql.as_mut().expect("SQL facts").replication = vec![row];
    behind.sql.as_mut().expect("SQL facts").replication_state = Some("streaming".into());
    assert_eq!(save(&mut Saver::default(), 0, &[leader, standby(2, 3, 900), behind]), None);
}

#[test]
fn failed_write_is_repeated_after_ttl() {
    let mut saver = Saver::default();
    let attempts = [0, 9_999, 10_000].map(|now| next_write(&mut saver, now, &[primary(300)]));
    assert_eq!(attempts.map(|it| it.is_some()), [true, false, true]);
}

#[test]
fn only_running_primary_lowers_position_in_file() {
    let file = |cluster_id: &str| {
        let position = Some(position(900));
        Saver::new(SavedBounds {
            cluster_id: cluster_id.into(),
            position,
            ..SavedBounds::default()
        })
    };
    let last_leader = LastLeader { epoch: 4, on: 3, at: Lsn(300), left: None };
    let was_cut_off = [Facts { derived: last_leader.into(), ..standby(2, 3, 300) }];
    assert_eq!(save(&mut file("c"), 0, &was_cut_off), None);
    assert_eq!(save(&mut file("before a recovery"), 0, &was_cut_off), Some(300));
    assert_eq!(save(&mut file("c"), 0, &[primary(300)]), Some(300));
}

#[test]
fn handover_is_saved_once() {
    let cluster = &ClusterState { binds_from: 3, ..cluster() };
    let point = HandoverPoint { binds_from: 3, timeline: 2, lsn: Lsn(40) };
    let mut own = report(4, None);
    own.derived.handover = Some(point);
    let (dynamic, reports) = (&cluster.dynamic(), vec![&own]);
    let observed = Observed { cluster_id: "c", cluster, dynamic, reports };
    let mut saver = Saver::default();
    let saved = saver.next_write(0, &observed).expect("the handover is new");
    assert_eq!(saved.handover, Some(point));
    saver.written(saved);
    assert_eq!(saver.next_write(60_000, &observed), None);
}

#[test]
fn damaged_or_newer_file_is_rejected() {
    let position = Some(position(900));
    let saved = SavedBounds { cluster_id: "c".into(), position, ..SavedBounds::default() };
    let text = saved.to_text();
    assert_eq!(SavedBounds::parse(&text), Ok(saved));
    let newer = text.replace(r#""version":1"#, r#""version":2"#);
    for invalid in ["", "null", &text[..text.len() - 1], &newer] {
        assert!(SavedBounds::parse(invalid).is_err(), "{invalid}");
    }
}

#[test]
fn loss_is_described_unless_the_member_has_reached_the_saved_position() {
    let saved = SavedPosition {
        system_identifier: "7".into(),
        epoch: 1,
        primary: "a".into(),
        copy: 0,
        timeline: 2,
        lsn: Lsn(900),
    };
    assert_eq!(saved.describe_loss(Ok((2, Lsn(900)))), None);
    assert_eq!(saved.describe_loss(Ok((3, Lsn(500)))), None);
    for (own, expected) in [
        (Ok((2, Lsn(500))), "lacks at least 400 bytes"),
        (Ok((1, Lsn(950))), "older timeline 1"),
        (Err("no disk".into()), "no disk"),
    ] {
        let text = saved.describe_loss(own).expect(expected);
        assert!(text.contains(expected) && text.contains("a had reached 0/384"), "{text}");
    }
}
