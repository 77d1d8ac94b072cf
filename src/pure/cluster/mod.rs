//! What Raft replicates, and the rules over it.
pub mod facts;
pub mod failover;
pub mod membership;
pub mod slots;
pub mod standby;
pub mod state;
pub mod sync;

/// Milliseconds on a node's own CLOCK_BOOTTIME; never compared across nodes without paying drift.
pub type Millis = u64;

/// The deadline of a leader whose cluster is paused, 139 years after the boot: the latest that the guard's page can hold.
pub const NEVER: Millis = (1 << 42) - 1;

/// A node's identity in Raft: drawn once per state directory, never used again.
pub type RaftId = u64;
