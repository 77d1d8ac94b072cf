//! Controls a server in recovery: promotion, timelines, and commands that block replay.
pub(crate) mod cleanup_command;
pub mod conflicts;
pub(crate) mod progress;
pub mod promote;
pub(crate) mod restore_command;
pub mod timelines;
pub(crate) mod unlogged;
pub(crate) mod walreceiver;
