//! Tracks the other nodes: their reports, addresses, keys and reachability.
pub(crate) mod dial_targets;
pub mod gossip;
pub(crate) mod links;
mod old_peers;
pub(crate) mod reach;
pub(crate) mod relayed;
pub(crate) mod silence;
pub(crate) mod trust;
