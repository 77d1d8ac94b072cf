//! The TCP keepalive settings with which every connection detects a powered-off or rebooted peer.
//!
//! Such a peer sends neither FIN nor RST, so with the kernel's defaults an idle connection lasts
//! for more than two hours. The daemon applies these settings to its sockets and passes them to
//! libpq in every connection string for another host.
//!
//! Detection takes at most twice [`USER_TIMEOUT`]: data that is sent just before the last keepalive
//! probe expires stops the probes and restarts the timeout.
use std::time::Duration;

/// Idle time before the first keepalive probe (`TCP_KEEPIDLE`).
pub const IDLE: Duration = Duration::from_secs(4);
/// Time between two probes (`TCP_KEEPINTVL`).
pub const INTERVAL: Duration = Duration::from_secs(2);
/// Number of unanswered probes after which the connection is closed (`TCP_KEEPCNT`).
pub const PROBES: u32 = 3;
/// Time for which sent data may remain unacknowledged (`TCP_USER_TIMEOUT`). The kernel sends no
/// probes while such data exists.
pub const USER_TIMEOUT: Duration = Duration::from_secs(10);
/// Upper limit for establishing a connection; in libpq it includes authentication. Callers that
/// have another address to try use a shorter limit.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the limits as libpq keywords.
///
/// The WAL receiver ignores `connect_timeout`, but `tcp_user_timeout` also limits its TCP
/// handshake.
pub fn libpq_keywords() -> [(&'static str, String); 5] {
    [
        ("connect_timeout", CONNECT_TIMEOUT.as_secs().to_string()),
        ("keepalives_idle", IDLE.as_secs().to_string()),
        ("keepalives_interval", INTERVAL.as_secs().to_string()),
        ("keepalives_count", PROBES.to_string()),
        ("tcp_user_timeout", USER_TIMEOUT.as_millis().to_string()),
    ]
}
