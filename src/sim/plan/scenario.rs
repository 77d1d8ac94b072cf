//! Scenarios, which contain a cluster's settings, a sequence of faults and the expected results.
//! `docs/scenarios.md` describes the file format, and [`Plan::default`] has the defaults.
mod count;
mod expectation;
mod fault_name;
mod file;
mod heal_time;

use super::Plan;
use crate::check::Violation;
use crate::engine::world::World;
use crate::runner::run::{self, Failure, Summary, Watch};
use expectation::Expectation;
use surus_pure::cluster::Millis;

/// The complete contents of a scenario file.
#[derive(Debug)]
pub struct Scenario {
    /// A short human-readable description.
    pub title: String,
    /// The origin of the scenario; may be empty.
    pub source: String,
    /// The cluster and its faults.
    pub plan: Plan,
    /// The expectations in the order of their real times in ms.
    pub(crate) expects: Vec<(Millis, Expectation)>,
}

impl Scenario {
    /// Runs the scenario, and warns about each fault of a step that affected nothing.
    ///
    /// # Errors
    /// Returns the promise or expectation that was violated.
    pub fn run(&self, verbose: bool, warnings: &mut Vec<String>) -> Result<Summary, Box<Failure>> {
        let mut expects = self.expects.iter().peekable();
        let mut previous_leader = None;
        let mut unused = Vec::new();
        let watch: Watch = &mut |world: &mut World, before: Millis| {
            unused.clear();
            unused.extend(world.ctx.step_faults.iter().filter(|it| it.attempts == 0).copied());
            while let Some((at, expect)) = expects.next_if(|(at, _)| *at < before) {
                expect.check(world, &mut previous_leader).map_err(|what| Violation {
                    promise: "expectation",
                    what: format!("at {at} ms: {what}"),
                })?;
            }
            Ok(expects.peek().is_none())
        };
        let outcome = run::watched(self.plan.clone(), verbose, watch);
        warnings.extend(unused.iter().map(|fault| {
            let (step, target) = (fault.step, fault.target);
            format!(
                "{step} did not run on {target} during its fault, which therefore had no effect"
            )
        }));
        outcome
    }
}

#[cfg(test)]
mod tests;
