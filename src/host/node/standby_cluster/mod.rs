//! Observes the other site: the remote of a standby cluster, and the peer of a primary cluster.
mod peer_exchange;
pub(crate) mod peer_monitor;
pub(crate) mod remote_choice;
pub mod remote_monitor;
pub(crate) mod settings;
