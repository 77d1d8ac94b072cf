//! Tests that no connection to a host that disappeared silently stays open.
use std::net::SocketAddr;
use std::os::fd::BorrowedFd;

use rustix::net::sockopt::tcp_user_timeout;
use rustix::net::{SocketAddrAny, getpeername, getsockname};

use super::node;

fn port_of(address: Option<SocketAddrAny>) -> Option<u16> {
    SocketAddr::try_from(address?).ok().map(|at| at.port())
}

/// Returns this process's sockets for the connections to the listener on this port.
fn sockets(port: u16) -> Vec<BorrowedFd<'static>> {
    let open = std::fs::read_dir("/proc/self/fd").expect("/proc is mounted").flatten();
    let numbers = open.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    // SAFETY: the descriptor is only queried. If it has been closed in the meantime, the query
    // returns an error.
    let all = numbers.map(|number| unsafe { BorrowedFd::borrow_raw(number) });
    let is_connection = |socket: &BorrowedFd| {
        let peer = port_of(getpeername(socket).ok().flatten());
        peer.is_some() && [peer, port_of(getsockname(socket).ok())].contains(&Some(port))
    };
    // A socket can have two descriptors.
    let by_port = all.filter(is_connection).map(|it| (port_of(getsockname(it).ok()), it));
    by_port.collect::<std::collections::BTreeMap<_, _>>().into_values().collect()
}

/// Otherwise the kernel retransmits data sent before a partition with a backoff of up to two
/// minutes, and the member stays disconnected for that long after the network has recovered.
#[tokio::test]
async fn both_sockets_set_tcp_user_timeout() {
    let (mut a, b) = (node(1).await, node(2).await);
    a.peers.set_targets(vec![b.addr.clone()]);
    a.expect_up().await;
    let limits: Vec<_> =
        sockets(b.addr.port).iter().map(|socket| tcp_user_timeout(socket).ok()).collect();
    assert_eq!(limits, [Some(10_000); 2], "in milliseconds");
}
