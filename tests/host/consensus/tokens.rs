//! Tests joining with a token. The members admit the node once, the node trusts only members, and
//! each invalid token is rejected with a reason.
use std::time::Duration;

use surus_host::os::clock;
use surus_host::peer::{Access, Frame, Hello, OwnKeys, PeerEvent, Peers};
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::membership::tokens::{IssuedToken, TokenRole};
use surus_pure::cluster::state::ClusterState;
use surus_pure::config::JoinToken;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::keys::{expect_rejection, keys, log, public};
use super::peers::{Node, hello, local, node_with};

/// Returns a token issued by member 1, whose key is derived from the seed 1.
pub fn token(secret: u8) -> JoinToken {
    JoinToken::new([secret; 16], &[public(1).0], Vec::new())
}

fn key_of(token: &JoinToken) -> NodeKey {
    OwnKeys::of_token(token).expect("a key").current().expect("one")
}

/// Returns the cluster state of member 1, which contains this token.
pub fn log_with(change: impl FnOnce(&mut IssuedToken)) -> ClusterState {
    let key = key_of(&token(7));
    let mut issued =
        IssuedToken { key, role: TokenRole::Any, until_s: u64::MAX, uses: 1, revoked: false };
    change(&mut issued);
    ClusterState { tokens: vec![issued], ..log(&[(1, 1)]) }
}

/// Starts member 1, which has a password.
pub async fn member(log: &ClusterState) -> Node {
    let node = node_with(hello(1), Some("a word that no other node has"), 0).await;
    node.peers.set_keys(keys(&[1]));
    node.peers.set_known_keys(log.known_keys());
    node
}

/// Starts node 2, which has no password.
pub async fn joiner(token: Option<JoinToken>) -> Node {
    let spawned = Peers::spawn(&local(0), hello(2), Access::Members(token)).await;
    let (peers, events) = spawned.expect("bind the listener");
    peers.set_keys(keys(&[2]));
    Node { addr: local(peers.local_addr().port()), peers, events }
}

/// Spec: SEC-12.
#[tokio::test]
async fn token_admits_node_without_password_in_both_directions() {
    let mut member = member(&log_with(|_| {})).await;
    let mut joiner = joiner(Some(token(7))).await;
    joiner.peers.set_targets(vec![member.addr.clone()]);
    member.peers.set_targets(vec![joiner.addr.clone()]);
    joiner.expect_up().await;
    member.expect_up().await;
    assert!(joiner.peers.send(&member.addr, Frame::Peer(vec![1])));
    let authenticated_token = member.expect(|event| match event {
        PeerEvent::Frame { from: 2, token, .. } => Some(token),
        _ => None,
    });
    assert_eq!(authenticated_token.await, Some(key_of(&token(7))));
    // Admitting the node uses up the token. The connection must stay open.
    let mut after =
        ClusterState { tokens: log_with(|token| token.uses = 0).tokens, ..log(&[(1, 1), (2, 2)]) };
    member.peers.set_known_keys(after.known_keys());
    joiner.peers.set_known_keys(after.known_keys());
    let disconnected = member.expect(|e| matches!(e, PeerEvent::Down { .. }).then_some(()));
    assert!(
        timeout(Duration::from_millis(500), disconnected).await.is_err(),
        "a connection was closed"
    );
    after.forget_member(2);
    member.peers.set_known_keys(after.known_keys());
    assert!(expect_rejection(&mut joiner).await.contains("was removed from the cluster"));
}

/// Spec: SEC-12, SEC-14.
#[tokio::test]
async fn invalid_token_is_rejected_with_reason() {
    type Change = fn(&mut IssuedToken);
    let cases: [(Change, &str); 5] = [
        (|token| token.until_s = 1000, "expired at 1970-01-01T00:16:40Z"),
        // This time is later than any time measured from this machine's boot.
        (|token| token.until_s = clock::epoch_s() - 60, "expired at 2"),
        (|token| token.uses = 0, "was already used"),
        (|token| token.revoked = true, "was revoked"),
        (|token| token.key = NodeKey([9; 32]), "this cluster does not know the token"),
    ];
    for (change, wanted) in cases {
        let member = member(&log_with(change)).await;
        let mut joiner = joiner(Some(token(7))).await;
        joiner.peers.set_targets(vec![member.addr.clone()]);
        let rejection = expect_rejection(&mut joiner).await;
        assert!(
            rejection.contains(wanted) && rejection.contains("`surus ctl token new`"),
            "{rejection}"
        );
    }
}

