//! The daemon's work on the timeline history files in the archive.
pub(crate) mod history_files;
pub(crate) mod recovery_timeline;
