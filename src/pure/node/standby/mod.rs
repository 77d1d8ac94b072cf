//! The rules for a server in recovery, which is a replica or a standby leader.
pub mod observed;
mod reconnection;
pub mod supervisor;
mod symptoms;
pub mod wal_sources;
