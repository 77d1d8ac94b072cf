//! Defines the journal record of a transition, and [`Step`], which withholds the transition's
//! effects until that record is written.
use std::io;

use serde::{Deserialize, Serialize};

use super::{Delay, Flow, Input, State};
use crate::chart::{Name, Names, Trigger};
use crate::cluster::Millis;
use crate::operation::Operation;

/// A persisted transition, with enough detail to resume the flow and to explain it to an operator.
///
/// States are stored as text, so that a record written by an older binary can still be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "F: Flow")]
pub struct Record<F> {
    /// The sequence number of this record, starting at 1 for each machine.
    pub seq: u64,
    /// The visit number, starting at 1. The state's operation runs under this number.
    pub visit: u64,
    /// The name of the source state, or `None` in the first record.
    pub from: Option<String>,
    /// The name of the target state. It equals the source state for a transition without a target.
    pub to: String,
    /// A short description of the cause: `situation_changed`, `done run_method`, `failed
    /// run_method: …` or `after copy_timeout`.
    pub cause: String,
    /// The flow's knowledge after the transition.
    pub knowledge: F,
    /// The fingerprint of the chart that produced the record, in hexadecimal.
    pub chart: String,
}

impl<F: Flow> Record<F> {
    /// Returns the target state, if the chart still has it and a machine can remain in it.
    pub fn state(&self) -> Option<State<F>> {
        let chart = F::Names::CHART;
        State::<F>::from_text(&self.to).filter(|state| {
            let index = state.index();
            let is_transient = chart.edges_of(index).any(|edge| edge.trigger == Trigger::Always);
            chart.states[index].initial.is_none() && !is_transient
        })
    }

    /// Formats the transition, for example `waiting → copying, because topology_changed`.
    pub fn describe(&self) -> String {
        let from = self.from.as_deref().unwrap_or("nowhere");
        format!("{from} → {}, because {}", self.to, self.cause)
    }
}

/// The store for a flow's records. `append` returns only once the record is durable.
pub trait Journal<F: Flow> {
    /// Appends one record, with the input that caused it.
    ///
    /// # Errors
    /// Returns an error if the record may not be durable. The caller must then not act, and must
    /// fence itself.
    fn append(&mut self, record: Record<F>, input: Input<F>) -> io::Result<()>;
}

/// An effect of a step. A driver performs the effects in order after the record is durable.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect<F: Flow> {
    /// Cancels the operation and the delays of the state that was left.
    Cancel,
    /// Starts this operation. Its result must be reported under this visit.
    Begin { visit: u64, operation: Box<Operation> },
    /// Starts a timer that reports after this many milliseconds.
    Wake { visit: u64, delay: Delay<F>, after: Millis },
    /// The flow has reached this final state and makes no further transitions.
    End(State<F>),
}

/// A transition's result: a record to write, and effects that can be obtained only by writing it.
#[derive(Debug)]
#[must_use = "a step has no effect unless it is persisted"]
pub struct Step<F: Flow> {
    /// The record, which has not been written yet.
    pub record: Record<F>,
    pub(super) input: Input<F>,
    pub(super) effects: Vec<Effect<F>>,
}

impl<F: Flow> Step<F> {
    /// Writes the record, and only then returns the effects.
    ///
    /// # Errors
    /// Returns the journal's error, in which case the effects are discarded.
    pub fn persist(self, journal: &mut impl Journal<F>) -> io::Result<Vec<Effect<F>>> {
        journal.append(self.record, self.input)?;
        Ok(self.effects)
    }
}
