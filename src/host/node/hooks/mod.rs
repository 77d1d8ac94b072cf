//! Runs the operator's callback and `before_stop` scripts.
pub mod before_stop;
pub mod callbacks;
