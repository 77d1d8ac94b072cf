//! Drives the state machines of `surus_pure` on a simulated host, as the daemon does on a real one.
pub mod consensus;
mod cutover;
pub(crate) mod facts;
pub mod flows;
pub(crate) mod long_step;
pub(crate) mod monitor;
pub(crate) mod pooler;
pub(crate) mod preparation;
pub(crate) mod rest;
pub(crate) mod senders;
mod shutdown_watch;
pub(crate) mod situation;
pub(crate) mod situation_inputs;
pub(crate) mod slot_maintenance;
mod slot_release;
pub(crate) mod stale_connection;
pub(crate) mod standby_maintenance;
pub mod startup;
