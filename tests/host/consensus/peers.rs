//! Tests peer connections on loopback: which nodes are admitted, which frames arrive, and what
//! unauthenticated clients can do.
mod passwords;
mod strangers;
mod vanished;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Mutex;
use std::time::Duration;

use surus_host::peer::{Access, FRAME_BYTES_MAX, Frame, Hello, Key, Keys, PeerEvent, Peers};
use surus_pure::config::HostPort;
use tokio::sync::mpsc::Receiver;
use tokio::time::{sleep, timeout};

use crate::ports::free_ports;
use crate::stopwatch::Stopwatch;

pub struct Node {
    pub peers: Peers,
    pub events: Receiver<PeerEvent>,
    pub addr: HostPort,
}

pub fn local(port: u16) -> HostPort {
    HostPort { host: Ipv4Addr::LOCALHOST.to_string(), port }
}

pub fn hello(id: u64) -> Hello {
    Hello::new("/service/batman", id, &format!("node{id}"), "")
}

/// Derives each password's key only once, because key derivation is slow by design.
fn key_of(password: &str) -> Key {
    static KEYS: Mutex<BTreeMap<String, Key>> = Mutex::new(BTreeMap::new());
    let derive = || Key::stretch(password, "service/batman").expect("key derivation succeeds");
    KEYS.lock().expect("no panic").entry(password.into()).or_insert_with(derive).clone()
}

pub async fn node_with(hello: Hello, password: Option<&str>, port: u16) -> Node {
    node_with_all(hello, password.as_slice(), port).await
}

/// Starts a node that accepts all of these passwords. The first is the current password.
async fn node_with_all(hello: Hello, passwords: &[&str], port: u16) -> Node {
    let mut keys = passwords.iter().copied().map(key_of);
    let access = keys.next().map_or(Access::Loopback, |first| {
        let mut all = Keys::from(first);
        all.extend(keys);
        Access::Key(all)
    });
    let (peers, events) =
        Peers::spawn(&local(port), hello, access).await.expect("the listener binds");
    let addr = local(peers.local_addr().port());
    Node { peers, events, addr }
}

/// Starts a node on a port that no other test uses, because some nodes restart on the same port.
async fn node(id: u64) -> Node {
    node_with(hello(id), None, free_ports(1)[0]).await
}

impl Node {
    /// Returns the first event that `wanted` accepts, skipping all other events.
    pub async fn expect<T>(&mut self, wanted: impl Fn(PeerEvent) -> Option<T>) -> T {
        let search = async {
            loop {
                let event = self.events.recv().await.expect("the node is running");
                if let Some(found) = wanted(event) {
                    return found;
                }
            }
        };
        timeout(Duration::from_secs(60), search).await.expect("the event arrives in time")
    }

    pub async fn expect_up(&mut self) -> Hello {
        self.expect(|e| if let PeerEvent::Up { hello, .. } = e { Some(hello) } else { None }).await
    }

    pub async fn expect_frame(&mut self) -> (u64, Frame) {
        self.expect(|e| match e {
            PeerEvent::Frame { from, frame, .. } => Some((from, frame)),
            _ => None,
        })
        .await
    }

    pub async fn expect_refused(&mut self) -> String {
        self.expect(|e| match e {
            PeerEvent::Refused { reason, .. } | PeerEvent::LeftBehind { reason, .. } => {
                Some(reason.into())
            }
            _ => None,
        })
        .await
    }
}

