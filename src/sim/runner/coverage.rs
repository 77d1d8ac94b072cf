//! Computes which chart steps simulated runs have covered and which remain.
//!
//! A step leads from one stable state of a flow to another. Eventless transitions (`always`)
//! between them are followed, and a transition of an enclosing state applies to every state within
//! it.
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::Discriminant;

use crate::fault::Fault;
use surus_pure::chart::{Chart, Edge, Trigger};
use surus_pure::config::Dynamic;
use surus_pure::flow::BUILT_IN;

/// A covered step as (flow, from, to).
pub type CoveredStep = (&'static str, String, String);

/// A coverage point: the hash of a step and the circumstances in which it was taken.
pub type CoveragePoint = u64;

/// Returns the coverage point of the step (flow, from, to) for this fault kind and these settings.
pub fn coverage_point(
    step: (&str, &str, &str),
    after: Option<Discriminant<Fault>>,
    settings: &Dynamic,
) -> CoveragePoint {
    let mode = (settings.synchronous_mode as u8, settings.standby_cluster.is_some());
    let mut hash = DefaultHasher::new();
    (step, after, mode, settings.pause, settings.failsafe_mode).hash(&mut hash);
    hash.finish()
}

/// The coverage counts of states and steps, and the names of the uncovered ones.
#[derive(Clone, Debug, Default)]
pub struct Coverage {
    /// The number of stable states in all charts.
    pub states: usize,
    /// The number of stable states that a run has entered.
    pub states_entered: usize,
    /// The number of steps between stable states.
    pub steps: usize,
    /// The number of steps that a run has covered.
    pub steps_walked: usize,
    /// The states that were never entered, as `flow: state`.
    pub states_missing: Vec<String>,
    /// The steps that were never covered, as `flow: from → to (trigger)`.
    pub steps_missing: Vec<String>,
}

/// Compares the covered steps with all charts.
///
/// # Panics
/// Panics if a built-in chart is invalid, which the build script rules out.
pub fn coverage(covered: &BTreeSet<CoveredStep>) -> Coverage {
    let mut all = Coverage::default();
    for (id, json) in BUILT_IN {
        let chart = Chart::parse(json).expect("the build script has validated the chart");
        states(id, &chart, covered, &mut all);
        steps(id, &chart, covered, &mut all);
    }
    all
}

fn stable_states(chart: &Chart) -> Vec<usize> {
    let decides = |at: usize| chart.edges_of(at).any(|edge| edge.trigger == Trigger::Always);
    (0..chart.states.len())
        .filter(|at| chart.states[*at].initial.is_none() && !decides(*at))
        .collect()
}

/// Returns the stable states that a flow can reach by entering `state`.
fn stable_targets(chart: &Chart, state: usize) -> Vec<usize> {
    let leaf = chart.leaf(state);
    let onward = chart.edges_of(leaf).filter(|edge| edge.trigger == Trigger::Always);
    let mut found: Vec<usize> =
        onward.filter_map(|edge| edge.target).flat_map(|to| stable_targets(chart, to)).collect();
    if found.is_empty() {
        found.push(leaf);
    }
    found
}

fn states(id: &str, chart: &Chart, covered: &BTreeSet<CoveredStep>, all: &mut Coverage) {
    let first = stable_targets(chart, chart.initial);
    for at in stable_states(chart) {
        let name = &chart.states[at].name;
        let entered =
            first.contains(&at) || covered.iter().any(|(f, _, to)| *f == id && to == name);
        all.states += 1;
        all.states_entered += usize::from(entered);
        if !entered {
            all.states_missing.push(format!("{id}: {name}"));
        }
    }
}

fn steps(id: &str, chart: &Chart, covered: &BTreeSet<CoveredStep>, all: &mut Coverage) {
    let mut known = BTreeSet::new();
    for from in stable_states(chart).into_iter().filter(|at| !chart.states[*at].is_final) {
        for edge in effective_edges(chart, from) {
            for to in edge.target.map(|to| stable_targets(chart, to)).unwrap_or_default() {
                if known.insert((from, to)) {
                    let names = (&chart.states[from].name, &chart.states[to].name);
                    let done = covered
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

/// Returns the transitions of a state and its enclosing states, except shadowed ones. A transition
/// without a guard, with or without a target, shadows the outer transitions for the same trigger.
fn effective_edges(chart: &Chart, from: usize) -> Vec<&Edge> {
    let (mut found, mut shadowed) = (Vec::new(), BTreeSet::new());
    for edge in chart.ancestry(from).flat_map(|at| chart.edges_of(at)) {
        if !shadowed.contains(&edge.trigger) {
            found.push(edge);
        }
        if edge.guard.is_none() {
            shadowed.insert(edge.trigger);
        }
    }
    found
}
