//! Detects a network outage on an outbound connection, and the end of that outage.
//!
//! TCP doubles the interval between retransmissions, so a connection can stay silent after an
//! outage for as long as the outage lasted. The lease would expire in that time (P8). A new
//! connection has no such history, so it replaces a connection that is backing off.
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{interval, timeout};

/// Interval between two probes of an address that does not respond.
pub const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// Time after which a probe is abandoned. The kernel would repeat its SYN then.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Number of consecutive timeouts after which a connection counts as stalled. One timeout is normal
/// on a link that loses packets. After two, TCP waits for at least 800 ms.
const STALLED_TIMEOUTS: u8 = 2;

/// A second descriptor for the socket of an outbound connection.
pub struct Socket {
    fd: OwnedFd,
    pub address: SocketAddr,
}

impl Socket {
    pub fn of(stream: &TcpStream) -> std::io::Result<Socket> {
        Ok(Socket { fd: stream.as_fd().try_clone_to_owned()?, address: stream.peer_addr()? })
    }

    /// Returns true if the peer's host has not acknowledged the last retransmissions. A peer that
    /// is merely slow to read does not stall the connection, because its kernel responds.
    pub fn is_stalled(&self) -> bool {
        // The first fields of `struct tcp_info` in linux/tcp.h.
        let mut info = [0u8; 4];
        let mut length: libc::socklen_t = 4;
        let (fd, buffer) = (self.fd.as_raw_fd(), info.as_mut_ptr().cast());
        // SAFETY: The descriptor is open, and the kernel writes at most `length` bytes to `info`.
        let result = unsafe {
            libc::getsockopt(fd, libc::IPPROTO_TCP, libc::TCP_INFO, buffer, &raw mut length)
        };
        // The kernel sends probes instead of retransmissions if the data could not leave the host.
        let [_state, _congestion_state, retransmits, probes] = info;
        result == 0 && retransmits.max(probes) >= STALLED_TIMEOUTS
    }

    /// Makes the connection end with a reset. Otherwise the kernel would deliver its outdated
    /// frames after those of the next connection.
    pub fn discard_unsent(&self) {
        if let Err(error) = sockopt::set_socket_linger(&self.fd, Some(Duration::ZERO)) {
            tracing::debug!(%error, "could not set SO_LINGER on a peer connection");
        }
    }
}

/// Returns as soon as `address` accepts a TCP connection. The probes overlap, so that a long round
/// trip does not make them fail.
pub async fn await_reachable(address: SocketAddr) {
    let (mut probes, mut due) = (JoinSet::new(), interval(PROBE_INTERVAL));
    due.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = due.tick() => {
                probes.spawn(timeout(PROBE_TIMEOUT, TcpStream::connect(address)));
            }
            Some(outcome) = probes.join_next() => {
                if matches!(outcome, Ok(Ok(Ok(_)))) {
                    return;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{ErrorKind, Read};

    use super::*;

    async fn connected() -> (TcpStream, Socket, std::net::TcpStream) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("bind succeeds");
        let at = listener.local_addr().expect("the listener is bound");
        let stream = TcpStream::connect(at).await.expect("connect succeeds");
        let socket = Socket::of(&stream).expect("a free descriptor");
        (stream, socket, listener.accept().expect("a connection").0)
    }

    /// Replacing the connection to a frozen daemon would only lose frames.
    #[tokio::test]
    async fn peer_that_does_not_read_is_not_a_stall() {
        let (stream, socket, _peer) = connected().await;
        for _ in 0..20 {
            while stream.try_write(&[0; 4096]).is_ok() {}
            tokio::time::sleep(Duration::from_millis(100)).await;
            assert!(!socket.is_stalled());
        }
    }

    #[tokio::test]
    async fn replaced_connection_is_reset() {
        let (stream, socket, mut peer) = connected().await;
        socket.discard_unsent();
        drop((stream, socket));
        assert_eq!(peer.read(&mut [0]).map_err(|e| e.kind()), Err(ErrorKind::ConnectionReset));
    }
}
