//! Tests an authenticated member that uses more than its share of resources. The `peers`, `relay`,
//! `keys` and `tokens` tests cover attacks without a valid key.
use surus_host::peer::{Frame, Hello, INBOUND_MAX, PeerEvent};

use super::keys::{keys, log};
use super::peers::{Node, hello, node_with};

/// Starts one of three members that authenticate each other by key.
async fn member(id: u64) -> Node {
    let node = node_with(hello(id), None, 0).await;
    node.peers.set_keys(keys(&[id as u8]));
    node.peers.set_known_keys(log(&[(1, 1), (2, 2), (3, 3)]).known_keys());
    node
}

/// Spec: SEC-9, SEC-44.
#[tokio::test]
async fn connection_flood_from_member_does_not_block_others() {
    let mut node = member(1).await;
    let mut flooders = vec![member(2).await];
    // Addresses that the node dials have reserved connection slots.
    node.peers.set_targets(vec![flooders[0].addr.clone()]);
    node.expect_up().await;
    for _ in 0..INBOUND_MAX + 6 {
        flooders.push(member(2).await);
    }
    flooders.iter().for_each(|one| one.peers.set_targets(vec![node.addr.clone()]));
    for _ in 0..INBOUND_MAX {
        node.expect(|event| matches!(event, PeerEvent::Hello { .. }).then_some(())).await;
    }
    let mut third = member(3).await;
    third.peers.set_targets(vec![node.addr.clone()]);
    // The flood can displace a connection until the accepting side has completed the handshake,
    // which is after the dialing side. The member then reconnects.
    let is_third = |event| matches!(event, PeerEvent::Hello { hello, .. } if hello.raft_id == 3);
    node.expect(|event| is_third(event).then_some(())).await;
    while !third.peers.is_open(&node.addr) {
        third.expect_up().await;
    }
    assert!(third.peers.send(&node.addr, Frame::Raft(vec![1])));
    assert_eq!(node.expect_frame().await, (3, Frame::Raft(vec![1])));
}

/// Every handshake costs time and memory, because it is validated, passed to consensus and stored.
/// Spec: SEC-44.
#[tokio::test]
async fn oversized_handshake_closes_connection() {
    let (node, mut other) = (member(1).await, member(2).await);
    other.peers.set_targets(vec![node.addr.clone()]);
    other.expect_up().await;
    other.peers.set_hello(Hello { state: "x".repeat(5_000).into(), ..hello(2) });
    other.expect(|event| matches!(event, PeerEvent::Down { .. }).then_some(())).await;
}
