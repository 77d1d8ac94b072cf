//! Compares the walker on random charts with a slower reference implementation of the same rules.
//!
//! A step must take the transitions that the rules select, run their actions in order, exit states
//! from the inside out, enter states from the outside in, and end in a leaf state.
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use serde_json::{Value, json};
use surus_pure::chart::step::{self, Crossing, Interpreter};
use surus_pure::chart::{Chart, Trigger};

/// An interpreter that evaluates guards from a bit mask and records the actions in order.
#[derive(Clone, Default)]
struct Bits {
    bits: u64,
    done: Vec<usize>,
}

impl Interpreter for Bits {
    fn allows(&mut self, guard: usize) -> bool {
        self.bits >> (guard % 64) & 1 == 1
    }

    fn apply(&mut self, action: usize) {
        self.done.push(action);
    }
}

/// A transition of a random chart: guard number, target number, and whether it has an action.
type RandomEdge = (u8, u8, bool);

/// A random state: parent number, kind and transitions.
#[derive(Clone, Debug)]
struct RandomState {
    parent: u8,
    kind: u8,
    events: Vec<(u8, Vec<RandomEdge>)>,
    answers: Vec<RandomEdge>,
}

fn random_edge() -> impl Strategy<Value = RandomEdge> {
    (0..6u8, any::<u8>(), any::<bool>())
}

fn random_state() -> impl Strategy<Value = RandomState> {
    let edges = proptest::collection::vec(random_edge(), 1..3);
    let events = proptest::collection::vec((0..4u8, edges), 0..4);
    let answers = proptest::collection::vec(random_edge(), 4);
    (any::<u8>(), 0..8u8, events, answers).prop_map(|(parent, kind, events, answers)| RandomState {
        parent,
        kind,
        events,
        answers,
    })
}

/// Builds the chart as JSON. States that have children become compound states.
fn random_chart(states: &[RandomState]) -> Value {
    let builder = ChartBuilder { states };
    let mut rows: Vec<Value> = (0..states.len()).map(|at| builder.row(at)).collect();
    // Children come after their parents, so iterating backward moves each complete state into its
    // parent.
    let mut top = serde_json::Map::new();
    let mut first = None;
    for at in (0..states.len()).rev() {
        let row = rows[at].take();
        if let Some(above) = builder.parent(at) {
            rows[above]["initial"] = json!(name(at));
            rows[above]["states"][name(at)] = row;
        } else {
            first = Some(name(at));
            top.insert(name(at), row);
        }
    }
    json!({"id": "random", "description": "random", "initial": first, "states": top})
}

fn name(at: usize) -> String {
    format!("state_{}", char::from(b'a' + at as u8))
}

/// Converts random states to JSON.
struct ChartBuilder<'a> {
    states: &'a [RandomState],
}

impl ChartBuilder<'_> {
    fn parent(&self, at: usize) -> Option<usize> {
        (usize::from(self.states[at].parent) % (at + 1)).checked_sub(1)
    }

    /// Returns the full path of a state. The index wraps around.
    fn path(&self, at: usize) -> String {
        let upwards = std::iter::successors(Some(at % self.states.len()), |&at| self.parent(at));
        let mut names: Vec<_> = upwards.map(name).collect();
        names.push("random".into());
        names.reverse();
        format!("#{}", names.join("."))
    }

    fn edge(&self, (guard, target, acts): &RandomEdge, guarded: bool) -> Value {
        let mut edge = json!({"target": self.path(usize::from(*target))});
        if guarded {
            edge["guard"] = json!(format!("guard_{}", char::from(b'a' + guard)));
        }
        if *acts {
            edge["actions"] = json!([format!("act_{}", char::from(b'a' + target % 8))]);
        }
        edge
    }

    fn row(&self, at: usize) -> Value {
        let state = &self.states[at];
        let compound = (0..self.states.len()).any(|child| self.parent(child) == Some(at));
        let [one, two, three, four] = &state.answers[..] else { unreachable!("four answers") };
        let two_edges = json!([self.edge(one, true), self.edge(two, false)]);
        match (compound, state.kind) {
            (true, _) | (false, 0..4) => self.resting(at),
            (false, 4) => json!({"description": "random", "type": "final", "tags": ["success"]}),
            (false, 5 | 6) => json!({"description": "random", "always": two_edges}),
            (false, _) => {
                let mut row = self.resting(at);
                let error = self.edge(three, false);
                row["invoke"] = json!({"src": "work", "onDone": two_edges, "onError": error});
                row["after"] = json!({"some_timeout": self.edge(four, false)});
                row
            }
        }
    }

    fn resting(&self, at: usize) -> Value {
        let mut row = json!({"description": "random"});
        for (event, edges) in &self.states[at].events {
            let event = format!("event_{}", char::from(b'a' + event));
            let mut edges = edges.clone();
            edges.dedup_by_key(|edge| edge.0); // a repeated guard would shadow itself
            row["on"][event] = edges.iter().map(|it| self.edge(it, true)).collect();
        }
        // Without these transitions, most random charts would have unreachable states.
        row["on"]["next"] = json!(self.path(at + 1));
        let stay = json!({"guard": "guard_a", "actions": ["act_a"]});
        row["on"]["skip"] = json!([stay, self.path(at + 2)]);
        row
    }
}

