//! Checks the explanations of waits against the charts.
use super::states::{Exit, WAITS, find};
use super::*;
use crate::chart::{Chart, Trigger};
use crate::flow::any::{self, Visitor};
use crate::machine::FollowsSituation;
use crate::view::TransitionView;

/// The states in which a flow rests, or which another report explains: the diagnosis of the member
/// or cluster, the progress of a cutover or rolling restart, the activity of the `standby` flow,
/// or the long step that precedes a planned stop.
const EXPLAINED_ELSEWHERE: [(&str, &str); 6] = [
    ("planned_stop", "awaiting_clients refused checkpointing prepared stalled"),
    ("node", "deciding blocked following leading"),
    ("standby_leader", "leading_standbys unrelated_remote"),
    ("cutover", "choosing ready keeping"),
    (
        "rollout",
        "choosing recording waiting_until_safe draining restarting_member restarting_leader \
         switching_over catching_up giving_up",
    ),
    (
        "standby",
        "replicating bypassing_archive verifying_wal protecting_wal skipping_abandoned_wal \
         restarting",
    ),
];

fn charts() -> Vec<&'static Chart> {
    struct ChartOf;
    impl Visitor for ChartOf {
        type Output = &'static Chart;
        fn visit<F: FollowsSituation>(self) -> &'static Chart {
            <F::Names as crate::chart::Names>::CHART
        }
    }
    any::IDS.iter().filter_map(|id| any::visit(id, ChartOf)).collect()
}

/// Returns true if a flow can stay in the state while it has no child flow.
fn can_wait(chart: &Chart, index: usize) -> bool {
    let state = &chart.states[index];
    let activity = state.activity.map_or("", |at| &*chart.activities[at]);
    let runs_flow = activity.starts_with("run_") && activity.ends_with("_flow");
    let is_decision = chart.edges_of(index).any(|edge| edge.trigger == Trigger::Always);
    !state.is_final && state.initial.is_none() && !runs_flow && !is_decision
}

/// Promise P5.
#[test]
fn every_waiting_state_has_one_explanation() {
    let mut listed: Vec<String> =
        WAITS.iter().flat_map(|(_, _, states)| states.split(' ')).map(String::from).collect();
    for (flow, states) in EXPLAINED_ELSEWHERE {
        listed.extend(states.split(' ').map(|state| format!("{flow}.{state}")));
    }
    for chart in charts() {
        for index in (0..chart.states.len()).filter(|index| can_wait(chart, *index)) {
            let name = format!("{}.{}", chart.id, chart.states[index].name);
            let at = listed.iter().position(|it| *it == name);
            listed.remove(at.unwrap_or_else(|| panic!("add {name} to WAITS in states.rs")));
        }
    }
    assert!(listed.is_empty(), "listed twice, or not a waiting state: {listed:?}");
}

#[test]
fn wait_without_command_to_end_it_has_timer() {
    for chart in charts() {
        for (index, state) in chart.states.iter().enumerate() {
            if find(&chart.id, &state.name).is_some_and(|(_, exit)| exit != Exit::Source) {
                assert!(chart.delays_of(index).next().is_some(), "{}.{}", chart.id, state.name);
            }
        }
    }
}

#[test]
fn innermost_flow_waits_since_it_entered_its_state() {
    let machine = |flow: &str, state: &str| {
        let moved = |at, from: &str| TransitionView {
            at,
            from: from.into(),
            to: state.into(),
            ..TransitionView::default()
        };
        MachineView {
            flow: flow.into(),
            state: state.into(),
            since: 9_000,
            until: Some(60_000),
            transitions: vec![moved(1_000, "earlier"), moved(9_000, state)],
            ..MachineView::default()
        }
    };
    let machines = [machine("node", "building"), machine("replica_build", "copying")];
    assert_eq!(waiting_flow(&machines, 10_999), None);
    let found = waiting_flow(&machines, 11_000).expect("the build is waiting");
    assert_eq!((found.state.as_str(), found.elapsed_s, found.left_s), ("copying", 10, Some(49)));
    assert_eq!(waiting_flow(&[machine("node", "following")], 50_000), None);
}
