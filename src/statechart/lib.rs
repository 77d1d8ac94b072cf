//! Generic statecharts: the compiled tables and their vocabulary. This module knows nothing about
//! specific flows.
//!
//! A chart is parsed from JSON by [`source`], executed by [`step`] and rendered by [`draw`]. The
//! same [`Chart`] type represents a chart that is compiled into the binary (`statecharts/build.rs`
//! emits it as a `static`) and one that is read from a file at run time, so the interpreter can be
//! tested on random charts. `statecharts/build.rs` includes this directory by path, so nothing here
//! may use the rest of Surus.
//!
//! Invariant: a `Chart` returned by [`Chart::parse`] is complete. Every target exists, the
//! completion of every activity is handled, and every decision has an outcome. Deliberately
//! unsupported are parallel regions (each flow has one machine), history states (the journal serves
//! that purpose), and entry and exit actions (activities belong to states).
pub mod draw;
pub mod source;
pub mod step;

use std::borrow::Cow;
use std::fmt::{Debug, Display};
use std::hash::Hash;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use source::Fault;

/// Text that is compiled into the binary or was read from a file.
pub type Text = Cow<'static, str>;

/// A sequence that is compiled into the binary or was read from a file.
pub type Rows<T> = Cow<'static, [T]>;

/// A statechart as tables. States, events and so on are identified by their index in these tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chart {
    /// The name of the chart and of its flow, such as `replica_build`.
    pub id: Text,
    /// A one-sentence description of the flow. May be empty.
    pub description: Text,
    /// A hash that changes whenever the chart or its descriptions change. It ignores the file's
    /// layout and `meta`. It is written into every record.
    pub fingerprint: u64,
    /// Index of the initial state, which may be a compound state.
    pub initial: usize,
    /// The states in document order, with parents before their children.
    pub states: Rows<StateRow>,
    /// The transitions, in document order within each state.
    pub edges: Rows<Edge>,
    /// Names of the events.
    pub events: Rows<Text>,
    /// Names of the guards.
    pub guards: Rows<Text>,
    /// Names of the actions.
    pub actions: Rows<Text>,
    /// Names of the activities that states run.
    pub activities: Rows<Text>,
    /// Names of the delays.
    pub delays: Rows<Text>,
    /// A description of every name in the five tables above. See [`Chart::vocabulary_faults`].
    pub vocabulary: Rows<(Text, Text)>,
}

/// One state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateRow {
    /// The state's name, which is unique in the chart.
    pub name: Text,
    /// A one-sentence description of the state. May be empty.
    pub description: Text,
    /// Index of the parent state, or `None` for a top-level state.
    pub parent: Option<usize>,
    /// Index of the initial child, or `None` unless this is a compound state.
    pub initial: Option<usize>,
    /// Whether the flow finishes in this state.
    pub is_final: bool,
    /// Whether this is a final state that is tagged `failure`.
    pub is_failure: bool,
    /// Index of the activity that runs in this state, or `None` if the state is idle.
    pub activity: Option<usize>,
}

/// A transition. Without a target it only updates knowledge, and the state's activity continues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edge {
    /// Index of the source state.
    pub source: usize,
    /// The trigger that fires the transition.
    pub trigger: Trigger,
    /// Index of the guard, or `None` if the transition is unconditional.
    pub guard: Option<usize>,
    /// Index of the target state, or `None` if the machine stays in its state.
    pub target: Option<usize>,
    /// Indices of the actions, in execution order.
    pub actions: Rows<usize>,
    /// A one-sentence description of the transition, or `None` if the names are self-explanatory.
    pub description: Option<Text>,
}

/// The trigger of a transition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trigger {
    /// The event with this index.
    Event(usize),
    /// The state's activity succeeded.
    Done,
    /// The state's activity failed.
    Error,
    /// The delay with this index has elapsed since the state was entered.
    After(usize),
    /// Fires immediately. The state is a decision.
    Always,
}

impl Chart {
    /// Parses a chart from JSON.
    ///
    /// # Errors
    /// Returns all validation errors together. Each names the state that it concerns.
    pub fn parse(json: &str) -> Result<Chart, Vec<Fault>> {
        source::parse(json)
    }

    /// Parses a chart in the format of Surus 0.1.0, which has no `tags`. A final state is a failure
    /// if it is named `failed`. Returns `None` if the chart has tags or is invalid.
    #[doc(hidden)]
    pub fn parse_untagged(json: &str) -> Option<Chart> {
        source::parse_untagged(json)
    }

    /// Returns the index of the state with this name.
    pub fn state(&self, name: &str) -> Option<usize> {
        self.states.iter().position(|row| row.name == name)
    }

    /// Returns the transitions defined on this state itself, excluding those of its ancestors.
    pub fn edges_of(&self, state: usize) -> impl Iterator<Item = &Edge> {
        self.edges.iter().filter(move |edge| edge.source == state)
    }

