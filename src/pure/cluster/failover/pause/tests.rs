//! Tests the commands that are rejected during a pause, and the ways in which a pause ends.
use serde_json::json;

use super::*;
use crate::cluster::state::command::Command;
use crate::cluster::state::{
    Decision, FailoverRequest, Failsafe, Initialize, Lease, Member, Purpose,
};
use crate::postgres::wal::lsn::Lsn;

fn cluster_with_leader() -> ClusterState {
    let member = |name: &str| Member { name: name.into(), ..Member::default() };
    ClusterState {
        members: [(1, member("n1")), (2, member("n2"))].into(),
        initialize: Initialize::Done { system_identifier: "771".into() },
        epoch: 4,
        lease: Some(Lease::new(1, 4, 6000, Purpose::Lead)),
        config: Some(json!({"ttl": 6})),
        config_version: 9,
        ..ClusterState::default()
    }
}

fn patch(state: &mut ClusterState, index: u64, pause: serde_json::Value) {
    let patch = json!({"pause": pause});
    assert_eq!(state.apply(index, Command::PatchConfig { patch }), Outcome::Done);
}

fn lease_over(judged_at: Option<u64>) -> Command {
    Command::LeaseOver { epoch: 4, reason: String::new(), last: None, judged_at }
}

fn grant(state: &ClusterState, holder: u64) -> Command {
    let decision = Decision {
        epoch: state.epoch + 1,
        winner: None,
        reason: String::new(),
        verdicts: vec![],
        at: String::new(),
    };
    Command::Grant {
        epoch: state.epoch + 1,
        holder,
        ttl_ms: 6000,
        purpose: Purpose::Lead,
        decision,
        timeline: 0,
        copy: None,
        config_version: None,
    }
}

fn is_refused(state: &ClusterState, command: Command) -> bool {
    matches!(state.clone().apply(99, command), Outcome::Refused(_))
}

fn release(hand_over_to: Option<&str>) -> Command {
    let hand_over_to = hand_over_to.map(str::to_owned);
    Command::Release {
        epoch: 4,
        reason: String::new(),
        shutdown: None,
        hand_over_to,
        carried_out: false,
    }
}

/// Promise P1: an expiry that was decided before the pause may be committed much later, and the
/// holder's guard has had no deadline in the meantime.
/// Spec: PA-30, PA-51, PA-53.
#[test]
fn lease_does_not_expire_until_guard_has_deadline() {
    let mut state = cluster_with_leader();
    assert!(!is_refused(&state, lease_over(None)), "the cluster was never paused");
    patch(&mut state, 10, json!("on"));
    assert!(state.pause_is_active() && is_refused(&state, lease_over(Some(10))));
    patch(&mut state, 12, json!(null));
    assert_eq!((state.is_paused(), state.pause_is_active()), (true, false));
    assert_eq!(state.resume_waits_for(), Some("n1"));
    assert!(is_refused(&state, lease_over(Some(12))), "the guard has no deadline yet");
    assert!(
        is_refused(&state, Command::EndPause { epoch: 4, resumed: 11 }),
        "the command is for another pause"
    );
    assert!(
        is_refused(&state, Command::EndPause { epoch: 3, resumed: 12 }),
        "the command is for another lease"
    );
    assert_eq!(state.apply(13, Command::EndPause { epoch: 4, resumed: 12 }), Outcome::Done);
    assert!(!state.is_paused());
    assert!(
        is_refused(&state, lease_over(None)) && is_refused(&state, lease_over(Some(9))),
        "the expiry was decided before the pause"
    );
    assert!(!is_refused(&state, lease_over(Some(13))));
    assert!(
        !is_refused(&state, lease_over(Some(10))),
        "the expiry was decided with knowledge of the pause"
    );
}

