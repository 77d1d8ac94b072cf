//! Tests which Raft log entries are refused.
use super::*;
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::{FailoverRequest, Member, Pause};
use crate::postgres::wal::lsn::Lsn;

/// The first attempt restored a backup and started timeline 2, and the second attempt ran initdb.
/// If timeline 2 were remembered, every position on timeline 1 would be capped at the end of that
/// backup, and any member could become the leader. Promise P2.
#[test]
fn failed_bootstrap_leaves_no_timeline() {
    let lease = |epoch| Some(Lease::new(1, epoch, 6000, Purpose::Initialise));
    let mut state = ClusterState { epoch: 1, lease: lease(1), ..ClusterState::default() };
    let left = Some(Switch { timeline: 1, at: Lsn(100) });
    let last = Some(LastLeader { epoch: 1, on: 2, at: Lsn(900), left });
    let over = Command::LeaseOver { epoch: 1, reason: String::new(), last, judged_at: None };
    assert_eq!(state.apply(9, over), Outcome::Done);
    (state.epoch, state.lease) = (2, lease(2));
    let (system_identifier, config) = (String::from("7"), Value::Null);
    assert_eq!(
        state.apply(
            10,
            Command::Initialised { epoch: 2, system_identifier, config, defaults: None, copy: 0 }
        ),
        Outcome::Done
    );
    assert_eq!(state.timelines.shared_position(1, Lsn(500)), Some((1, Lsn(500))));
    assert_eq!(state.status, Status::default());
}

/// A leader started a timeline but made no progress, and the next one branches off earlier.
#[test]
fn abandoned_timeline_is_removed_from_history() {
    let mut state = ClusterState::default();
    let mut add_timeline = |index, timeline, way: &[(u32, u64)]| {
        let way: Vec<Switch> =
            way.iter().map(|(timeline, at)| Switch { timeline: *timeline, at: Lsn(*at) }).collect();
        let left = way.last().expect("the history has a switch point");
        let row = HistoryRow {
            timeline: left.timeline,
            lsn: left.at,
            reason: String::new(),
            timestamp: String::new(),
            new_leader: String::from("n1"),
        };
        assert_eq!(state.apply(index, Command::AddHistory { row, timeline, way }), Outcome::Done);
        state.history.iter().map(|row| (row.timeline, row.lsn.0)).collect::<Vec<_>>()
    };
    assert_eq!(add_timeline(1, 2, &[(1, 100)]), [(1, 100)]);
    assert_eq!(add_timeline(2, 3, &[(1, 100), (2, 200)]), [(1, 100), (2, 200)]);
    assert_eq!(add_timeline(3, 4, &[(1, 90)]), [(1, 90)]);
    assert_eq!(add_timeline(4, 6, &[(1, 90), (4, 300)]), [(1, 90), (4, 300)]);
    assert_eq!(
        add_timeline(5, 5, &[(1, 90), (4, 200)]),
        [(1, 90), (4, 300)],
        "a late report does not change the history"
    );
    let kept = state.timelines.shared_position(5, Lsn(900));
    assert_eq!(kept, Some((4, Lsn(200))), "a member on that timeline remains eligible");
}

/// Otherwise the operator could no longer declare that leader down, and a second primary on its
/// timeline could become the leader.
#[test]
fn last_winning_decision_survives_failed_elections() {
    let decision = |winner: Option<&str>| Decision {
        epoch: 1,
        winner: winner.map(str::to_owned),
        reason: String::new(),
        verdicts: Vec::new(),
        at: String::new(),
    };
    let member = Member { key: Some(NodeKey([7; 32])), ..Member::default() };
    let decisions = ["n2", "n1"].map(|name| decision(Some(name))).into();
    let members = [(1, member)].into();
    let mut state = ClusterState { members, decisions, ..ClusterState::default() };
    for index in 1..=2 * DECISIONS_MAX as u64 {
        let command = Command::NobodyEligible { decision: decision(None) };
        assert_eq!(state.apply(index, command), Outcome::Done);
    }
    assert_eq!(state.decisions.len(), DECISIONS_MAX);
    let winners = state.decisions.iter().filter_map(|decision| decision.winner.as_deref());
    assert_eq!(winners.collect::<Vec<_>>(), ["n1"]);
}

