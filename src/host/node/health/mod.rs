//! Monitors PostgreSQL and its disks, and publishes the results as facts.
pub mod disk_probe;
pub mod disk_space;
pub(crate) mod hang_detector;
pub(crate) mod login_probe;
pub mod monitor;
pub(crate) mod peer_monitor;
pub mod postmaster_probe;
pub mod remote_monitor;
pub mod restored_data;
pub(crate) mod second_primary;
