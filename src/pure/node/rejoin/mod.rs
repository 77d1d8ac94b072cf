//! The rules of the operations that return a standby to its leader's history.
pub mod delayed_replay;
pub mod rewind_source;
