//! Collects the facts that `doctor` evaluates, and logs warnings about the host.
pub mod adoption;
pub mod certificate_expiry;
mod certificate_files;
mod certificate_renewal;
mod clients;
mod credentials;
mod database;
mod failures;
pub mod host;
mod inodes;
pub(crate) mod memory;
mod next_start;
pub(crate) mod other_managers;
pub(crate) mod server;
mod systemd_unit;
