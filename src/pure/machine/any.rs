//! A type-erased interface to the machine of any flow, with untyped inputs, effects and records.
//!
//! The drivers (the actors and the simulator) hold machines of different types, and this module
//! hides the differences. As in [`super`], effects are released only after the journal has accepted
//! the record.
use std::any::Any;
use std::fmt;
use std::io;
use std::rc::Rc;

use serde::Deserialize;
use serde_json::Value;

use super::{Effect, FollowsSituation, Input, Journal, Machine, Record};
use crate::chart::Name;
use crate::cluster::Millis;
use crate::node::situation::Situation;
use crate::operation::{Operation, Report};
use crate::problem::Problem;

/// The result of an operation or a delay that a machine started during a visit.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The operation succeeded.
    Done {
        /// The visit that started the operation.
        visit: u64,
        /// The operation's result.
        report: Report,
    },
    /// The operation failed.
    Failed {
        /// The visit that started the operation.
        visit: u64,
        /// The reason for the failure.
        problem: Problem,
    },
    /// A delay has elapsed.
    Elapsed {
        /// The visit that started the delay.
        visit: u64,
        /// The index of the delay in the chart's table.
        delay: usize,
    },
}

impl Answer {
    pub fn of(visit: u64, result: Result<Report, Problem>) -> Answer {
        match result {
            Ok(report) => Answer::Done { visit, report },
            Err(problem) => Answer::Failed { visit, problem },
        }
    }

    /// Returns the visit to which this result belongs.
    pub fn visit(&self) -> u64 {
        let (Answer::Done { visit, .. }
        | Answer::Failed { visit, .. }
        | Answer::Elapsed { visit, .. }) = self;
        *visit
    }
}

/// An event on the node that is delivered to every running flow.
#[derive(Clone, Copy, Debug)]
pub enum Occurrence<'a> {
    /// The situation, repeated on every HA loop iteration.
    Situation(&'a Situation),
    /// The postmaster exited.
    PostgresDied,
    /// The flow has waited for the shortest time of its retry delay, and need not wait longer.
    DelayCutShort {
        /// Whether something has changed that may have repaired the fault.
        has_changed: bool,
        /// Whether the next attempt may end an outage (P10) or stop a second primary (P1).
        is_urgent: bool,
    },
    /// The server has been in service for so long that earlier failures no longer count.
    ServiceLasted,
    /// The configuration file, repeated with each situation until the cluster exists.
    BootstrapSection {
        /// The first dynamic configuration that the file defines.
        config: &'a Value,
        is_standby_cluster: bool,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum AnyEffect {
    /// See [`Effect::Cancel`].
    Cancel,
    /// See [`Effect::Begin`].
    Begin { visit: u64, operation: Box<Operation> },
    /// See [`Effect::Wake`]. `delay` is an index into the chart's table, and `after` is in ms.
    Wake { visit: u64, delay: usize, after: Millis },
    /// See [`Effect::End`]; `state` is the name of the final state.
    End { state: &'static str },
}

/// A record to be appended to the journal.
#[derive(Clone, Debug)]
pub struct JournalEntry {
    /// The ID of the flow's chart.
    pub flow: &'static str,
    /// The sequence number of the record, starting at 1 for each machine.
    pub seq: u64,
    /// The visit number, starting at 1 for each machine.
    pub visit: u64,
    /// The name of the source state, or `None` in a machine's first record.
    pub from: Option<String>,
    /// The name of the target state.
    pub to: String,
    pub cause: String,
    /// The record itself, with the input that caused it under the key `input`.
    pub value: Content,
}

/// A record serialized to JSON lazily, because most records on a simulated disk are never read.
#[derive(Clone)]
pub struct Content(Rc<dyn Fn() -> serde_json::Result<Value>>);

impl Content {
    /// Creates content from a function, which must return the same value on every call.
    pub fn new(make: impl Fn() -> serde_json::Result<Value> + 'static) -> Content {
        Content(Rc::new(make))
    }

    /// Serializes the record.
    ///
    /// # Errors
    /// Returns an error if the record cannot be represented as JSON.
    pub fn read(&self) -> serde_json::Result<Value> {
        (self.0)()
    }
}

impl From<Value> for Content {
    fn from(value: Value) -> Content {
        Content::new(move || Ok(value.clone()))
    }
}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.read())
    }
}

