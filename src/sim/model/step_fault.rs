//! A fault that makes the attempts of a named step fail or hang.
use surus_pure::cluster::Millis;

use crate::fault::Members;
use crate::fault::flow_state::FlowState;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Fails,
    Hangs,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct StepFault {
    pub target: Members,
    pub step: FlowState,
    pub effect: Effect,
    /// The real time in ms at which the fault ends and a hanging step continues.
    pub ends_at: Millis,
    /// The number of attempts that the fault has affected.
    pub attempts: u64,
    pub attempts_max: u64,
}

impl StepFault {
    /// Returns true if the fault affects the next attempt of its step.
    pub(crate) fn is_active(&self, now: Millis) -> bool {
        now < self.ends_at && self.attempts < self.attempts_max
    }
}
