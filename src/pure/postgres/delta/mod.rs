//! The rules of a delta copy: which files it transfers, and when two pages count as equal.
pub mod baseline;
pub mod control_file;
pub mod files;
mod local;
pub mod page;
pub mod protocol;
pub mod wal_range;
pub mod work;
