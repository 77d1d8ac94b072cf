//! A cluster node: the state that its flows share, and the tasks that run concurrently with them.
//!
//! Everything in this module runs on the flows' thread. The consensus runs on a separate thread and
//! is only reached through messages. The flows run in `flow_actor`, and their operations are
//! implemented in `host/operations`, with one file for each family of operations.
pub mod api;
pub mod archive;
pub mod config_files;
pub mod diagnostics;
pub mod flow_actor;
pub mod ha_loop;
pub mod health;
pub mod hooks;
mod logins;
pub mod maintenance;
pub(crate) mod pooler;
pub mod provision;
pub mod slots;
pub mod source;
pub mod standby;
pub mod standby_cluster;
pub mod state;
mod status;
pub(crate) mod takeover;
pub(crate) mod task;
#[cfg(test)]
pub mod testing;
pub mod transitions;
pub mod watchdog;

pub use state::context::NodeContext;
