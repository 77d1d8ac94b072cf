//! Tests the individual steps of the synchronous set.
use std::iter;

use super::*;
use crate::cluster::facts::sql::Walsender;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::{Initialize, Member};
use crate::postgres::state::PgState;
use crate::postgres::wal::lsn::Lsn;

pub(super) const LEADER: &str = "a";
const CLUSTER: &str = "7301";

pub(super) fn dynamic(mode: SynchronousMode) -> Dynamic {
    Dynamic { synchronous_mode: mode, ..Dynamic::default() }
}

/// Returns the facts of a leader with the setting `names`, from which `b` streams synchronously.
pub(super) fn leading(names: &str) -> SqlFacts {
    let b = Walsender {
        application_name: String::from("b"),
        state: String::from("streaming"),
        sync_state: String::from("sync"),
        ..Walsender::default()
    };
    SqlFacts {
        synchronous_standby_names: names.to_owned(),
        replication: vec![b],
        waits_for: BTreeMap::from([(String::from("b"), 7)]),
        ..SqlFacts::default()
    }
}

pub(super) fn with_standbys(names: &[&str]) -> ClusterState {
    let sync = Sync {
        leader: LEADER.to_owned(),
        sync_standby: names.iter().map(|name| name.to_string()).collect(),
        copies: iter::once(&LEADER).chain(names).map(|n| (n.to_string(), copy_of(n))).collect(),
        ..Sync::default()
    };
    let initialize = Initialize::Done { system_identifier: CLUSTER.to_owned() };
    ClusterState { initialize, sync: Some(sync), ..ClusterState::default() }
}

pub(super) fn copy_of(name: &str) -> CopyId {
    if name == LEADER { 3 } else { 7 }
}

pub(super) fn member(name: &str, sql: SqlFacts) -> Facts {
    let data = DataDirectory::Present {
        system_identifier: CLUSTER.to_owned(),
        timeline: 0,
        lsn: Lsn(0),
        was_primary: false,
        clean: true,
    };
    let (state, copy) = (PgState::Running, copy_of(name));
    let sql = Some(SqlFacts { replication_state: Some("streaming".into()), ..sql });
    Facts { name: name.to_owned(), state, data, copy, sql, ..Facts::default() }
}

pub(super) fn step(
    cluster: &ClusterState,
    mode: SynchronousMode,
    sql: &SqlFacts,
) -> Option<SyncStep> {
    step_with(cluster, mode, sql, &member("b", SqlFacts::default()))
}

pub(super) fn step_with(
    cluster: &ClusterState,
    mode: SynchronousMode,
    sql: &SqlFacts,
    b: &Facts,
) -> Option<SyncStep> {
    let a = member(LEADER, sql.clone());
    next_step((LEADER, copy_of(LEADER)), cluster, &dynamic(mode), sql, &[&a, b])
}

pub(super) fn published(names: &[&str]) -> Option<SyncStep> {
    Some(SyncStep::Publish(with_standbys(names).sync))
}

/// If the next grant did not reduce the set to the leader either, it could never lead again.
#[test]
fn leaders_standbys_stay_in_set_until_next_grant() {
    let counts = |leader: &str, names: &[&str], revoked: Vec<NodeKey>| {
        sync_set_has_standbys_of(leader, &ClusterState { revoked, ..with_standbys(names) })
    };
    let keys = || vec![NodeKey([7; 32])];
    assert!(counts(LEADER, &["b"], keys()) && !counts(LEADER, &["b"], Vec::new()));
    assert!(!counts(LEADER, &[], keys()) && !counts("b", &["b"], keys()));
}

/// Spec: QC-11, QC-12.
#[test]
fn standby_is_awaited_before_it_is_added_to_set() {
    let apply = Some(SyncStep::Apply(String::from("b")));
    assert_eq!(step(&with_standbys(&[]), SynchronousMode::On, &leading("")), apply);
    let now = leading("b");
    assert_eq!(step(&with_standbys(&[]), SynchronousMode::On, &now), published(&["b"]));
    assert_eq!(step(&with_standbys(&["b"]), SynchronousMode::On, &now), None);
}

