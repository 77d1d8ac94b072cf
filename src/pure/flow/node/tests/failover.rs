//! Tests that a failover request ends a wait of the leader (P10), and that nothing else does (P2).
use super::*;
use crate::cluster::state::FailoverRequest;
use crate::machine::any::AnyMachine;
use crate::node::situation::HandOver;

fn request(leader: Option<&str>, candidate: &str) -> FailoverRequest {
    let (leader, candidate) = (leader.map(String::from), Some(candidate.into()));
    FailoverRequest { leader, candidate, scheduled_at: None }
}

/// Returns the next state of a leader whose last handover was a failover to member c.
fn next(state: &str, request: FailoverRequest, local: LocalServer) -> &'static str {
    let hand_over = Some((self::request(None, "c"), Some("c".into())));
    let (_, step) = Machine::start(Node { epoch: 4, hand_over, ..Node::default() });
    let (mut node, _) = Machine::resume(Record { to: state.into(), ..step.record });
    let hand_over = Some(HandOver { candidate: request.candidate.clone(), request });
    let lease = LeaseStatus::Mine { epoch: 4, creates: false };
    let situation = Situation { lease, local, hand_over, ..Situation::default() };
    node.handle(Input::Event(Event::SituationChanged(Box::new(situation))));
    AnyMachine::state(&node)
}

#[test]
fn only_failover_ends_wait_of_leader_without_writes() {
    for state in ["recovering", "restarting", "promoting", "switching_over", "shutting_down"] {
        assert!(next(state, request(None, "b"), server(None)).starts_with("failing_over"));
        assert_eq!(next(state, request(Some("a"), "b"), server(None)), state);
        assert_eq!(next(state, request(None, "b"), server(Some(false))), state);
    }
    assert_eq!(next("leading", request(None, "b"), server(None)), "failing_over");
}

#[test]
fn failover_from_serving_primary_shuts_down_cleanly() {
    let refuses_login = LocalServer { accepts_connections: true, ..server(None) };
    for local in [server(Some(false)), refuses_login] {
        assert_eq!(next("leading", request(None, "c"), local), "switching_over");
    }
    assert_eq!(next("switching_over", request(None, "c"), server(None)), "switching_over");
}

#[test]
fn switchover_continues_after_immediate_shutdown_during_its_checkpoint() {
    assert_eq!(next("leading", request(Some("a"), "b"), LocalServer::default()), "switching_over");
}
