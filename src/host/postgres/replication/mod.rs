//! Queries and configures replication: status, slots, roles and synchronous standbys.
pub mod identify_system;
pub(crate) mod logical_slots;
pub mod physical_slots;
pub(crate) mod removed_wal;
pub mod roles;
pub(crate) mod scram;
pub(crate) mod shared_monitor;
mod site_record;
pub mod status;
pub mod sync_standby;
mod wal_gap;
mod wal_use;
