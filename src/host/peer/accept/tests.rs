use tokio::sync::mpsc;
use tokio::time::timeout;

use super::super::hello::Hello;
use super::super::queue::Queue;
use super::super::{Frame, Peers};
use super::*;
use surus_pure::cluster::membership::known_keys::KnownKeys;
use surus_pure::config::HostPort;

/// Returns a connection from a member's host whose `Hello` had this Raft ID.
fn member_slot(peer_id: u64) -> Slot {
    let state = State { peer_id: peer_id.into(), ..State::default() };
    let task = tokio::spawn(std::future::pending::<()>()).abort_handle();
    let from = SocketAddr::from(([192, 0, 2, 1], 5000));
    Slot { task, from, state: Arc::new(state), known: true }
}

/// Returns a connection from an address that this node does not connect to.
fn unknown_slot(last: u8, peer_id: u64) -> Slot {
    let from = SocketAddr::from(([192, 0, 2, last], 5000));
    Slot { from, known: false, ..member_slot(peer_id) }
}

/// Spec: SEC-44.
#[tokio::test]
async fn unknown_clients_get_two_slots_per_address() {
    let from = |last: u8| SocketAddr::from(([192, 0, 2, last], 6000));
    let mut slots = vec![unknown_slot(1, 7), unknown_slot(1, 8)];
    let refused =
        reserve_slot(&mut slots, from(1), false).expect_err("both have completed the handshake");
    assert!(refused.says("2 unknown clients from this address"), "{refused}");
    assert_eq!(reserve_slot(&mut slots, from(2), false), Ok(()));
    slots[0].state.confirmed.store(true, Ordering::Relaxed);
    assert_eq!(
        reserve_slot(&mut slots, from(1), false),
        Ok(()),
        "a confirmed peer is not an unknown client"
    );
    let mut dialled = vec![member_slot(7), member_slot(8)];
    assert_eq!(reserve_slot(&mut dialled, from(1), false), Ok(()));
    let here = SocketAddr::from(([0, 0, 0, 0, 0, 0xffff, 0x7f00, 1], 5000));
    let mut ours = Vec::from([7, 8].map(|id| Slot { from: here, ..unknown_slot(1, id) }));
    assert_eq!(reserve_slot(&mut ours, here, false), Ok(()), "all nodes may be on one host");
}

/// An IPv6 host can use a different address for each connection.
/// Spec: SEC-44.
#[tokio::test]
async fn one_ipv6_network_cannot_take_all_slots() {
    let at = |network: u16, host: u16| {
        SocketAddr::from(([0x2001, 0xdb8, 0, network, 0, 0, 0, host], 6000))
    };
    let mut slots = Vec::new();
    for host in 1..=20 {
        if reserve_slot(&mut slots, at(1, host), false).is_ok() {
            slots.push(Slot { from: at(1, host), ..unknown_slot(1, host.into()) });
        }
    }
    assert_eq!(slots.len(), UNKNOWN_PER_NETWORK_MAX);
    assert_eq!(reserve_slot(&mut slots, at(2, 1), false), Ok(()));
    assert_eq!(
        reserve_slot(&mut slots, at(1, 1), true),
        Ok(()),
        "a member's host in that network is admitted"
    );
}

#[tokio::test]
async fn closed_connection_frees_its_slot() {
    let mut slots = vec![unknown_slot(1, 7), unknown_slot(1, 8)];
    slots.iter().for_each(|member_slot| member_slot.task.abort());
    while !slots.iter().all(|member_slot| member_slot.task.is_finished()) {
        tokio::task::yield_now().await;
    }
    let from = SocketAddr::from(([192, 0, 2, 1], 6000));
    assert_eq!(reserve_slot(&mut slots, from, false), Ok(()));
}

/// Spec: SEC-44.
#[tokio::test]
async fn handshake_timeout_shrinks_when_slots_are_scarce() {
    let limit = |count: u8| {
        let crowd: Vec<Slot> = (0..count).map(|last| unknown_slot(last, 0)).collect();
        handshake_limit(&crowd)
    };
    assert_eq!([8, 9].map(limit), [HANDSHAKE_TIMEOUT, HANDSHAKE_TIMEOUT_CROWDED]);
}

