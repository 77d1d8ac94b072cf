//! Derives a member's running flows, and its flows at each earlier moment, from its transitions.
use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::charts::{is_final, runs_child};
use crate::api::snapshot::Snapshot;
use crate::cluster::Millis;
use crate::doctor::Finding;
use crate::flow::any::NODE;
use crate::flow::any::runs_beside_stack;
use crate::flow::cutover::Cutover;
use crate::flow::node;
use crate::flow::planned_stop::PlannedStop;
use crate::flow::standby::{self, Standby};
use crate::machine::Flow as _;
use crate::view::{MachineView, TransitionView};
use crate::why::wait::TIMER_SHOWN_S_MAX;

/// The number of states in the path that leads to the current state.
const PATH_STATES_MAX: usize = 8;

/// Every step repeats names, so a long name in a file would multiply the size of the page.
const NAME_CHARS_MAX: usize = 255;

/// The body of `GET /ui/node`. Apart from `findings`, its fields are those of a dump.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    pub node: String,
    pub(super) wall: String,
    pub(super) now_ms: Millis,
    /// The last run of each flow, whether or not it has ended.
    pub(super) machines: Vec<Machine>,
    pub(super) findings: Vec<Finding>,
    /// Whether `machines` comes from a journal, which also contains canceled flows.
    #[serde(skip)]
    pub(super) is_journal: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Machine {
    pub(super) flow: String,
    pub(super) state: String,
    pub(super) since_wall: String,
    pub(super) waiting_for: String,
    pub(super) until: Option<Millis>,
    /// Whether only the journal has the flow, which may have been canceled in any state.
    #[serde(skip_serializing)]
    pub(super) ended: bool,
    pub(super) transitions: Vec<Transition>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Transition {
    /// The time in ISO 8601, or in simulated milliseconds.
    #[serde(default)]
    pub(super) at_wall: String,
    /// Absent or empty if the flow starts.
    pub(super) from: Option<String>,
    pub(super) to: String,
    #[serde(default)]
    pub(super) cause: String,
}

impl NodeReport {
    /// Returns the report of the node of `snapshot` at the wall-clock time `wall`.
    pub fn of(snapshot: &Snapshot, wall: String, findings: Vec<Finding>) -> NodeReport {
        let transition = |view: &TransitionView| Transition {
            at_wall: view.at_wall.clone(),
            from: Some(view.from.clone()),
            to: view.to.clone(),
            cause: view.cause.clone(),
        };
        let machine = |view: &MachineView| Machine {
            flow: view.flow.clone(),
            state: view.state.clone(),
            since_wall: view.since_wall.clone(),
            waiting_for: view.waiting_for.clone(),
            until: view.until,
            ended: false,
            transitions: view.transitions.iter().map(transition).collect(),
        };
        let machines = snapshot.local.machines.iter().map(machine).collect();
        let (node, now_ms) = (snapshot.config.name.clone(), snapshot.now);
        NodeReport { node, wall, now_ms, machines, findings, is_journal: false }
    }

    /// Returns the running flows, each before its child. `history` includes this node's steps.
    pub(super) fn running(&self, history: &[Step]) -> Vec<Flow> {
        if self.is_journal {
            let last = history.iter().rfind(|step| step.member == self.node);
            let runs =
                |it: &&Position| it.flow == NODE || is_final(&it.flow, &it.state) != Some(true);
            let positions = last.into_iter().flat_map(|step| &step.flows).filter(runs);
            return without_idle(positions.cloned().map(Flow::at).collect());
        }
        let runs = |it: &&Machine| {
            it.flow == NODE || !is_final(&it.flow, &it.state).unwrap_or(it.waiting_for.is_empty())
        };
        let mut machines: Vec<&Machine> =
            self.machines.iter().filter(|it| !it.ended).filter(runs).collect();
        machines.sort_by_key(|it| {
            let is_parent = runs_child(&it.flow, &it.state) == Some(true);
            (!is_root(&it.flow), runs_beside_stack(&it.flow), !is_parent)
        });
        without_idle(machines.into_iter().map(|machine| self.flow(machine)).collect())
    }

    fn flow(&self, machine: &Machine) -> Flow {
        let mut position = Position::new(&machine.flow);
        machine.transitions.iter().for_each(|transition| position.follow(transition));
        // A flow that was resumed after a restart of the daemon has no transitions yet.
        position.enter(&machine.state);
        let left_ms = machine.until.and_then(|until| until.checked_sub(self.now_ms));
        let left_ms = left_ms.filter(|left_ms| left_ms / 1000 <= TIMER_SHOWN_S_MAX);
        let until = |(now, left_ms): (i64, Millis)| now.checked_add_unsigned(left_ms);
        Flow {
            position,
            since_ms: millis(&machine.since_wall),
            waiting_for: machine.waiting_for.clone(),
            until_ms: millis(&self.wall).zip(left_ms).and_then(until),
        }
    }
}

fn without_idle(mut flows: Vec<Flow>) -> Vec<Flow> {
    let root = flows.first().map(|root| root.position.clone());
    flows.retain(|it| !is_idle(&it.position, root.as_ref()));
    flows
}

/// Returns true if a `standby` flow's state does not describe the server. That flow runs during
/// a stop and a rebuild, and ends only in the round after a promotion.
fn is_idle(position: &Position, root: Option<&Position>) -> bool {
    use node::State::*;
    let Some(root) = root.filter(|root| is_root(&root.flow)) else { return false };
    let is_in = |states: &[node::State]| {
        root.flow == NODE && states.iter().any(|state| state.name() == root.state)
    };
    let has_upstream = is_in(&[Following, Comparing, DivergenceUnknown, StandbyLeading]);
    let is_replicating = position.state == standby::State::Replicating.name();
    position.flow == Standby::ID
        && (is_replicating && !has_upstream || is_in(&[Leading, Building, Rebuilding]))
}

/// What is known about the flows of one member.
#[derive(Clone, Debug, Default)]
pub struct Reported {
    /// The member's latest report, if there is one.
    pub report: Option<NodeReport>,
    /// The reason why the report is missing or outdated.
    pub problem: Option<String>,
    /// Whether the last request for a report failed, as opposed to being in progress.
    pub has_failed: bool,
    /// The age of the report in ms, if it is outdated.
    pub age_ms: Option<Millis>,
}

/// The state of a flow, and the states that led to it.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Position {
    pub(super) flow: String,
    pub(super) state: String,
    /// Oldest first, and ending with `state`.
    path: Vec<String>,
}

