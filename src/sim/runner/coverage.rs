//! Coverage: the steps of charts that simulated runs have walked, and those that are left.
//!
//! A step leads from one state in which a flow can rest to another: the decisions between them (`always`) are
//! walked through, and an edge of a surrounding state counts for every state within.
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::Discriminant;

use crate::fault::Fault;
use surus_pure::chart::{Chart, Edge, Trigger};
use surus_pure::config::Dynamic;
use surus_pure::flow::BUILT_IN;

/// A step: flow, from, to.
pub type StepWalked = (&'static str, String, String);

/// A step under the circumstances in which it was walked, as one number.
pub type Met = u64;

/// The step (flow, from, to) after a fault of this kind, under these settings.
pub fn met(
    step: (&str, &str, &str),
    after: Option<Discriminant<Fault>>,
    settings: &Dynamic,
) -> Met {
    let mode = (settings.synchronous_mode as u8, settings.standby_cluster.is_some());
    let mut hash = DefaultHasher::new();
    (step, after, mode, settings.pause, settings.failsafe_mode).hash(&mut hash);
    hash.finish()
}

/// The counts of states and steps, and the missing ones by name.
#[derive(Clone, Debug, Default)]
pub struct Reach {
    /// States in which a flow can rest, of all charts.
    pub states: usize,
    /// Those that a run has entered.
    pub states_entered: usize,
    /// Steps between them.
    pub steps: usize,
    /// Those that a run has walked.
    pub steps_walked: usize,
    /// `flow: state`, never entered.
    pub states_missing: Vec<String>,
    /// `flow: from → to (why)`, never walked.
    pub steps_missing: Vec<String>,
}

/// Compares what was walked with all charts.
///
/// # Panics
/// A built-in chart is not sound; the build has checked them.
pub fn reach(walked: &BTreeSet<StepWalked>) -> Reach {
    let mut all = Reach::default();
    for (id, json) in BUILT_IN {
        let chart = Chart::parse(json).expect("the build has checked it");
        states(id, &chart, walked, &mut all);
        steps(id, &chart, walked, &mut all);
    }
    all
}

fn places(chart: &Chart) -> Vec<usize> {
    let decides = |at: usize| chart.edges_of(at).any(|edge| edge.trigger == Trigger::Always);
    (0..chart.states.len())
        .filter(|at| chart.states[*at].initial.is_none() && !decides(*at))
        .collect()
}

/// The states in which a flow can rest after entering this one.
fn ends(chart: &Chart, state: usize) -> Vec<usize> {
    let leaf = chart.leaf(state);
    let onward = chart.edges_of(leaf).filter(|edge| edge.trigger == Trigger::Always);
    let mut found: Vec<usize> =
        onward.filter_map(|edge| edge.target).flat_map(|to| ends(chart, to)).collect();
    if found.is_empty() {
        found.push(leaf);
    }
    found
}

fn states(id: &str, chart: &Chart, walked: &BTreeSet<StepWalked>, all: &mut Reach) {
    let first = ends(chart, chart.initial);
    for at in places(chart) {
        let name = &chart.states[at].name;
        let entered = first.contains(&at) || walked.iter().any(|(f, _, to)| *f == id && to == name);
        all.states += 1;
        all.states_entered += usize::from(entered);
        if !entered {
            all.states_missing.push(format!("{id}: {name}"));
        }
    }
}

fn steps(id: &str, chart: &Chart, walked: &BTreeSet<StepWalked>, all: &mut Reach) {
    let mut known = BTreeSet::new();
    for from in places(chart).into_iter().filter(|at| !chart.states[*at].is_final) {
        for edge in edges_in_force(chart, from) {
            for to in edge.target.map(|to| ends(chart, to)).unwrap_or_default() {
                if known.insert((from, to)) {
                    let names = (&chart.states[from].name, &chart.states[to].name);
                    let done = walked
                        .iter()
                        .any(|(f, a, b)| (*f, a.as_str(), b.as_str()) == (id, names.0, names.1));
                    all.steps += 1;
                    all.steps_walked += usize::from(done);
                    if !done {
                        let why = chart.trigger_text(edge.trigger);
                        all.steps_missing.push(format!("{id}: {} → {} ({why})", names.0, names.1));
                    }
                }
            }
        }
    }
}

/// Those of a state and of the states around it, but for what it keeps to itself: an edge that is always taken,
/// or a stay, lets no outer edge of the same trigger happen.
fn edges_in_force(chart: &Chart, from: usize) -> Vec<&Edge> {
    let (mut found, mut kept) = (Vec::new(), BTreeSet::new());
    for edge in chart.ancestry(from).flat_map(|at| chart.edges_of(at)) {
        if !kept.contains(&edge.trigger) {
            found.push(edge);
        }
        if edge.guard.is_none() {
            kept.insert(edge.trigger);
        }
    }
    found
}