/// A joining node sends nothing beyond the connection setup to another cluster at the same address
/// or to a relay in between.
/// Spec: SEC-12.
#[tokio::test]
async fn joining_node_sends_hello_only_to_members() {
    let mut other = member(&log_with(|_| {})).await;
    other.peers.set_keys(keys(&[9]));
    let mut joiner = joiner(Some(token(7))).await;
    joiner.peers.set_targets(vec![other.addr.clone()]);
    let rejection = joiner.expect_refused().await;
    assert!(rejection.contains("not one of the members that raft.token names"), "{rejection}");
    let handshake_event = other.expect(|event| match event {
        PeerEvent::Hello { .. } | PeerEvent::Refused { .. } | PeerEvent::TurnedAway { .. } => {
            Some(event)
        }
        _ => None,
    });
    assert!(
        timeout(Duration::from_millis(500), handshake_event).await.is_err(),
        "the other cluster received a message"
    );
    // The joining node does not admit a non-member that connects to it either.
    other.peers.set_targets(vec![joiner.addr.clone()]);
    assert!(expect_rejection(&mut other).await.contains("no raft.password in common"));
}

/// Spec: SEC-12.
#[tokio::test]
async fn token_for_another_scope_is_rejected_with_both_scopes() {
    let member = member(&log_with(|_| {})).await;
    let mut joiner = joiner(Some(token(7))).await;
    let scope = String::from("/service/robin");
    joiner.peers.set_hello(Hello { scope, ..hello(2) });
    joiner.peers.set_targets(vec![member.addr.clone()]);
    let rejection = joiner.expect_refused().await;
    assert_eq!(
        rejection,
        "raft.token is for the cluster /service/batman, but the local scope is /service/robin"
    );
}

/// Without a token or the password, only members recorded in the Raft log are admitted.
/// Spec: SEC-11, SEC-12.
#[tokio::test]
async fn members_authenticate_by_key_alone() {
    let state = log(&[(1, 1), (2, 2)]);
    let mut member = member(&state).await;
    let (mut joined, mut outsider) = (joiner(None).await, joiner(None).await);
    joined.peers.set_known_keys(state.known_keys());
    joined.peers.set_targets(vec![member.addr.clone()]);
    joined.expect_up().await;
    outsider.peers.set_keys(keys(&[3]));
    outsider.peers.set_hello(hello(3));
    outsider.peers.set_known_keys(state.known_keys());
    outsider.peers.set_targets(vec![member.addr.clone()]);
    assert!(expect_rejection(&mut outsider).await.contains("no raft.password in common"));
    assert!(member.expect_refused().await.contains("no raft.password in common"));
}

#[tokio::test]
async fn joining_node_sends_nothing_in_plain_text() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind the listener");
    let joiner = joiner(Some(token(7))).await;
    joiner
        .peers
        .set_targets(vec![local(listener.local_addr().expect("the listener is bound").port())]);
    for _ in 0..2 {
        let (mut dialled, _) = listener.accept().await.expect("dialled");
        assert_eq!(dialled.read_u8().await.expect("a first byte"), 0x16);
    }
}

/// The key that a member had when the token was issued may have been compromised since.
#[tokio::test]
async fn joined_node_trusts_only_keys_in_raft_log() {
    let joined = joiner(Some(token(7))).await;
    joined.peers.set_known_keys(log(&[(1, 3), (2, 2)]).known_keys());
    let mut other = node_with(hello(9), None, 0).await;
    other.peers.set_keys(keys(&[1]));
    other.peers.set_targets(vec![joined.addr.clone()]);
    let rejection = other.expect(|event| match event {
        PeerEvent::TurnedAway { reason, .. } => Some(reason.to_string()),
        PeerEvent::Up { .. } => Some(String::from("the node was admitted")),
        _ => None,
    });
    let rejection = rejection.await;
    assert!(rejection.contains("no raft.password in common"), "{rejection}");
}

/// The node is not a member, and a member that believed its later cluster epoch would exit.
#[tokio::test]
async fn token_only_node_cannot_mark_member_as_left_behind() {
    let mut member = member(&log_with(|_| {})).await;
    member.peers.set_hello(Hello { cluster_id: Some("c".into()), ..hello(1) });
    let joiner = joiner(Some(token(7))).await;
    let later = Hello { cluster_id: Some("c+1.2".into()), cluster_epoch: 1, ..hello(2) };
    joiner.peers.set_hello(later);
    member.peers.set_targets(vec![joiner.addr.clone()]);
    let is_trusted = member.expect(|event| match event {
        PeerEvent::LeftBehind { .. } => Some(true),
        PeerEvent::Refused { .. } => Some(false),
        _ => None,
    });
    assert!(!is_trusted.await);
}
