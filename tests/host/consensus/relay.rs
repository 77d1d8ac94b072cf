//! Tests an active man-in-the-middle between two nodes that share a password.
use std::sync::{Arc, Mutex};
use std::time::Duration;

use surus_host::peer::{Frame, PeerEvent, Tls};
use surus_pure::config::HostPort;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::peers::{Node, hello, local, node_with, wire};

const PASSWORD: Option<&str> = Some("batman");

/// A transformation of the bytes in one direction.
type Change = Arc<dyn Fn(Vec<u8>) -> Vec<u8> + Send + Sync>;

/// A transformation that is also given the frame to inject.
type Forgery = fn(Vec<u8>, &[u8]) -> Vec<u8>;

/// Starts a relay to `to` that transforms both the dialer's bytes and the responses.
async fn relay(to: &Node, sent: Change, answered: Change) -> HostPort {
    let (listener, addr, to) = listen(to).await;
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let far = TcpStream::connect((to.host.as_str(), to.port))
                .await
                .expect("the node is listening");
            let ((near_in, near_out), (far_in, far_out)) = (near.into_split(), far.into_split());
            tokio::spawn(forward(near_in, far_out, sent.clone()));
            tokio::spawn(forward(far_in, near_out, answered.clone()));
        }
    });
    addr
}

async fn listen(to: &Node) -> (TcpListener, HostPort, HostPort) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("the listener binds");
    let port = listener.local_addr().expect("the listener is bound").port();
    (listener, local(port), to.addr.clone())
}

/// Forwards bytes in one direction. Stops, and drops both connection halves, when the
/// transformation returns no bytes.
async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    change: Change,
) {
    let mut bytes = vec![0; 64 * 1024];
    while let Ok(count @ 1..) = from.read(&mut bytes).await {
        let changed = change(bytes[..count].to_vec());
        if changed.is_empty() || to.write_all(&changed).await.is_err() {
            return;
        }
    }
}

fn unchanged() -> Change {
    Arc::new(|bytes| bytes)
}

/// Returns the frames that reach a node within a second.
async fn frames(node: &mut Node) -> Vec<Frame> {
    let mut frames = Vec::new();
    while let Ok(Some(event)) = timeout(Duration::from_secs(1), node.events.recv()).await {
        if let PeerEvent::Frame { frame, .. } = event {
            frames.push(frame);
        }
    }
    frames
}

/// The handshake is forwarded unchanged. Afterwards a bit is flipped or a frame is injected.
/// Spec: SEC-7, SEC-10.
#[tokio::test]
async fn tampered_bytes_are_never_delivered() {
    let forged = wire(5, b"forged");
    let changes: [Forgery; 3] = [
        |mut bytes, _| {
            *bytes.last_mut().expect("not empty") ^= 1;
            bytes
        },
        |bytes, forged| [forged, &bytes].concat(),
        |bytes, forged| [&bytes, forged].concat(),
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut a = node_with(hello(1), PASSWORD, 0).await;
        let mut b = node_with(hello(2), PASSWORD, 0).await;
        let (on, forged) = (Arc::new(Mutex::new(false)), forged.clone());
        let seen = on.clone();
        let sent = move |bytes| match std::mem::take(&mut *seen.lock().expect("no panic")) {
            true => change(bytes, &forged),
            false => bytes,
        };
        let between = relay(&b, Arc::new(sent), unchanged()).await;
        a.peers.set_targets(vec![between.clone()]);
        a.expect_up().await;
        assert!(a.peers.send(&between, Frame::Raft(b"before".to_vec())));
        assert_eq!(b.expect_frame().await.1, Frame::Raft(b"before".to_vec()));
        *on.lock().expect("no panic") = true;
        assert!(a.peers.send(&between, Frame::Raft(b"after".to_vec())));
        let received = frames(&mut b).await;
        let real = Frame::Raft(b"after".to_vec());
        assert!(received.iter().all(|frame| *frame == real), "change {number}: {received:?}");
        a.expect(|e| matches!(e, PeerEvent::Down { .. }).then_some(())).await;
    }
}

/// Both nodes speak TLS with the relay, which forwards all of their traffic.
/// Spec: SEC-10.
#[tokio::test]
async fn tls_terminating_relay_is_rejected() {
    let mut a = node_with(hello(1), PASSWORD, 0).await;
    let mut b = node_with(hello(2), PASSWORD, 0).await;
    let (listener, between, to) = listen(&b).await;
    tokio::spawn(async move {
        let tls = Tls::new().expect("a key");
        while let Ok((near, _)) = listener.accept().await {
            let far = TcpStream::connect((to.host.as_str(), to.port))
                .await
                .expect("the node is listening");
            let mut near = tls.accept(near).await.expect("TLS").stream;
            let mut far = tls.connect(far).await.expect("TLS").stream;
            copy_bidirectional(&mut near, &mut far).await.ok();
        }
    });
    a.peers.set_targets(vec![between]);
    for node in [&mut a, &mut b] {
        let reason = node.expect_refused().await;
        assert!(reason.contains("connection is being intercepted"), "{reason}");
    }
}

/// Spec: SEC-10.
#[tokio::test]
async fn replayed_handshake_is_rejected() {
    let mut a = node_with(hello(1), PASSWORD, 0).await;
    let mut b = node_with(hello(2), PASSWORD, 0).await;
    let record = Arc::new(Mutex::new(Vec::new()));
    let recorder = record.clone();
    let sent = move |bytes: Vec<u8>| {
        recorder.lock().expect("no panic").extend_from_slice(&bytes);
        bytes
    };
    let between = relay(&b, Arc::new(sent), unchanged()).await;
    a.peers.set_targets(vec![between.clone()]);
    a.expect_up().await;
    assert!(a.peers.send(&between, Frame::Raft(b"once".to_vec())));
    assert_eq!(b.expect_frame().await.1, Frame::Raft(b"once".to_vec()));
    let record = record.lock().expect("no panic").clone();
    let mut again = TcpStream::connect((b.addr.host.as_str(), b.addr.port)).await.expect("open");
    again.write_all(&record).await.expect("the write succeeds");
    assert_eq!(frames(&mut b).await, []);
}

/// Spec: SEC-10, SEC-17.
#[tokio::test]
async fn node_whose_tls_handshake_is_blocked_dials_with_tls_again() {
    let a = node_with(hello(1), PASSWORD, 0).await;
    let (listener, addr, _) = listen(&a).await;
    a.peers.set_targets(vec![addr]);
    for _ in 0..3 {
        let (mut dialed, _) = listener.accept().await.expect("dialled");
        assert_eq!(dialed.read_u8().await.expect("a first byte"), 0x16);
    }
}

/// Spec: SEC-10, SEC-17.
#[tokio::test]
async fn handshake_in_plain_text_is_refused() {
    let mut a = node_with(hello(1), None, 0).await;
    let mut socket = TcpStream::connect((a.addr.host.as_str(), a.addr.port)).await.expect("open");
    let mut handshake = serde_json::to_value(hello(2)).expect("the handshake is serializable");
    handshake["nonce"] = serde_json::json!(vec![7; 32]);
    handshake["password"] = false.into();
    let encoded = [wire(1, handshake.to_string().as_bytes()), wire(3, &[])].concat();
    socket.write_all(&encoded).await.expect("the write succeeds");
    let reason = a.expect_refused().await;
    assert!(reason.contains("in plain text"), "{reason}");
}