/// The reference implementation: sorts all candidate transitions and returns the first.
fn expected(chart: &Chart, from: usize, trigger: Trigger, bits: &Bits) -> Option<usize> {
    let mut candidates: Vec<(usize, usize)> = vec![];
    for (index, edge) in chart.edges.iter().enumerate() {
        let mut depth = 0;
        let mut at = Some(from);
        while let Some(state) = at {
            let open = edge.guard.is_none_or(|guard| bits.clone().allows(guard));
            if state == edge.source && edge.trigger == trigger && open {
                candidates.push((depth, index));
            }
            (depth, at) = (depth + 1, chart.states[state].parent);
        }
    }
    candidates.into_iter().min().map(|(_, index)| index)
}

fn check_against_reference(chart: &Chart, bits: u64, choices: &[u8]) -> Result<(), TestCaseError> {
    let mut triggers: Vec<Trigger> = chart.edges.iter().map(|edge| edge.trigger).collect();
    triggers.retain(|&trigger| trigger != Trigger::Always);
    let mut interpreter = Bits { bits, done: vec![] };
    let mut inside: Vec<usize> = vec![];
    let entered = step::enter(chart, &mut interpreter);
    check_trace(&mut inside, &entered.trace, chart)?;
    let mut state = entered.state;
    for &choice in choices.iter().filter(|_| !triggers.is_empty()) {
        prop_assert!(
            expected(chart, state, Trigger::Always, &interpreter).is_none(),
            "the step ended in a transient state"
        );
        prop_assert_eq!(inside.last(), Some(&state));
        prop_assert!(chart.states[state].initial.is_none(), "the step ended in a compound state");
        let trigger = triggers[usize::from(choice) % triggers.len()];
        interpreter.done.clear();
        let walk = step::step(chart, state, trigger, &mut interpreter);
        let first = expected(chart, state, trigger, &interpreter);
        prop_assert_eq!(walk.as_ref().map(|walk| walk.edges[0]), first);
        let Some(walk) = walk else { continue };
        let acted = walk.edges.iter().flat_map(|&edge| chart.edges[edge].actions.iter().copied());
        prop_assert_eq!(
            acted.collect::<Vec<_>>(),
            interpreter.done.clone(),
            "actions run in transition order"
        );
        for pair in walk.edges.windows(2) {
            let rest = chart.edges[pair[0]].target.map(|target| chart.leaf(target));
            let next = rest.and_then(|rest| expected(chart, rest, Trigger::Always, &interpreter));
            prop_assert_eq!(next, Some(pair[1]), "`always` transitions follow the same rules");
        }
        let last = walk.edges.last().and_then(|&edge| chart.edges[edge].target);
        prop_assert_eq!(walk.arrived, last.is_some());
        prop_assert_eq!(walk.state, last.map_or(state, |target| chart.leaf(target)));
        prop_assert_eq!(
            walk.arrived,
            !walk.trace.is_empty(),
            "a step with a target exits or enters a state"
        );
        check_trace(&mut inside, &walk.trace, chart)?;
        state = walk.state;
    }
    Ok(())
}

/// Checks that states are exited from the inside out and entered from the outside in.
fn check_trace(
    inside: &mut Vec<usize>,
    trace: &[Crossing],
    chart: &Chart,
) -> Result<(), TestCaseError> {
    for crossing in trace {
        match *crossing {
            Crossing::Left(state) => prop_assert_eq!(inside.pop(), Some(state)),
            Crossing::Entered(state) => {
                prop_assert_eq!(inside.last().copied(), chart.states[state].parent);
                inside.push(state);
            }
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn random_charts_match_reference_or_are_rejected(
        states in proptest::collection::vec(random_state(), 2..9),
        bits in any::<u64>(),
        choices in proptest::collection::vec(any::<u8>(), 0..30),
    ) {
        if let Ok(chart) = Chart::parse(&random_chart(&states).to_string()) {
            check_against_reference(&chart, bits, &choices)?;
        }
    }
}

/// The property above would hold trivially if all random charts were rejected.
#[test]
fn enough_random_charts_are_valid() {
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    let strategy = proptest::collection::vec(random_state(), 2..9);
    let mut valid = 0;
    for _ in 0..500 {
        let states = strategy.new_tree(&mut runner).expect("a tree").current();
        valid += usize::from(Chart::parse(&random_chart(&states).to_string()).is_ok());
    }
    assert!(valid > 100, "only {valid} of 500 random charts are valid");
}
