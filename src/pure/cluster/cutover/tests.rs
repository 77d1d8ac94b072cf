//! Plays restores and upgrades on a replicated state.
use serde_json::{Value, json};

use super::*;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::command::{Command, Outcome};
use crate::cluster::state::{ClusterState, Initialize, Lease, Member, Pause, Purpose, Sync};
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// Returns a cluster of the members n1, n2 and n3, which n1 leads on timeline 1.
pub(crate) fn three(config: Value) -> ClusterState {
    let member = |id| {
        let (name, key) = (format!("n{id}"), Some(NodeKey([7; 32])));
        (id, Member { name, version: "0.5.0".into(), key, ..Member::default() })
    };
    ClusterState {
        members: (1..=3).map(member).collect(),
        initialize: Initialize::Done { system_identifier: "7".into() },
        lease: Some(Lease::new(1, 1, 30_000, Purpose::Lead)),
        config: Some(config),
        epoch: 1,
        timeline: 1,
        ..ClusterState::default()
    }
}

pub(crate) fn propose(state: &mut ClusterState, command: Command) -> String {
    let index = state.applied + 1;
    match state.apply(index, command) {
        Outcome::Done => String::new(),
        Outcome::Refused(why) => why.into(),
    }
}

/// Proposes a step under the current version, and returns the reason for its refusal.
fn attempt(state: &mut ClusterState, step: Step) -> String {
    let version = state.cutover().map_or(0, |it| it.version);
    propose(state, Command::Cutover(Change::new(version, step)))
}

#[track_caller]
pub(crate) fn take(state: &mut ClusterState, steps: impl IntoIterator<Item = Step>) {
    for step in steps {
        assert_eq!(attempt(state, step), "");
    }
}

fn start() -> Step {
    let target = Target { kind: TargetKind::Lsn, value: "0/3000060".into() };
    let job = Job::Restore(Restore { target, timeline: 1, ..Restore::default() });
    Step::Start { job, member: "n2".into() }
}

/// Returns the steps from the request to the switch.
pub(crate) fn restore_steps() -> [Step; 7] {
    let restored = Step::Restored(Restored { timeline: 2, ..Restored::default() });
    let switch = Step::Switch { epoch: Some(1), reserve: Some("n1".into()) };
    let released = Step::Released { copy: 9 };
    [start(), Step::Archived, Step::Withdrawn, restored, Step::Accept, released, switch]
}

/// Makes the member `id` the leader, on a new timeline that branches off `parent`.
pub(crate) fn promote(state: &mut ClusterState, id: u64, parent: u32) {
    (state.epoch, state.timeline) = (state.epoch + 1, state.timeline + 1);
    state.lease = Some(Lease::new(id, state.epoch, 30_000, Purpose::Lead));
    state.timelines.record(state.timeline, &[Switch { timeline: parent, at: Lsn(100) }]);
}

fn after(count: usize) -> ClusterState {
    let mut state = three(json!({}));
    take(&mut state, restore_steps().into_iter().take(count));
    state
}

/// Spec: CUT-2.
#[test]
fn cutover_excludes_pause_standby_cluster_and_another_cutover() {
    let mut paused =
        ClusterState { pause: Some(Pause::default()), ..three(json!({"pause": true})) };
    assert!(attempt(&mut paused, start()).contains("paused"));
    assert!(attempt(&mut after(1), start()).contains("a restore is in the state preparing"));
    let patch = |count, patch| propose(&mut after(count), Command::PatchConfig { patch });
    assert_eq!(patch(4, json!({"pause": true})), "");
    assert!(patch(5, json!({"pause": true})).contains("cannot be paused"));
    assert!(patch(4, json!({"standby_cluster": {"host": "a"}})).contains("standby cluster"));
}

/// Spec: CUT-3.
#[test]
fn cancellation_and_switch_exclude_each_other() {
    let [.., switch] = restore_steps();
    for count in 1..7 {
        let mut state = after(count);
        take(&mut state, [Step::Cancel]);
        assert!(attempt(&mut state, switch.clone()).contains("changed") && state.lease.is_some());
    }
    let mut state = after(7);
    assert!(attempt(&mut state, Step::Cancel).contains("in the state switched"));
    assert_eq!((&state.lease, state.binds_from), (&None, 3));
}

#[test]
fn switch_needs_stopped_successor_and_current_lease() {
    let [.., switch] = restore_steps();
    assert!(attempt(&mut after(5), switch).contains("changed"));
    for epoch in [None, Some(2)] {
        assert!(attempt(&mut after(6), Step::Switch { epoch, reserve: None }).contains("changed"));
    }
}

/// Spec: RES-2.
#[test]
fn synchronous_standby_does_not_begin_restore() {
    let sync = Sync { leader: "n1".into(), sync_standby: vec!["n2".into()], ..Sync::default() };
    let mut state = ClusterState { sync: Some(sync), ..after(2) };
    assert!(attempt(&mut state, Step::Withdrawn).contains("still a synchronous standby"));
}

