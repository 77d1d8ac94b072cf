//! Keeps a standby replicating: detects and repairs stalled recovery.
pub(crate) mod check;
pub(crate) mod foreign_history;
pub(crate) mod foreign_wal;
pub(crate) mod held_replay;
pub(crate) mod observer;
pub mod paused_replay;
pub(crate) mod protected_wal;
pub(crate) mod recovery;
pub(crate) mod repair;
pub mod restore_command;
pub(crate) mod source_check;
pub(crate) mod stale_connection;
pub(crate) mod stalled_replay;
pub mod streaming_check;
pub(crate) mod torn_record;
