//! Starts and controls the daemons, servers, networks and disks of a test cluster.
pub(crate) mod cluster;
pub(crate) mod http;
pub(crate) mod incident;
pub(crate) mod mounted;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod process;
pub(crate) mod same_data;
pub(crate) mod sessions;
pub(crate) mod sites;
pub(crate) mod sql;
pub(crate) mod state_disks;
pub(crate) mod writers;