/// The store for the records of all flows.
pub trait AnyJournal {
    /// Appends an entry and returns only once it is durable.
    ///
    /// # Errors
    /// Returns an error if the entry may not be durable. None of its effects may then be performed.
    fn append(&mut self, entry: JournalEntry) -> io::Result<()>;

    /// Returns false if the records will never be replayed. They are then stored without their
    /// inputs, which a resumed machine does not need.
    fn keeps_inputs(&self) -> bool {
        true
    }
}

/// Adapts the shared journal to the record type of one flow.
struct Typed<'a>(&'a mut dyn AnyJournal);

impl<F: FollowsSituation> Journal<F> for Typed<'_> {
    fn append(&mut self, record: Record<F>, input: Input<F>) -> io::Result<()> {
        let input = self.0.keeps_inputs().then_some(input);
        let (seq, visit, cause) = (record.seq, record.visit, record.cause.clone());
        let (from, to) = (record.from.clone(), record.to.clone());
        let value = Content::new(move || {
            let mut value = serde_json::to_value(&record)?;
            if let Some(input) = &input {
                value["input"] = serde_json::to_value(input)?;
            }
            Ok(value)
        });
        self.0.append(JournalEntry { flow: F::ID, seq, visit, from, to, cause, value })
    }
}

/// The effects of a persisted step, or `None` if the input caused no step.
pub type Written = io::Result<Option<Vec<AnyEffect>>>;

pub trait AnyMachine {
    fn flow(&self) -> &'static str;
    fn state(&self) -> &'static str;
    fn visit(&self) -> u64;
    fn is_working(&self) -> bool;
    fn is_ended(&self) -> bool;
    /// Returns true if the flow ended in a failure state.
    fn has_failed(&self) -> bool;
    /// See [`Machine::waiting_for`].
    fn waiting_for(&self) -> String;
    /// Returns the flow's knowledge as JSON, for operators.
    fn knowledge(&self) -> Value;
    /// Returns the machine for downcasting by callers that know the flow's type.
    fn as_any(&self) -> &dyn Any;
    /// Like [`AnyMachine::as_any`], for callers that pass an event of that flow.
    fn as_any_mut(&mut self) -> &mut dyn Any;
    /// See [`super::Flow::problem`].
    fn problem(&self) -> Option<&str>;
    /// See [`super::Flow::fault_found`].
    fn fault_found(&self, from: &str) -> Option<&'static str>;
    /// See [`super::Flow::report_of_failure`].
    fn report_of_failure(&self, error: Option<&str>) -> Option<Report>;
    /// See [`super::Flow::shortest_delay`]. `index` is the place of the delay in the chart's table.
    fn shortest_delay(&self, index: usize) -> Option<Millis>;
    /// Returns the name of the delay at this index of the chart's table.
    fn delay_name(&self, index: usize) -> Option<&'static str>;
    /// Handles the result of the machine's operation or delay.
    ///
    /// # Errors
    /// Returns an error if the journal cannot be written.
    fn answer(&mut self, answer: Answer, journal: &mut dyn AnyJournal) -> Written;
    /// Handles an occurrence, which the flow converts to at most one event.
    ///
    /// # Errors
    /// Returns an error if the journal cannot be written.
    fn occurred(&mut self, what: Occurrence<'_>, journal: &mut dyn AnyJournal) -> Written;
}

impl<F: FollowsSituation> AnyMachine for Machine<F> {
    fn flow(&self) -> &'static str {
        F::ID
    }

