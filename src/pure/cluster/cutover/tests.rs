//! Plays restores and upgrades on a replicated state.
use serde_json::{Value, json};

use super::*;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::command::{Command, Outcome};
use crate::cluster::state::log_entry::LogEntry;
use crate::cluster::state::{ClusterState, Initialize, Lease, Member, Pause, Purpose, Sync};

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

fn propose(state: &mut ClusterState, entry: LogEntry) -> String {
    let index = state.applied + 1;
    match entry.apply(state, index) {
        Outcome::Done => String::new(),
        Outcome::Refused(why) => why.into(),
    }
}

/// Proposes a step under the current version, and returns the reason for its refusal.
fn attempt(state: &mut ClusterState, step: Step) -> String {
    let version = state.cutover().map_or(0, |it| it.version);
    propose(state, LogEntry::Cutover(Change::new(version, step)))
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
    let patch = |count, patch| propose(&mut after(count), Command::PatchConfig { patch }.into());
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
    assert!(attempt(&mut state, Step::Cancel).contains("--undo"));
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

#[test]
fn members_of_earlier_version_block_request() {
    let mut state = three(json!({}));
    state.members.get_mut(&3).expect("a member").version = "0.4.0".into();
    let refusal = LogEntry::Cutover(Change::new(0, start())).check_supported(&state);
    assert!(refusal.is_err_and(|why| why.to_string().contains("n3")));
    assert_eq!(after(1).feature_level(), "0.5.0");
}

#[test]
fn entry_and_record_keep_their_stored_form() {
    let text = r#"{"Cutover":{"version":4,"at":0,"step":{"released":{"copy":9}}}}"#;
    let entry = LogEntry::Cutover(Change::new(4, Step::Released { copy: 9 }));
    assert_eq!(serde_json::to_string(&entry).expect("serializable"), text);
    assert_eq!(serde_json::from_str::<LogEntry>(text).expect("readable"), entry);
    let released: Command = serde_json::from_str(text).expect("readable as in 0.5.0");
    assert_eq!(serde_json::to_string(&released).expect("serializable"), text);
    assert_eq!(LogEntry::from(released), entry);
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