    /// Returns the state and all its ancestors, innermost first.
    pub fn ancestry(&self, state: usize) -> impl Iterator<Item = usize> + '_ {
        std::iter::successors(Some(state), |&at| self.states[at].parent)
    }

    /// Returns the leaf state that is reached by entering this state and following the initial
    /// children.
    pub fn leaf(&self, state: usize) -> usize {
        std::iter::successors(Some(state), |&at| self.states[at].initial).last().unwrap_or(state)
    }

    /// Returns the delays that run in this state. Ancestor states have no delays.
    pub fn delays_of(&self, state: usize) -> impl Iterator<Item = usize> + '_ {
        let mut seen = Vec::new();
        self.edges_of(state).filter_map(move |edge| match edge.trigger {
            Trigger::After(delay) if !seen.contains(&delay) => {
                seen.push(delay);
                Some(delay)
            }
            _ => None,
        })
    }

    /// Returns the events that this state or its ancestors handle.
    pub fn events_of(&self, state: usize) -> Vec<usize> {
        let mut events = Vec::new();
        for edge in self.ancestry(state).flat_map(|at| self.edges_of(at)) {
            if let Trigger::Event(event) = edge.trigger
                && !events.contains(&event)
            {
                events.push(event);
            }
        }
        events
    }

    /// Returns the description of an event, guard, action, activity or delay.
    pub fn sentence(&self, name: &str) -> Option<&str> {
        self.vocabulary.iter().find(|(known, _)| known == name).map(|(_, sentence)| &**sentence)
    }

    /// Returns an error for each name without a description and each description of an unused name.
    /// Built-in charts have none, because any such error fails the build.
    pub fn vocabulary_faults(&self) -> Vec<Fault> {
        let kinds = [
            ("event", &self.events),
            ("guard", &self.guards),
            ("action", &self.actions),
            ("activity", &self.activities),
            ("delay", &self.delays),
        ];
        let names = || kinds.iter().flat_map(|(kind, names)| names.iter().map(move |n| (kind, n)));
        let missing = names().filter(|(_, name)| {
            self.sentence(name).is_none_or(|sentence| sentence.trim().is_empty())
        });
        let missing = missing.map(|(kind, name)| {
            format!("the {kind} `{name}` has no description in `meta.vocabulary`; add one")
        });
        let unused =
            self.vocabulary.iter().filter(|(word, _)| names().all(|(_, name)| name != word));
        let unused = unused.map(|(word, _)| {
            format!("`meta.vocabulary` describes `{word}`, which the chart does not use; remove it")
        });
        missing.chain(unused).map(|problem| Fault { state: None, problem }).collect()
    }

    /// Formats a trigger, for example as `leader_lost`, `done`, `error` or `after copy_timeout`.
    pub fn trigger_text(&self, trigger: Trigger) -> String {
        match trigger {
            Trigger::Event(event) => self.events[event].to_string(),
            Trigger::Done => "done".to_owned(),
            Trigger::Error => "error".to_owned(),
            Trigger::After(delay) => format!("after {}", self.delays[delay]),
            Trigger::Always => String::new(),
        }
    }
}

/// A name in a chart's vocabulary. The enums that `statecharts/build.rs` generates implement this
/// trait.
pub trait Name:
    Copy + Debug + Display + Eq + Ord + Hash + Serialize + DeserializeOwned + Send + Sync + 'static
{
    /// Every name with its text, in the chart's order.
    const ALL: &'static [(Self, &'static str)];

    /// Returns the index in the chart's table.
    fn index(self) -> usize {
        Self::ALL.iter().position(|&(name, _)| name == self).expect("ALL lists every name")
    }

    /// Returns the name as it is written in the chart.
    fn text(self) -> &'static str {
        Self::ALL[self.index()].1
    }

    /// Returns the name at this index of the chart's table.
    ///
    /// # Panics
    /// Panics if the index is out of range. The table and the enums are generated from the same
    /// file, so they always agree.
    fn at(index: usize) -> Self {
        Self::ALL[index].0
    }

    /// Returns the name with this text, if the chart has one.
    fn from_text(text: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, written)| *written == text).map(|&(name, _)| name)
    }
}

/// The vocabulary of one compiled chart.
pub trait Names: Copy + Debug + Send + Sync + 'static {
    type State: Name;
    type EventName: Name;
    type Guard: Name;
    type Action: Name;
    type Activity: Name;
    type Delay: Name;
    /// The chart whose tables the names index.
    const CHART: &'static Chart;
}

/// Implements a chart's guards and actions for a flow.
pub trait Implementation<N: Names, I> {
    /// Evaluates the guard against the flow's knowledge and this input.
    fn allows(&self, guard: N::Guard, input: &I) -> bool;

    /// Performs the action, which may change only the flow's knowledge.
    fn apply(&mut self, action: N::Action, input: &I);
}
