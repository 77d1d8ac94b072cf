//! Rules for a change of leader: who is eligible, who is preferred, and what was lost.
pub mod cause;
pub mod data_loss;
pub(crate) mod detach;
pub mod eligibility;
pub mod failsafe;
pub mod last_leader;
pub(crate) mod leader_history;
pub mod pause;
pub mod phases;
pub(crate) mod previous;
pub mod promotion_progress;
pub mod rank;
pub mod readiness;
pub mod reception;
pub mod schedule;
pub mod timelines;
pub mod wal_received;
