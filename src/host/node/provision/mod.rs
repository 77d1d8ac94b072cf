//! Runs the replica creation methods and reports their progress.
pub mod free_space;
pub(crate) mod preflight;
pub mod progress;
pub mod run_method;