/// Spec: PR-13.
#[test]
fn history_is_limited_to_max_timelines_history() {
    let config = Some(serde_json::json!({"max_timelines_history": 2}));
    let mut state = ClusterState { config, ..ClusterState::default() };
    let switch = |timeline: u32| Switch { timeline, at: Lsn(u64::from(timeline) * 100) };
    for timeline in 1..=4 {
        let row = HistoryRow {
            timeline,
            lsn: switch(timeline).at,
            reason: String::new(),
            timestamp: String::new(),
            new_leader: String::from("n1"),
        };
        let way = (1..=timeline).map(switch).collect();
        let added = Command::AddHistory { row, timeline: timeline + 1, way };
        assert_eq!(state.apply(u64::from(timeline), added), Outcome::Done);
    }
    let kept: Vec<u32> = state.history.iter().map(|row| row.timeline).collect();
    assert_eq!(kept, [3, 4]);
}

/// Rows of an abandoned branch, and of an earlier switch from the same timeline, are removed.
#[test]
fn history_keeps_only_ancestors_of_newest_timeline() {
    let row = |timeline, lsn| HistoryRow { timeline, lsn: Lsn(lsn), ..row_of("x") };
    let mut state =
        ClusterState { history: vec![row(1, 100), row(2, 500)], ..ClusterState::default() };
    let way = vec![Switch { timeline: 1, at: Lsn(100) }, Switch { timeline: 2, at: Lsn(400) }];
    let add = |row, way| Command::AddHistory { row, timeline: 4, way };
    assert_eq!(state.apply(1, add(row(2, 400), way.clone())), Outcome::Done);
    assert_eq!(state.history, [row(1, 100), row(2, 400)]);
    let other = vec![Switch { timeline: 1, at: Lsn(90) }, Switch { timeline: 2, at: Lsn(400) }];
    assert_eq!(state.apply(2, add(row(2, 400), other)), Outcome::Done);
    assert_eq!(state.history, [row(2, 400)], "timeline 1 ended at another LSN");
    assert!(matches!(state.apply(3, add(row(2, 401), way.clone())), Outcome::Refused(_)));
    assert!(matches!(state.apply(4, add(row(3, 400), way)), Outcome::Refused(_)));
}

fn row_of(reason: &str) -> HistoryRow {
    serde_json::from_value(serde_json::json!(
        {"timeline": 1, "lsn": Lsn(0), "reason": reason, "timestamp": "", "new_leader": ""}
    ))
    .expect("a row")
}

/// Spec: SD-6, SW-8.
#[test]
fn request_becomes_effective_on_handover() {
    let after = |request: Option<FailoverRequest>, hand_over_to: Option<&str>, carried_out| {
        let lease = Some(Lease::new(1, 4, 6000, Purpose::Lead));
        let mut state =
            ClusterState { epoch: 4, lease, failover: request, ..ClusterState::default() };
        let hand_over_to = hand_over_to.map(str::to_owned);
        let reason = String::new();
        let release =
            Command::Release { epoch: 4, reason, shutdown: None, hand_over_to, carried_out };
        assert_eq!(state.apply(9, release), Outcome::Done);
        (state.failover.map(|request| request.candidate), state.failover_in_force)
    };
    let wants = |candidate: Option<&str>, at: Option<&str>| {
        let (candidate, scheduled_at) = (candidate.map(str::to_owned), at.map(str::to_owned));
        Some(FailoverRequest { leader: Some("a".into()), candidate, scheduled_at })
    };
    assert_eq!(after(wants(None, None), Some("b"), false), (Some(Some("b".into())), true));
    assert_eq!(after(None, Some("b"), false), (None, false), "there was no request");
    assert_eq!(
        after(wants(None, None), None, false),
        (None, false),
        "the leader stopped for another reason"
    );
    assert_eq!(after(wants(Some("b"), None), None, false), (Some(Some("b".into())), false));
    assert_eq!(
        after(wants(None, Some("later")), None, false),
        (Some(None), false),
        "the request is still scheduled"
    );
    assert_eq!(after(wants(Some("b"), Some("now")), None, true), (None, false), "carried out");
}

