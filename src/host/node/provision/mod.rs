//! Runs the replica creation methods and reports their progress.
pub mod free_space;
pub mod progress;
pub mod run_method;
