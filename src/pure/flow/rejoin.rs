//! Implements the guards, actions and activities of `statecharts/rejoin.json`.
//!
//! Invariant (promise P4): diverged data is removed only if a configuration key explicitly allows
//! it. Otherwise it is moved aside and kept.
use serde::{Deserialize, Serialize};

use crate::chart::Implementation;
use crate::cluster::Millis;
use crate::machine::{Flow, FollowsSituation, Input};
use crate::node::wipe_check::{ON_DIVERGED_TIMELINES, ON_REWIND_FAILURE};
use crate::operation::{Operation, RejoinRules, Report, Source, StartAs, StopMode, WipePermission};

include!(concat!(env!("OUT_DIR"), "/rejoin.rs"));

const HOUR_MS: Millis = 3_600_000;

/// The knowledge of the rejoin flow, persisted with every transition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rejoin {
    /// The server to compare with, rewind to and follow.
    pub source: Source,
    /// The configured handling of diverged data.
    pub rules: RejoinRules,
    /// The reason why the rewind is postponed, or empty if there is none.
    #[serde(default)]
    pub problem: String,
}

/// This flow has no events. Only its operations and delays advance it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Event {}

impl Implementation<Names, Input<Rejoin>> for Rejoin {
    fn allows(&self, guard: Guard, input: &Input<Self>) -> bool {
        match guard {
            Guard::IsOnTheWay => {
                matches!(input, Input::Done { report: Report::Diverged { yes: false, .. }, .. })
            }
            Guard::MayRewind => self.rules.use_pg_rewind,
            Guard::IsAsItWas => {
                matches!(input, Input::Done { report: Report::Diverged { yes: true, .. }, .. })
            }
        }
    }

    fn apply(&mut self, action: Action, input: &Input<Self>) {
        let Action::NoteProblem = action;
        if let Input::Done { report: Report::Diverged { because, .. }, .. } = input {
            self.problem.clone_from(because);
        }
    }
}

impl Flow for Rejoin {
    type Names = Names;
    type Event = Event;
    const ID: &'static str = "rejoin";

    fn name(event: &Event) -> EventName {
        match *event {}
    }

    fn operation(&self, activity: Activity) -> Operation {
        let source = self.source.clone();
        match activity {
            Activity::StopPostgres => Operation::StopPostgres { mode: StopMode::Fast },
            Activity::CheckDivergence => Operation::CheckDivergence { source },
            Activity::Rewind => Operation::Rewind { source },
            Activity::SetAside => self.cleanup_operation(),
            Activity::StartStandby => {
                Operation::StartPostgres { start_as: StartAs::Standby { source: Some(source) } }
            }
        }
    }

    fn delay(&self, delay: Delay) -> Millis {
        match delay {
            Delay::StartTimeout => 600_000,
            Delay::CompareTimeout => 60_000,
            Delay::RewindTimeout => 6 * HOUR_MS,
        }
    }

    fn problem(&self) -> Option<&str> {
        (!self.problem.is_empty()).then_some(self.problem.as_str())
    }
}

impl Rejoin {
    /// Creates the initial knowledge of a rejoin.
    pub fn new(source: Source, rules: RejoinRules) -> Rejoin {
        Rejoin { source, rules, problem: String::new() }
    }

    /// Returns the operation that removes the data or moves it aside. Two configuration keys permit
    /// removal: one only after a failed pg_rewind, the other regardless of pg_rewind.
    fn cleanup_operation(&self) -> Operation {
        let key = match (self.rules.use_pg_rewind, &self.rules) {
            (true, rules) if rules.remove_on_rewind_failure => ON_REWIND_FAILURE,
            (_, rules) if rules.remove_on_diverged_timelines => ON_DIVERGED_TIMELINES,
            _ => return Operation::MoveDataDirectoryAside { suffix: String::from("diverged") },
        };
        let permission = WipePermission::Operator { what: key.to_string() };
        Operation::ClearDataDirectory { permission }
    }
}

impl FollowsSituation for Rejoin {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Machine;

    /// Returns the operation applied to diverged data under these rules, if every rewind fails.
    fn cleanup_for(use_pg_rewind: bool, on_failure: bool, on_divergence: bool) -> Operation {
        let rules = RejoinRules {
            use_pg_rewind,
            remove_on_rewind_failure: on_failure,
            remove_on_diverged_timelines: on_divergence,
            ..RejoinRules::default()
        };
        let (mut machine, step) = Machine::start(Rejoin::new(Source::default(), rules));
        let mut visit = step.record.visit;
        let diverged = Report::Diverged { yes: true, because: String::from("alone") };
        let mut inputs = vec![Ok(Report::Done), Ok(diverged)];
        inputs.extend(use_pg_rewind.then(|| Err("pg_rewind failed".into())));
        for outcome in inputs {
            let input = match outcome {
                Ok(report) => Input::Done { visit, report },
                Err(problem) => Input::Failed { visit, problem },
            };
            visit = machine.handle(input).expect("a transition occurs").record.visit;
        }
        assert_eq!(machine.state(), State::MovingAside);
        machine.knowledge().operation(Activity::SetAside)
    }

    /// The source is gone, so this data may be the only copy that can become the next leader.
    #[test]
    fn data_is_kept_when_rewind_cannot_be_attempted() {
        let rules = RejoinRules { use_pg_rewind: true, ..RejoinRules::default() };
        let (mut machine, step) = Machine::start(Rejoin::new(Source::default(), rules));
        let mut visit = step.record.visit;
        let diverged = |because: &str| Report::Diverged { yes: true, because: because.into() };
        for report in [Report::Done, diverged("alone"), diverged("it is gone")] {
            visit = machine
                .handle(Input::Done { visit, report })
                .expect("a transition occurs")
                .record
                .visit;
        }
        assert_eq!(machine.state(), State::Failed);
        assert_eq!(machine.knowledge().problem(), Some("it is gone"));
    }

    /// The data is removed, citing the key, if a configuration key covers the case. Otherwise it is
    /// kept.
    /// Spec: RW-2.
    #[test]
    fn diverged_data_is_removed_only_if_configured() {
        let aside = Operation::MoveDataDirectoryAside { suffix: String::from("diverged") };
        let removed = |key: &str| {
            let what = format!("remove_data_directory_on_{key}");
            Operation::ClearDataDirectory { permission: WipePermission::Operator { what } }
        };
        // Without pg_rewind, the key for a rewind failure does not apply.
        assert_eq!(cleanup_for(false, false, false), aside);
        assert_eq!(cleanup_for(false, true, false), aside);
        assert_eq!(cleanup_for(false, false, true), removed("diverged_timelines"));
        // With pg_rewind, either key covers the data left by a failed rewind.
        assert_eq!(cleanup_for(true, false, false), aside);
        assert_eq!(cleanup_for(true, true, false), removed("rewind_failure"));
        assert_eq!(cleanup_for(true, false, true), removed("diverged_timelines"));
    }
}
