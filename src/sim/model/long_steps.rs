//! The true state of the long steps: which of them run, until when, and whether they advance.
use surus_pure::cluster::Millis;
use surus_pure::cluster::progress::StepReport;

use crate::plan::long_steps::{Kind, LongStep};

/// What performs a step. The step ends with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Worker {
    /// The postmaster of this generation, which continues without the daemon.
    Server(u64),
    /// The operation with this token.
    Operation(u64),
}

/// A long step that has begun. All times are real times in ms.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Running {
    pub node: usize,
    pub kind: Kind,
    pub worker: Worker,
    /// The node from which the step copies, or `REMOTE` for the other site.
    pub source: Option<usize>,
    /// The time at which a flow asked for the operation that began the step.
    pub requested_at: Millis,
    pub began_at: Millis,
    pub advances_until: Millis,
    pub ends_at: Millis,
}

impl Running {
    /// Returns what the member publishes about the step.
    pub fn report(&self, now: Millis) -> StepReport {
        StepReport {
            step: self.kind.step(),
            elapsed_s: (now - self.began_at) / 1000,
            idle_s: now.saturating_sub(self.advances_until) / 1000,
            share: None,
            remaining_s: None,
        }
    }
}

/// The long steps of one run. A host runs at most one at a time.
#[derive(Debug, Default)]
pub(crate) struct LongSteps {
    pub pending: Vec<LongStep>,
    /// The P9 check removes the steps that have ended.
    pub running: Vec<Running>,
    /// The last real time in ms at which a step was running, or 0.
    pub busy_at: Millis,
}
