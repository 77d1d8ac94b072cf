//! The parts of a run that accompany a [`Plan`], because that released type cannot get a field.
use super::Plan;
use super::cutover::{self, Scheduled};
use super::environment::{self, Environment};
use super::long_steps::{self, LongStep};
use super::revert::{self, Revert};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Schedule {
    pub cutovers: Vec<Scheduled>,
    pub long_steps: Vec<LongStep>,
    pub environment: Environment,
    pub revert: Option<Revert>,
}

impl Schedule {
    /// Generates the schedule of a plan for the fault `kinds` that `--faults` lists.
    pub fn generate(plan: &Plan, kinds: &[String]) -> Schedule {
        let mut schedule = Schedule {
            cutovers: cutover::generate(plan, kinds),
            long_steps: long_steps::generate(plan, kinds),
            environment: environment::generate(plan),
            revert: revert::generate(plan, kinds),
        };
        // A reverted primary can write segments again that the archive has with other contents.
        if schedule.revert.is_some() {
            schedule.environment.archive = None;
        }
        schedule
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Schedule::default()
    }
}
