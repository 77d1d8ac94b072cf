//! Delays a step toward the desired synchronous set that the leader keeps repeating.
//!
//! The leader must not wait outside the state `leading` (P10), so the situation withholds the step.
//! Any other step is due immediately.
use crate::backoff::{Backoff, Limits};
use crate::cluster::Millis;
use crate::cluster::sync::SyncStep;
use crate::flow::node::Node;

/// Commits may be waiting for the step.
const DELAYS: Limits = Limits { first_ms: 50, longest_ms: 2_000 };

#[derive(Clone, Debug, Default)]
pub struct SyncRetries {
    /// The last step, and the version of the set to which it applied.
    step: Option<SyncStep>,
    version: u64,
    backoff: Backoff,
}

impl SyncRetries {
    /// Records that the `node` flow has finished an attempt. A repeated step has had no effect.
    pub(super) fn record(&mut self, node: &Node, now: Millis) {
        if self.step == node.sync_step && self.version == node.sync_version {
            self.backoff.record_failure(now, DELAYS, 0);
        } else {
            let (step, version) = (node.sync_step.clone(), node.sync_version);
            *self = SyncRetries { step, version, backoff: Backoff::default() };
        }
    }

    /// Returns the time at which the last step may be repeated, unless that is the case `now`.
    pub fn due_at(&self, now: Millis) -> Option<Millis> {
        Some(self.backoff.due_at()).filter(|due_at| now < *due_at)
    }

    /// Returns the step that must wait.
    pub fn delayed_step(&self, now: Millis) -> Option<SyncStep> {
        self.due_at(now).and_then(|_| self.step.clone())
    }
}