impl Position {
    pub(super) fn new(flow: &str) -> Position {
        Position { flow: clipped(flow), state: String::new(), path: Vec::new() }
    }

    pub(super) fn enter(&mut self, state: &str) {
        self.state = clipped(state);
        if self.path.last() != Some(&self.state) {
            self.path.push(self.state.clone());
            self.path.drain(..self.path.len().saturating_sub(PATH_STATES_MAX));
        }
    }

    fn follow(&mut self, transition: &Transition) {
        match transition.source() {
            Some(from) => self.enter(from),
            None => self.path.clear(),
        }
        self.enter(&transition.to);
    }
}

impl Transition {
    fn source(&self) -> Option<&str> {
        self.from.as_deref().filter(|from| !from.is_empty())
    }
}

/// A running flow.
#[derive(Debug, Serialize)]
pub(super) struct Flow {
    #[serde(flatten)]
    position: Position,
    since_ms: Option<i64>,
    waiting_for: String,
    /// The time at which the running delay ends.
    until_ms: Option<i64>,
}

impl Flow {
    /// Returns a flow of which only the position is known.
    pub(super) fn at(position: Position) -> Flow {
        Flow { position, since_ms: None, waiting_for: String::new(), until_ms: None }
    }
}

/// A recorded transition.
#[derive(Debug, Serialize)]
pub(super) struct Step {
    pub(super) at_ms: i64,
    pub(super) member: String,
    pub(super) flow: String,
    from: Option<String>,
    pub(super) to: String,
    cause: String,
    /// The member's flows after the transition, each before its child.
    flows: Vec<Position>,
    /// The other members that are down or unreachable from this step until their next one.
    pub(super) absent: Vec<String>,
}

