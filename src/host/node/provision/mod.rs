//! Runs the replica creation methods and reports their progress.
pub(crate) mod commands;
pub(crate) mod delta;
pub(crate) mod file_access;
pub mod free_space;
pub(crate) mod preflight;
pub mod progress;
pub mod run_method;
