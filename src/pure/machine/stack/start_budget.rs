//! Lets a primary's requested restart and the recovery that follows it share one
//! `primary_start_timeout`. The `node` flow continues a start that has timed out as a recovery.
use super::{Failure, Frame};
use crate::cluster::Millis;
use crate::flow::node::{Node, State};
use crate::flow::restart::Restart;
use crate::machine::Machine;
use crate::operation::StartAs;

/// The time for which a requested restart has already waited for the current start.
#[derive(Clone, Debug, Default)]
pub struct StartBudget {
    used_ms: Millis,
}

impl StartBudget {
    /// Records a transition of any flow. Call it before the transition's directives are executed.
    pub fn observe(&mut self, frame: &Frame) {
        use State::{Deciding, Inspecting, Recovering, WaitingToRetry};
        let machine = frame.machine().as_any();
        if let Some(restart) = machine.downcast_ref::<Machine<Restart>>().map(Machine::knowledge) {
            let has_timed_out = restart.timed_out
                || matches!(frame.failure, Some(Failure::Timeout("start_timeout")));
            let counts = !restart.crashed && matches!(restart.start_as, StartAs::Primary { .. });
            self.used_ms = if counts && has_timed_out { restart.start_timeout_ms } else { 0 };
        } else if let Some(node) = machine.downcast_ref::<Machine<Node>>()
            && !matches!(node.state(), WaitingToRetry | Inspecting | Deciding | Recovering)
        {
            self.used_ms = 0;
        }
    }

    /// Returns the part of `primary_start_timeout` that is left for a flow that begins now.
    pub fn remaining_ms(&self, timeout_ms: Millis) -> Millis {
        timeout_ms.saturating_sub(self.used_ms)
    }
}
