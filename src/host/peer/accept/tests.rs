use tokio::sync::mpsc;
use tokio::time::timeout;

use super::super::hello::Hello;
use super::super::queue::Queue;
use super::super::{Frame, Peers};
use super::*;
use surus_pure::cluster::membership::known_keys::KnownKeys;
use surus_pure::config::HostPort;

/// Returns a connection from a member's host whose `Hello` had this Raft ID.
fn place(greeted: u64) -> Place {
    let state = State { greeted: greeted.into(), ..State::default() };
    let task = tokio::spawn(std::future::pending::<()>()).abort_handle();
    let from = SocketAddr::from(([192, 0, 2, 1], 5000));
    Place { task, from, state: Arc::new(state), known: true }
}

/// Returns a connection from an address that this node does not connect to.
fn stranger(last: u8, greeted: u64) -> Place {
    let from = SocketAddr::from(([192, 0, 2, last], 5000));
    Place { from, known: false, ..place(greeted) }
}

/// Spec: SEC-44.
#[tokio::test]
async fn unknown_clients_get_two_slots_per_address() {
    let from = |last: u8| SocketAddr::from(([192, 0, 2, last], 6000));
    let mut places = vec![stranger(1, 7), stranger(1, 8)];
    let refused =
        make_room(&mut places, from(1), false).expect_err("both have completed the handshake");
    assert!(refused.says("2 unknown clients from this address"), "{refused}");
    assert_eq!(make_room(&mut places, from(2), false), Ok(()));
    places[0].state.confirmed.store(true, Ordering::Relaxed);
    assert_eq!(
        make_room(&mut places, from(1), false),
        Ok(()),
        "a confirmed peer is not an unknown client"
    );
    let mut dialled = vec![place(7), place(8)];
    assert_eq!(make_room(&mut dialled, from(1), false), Ok(()));
    let here = SocketAddr::from(([0, 0, 0, 0, 0, 0xffff, 0x7f00, 1], 5000));
    let mut ours = Vec::from([7, 8].map(|id| Place { from: here, ..stranger(1, id) }));
    assert_eq!(make_room(&mut ours, here, false), Ok(()), "all nodes may be on one host");
}

/// An IPv6 host can use a different address for each connection.
/// Spec: SEC-44.
#[tokio::test]
async fn one_ipv6_network_cannot_take_all_slots() {
    let at = |network: u16, host: u16| {
        SocketAddr::from(([0x2001, 0xdb8, 0, network, 0, 0, 0, host], 6000))
    };
    let mut places = Vec::new();
    for host in 1..=20 {
        if make_room(&mut places, at(1, host), false).is_ok() {
            places.push(Place { from: at(1, host), ..stranger(1, host.into()) });
        }
    }
    assert_eq!(places.len(), STRANGERS_PER_NETWORK_MAX);
    assert_eq!(make_room(&mut places, at(2, 1), false), Ok(()));
    assert_eq!(
        make_room(&mut places, at(1, 1), true),
        Ok(()),
        "a member's host in that network is admitted"
    );
}

#[tokio::test]
async fn closed_connection_frees_its_slot() {
    let mut places = vec![stranger(1, 7), stranger(1, 8)];
    places.iter().for_each(|place| place.task.abort());
    while !places.iter().all(|place| place.task.is_finished()) {
        tokio::task::yield_now().await;
    }
    let from = SocketAddr::from(([192, 0, 2, 1], 6000));
    assert_eq!(make_room(&mut places, from, false), Ok(()));
}

/// Spec: SEC-44.
#[tokio::test]
async fn handshake_timeout_shrinks_when_slots_are_scarce() {
    let limit = |count: u8| {
        let crowd: Vec<Place> = (0..count).map(|last| stranger(last, 0)).collect();
        handshake_limit(&crowd)
    };
    assert_eq!([8, 9].map(limit), [HANDSHAKE_TIMEOUT, HANDSHAKE_TIMEOUT_CROWDED]);
}

/// Otherwise a bug, or a process with one node's key, could lock out all other nodes.
/// Spec: SEC-9, SEC-44.
#[tokio::test]
async fn connections_per_node_are_limited() {
    let from = SocketAddr::from(([192, 0, 2, 2], 5000));
    let mut places: Vec<Place> = (0..INBOUND_MAX).map(|_| place(7)).collect();
    places[0].state.confirmed.store(true, Ordering::Relaxed);
    let kept = [0, 57, 58, 59, 60, 61, 62, 63].map(|at| places[at].task.id());
    assert_eq!(make_room(&mut places, from, true), Ok(()));
    let left: Vec<_> = places.iter().map(|place| place.task.id()).collect();
    assert_eq!(left, kept, "the confirmed and the newest connections remain");
}

/// Without free descriptors, accept fails ten times a second, and logging every failure could fill
/// the disk.
#[tokio::test]
async fn repeated_accept_failure_is_logged_once() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    rustix::net::shutdown(&listener, rustix::net::Shutdown::Read).expect("shutdown succeeds");
    let log = tempfile::NamedTempFile::new().expect("a file");
    let lines = tracing_subscriber::fmt().with_writer(log.reopen().expect("opened")).finish();
    let _logs = tracing::subscriber::set_default(lines);
    let rule = watch::channel(Access::Everybody).1;
    let accepts = keep(listener, rule, Surroundings::of_tests());
    assert!(
        timeout(Duration::from_millis(350), accepts).await.is_err(),
        "the accept loop keeps running"
    );
    let told = std::fs::read_to_string(log.path()).expect("read");
    assert_eq!(told.matches("could not accept a peer connection").count(), 1, "{told}");
}

/// Any process on a member's host connects from a known address.
#[tokio::test]
async fn silent_connection_from_member_host_can_be_evicted() {
    let from = SocketAddr::from(([192, 0, 2, 2], 5000));
    let mut places: Vec<Place> = (1..=INBOUND_MAX as u64).map(place).collect();
    assert!(make_room(&mut places, from, true).is_err(), "all have completed the handshake");
    places[5] = place(0);
    assert_eq!(make_room(&mut places, from, true), Ok(()));
    assert_eq!(places.len(), INBOUND_MAX - 1);
}

/// Otherwise unknown clients could lock out a member that is about to send its `Hello`.
#[tokio::test]
async fn unknown_client_does_not_evict_member_handshake() {
    let from = SocketAddr::from(([192, 0, 2, 1], 6000));
    let mut places = vec![place(0), stranger(1, 7), stranger(1, 8)];
    assert!(
        make_room(&mut places, from, false).is_err(),
        "both unknown clients have completed the handshake"
    );
    assert_eq!(places.len(), 3);
}

/// Otherwise the third of three members that connect from one unknown address, as behind NAT, would
/// be refused.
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
    let around = Surroundings::with_peer(&queue);
    let (_own, own) = watch::channel(around.own.borrow().clone());
    let (_known, known) = watch::channel(KnownKeys::default());
    let (events, mut told) = mpsc::channel(8);
    let around = Surroundings { own, known, events, ..around };
    let demand = Demand { is_open: true, ..Demand::default() };
    tokio::spawn(serve(stream, (from, HANDSHAKE_TIMEOUT), demand, around, state.clone()));
    let Frame::Challenge(nonce) = queue.next().await else { panic!("expected a challenge first") };
    while !other.send(&at(port), Frame::Echo(nonce.clone())) {
        sleep(Duration::from_millis(5)).await;
    }
    let confirmed = PeerEvent::Hello { hello, confirmed: true };
    while told.recv().await.expect("the connection stays open") != confirmed {}
    assert!(state.confirmed.load(Ordering::Relaxed));
}