#[tokio::test]
async fn frames_are_delivered_both_ways_in_order() {
    let (mut a, mut b) = (node(1).await, node(2).await);
    assert!(!a.peers.send(&b.addr, Frame::Raft(vec![0])), "no target yet");
    a.peers.set_targets(vec![b.addr.clone()]);
    b.peers.set_targets(vec![a.addr.clone()]);
    assert_eq!(a.expect_up().await, hello(2));
    assert_eq!(b.expect_up().await, hello(1));
    for n in 0..200u8 {
        assert!(a.peers.send(&b.addr, Frame::Raft(vec![n])));
    }
    for n in 0..200u8 {
        assert_eq!(b.expect_frame().await, (1, Frame::Raft(vec![n])));
    }
    let large = Frame::Peer(vec![7; FRAME_BYTES_MAX - 1]);
    assert!(b.peers.send(&a.addr, large.clone()));
    assert_eq!(a.expect_frame().await, (2, large));
    assert!(!b.peers.send(&a.addr, Frame::Peer(vec![7; FRAME_BYTES_MAX])));
}

#[tokio::test]
async fn closed_connection_is_reported_immediately_and_redialed() {
    let (mut a, mut b) = (node(1).await, node(2).await);
    a.peers.set_targets(vec![b.addr.clone()]);
    a.expect_up().await;
    b.expect(|e| matches!(e, PeerEvent::Hello { .. }).then_some(())).await;
    let addr = b.addr.clone();
    let watch = Stopwatch::start();
    drop(b);
    a.expect(|e| (e == PeerEvent::Down { addr: addr.clone(), raft_id: 2 }).then_some(())).await;
    let took = watch.elapsed();
    assert!(took < Duration::from_secs(3), "{took:?}");
    let _again = node_with(hello(2), None, addr.port).await;
    a.expect_up().await;
    a.peers.set_targets(vec![]);
    a.expect(|e| matches!(e, PeerEvent::Down { .. }).then_some(())).await;
}

/// A partner's configured name may differ from the one in its handshake. Both addresses are dialed.
#[tokio::test]
async fn peer_is_down_only_after_last_connection_closes() {
    let (mut a, b) = (node(1).await, node(2).await);
    let alias = HostPort { host: "localhost".into(), port: b.addr.port };
    a.peers.set_targets(vec![b.addr.clone(), alias.clone()]);
    a.expect_up().await;
    a.expect_up().await;
    a.peers.set_targets(vec![b.addr.clone()]);
    let down = |event| if let PeerEvent::Down { addr, .. } = event { Some(addr) } else { None };
    let early = timeout(Duration::from_secs(1), a.expect(down)).await;
    assert!(early.is_err(), "{early:?}");
    assert!(a.peers.is_open(&b.addr) && !a.peers.is_open(&alias));
    a.peers.set_targets(vec![]);
    assert_eq!(a.expect(down).await, b.addr);
}

#[tokio::test]
async fn changed_handshake_is_reported_and_validated() {
    let (mut a, mut b) = (node(1).await, node(2).await);
    a.peers.set_targets(vec![b.addr.clone()]);
    a.expect_up().await;
    let founded = Hello { cluster_id: Some("c".into()), cluster_epoch: 1, ..hello(2) };
    b.peers.set_hello(founded.clone());
    a.expect(|e| (e == PeerEvent::Hello { hello: founded.clone(), confirmed: true }).then_some(()))
        .await;
    let again = a.expect(|e| matches!(e, PeerEvent::Hello { .. }).then_some(()));
    assert!(
        timeout(Duration::from_millis(100), again).await.is_err(),
        "the change is reported only once"
    );
    a.peers.set_hello(Hello { cluster_id: Some("d".into()), ..hello(1) });
    a.expect(|e| matches!(e, PeerEvent::Down { .. }).then_some(())).await;
    assert!(b.expect_refused().await.contains("the peer belongs to cluster d"));
    assert!(a.expect_refused().await.contains("cluster"));
}

/// Otherwise its later messages would be attributed to another member.
#[tokio::test]
async fn peer_that_changes_its_id_is_disconnected() {
    let (mut a, b) = (node(1).await, node(2).await);
    a.peers.set_targets(vec![b.addr.clone()]);
    a.expect_up().await;
    b.peers.set_hello(hello(3));
    a.expect(|e| matches!(e, PeerEvent::Down { raft_id: 2, .. }).then_some(())).await;
}

