//! Inspects, locks, moves and removes the data directory. Nothing here may destroy the only copy of
//! any data (P4).
pub(crate) mod access;
pub mod bootstrap_marker;
pub(crate) mod bulk_sync;
pub mod copy_id;
mod disk_step;
pub mod external_dirs;
pub(crate) mod foreign_data;
pub mod free_space;
pub mod inspect;
pub(crate) mod legacy;
pub(crate) mod locations;
pub(crate) mod lock;
pub(crate) mod move_aside;
pub(crate) mod permissions;
pub mod remove;
pub(crate) mod shared_storage;
pub mod size;
mod space_watch;
pub(crate) mod staging;
pub(crate) mod symlinks;
pub(crate) mod tls_files;
mod wal_directory;
