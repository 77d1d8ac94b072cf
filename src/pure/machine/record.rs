//! One transition as a record, and the only way from a record to its effects: the journal.
use std::io;

use serde::{Deserialize, Serialize};

use super::{Delay, Flow, Input, State};
use crate::chart::{Name, Names, Trigger};
use crate::cluster::Millis;
use crate::operation::Operation;

/// One transition as a fact: enough to resume from, and to explain it to an operator.
///
/// States are text, so that a record of an older binary can still be read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "F: Flow")]
pub struct Record<F> {
    /// Number of this record, counted from 1 for each machine.
    pub seq: u64,
    /// Number of the arrival, counted from 1; the state's work runs under this number.
    pub visit: u64,
    /// Name of the state before; `None` in the first record.
    pub from: Option<String>,
    /// Name of the state after; the same one on an edge without target.
    pub to: String,
    /// The cause, in a few words: `situation_changed`, `done run_method`, `failed run_method: …`,
    /// `after copy_timeout`.
    pub cause: String,
    /// The flow's knowledge after the transition.
    pub knowledge: F,
    /// The fingerprint of the chart that was walked, in hexadecimal.
    pub chart: String,
}

impl<F: Flow> Record<F> {
    /// The state it leads to, if the chart still has it and a machine can rest in it.
    pub fn state(&self) -> Option<State<F>> {
        let chart = F::Names::CHART;
        State::<F>::from_text(&self.to).filter(|state| {
            let place = state.index();
            let decides = chart.edges_of(place).any(|edge| edge.trigger == Trigger::Always);
            chart.states[place].initial.is_none() && !decides
        })
    }

    /// The transition in words: `waiting → copying, because topology_changed`.
    pub fn sentence(&self) -> String {
        let from = self.from.as_deref().unwrap_or("nowhere");
        format!("{from} → {}, because {}", self.to, self.cause)
    }
}

/// The store of a flow's records. `append` returns only when the record survives a power cut.
pub trait Journal<F: Flow> {
    /// Writes one record down, with the input that led to it.
    ///
    /// # Errors
    /// The record may not be durable: the caller must not act, and fences itself.
    fn append(&mut self, record: Record<F>, input: Input<F>) -> io::Result<()>;
}

/// The effects of a step, which a driver carries out in order after the record is durable.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect<F: Flow> {
    /// End the work and the delays of the state that was left.
    Cancel,
    /// Begin this operation, and report its result under this visit.
    Begin { visit: u64, operation: Box<Operation> },
    /// Report when this time (in ms) has passed.
    Wake { visit: u64, delay: Delay<F>, after: Millis },
    /// The flow ended in this final state; nothing moves it any more.
    End(State<F>),
}

/// The outcome of a transition: a record to write, and effects that are to be had only by writing
/// it.
#[derive(Debug)]
#[must_use = "a step that is not persisted did not happen"]
pub struct Step<F: Flow> {
    /// The record, not written yet.
    pub record: Record<F>,
    pub(super) input: Input<F>,
    pub(super) effects: Vec<Effect<F>>,
}

impl<F: Flow> Step<F> {
    /// Writes the record down and hands out the effects, in that order and no other.
    ///
    /// # Errors
    /// Those of the journal; then there are no effects.
    pub fn persist(self, journal: &mut impl Journal<F>) -> io::Result<Vec<Effect<F>>> {
        journal.append(self.record, self.input)?;
        Ok(self.effects)
    }
}
