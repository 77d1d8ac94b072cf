//! Runs external commands and tracks PostgreSQL's processes.
pub mod backends;
pub mod callback;
pub(crate) mod checkpointer;
pub mod command;
pub mod pidfd;
pub(crate) mod written_files;
