//! Starts and stops the postmaster, and reads its log.
pub(crate) mod server_log;
pub(crate) mod shutdown_stall;
pub(crate) mod socket_lock;
pub mod start;
pub mod stop;
