//! Auxiliary tools: replica creation methods and callbacks for third-party backup tools, recovery
//! from quorum loss, snapshots of the cluster state, and the check before a migration.
pub mod barman;
pub(crate) mod from_patroni;
pub mod init;
pub mod patroni;
pub mod quorum_loss;
pub mod rejoin;
pub mod snapshot;
pub mod wale;
