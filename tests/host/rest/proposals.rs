//! Tests commands that go through the Raft log: the response to the operator when a command is
//! rejected and when it completes.
use serde_json::{Value, json};
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::membership::tokens::{IssuedToken, TokenRole};
use surus_pure::cluster::state::{FailoverRequest, Pause};
use surus_pure::view::PeerView;

use super::live::Live;
use super::node::{Node, leader, replica};

/// Returns the leader of a cluster with these `voters`, whose members have announced their keys.
fn leader_of(voters: &[u64]) -> Node {
    let mut node = leader();
    node.view.raft.voters = voters.to_vec();
    node.view.cluster.members.values_mut().for_each(|member| member.key = Some(NodeKey([7; 32])));
    node
}

#[test]
fn command_rejected_by_raft_is_reported_as_rejected() {
    let key = NodeKey([8; 32]);
    let token =
        IssuedToken { key, role: TokenRole::Any, until_s: u64::MAX, uses: 1, revoked: false };
    let revoke = format!("/tokens/{}", token.id());
    let mut node = leader_of(&[1]);
    node.view.cluster.tokens.push(token);
    let scheduled_at = Some(String::from("2230-01-01T00:00Z"));
    node.view.cluster.failover = Some(FailoverRequest { scheduled_at, ..Default::default() });
    let why = "another order came first";
    let live = Live::refusing(node, why);
    let commands = [
        ("PATCH", "/config", json!({"loop_wait": 5}), 409),
        ("PUT", "/config", json!({"ttl": 30, "loop_wait": 5}), 502),
        ("POST", "/tokens", json!({"key": key, "ttl_s": 60, "uses": 1}), 409),
        ("DELETE", revoke.as_str(), Value::Null, 409),
        ("DELETE", "/members/pg2", Value::Null, 409),
        ("PATCH", "/members/pg1", json!({"vote": false}), 409),
        ("POST", "/switchover", json!({"leader": "pg0", "candidate": "pg1"}), 503),
        ("DELETE", "/switchover", Value::Null, 409),
    ];
    for (method, path, body, wanted) in commands {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (code, response) = live.send(method, path, "", &body);
        assert!(code == wanted && response.contains(why), "{method} {path}: {code} {response}");
    }
}

#[test]
fn refused_cutover_is_conflict() {
    let mut node = leader_of(&[1, 2, 3]);
    node.view.raft.peers =
        [2, 3].map(|id| PeerView { id, connected: true, ..PeerView::default() }).into();
    let live = Live::refusing(node, "another order came first");
    let (code, response) = live.send("POST", "/cutover", "", r#"{"action": "upgrade", "to": 18}"#);
    assert!(code == 409 && response.contains("came first"), "{code} {response}");
}

/// An operator whose edit is based on an outdated version must reread the configuration. For other
/// clients the request has simply failed.
#[test]
fn edit_of_outdated_config_is_conflict() {
    let live = Live::refusing(leader(), "the configuration was changed meanwhile");
    let body = json!({"ttl": 30, "loop_wait": 5}).to_string();
    let put = |headers: &str| live.send("PUT", "/config", headers, &body).0;
    assert_eq!((put("If-Match: \"7\"\r\n"), put("If-Match: *\r\n")), (409, 502));
    assert_eq!(put("If-Match: seven\r\n"), 400);
}

/// Spec: PA-12.
#[test]
fn restart_cannot_be_scheduled_during_pause() {
    let mut node = leader();
    node.view.cluster.pause = Some(Pause::default());
    let live = Live::start(node);
    let refused = (500, "Can't schedule restart in the paused state".to_owned());
    for schedule in ["2230-01-01T00:00Z", "soon"] {
        let later = json!({ "schedule": schedule }).to_string();
        assert_eq!(live.send("POST", "/restart", "", &later), refused);
    }
    assert_eq!(live.received(), Vec::<String>::new());
}

/// The lease does not expire during a pause, so an ordinary failover request would wait forever.
#[test]
fn down_leader_is_replaced_immediately_during_pause() {
    let mut node = replica();
    node.view.cluster.pause = Some(Pause::default());
    node.view.raft.peers = vec![PeerView { id: 1, ..PeerView::default() }];
    let live = Live::refusing(node, "another order came first");
    let command = json!({"candidate": "pg2", "leader_is_down": "pg0"}).to_string();
    assert_eq!(live.send("POST", "/failover", "", &command).0, 503);
    assert!(live.received()[0].starts_with("ReplaceLeader"), "{:?}", live.received());
}

#[test]
fn reinitialize_cancellation_is_reported() {
    let live = Live::start(leader());
    let cancelled = (200, "reinitialize cancelled".to_owned());
    assert_eq!(live.send("DELETE", "/reinitialize", "", ""), cancelled);
    assert_eq!(live.received(), ["CancelReinitialize"]);
}

/// The command is committed to the Raft log immediately, but takes effect later.
#[test]
fn vote_change_is_reported_after_taking_effect() {
    for (voters, vote, message) in
        [(&[1][..], false, "pg1 has no vote"), (&[1, 2], true, "pg1 votes")]
    {
        let live = Live::start(leader_of(voters));
        let answer = live.send("PATCH", "/members/pg1", "", &json!({"vote": vote}).to_string());
        assert_eq!(answer, (200, message.into()));
    }
}

/// Spec: CON-22.
#[test]
fn upgrade_is_final_once_members_have_keys() {
    let live = Live::start(leader_of(&[1]));
    assert_eq!((live.ctl(&["upgrade"]), live.ctl(&["upgrade", "finalize"])), (0, 0));
    let (code, text) = live.send("POST", "/upgrade", "", "");
    assert!(code == 200 && text.contains("is final"), "{code} {text}");
    assert_eq!(live.received(), Vec::<String>::new());
}

/// The moved member's vote is needed for a quorum, so its new address cannot be distributed through
/// the Raft log.
/// Spec: CON-10.
#[test]
fn moved_member_is_dialed_at_address_given_by_operator() {
    let mut node = leader();
    node.view.raft.peers = vec![PeerView { id: 2, ..PeerView::default() }];
    let live = Live::start(node);
    let moves = |name: &str, address: &str| {
        let body = json!({"address": address}).to_string();
        live.send("PATCH", &format!("/members/{name}"), "", &body).0
    };
    assert_eq!(
        [moves("pg1", "10.0.0.9"), moves("pg9", "a:1"), moves("pg0", "a:1")],
        [400, 404, 409]
    );
    assert_eq!(live.ctl(&["members", "move", "pg9", "10.0.0.9:2380"]), 1);
    assert_eq!(live.received(), Vec::<String>::new());
    assert_eq!(live.ctl(&["members", "move", "pg1", "10.0.0.9:2380"]), 0);
    assert_eq!(live.received(), ["MoveMember 2 10.0.0.9:2380"]);
    assert_eq!(
        live.ctl(&["members", "move", "pg1", "10.0.0.9:2380"]),
        1,
        "the member is already connected"
    );
}
