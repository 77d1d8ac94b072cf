//! Describes the built-in charts for the web view.
use serde_json::{Map, Value, json};

use crate::chart::{Chart, Edge, Names, Trigger};
use crate::flow::any::{IDS, Visitor, visit};
use crate::machine::FollowsSituation;

fn chart(flow: &str) -> Option<&'static Chart> {
    struct ChartOf;
    impl Visitor for ChartOf {
        type Output = &'static Chart;
        fn visit<F: FollowsSituation>(self) -> &'static Chart {
            F::Names::CHART
        }
    }
    visit(flow, ChartOf)
}

/// Returns the chart of every flow.
pub fn all() -> impl Iterator<Item = &'static Chart> {
    IDS.iter().filter_map(|flow| chart(flow))
}

/// Returns whether the flow ends in this state, or `None` if this version has no such state.
pub(super) fn is_final(flow: &str, state: &str) -> Option<bool> {
    let chart = chart(flow)?;
    Some(chart.states[chart.state(state)?].is_final)
}

/// Returns whether the state runs another flow, or `None` if this version has no such state.
pub(super) fn runs_child(flow: &str, state: &str) -> Option<bool> {
    let chart = chart(flow)?;
    let activity = chart.states[chart.state(state)?].activity.map(|it| &chart.activities[it]);
    Some(activity.is_some_and(|name| name.starts_with("run_") && name.ends_with("_flow")))
}

/// Returns the states, transitions and vocabulary of every chart, by flow.
pub fn descriptions() -> Value {
    let describe = |chart: &Chart| {
        let states: Vec<Value> = (0..chart.states.len()).map(|it| state(chart, it)).collect();
        let vocabulary =
            chart.vocabulary.iter().map(|(name, text)| (name.to_string(), json!(text)));
        json!({"description": chart.description, "initial": chart.states[chart.initial].name,
            "states": states, "vocabulary": vocabulary.collect::<Map<_, _>>()})
    };
    Value::Object(all().map(|chart| (chart.id.to_string(), describe(chart))).collect())
}

fn state(chart: &Chart, index: usize) -> Value {
    let row = &chart.states[index];
    let kind = match () {
        () if row.is_failure => "failure",
        () if row.is_final => "success",
        () if row.initial.is_some() => "compound",
        () if row.activity.is_some() => "working",
        () if chart.edges_of(index).any(|edge| edge.trigger == Trigger::Always) => "decision",
        () => "waiting",
    };
    let transitions: Vec<Value> = chart.edges_of(index).map(|it| transition(chart, it)).collect();
    json!({
        "name": row.name,
        "description": row.description,
        "parent": row.parent.map(|parent| &chart.states[parent].name),
        "kind": kind,
        "activity": row.activity.map(|activity| &chart.activities[activity]),
        "transitions": transitions,
    })
}

fn transition(chart: &Chart, edge: &Edge) -> Value {
    let trigger = match edge.trigger {
        Trigger::Event(event) => chart.events[event].to_string(),
        Trigger::After(delay) => format!("after {}", chart.delays[delay]),
        Trigger::Done => "done".into(),
        Trigger::Error => "error".into(),
        Trigger::Always => "always".into(),
    };
    json!({
        "trigger": trigger,
        "guard": edge.guard.map(|guard| &chart.guards[guard]),
        "target": edge.target.map(|target| &chart.states[target].name),
        "actions": Vec::from_iter(edge.actions.iter().map(|action| &chart.actions[*action])),
        "description": edge.description,
    })
}
