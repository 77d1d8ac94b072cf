//! Merges the transitions of a chart into arrows, and decides how each arrow is drawn.
use std::collections::{BTreeMap, VecDeque};

use crate::{Chart, Edge, Trigger};

/// A chart with at most this many arrows has space for labels.
const LABELED_ARROWS_MAX: usize = 24;

/// In a larger chart, the arrows to a state are abbreviated if there are at least this many.
const COMMON_ARROWS_MIN: usize = 3;

/// All transitions from one state to another.
pub(super) struct Arrow<'a> {
    pub from: usize,
    pub to: usize,
    pub form: Form,
    /// Whether the arrow closes a cycle, and therefore points against the flow.
    pub is_backward: bool,
    transitions: Vec<&'a Edge>,
}

/// How an arrow is drawn.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Line,
    LabeledLine,
    /// A short arrow and the name of the target, inside the box of the source.
    Common,
}

impl Arrow<'_> {
    /// Returns the trigger and the guard of each transition.
    pub fn label(&self, chart: &Chart) -> Vec<String> {
        let line = |edge: &&Edge| match (chart.trigger_text(edge.trigger), edge.guard) {
            (text, Some(guard)) => format!("{text} [{}]", chart.guards[guard]).trim().to_owned(),
            (_, None) if edge.trigger == Trigger::Always => "otherwise".to_owned(),
            (text, None) => text,
        };
        self.transitions.iter().map(line).collect()
    }

    /// Returns true if the flow takes this arrow when nothing special happens.
    pub fn is_usual(&self) -> bool {
        let is_success = |edge: &Edge| matches!(edge.trigger, Trigger::Done | Trigger::Always);
        self.transitions.iter().any(|edge| is_success(edge) && edge.guard.is_none())
    }
}

/// Returns one arrow for each pair of states that a transition connects.
pub(super) fn merge(chart: &Chart) -> Vec<Arrow<'_>> {
    let mut pairs = BTreeMap::<_, Vec<_>>::new();
    for edge in chart.edges.iter() {
        if let Some(target) = edge.target {
            pairs.entry((edge.source, target)).or_default().push(edge);
        }
    }
    let form = if pairs.len() <= LABELED_ARROWS_MAX { Form::LabeledLine } else { Form::Line };
    let arrow =
        |((from, to), transitions)| Arrow { from, to, form, is_backward: false, transitions };
    let mut arrows: Vec<_> = pairs.into_iter().map(arrow).collect();
    if form == Form::Line {
        abbreviate(chart, &mut arrows);
    }
    let mut is_open = vec![None; chart.states.len()];
    for state in [chart.leaf(chart.initial)].into_iter().chain(0..chart.states.len()) {
        mark_backward(&mut arrows, state, &mut is_open);
    }
    arrows
}

/// Abbreviates the arrows to the states that many other states lead to. The shortest way to such a
/// state and the usual ways forward remain lines, so that the state keeps its place in the flow.
fn abbreviate(chart: &Chart, arrows: &mut [Arrow]) {
    let distances = distances(chart, arrows);
    for to in 0..chart.states.len() {
        let incoming: Vec<_> = arrows.iter_mut().filter(|arrow| arrow.to == to).collect();
        if incoming.len() < COMMON_ARROWS_MIN {
            continue;
        }
        let first = incoming.iter().map(|arrow| arrow.from).min_by_key(|&from| distances[from]);
        for arrow in incoming {
            let is_forward = distances[arrow.from] <= distances[to];
            let is_kept = is_forward && (arrow.is_usual() || first == Some(arrow.from));
            if !is_kept && chart.states[arrow.from].initial.is_none() {
                arrow.form = Form::Common;
            }
        }
    }
}

/// Returns the number of steps from the start of the chart to each state.
fn distances(chart: &Chart, arrows: &[Arrow]) -> Vec<usize> {
    let mut distances = vec![usize::MAX; chart.states.len()];
    let mut queue = VecDeque::from([(chart.initial, 0)]);
    while let Some((state, distance)) = queue.pop_front() {
        if distances[state] == usize::MAX {
            distances[state] = distance;
            let row = &chart.states[state];
            let targets = arrows.iter().filter(|arrow| arrow.from == state).map(|arrow| arrow.to);
            let next = targets.chain(row.initial).chain(row.parent);
            queue.extend(next.map(|next| (next, distance + 1)));
        }
    }
    distances
}

/// Marks the back edges of a depth-first search that follows the usual arrows first. `is_open` is
/// `None` for a state that the search has not reached.
fn mark_backward(arrows: &mut [Arrow], state: usize, is_open: &mut [Option<bool>]) {
    if is_open[state].is_some() {
        return;
    }
    is_open[state] = Some(true);
    let mut outgoing: Vec<_> = (0..arrows.len()).collect();
    outgoing.retain(|&at| arrows[at].from == state && arrows[at].form != Form::Common);
    outgoing.sort_by_key(|&at| !arrows[at].is_usual());
    for at in outgoing {
        let to = arrows[at].to;
        arrows[at].is_backward = is_open[to] == Some(true);
        mark_backward(arrows, to, is_open);
    }
    is_open[state] = Some(false);
}
