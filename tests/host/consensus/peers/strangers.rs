//! Tests what unauthenticated clients can do on the Raft port.
use std::io::{Read, Write};
use std::net::SocketAddr;

use surus_host::peer::UNKNOWN_CLIENTS_MAX;

use super::*;

/// Sends raw bytes over a plain socket and returns the time until the node closes the connection.
fn send_raw(addr: SocketAddr, bytes: Vec<u8>) -> tokio::task::JoinHandle<Duration> {
    tokio::task::spawn_blocking(move || {
        let mut socket = std::net::TcpStream::connect(addr).expect("the node is listening");
        socket.set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout can be set");
        let watch = Stopwatch::start();
        socket.write_all(&bytes).ok();
        let mut sink = [0; 4096];
        while socket.read(&mut sink).is_ok_and(|count| count > 0) {}
        watch.elapsed()
    })
}

#[tokio::test]
async fn garbage_and_idle_connections_close_without_harm() {
    let (mut a, mut b) = (node(1).await, node(2).await);
    let addr = b.peers.local_addr();
    let oversized = [&[0x7f, 0xff, 0xff, 0xff][..], &[1; 100]].concat();
    let clients = [
        send_raw(addr, vec![]),
        send_raw(addr, b"GET / HTTP/1.1\r\nHost: surus\r\n\r\n".to_vec()),
        send_raw(addr, oversized),
        send_raw(addr, vec![0, 0, 0, 0]),
        send_raw(addr, vec![0, 0, 0, 2, 1, b'{']),
        send_raw(addr, vec![0, 0, 0, 2, 5, 0]),
        send_raw(addr, vec![0, 0, 0, 1, 99]),
    ];
    a.peers.set_targets(vec![b.addr.clone()]);
    a.expect_up().await;
    assert!(a.peers.send(&b.addr, Frame::Raft(vec![1])));
    assert_eq!(b.expect_frame().await, (1, Frame::Raft(vec![1])));
    for (number, client) in clients.into_iter().enumerate() {
        let took = client.await.expect("the client task finishes");
        // The same timeout applies to outgoing connections, where a hung daemon would delay the
        // next attempt.
        let limit = Duration::from_secs(if number == 0 { 3 } else { 0 });
        assert!(took < limit + Duration::from_secs(2), "client {number}: {took:?}");
    }
}

/// Spec: SEC-44.
#[tokio::test]
async fn idle_connection_flood_does_not_block_peer() {
    let (mut a, b) = (node(1).await, node(2).await);
    let mut idle_sockets = Vec::new();
    for _ in 0..200 {
        idle_sockets.push(
            tokio::net::TcpStream::connect(b.peers.local_addr())
                .await
                .expect("the node is listening"),
        );
    }
    let watch = Stopwatch::start();
    a.peers.set_targets(vec![b.addr.clone()]);
    a.expect_up().await;
    let took = watch.elapsed();
    assert!(took < Duration::from_secs(1), "{took:?}");
}

/// Spec: SEC-44.
#[tokio::test]
async fn unknown_nodes_share_limited_slots() {
    let mut b = node(1).await;
    let mut others = Vec::new();
    for id in 2..3 + UNKNOWN_CLIENTS_MAX as u64 {
        let other = node(id).await;
        other.peers.set_targets(vec![b.addr.clone()]);
        others.push(other);
    }
    let full = format!("{UNKNOWN_CLIENTS_MAX} unknown clients");
    while !b.expect_refused().await.contains(&full) {}
}

/// In a large cluster, each node dials all other nodes and is dialed by them.
#[tokio::test]
async fn nodes_on_dialed_host_are_exempt_from_slot_limit() {
    let mut b = node(1).await;
    let mut others = Vec::new();
    for id in 2..5 + UNKNOWN_CLIENTS_MAX as u64 {
        others.push(node(id).await);
    }
    b.peers.set_targets(vec![others[0].addr.clone()]);
    b.expect_up().await;
    for other in &mut others {
        other.peers.set_targets(vec![b.addr.clone()]);
        other.expect_up().await;
    }
}
