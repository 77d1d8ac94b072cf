//! Keeps a standby replicating: upstream connections, and repairs of stalled recovery.
pub mod paused_replay;
pub mod restore_command;
pub mod source;
pub mod streaming_check;
pub(crate) mod torn_record;
