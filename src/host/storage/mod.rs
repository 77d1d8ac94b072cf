//! Durable state of a node: the Raft log and the flow journal, both stored in sled.
pub mod decommission;
pub mod durable;
pub(crate) mod first_failures;
#[cfg(test)]
mod golden_tests;
pub mod journal;
pub mod load;
pub mod offline_dump;
pub mod raft_log;
pub(crate) mod saved_bounds;
