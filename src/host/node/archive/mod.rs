//! Completes the WAL archive after a change of primary.
pub mod history_files;
pub mod pending_wal;
