//! The starts of PostgreSQL on a copy that is there, as far as they fail.
//!
//! A copy may have taken hours, and most of what keeps PostgreSQL from starting would meet the next one
//! as well. So the copy stays unless it is to blame itself, and is replaced less and less often.
use serde::{Deserialize, Serialize};

use super::ReplicaBuild;
use crate::cluster::Millis;
use crate::machine::Input;
use crate::operation::{Report, StartFault};

/// Ends of PostgreSQL on one copy, not known to be the copy's fault, after which it is replaced: with
/// the pauses between them ten minutes, as long as recovery waits for WAL that is missing.
const ENDS_MAX: u32 = 14;
/// Useless copies that are replaced as soon as any other failure is made up for.
const CHEAP_COPIES: u32 = 3;
/// Further ones of which each quadruples the pause: from a minute to four hours.
const DEAR_COPIES_MAX: u32 = 4;

/// Failed starts of PostgreSQL on the present copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// All of them.
    pub starts: u32,
    /// Those after which the copy may be to blame: PostgreSQL had begun to read it.
    pub ends: u32,
}

impl ReplicaBuild {
    /// True when an examination found that another start on this copy is in vain.
    pub(super) fn copy_is_useless(&self, input: &Input<Self>) -> bool {
        match found(input) {
            Some(StartFault::Copy) => true,
            Some(StartFault::Unclear) => self.trial.ends + 1 >= ENDS_MAX,
            Some(StartFault::Elsewhere) | None => false,
        }
    }

    pub(super) fn count_start(&mut self, input: &Input<Self>) {
        self.trial.starts += 1;
        self.trial.ends += u32::from(found(input) == Some(StartFault::Unclear));
    }

    /// The pause before the next start on the same copy.
    pub(super) fn start_delay_ms(&self) -> Millis {
        self.retry_ms(self.trial.starts.saturating_sub(1))
    }

    /// The pause before the next round. Whole copies that were of no use have cost their sources more
    /// than anything else that fails. Of one round, which may have many sources, one counts: else a
    /// fault of minutes would be followed by a pause of hours.
    pub(super) fn round_delay_ms(&self) -> Millis {
        let copies = self.useless_copies.min(self.attempt.saturating_add(1));
        let dear = copies.saturating_sub(CHEAP_COPIES).min(DEAR_COPIES_MAX);
        self.retry_ms(self.attempt) << (2 * dear)
    }
}

fn found(input: &Input<ReplicaBuild>) -> Option<StartFault> {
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

    /// A build whose copy is there.
    fn starting() -> Machine<ReplicaBuild> {
        let record = Machine::start(build()).1.record;
        Machine::resume(Record { to: "starting".into(), ..record }).0
    }

    /// PostgreSQL fails to start, and this is found.
    fn fails(build: &mut Machine<ReplicaBuild>, fault: StartFault) -> State {
        let (visit, problem) = (build.visit(), "its port is in use".into());
        build.handle(Input::Failed { visit, problem });
        assert_eq!(build.state(), State::Examining);
        let (visit, report) = (build.visit(), Report::Examined(fault));
        build.handle(Input::Done { visit, report });
        build.state()
    }

    fn waits(build: &mut Machine<ReplicaBuild>) {
        let (visit, delay) = (build.visit(), Delay::StartDelay);
        build.handle(Input::Elapsed { visit, delay });
        assert_eq!(build.state(), State::Starting, "on the same copy");
    }

    /// It was thrown away and made again, for as long as the port was in use.
    #[test]
    fn a_copy_stays_while_something_else_is_in_the_way() {
        let (mut build, mut pauses) = (starting(), Vec::new());
        for _ in 0..3 * ENDS_MAX {
            assert_eq!(fails(&mut build, StartFault::Elsewhere), State::WaitingToStart);
            pauses.push(build.knowledge().delay(Delay::StartDelay));
            waits(&mut build);
        }
        assert!(pauses[0] < 7_000 && pauses[3] > 2 * pauses[1], "{pauses:?}");
        assert!(pauses[10..].iter().all(|ms| (45_000..=75_000).contains(ms)), "{pauses:?}");
        let told = &build.knowledge().failures;
        assert!(told.len() == 1 && told[0].problem == "its port is in use", "{told:?}");
    }

    #[test]
    fn a_copy_goes_if_it_is_to_blame_or_ends_too_often() {
        assert_eq!(fails(&mut starting(), StartFault::Copy), State::Stopping);
        let mut build = starting();
        for _ in 1..ENDS_MAX {
            assert_eq!(fails(&mut build, StartFault::Unclear), State::WaitingToStart);
            waits(&mut build);
        }
        assert_eq!(fails(&mut build, StartFault::Elsewhere), State::WaitingToStart);
        waits(&mut build);
        assert_eq!(fails(&mut build, StartFault::Unclear), State::Stopping);
        assert_eq!(build.knowledge().useless_copies, 1);
        let (visit, report) = (build.visit(), Report::Done);
        build.handle(Input::Done { visit, report });
        let (visit, delay) = (build.visit(), Delay::RetryDelay);
        build.handle(Input::Elapsed { visit, delay });
        assert_eq!(build.state(), State::Waiting);
        assert_eq!(build.knowledge().trial, Trial::default(), "the next copy is another one");
    }

    /// It took hours, and would go after the first start that fails.
    #[test]
    fn a_copy_from_the_next_source_or_method_has_all_its_starts() {
        for action in [Action::NextSource, Action::NextMethod] {
            let trial = Trial { starts: 20, ends: ENDS_MAX - 1 };
            let mut build = ReplicaBuild { trial, ..build() };
            build.apply(action, &Input::Event(Event::Cancel));
            assert_eq!(build.trial, Trial::default(), "{action:?}");
        }
    }

    /// Each of them may load its source for hours.
    #[test]
    fn copies_of_no_use_are_made_less_and_less_often() {
        let after = |attempt, useless_copies| {
            ReplicaBuild { useless_copies, attempt, ..build() }.delay(Delay::RetryDelay)
        };
        let pause = |useless_copies| after(9, useless_copies);
        assert!((45_000..=75_000).contains(&pause(CHEAP_COPIES)));
        assert_eq!(pause(CHEAP_COPIES + 1), 4 * pause(0));
        assert_eq!(pause(u32::MAX), 256 * pause(0), "hours, and no more");
        assert_eq!(after(1, 12), after(1, 0), "two rounds of six sources each");
    }
}
