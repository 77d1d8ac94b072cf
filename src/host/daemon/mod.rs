//! The daemon process: startup, signal handling and shutdown.
pub(crate) mod drop_privileges;
mod outdated_state;
pub mod panics;
pub mod pid1;
pub mod run;
pub mod signals;
pub mod startup;
pub mod tasks;