/// A member that lost its state directory returns with a new ID at its previous address.
#[test]
fn member_name_is_unique_except_at_same_address() {
    let member = |name: &str, at: &str| Member {
        name: name.into(),
        raft_addr: at.into(),
        ..Member::default()
    };
    let members = [(1, member("a", "one")), (2, member("b", "two"))].into();
    let known = ClusterState { members, ..ClusterState::default() };
    let set_member =
        |id, name, at| known.clone().apply(9, Command::SetMember { id, member: member(name, at) });
    assert_eq!(set_member(1, "a", "elsewhere"), Outcome::Done, "the address may change");
    assert_eq!(set_member(1, "b", "two"), Outcome::Done, "b is back");
    assert!(matches!(set_member(1, "b", "one"), Outcome::Refused(_)));
    assert!(matches!(set_member(3, "c", "three"), Outcome::Refused(_)), "not a member");
}

/// This holds even at the other member's address. While that member is down, the arbiter would
/// otherwise remove it as an earlier incarnation of the renamed one.
/// Spec: SEC-9.
#[test]
fn member_cannot_take_name_of_another() {
    let member = |name: &str, at: &str, key: u8| {
        let (name, raft_addr, key) = (name.into(), at.into(), Some(NodeKey([key; 32])));
        Member { name, raft_addr, key, ..Member::default() }
    };
    let back = (3, member("b", "two", 3));
    let members = [(1, member("a", "one", 1)), (2, member("b", "two", 2)), back].into();
    let known = ClusterState { members, ..ClusterState::default() };
    let set_member = |id: RaftId, name: &str, at: &str| {
        let command = Command::SetMember { id, member: member(name, at, id as u8) };
        known.clone().apply_of(id, 9, command) == Outcome::Done
    };
    assert!(!set_member(1, "b", "two") && !set_member(1, "B", "two"));
    assert!(set_member(3, "b", "two"), "a returning member was admitted under that name");
    assert!(set_member(1, "c", "one") && set_member(1, "a", "two"));
}

/// Without a key, any node could claim the member's identity.
#[test]
fn member_key_is_replaced_but_never_removed() {
    let key = |number: u8| Some(NodeKey([number; 32]));
    let member = |key| Member { name: String::from("a"), key, ..Member::default() };
    let members = [(1, member(key(1)))].into();
    let mut state = ClusterState { members, ..ClusterState::default() };
    let mut publish_key = |new_key| {
        let command = Command::SetMember { id: 1, member: member(new_key) };
        assert_eq!(state.apply(9, command), Outcome::Done);
        state.members[&1].key
    };
    assert_eq!((publish_key(None), publish_key(key(2))), (key(1), key(2)));
}

#[test]
fn clear_failover_requires_matching_request() {
    let request =
        |leader: &str| FailoverRequest { leader: Some(leader.into()), ..Default::default() };
    let clears = |expected| {
        let mut state = ClusterState { failover: Some(request("a")), ..ClusterState::default() };
        state.apply(9, Command::ClearFailover { expected })
    };
    assert_eq!((clears(None), clears(Some(request("a")))), (Outcome::Done, Outcome::Done));
    assert!(matches!(clears(Some(request("b"))), Outcome::Refused(_)));
}

pub(super) fn granted(
    state: &ClusterState,
    epoch: u64,
    holder: RaftId,
    copy: u64,
) -> Option<ClusterState> {
    let decision =
        serde_json::json!({"epoch": epoch, "winner": null, "reason": "", "verdicts": [], "at": ""});
    let grant = Command::Grant {
        epoch,
        holder,
        ttl_ms: 2000,
        purpose: Purpose::Lead,
        decision: serde_json::from_value(decision).expect("a decision"),
        timeline: 5,
        copy: Some(copy),
        config_version: Some(8),
    };
    let mut state = state.clone();
    (state.apply(9, grant) == Outcome::Done).then_some(state)
}

