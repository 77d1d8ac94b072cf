//! The rules for a server in recovery, which is a replica or a standby leader.
pub mod wal_sources;
