//! Tracks failed starts of PostgreSQL on a completed copy.
//!
//! A copy may have taken hours, and most causes of a failed start would affect the next copy as
//! well. The copy is therefore kept unless it is the cause, and is replaced at increasing
//! intervals.
use serde::{Deserialize, Serialize};

use super::ReplicaBuild;
use super::failure::ROUNDS_TO_CREATE;
use crate::cluster::Millis;
use crate::machine::Input;
use crate::operation::{Report, StartFault};

/// The number of unexplained PostgreSQL exits after which a copy is replaced. With the backoff
/// between them, this takes ten minutes, which is as long as recovery waits for missing WAL.
const UNCLEAR_EXITS_MAX: u32 = 14;
/// The number of unusable copies that are replaced with the ordinary backoff.
const COPIES_WITHOUT_PENALTY: u32 = 3;
/// How many further unusable copies each quadruple the backoff, from one minute to four hours.
const PENALIZED_COPIES_MAX: u32 = 4;

/// The failed starts of PostgreSQL on the current copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// The total number of failed starts.
    pub starts: u32,
    /// The number of failed starts that the copy may have caused, because PostgreSQL had started to
    /// read it.
    pub ends: u32,
}

impl ReplicaBuild {
    /// Returns true if an examination showed that another start on this copy would be futile.
    pub(super) fn copy_is_useless(&self, input: &Input<Self>) -> bool {
        match start_fault(input) {
            Some(StartFault::Copy) => true,
            Some(StartFault::Unclear) => self.trial.ends + 1 >= UNCLEAR_EXITS_MAX,
            Some(StartFault::Elsewhere) | None => false,
        }
    }

    pub(super) fn count_start(&mut self, input: &Input<Self>) {
        self.trial.starts += 1;
        self.trial.ends += u32::from(start_fault(input) == Some(StartFault::Unclear));
    }

    /// Returns false if shorter delays would discard or repeat complete copies more often.
    pub(super) fn may_hurry(&self) -> bool {
        self.useless_copies == 0 && self.trial.ends == 0
    }

    /// Returns the backoff before the next start on the same copy.
    pub(super) fn start_delay_ms(&self) -> Millis {
        self.retry_ms(self.trial.starts.saturating_sub(1))
    }

    /// Returns the backoff before the next round. Complete but unusable copies increase it, because
    /// they load their sources more than any other failure. At most one copy is counted per round,
    /// although a round may try many sources. Otherwise a problem that lasts minutes could cause a
    /// backoff of hours.
    pub(super) fn round_delay_ms(&self) -> Millis {
        let copies = self.useless_copies.min(self.attempt.saturating_add(1));
        let penalized = copies.saturating_sub(COPIES_WITHOUT_PENALTY).min(PENALIZED_COPIES_MAX);
        let earlier_rounds = self.earlier_attempts.saturating_mul(ROUNDS_TO_CREATE);
        self.retry_ms(self.attempt.saturating_add(earlier_rounds)) << (2 * penalized)
    }
}

