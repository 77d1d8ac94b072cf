//! Loads, validates, steps and draws statecharts that are written in a subset of XState v5 JSON.
//!
//! The crate performs no I/O and keeps no state. The caller stores the current state, evaluates
//! guards, performs actions, and runs the activity and the timers of each state. The crate is also
//! available as `surus::statechart`, and its API follows semantic versioning.
//!
//! | Task | API |
//! |---|---|
//! | Load and validate | [`Chart::parse`], [`Chart::vocabulary_faults`] |
//! | Step | [`step::enter`], [`step::step`], with an [`Interpreter`](step::Interpreter) |
//! | Draw | [`draw::mermaid`], [`draw::section`], and `draw::svg` with the feature `svg` |
//!
//! # Example
//!
//! This chart retries a failed backup once.
//!
//! ```
//! use surus_statechart::step::{self, Interpreter};
//! use surus_statechart::{Chart, Trigger, draw};
//!
//! const BACKUP: &str = r#"{
//!   "id": "backup",
//!   "description": "Takes a base backup.",
//!   "initial": "copying",
//!   "states": {
//!     "copying": {
//!       "description": "The files are being copied.",
//!       "invoke": {
//!         "src": "copy_files",
//!         "onDone": "copied",
//!         "onError": [
//!           { "guard": "may_retry", "target": "copying", "actions": ["count_retry"] },
//!           { "target": "failed" }
//!         ]
//!       },
//!       "after": { "copy_timeout": "failed" }
//!     },
//!     "copied": { "description": "The backup exists.", "type": "final", "tags": ["success"] },
//!     "failed": { "description": "There is no backup.", "type": "final", "tags": ["failure"] }
//!   }
//! }"#;
//!
//! struct Backup<'a> {
//!     chart: &'a Chart,
//!     retries: u32,
//! }
//!
//! impl Interpreter for Backup<'_> {
//!     fn allows(&mut self, guard: usize) -> bool {
//!         self.chart.guards[guard] == "may_retry" && self.retries < 1
//!     }
//!
//!     fn apply(&mut self, action: usize) {
//!         if self.chart.actions[action] == "count_retry" {
//!             self.retries += 1;
//!         }
//!     }
//! }
//!
//! let chart = Chart::parse(BACKUP).expect("the chart is valid");
//! let mut backup = Backup { chart: &chart, retries: 0 };
//! let start = step::enter(&chart, &mut backup);
//! assert_eq!(chart.states[start.state].name, "copying");
//!
//! // The first failure enters `copying` again, so the caller restarts the activity.
//! let retry = step::step(&chart, start.state, Trigger::Error, &mut backup).expect("a transition");
//! assert!(retry.arrived && retry.state == start.state);
//!
//! let end = step::step(&chart, retry.state, Trigger::Error, &mut backup).expect("a transition");
//! assert!(chart.states[end.state].is_failure);
//!
//! assert!(draw::mermaid(&chart).contains("copying --> copied : done"));
//!
//! // An activity without a timeout is a validation error.
//! let faults = Chart::parse(&BACKUP.replace("after", "on")).expect_err("the chart is invalid");
//! assert_eq!(faults[0].state.as_deref(), Some("copying"));
//! ```
//!
//! # JSON format
//!
//! | Object | Required keys | Optional keys |
//! |---|---|---|
//! | Chart | `id`, `description`, `initial`, `states` | `meta.vocabulary` |
//! | State | `description` | `on`, `after`, `always`, `invoke`, `initial` with `states` |
//! | Final state | `description`, `"type": "final"`, `tags` | |
//! | `invoke` | `src`, `onDone`, `onError` | |
//! | Transition | | `target`, `guard`, `actions`, `description` |
//!
//! - `on` maps events to transitions, and `after` maps delays to transitions. A delay is a name
//!   that ends in `_timeout` or `_delay`; the caller decides how long it is.
//! - `invoke.src` names the *activity* that runs while the state is active.
//! - A state with `always` is a *decision*, which is left immediately.
//! - Transitions are written as a target, an object or a list of these. A target is a sibling
//!   (`copying`), a child (`.copying`) or a full path (`#backup.copying`).
//! - `tags` is either `["success"]` or `["failure"]`.
//! - `meta.vocabulary` maps each event, guard, action, activity and delay to its description.
//! - All names are in snake_case, and state names are unique within a chart.
//!
//! Any other key is an error. In particular, there are no parallel regions, history states, entry
//! actions or exit actions, so the current state alone determines what must be running.
//!
//! # Validation
//!
//! A chart that [`Chart::parse`] returns has these properties:
//!
//! - Every target exists and every state is reachable.
//! - Every state is final or has a transition to another state, possibly through an ancestor.
//! - The success and the failure of an activity, every delay and every decision each have a
//!   transition without a guard.
//! - A state with an activity has an `after`. The exception is an activity named `run_…_flow`,
//!   which runs another chart and relies on the timeouts of that chart.
//! - No transition is shadowed by an earlier one, and decisions form no cycle.
//! - A state with children has no transitions other than `on`, and no activity.
#![deny(missing_docs)]

pub mod draw;
mod index;
pub mod source;
pub mod step;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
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
    /// Returns the validation errors, each with the state that it concerns. The structure of the
    /// chart is checked only after its syntax, names and targets are valid.
    pub fn parse(json: &str) -> Result<Chart, Vec<Fault>> {
        source::parse(json)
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
        let mut seen = BTreeSet::new();
        self.edges_of(state).filter_map(move |edge| match edge.trigger {
            Trigger::After(delay) if seen.insert(delay) => Some(delay),
            _ => None,
        })
    }

    /// Returns the events that this state or its ancestors handle.
    pub fn events_of(&self, state: usize) -> Vec<usize> {
        let (mut events, mut seen) = (Vec::new(), BTreeSet::new());
        for edge in self.ancestry(state).flat_map(|at| self.edges_of(at)) {
            if let Trigger::Event(event) = edge.trigger
                && seen.insert(event)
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

    /// Returns the result of [`Chart::sentence`] for every name.
    fn sentences(&self) -> BTreeMap<&str, &str> {
        let mut all = BTreeMap::new();
        for (name, sentence) in self.vocabulary.iter() {
            all.entry(&**name).or_insert(&**sentence);
        }
        all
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
        let sentences = self.sentences();
        let missing = names().filter(|&(_, name)| {
            sentences.get(&**name).is_none_or(|sentence| sentence.trim().is_empty())
        });
        let missing = missing.map(|(kind, name)| {
            format!("the {kind} `{name}` has no description in `meta.vocabulary`; add one")
        });
        let used: BTreeSet<&Text> = names().map(|(_, name)| name).collect();
        let unused = self.vocabulary.iter().filter(|(word, _)| !used.contains(word));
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
    /// The names in [`Chart::states`].
    type State: Name;
    /// The names in [`Chart::events`].
    type EventName: Name;
    /// The names in [`Chart::guards`].
    type Guard: Name;
    /// The names in [`Chart::actions`].
    type Action: Name;
    /// The names in [`Chart::activities`].
    type Activity: Name;
    /// The names in [`Chart::delays`].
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
