//! PostgreSQL's file formats, settings and rules as plain values, without I/O or external commands.
pub mod checkpoints;
pub mod connection_security;
pub mod conninfo;
pub mod default_tls;
pub mod delta;
pub mod drops;
pub mod format;
pub mod guc;
pub mod hba;
pub mod restore;
pub mod slot;
pub mod state;
pub mod version;
pub mod wal;
