//! Monitors PostgreSQL and its disks, and publishes the results as facts.
mod activity;
mod detector;
pub mod disk_probe;
pub mod disk_space;
pub(crate) mod edited_files;
pub(crate) mod log_probe;
pub(crate) mod login_probe;
pub mod monitor;
pub mod postmaster_probe;
pub mod restored_data;
pub(crate) mod second_primary;
pub(crate) mod shutdown_watch;
pub(crate) mod tablespace_probe;
