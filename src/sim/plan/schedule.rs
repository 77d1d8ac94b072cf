//! The parts of a run that accompany a [`Plan`], because that released type cannot get a field.
use surus_pure::cluster::Millis;

use super::Plan;
use super::cutover::{self, Scheduled};
use super::environment::{self, Environment};
use super::long_steps::{self, LongStep};
use super::revert::{self, Revert};
use crate::fault::added::AddedFault;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schedule {
    pub cutovers: Vec<Scheduled>,
    pub long_steps: Vec<LongStep>,
    pub environment: Environment,
    pub revert: Option<Revert>,
    /// The faults of a story that a plan cannot hold, in the order of their real times in ms.
    pub added_faults: Vec<(Millis, AddedFault)>,
    /// The real time in ms just after the last expectation of a story, or 0 if there is none.
    pub expects_until: Millis,
}

impl Schedule {
    /// The parts of a scenario file that make its schedule non-empty, for error messages.
    pub(crate) const KEYS: &str = "`cutovers`, `long_steps`, `revert`, `environment` and the \
        faults `fail_step`, `hang_step`, `promote_cluster` and `remote_failover`";

    /// Generates the schedule of a plan for the fault `kinds` that `--faults` lists.
    pub fn generate(plan: &Plan, kinds: &[String]) -> Schedule {
        let mut schedule = Schedule {
            cutovers: cutover::generate(plan, kinds),
            long_steps: long_steps::generate(plan, kinds),
            environment: environment::generate(plan),
            revert: revert::generate(plan, kinds),
            ..Schedule::default()
        };
        // A reverted primary can write segments again that the archive has with other contents.
        if schedule.revert.is_some() {
            schedule.environment.archive = None;
        }
        schedule
    }

    /// Returns true if the plan and the expectations alone describe the run.
    pub(crate) fn is_empty(&self) -> bool {
        *self == Schedule { expects_until: self.expects_until, ..Schedule::default() }
    }
}