#[test]
fn pause_after_resume_is_a_new_pause() {
    let mut state = cluster_with_leader();
    patch(&mut state, 10, json!(true));
    patch(&mut state, 11, json!(true));
    assert_eq!(state.last_pause, 10, "the same pause continues");
    patch(&mut state, 12, json!(false));
    patch(&mut state, 14, json!(true));
    assert!(state.pause_is_active() && state.last_pause == 14);
    assert!(
        is_refused(&state, Command::EndPause { epoch: 4, resumed: 12 }),
        "the command arrived too late"
    );
}

/// `edit-config` replaces the whole configuration.
#[test]
fn replacing_configuration_pauses_and_resumes() {
    let mut state = cluster_with_leader();
    let mut put = |index, value| {
        let command = Command::SetConfig { value, expected: None };
        assert_eq!(state.apply(index, command), Outcome::Done);
        state.pause_is_active()
    };
    assert!(put(10, json!({"ttl": 6, "pause": true})) && !put(11, json!({"ttl": 6})));
    assert_eq!(state.resume_waits_for(), Some("n1"));
}

/// The request is complete once the new leader has started its timeline.
#[test]
fn one_request_during_pause_allows_one_promotion() {
    let mut state = cluster_with_leader();
    patch(&mut state, 10, json!(true));
    assert_eq!(state.apply(11, release(Some("n2"))), Outcome::Done);
    let next = grant(&state, 2);
    assert_eq!(state.apply(12, next), Outcome::Done);
    let left = Switch { timeline: 1, at: Lsn(7) };
    let row = HistoryRow {
        timeline: 1,
        lsn: Lsn(7),
        reason: String::new(),
        timestamp: String::new(),
        new_leader: String::from("n2"),
    };
    let began = Command::AddHistory { row, timeline: 2, way: vec![left] };
    assert_eq!(state.apply(13, began), Outcome::Done);
    let mut stops = release(None);
    if let Command::Release { epoch, .. } = &mut stops {
        *epoch = 5;
    }
    assert_eq!(state.apply(14, stops), Outcome::Done);
    assert!(is_refused(&state, grant(&state, 1)), "no second promotion was requested");
}

/// The request is not complete yet. If it were dropped, a cluster that is paused again would have
/// no leader until that pause ends.
#[test]
fn handover_request_survives_end_of_pause() {
    let mut state = cluster_with_leader();
    patch(&mut state, 10, json!(true));
    assert_eq!(state.apply(11, release(Some("n2"))), Outcome::Done);
    let next = grant(&state, 2);
    assert_eq!(state.apply(12, next), Outcome::Done);
    patch(&mut state, 13, json!(null));
    patch(&mut state, 14, json!(true));
    let mut gives_up = release(None);
    if let Command::Release { epoch, .. } = &mut gives_up {
        *epoch = 5;
    }
    assert_eq!(state.apply(15, gives_up), Outcome::Done);
    assert!(!is_refused(&state, grant(&state, 1)));
}

/// Spec: PA-30, PA-39, PA-40, PA-52.
#[test]
fn grant_during_pause_requires_operator_request() {
    let mut state = cluster_with_leader();
    patch(&mut state, 10, json!(true));
    let mut gone = state.clone();
    assert_eq!(gone.apply(11, release(None)), Outcome::Done);
    assert!(
        is_refused(&gone, grant(&gone, 2)),
        "the leader's server and then its daemon were stopped"
    );
    let request = FailoverRequest { candidate: Some("n2".into()), ..FailoverRequest::default() };
    assert_eq!(gone.apply(12, Command::SetFailover { request }), Outcome::Done);
    assert!(!is_refused(&gone, grant(&gone, 2)), "the operator named a candidate");

    assert_eq!(state.apply(11, release(Some("n2"))), Outcome::Done);
    assert!(!is_refused(&state, grant(&state, 2)), "the lease was handed over");

    patch(&mut gone, 13, json!(null));
    assert!(!gone.is_paused(), "there is no guard to wait for");
}

