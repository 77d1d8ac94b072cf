//! Tests which grants are accepted, and how a lease changes the state from its grant to its end.
use super::tests::{granted, leaderless};
use super::*;
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::{FailoverRequest, Member, Sync};
use crate::postgres::wal::lsn::Lsn;

/// Facts that only the lease holder knows are accepted only from the holder.
/// Spec: SEC-9.
#[test]
fn lease_and_member_commands_require_matching_origin() {
    let lease = Lease::new(1, 4, 6000, Purpose::Lead);
    let members = [(1, Member::default())].into();
    let held = ClusterState { epoch: 4, lease: Some(lease), members, ..ClusterState::default() };
    let commands = [
        Command::Retime { epoch: 4, ttl_ms: 1, expected: 0 },
        Command::SetSync { epoch: 4, sync: None, expected: None },
        Command::Demoted { epoch: 4, shutdown: Status::default() },
        Command::SetMember { id: 1, member: Member::default() },
        Command::Release {
            epoch: 4,
            reason: String::new(),
            shutdown: None,
            hand_over_to: None,
            carried_out: false,
        },
    ];
    for command in commands {
        let mut state = held.clone();
        let refused = state.apply_of(2, 9, command.clone());
        assert!(matches!(refused, Outcome::Refused(_)), "{command:?}");
        assert_eq!(state, ClusterState { applied: 9, ..held.clone() }, "{command:?}");
        assert_eq!(held.clone().apply_of(1, 9, command.clone()), Outcome::Done, "{command:?}");
    }
}

/// Restarted daemons forget the leader's WAL position, and new ones never knew it. Promise P2.
#[test]
fn lease_expiry_records_holder_wal_position() {
    let lease = Lease::new(1, 4, 6000, Purpose::Lead);
    let mut state = ClusterState { epoch: 4, lease: Some(lease), ..ClusterState::default() };
    let left = Some(Switch { timeline: 1, at: Lsn(100) });
    let last = Some(LastLeader { epoch: 4, on: 2, at: Lsn(900), left });
    let over = Command::LeaseOver { epoch: 4, reason: String::new(), last, judged_at: None };
    assert_eq!(state.apply(9, over), Outcome::Done);
    assert_eq!(state.status, Status { optime: Lsn(900), timeline: 2 });
    assert_eq!(
        state.timelines.shared_position(1, Lsn(500)),
        Some((1, Lsn(100))),
        "the holder's timeline is recorded"
    );
    let unknown = LastLeader::default();
    assert_eq!(unknown.optime(&state, &state.timelines), Lsn(900));
}

/// A configuration change that is committed before the grant must apply to that grant.
#[test]
fn grant_for_stale_config_version_is_refused() {
    let decision = Decision {
        epoch: 5,
        winner: None,
        reason: String::new(),
        verdicts: vec![],
        at: String::new(),
    };
    let grant = |config_version| Command::Grant {
        epoch: 5,
        holder: 1,
        ttl_ms: 2000,
        purpose: Purpose::Lead,
        decision: decision.clone(),
        timeline: 7,
        copy: None,
        config_version,
    };
    let free = ClusterState {
        epoch: 4,
        initialize: Initialize::Done { system_identifier: String::from("7") },
        members: [(1, Member::default())].into(),
        config: Some(serde_json::json!({})),
        config_version: 9,
        ..ClusterState::default()
    };
    let mut late = free.clone();
    assert!(matches!(late.apply(10, grant(Some(8))), Outcome::Refused(_)));
    assert_eq!(late, ClusterState { applied: 10, ..free.clone() });
    assert_eq!(free.clone().apply(10, grant(Some(9))), Outcome::Done);
    assert_eq!(
        free.clone().apply(10, grant(None)),
        Outcome::Done,
        "a grant from an earlier version is accepted"
    );
}

/// Spec: SD-6.
#[test]
fn grant_clears_request_unless_scheduled_for_new_leader() {
    let members = [(1, "a"), (2, "b")]
        .map(|(id, name)| (id, Member { name: name.into(), ..Member::default() }));
    let left = |leader: &str, scheduled_at: Option<&str>, failover_in_force| {
        let request = FailoverRequest {
            leader: Some(leader.into()),
            candidate: None,
            scheduled_at: scheduled_at.map(str::to_owned),
        };
        let mut state = ClusterState {
            epoch: 4,
            initialize: Initialize::Done { system_identifier: String::from("7") },
            members: members.clone().into(),
            failover: Some(request),
            failover_in_force,
            ..ClusterState::default()
        };
        let decision =
            serde_json::json!({"epoch": 5, "winner": "a", "reason": "", "verdicts": [], "at": ""});
        let grant = Command::Grant {
            epoch: 5,
            holder: 1,
            ttl_ms: 2000,
            purpose: Purpose::Lead,
            decision: serde_json::from_value(decision).expect("a decision"),
            timeline: 0,
            copy: None,
            config_version: None,
        };
        assert_eq!(state.apply(9, grant), Outcome::Done);
        (state.failover.is_some(), state.failover_in_force)
    };
    assert_eq!(left("a", Some("later"), false), (true, false));
    assert_eq!(left("a", Some("now"), true), (false, false), "the request was executed");
    assert_eq!(left("b", Some("later"), false), (false, false), "the request named another leader");
    assert_eq!(left("a", None, false), (false, false));
}