/// Otherwise a bug, or a process with one node's key, could lock out all other nodes.
/// Spec: SEC-9, SEC-44.
#[tokio::test]
async fn connections_per_node_are_limited() {
    let from = SocketAddr::from(([192, 0, 2, 2], 5000));
    let mut slots: Vec<Slot> = (0..INBOUND_MAX).map(|_| member_slot(7)).collect();
    slots[0].state.confirmed.store(true, Ordering::Relaxed);
    let kept = [0, 57, 58, 59, 60, 61, 62, 63].map(|at| slots[at].task.id());
    assert_eq!(reserve_slot(&mut slots, from, true), Ok(()));
    let left: Vec<_> = slots.iter().map(|place| place.task.id()).collect();
    assert_eq!(left, kept, "the confirmed and the newest connections remain");
}

/// Without free descriptors, accept fails ten times a second, and logging each could fill the disk.
#[tokio::test]
async fn repeated_accept_failure_is_logged_once() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    rustix::net::shutdown(&listener, rustix::net::Shutdown::Read).expect("shutdown succeeds");
    let log = tempfile::NamedTempFile::new().expect("a file");
    let lines = tracing_subscriber::fmt().with_writer(log.reopen().expect("opened")).finish();
    let _logs = tracing::subscriber::set_default(lines);
    let policy = watch::channel(Access::Everybody).1;
    let accepts = accept_loop(listener, policy, ConnectionContext::for_tests());
    assert!(
        timeout(Duration::from_millis(350), accepts).await.is_err(),
        "the accept loop keeps running"
    );
    let received = std::fs::read_to_string(log.path()).expect("read");
    assert_eq!(received.matches("could not accept a peer connection").count(), 1, "{received}");
}

/// Any process on a member's host connects from a known address.
#[tokio::test]
async fn silent_connection_from_member_host_can_be_evicted() {
    let from = SocketAddr::from(([192, 0, 2, 2], 5000));
    let mut slots: Vec<Slot> = (1..=INBOUND_MAX as u64).map(member_slot).collect();
    assert!(reserve_slot(&mut slots, from, true).is_err(), "all have completed the handshake");
    slots[5] = member_slot(0);
    assert_eq!(reserve_slot(&mut slots, from, true), Ok(()));
    assert_eq!(slots.len(), INBOUND_MAX - 1);
}

/// Otherwise unknown clients could lock out a member that is about to send its `Hello`.
#[tokio::test]
async fn unknown_client_does_not_evict_member_handshake() {
    let from = SocketAddr::from(([192, 0, 2, 1], 6000));
    let mut slots = vec![member_slot(0), unknown_slot(1, 7), unknown_slot(1, 8)];
    assert!(
        reserve_slot(&mut slots, from, false).is_err(),
        "both unknown clients have completed the handshake"
    );
    assert_eq!(slots.len(), 3);
}

/// Otherwise the third member to connect from one unknown address, as behind NAT, would be refused.
#[tokio::test]
async fn peer_that_echoes_challenge_is_confirmed() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let port = listener.local_addr().expect("the listener is bound").port();
    let at = |port| HostPort { host: "127.0.0.1".into(), port };
    let hello = Hello::new("s", 2, "n2", "n2:1");
    let spawned = Peers::spawn(&at(0), hello.clone(), Access::Everybody).await;
    let (other, _events) = spawned.expect("a free port");
    other.set_targets(vec![at(port)]);
    let (stream, from) = listener.accept().await.expect("the peer connects");

    let (queue, state) = (Arc::new(Queue::default()), Arc::new(State::default()));
    let context = ConnectionContext::with_peer(&queue);
    let (_own, own) = watch::channel(context.own.borrow().clone());
    let (_known, known) = watch::channel(KnownKeys::default());
    let (events, mut received) = mpsc::channel(8);
    let context = ConnectionContext { own, known, events, ..context };
    let demand = AuthRequirement { is_open: true, ..AuthRequirement::default() };
    tokio::spawn(serve(stream, (from, HANDSHAKE_TIMEOUT), demand, context, state.clone()));
    let Frame::Challenge(nonce) = queue.next().await else { panic!("expected a challenge first") };
    while !other.send(&at(port), Frame::Echo(nonce.clone())) {
        sleep(Duration::from_millis(5)).await;
    }
    let confirmed = PeerEvent::Hello { hello, confirmed: true };
    while received.recv().await.expect("the connection stays open") != confirmed {}
    assert!(state.confirmed.load(Ordering::Relaxed));
}
