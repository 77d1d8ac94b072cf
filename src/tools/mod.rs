//! Auxiliary tools: replica creation methods, callbacks and jobs for third-party backup tools, recovery
//! from quorum loss, snapshots of the cluster state, the check before a migration, and the sidecar
//! for Kubernetes.
pub mod barman;
pub(crate) mod from_patroni;
pub mod init;
pub(crate) mod kubernetes;
pub mod patroni;
pub(crate) mod pgbackrest;
pub mod quorum_loss;
pub mod rejoin;
pub mod snapshot;
pub mod wale;