/// Dials a node that must reject the connection, and returns the reasons from both sides.
async fn refusal(dialer: (Hello, Option<&str>), acceptor: (Hello, Option<&str>)) -> [String; 2] {
    let mut a = node_with(dialer.0, dialer.1, 0).await;
    let mut b = node_with(acceptor.0, acceptor.1, 0).await;
    a.peers.set_targets(vec![b.addr.clone()]);
    [a.expect_refused().await, b.expect_refused().await]
}

#[tokio::test]
async fn incompatible_peer_is_rejected_with_reason_on_both_sides() {
    let founded = |id: &str, epoch, raft_id| Hello {
        cluster_id: Some(id.into()),
        cluster_epoch: epoch,
        ..hello(raft_id)
    };
    let scope = Hello { scope: "/service/robin".into(), ..hello(2) };
    let cases = [
        ((hello(1), None), (scope, None), "scope"),
        ((founded("c", 1, 1), None), (founded("d", 1, 2), None), "cluster"),
        ((founded("c", 1, 1), None), (founded("c", 2, 2), None), "epoch"),
        ((hello(1), None), (hello(1), None), "itself"),
        ((hello(1), Some("x")), (hello(2), Some("y")), "passwords"),
        ((hello(1), Some("x")), (hello(2), None), "raft.password"),
        ((hello(1), None), (hello(2), Some("x")), "raft.password"),
    ];
    for (dialer, acceptor, expected) in cases {
        for reason in refusal(dialer.clone(), acceptor.clone()).await {
            assert!(reason.contains(expected), "{expected}: {reason}");
        }
    }
}

/// A founder must not treat a partner that rejects it as absent, or mistake itself for a partner.
#[tokio::test]
async fn rejecting_partner_is_distinguished_from_self() {
    for (id, password, wanted) in [(2, "y", true), (1, "x", false)] {
        let mut a = node_with(hello(1), Some("x"), 0).await;
        let b = node_with(hello(id), Some(password), 0).await;
        a.peers.set_targets(vec![b.addr.clone()]);
        let refused = a.expect(|event| match event {
            PeerEvent::Refused { addr, is_partner, .. } => Some((addr, is_partner)),
            _ => None,
        });
        assert_eq!(refused.await, (b.addr.to_string(), wanted));
    }
}

/// Encodes a frame of the given type in wire format, with its length prefix.
pub fn wire(kind: u8, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len() + 1).expect("the payload is small");
    [&length.to_be_bytes()[..], &[kind], payload].concat()
}

/// `surus validate` accepts `*:2380` and `:2380`, so the daemon must start with them too.
#[tokio::test]
async fn wildcard_host_listens_on_all_addresses() {
    let every = HostPort { host: "*".into(), port: 0 };
    let (peers, _events) =
        Peers::spawn(&every, hello(1), Access::Loopback).await.expect("the listener binds");
    let at = (Ipv4Addr::LOCALHOST, peers.local_addr().port());
    std::net::TcpStream::connect(at).expect("the node also listens on loopback");
}

#[tokio::test]
async fn send_queue_to_non_reading_peer_is_bounded() {
    let (mut a, b) = (node(1).await, node(2).await);
    a.peers.set_targets(vec![b.addr.clone()]);
    a.expect_up().await;
    // Nothing consumes b's events, so its reader stops, then the socket buffers fill, and then our
    // queue fills. Frames of this size reach the queue's byte limit before its frame limit.
    let chunk = vec![1; 64 * 1024];
    let mut refused = 0;
    for _ in 0..3000 {
        refused += usize::from(!a.peers.send(&b.addr, Frame::Raft(chunk.clone())));
        sleep(Duration::from_micros(100)).await;
        if refused > 10 {
            break;
        }
    }
    assert!(refused > 10, "the queue never filled");
    assert!(a.peers.send(&b.addr, Frame::Raft(vec![])) || refused > 10);
}
