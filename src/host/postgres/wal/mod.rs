//! Reads, archives and removes the WAL files in pg_wal.
pub mod archive_history;
pub mod archive_pending;
pub(crate) mod archive_status;
pub(crate) mod archiver;
mod drops;
pub(crate) mod end_of_wal;
pub(crate) mod fetch_history;
mod first_segment;
mod own_timeline;
mod position;
pub mod prune;
mod same_wal;
pub(crate) mod saved;
mod skipped_timelines;
pub(crate) mod timeline_fork;
mod unfinished_timeline;
