//! Decides whether the recovery of a restored backup can reach its target, and whether it did.
pub mod ancestry;
pub mod backup;
pub mod disk_space;
pub mod manual_backup;
pub mod missing_wal;
pub mod server_log;
pub mod skipped_timelines;
pub mod unfinished_timeline;
