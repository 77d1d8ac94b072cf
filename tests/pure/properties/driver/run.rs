//! The recorded steps of a run, and the queries in which the properties are written.
use std::cell::{Cell, RefCell};
use std::fmt;
use std::ops::Deref;
use std::panic::Location;
use std::rc::Rc;

use surus_pure::cluster::Millis;
use surus_pure::node::situation::Situation;
use surus_pure::operation::{Operation, Report};
use surus_pure::problem::Problem;

/// Returns true if the step starts a matching operation.
macro_rules! begins {
    ($step:expr, $operation:pat) => {
        matches!(&$step.begins, Some($operation))
    };
}

/// Returns true if the step handles the result, failure or timeout of a matching operation.
macro_rules! finished {
    ($step:expr, $operation:pat) => {
        matches!(&$step.during, Some($operation) if $step.is_answer())
    };
}

/// Returns true if the step handles the success of a matching operation.
macro_rules! succeeded {
    ($step:expr, $operation:pat) => {
        matches!(&$step.during, Some($operation) if $step.is_success())
    };
}

/// Returns true if the step handles the failure or timeout of a matching operation.
macro_rules! failed {
    ($step:expr, $operation:pat) => {
        matches!(&$step.during, Some($operation) if $step.is_answer() && $step.report().is_none())
    };
}

#[derive(Clone, Debug, PartialEq)]
pub enum Cause {
    Start,
    /// The daemon has resumed the flow from its journal, and has repeated the running operation.
    Restart,
    /// A changed configuration file has ended the flow without a journal record.
    Abandon,
    Done(Report),
    Failed(Problem),
    Elapsed(&'static str),
    Situation(Rc<Situation>),
}

/// One input of a flow, and the flow's reaction.
pub struct Entry {
    pub flow: &'static str,
    pub cause: Cause,
    /// The operation that was running when the input arrived.
    pub during: Option<Operation>,
    pub from: &'static str,
    pub to: &'static str,
    /// Whether a transition entered a state, which cancels the running operation.
    pub entered: bool,
    pub begins: Option<Operation>,
    /// The lengths of the timers that the step starts.
    pub timers: Vec<Millis>,
    /// The flow's result, if the step ends the flow.
    pub end: Option<Result<Report, Problem>>,
}

impl Entry {
    pub fn is_answer(&self) -> bool {
        matches!(self.cause, Cause::Done(_) | Cause::Failed(_) | Cause::Elapsed(_))
    }

    pub fn is_success(&self) -> bool {
        self.report().is_some_and(|it| {
            !matches!(it, Report::Rejected(_) | Report::LimitsTooLow | Report::TargetMoved)
        })
    }

    pub fn report(&self) -> Option<&Report> {
        let Cause::Done(report) = &self.cause else { return None };
        Some(report)
    }

    /// Returns true if the input is a situation that meets the condition.
    pub fn sees(&self, condition: impl Fn(&Situation) -> bool) -> bool {
        matches!(&self.cause, Cause::Situation(situation) if condition(situation))
    }

    /// Returns the input, which must be a situation.
    #[track_caller]
    pub fn situation(&self) -> &Situation {
        let Cause::Situation(situation) = &self.cause else { panic!("expected a situation") };
        situation
    }

    pub fn ends_in_success(&self) -> bool {
        matches!(self.end, Some(Ok(_)))
    }

    pub fn ends_in_failure(&self) -> bool {
        matches!(self.end, Some(Err(_)))
    }
}

/// An entry at its position in a run.
#[derive(Clone, Copy)]
pub struct Step<'a> {
    entries: &'a [Entry],
    index: usize,
}

impl Deref for Step<'_> {
    type Target = Entry;

    fn deref(&self) -> &Entry {
        &self.entries[self.index]
    }
}

impl<'a> Step<'a> {
    /// Returns this step and the earlier ones, newest first.
    pub fn past(self) -> impl Iterator<Item = Step<'a>> {
        (0..=self.index).rev().map(move |index| Step { index, ..self })
    }

    /// Returns this step and the later ones.
    pub fn future(self) -> impl Iterator<Item = Step<'a>> {
        (self.index..self.entries.len()).map(move |index| Step { index, ..self })
    }

    /// Returns the newest matching step up to this one, which must exist.
    #[track_caller]
    pub fn latest(self, matches: impl Fn(Step) -> bool) -> Step<'a> {
        self.past().find(|it| matches(*it)).expect("an earlier step matches")
    }

    pub fn is_last(self) -> bool {
        self.index + 1 == self.entries.len()
    }
}

/// The steps of one flow and its children.
pub struct Run<S> {
    /// What the properties need to know about the flow's configuration and environment.
    pub setup: S,
    entries: Vec<Entry>,
    /// The number of steps that each call of [`Run::each`] has selected.
    pub(super) selections: RefCell<Vec<(&'static Location<'static>, usize)>>,
    /// The index of the step that is being checked.
    current: Cell<usize>,
}

impl<S> Run<S> {
    pub fn new(setup: S, entries: Vec<Entry>) -> Run<S> {
        Run { setup, entries, selections: RefCell::default(), current: Cell::new(0) }
    }

    pub(super) fn steps(&self) -> impl Iterator<Item = Step<'_>> {
        Step { entries: &self.entries, index: 0 }.future()
    }

    /// Returns the steps to which an assertion applies.
    #[track_caller]
    pub fn each(&self, applies: impl Fn(Step) -> bool) -> impl Iterator<Item = Step<'_>> {
        let mark = |step: &Step| self.current.set(step.index);
        let steps: Vec<Step> = self.steps().inspect(mark).filter(|it| applies(*it)).collect();
        self.selections.borrow_mut().push((Location::caller(), steps.len()));
        steps.into_iter().inspect(mark)
    }
}

impl<S: fmt::Debug> fmt::Display for Run<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:?}", self.setup)?;
        for step in self.steps() {
            let mark = if step.index == self.current.get() { "=>" } else { "  " };
            write!(f, "{mark} {}: {} → {}, ", step.flow, step.from, step.to)?;
            match &step.cause {
                Cause::Situation(it) if step.index != self.current.get() => {
                    writeln!(f, "situation with lease {:?}", it.lease)?;
                }
                cause => writeln!(f, "{cause:?}")?,
            }
            if let Some(operation) = &step.begins {
                writeln!(f, "       begins {operation:?}")?;
            }
        }
        Ok(())
    }
}
