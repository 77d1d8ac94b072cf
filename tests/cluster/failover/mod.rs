//! Tests of failover and switchover when processes, hosts or networks fail.
pub(crate) mod dead_peers;
pub(crate) mod guard_loss;
pub(crate) mod incidents;
pub(crate) mod leader_loss;
pub(crate) mod log_levels;
pub(crate) mod moved_data_dir;
pub(crate) mod node_loss;
pub(crate) mod partition;
mod serving;
pub(crate) mod silent_hosts;
mod sites;
mod sort_order;
pub(crate) mod suspension;
pub(crate) mod switchover;
mod trouble;
pub(crate) mod watchdog;
pub(crate) mod why;
pub(crate) mod witness;