/// Otherwise the removal would wait indefinitely, or the set would contain a node that is not a
/// member.
/// Spec: CON-6, SEC-16.
#[test]
fn reachable_standby_being_removed_leaves_set() {
    let b = Facts { raft_id: 2, ..member("b", SqlFacts::default()) };
    for strict in [false, true] {
        for (mode, names) in [(SynchronousMode::On, "b"), (SynchronousMode::Quorum, "ANY 1 (b)")] {
            let dynamic = Dynamic { synchronous_mode_strict: strict, ..dynamic(mode) };
            let found = |removing_alive: &[RaftId]| {
                let removing_alive = removing_alive.iter().copied().collect();
                let cluster = ClusterState { removing_alive, ..with_standbys(&["b"]) };
                let (sql, a) = (leading(names), member(LEADER, leading(names)));
                next_step((LEADER, copy_of(LEADER)), &cluster, &dynamic, &sql, &[&a, &b])
            };
            assert_eq!((found(&[]), found(&[2])), (None, published(&[])), "{names} {strict}");
        }
    }
}

/// The leader's facts contain the LSN from which commits wait. Earlier facts do not cover `b` (P2).
#[test]
fn standby_is_added_only_after_leader_reports_setting() {
    let (now, b) = (leading("b"), member("b", SqlFacts::default()));
    let found = |reported: &str| {
        let a = member(LEADER, leading(reported));
        let on = dynamic(SynchronousMode::On);
        next_step((LEADER, copy_of(LEADER)), &with_standbys(&[]), &on, &now, &[&a, &b])
    };
    assert_eq!((found(""), found("b")), (None, published(&["b"])));
}

#[test]
fn standby_is_added_only_if_its_facts_agree() {
    let now = SqlFacts { waits_since: Lsn(50), timeline: 2, ..leading("b") };
    let now = SqlFacts {
        replication: now
            .replication
            .iter()
            .cloned()
            .map(|w| Walsender { flush_lsn: Lsn(60), ..w })
            .collect(),
        ..now
    };
    let step_at = |timeline, lsn| {
        let receive_lsn = Lsn(lsn);
        let sql = SqlFacts { in_recovery: true, timeline, receive_lsn, ..SqlFacts::default() };
        step_with(&with_standbys(&[]), SynchronousMode::On, &now, &member("b", sql))
    };
    assert_eq!((step_at(2, 49), step_at(1, 50)), (None, None));
    assert_eq!(step_at(2, 50), published(&["b"]));
    let unfinished = Facts { data: DataDirectory::Empty, ..member("b", SqlFacts::default()) };
    let now = leading("b");
    let found = step_with(&with_standbys(&[]), SynchronousMode::On, &now, &unfinished);
    assert_eq!(found, None, "the base backup is not finished");
}

/// The standby's facts may be a second old when it reconnects, and no commit may bypass it
/// meanwhile. Or a clone of its host has taken over its slot and acknowledges commits while the
/// member follows the archive. The member could then lead without the latest commits (P2).
#[test]
fn standby_not_reporting_streaming_is_awaited_but_not_in_set() {
    let reporting = |state: &str| {
        let replication_state = Some(state.to_owned());
        let sql = SqlFacts { in_recovery: true, replication_state, ..SqlFacts::default() };
        Facts { sql: Some(sql), ..member("b", SqlFacts::default()) }
    };
    let (archive, streams) = (reporting("in archive recovery"), reporting("streaming"));
    for (mode, names) in [(SynchronousMode::On, "b"), (SynchronousMode::Quorum, "ANY 1 (b)")] {
        let found = |known: &[&str], names: &str, b: &Facts| {
            step_with(&with_standbys(known), mode, &leading(names), b)
        };
        assert_eq!(found(&[], "", &archive), Some(SyncStep::Apply(names.to_owned())));
        assert_eq!(found(&[], names, &archive), None, "{names}");
        assert_eq!(found(&["b"], names, &archive), published(&[]), "commits continue to wait");
        assert_eq!(found(&[], names, &streams), published(&["b"]));
    }
}