/// A late proposal would give the lease a ttl that the holder's guard no longer enforces.
#[test]
fn lease_ttl_follows_config_and_retime() {
    let lease = Some(Lease::new(1, 4, 6000, Purpose::Lead));
    let config = Some(serde_json::json!({"ttl": 6}));
    let mut state = ClusterState { lease, config, ..leaderless() };
    let known = |state: &ClusterState| {
        let lease = state.lease.as_ref().expect("the lease is held");
        (lease.ttl_ms, lease.lowest_ms, lease.retimes)
    };
    let patch_ttl = |ttl: u64| Command::PatchConfig { patch: serde_json::json!({ "ttl": ttl }) };
    let retimes = |ttl_ms, expected| Command::Retime { epoch: 4, ttl_ms, expected };
    let replace_config =
        Command::SetConfig { value: serde_json::json!({"ttl": 3}), expected: None };
    for (command, wanted) in [
        (patch_ttl(6), (6000, None, 0)),
        (patch_ttl(9), (6000, None, 0)),
        (patch_ttl(3), (6000, Some(3000), 0)),
        (patch_ttl(4), (6000, Some(3000), 0)),
        (retimes(4000, 0), (4000, None, 1)),
        (retimes(9000, 1), (9000, Some(4000), 2)),
        (replace_config, (9000, Some(3000), 2)),
    ] {
        assert_eq!(state.apply(1, command.clone()), Outcome::Done, "{command:?}");
        assert_eq!(known(&state), wanted, "{command:?}");
    }
    assert!(matches!(state.apply(2, retimes(5000, 0)), Outcome::Refused(_)));
    assert_eq!(known(&state).0, 9000, "the late proposal has no effect");
}

#[test]
fn grant_requires_free_lease_next_epoch_and_member() {
    assert!(granted(&leaderless(), 5, 1, 0).is_some(), "a valid grant is accepted");
    assert!(granted(&leaderless(), 4, 1, 0).is_none() && granted(&leaderless(), 6, 1, 0).is_none());
    assert!(granted(&leaderless(), 5, 3, 0).is_none());
    let lease = Some(Lease::new(1, 4, 6000, Purpose::Lead));
    assert!(granted(&ClusterState { lease, ..leaderless() }, 5, 1, 0).is_none());
    let initialize = Initialize::Absent;
    assert!(granted(&ClusterState { initialize, ..leaderless() }, 5, 1, 0).is_none());
}

/// The arbiter is about to remove the member, so its lease or its entry in the synchronous set
/// would belong to a non-member.
#[test]
fn member_being_removed_cannot_lead_or_be_synchronous() {
    let state = ClusterState { removing: [(1, "a".to_owned())].into(), ..leaderless() };
    assert!(granted(&state, 5, 1, 0).is_none() && granted(&state, 5, 2, 0).is_some());
    let led = ClusterState { lease: Some(Lease::new(2, 4, 6000, Purpose::Lead)), ..state };
    let named = |name: &str| {
        let sync = Some(Sync { sync_standby: vec![name.into()], ..Sync::default() });
        led.clone().apply(9, Command::SetSync { epoch: 4, sync, expected: None }) == Outcome::Done
    };
    assert!(!named("a") && named("c"));
}

/// Commits that a new leader acknowledges before it names its standbys exist on no other member.
#[test]
fn grant_makes_new_leader_only_synchronous_member() {
    let sync = Sync { leader: "a".into(), sync_standby: vec!["b".into()], ..Sync::default() };
    let state = ClusterState { sync: Some(sync.clone()), ..leaderless() };
    let named = |holder, copy| {
        let state = granted(&state, 5, holder, copy).expect("the grant is accepted");
        assert_eq!((state.timeline, state.sync_version), (5, 9));
        state.sync.expect("a synchronous set exists")
    };
    assert_eq!(named(2, 7), sync.clone().granted("b".into(), Some(7), 5));
    assert_eq!(
        named(2, 0),
        sync.clone().granted("b".into(), None, 5),
        "the data directory has no copy ID"
    );
    assert_eq!(named(1, 7), sync, "the same leader is granted the lease again");
}

