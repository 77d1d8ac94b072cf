//! The daemon's work on the timeline history files in the archive.
pub(crate) mod history_files;
pub(super) mod recovery_timeline;
