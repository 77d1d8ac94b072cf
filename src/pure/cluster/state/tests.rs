//! Tests values that are derived from the replicated state.
use serde_json::json;

use super::*;

#[test]
fn renewal_carries_lower_ttl() {
    let counted =
        |lowest_ms| Lease { lowest_ms, ..Lease::new(1, 4, 6_000, Purpose::Lead) }.renewal_ttl_ms();
    assert_eq!([counted(None), counted(Some(2_000)), counted(Some(9_000))], [6_000, 2_000, 6_000]);
}

/// Without a limit, a chain of unused grants would grow indefinitely.
#[test]
fn chain_of_unused_grants_is_bounded() {
    let mut sync = Sync::default();
    let mut lengths = Vec::new();
    for grant in 0..10 {
        sync = sync.granted(format!("n{grant}"), None, grant);
        let all = std::iter::successors(Some(&sync), |sync| sync.before.as_deref());
        lengths.push(all.count());
    }
    assert_eq!(lengths, [2, 3, 4, 5, 6, 7, 8, 1, 2, 3]);
}

#[test]
fn initialize_key_is_empty_during_cluster_creation() {
    let done = || Initialize::Done { system_identifier: String::from("7") };
    let shown = |initialize, purpose: Option<Purpose>| {
        let members = [(1, Member { name: "a".into(), ..Member::default() })].into();
        let lease = purpose.map(|purpose| Lease::new(1, 4, 6_000, purpose));
        let state = ClusterState { initialize, lease, members, ..ClusterState::default() };
        (state.initialize_key(), state.leader().map(str::to_owned))
    };
    assert_eq!(shown(Initialize::Absent, None), (None, None));
    assert_eq!(shown(Initialize::Absent, Some(Purpose::Initialise)), (Some("".into()), None));
    assert_eq!(shown(done(), Some(Purpose::Lead)), (Some("7".into()), Some("a".into())));
}

#[test]
fn inactive_request_reports_reason() {
    let why = |scheduled_at: Option<&str>, in_force, name: &str| {
        let scheduled_at = scheduled_at.map(str::to_owned);
        let request = FailoverRequest { candidate: Some("b".into()), scheduled_at, leader: None };
        let failover = Some(request);
        let state =
            ClusterState { failover, failover_in_force: in_force, ..ClusterState::default() };
        state.inactive_request_reason(name).unwrap_or_default()
    };
    assert_eq!(why(None, false, "b"), "the leader did not hand over");
    assert_eq!(why(Some("noon"), false, "b"), "scheduled for noon");
    assert_eq!([why(None, true, "b"), why(None, false, "a")], [""; 2]);
}

/// The key is registered separately, and leaving is requested explicitly. Every other field is
/// proposed whenever it changes.
#[test]
fn member_description_ignores_key_and_left() {
    let member = || Member { name: "a".into(), ..Member::default() };
    let alike = |other: Member| member().has_same_description(&other);
    let key = Some(NodeKey([7; 32]));
    assert!(alike(member()) && alike(Member { left: true, key, ..member() }));
    assert!(!alike(Member { name: "b".into(), ..member() }));
    assert!(!alike(Member { raft_addr: "b".into(), ..member() }));
    assert!(!alike(Member { api_url: "b".into(), ..member() }));
    assert!(!alike(Member { conn_url: "b".into(), ..member() }));
    assert!(!alike(Member { version: "b".into(), ..member() }));
    assert!(!alike(Member { tags: (&json!({"nosync": true})).into(), ..member() }));
    assert!(!alike(Member { witness: true, ..member() }));
}

/// Members that run earlier versions stop at an unknown JSON key.
#[test]
fn unset_fields_are_not_serialized() {
    let written =
        |state: &ClusterState| serde_json::to_value(state).expect("the state is serializable");
    let before = written(&ClusterState::default());
    for key in ["binds_from", "last_pause", "failsafe", "pause", "removing", "tokens", "events"] {
        assert_eq!(before.get(key), None, "{key}");
    }
    let state = ClusterState { binds_from: 3, last_pause: 9, ..ClusterState::default() };
    let now = written(&state);
    assert_eq!((&now["binds_from"], &now["last_pause"]), (&json!(3), &json!(9)));
    assert_eq!(serde_json::from_value::<ClusterState>(now).ok(), Some(state));
}
