//! Parses the files and the output of PostgreSQL and its tools.
pub mod backup_label;
pub mod backup_manifest;
pub mod basebackup_progress;
pub mod controldata;
pub mod log_line;
pub mod postmaster_pid;
pub mod process_title;
pub mod rewind_progress;
pub mod slot_state;
