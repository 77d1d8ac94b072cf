//! Writes and validates PostgreSQL's configuration files.
pub(crate) mod effective;
pub mod files;
pub(crate) mod generated_tls;
pub(crate) mod min_limits;
pub(crate) mod preload_libraries;
pub(crate) mod prerequisites;
pub(crate) mod saved_restore_command;
pub mod validate;