/// The standby must have flushed every byte up to the LSN at which commits began to wait for it.
#[test]
fn standby_is_added_exactly_at_wait_lsn() {
    let is_counted_on = |flushed| {
        let mut now = SqlFacts { waits_since: Lsn(50), ..leading("b") };
        now.replication[0].flush_lsn = Lsn(flushed);
        let sql = SqlFacts { in_recovery: true, receive_lsn: Lsn(50), ..SqlFacts::default() };
        step_with(&with_standbys(&[]), SynchronousMode::On, &now, &member("b", sql)).is_some()
    };
    assert!(is_counted_on(50) && !is_counted_on(49));
}

/// Spec: QC-5, TG-6.
#[test]
fn higher_sync_priority_replaces_lower() {
    let streams = |name: &str, sync_state: &str| Walsender {
        application_name: name.to_owned(),
        state: String::from("streaming"),
        sync_state: sync_state.to_owned(),
        ..Walsender::default()
    };
    let replication = vec![streams("b", "sync"), streams("c", "async")];
    let sql = SqlFacts { replication, ..leading("b") };
    let chosen = |b: serde_json::Value, c: serde_json::Value| {
        let tagged = |name: &str, tags: &serde_json::Value| Facts {
            tags: tags.into(),
            ..member(name, SqlFacts::default())
        };
        let (b, c) = (tagged("b", &b), tagged("c", &c));
        let able = able(
            LEADER,
            (&ClusterState::default(), &dynamic(SynchronousMode::On)),
            &sql,
            &[&b, &c],
        );
        able.into_iter().take(1).map(|(_, name)| name).collect::<BTreeSet<_>>()
    };
    let (none, only) = (serde_json::json!({}), |name: &str| BTreeSet::from([name.to_owned()]));
    assert_eq!(chosen(none.clone(), none.clone()), only("b"));
    assert_eq!(chosen(none.clone(), serde_json::json!({"sync_priority": "2"})), only("c"));
    assert_eq!(chosen(serde_json::json!({"nosync": "true"}), none.clone()), only("c"));
    assert_eq!(chosen(serde_json::json!({"sync_priority": 0}), none), only("c"));
}

#[test]
fn standby_not_awaited_is_removed_from_set() {
    for names in ["", "1 (b,c)", STRICT_PLACEHOLDER] {
        let found = step(&with_standbys(&["b"]), SynchronousMode::On, &leading(names));
        assert_eq!(found, published(&[]), "{names}");
    }
}

/// Spec: QC-20, QC-21.
#[test]
fn strict_mode_waits_for_disconnected_last_standby() {
    let away = SqlFacts { replication: Vec::new(), ..leading("b") };
    let (a, b) = (member(LEADER, away.clone()), member("b", SqlFacts::default()));
    let found = |cluster: &ClusterState, strict, b: &Facts| {
        let on = dynamic(SynchronousMode::On);
        let dynamic = Dynamic { synchronous_mode_strict: strict, ..on };
        next_step((LEADER, copy_of(LEADER)), cluster, &dynamic, &away, &[&a, b])
    };
    assert_eq!(found(&with_standbys(&["b"]), false, &b), published(&[]));
    assert_eq!(found(&with_standbys(&["b"]), true, &b), None);
    let rebuilt = Facts { copy: 8, ..b.clone() };
    assert_eq!(found(&with_standbys(&["b"]), true, &rebuilt), published(&[]));
    let apply = Some(SyncStep::Apply(STRICT_PLACEHOLDER.to_owned()));
    assert_eq!(found(&with_standbys(&[]), true, &b), apply);
}

