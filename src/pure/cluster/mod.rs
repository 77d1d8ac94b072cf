//! The state that Raft replicates, and the rules that operate on it.
pub mod backups;
pub mod consistency;
pub mod cutover;
pub mod diverged_wal;
pub mod divergence;
pub mod encryption;
pub mod facts;
pub mod failover;
pub mod membership;
pub mod pooler;
pub mod progress;
pub mod rewind;
pub mod rollout;
mod safe_defaults;
mod sites;
pub mod slots;
pub mod sort_order;
pub mod standby_cluster;
pub mod state;
pub mod stop;
pub mod sync;

/// Milliseconds on a node's CLOCK_BOOTTIME. Never compared across nodes without allowing for drift.
pub type Millis = u64;

/// The deadline of a leader whose cluster is paused. It is 139 years after boot, the latest time
/// that the guard's page can hold.
pub const NEVER: Millis = (1 << 42) - 1;

/// A node's Raft ID. It is generated once per state directory and never reused.
pub type RaftId = u64;
