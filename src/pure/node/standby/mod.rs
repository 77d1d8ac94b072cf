//! The rules for a server in recovery, which is a replica or a standby leader.
pub mod archive_bypass;
pub mod catch_up;
pub mod foreign_wal;
pub mod held_replay;
pub mod observed;
pub mod paused_replay;
mod reconnection;
pub mod recovery;
pub mod recovery_timeline;
pub mod repair;
pub mod stale_connection;
pub mod supervisor;
mod symptoms;
pub mod torn_record;
pub mod wal_sources;
