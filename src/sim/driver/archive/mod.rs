//! The daemon's work on the WAL archive.
pub(crate) mod history_files;
pub(crate) mod progress;
pub(crate) mod recovery_timeline;