/// Timelines 6 and 7 were reserved but never used, and member a was manually promoted to
/// timeline 5. If it counted as never having led, its acknowledged commits could be lost (P2).
#[test]
fn manually_promoted_leader_keeps_its_timeline() {
    let sync = Some(Sync { leader: "b".into(), ..Sync::default() });
    let named = |key: Option<NodeKey>| {
        let mut state = ClusterState { timeline: 7, sync: sync.clone(), ..leaderless() };
        state.members.insert(2, Member { name: "b".into(), key, ..Member::default() });
        let state = granted(&state, 5, 1, 3).expect("the grant is accepted");
        (state.timeline, state.sync.expect("a synchronous set exists").timeline)
    };
    assert_eq!(named(Some(NodeKey([7; 32]))), (7, 5));
    assert_eq!(named(None), (7, 7), "as in a version without node keys");
}

/// The leader was a standby in between and waits for no standby, so its former standbys lack the
/// first commits that it acknowledges. Promise P2.
#[test]
fn reelected_leader_starts_without_standbys() {
    let named = |sync: &Sync| {
        let mut state = ClusterState { timeline: 7, sync: Some(sync.clone()), ..leaderless() };
        let key = Some(NodeKey([7; 32]));
        state.members.insert(2, Member { name: "b".into(), key, ..Member::default() });
        granted(&state, 5, 1, 3).and_then(|state| state.sync).expect("a synchronous set exists")
    };
    let old = Sync { leader: "a".into(), sync_standby: vec!["b".into()], ..Sync::default() };
    let leader_only = |timeline| old.clone().granted("a".into(), Some(3), timeline);
    assert_eq!(named(&old), leader_only(5));
    assert_eq!(
        named(&leader_only(4)),
        leader_only(4),
        "the first reserved timeline may have started"
    );
    assert_eq!(
        named(&leader_only(7)),
        leader_only(5),
        "timeline 7 never started: the promotion was manual"
    );
}

#[test]
fn set_sync_requires_expected_version() {
    let lease = Some(Lease::new(1, 4, 6000, Purpose::Lead));
    let state = ClusterState { lease, sync_version: 7, ..leaderless() };
    let set = |expected| {
        let mut state = state.clone();
        let sync = Some(Sync { leader: "a".into(), ..Sync::default() });
        let is_done =
            state.apply(9, Command::SetSync { epoch: 4, sync, expected }) == Outcome::Done;
        (is_done, state.sync.is_some(), state.sync_version)
    };
    assert_eq!((set(None), set(Some(7))), ((true, true, 9), (true, true, 9)));
    assert_eq!(set(Some(6)), (false, false, 7));
}

#[test]
fn request_is_immediately_effective_only_without_leader() {
    let is_effective = |leader: Option<&str>, scheduled_at: Option<&str>, is_led: bool| {
        let lease = is_led.then(|| Lease::new(1, 4, 6000, Purpose::Lead));
        let mut state = ClusterState { lease, ..leaderless() };
        let [leader, scheduled_at] = [leader, scheduled_at].map(|text| text.map(str::to_owned));
        let request = FailoverRequest { leader, candidate: Some("b".into()), scheduled_at };
        assert_eq!(state.apply(9, Command::SetFailover { request }), Outcome::Done);
        state.failover_in_force
    };
    assert!(is_effective(None, None, false) && !is_effective(None, None, true));
    assert!(!is_effective(Some("a"), None, false) && !is_effective(None, Some("later"), false));
}

/// The configuration file may have been edited since the lease was granted. A shorter ttl does not
/// apply until it is in the Raft log.
#[test]
fn new_cluster_records_ttl_of_first_config() {
    let lease = Some(Lease::new(1, 4, 6000, Purpose::Initialise));
    let mut state = ClusterState { lease, initialize: Initialize::Absent, ..leaderless() };
    let (system_identifier, config) = (String::from("7"), serde_json::json!({"ttl": 3}));
    let created =
        Command::Initialised { epoch: 4, system_identifier, config, defaults: None, copy: 0 };
    assert_eq!(state.apply(9, created), Outcome::Done);
    assert_eq!(state.lease.and_then(|lease| lease.lowest_ms), Some(3000));
}

/// If all daemons restart and a lagging standby comes up first, only the Raft log knows how much
/// WAL it lacks. Promise P2.
#[test]
fn release_records_end_of_wal() {
    let known = |shutdown: Option<Status>| {
        let lease = Some(Lease::new(1, 4, 6000, Purpose::Lead));
        let status = Status { optime: Lsn(100), timeline: 2 };
        let mut state = ClusterState { lease, status, ..leaderless() };
        let release = Command::Release {
            epoch: 4,
            reason: String::new(),
            shutdown,
            hand_over_to: None,
            carried_out: false,
        };
        assert_eq!(state.apply(9, release), Outcome::Done);
        (state.status.timeline, state.status.optime)
    };
    assert_eq!(known(Some(Status { optime: Lsn(900), timeline: 3 })), (3, Lsn(900)));
    assert_eq!(known(None), (2, Lsn(100)), "the shutdown was not clean");
}