/// The standby's host was cloned while it was disconnected, and the clone acknowledges commits in
/// its place. The standby could lead without these commits. Promise P2.
#[test]
fn strict_mode_removes_impersonated_standby_from_set() {
    for (mode, names) in [(SynchronousMode::On, "b"), (SynchronousMode::Quorum, "ANY 1 (b)")] {
        let dynamic = Dynamic { synchronous_mode_strict: true, ..dynamic(mode) };
        let mut sql = leading(names);
        sql.replication[0].flush_lsn = Lsn(50);
        let a = member(LEADER, sql.clone());
        let found = |known: &[&str], replayed| {
            let replay_lsn = Lsn(replayed);
            let own = SqlFacts { in_recovery: true, replay_lsn, ..SqlFacts::default() };
            let b = Facts { sql: Some(own), ..member("b", SqlFacts::default()) };
            next_step((LEADER, copy_of(LEADER)), &with_standbys(known), &dynamic, &sql, &[&a, &b])
        };
        assert_eq!(found(&["b"], 50), None, "{names}: the old connection is not closed yet");
        assert_eq!(found(&["b"], 49), published(&[]), "{names}");
        assert_eq!(found(&[], 49), None, "{names}: commits continue to wait");
    }
}

#[test]
fn disabling_clears_set_first_and_keeps_operator_setting() {
    let off = SynchronousMode::Off;
    let ours = SqlFacts { names_are_ours: true, ..leading("b") };
    let gone = Some(SyncStep::Publish(None));
    assert_eq!(step(&with_standbys(&["b"]), off, &ours), gone);
    let apply = Some(SyncStep::Apply(String::new()));
    assert_eq!(step(&ClusterState::default(), off, &ours), apply);
    assert_eq!(step(&ClusterState::default(), off, &leading("theirs")), None);
}

/// A standby is removed from the replicated set first, and from the leader's setting afterwards.
/// Spec: QC-6.
#[test]
fn commits_wait_until_standby_leaves_set_and_setting() {
    let a = Member { name: LEADER.into(), ..Member::default() };
    let waits = |names: &[&str], setting: &str| {
        let members = [(1, a.clone())].into();
        let cluster = ClusterState { members, ..with_standbys(names) };
        let leader = member(LEADER, leading(setting));
        commits_wait_for("b", &cluster, |_| Some(&leader))
    };
    assert!(waits(&["b"], "b") && waits(&[], "b") && waits(&["b"], "c"));
    assert!(waits(&["b", "c"], "ANY 1 (b,c)") && !waits(&["c"], "ANY 1 (c)") && !waits(&[], ""));
    let off = ClusterState { sync: None, ..with_standbys(&[]) };
    assert!(!commits_wait_for("b", &off, |_| None));
}

#[test]
fn missing_or_other_leaders_set_is_replaced_first() {
    let on = SynchronousMode::On;
    let mut cluster = with_standbys(&["b"]);
    cluster.sync.iter_mut().for_each(|sync| sync.leader = "x".into());
    let none = ClusterState { sync: None, ..cluster.clone() };
    for cluster in [cluster, none] {
        assert_eq!(step(&cluster, on, &leading("")), published(&[]));
    }
}

#[test]
fn waiting_for_absent_standbys_is_detected() {
    let waits = |names: &str| (waits_for_absent_standbys(&leading(names)), waits_for_nobody(names));
    assert_eq!(["b", "B", "2 (b,c)"].map(waits), [(false, false); 3]);
    assert_eq!(["", "c"].map(waits), [(false, true), (true, false)]);
    assert_eq!(waits(STRICT_PLACEHOLDER), (true, true));
}

/// After failsafe mode, the leader may be granted the lease again while it is writing, and starts
/// no new timeline. Back in recovery, it would appear never to have led, and `b` could lead without
/// the commits that only the leader has. Promise P2.
#[test]
fn leader_on_old_timeline_publishes_set_before_relaxing() {
    let own = with_standbys(&["b"]).sync.expect("a synchronous set exists");
    let sync = Some(own.granted(LEADER.into(), Some(copy_of(LEADER)), 5));
    let cluster = ClusterState { sync, ..with_standbys(&[]) };
    for mode in [SynchronousMode::On, SynchronousMode::Quorum] {
        let without_b = |timeline| SqlFacts { timeline, replication: Vec::new(), ..leading("b") };
        assert_eq!(step(&cluster, mode, &without_b(4)), published(&[]));
        let apply = Some(SyncStep::Apply(String::new()));
        assert_eq!(
            step(&cluster, mode, &without_b(5)),
            apply,
            "the leader has started the timeline of its grant"
        );
    }
}
