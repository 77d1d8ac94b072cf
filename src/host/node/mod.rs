//! One node of the cluster: the values that its flows share, and the tasks that run beside them.
//!
//! Everything here lives on the flows' thread; the consensus has a thread of its own and only gets
//! messages. The flows run in `flow_actor`; their work stands in `host/operations`, one file for
//! each family of operations.
pub mod adoption;
pub mod awaited_slots;
pub mod before_stop;
pub mod bootstrap_retry;
pub mod callbacks;
pub mod certificates;
pub mod config_files;
pub mod context;
pub mod copy_method;
pub mod copy_progress;
pub mod cycle;
pub mod daily_snapshot;
pub mod data_disk;
pub mod disks;
pub mod first_restore;
pub mod flow_actor;
mod hangs;
pub mod histories;
pub mod host_facts;
mod host_memory;
mod key_age;
pub mod local_state;
pub mod logical_slots;
#[cfg(test)]
pub mod made_up;
pub mod monitor;
pub mod new_clients;
mod other_managers;
pub mod patroni_cache;
pub mod promotion_restart;
pub mod reload;
pub mod remarks;
pub mod remote_monitor;
pub mod replay;
mod report;
pub mod requests;
pub mod returned_data;
pub mod room;
pub mod scheduled_restart;
mod second_primary;
mod server_facts;
pub mod slots;
pub mod source;
pub(crate) mod torn_record;
pub mod transitions;
pub mod tried_methods;
pub mod unarchived;
pub mod upstream_login;
mod warnings;
pub mod watchdog;

pub use context::NodeContext;