fn start_fault(input: &Input<ReplicaBuild>) -> Option<StartFault> {
    match input {
        Input::Done { report: Report::Examined(fault), .. } => Some(*fault),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chart::Implementation;
    use crate::flow::replica_build::{Action, Delay, Event, State};
    use crate::machine::{Flow, Machine, Record};
    use crate::operation::{ReinitOptions, WipePermission};

    fn build() -> ReplicaBuild {
        let permission = WipePermission::OwnLeftovers;
        ReplicaBuild::new("n1", permission, Vec::new(), ReinitOptions::default())
    }

    /// Returns a build whose copy is complete.
    fn starting() -> Machine<ReplicaBuild> {
        let record = Machine::start(build()).1.record;
        Machine::resume(Record { to: "starting".into(), ..record }).0
    }

    /// Simulates a failed start that is attributed to `fault`, and returns the next state.
    fn fail_start(build: &mut Machine<ReplicaBuild>, fault: StartFault) -> State {
        let (visit, problem) = (build.visit(), "its port is in use".into());
        build.handle(Input::Failed { visit, problem });
        assert_eq!(build.state(), State::Examining);
        let (visit, report) = (build.visit(), Report::Examined(fault));
        build.handle(Input::Done { visit, report });
        build.state()
    }

    fn wait_for_retry(build: &mut Machine<ReplicaBuild>) {
        let (visit, delay) = (build.visit(), Delay::StartDelay);
        build.handle(Input::Elapsed { visit, delay });
        assert_eq!(build.state(), State::Starting, "the start is retried on the same copy");
    }

    /// Otherwise the copy would be discarded and rebuilt for as long as the port is in use.
    #[test]
    fn copy_is_kept_when_start_fails_for_other_reasons() {
        let (mut build, mut delays) = (starting(), Vec::new());
        for _ in 0..3 * UNCLEAR_EXITS_MAX {
            assert_eq!(fail_start(&mut build, StartFault::Elsewhere), State::WaitingToStart);
            delays.push(build.knowledge().delay(Delay::StartDelay));
            wait_for_retry(&mut build);
        }
        assert!(delays[0] < 7_000 && delays[3] > 2 * delays[1], "{delays:?}");
        assert!(delays[10..].iter().all(|ms| (45_000..=75_000).contains(ms)), "{delays:?}");
        let failures = &build.knowledge().failures;
        assert!(failures.len() == 1 && failures[0].problem == "its port is in use", "{failures:?}");
    }

    #[test]
    fn copy_is_discarded_if_faulty_or_exiting_too_often() {
        assert_eq!(fail_start(&mut starting(), StartFault::Copy), State::Stopping);
        let mut build = starting();
        for _ in 1..UNCLEAR_EXITS_MAX {
            assert_eq!(fail_start(&mut build, StartFault::Unclear), State::WaitingToStart);
            wait_for_retry(&mut build);
        }
        assert_eq!(fail_start(&mut build, StartFault::Elsewhere), State::WaitingToStart);
        wait_for_retry(&mut build);
        assert_eq!(fail_start(&mut build, StartFault::Unclear), State::Stopping);
        assert_eq!(build.knowledge().useless_copies, 1);
        let (visit, report) = (build.visit(), Report::Done);
        build.handle(Input::Done { visit, report });
        let (visit, delay) = (build.visit(), Delay::RetryDelay);
        build.handle(Input::Elapsed { visit, delay });
        assert_eq!(build.state(), State::Waiting);
        assert_eq!(
            build.knowledge().trial,
            Trial::default(),
            "the counters are reset for the next copy"
        );
    }

    /// Otherwise a copy that took hours would be discarded after its first failed start.
    #[test]
    fn start_counters_reset_for_next_source_or_method() {
        for action in [Action::NextSource, Action::NextMethod] {
            let trial = Trial { starts: 20, ends: UNCLEAR_EXITS_MAX - 1 };
            let mut build = ReplicaBuild { trial, ..build() };
            build.apply(action, &Input::Event(Event::Cancel));
            assert_eq!(build.trial, Trial::default(), "{action:?}");
        }
    }

    /// Each copy may load its source for hours.
    #[test]
    fn unusable_copies_increase_backoff() {
        let after = |attempt, useless_copies| {
            ReplicaBuild { useless_copies, attempt, ..build() }.delay(Delay::RetryDelay)
        };
        let backoff = |useless_copies| after(9, useless_copies);
        assert!((45_000..=75_000).contains(&backoff(COPIES_WITHOUT_PENALTY)));
        assert_eq!(backoff(COPIES_WITHOUT_PENALTY + 1), 4 * backoff(0));
        assert_eq!(backoff(u32::MAX), 256 * backoff(0), "the backoff is capped at a few hours");
        assert_eq!(after(1, 12), after(1, 0), "two rounds of six sources each");
    }
}
