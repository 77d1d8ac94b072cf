//! Keeps a standby replicating: detects and repairs stalled recovery.
pub mod paused_replay;
pub mod restore_command;
pub mod streaming_check;
pub(crate) mod torn_record;