/// Spec: PA-53.
#[test]
fn operator_can_declare_unreachable_leader_down() {
    let mut state = cluster_with_leader();
    let down = Command::LeaderIsDown { epoch: 4 };
    assert!(is_refused(&state, down.clone()), "no resume is waiting for the leader");
    patch(&mut state, 10, json!(true));
    assert!(is_refused(&state, down.clone()), "the pause is active");
    patch(&mut state, 11, json!(null));
    assert_eq!(state.apply(12, down), Outcome::Done);
    assert!(!is_refused(&state, lease_over(Some(12))), "the lease can expire again");
}

/// The leader's lease has ended, but the leader may still be writing under `failsafe_mode`. No
/// other member is granted a lease until the operator declares it down.
#[test]
fn operator_can_declare_failsafe_leader_down() {
    let failsafe = Some(Failsafe { members: [1].into(), ..Failsafe::default() });
    let mut state = ClusterState { failsafe, ..cluster_with_leader() };
    let down = |epoch| Command::LeaderIsDown { epoch };
    assert!(is_refused(&state, down(4)), "the leader holds the lease");
    state.lease = None;
    assert!(is_refused(&state, grant(&state, 2)));
    assert!(
        matches!(state.apply(11, down(3)), Outcome::Refused(_)),
        "another member led in that epoch"
    );
    assert!(is_refused(&state, grant(&state, 2)), "the rejected command changed nothing");
    assert_eq!(state.apply(12, down(4)), Outcome::Done);
    assert!(
        !is_refused(&state, grant(&state, 2)) && is_refused(&state, down(4)),
        "the leader was already declared down"
    );
}

/// The lease ends only by expiry, so a leader that is in fact running renews it and hands over.
/// Spec: PA-40.
#[test]
fn named_candidate_replaces_down_leader_during_pause() {
    let replaces = |epoch, name: &str| Command::ReplaceLeader { epoch, candidate: name.to_owned() };
    let mut state = cluster_with_leader();
    assert!(is_refused(&state, replaces(4, "n2")), "the cluster is not paused");
    patch(&mut state, 10, json!(true));
    assert!(is_refused(&state, replaces(3, "n2")), "the command is for another lease");
    assert_eq!(state.apply(11, replaces(4, "n2")), Outcome::Done);
    assert!(state.active_request().is_none() && is_refused(&state, grant(&state, 2)));
    assert!(state.replaces_leader() && !state.lease_expiry_is_suspended());
    assert!(is_refused(&state, lease_over(Some(9))), "the expiry was decided before the pause");
    let ordered = state.clone();
    assert_eq!(state.apply(12, lease_over(Some(11))), Outcome::Done);
    let named = state.active_request().and_then(|request| request.candidate.as_deref());
    assert_eq!(named, Some("n2"));
    assert_eq!(state.apply(13, grant(&state, 2)), Outcome::Done);
    assert!(
        state.lease_expiry_is_suspended() && state.keeps_lease(5),
        "the next lease does not expire"
    );

    let mut back = ordered.clone();
    assert_eq!(back.apply(12, release(None)), Outcome::Done);
    assert!(
        back.active_request().is_some(),
        "the leader's daemon returned and found PostgreSQL stopped"
    );

    let mut other = ordered.clone();
    let request = FailoverRequest { candidate: Some("n2".into()), ..FailoverRequest::default() };
    assert_eq!(other.apply(12, Command::SetFailover { request }), Outcome::Done);
    assert!(
        is_refused(&other, lease_over(Some(12))),
        "the new request does not declare the leader down"
    );
    let mut dropped = ordered.clone();
    let expected = None;
    assert_eq!(dropped.apply(12, Command::ClearFailover { expected }), Outcome::Done);
    assert!(is_refused(&dropped, lease_over(Some(12))));
    assert_eq!(dropped.apply(13, replaces(4, "n2")), Outcome::Done);
    assert!(
        is_refused(&dropped, lease_over(Some(11))),
        "the leader may have renewed its lease since"
    );
    assert!(!is_refused(&dropped, lease_over(Some(13))));

    let mut resumed = ordered;
    patch(&mut resumed, 12, json!(null));
    assert_eq!(resumed.apply(13, lease_over(Some(12))), Outcome::Done);
    assert!(!resumed.is_paused() && resumed.active_request().is_some());
}

