//! The states of the flows, which scenario files write as `flow.state`.
use std::fmt;

use serde::{Deserialize, Serialize};
use surus_pure::chart::{Chart, Names};
use surus_pure::flow::any::{self as flows, Visitor};
use surus_pure::machine::FollowsSituation;
use surus_pure::problem::{Problem, problem};

/// A state of a flow, such as `replica_build.backing_off`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct FlowState {
    /// The index in [`flows::IDS`].
    flow: usize,
    /// The index in the states of the flow's chart.
    state: usize,
}

impl FlowState {
    /// Parses `flow.state`. The error lists the states for which `is_allowed` is true, and calls
    /// them by the singular `noun`.
    fn parse(
        text: &str,
        noun: &str,
        is_allowed: fn(&Chart, usize) -> bool,
    ) -> Result<FlowState, Problem> {
        let (flow_name, state_name) = text.split_once('.').unwrap_or((text, ""));
        let Some(flow) = flows::IDS.iter().position(|id| *id == flow_name) else {
            return Err(problem!(
                "`{text}` does not begin with a flow; write flow.state, with one of the flows {}",
                flows::IDS.join(", ")
            ));
        };
        let chart = chart_of(flow);
        if let Some(state) = chart.state(state_name).filter(|state| is_allowed(chart, *state)) {
            return Ok(FlowState { flow, state });
        }
        let allowed = (0..chart.states.len()).filter(|state| is_allowed(chart, *state));
        let names: Vec<&str> = allowed.map(|state| chart.states[state].name.as_ref()).collect();
        if names.is_empty() {
            return Err(problem!("`{text}` is not a {noun}; {flow_name} has no {noun}s"));
        }
        Err(problem!(
            "`{text}` is not a {noun}; the {noun}s of {flow_name} are {}",
            names.join(", ")
        ))
    }

    pub(crate) fn flow(self) -> &'static str {
        flows::IDS[self.flow]
    }

    pub(crate) fn is_final(self) -> bool {
        chart_of(self.flow).states[self.state].is_final
    }

    /// Returns true if `state` of `flow` is this state or is nested in it.
    pub(crate) fn contains(self, flow: &str, state: &str) -> bool {
        let chart = chart_of(self.flow);
        let is_nested = |state| chart.ancestry(state).any(|ancestor| ancestor == self.state);
        flow == self.flow() && chart.state(state).is_some_and(is_nested)
    }
}

fn chart_of(flow: usize) -> &'static Chart {
    struct ChartOf;
    impl Visitor for ChartOf {
        type Output = &'static Chart;
        fn visit<F: FollowsSituation>(self) -> &'static Chart {
            F::Names::CHART
        }
    }
    flows::visit(flows::IDS[flow], ChartOf).expect("every listed flow has a chart")
}

impl fmt::Display for FlowState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.flow(), chart_of(self.flow).states[self.state].name)
    }
}

impl TryFrom<String> for FlowState {
    type Error = Problem;

    fn try_from(text: String) -> Result<FlowState, Problem> {
        FlowState::parse(&text, "state", |_, _| true)
    }
}

impl From<FlowState> for String {
    fn from(state: FlowState) -> String {
        state.to_string()
    }
}

/// A state that runs an operation, such as `replica_build.copying`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Step(pub FlowState);

impl TryFrom<String> for Step {
    type Error = Problem;

    fn try_from(text: String) -> Result<Step, Problem> {
        FlowState::parse(&text, "step", runs_operation).map(Step)
    }
}

/// Returns false for a state that only waits, or that runs a child flow.
fn runs_operation(chart: &Chart, state: usize) -> bool {
    let activity = chart.states[state].activity;
    activity.is_some_and(|activity| !chart.activities[activity].ends_with("_flow"))
}
