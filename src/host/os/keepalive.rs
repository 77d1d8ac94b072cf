//! Applies the limits of [`surus_pure::keepalive`] to the daemon's own TCP sockets.
use std::os::fd::AsFd;

use rustix::net::sockopt;

use surus_pure::keepalive::{IDLE, INTERVAL, PROBES, USER_TIMEOUT};

/// Makes the connection fail when its peer has lost power or rebooted. Connections accepted from a
/// listening socket inherit the options.
///
/// A failure is only logged, because the socket is still usable.
pub fn enable(socket: &impl AsFd) {
    let user_timeout_ms = u32::try_from(USER_TIMEOUT.as_millis()).unwrap_or(u32::MAX);
    let enabled = sockopt::set_socket_keepalive(socket, true)
        .and_then(|()| sockopt::set_tcp_keepidle(socket, IDLE))
        .and_then(|()| sockopt::set_tcp_keepintvl(socket, INTERVAL))
        .and_then(|()| sockopt::set_tcp_keepcnt(socket, PROBES))
        .and_then(|()| sockopt::set_tcp_user_timeout(socket, user_timeout_ms));
    if let Err(error) = enabled {
        tracing::debug!(%error, "could not enable TCP keepalives");
    }
}

/// Asserts that the socket's options detect a dead peer within 30 seconds.
#[cfg(test)]
#[track_caller]
pub fn assert_enabled(socket: &impl AsFd) {
    assert_eq!(sockopt::socket_keepalive(socket), Ok(true));
    let probing = sockopt::tcp_keepintvl(socket).expect("TCP_KEEPINTVL")
        * sockopt::tcp_keepcnt(socket).expect("TCP_KEEPCNT");
    let idle = sockopt::tcp_keepidle(socket).expect("TCP_KEEPIDLE") + probing;
    let unacknowledged_ms = sockopt::tcp_user_timeout(socket).expect("TCP_USER_TIMEOUT");
    assert_ne!(unacknowledged_ms, 0);
    assert!(idle.as_millis() + u128::from(unacknowledged_ms) <= 30_000);
}