/// A pause may end, possibly without a leader, before a poll detects a manual promotion. If that
/// server became a standby again, it would follow the leader while having commits of its own.
#[test]
fn writes_without_lease_are_detected_after_pause() {
    let mut state = cluster_with_leader();
    let written_timeline = |state: &ClusterState, member: u64, guarded: bool, timeline: u32| {
        let sql = SqlFacts { timeline, ..SqlFacts::default() };
        state.timeline_written_without_lease(member, guarded, Some(&sql))
    };
    assert_eq!(written_timeline(&state, 2, false, 3), Some(3));
    assert_eq!(written_timeline(&state, 1, false, 3), None, "the member is the leader");
    assert_eq!(written_timeline(&state, 2, true, 3), None, "the member has just lost its lease");
    assert_eq!(written_timeline(&state, 2, false, 1), None, "a former leader");
    assert_eq!(
        written_timeline(&ClusterState::default(), 2, false, 3),
        None,
        "the cluster is not adopted yet"
    );
    patch(&mut state, 10, json!(true));
    assert_eq!(
        written_timeline(&state, 2, false, 1),
        Some(1),
        "the server was started without standby.signal"
    );
    state.lease = None;
    assert_eq!(written_timeline(&state, 2, false, 3), Some(3), "there is no leader");
}

/// Otherwise a manually promoted member that has led since would be rebuilt instead of rewound.
#[test]
fn member_has_led_on_timelines_it_started() {
    let mut state = cluster_with_leader();
    let at = |timeline, lsn| Switch { timeline, at: Lsn(lsn) };
    state.history.push(HistoryRow {
        timeline: 2,
        lsn: Lsn(200),
        reason: String::new(),
        timestamp: String::new(),
        new_leader: String::from("n2"),
    });
    let switch_points = [at(1, 100), at(2, 200)];
    let has_led =
        |member: &str, switch_points: &[Switch]| state.has_led(member, switch_points, false);
    assert!(has_led("n2", &switch_points) && !has_led("n1", &switch_points));
    assert!(!has_led("n2", &[at(1, 100), at(2, 190)]), "a different timeline with the same ID");
    assert!(!has_led("n2", &switch_points[..1]) && !has_led("n2", &[]));
    assert!(
        !state.has_led("n1", &switch_points, true),
        "another member has led on that timeline since"
    );
    let is_other = |member: &str, beside_on| {
        state.timeline_collision(member, beside_on, (3, &switch_points)).is_some()
    };
    assert!(is_other("n1", 3) && !is_other("n1", 2) && !is_other("n2", 3));
    assert_eq!(
        state.timeline_collision("n1", 2, (2, &switch_points[..1])),
        None,
        "no leader started that timeline"
    );
    let is_remembered =
        state.has_led("n1", &switch_points[..1], true) && state.has_led("n1", &[], true);
    assert!(is_remembered, "the cluster was created or adopted on that timeline");
}

/// If the permission to grant outlived the request, any member could be promoted unrequested.
#[test]
fn canceled_request_during_pause_allows_no_grant() {
    let mut state = cluster_with_leader();
    patch(&mut state, 10, json!(true));
    assert_eq!(state.apply(11, release(None)), Outcome::Done);
    let request = FailoverRequest { candidate: Some("n2".into()), ..FailoverRequest::default() };
    assert_eq!(state.apply(12, Command::SetFailover { request }), Outcome::Done);
    assert!(!is_refused(&state, grant(&state, 2)));
    assert_eq!(state.apply(13, Command::ClearFailover { expected: None }), Outcome::Done);
    assert!(is_refused(&state, grant(&state, 1)) && is_refused(&state, grant(&state, 2)));
}
