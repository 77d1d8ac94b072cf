//! Tests peer authentication by key: another key under the same ID, a removed member, and rotation.
use std::time::Duration;

use surus_host::peer::{Frame, Hello, OwnKeys, PeerEvent};
use surus_host::storage::raft_log::PrivateKey;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::state::{ClusterState, Member};
use tokio::time::{sleep, timeout};

use super::peers::{Node, hello, node_with};
use crate::stopwatch::Stopwatch;

pub fn keys(seeds: &[u8]) -> OwnKeys {
    let seeds: Vec<PrivateKey> = seeds.iter().map(|seed| PrivateKey([*seed; 32])).collect();
    OwnKeys::new(&seeds).expect("the keys are valid")
}

pub fn public(seed: u8) -> NodeKey {
    keys(&[seed]).current().expect("one")
}

/// Returns a cluster state with these members and their keys.
pub fn log(members: &[(u64, u8)]) -> ClusterState {
    let member = |id: u64, seed| Member {
        name: format!("node{id}"),
        key: Some(public(seed)),
        ..Member::default()
    };
    let members = members.iter().map(|(id, seed)| (*id, member(*id, *seed))).collect();
    ClusterState { members, ..ClusterState::default() }
}

async fn node(id: u64, seeds: &[u8]) -> Node {
    let node = node_with(hello(id), None, 0).await;
    node.peers.set_keys(keys(seeds));
    node
}

pub async fn expect_rejection(node: &mut Node) -> String {
    let reason = |event| match event {
        PeerEvent::TurnedAway { reason, .. } => Some(reason.into()),
        _ => None,
    };
    node.expect(reason).await
}

/// Covers a node that has the password but not the key, and a version without keys, for both
/// outgoing and incoming connections.
/// Spec: SEC-9, SEC-11.
#[tokio::test]
async fn wrong_key_for_member_id_is_rejected_on_both_sides() {
    let both = format!("has the key {}, not {}", public(2), public(9));
    for (seeds, wanted) in [(&[9][..], &*both), (&[], "presents no key")] {
        for dials in [true, false] {
            let (mut member, mut forger) = (node(1, &[1]).await, node(2, seeds).await);
            member.peers.set_known_keys(log(&[(1, 1), (2, 2)]).known_keys());
            let (from, to) = if dials { (&forger, &member) } else { (&member, &forger) };
            from.peers.set_targets(vec![to.addr.clone()]);
            for reason in [member.expect_refused().await, expect_rejection(&mut forger).await] {
                assert!(reason.contains(wanted), "{reason}");
            }
        }
    }
}

/// A machine was cloned together with its `raft.data_dir`. A node that only claims the same ID in
/// its handshake must not halt this node.
#[tokio::test]
async fn same_id_is_a_clone_only_with_same_key() {
    for (seed, is_copy) in [(1, true), (9, false)] {
        let theirs = node_with(Hello { name: "copy".into(), ..hello(1) }, None, 0).await;
        theirs.peers.set_keys(keys(&[seed]));
        let mut ours = node(1, &[1]).await;
        ours.peers.set_targets(vec![theirs.addr.clone()]);
        let observed = |event| match event {
            PeerEvent::Copied { .. } => Some(true),
            PeerEvent::Refused { .. } => Some(false),
            _ => None,
        };
        assert_eq!(ours.expect(observed).await, is_copy);
    }
}

/// Dials `other` from a node whose log has members 1 and 2. The handshake of `other` claims that
/// cluster `c` has continued without that node. Returns the member that authenticated the claim.
async fn left_behind_by(other: &Node) -> Option<u64> {
    let mut ours = node_with(Hello { cluster_id: Some("c".into()), ..hello(1) }, None, 0).await;
    ours.peers.set_known_keys(log(&[(1, 1), (2, 2)]).known_keys());
    ours.peers.set_keys(keys(&[1]));
    ours.peers.set_targets(vec![other.addr.clone()]);
    let member = |event| match event {
        PeerEvent::LeftBehind { member, .. } => Some(member),
        _ => None,
    };
    ours.expect(member).await
}

/// The claim that the cluster has continued without this node comes either from a member with its
/// key or from a node that has only the password.
/// Spec: SEC-9.
#[tokio::test]
async fn left_behind_claim_names_member_only_with_its_key() {
    for (id, authenticated) in [(2, Some(2)), (3, None)] {
        let theirs = Hello { cluster_id: Some("c+1.2".into()), cluster_epoch: 1, ..hello(id) };
        let theirs = node_with(theirs, None, 0).await;
        theirs.peers.set_keys(keys(&[id as u8]));
        assert_eq!(left_behind_by(&theirs).await, authenticated);
    }
}

