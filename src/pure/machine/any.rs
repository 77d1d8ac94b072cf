//! A machine of any flow behind one face: inputs, effects and records without the flow's types.
//!
//! The drivers of several flows (the actors, the simulator) hold machines of different types; the
//! differences between the types end here. Invariant, as in [`super`]: effects come only out of a
//! record that the journal took.
use std::any::Any;
use std::fmt;
use std::io;
use std::rc::Rc;

use serde_json::Value;

use super::{Effect, FollowsSituation, Input, Journal, Machine, Record};
use crate::chart::{Name, Names};
use crate::cluster::Millis;
use crate::node::situation::Situation;
use crate::operation::{Operation, Report};
use crate::problem::Problem;

/// The result of the work or the delay that a machine ordered under a visit.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The work ended well.
    Done {
        /// The visit that ordered it.
        visit: u64,
        /// Its result.
        report: Report,
    },
    /// The work failed.
    Failed {
        /// The visit that ordered it.
        visit: u64,
        /// The reason, in words.
        problem: Problem,
    },
    /// A delay is over.
    Elapsed {
        /// The visit that ordered it.
        visit: u64,
        /// Index of the delay in the chart's table.
        delay: usize,
    },
}

impl Answer {
    /// The answer of work that ended so.
    pub fn of(visit: u64, result: Result<Report, Problem>) -> Answer {
        match result {
            Ok(report) => Answer::Done { visit, report },
            Err(problem) => Answer::Failed { visit, problem },
        }
    }

    /// The visit that it answers to.
    pub fn visit(&self) -> u64 {
        let (Answer::Done { visit, .. }
        | Answer::Failed { visit, .. }
        | Answer::Elapsed { visit, .. }) = self;
        *visit
    }
}

/// An occurrence on the node that every running flow is informed of.
#[derive(Clone, Copy, Debug)]
pub enum Occurrence<'a> {
    /// The situation, repeated in every cycle.
    Situation(&'a Situation),
    /// The postmaster ended.
    PostgresDied,
}

/// An effect without the flow's types; see [`Effect`].
#[derive(Clone, Debug, PartialEq)]
pub enum AnyEffect {
    /// See [`Effect::Cancel`].
    Cancel,
    /// See [`Effect::Begin`].
    Begin { visit: u64, operation: Box<Operation> },
    /// See [`Effect::Wake`]; `delay` is an index of the chart's table, `after` is in ms.
    Wake { visit: u64, delay: usize, after: Millis },
    /// See [`Effect::End`]; `state` is the name of the final state.
    End { state: &'static str },
}

/// A record on its way to the disk.
#[derive(Clone, Debug)]
pub struct JournalEntry {
    /// Id of the flow's chart.
    pub flow: &'static str,
    /// Number of the record, counted from 1 for each machine.
    pub seq: u64,
    /// Number of the arrival, counted from 1 for each machine.
    pub visit: u64,
    /// Name of the state before; `None` in a machine's first record.
    pub from: Option<String>,
    /// Name of the state after.
    pub to: String,
    /// The cause, in a few words.
    pub cause: String,
    /// The record itself, with the input that led to it under `input`.
    pub value: Content,
}

/// A record as JSON, which is made when it is read: most of those on a simulated disk never are.
#[derive(Clone)]
pub struct Content(Rc<dyn Fn() -> serde_json::Result<Value>>);

impl Content {
    /// The content that this makes, the same each time.
    pub fn new(make: impl Fn() -> serde_json::Result<Value> + 'static) -> Content {
        Content(Rc::new(make))
    }

    /// # Errors
    /// The record is no plain data.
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

/// The store for records of all flows.
pub trait AnyJournal {
    /// Returns only when the entry survives a power cut.
    ///
    /// # Errors
    /// It may not be durable: nothing that follows from it may be done.
    fn append(&mut self, entry: JournalEntry) -> io::Result<()>;

    /// False where nobody will walk the records again: then they come without their inputs, which a resumed
    /// machine does not need.
    fn keeps_inputs(&self) -> bool {
        true
    }
}

/// One flow's view of a journal for all.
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

/// The effects of a step whose record is written; `None` where nothing followed from the input.
pub type Written = io::Result<Option<Vec<AnyEffect>>>;

/// A machine of any flow.
pub trait AnyMachine {
    fn flow(&self) -> &'static str;
    fn state(&self) -> &'static str;
    fn visit(&self) -> u64;
    fn is_working(&self) -> bool;
    fn is_ended(&self) -> bool;
    /// It ended in a state that is a failure.
    fn has_failed(&self) -> bool;
    /// See [`Machine::waiting_for`].
    fn waiting_for(&self) -> String;
    /// The flow's knowledge as JSON, for operators.
    fn knowledge(&self) -> Value;
    /// The machine itself, for callers that know the flow's type.
    fn as_any(&self) -> &dyn Any;
    /// See [`super::Flow::problem`].
    fn problem(&self) -> Option<&str>;
    /// Takes the result of its own work or delay.
    ///
    /// # Errors
    /// The journal's.
    fn answer(&mut self, answer: Answer, journal: &mut dyn AnyJournal) -> Written;
    /// Takes an occurrence; a flow makes one event of it, or none.
    ///
    /// # Errors
    /// The journal's.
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
        F::Names::CHART.states[Machine::state(self).index()].is_failure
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

    fn problem(&self) -> Option<&str> {
        Machine::knowledge(self).problem()
    }

    fn answer(&mut self, answer: Answer, journal: &mut dyn AnyJournal) -> Written {
        let input = match answer {
            Answer::Done { visit, report } => Input::Done { visit, report },
            Answer::Failed { visit, problem } => Input::Failed { visit, problem },
            Answer::Elapsed { visit, delay } => Input::Elapsed { visit, delay: Name::at(delay) },
        };
        handled(self, input, journal)
    }

    fn occurred(&mut self, what: Occurrence<'_>, journal: &mut dyn AnyJournal) -> Written {
        match Machine::knowledge(self).event_of(what) {
            Some(event) => handled(self, Input::Event(event), journal),
            None => Ok(None),
        }
    }
}

fn handled<F: FollowsSituation>(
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
    let one = |effect: Effect<F>| match effect {
        Effect::Cancel => AnyEffect::Cancel,
        Effect::Begin { visit, operation } => AnyEffect::Begin { visit, operation },
        Effect::Wake { visit, delay, after } => {
            AnyEffect::Wake { visit, delay: delay.index(), after }
        }
        Effect::End(state) => AnyEffect::End { state: state.text() },
    };
    effects.into_iter().map(one).collect()
}

/// A new machine with this knowledge, its first record written.
///
/// # Errors
/// The journal's.
pub fn start<F: FollowsSituation>(
    knowledge: F,
    journal: &mut dyn AnyJournal,
) -> io::Result<(Box<dyn AnyMachine>, Vec<AnyEffect>)> {
    let (machine, step) = Machine::start(knowledge);
    let effects = untyped(step.persist(&mut Typed(journal))?);
    Ok((Box::new(machine), effects))
}

/// The machine that a record describes; `None` where today's flow and chart do not know its state.
pub fn resume<F: FollowsSituation>(record: Value) -> Option<(Box<dyn AnyMachine>, Vec<AnyEffect>)> {
    let record: Record<F> = serde_json::from_value(record).ok()?;
    record.state()?;
    let (machine, effects) = Machine::resume(record);
    Some((Box::new(machine), untyped(effects)))
}
