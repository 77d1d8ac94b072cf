//! The stack of flows on one node: the node flow at the bottom, above it the child flow that its
//! state runs, and so on. All supervision rules are defined here. The drivers (one actor per flow
//! in the daemon, or the simulator) only execute the [`Directive`]s of a [`Frame`].
//!
//! 1. A record is written before its directives are released ([`any`]).
//! 2. A child belongs to one state entry of one run of its parent: `Run::child`. It resumes from
//!    its last record only if that record names the same run, and only if the parent was itself
//!    resumed and has made no transition since. In all other cases it starts from the beginning.
//! 3. A child whose result was not consumed when it ended returns the result again when it is
//!    resumed, so its operations are not repeated. The node flow starts from the beginning if it
//!    had started to shut down, because the next daemon was not asked to stop.
//! 4. A result applies only to the visit that requested it.
//! 5. A frame that leaves its state cancels the operation, the delays and the child of that state.
//! 6. An occurrence is delivered to the parent first, and then to the child that the parent has at
//!    that point.
mod root;
mod standstill;

use std::io;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::any::{
    self, Answer, AnyEffect, AnyJournal, AnyMachine, Content, JournalEntry, Occurrence,
};
use super::input::recorded_error;
use crate::cluster::Millis;
use crate::flow::any as flows;
use crate::flow::any::Local;
use crate::operation::{FlowInput, Operation, Report};
use crate::problem::{Problem, error_in, problem};

pub use standstill::postponement;

/// Identifies the run of a machine to which a record belongs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The ID assigned when the machine started. It never changes and is unique on the node.
    id: String,
    /// The visit of the last state entry. Resuming increments the visit but not this value.
    arrived: u64,
    /// The parent's state entry that started this run (see `Run::child`), or empty for the node
    /// flow.
    parent: String,
}

impl Run {
    /// Returns the parent identifier for a child started by the current state entry.
    fn child(&self) -> String {
        format!("{} {}", self.id, self.arrived)
    }
}

/// The parent of a flow that is about to run, and whether the flow's earlier run may be resumed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChildOf {
    run: String,
    resumes: bool,
}

impl ChildOf {
    /// Returns true if the child's earlier run may be resumed. If not, its record need not be read.
    pub fn resumes(&self) -> bool {
        self.resumes
    }
}

/// An instruction from a frame to its driver.
#[derive(Clone, Debug, PartialEq)]
pub enum Directive {
    /// Cancels the operation, the delays and the child of the state that was left.
    Cancel,
    /// Starts this operation. Its result must be passed to [`Frame::answer`] under this visit.
    Begin { visit: u64, operation: Operation },
    /// Runs the flow for this input as a child. Its result is reported under this visit.
    RunFlow { visit: u64, input: FlowInput, child_of: ChildOf },
    /// Delivers [`Answer::Elapsed`] after this many milliseconds.
    Wake { visit: u64, delay: usize, after: Millis },
    /// The flow has ended, and its parent receives this result. After the node flow has ended, the
    /// daemon may exit.
    End(Result<Report, Problem>),
}

/// A persisted transition and the directives that result from it.
#[derive(Clone, Debug)]
pub struct Moved {
    /// The name of the source state.
    pub from: &'static str,
    /// The name of the target state.
    pub to: &'static str,
    pub cause: String,
    /// The directives, to be executed in sequence.
    pub directives: Vec<Directive>,
}

/// The result of handling an input. `None` means that the input caused no transition.
pub type Outcome = io::Result<Option<Moved>>;

/// A running flow: its machine and the identity of its run.
pub struct Frame {
    machine: Box<dyn AnyMachine>,
    run: Run,
    /// The machine's visit when its last record was written, or when it was resumed.
    visit: u64,
    resumed: bool,
    cause: String,
    /// The failure that caused the last transition, if any.
    failure: Option<Failure>,
    /// `None` unless this is the frame at the bottom of the stack.
    parked: Option<Box<root::Parked>>,
}

enum Failure {
    Error(String),
    /// The name of a delay that ends in `_timeout`, which is how the charts mark a failure.
    Timeout(&'static str),
}

/// Wraps the driver's journal and adds the run to each record.
struct RunJournal<'a> {
    run: &'a mut Run,
    visit: &'a mut u64,
    cause: &'a mut String,
    journal: &'a mut dyn AnyJournal,
}