/// Spec: CUT-4.
#[test]
fn only_new_data_and_its_replicas_are_candidates() {
    let mut state = after(7);
    let is_candidate = |state: &ClusterState, name, copy, timeline| {
        let sql = Some(SqlFacts { timeline, ..SqlFacts::default() });
        state.cutover_obstacle(name, &Facts { copy, sql, ..Facts::default() }).is_none()
    };
    assert!(is_candidate(&state, "n2", 9, 2) && !is_candidate(&state, "n2", 8, 2));
    assert!(!is_candidate(&state, "n1", 1, 3) && !is_candidate(&state, "n3", 1, 3));
    take(&mut state, [Step::Refreshed { member: "n3".into() }]);
    assert!(is_candidate(&state, "n3", 1, 3) && !is_candidate(&state, "n3", 1, 1));
}

/// Spec: RES-10.
#[test]
fn outdated_member_restores_only_without_leader_and_with_extended_change() {
    let mut state = after(7);
    promote(&mut state, 2, 2);
    take(&mut state, [Step::Finish]);
    let Step::Start { job, .. } = start() else { panic!("another step") };
    let version = state.cutover().expect("a record").version;
    let change = Change::new(version, Step::Start { job, member: "n3".into() });
    let extended = Command::Cutover(Change { extended: true, ..change.clone() });
    assert!(propose(&mut state, extended.clone()).contains("wait until it streams"));
    state.lease = None;
    assert!(propose(&mut state, Command::Cutover(change)).contains("before the last cutover"));
    assert_eq!(propose(&mut state, extended), "");
}

/// Spec: CUT-13.
#[test]
fn only_extended_switch_is_listed() {
    assert_eq!((after(7).cutover_history(), &*after(7).feature_level()), (&[][..], "0.5.0"));
    let (mut state, [.., switch]) = (after(6), restore_steps());
    let change = Change::new(state.cutover().expect("a record").version, switch);
    assert_eq!(propose(&mut state, Command::Cutover(Change { extended: true, ..change })), "");
    let [listed] = state.cutover_history() else { panic!("one switch") };
    assert_eq!((listed.left, listed.restored, listed.first, listed.switches), (1, 2, 3, 1));
    assert_eq!(state.feature_level(), "0.6.0");
    let stored = serde_json::to_value(&state).expect("serializable");
    assert_eq!(serde_json::from_value::<ClusterState>(stored).expect("readable"), state);
}

/// Spec: CUT-11.
#[test]
fn reserve_keeps_only_its_own_timelines() {
    // A failover during the restore has started timeline 3, and the restored data has timeline 2.
    let (mut state, [.., released, _]) = (after(5), restore_steps());
    promote(&mut state, 3, 1);
    take(&mut state, [released, Step::Switch { epoch: Some(2), reserve: Some("n3".into()) }]);
    let record = state.cutover().expect("a record");
    let foreign = |own| Vec::from_iter((1..=5).filter(|it| record.is_foreign_to_reserve(own, *it)));
    assert_eq!((foreign(1), foreign(3)), (vec![2, 4, 5], vec![4, 5]));
}

/// Spec: CUT-12.
#[test]
fn undo_invalidates_only_slots_that_may_have_read_abandoned_commits() {
    let invalid = |state: &ClusterState, in_use: Option<&[String]>| {
        state.cutover().expect("a record").invalidates_slot(state, in_use, "cdc")
    };
    let (mut never_served, mut state) = (after(7), after(7));
    take(&mut never_served, [Step::Undo]);
    promote(&mut state, 2, 2);
    assert!(!invalid(&never_served, None) && !invalid(&state, None));
    take(&mut state, [Step::Undo]);
    assert!(invalid(&state, None) && invalid(&state, Some(&["cdc".into()])));
    assert!(!invalid(&state, Some(&["other".into()])));
}

#[test]
fn record_raises_the_feature_level() {
    assert_eq!(after(1).feature_level(), "0.5.0");
}

#[test]
fn entry_and_record_keep_their_stored_form() {
    let text = r#"{"Cutover":{"version":4,"at":0,"step":{"released":{"copy":9}}}}"#;
    let entry = Command::Cutover(Change::new(4, Step::Released { copy: 9 }));
    assert_eq!(serde_json::to_string(&entry).expect("serializable"), text);
    assert_eq!(serde_json::from_str::<Command>(text).expect("readable"), entry);
    let state = after(7);
    let stored = serde_json::to_value(&state).expect("serializable");
    assert_eq!(stored["timelines"]["cutover"]["stage"], "switched");
    assert_eq!(serde_json::from_value::<ClusterState>(stored).expect("readable"), state);
}

#[test]
fn state_with_field_of_later_version_is_rejected() {
    let mut stored = serde_json::to_value(after(7)).expect("serializable");
    stored["timelines"]["later"] = json!({});
    let error = serde_json::from_value::<ClusterState>(stored).expect_err("the field is unknown");
    assert!(error.to_string().contains("`later`"), "{error}");
}

/// The restoring member would otherwise take its own data for the restored data, and delete it.
/// Promise P4.
#[test]
fn leader_does_not_start_timeline_of_restore() {
    let mut state = after(1);
    assert_eq!((state.timeline, state.leader_timeline()), (2, 1));
    promote(&mut state, 3, 1);
    assert_eq!(state.leader_timeline(), 3);
}
