//! What Raft replicates, and the rules over it.
mod admission;
pub mod apply;
pub mod command;
mod detachment;
mod digest;
pub mod eligibility;
pub mod event_log;
pub mod events;
pub mod facts;
pub mod failsafe;
pub mod handover;
pub mod known_keys;
pub mod last_leader;
mod leader_changes;
pub(crate) mod legacy;
pub mod loss;
pub mod merge;
pub mod nesting;
pub mod node_key;
pub mod pause;
pub mod phases;
pub mod poll_sequence;
pub mod promotion;
pub mod rank;
pub mod readiness;
pub mod received;
pub mod reception;
pub mod remote;
pub mod removal;
pub mod schedule;
mod since;
mod size;
pub mod slots;
pub mod sql_facts;
pub mod standby;
pub mod state;
pub mod sync;
pub mod timelines;
pub mod tokens;
mod votes;

/// Milliseconds on a node's own CLOCK_BOOTTIME; never compared across nodes without paying drift.
pub type Millis = u64;

/// The deadline of a leader whose cluster is paused, 139 years after the boot: the latest that the guard's page can hold.
pub const NEVER: Millis = (1 << 42) - 1;

/// A node's identity in Raft: drawn once per state directory, never used again.
pub type RaftId = u64;
