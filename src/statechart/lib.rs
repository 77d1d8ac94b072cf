//! Statecharts in general: the compiled table and its vocabulary; knows no flow.
//!
//! A chart is read from JSON by [`source`], walked by [`step`], drawn by [`draw`]. The same
//! [`Chart`] serves a chart compiled into the binary (`statecharts/build.rs` writes it out as a
//! `static`) and one read from a file at run time, so the walker can be tried on random charts.
//! `statecharts/build.rs` includes this directory by path: nothing here may use the rest of Surus.
//!
//! Invariant: a `Chart` that came from [`Chart::parse`] has no hole: every target exists, work has
//! an end, decisions have an answer. Absent on purpose: parallel regions (one machine per flow),
//! history (the journal), entry and exit actions (work belongs to states).
pub mod draw;
pub mod source;
pub mod step;

use std::borrow::Cow;
use std::fmt::{Debug, Display};
use std::hash::Hash;

use serde::Serialize;
use serde::de::DeserializeOwned;

pub use source::Fault;

/// Text that is part of the binary or was read from a file.
pub type Text = Cow<'static, str>;

/// A sequence that is part of the binary or was read from a file.
pub type Rows<T> = Cow<'static, [T]>;

/// One statechart as tables. States, events and so on are known by their index in these tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chart {
    /// The chart's name, and its flow's: `replica_build`.
    pub id: Text,
    /// One sentence about the flow; may be empty.
    pub description: Text,
    /// Changes whenever the chart does, descriptions included; its layout in the file and its
    /// `meta` do not count. Written into every record.
    pub fingerprint: u64,
    /// Index of the state entered first; it may be a compound state.
    pub initial: usize,
    /// In document order, parents before their children.
    pub states: Rows<StateRow>,
    /// In document order within one state.
    pub edges: Rows<Edge>,
    /// Names of the events.
    pub events: Rows<Text>,
    /// Names of the guards.
    pub guards: Rows<Text>,
    /// Names of the actions.
    pub actions: Rows<Text>,
    /// Names of the activities, the work of states.
    pub activities: Rows<Text>,
    /// Names of the delays.
    pub delays: Rows<Text>,
    /// A sentence for every name of the five rows above; see [`Chart::vocabulary_faults`].
    pub vocabulary: Rows<(Text, Text)>,
}

/// One state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateRow {
    /// Unique in the chart.
    pub name: Text,
    /// One sentence about the state; may be empty.
    pub description: Text,
    /// Index of the state around this one; `None`: it is at the top.
    pub parent: Option<usize>,
    /// Index of the child entered first; `None` unless this is a compound state.
    pub initial: Option<usize>,
    /// The flow ends here.
    pub is_final: bool,
    /// A final state that is tagged `failure`.
    pub is_failure: bool,
    /// Index of the work that runs in this state; `None`: it rests.
    pub activity: Option<usize>,
}

/// One edge. Without a target it changes knowledge only, and the state's work goes on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edge {
    /// Index of the state that it leaves.
    pub source: usize,
    /// The trigger that it is for.
    pub trigger: Trigger,
    /// Index of its condition; `None`: it is always allowed.
    pub guard: Option<usize>,
    /// Index of the state that it leads to; `None`: the machine stays.
    pub target: Option<usize>,
    /// Indices of its actions, in their order.
    pub actions: Rows<usize>,
    /// One sentence about the edge; `None`: the names say it all.
    pub description: Option<Text>,
}

/// The trigger of an edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trigger {
    /// The event of this index.
    Event(usize),
    /// The state's work ended well.
    Done,
    /// The state's work failed.
    Error,
    /// The delay of this index is over; it began on arrival.
    After(usize),
    /// At once: the state is a decision.
    Always,
}

impl Chart {
    /// Reads a chart from its JSON; every reason to refuse it comes back at once.
    ///
    /// # Errors
    /// All faults found, each a sentence that names the state it is about.
    pub fn parse(json: &str) -> Result<Chart, Vec<Fault>> {
        source::parse(json)
    }

    /// Reads a chart in the format of Surus 0.1.0, which has no `tags`. A final state is a failure
    /// if it is named `failed`. Returns `None` if the chart has tags or is not sound.
    #[doc(hidden)]
    pub fn parse_untagged(json: &str) -> Option<Chart> {
        source::parse_untagged(json)
    }

    /// The index of the state of this name.
    pub fn state(&self, name: &str) -> Option<usize> {
        self.states.iter().position(|row| row.name == name)
    }

    /// The edges that leave this state itself (not those of the states around it).
    pub fn edges_of(&self, state: usize) -> impl Iterator<Item = &Edge> {
        self.edges.iter().filter(move |edge| edge.source == state)
    }

    /// The state and all states around it, the innermost first.
    pub fn ancestry(&self, state: usize) -> impl Iterator<Item = usize> + '_ {
        std::iter::successors(Some(state), |&at| self.states[at].parent)
    }

    /// The state in which an entry into this one ends: its first child, and so on down.
    pub fn leaf(&self, state: usize) -> usize {
        std::iter::successors(Some(state), |&at| self.states[at].initial).last().unwrap_or(state)
    }

    /// The delays that run in this state; those of surrounding states do not exist.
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

    /// The events that could move a machine in this state, those of surrounding states included.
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

    /// The meaning of this name of an event, a guard, an action, an activity or a delay.
    pub fn sentence(&self, name: &str) -> Option<&str> {
        self.vocabulary.iter().find(|(known, _)| known == name).map(|(_, sentence)| &**sentence)
    }

    /// Names without a sentence and sentences without a name. The charts of the binary have none:
    /// their build fails on the first.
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
            format!("the {kind} `{name}` has no sentence in `meta.vocabulary`: say what it means")
        });
        let unused =
            self.vocabulary.iter().filter(|(word, _)| names().all(|(_, name)| name != word));
        let unused = unused.map(|(word, _)| {
            format!("`meta.vocabulary` explains `{word}`, which the chart does not use: remove it")
        });
        missing.chain(unused).map(|problem| Fault { state: None, problem }).collect()
    }

    /// The trigger in words: `leader_lost`, `done`, `error`, `after copy_timeout`.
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

/// A name of a chart's vocabulary, as the enums that `statecharts/build.rs` writes have it.
pub trait Name:
    Copy + Debug + Display + Eq + Ord + Hash + Serialize + DeserializeOwned + Send + Sync + 'static
{
    /// Every name with its text, in the chart's order.
    const ALL: &'static [(Self, &'static str)];

    /// The index in the chart's table.
    fn index(self) -> usize {
        Self::ALL.iter().position(|&(name, _)| name == self).expect("ALL lists every name")
    }

    /// The name as the chart writes it.
    fn text(self) -> &'static str {
        Self::ALL[self.index()].1
    }

    /// The name at this index of the chart's table.
    ///
    /// # Panics
    /// When the chart has no such index: the table and the enums come from one file.
    fn at(index: usize) -> Self {
        Self::ALL[index].0
    }

    /// The name written like this, if the chart has it.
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
    /// The table the names point into.
    const CHART: &'static Chart;
}

/// The meaning of a chart's guards and actions to a flow's value.
pub trait Implementation<N: Names, I> {
    /// Is the condition true, given the flow's knowledge and this input?
    fn allows(&self, guard: N::Guard, input: &I) -> bool;

    /// Changes the flow's knowledge, and nothing else.
    fn apply(&mut self, action: N::Action, input: &I);
}
