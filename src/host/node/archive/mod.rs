//! Watches the WAL archive, and completes it after a change of primary.
pub(crate) mod backlog;
pub mod history_files;
mod inherited_wal;
mod last_backup;
pub(crate) mod listing;
pub mod pending_wal;
pub(crate) mod progress;
pub(crate) mod retained_wal;
mod set_aside;
