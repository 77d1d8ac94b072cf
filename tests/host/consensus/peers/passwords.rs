//! Tests which peers `raft.password` admits and which are confirmed.
use surus_host::peer::Tls;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

use super::*;

#[tokio::test]
async fn matching_password_admits_peer() {
    let mut a = node_with(hello(1), Some("batman"), 0).await;
    let mut b = node_with(hello(2), Some("batman"), 0).await;
    a.peers.set_targets(vec![b.addr.clone()]);
    a.expect_up().await;
    assert!(a.peers.send(&b.addr, Frame::Peer(b"{}".to_vec())));
    assert_eq!(b.expect_frame().await, (1, Frame::Peer(b"{}".to_vec())));
}

/// During a password change, a node with both passwords can connect to nodes that have either one.
/// Spec: SEC-13.
#[tokio::test]
async fn previous_password_is_offered_and_accepted() {
    let both = &["robin", "batman"][..];
    for other in [&["batman"][..], &["robin"], both] {
        for (dialer, acceptor) in [(both, other), (other, both)] {
            let mut a = node_with_all(hello(1), dialer, 0).await;
            let b = node_with_all(hello(2), acceptor, 0).await;
            a.peers.set_targets(vec![b.addr.clone()]);
            a.expect_up().await;
        }
    }
    let mut a = node_with_all(hello(1), both, 0).await;
    let b = node_with_all(hello(2), &["joker"], 0).await;
    a.peers.set_targets(vec![b.addr.clone()]);
    assert!(a.expect_refused().await.contains("passwords"));
}

/// A peer admitted with a password that is no longer valid must authenticate with the current one,
/// regardless of which side dialed. This also applies if both passwords were valid for a while.
#[tokio::test]
async fn password_change_closes_connections_using_old_password() {
    let old = &["batman"][..];
    for (is_changed_at_dialer, before) in
        [(false, old), (true, old), (false, &["robin", "batman"]), (true, &["robin", "batman"])]
    {
        let (dialer, acceptor) = if is_changed_at_dialer { (before, old) } else { (old, before) };
        let mut a = node_with_all(hello(1), dialer, 0).await;
        let b = node_with_all(hello(2), acceptor, 0).await;
        a.peers.set_targets(vec![b.addr.clone()]);
        a.expect_up().await;
        let changed = if is_changed_at_dialer { &a } else { &b };
        changed.peers.set_access(Access::Key(key_of("robin").into()));
        a.expect(|e| matches!(e, PeerEvent::Down { .. }).then_some(())).await;
        assert!(a.expect_refused().await.contains("passwords"));
    }
}

/// Returns the types of the frames received until the connection closes.
async fn kinds(mut socket: impl AsyncRead + Unpin) -> Vec<u8> {
    let mut all = Vec::new();
    socket.read_to_end(&mut all).await.ok();
    let (mut rest, mut kinds) = (&all[..], Vec::new());
    while let Some((head, body)) = rest.split_first_chunk::<4>() {
        kinds.push(body[0]);
        rest = &body[u32::from_be_bytes(*head) as usize..];
    }
    kinds
}

/// The acceptor authenticates itself only after the dialer has, which prevents offline password
/// guessing.
/// Spec: SEC-6.
#[tokio::test]
async fn acceptor_authenticates_only_after_valid_proof() {
    let b = node_with(hello(2), Some("batman"), 0).await;
    let addr = b.peers.local_addr();
    let answers = async |proof: &[u8]| {
        let socket = tokio::net::TcpStream::connect(addr).await.expect("the node is listening");
        let mut socket = Tls::new().expect("a key").connect(socket).await.expect("TLS").stream;
        let mut handshake = serde_json::to_value(hello(1)).expect("the handshake is serializable");
        handshake["nonce"] = serde_json::json!(vec![7; 32]);
        handshake["password"] = true.into();
        let frames = [&wire(1, handshake.to_string().as_bytes()), proof].concat();
        socket.write_all(&frames).await.expect("the write succeeds");
        socket.flush().await.expect("the write succeeds");
        kinds(socket).await
    };
    assert_eq!(answers(&[]).await, [1], "only a handshake is sent");
    assert_eq!(answers(&wire(2, &[0; 32])).await, [1, 4], "a handshake and then a rejection");
}

/// A node that knows the password can claim any ID in its handshake. Its messages are unconfirmed,
/// whereas those of the real node are confirmed.
/// Spec: SEC-9.
#[tokio::test]
async fn only_peer_at_dialed_address_is_confirmed() {
    let mut holder = node(1).await;
    let arbiter = node(2).await;
    holder.peers.set_targets(vec![arbiter.addr.clone()]);
    arbiter.peers.set_targets(vec![holder.addr.clone()]);
    holder.expect_up().await;
    let confirmed = |e| matches!(e, PeerEvent::Hello { confirmed: true, .. }).then_some(());
    holder.expect(confirmed).await;
    let mut forger = node_with(Hello { name: "forger".into(), ..hello(2) }, None, 0).await;
    forger.peers.set_targets(vec![holder.addr.clone()]);
    forger.expect_up().await;
    sleep(Duration::from_millis(300)).await;
    assert!(forger.peers.send(&holder.addr, Frame::Peer(b"forged".to_vec())));
    assert!(arbiter.peers.send(&holder.addr, Frame::Peer(b"real".to_vec())));
    for _ in 0..2 {
        let received = holder.expect(|e| match e {
            PeerEvent::Frame { from, confirmed, frame, .. } => Some((from, confirmed, frame)),
            _ => None,
        });
        let (from, confirmed, frame) = received.await;
        assert_eq!((from, confirmed), (2, frame == Frame::Peer(b"real".to_vec())), "{frame:?}");
    }
}

/// A node without a password and without partners admits no peer.
/// Spec: SEC-5.
#[tokio::test]
async fn standalone_node_without_password_admits_no_peer() {
    let (peers, events) =
        Peers::spawn(&local(0), hello(2), Access::Members(None)).await.expect("the listener binds");
    let mut b = Node { addr: local(peers.local_addr().port()), peers, events };
    let a = node(1).await;
    a.peers.set_targets(vec![b.addr.clone()]);
    let reason = b.expect_refused().await;
    assert!(reason.contains("raft.password"), "{reason}");
}