    fn state(&self) -> &'static str {
        Machine::state(self).text()
    }

    fn visit(&self) -> u64 {
        Machine::visit(self)
    }

    fn is_working(&self) -> bool {
        Machine::is_working(self)
    }

    fn is_ended(&self) -> bool {
        Machine::is_ended(self)
    }

    fn has_failed(&self) -> bool {
        self.row().is_failure
    }

    fn waiting_for(&self) -> String {
        Machine::waiting_for(self)
    }

    fn knowledge(&self) -> Value {
        serde_json::to_value(Machine::knowledge(self)).unwrap_or_default()
    }

    fn as_any(&self) -> &dyn Any {
        self
    }

    fn as_any_mut(&mut self) -> &mut dyn Any {
        self
    }

    fn problem(&self) -> Option<&str> {
        Machine::knowledge(self).problem()
    }

    fn fault_found(&self, from: &str) -> Option<&'static str> {
        F::fault_found(Name::from_text(from)?, Machine::state(self))
    }

    fn report_of_failure(&self, error: Option<&str>) -> Option<Report> {
        Machine::knowledge(self).report_of_failure(error)
    }

    fn shortest_delay(&self, index: usize) -> Option<Millis> {
        F::shortest_delay(super::Delay::<F>::ALL.get(index)?.0)
    }

    fn delay_name(&self, index: usize) -> Option<&'static str> {
        super::Delay::<F>::ALL.get(index).map(|(_, name)| *name)
    }

    fn answer(&mut self, answer: Answer, journal: &mut dyn AnyJournal) -> Written {
        let input = match answer {
            Answer::Done { visit, report } => Input::Done { visit, report },
            Answer::Failed { visit, problem } => Input::Failed { visit, problem },
            Answer::Elapsed { visit, delay } => match super::Delay::<F>::ALL.get(delay) {
                Some(&(delay, _)) => Input::Elapsed { visit, delay },
                // The timer belongs to the flow that this one has replaced.
                None => return Ok(None),
            },
        };
        handle_and_persist(self, input, journal)
    }

    fn occurred(&mut self, what: Occurrence<'_>, journal: &mut dyn AnyJournal) -> Written {
        match Machine::knowledge(self).event_of(what) {
            Some(event) => handle_and_persist(self, Input::Event(event), journal),
            None => Ok(None),
        }
    }
}

/// Passes an event to a machine of the flow `F`. A machine of another flow ignores it.
pub(crate) fn deliver<F: FollowsSituation>(
    machine: &mut dyn AnyMachine,
    event: F::Event,
    journal: &mut dyn AnyJournal,
) -> Written {
    match machine.as_any_mut().downcast_mut::<Machine<F>>() {
        Some(machine) => handle_and_persist(machine, Input::Event(event), journal),
        None => Ok(None),
    }
}

fn handle_and_persist<F: FollowsSituation>(
    machine: &mut Machine<F>,
    input: Input<F>,
    journal: &mut dyn AnyJournal,
) -> Written {
    match machine.handle(input) {
        Some(step) => Ok(Some(untyped(step.persist(&mut Typed(journal))?))),
        None => Ok(None),
    }
}

fn untyped<F: FollowsSituation>(effects: Vec<Effect<F>>) -> Vec<AnyEffect> {
    let erase = |effect: Effect<F>| match effect {
        Effect::Cancel => AnyEffect::Cancel,
        Effect::Begin { visit, operation } => AnyEffect::Begin { visit, operation },
        Effect::Wake { visit, delay, after } => {
            AnyEffect::Wake { visit, delay: delay.index(), after }
        }
        Effect::End(state) => AnyEffect::End { state: state.text() },
    };
    effects.into_iter().map(erase).collect()
}

/// Starts a machine with the given knowledge and writes its first record.
///
/// # Errors
/// Returns an error if the journal cannot be written.
pub fn start<F: FollowsSituation>(
    knowledge: F,
    journal: &mut dyn AnyJournal,
) -> io::Result<(Box<dyn AnyMachine>, Vec<AnyEffect>)> {
    start_at(knowledge, 1, journal)
}

/// Starts a machine that has no operations or delays, and writes its first record.
pub(crate) fn start_typed<F: FollowsSituation>(
    knowledge: F,
    journal: &mut dyn AnyJournal,
) -> io::Result<Machine<F>> {
    let (machine, step) = Machine::start(knowledge);
    step.persist(&mut Typed(journal)).map(|_| machine)
}

/// Like [`start`], but counts the visits from `visit`, so that the machine drops the results that
/// its predecessor in the same driver has requested.
pub(super) fn start_at<F: FollowsSituation>(
    knowledge: F,
    visit: u64,
    journal: &mut dyn AnyJournal,
) -> io::Result<(Box<dyn AnyMachine>, Vec<AnyEffect>)> {
    let (machine, step) = Machine::start_at(knowledge, visit);
    let effects = untyped(step.persist(&mut Typed(journal))?);
    Ok((Box::new(machine), effects))
}

/// Resumes the machine that a record describes. Returns `None` if the current flow and chart do not
/// recognize the record or its state.
pub fn resume<F: FollowsSituation>(record: Value) -> Option<(Box<dyn AnyMachine>, Vec<AnyEffect>)> {
    let record = Record::<F>::deserialize(&record).ok()?;
    record.state()?;
    let (machine, effects) = Machine::resume(record);
    Some((Box::new(machine), untyped(effects)))
}