/// Returns the transitions of all members in the order of their timestamps.
pub(super) fn history(reports: &BTreeMap<String, Reported>) -> Vec<Step> {
    let mut all = Vec::new();
    for report in reports.values().filter_map(|reported| reported.report.as_ref()) {
        for machine in &report.machines {
            let timed = machine.transitions.iter().map(|it| (micros(&it.at_wall), it));
            all.extend(timed.map(|(at, it)| (at.unwrap_or(0), &report.node, &machine.flow, it)));
        }
    }
    all.sort_by_key(|(at, ..)| *at);
    let mut stacks = BTreeMap::<&String, Vec<Position>>::new();
    let steps = all.into_iter().map(|(at, member, flow, transition)| {
        let stack = stacks.entry(member).or_default();
        apply(stack, flow, transition);
        let is_shown = |it: &&Position| it.flow == *flow || !is_idle(it, stack.first());
        Step {
            at_ms: at / 1000,
            member: clipped(member),
            flow: clipped(flow),
            from: transition.source().map(clipped),
            to: clipped(&transition.to),
            cause: transition.cause.clone(),
            flows: stack.iter().filter(is_shown).cloned().collect(),
            absent: Vec::new(),
        }
    });
    steps.collect()
}

/// Applies a transition to a member's flows. The journal does not record that a flow was canceled,
/// but a flow ends when its parent changes state.
fn apply(flows: &mut Vec<Position>, flow: &str, transition: &Transition) {
    // The flows that run next to the stack are listed last.
    let mut beside = flows.split_off(flows.partition_point(|it| !runs_beside_stack(&it.flow)));
    if runs_beside_stack(flow) {
        if beside.iter().all(|it| it.flow != flow) {
            beside.push(Position::new(flow));
        }
        beside.iter_mut().filter(|it| it.flow == flow).for_each(|it| it.follow(transition));
    } else {
        apply_to_stack(flows, flow, transition);
        // A planned stop does not outlive its daemon, whose successor begins with an inspection.
        let is_inspecting = flow == NODE && transition.to == node::State::Inspecting.name();
        beside.retain(|it| !(is_inspecting && it.flow == PlannedStop::ID));
        beside.retain(|it| is_final(&it.flow, &it.state) != Some(true));
    }
    flows.extend(beside);
}

fn apply_to_stack(stack: &mut Vec<Position>, flow: &str, transition: &Transition) {
    let depth = stack.iter().position(|it| it.flow == flow).unwrap_or_else(|| {
        let is_parent =
            |it: &Position| is_root(&it.flow) || runs_child(&it.flow, &it.state) == Some(true);
        let parent = stack.iter().rposition(is_parent);
        stack.truncate(parent.filter(|_| !is_root(flow)).map_or(0, |parent| parent + 1));
        stack.push(Position::new(flow));
        stack.len() - 1
    });
    if transition.source() != Some(transition.to.as_str()) {
        stack.truncate(depth + 1);
    }
    stack[depth].follow(transition);
}

/// Returns true for the two flows that replace each other at the bottom of the stack.
pub(super) fn is_root(flow: &str) -> bool {
    [NODE, Cutover::ID].contains(&flow)
}

fn clipped(name: &str) -> String {
    name.chars().take(NAME_CHARS_MAX).collect()
}

/// Parses a time in ISO 8601 or in simulated milliseconds.
fn micros(time: &str) -> Option<i64> {
    match time.parse::<i64>() {
        Ok(ms) => ms.checked_mul(1000),
        Err(_) => time.parse::<Timestamp>().ok().map(Timestamp::as_microsecond),
    }
}

/// Like [`micros`], in milliseconds.
pub(super) fn millis(time: &str) -> Option<i64> {
    micros(time).map(|us| us / 1000)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn timer_that_stands_for_no_limit_is_not_shown() {
        let until_ms = |until: Millis| {
            let machine = json!({"flow": "replica_build", "state": "copying", "until": until});
            let report =
                json!({"node": "n1", "wall": "1970-01-01T00:00:00Z", "machines": [machine]});
            let report: NodeReport = serde_json::from_value(report).expect("the report is valid");
            report.flow(&report.machines[0]).until_ms
        };
        assert_eq!(until_ms(60_000), Some(60_000));
        assert_eq!(until_ms(30 * 86_400_000), None);
    }
}