/// Returns a cluster with members a and b and no leader.
pub(super) fn leaderless() -> ClusterState {
    let members = [(1, "a"), (2, "b")]
        .map(|(id, name)| (id, Member { name: name.into(), ..Member::default() }));
    ClusterState {
        epoch: 4,
        initialize: Initialize::Done { system_identifier: String::from("7") },
        members: members.into(),
        ..ClusterState::default()
    }
}

#[test]
fn handover_during_pause_is_remembered() {
    let hands_over = |handing_over, hand_over_to: Option<&str>| {
        let lease = Some(Lease::new(1, 4, 6000, Purpose::Lead));
        let pause = Some(Pause { handing_over, ..Pause::default() });
        let mut state = ClusterState { lease, pause, ..leaderless() };
        let release = Command::Release {
            epoch: 4,
            reason: String::new(),
            shutdown: None,
            hand_over_to: hand_over_to.map(str::to_owned),
            carried_out: false,
        };
        assert_eq!(state.apply(9, release), Outcome::Done);
        state.pause.is_some_and(|pause| pause.handing_over)
    };
    assert!(hands_over(true, Some("b")) && hands_over(true, None) && hands_over(false, Some("b")));
    assert!(!hands_over(false, None));
}

#[test]
fn failed_bootstrap_is_counted_and_frees_lease() {
    let mut state = ClusterState::default();
    for attempts in 1..=3 {
        (state.epoch, state.lease) = (4, Some(Lease::new(1, 4, 6000, Purpose::Initialise)));
        let (node, reason, at) = (String::from("a"), String::from("no room"), String::new());
        let failed = Command::InitialiseFailed { epoch: 4, node, reason, at };
        assert_eq!(state.apply(9, failed), Outcome::Done);
        assert_eq!(state.initialize_failure.as_ref().map(|it| it.attempts), Some(attempts));
        assert_eq!(state.lease, None);
    }
    let config = Command::SetConfig { value: Value::Null, expected: None };
    assert!(matches!(state.apply(9, config), Outcome::Refused(_)), "there is no cluster");
}

/// A node that crashed before it received the outcome proposes the command again.
#[test]
fn cluster_is_initialized_only_once() {
    let lease = Some(Lease::new(1, 4, 6000, Purpose::Initialise));
    let mut state = ClusterState { lease, ..leaderless() };
    let mut created = |epoch, system_identifier: &str| {
        let (system_identifier, config) = (system_identifier.to_owned(), Value::Null);
        state.apply(
            9,
            Command::Initialised { epoch, system_identifier, config, defaults: None, copy: 0 },
        ) == Outcome::Done
    };
    assert!(created(4, "7") && !created(4, "8") && !created(3, "7"));
    assert_eq!(state.config, None, "the repeated command changes nothing");
}

/// If two operators edit the configuration concurrently, the second one gets an error.
#[test]
fn set_config_requires_expected_version() {
    let state = ClusterState { config: Some(Value::Null), config_version: 7, ..leaderless() };
    let sets = |expected| {
        let command = Command::SetConfig { value: serde_json::json!({ "ttl": 9 }), expected };
        state.clone().apply(9, command) == Outcome::Done
    };
    assert_eq!([None, Some(7), Some(6)].map(sets), [true, true, false]);
}

/// A grant to a standby leader reserves no timeline. Reusing a timeline ID would create two
/// different timelines with the same ID.
#[test]
fn reserved_timeline_never_decreases() {
    let reserved = |timeline| {
        let state = ClusterState { timeline, ..leaderless() };
        granted(&state, 5, 1, 0).map(|state| state.timeline)
    };
    assert_eq!((reserved(8), reserved(4)), (Some(8), Some(5)));
}
