//! Facts about PostgreSQL as values and text; nothing here runs anything.
pub mod checkpoints;
pub mod connection_security;
pub mod conninfo;
pub mod format;
pub mod guc;
pub mod hba;
pub mod slot;
pub mod state;
pub mod version;
pub mod wal;
