//! Runs external commands and tracks PostgreSQL's processes.
pub mod backends;
pub mod callback;
pub mod command;
pub mod pidfd;
