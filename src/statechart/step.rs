//! The chart interpreter.
//!
//! It implements SCXML's algorithm for the supported subset. Transitions of the innermost state are
//! tried first, in document order within each state, and the first one whose guard holds is taken.
//! Eventless transitions (`always`) are then followed until the machine is stable. A transition
//! with a target always re-enters it, even if it is the current state, which restarts the activity.
//! A transition without a target only updates knowledge.
//!
//! The interpreter deliberately produces no effects. It reports the path that it took, and the
//! caller derives the effects from that.
use super::{Chart, Trigger};

/// Gives meaning to a chart's names: evaluates its guards and performs its actions, which update
/// knowledge.
pub trait Interpreter {
    /// Evaluates the guard at this index of the chart's table.
    fn allows(&mut self, guard: usize) -> bool;

    /// Performs the action at this index of the chart's table.
    fn apply(&mut self, action: usize);
}

/// The path from one stable state to the next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Walk {
    /// Indices of the transitions taken, in order.
    pub edges: Vec<usize>,
    /// Index of the resulting state.
    pub state: usize,
    /// Whether a state was entered, possibly the same one as before. If so, its activity starts
    /// again.
    pub arrived: bool,
    /// The states exited (innermost first) and entered (outermost first), in order.
    pub trace: Vec<Crossing>,
}

/// An exit from or an entry into a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crossing {
    /// The state with this index was exited.
    Left(usize),
    /// The state with this index was entered.
    Entered(usize),
}

/// Enters the chart at its initial state and follows `always` transitions until the machine is
/// stable.
pub fn enter(chart: &Chart, interpreter: &mut impl Interpreter) -> Walk {
    let mut walk = Walk { edges: vec![], state: chart.initial, arrived: true, trace: vec![] };
    walk.descend(chart, chart.initial, None);
    walk.settle(chart, interpreter);
    walk
}

/// Applies a trigger in this state and returns the path taken. Returns `None` if no transition
/// matches the trigger or no guard holds.
pub fn step(
    chart: &Chart,
    state: usize,
    trigger: Trigger,
    interpreter: &mut impl Interpreter,
) -> Option<Walk> {
    let edge = choose(chart, state, trigger, interpreter)?;
    let mut walk = Walk { edges: vec![], state, arrived: false, trace: vec![] };
    walk.take(chart, edge, interpreter);
    if walk.arrived {
        walk.settle(chart, interpreter);
    }
    Some(walk)
}

/// Returns the first enabled transition, searching from the innermost state outwards and in
/// document order within each state.
fn choose(
    chart: &Chart,
    state: usize,
    trigger: Trigger,
    interpreter: &mut impl Interpreter,
) -> Option<usize> {
    chart.ancestry(state).find_map(|at| {
        chart.edges.iter().position(|edge| {
            edge.source == at
                && edge.trigger == trigger
                && edge.guard.is_none_or(|guard| interpreter.allows(guard))
        })
    })
}

impl Walk {
    fn take(&mut self, chart: &Chart, edge: usize, interpreter: &mut impl Interpreter) {
        let row = &chart.edges[edge];
        self.edges.push(edge);
        if let Some(target) = row.target {
            let ancestor = common_ancestor(chart, row.source, target);
            let left = chart.ancestry(self.state).take_while(|&at| Some(at) != ancestor);
            self.trace.extend(left.map(Crossing::Left));
            row.actions.iter().for_each(|&action| interpreter.apply(action));
            self.arrived = true;
            self.descend(chart, target, ancestor);
        } else {
            row.actions.iter().for_each(|&action| interpreter.apply(action));
        }
    }

    /// Enters `target` and its initial descendants, starting below the given ancestor.
    fn descend(&mut self, chart: &Chart, target: usize, ancestor: Option<usize>) {
        self.state = chart.leaf(target);
        let inwards: Vec<_> =
            chart.ancestry(self.state).take_while(|&at| Some(at) != ancestor).collect();
        self.trace.extend(inwards.into_iter().rev().map(Crossing::Entered));
    }

    /// Follows decisions until the machine is stable. `source` rejects charts in which this could
    /// loop forever.
    fn settle(&mut self, chart: &Chart, interpreter: &mut impl Interpreter) {
        for _ in 0..=chart.states.len() {
            let Some(edge) = choose(chart, self.state, Trigger::Always, interpreter) else {
                return;
            };
            self.take(chart, edge, interpreter);
        }
        panic!(
            "chart {}: `always` forms a cycle, which Chart::parse should have rejected",
            chart.id
        );
    }
}

/// Returns the innermost state that contains both source and target and is not exited by the
/// transition.
///
/// A transition from a compound state to one of its descendants does not exit the compound state. A
/// transition from a state to itself or to one of its ancestors exits the target state.
fn common_ancestor(chart: &Chart, source: usize, target: usize) -> Option<usize> {
    chart
        .ancestry(source)
        .find(|&at| at != target && chart.ancestry(target).any(|above| above == at))
}
