//! Auxiliary tools: replica creation methods and callbacks for third-party backup tools, recovery
//! from quorum loss, and snapshots of the cluster state.
pub mod barman;
pub mod init;
pub mod patroni;
pub mod quorum_loss;
pub mod rejoin;
pub mod snapshot;
pub mod wale;