impl AnyJournal for RunJournal<'_> {
    fn append(&mut self, mut entry: JournalEntry) -> io::Result<()> {
        if entry.visit != *self.visit {
            (*self.visit, self.run.arrived) = (entry.visit, entry.visit);
        }
        self.cause.clone_from(&entry.cause);
        let (record, run) = (entry.value, self.run.clone());
        entry.value = Content::new(move || {
            let mut value = record.read()?;
            value["run"] = serde_json::to_value(&run)?;
            Ok(value)
        });
        self.journal.append(entry)
    }

    fn keeps_inputs(&self) -> bool {
        self.journal.keeps_inputs()
    }
}

impl Frame {
    /// Creates the frame of the node flow, resuming from its last record if possible.
    ///
    /// # Errors
    /// Returns an error if the journal cannot be written.
    pub fn node(
        last: Option<Value>,
        id: String,
        journal: &mut dyn AnyJournal,
    ) -> io::Result<(Frame, Vec<Directive>)> {
        let flow = flows::NODE;
        match Frame::resumed(flow, last, "")
            .filter(|(frame, _)| !flows::is_stopping(frame.machine()))
        {
            Some(resumed) => Ok(resumed),
            None => Frame::started(Run { id, ..Run::default() }, journal, flows::start_node),
        }
    }

    /// Creates the frame of the rollout flow, which has neither a parent nor children. It is not
    /// resumed from the journal, because its progress is in the Raft log.
    ///
    /// # Errors
    /// Returns an error if the journal cannot be written.
    pub fn rollout(
        id: String,
        journal: &mut dyn AnyJournal,
    ) -> io::Result<(Frame, Vec<Directive>)> {
        Frame::started(Run { id, ..Run::default() }, journal, flows::start_rollout)
    }

    /// Creates the frame of a child flow. It resumes from the flow's last record if rule 2 allows
    /// it, and otherwise starts from the input under the new `id`.
    ///
    /// # Errors
    /// Returns an error if the journal cannot be written.
    pub fn child(
        (input, child_of): (FlowInput, ChildOf),
        last: Option<Value>,
        (id, local): (String, Local),
        journal: &mut dyn AnyJournal,
    ) -> io::Result<(Frame, Vec<Directive>)> {
        let last = last.filter(|_| child_of.resumes);
        if let Some(resumed) = Frame::resumed(flows::id_of(&input), last, &child_of.run) {
            return Ok(resumed);
        }
        let run = Run { id, arrived: 0, parent: child_of.run };
        Frame::started(run, journal, |journal| flows::start(input, local, journal))
    }

    fn started(
        mut run: Run,
        journal: &mut dyn AnyJournal,
        start: impl FnOnce(&mut dyn AnyJournal) -> io::Result<flows::StartedMachine>,
    ) -> io::Result<(Frame, Vec<Directive>)> {
        let (mut visit, mut cause) = (0, String::new());
        let mut journal =
            RunJournal { run: &mut run, visit: &mut visit, cause: &mut cause, journal };
        let (machine, effects) = start(&mut journal)?;
        let frame =
            Frame { machine, run, visit, resumed: false, cause, failure: None, parked: None };
        let directives = frame.directives(effects);
        Ok((frame, directives))
    }

    fn resumed(flow: &str, last: Option<Value>, parent: &str) -> Option<(Frame, Vec<Directive>)> {
        let last = last?;
        let run = Run::deserialize(last.get("run")?).ok().filter(|run| run.parent == parent)?;
        let cause = last.get("cause").and_then(Value::as_str).unwrap_or_default().to_owned();
        let (machine, effects) = flows::resume(flow, last)?;
        let visit = machine.visit();
        let failure = error_in(&cause).map(|error| Failure::Error(error.to_owned()));
        let frame = Frame { machine, run, visit, resumed: true, cause, failure, parked: None };
        let directives = frame.directives(effects);
        Some((frame, directives))
    }

    pub fn machine(&self) -> &dyn AnyMachine {
        self.machine.as_ref()
    }

