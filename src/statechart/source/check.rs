//! Structural checks on a compiled chart.
//!
//! Each check examines one state. Together they ensure that a machine never stalls with nothing
//! running and nothing to wait for (promise P5), and that no transition is dead.
use std::collections::{BTreeMap, BTreeSet};

use super::super::index::Indexed;
use super::super::{Chart, Edge, Trigger};
use super::Fault;
use super::cycles::on_cycle;

/// Runs every check on a chart whose names and targets are valid.
pub fn all(chart: &Chart, faults: &mut Vec<Fault>) {
    let chart = &Indexed::new(chart);
    let exits = Vec::from_iter((0..chart.states.len()).map(|state| exits(chart, state)));
    let (entered, loops) = (entered(chart, &exits), decision_cycles(chart));
    for (state, row) in chart.states.iter().enumerate() {
        let problems = [
            compound(chart, state),
            dead_end(chart, state, &exits),
            decision(chart, state),
            missing_timeout(chart, state),
            (!entered[state]).then(|| "is unreachable: no reachable transition leads here".into()),
            loops[state].then(|| "`always` forms a cycle that leads back to this state".into()),
        ];
        let problems = problems.into_iter().flatten();
        faults.extend(problems.map(|problem| Fault::state(&row.name, problem)));
        let problems = never_taken(chart, state).into_iter().chain(unhandled(chart, state));
        faults.extend(problems.map(|problem| Fault::state(&row.name, problem)));
    }
}

/// Checks that a compound state has no activity, delay or decision, which belong in its children,
/// and that a final state has nothing at all.
fn compound(chart: &Indexed, state: usize) -> Option<String> {
    let row = &chart.states[state];
    let busy = row.activity.is_some()
        || chart.edges_of(state).any(|edge| !matches!(edge.trigger, Trigger::Event(_)));
    if row.is_final && (row.initial.is_some() || busy || chart.edges_of(state).next().is_some()) {
        return Some(
            "is final, so nothing can happen in it; remove its transitions, activity and child \
             states"
                .into(),
        );
    }
    if row.initial.is_some() && busy {
        return Some(
            "contains states, so it can only have `on`; move `invoke`, `after` and `always` into \
             its child states"
                .into(),
        );
    }
    None
}

/// Returns the leaf states to which a state's own transitions lead.
fn exits(chart: &Indexed, state: usize) -> BTreeSet<usize> {
    chart.edges_of(state).filter_map(|edge| edge.target).map(|to| chart.leaf(to)).collect()
}

/// Checks that a non-final state or one of its ancestors has a transition to another state.
fn dead_end(chart: &Chart, state: usize, exits: &[BTreeSet<usize>]) -> Option<String> {
    let row = &chart.states[state];
    let leaves = |at: usize| exits[at].iter().any(|&to| to != state);
    (row.initial.is_none() && !row.is_final && !chart.ancestry(state).any(leaves)).then(|| {
        "has no outgoing transition; add a transition to another state or `\"type\": \
             \"final\"`"
            .into()
    })
}

/// Checks that a decision state has nothing else. It is left immediately, so nothing else could
/// ever happen.
fn decision(chart: &Indexed, state: usize) -> Option<String> {
    let decides = |trigger| trigger == Trigger::Always;
    let mixed = chart.edges_of(state).any(|edge| decides(edge.trigger))
        && (chart.states[state].activity.is_some()
            || chart.edges_of(state).any(|edge| !decides(edge.trigger)));
    mixed.then(|| "has `always`, so its `on`, `after` and `invoke` can never happen".into())
}

/// Checks that an activity has a timeout. Only a child flow is exempt, because it manages its
/// timeouts itself.
fn missing_timeout(chart: &Indexed, state: usize) -> Option<String> {
    let activity = &chart.activities[chart.states[state].activity?];
    let child_flow = activity.starts_with("run_") && activity.ends_with("_flow");
    let timed = chart.edges_of(state).any(|edge| matches!(edge.trigger, Trigger::After(_)));
    (!timed && !child_flow).then(|| {
        format!(
            "runs an activity (`{activity}`) but has no `after`; add a timeout (only a child \
             flow, an activity named `run_…_flow`, needs none)"
        )
    })
}

/// Returns the states that a machine can enter, assuming that every guard can be true.
fn entered(chart: &Chart, exits: &[BTreeSet<usize>]) -> Vec<bool> {
    let mut entered = vec![false; chart.states.len()];
    let mut todo = vec![chart.leaf(chart.initial)];
    while let Some(at) = todo.pop() {
        if !std::mem::replace(&mut entered[at], true) {
            todo.extend(chart.states[at].parent);
            todo.extend(&exits[at]);
        }
    }
    entered
}

/// Returns the states on a cycle of decisions, which could loop forever.
fn decision_cycles(chart: &Indexed) -> Vec<bool> {
    let next = |at: usize| {
        let decisions = chart.edges_of(at).filter(|edge| edge.trigger == Trigger::Always);
        decisions.filter_map(|edge| edge.target).map(|to| chart.leaf(to)).collect()
    };
    on_cycle(&Vec::from_iter((0..chart.states.len()).map(next)))
}

/// Finds transitions that are shadowed by an earlier transition with the same state and trigger.
fn never_taken(chart: &Indexed, state: usize) -> Vec<String> {
    let mut earlier = BTreeSet::new();
    let shadowed = chart.edges_of(state).filter(|edge| {
        earlier.contains(&(edge.trigger, None)) || !earlier.insert((edge.trigger, edge.guard))
    });
    shadowed
        .map(|edge| {
            let to = edge.target.map_or("nowhere", |to| &chart.states[to].name);
            let trigger = trigger_text(chart, edge.trigger);
            format!("{trigger} can never lead to {to}: an earlier transition is always taken first")
        })
        .collect()
}

/// Finds activity results, delays and decisions that may match no transition, or that match one
/// without a target. A delay may lack a target while the state's activity continues.
fn unhandled(chart: &Indexed, state: usize) -> Vec<String> {
    let mut by_trigger = BTreeMap::<Trigger, Vec<&Edge>>::new();
    if chart.states[state].activity.is_some() {
        by_trigger.extend([Trigger::Done, Trigger::Error].map(|trigger| (trigger, Vec::new())));
    }
    for edge in chart.edges_of(state).filter(|edge| !matches!(edge.trigger, Trigger::Event(_))) {
        by_trigger.entry(edge.trigger).or_default().push(edge);
    }
    let all = by_trigger.iter();
    all.filter_map(|(trigger, edges)| unhandled_trigger(chart, state, *trigger, edges)).collect()
}

fn unhandled_trigger(
    chart: &Chart,
    state: usize,
    trigger: Trigger,
    edges: &[&Edge],
) -> Option<String> {
    let text = trigger_text(chart, trigger);
    if edges.iter().all(|edge| edge.guard.is_some()) {
        return Some(format!(
            "{text} may match no transition and be lost; add a final transition without a guard"
        ));
    }
    // The state's activity continues after the delay, and its result is still awaited.
    let activity_continues =
        matches!(trigger, Trigger::After(_)) && chart.states[state].activity.is_some();
    (!activity_continues && edges.iter().any(|edge| edge.target.is_none()))
        .then(|| format!("{text} has no target, so the machine would stall; add a target"))
}

fn trigger_text(chart: &Chart, trigger: Trigger) -> String {
    match trigger {
        Trigger::Always => "`always`".into(),
        Trigger::Event(_) | Trigger::Done | Trigger::Error | Trigger::After(_) => {
            chart.trigger_text(trigger)
        }
    }
}
