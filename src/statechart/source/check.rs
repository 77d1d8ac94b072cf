//! Structural checks on a compiled chart.
//!
//! Each check examines one state. Together they ensure that a machine never stalls with nothing
//! running and nothing to wait for (promise P5), and that no transition is dead.
use super::super::{Chart, Trigger};
use super::Fault;

/// Runs every check on a chart whose names and targets are valid.
pub fn all(chart: &Chart, faults: &mut Vec<Fault>) {
    let reached = reached(chart);
    for (state, row) in chart.states.iter().enumerate() {
        let problems = [
            compound(chart, state),
            dead_end(chart, state),
            decision(chart, state),
            missing_timeout(chart, state),
            unreachable_state(chart, state, &reached),
            decision_cycle(chart, state),
        ];
        let problems = problems.into_iter().flatten();
        faults.extend(problems.map(|problem| Fault::state(&row.name, problem)));
        let problems = never_taken(chart, state).into_iter().chain(unhandled(chart, state));
        faults.extend(problems.map(|problem| Fault::state(&row.name, problem)));
    }
}

/// Checks that a compound state has no activity, delay or decision, which belong in its children,
/// and that a final state has nothing at all.
fn compound(chart: &Chart, state: usize) -> Option<String> {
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

/// Checks that a non-final state or one of its ancestors has a transition to another state.
fn dead_end(chart: &Chart, state: usize) -> Option<String> {
    let row = &chart.states[state];
    let leaves =
        |at| chart.edges_of(at).any(|edge| edge.target.is_some_and(|to| chart.leaf(to) != state));
    (row.initial.is_none() && !row.is_final && !chart.ancestry(state).any(leaves)).then(|| {
        "has no outgoing transition; add a transition to another state or `\"type\": \
             \"final\"`"
            .into()
    })
}

/// Checks that a decision state has nothing else. It is left immediately, so nothing else could
/// ever happen.
fn decision(chart: &Chart, state: usize) -> Option<String> {
    let decides = |trigger| trigger == Trigger::Always;
    let mixed = chart.edges_of(state).any(|edge| decides(edge.trigger))
        && (chart.states[state].activity.is_some()
            || chart.edges_of(state).any(|edge| !decides(edge.trigger)));
    mixed.then(|| "has `always`, so its `on`, `after` and `invoke` can never happen".into())
}

/// Checks that an activity has a timeout. Only a child flow is exempt, because it manages its
/// timeouts itself.
fn missing_timeout(chart: &Chart, state: usize) -> Option<String> {
    let activity = &chart.activities[chart.states[state].activity?];
    let child_flow = activity.starts_with("run_") && activity.ends_with("_flow");
    let timed = chart.delays_of(state).next().is_some();
    (!timed && !child_flow).then(|| {
        format!(
            "runs an activity (`{activity}`) but has no `after`; add a timeout (only a child \
             flow, an activity named `run_…_flow`, needs none)"
        )
    })
}

fn unreachable_state(chart: &Chart, state: usize, reached: &[bool]) -> Option<String> {
    let inside = |leaf: usize| chart.ancestry(leaf).any(|at| at == state);
    let entered = (0..chart.states.len()).any(|leaf| reached[leaf] && inside(leaf));
    (!entered).then(|| "is unreachable: no reachable transition leads here".into())
}

/// Returns the leaf states that a machine can reach, assuming that every guard can be true.
fn reached(chart: &Chart) -> Vec<bool> {
    let mut reached = vec![false; chart.states.len()];
    let mut todo = vec![chart.leaf(chart.initial)];
    while let Some(leaf) = todo.pop() {
        if !std::mem::replace(&mut reached[leaf], true) {
            let edges = chart.ancestry(leaf).flat_map(|at| chart.edges_of(at));
            todo.extend(edges.filter_map(|edge| edge.target).map(|to| chart.leaf(to)));
        }
    }
    reached
}

/// Detects cycles of decisions, which could loop forever.
fn decision_cycle(chart: &Chart, state: usize) -> Option<String> {
    let next = |at: usize| {
        let decisions = chart.edges_of(at).filter(|edge| edge.trigger == Trigger::Always);
        decisions.filter_map(|edge| edge.target).map(|to| chart.leaf(to))
    };
    let mut seen = vec![false; chart.states.len()];
    let mut todo: Vec<usize> = next(state).collect();
    while let Some(at) = todo.pop() {
        if at == state {
            return Some("`always` forms a cycle that leads back to this state".into());
        }
        if !std::mem::replace(&mut seen[at], true) {
            todo.extend(next(at));
        }
    }
    None
}

/// Finds transitions that are shadowed by an earlier transition with the same state and trigger.
fn never_taken(chart: &Chart, state: usize) -> Vec<String> {
    let edges: Vec<_> = chart.edges_of(state).collect();
    let shadowed = edges.iter().enumerate().filter(|(index, edge)| {
        edges[..*index].iter().any(|earlier| {
            earlier.trigger == edge.trigger
                && (earlier.guard.is_none() || earlier.guard == edge.guard)
        })
    });
    shadowed
        .map(|(_, edge)| {
            let to = edge.target.map_or("nowhere", |to| &chart.states[to].name);
            let trigger = trigger_text(chart, edge.trigger);
            format!("{trigger} can never lead to {to}: an earlier transition is always taken first")
        })
        .collect()
}

/// Finds activity results, delays and decisions that may match no transition, or that match one
/// without a target. A delay may lack a target while the state's activity continues.
fn unhandled(chart: &Chart, state: usize) -> Vec<String> {
    let mut triggers: Vec<_> = chart.edges_of(state).map(|edge| edge.trigger).collect();
    if chart.states[state].activity.is_some() {
        triggers.extend([Trigger::Done, Trigger::Error]);
    }
    triggers.retain(|trigger| !matches!(trigger, Trigger::Event(_)));
    triggers.sort_unstable();
    triggers.dedup();
    triggers.into_iter().filter_map(|trigger| unhandled_trigger(chart, state, trigger)).collect()
}

fn unhandled_trigger(chart: &Chart, state: usize, trigger: Trigger) -> Option<String> {
    let edges = || chart.edges_of(state).filter(|edge| edge.trigger == trigger);
    let text = trigger_text(chart, trigger);
    if edges().all(|edge| edge.guard.is_some()) {
        return Some(format!(
            "{text} may match no transition and be lost; add a final transition without a guard"
        ));
    }
    // The state's activity continues after the delay, and its result is still awaited.
    let activity_continues =
        matches!(trigger, Trigger::After(_)) && chart.states[state].activity.is_some();
    (!activity_continues && edges().any(|edge| edge.target.is_none()))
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