    /// Returns true if the frame was resumed from an earlier run and has made no transition since.
    pub fn is_resumed(&self) -> bool {
        self.resumed
    }

    /// Returns the error or the timeout that caused the last transition, if it had such a cause.
    pub fn failure(&self) -> Option<String> {
        Some(match self.failure.as_ref()? {
            Failure::Error(error) => error.clone(),
            Failure::Timeout(delay) => super::describe_timeout(delay),
        })
    }

    /// Handles the result of an operation, a child or a delay.
    ///
    /// # Errors
    /// Returns an error if the journal cannot be written.
    pub fn answer(&mut self, answer: Answer, journal: &mut dyn AnyJournal) -> Outcome {
        let failure = match &answer {
            Answer::Failed { problem, .. }
            | Answer::Done { report: Report::StartOverdue { problem, .. }, .. } => {
                Some(Failure::Error(recorded_error(problem)))
            }
            Answer::Done { .. } => None,
            Answer::Elapsed { delay, .. } => {
                let name = self.machine.delay_name(*delay);
                name.filter(|name| name.ends_with("_timeout")).map(Failure::Timeout)
            }
        };
        self.step(journal, failure, |machine, journal| machine.answer(answer, journal))
    }

    /// Handles an occurrence on the node. The driver delivers it to the child afterward (rule 6).
    ///
    /// # Errors
    /// Returns an error if the journal cannot be written.
    pub fn occurred(&mut self, what: Occurrence<'_>, journal: &mut dyn AnyJournal) -> Outcome {
        self.step(journal, None, |machine, journal| machine.occurred(what, journal))
    }

    fn step(
        &mut self,
        journal: &mut dyn AnyJournal,
        failure: Option<Failure>,
        take: impl FnOnce(&mut dyn AnyMachine, &mut dyn AnyJournal) -> any::Written,
    ) -> Outcome {
        let from = self.machine.state();
        let (run, visit, cause) = (&mut self.run, &mut self.visit, &mut self.cause);
        let mut journal = RunJournal { run, visit, cause, journal };
        let Some(effects) = take(self.machine.as_mut(), &mut journal)? else { return Ok(None) };
        let found = || self.machine.fault_found(from).map(|fault| Failure::Error(fault.into()));
        (self.resumed, self.failure) = (false, failure.or_else(found));
        let (to, cause) = (self.machine.state(), self.cause.clone());
        Ok(Some(Moved { from, to, cause, directives: self.directives(effects) }))
    }

    fn directives(&self, effects: Vec<AnyEffect>) -> Vec<Directive> {
        effects.into_iter().map(|effect| self.directive(effect)).collect()
    }

    fn directive(&self, effect: AnyEffect) -> Directive {
        match effect {
            AnyEffect::Cancel => Directive::Cancel,
            AnyEffect::Begin { visit, operation } => self.begin(visit, *operation),
            AnyEffect::Wake { visit, delay, after } => Directive::Wake { visit, delay, after },
            AnyEffect::End { state } => Directive::End(self.result(state)),
        }
    }

    fn begin(&self, visit: u64, operation: Operation) -> Directive {
        let Operation::Run(input) = operation else { return Directive::Begin { visit, operation } };
        let child_of = ChildOf { run: self.run.child(), resumes: self.resumed };
        Directive::RunFlow { visit, input, child_of }
    }

    /// Returns the result that the parent receives when the flow ends.
    fn result(&self, state: &str) -> Result<Report, Problem> {
        let flow = self.machine.flow();
        if self.machine.has_failed() {
            let error = match &self.failure {
                Some(Failure::Error(error)) => Some(error.as_str()),
                Some(Failure::Timeout(_)) | None => None,
            };
            // An operation's error is self-explanatory, so it is returned unchanged.
            return self.machine.report_of_failure(error).ok_or_else(|| {
                match (self.machine.problem(), error) {
                    (None, Some(error)) => error.into(),
                    (why, _) => problem!("{flow} {state}: {}", why.unwrap_or(&self.cause)),
                }
            });
        }
        Ok(Report::Ended { flow: flow.to_owned(), state: state.to_owned() })
    }
}

#[cfg(test)]
mod tests;
