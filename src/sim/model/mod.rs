//! Models of the environment: hosts, disks, networks and clients.
pub mod ailment;
pub mod client;
pub mod consumer;
pub(crate) mod cutover;
pub mod daemon;
pub(crate) mod describe;
pub mod disk;
pub mod guard;
pub mod host;
pub mod link;
pub(crate) mod long_steps;
pub mod network;
pub(crate) mod pooler;
pub(crate) mod power_loss;
pub mod remote_site;
pub mod watchdog;
