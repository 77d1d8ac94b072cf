//! The rules of a rolling restart.
//!
//! Its record in the replicated state is the only channel between the nodes. The lease holder's
//! `rollout` flow writes one [`Step`] at a time, and a member restarts when the record gives it the
//! turn. A turn ends only when its member is back, so a rolling restart never has two servers down.
pub(crate) mod plan;
pub(crate) mod progress;
pub mod readiness;
pub(crate) mod survey;

pub use super::state::rollout::{
    Change, Options, Restarted, RollingRestart, Stage, Status, Step, Turn, Way,
};
pub use progress::{Cue, Next, Wait};

#[cfg(test)]
mod tests;
