//! Accepts REST connections on TCP, TLS and the Unix socket, and enforces connection limits.
pub(crate) mod connection_limit;
pub(crate) mod default_host;
pub(crate) mod idle_timeout;
pub(crate) mod interface;
pub(crate) mod listener;
pub(crate) mod self_signed;
pub(crate) mod tls;
#[cfg(test)]
pub(crate) mod transport_tests;
pub(crate) mod unix_socket;