/// A restored cluster has no member keys. It has only the key of its snapshot, which a member has
/// signed. The signature is useless without that key.
/// Spec: CON-14, SEC-9.
#[tokio::test]
async fn restored_cluster_authenticates_with_snapshot_key() {
    for (signer, has_key, authenticated) in [(2, true, Some(2)), (9, true, None), (2, false, None)]
    {
        let snapshot_key =
            keys(&[signer]).generate_snapshot_key("c").expect("key generation succeeds");
        let theirs = Hello {
            cluster_id: Some("c+1000.7".into()),
            cluster_epoch: 1000,
            voucher: Some(snapshot_key.voucher),
            ..hello(7)
        };
        let theirs = node_with(theirs, None, 0).await;
        let second = if has_key { snapshot_key.secret } else { [8; 32] };
        let both = OwnKeys::new(&[PrivateKey([7; 32]), PrivateKey(second)]).expect("keys");
        theirs.peers.set_keys(both);
        assert_eq!(left_behind_by(&theirs).await, authenticated);
    }
}

/// Spec: SEC-16.
#[tokio::test]
async fn removed_member_is_disconnected_immediately() {
    let (mut member, mut removed) = (node(1, &[1]).await, node(2, &[2]).await);
    let mut state = log(&[(1, 1), (2, 2)]);
    member.peers.set_known_keys(state.known_keys());
    member.peers.set_targets(vec![removed.addr.clone()]);
    removed.peers.set_targets(vec![member.addr.clone()]);
    member.expect_up().await;
    removed.expect_up().await;
    state.forget_member(2);
    let watch = Stopwatch::start();
    member.peers.set_known_keys(state.known_keys());
    for node in [&mut member, &mut removed] {
        node.expect(|e| matches!(e, PeerEvent::Down { .. }).then_some(())).await;
    }
    let took = watch.elapsed();
    assert!(took < Duration::from_secs(5), "{took:?}");
    let observed = expect_rejection(&mut removed).await;
    assert!(
        observed.contains("node2 (0000000000000002) was removed from the cluster"),
        "{observed}"
    );
}

/// No peer loses its connection, whether it already knows the new key or still knows the old one.
/// Spec: SEC-15.
#[tokio::test]
async fn key_rotation_keeps_connections_open() {
    let (mut member, mut changing) = (node(1, &[1]).await, node(2, &[2]).await);
    member.peers.set_known_keys(log(&[(1, 1), (2, 2)]).known_keys());
    member.peers.set_targets(vec![changing.addr.clone()]);
    changing.peers.set_targets(vec![member.addr.clone()]);
    member.expect_up().await;
    changing.expect_up().await;
    changing.peers.set_keys(keys(&[3, 2]));
    sleep(Duration::from_millis(300)).await;
    member.peers.set_known_keys(log(&[(1, 1), (2, 3)]).known_keys());
    let ended = member.expect(|e| matches!(e, PeerEvent::Down { .. }).then_some(()));
    assert!(timeout(Duration::from_secs(1), ended).await.is_err(), "a connection was closed");
    assert!(changing.peers.send(&member.addr, Frame::Raft(vec![1])));
    assert_eq!(member.expect_frame().await, (2, Frame::Raft(vec![1])));

    let mut was_away = node(4, &[4]).await;
    was_away.peers.set_known_keys(log(&[(1, 1), (2, 2)]).known_keys());
    was_away.peers.set_targets(vec![changing.addr.clone()]);
    was_away.expect_up().await;
    let mut old = node(2, &[2]).await;
    old.peers.set_targets(vec![member.addr.clone()]);
    assert!(
        expect_rejection(&mut old).await.contains("has the key"),
        "the old key is no longer accepted"
    );
}

/// Every handshake on a connection is validated like the first one.
#[tokio::test]
async fn unknown_key_on_open_connection_closes_it() {
    let (mut member, other) = (node(1, &[1]).await, node(2, &[2]).await);
    member.peers.set_known_keys(log(&[(1, 1), (2, 2)]).known_keys());
    member.peers.set_targets(vec![other.addr.clone()]);
    member.expect_up().await;
    other.peers.set_keys(keys(&[9]));
    member.expect(|e| matches!(e, PeerEvent::Down { .. }).then_some(())).await;
}

/// Spec: SEC-11, SEC-44.
#[tokio::test]
async fn flood_with_wrong_keys_does_not_block_member() {
    let member = node(1, &[1]).await;
    member.peers.set_known_keys(log(&[(1, 1), (2, 2)]).known_keys());
    let mut forgers = Vec::new();
    for seed in 10..20 {
        let forger = node(2, &[seed]).await;
        forger.peers.set_targets(vec![member.addr.clone()]);
        forgers.push(forger);
    }
    sleep(Duration::from_millis(500)).await;
    let mut real = node(2, &[2]).await;
    let watch = Stopwatch::start();
    real.peers.set_targets(vec![member.addr.clone()]);
    real.expect_up().await;
    let took = watch.elapsed();
    assert!(took < Duration::from_secs(3), "{took:?}");
}
