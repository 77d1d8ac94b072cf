//! One node of the cluster: the values that its flows share, and the tasks that run beside them.
//!
//! Everything here lives on the flows' thread; the consensus has a thread of its own and only gets
//! messages. The flows run in `flow_actor`; their work stands in `host/operations`, one file for
//! each family of operations.
pub mod api;
pub mod archive;
pub mod config_files;
pub mod diagnostics;
pub mod flow_actor;
pub mod ha_loop;
pub mod health;
pub mod hooks;
pub mod maintenance;
pub mod provision;
pub mod slots;
pub mod standby;
pub mod state;
mod status;
#[cfg(test)]
pub mod testing;
pub mod transitions;
pub mod watchdog;

pub use state::context::NodeContext;
