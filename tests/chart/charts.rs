//! Tests chart validation and its error messages, and the command line.
//!
//! Each validation test breaks a valid chart in one place. Stepping through charts is covered by
//! the walker tests.
use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use serde_json::{Value, json};
use surus::ctl::command::chart::walk;
use surus_pure::chart::{Chart, Edge, Trigger};
use surus_pure::flow::BUILT_IN;
use surus_pure::flow::any::cause_description;

/// Returns a valid chart that each validation test breaks in one place.
fn valid_chart() -> Value {
    json!({
        "id": "door", "description": "A door.", "initial": "inside",
        "states": {
            "inside": {
                "description": "Somewhere in the house.", "initial": "closed",
                "on": { "burn": "gone" },
                "states": {
                    "closed": { "description": "Shut.", "on": { "push": "opening" } },
                    "opening": {
                        "description": "On its way.",
                        "invoke": { "src": "turn_hinge", "onDone": "open", "onError": "closed" },
                        "after": { "stuck_timeout": "closed" }
                    },
                    "open": { "description": "Wide.", "after": { "draught_delay": "deciding" } },
                    "deciding": {
                        "description": "Which way does the wind blow?",
                        "always": [ { "guard": "windy", "target": "closed" }, { "target": "open" } ]
                    }
                }
            },
            "gone": { "description": "Ashes.", "type": "final", "tags": ["success"] }
        }
    })
}

/// Returns the valid chart with the value at this JSON pointer replaced, or removed if `value` is
/// `null`.
fn broken(pointer: &str, value: Value) -> String {
    let mut chart = valid_chart();
    let (parent, key) = pointer.rsplit_once('/').expect("a pointer has a slash");
    let parent = chart.pointer_mut(parent).expect("the parent exists").as_object_mut();
    let parent = parent.expect("the parent is an object");
    if value.is_null() {
        parent.shift_remove(key).expect("the key exists");
    } else {
        parent.insert(key.to_owned(), value);
    }
    chart.to_string()
}

fn errors(json: &str) -> String {
    let faults = Chart::parse(json).expect_err("the chart must be rejected");
    faults.iter().map(|fault| format!("{fault}\n")).collect()
}

#[track_caller]
fn assert_rejected(pointer: &str, value: Value, expected: &str) {
    let report = errors(&broken(pointer, value));
    assert!(report.contains(expected), "`{expected}` was not reported:\n{report}");
}

#[test]
fn valid_chart_is_accepted() {
    let chart = Chart::parse(&valid_chart().to_string()).expect("the chart is valid");
    assert_eq!(chart.states.len(), 6);
    assert_eq!(chart.states[chart.leaf(chart.initial)].name, "closed");
}

const INSIDE: &str = "/states/inside";
const CLOSED: &str = "/states/inside/states/closed";
const OPENING: &str = "/states/inside/states/opening";
const OPEN: &str = "/states/inside/states/open";
const DECIDING: &str = "/states/inside/states/deciding";

#[test]
fn schema_violation_is_rejected_with_line_number() {
    let report = errors("{\n\"id\": \"x\",\n\"context\": 1 }");
    assert!(report.contains("unknown field `context`") && report.contains("line 3"), "{report}");
    assert_rejected(&format!("{CLOSED}/entry"), json!("ring"), "unknown field `entry`");
    assert_rejected(&format!("{CLOSED}/type"), json!("parallel"), "unknown variant `parallel`");
    assert_rejected(
        &format!("{CLOSED}/on"),
        json!({"push": {"cond": "x"}}),
        "unknown field `cond`",
    );
    assert_rejected(
        &format!("{CLOSED}/on"),
        json!({"push": 7}),
        "a target, a transition or a \
        list of transitions",
    );
    assert_rejected(&format!("{OPENING}/invoke/id"), json!("x"), "unknown field `id`");
}

#[test]
fn names_must_be_snake_case() {
    assert_rejected("/id", json!("Door"), "the chart's id `Door` is not snake_case");
    assert_rejected(
        &format!("{INSIDE}/states/step_2"),
        json!({"description": "x"}),
        "step_2: the name",
    );
    assert_rejected(&format!("{CLOSED}/on/doPush"), json!("open"), "closed: the event `doPush`");
    let edge = json!({"target": "open", "guard": "is-it", "actions": ["Go"]});
    assert_rejected(&format!("{CLOSED}/on/push"), edge.clone(), "the guard `is-it`");
    assert_rejected(&format!("{CLOSED}/on/push"), edge, "the action `Go`");
    assert_rejected(&format!("{OPENING}/invoke/src"), json!("self"), "the activity `self`");
    assert_rejected(&format!("{OPEN}/after/100"), json!("closed"), "open: the delay `100`");
    assert_rejected(
        &format!("{OPEN}/after/pause"),
        json!("closed"),
        "must end in `_timeout` or `_delay`",
    );
}

#[test]
fn names_must_be_unique() {
    let twin = json!({"description": "x", "type": "final", "tags": ["success"]});
    assert_rejected("/states/open", twin, "open: two states share this name");
    let twice = valid_chart().to_string().replace("\"push\":", "\"push\":\"open\",\"push\":");
    assert!(errors(&twice).contains("closed: the event `push` is listed twice"));
    let twice = valid_chart()
        .to_string()
        .replace("\"stuck_timeout\":", "\"stuck_timeout\":\"open\",\"stuck_timeout\":");
    assert!(errors(&twice).contains("opening: the delay `stuck_timeout` is listed twice"));
}

#[test]
fn final_states_require_success_or_failure_tag() {
    let asks = "gone: is final and needs `tags` with either `success` or `failure`";
    assert_rejected("/states/gone/tags", Value::Null, asks);
    assert_rejected("/states/gone/tags", json!([]), asks);
    assert_rejected("/states/gone/tags", json!(["success", "failure"]), asks);
    assert_rejected("/states/gone/tags", json!(["done"]), asks);
    let resting = "open: has `tags`, which only a final state may have";
    assert_rejected(&format!("{OPEN}/tags"), json!(["success"]), resting);
    let chart = Chart::parse(&valid_chart().to_string()).expect("the chart is valid");
    let gone = chart.state("gone").expect("the state exists");
    assert!(!chart.states[gone].is_failure);
    let failed = broken("/states/gone/tags", json!(["failure"]));
    let chart = Chart::parse(&failed).expect("the chart is valid");
    assert!(chart.states[gone].is_failure);
}

#[test]
fn vocabulary_must_document_exactly_the_used_names() {
    let report = |chart: &Chart| -> String {
        chart.vocabulary_faults().iter().map(|fault| format!("{fault}\n")).collect()
    };
    let bare = Chart::parse(&valid_chart().to_string()).expect("the chart is valid");
    for name in ["event `burn`", "guard `windy`", "activity `turn_hinge`", "delay `stuck_timeout`"]
    {
        let asked = format!("the {name} has no description in `meta.vocabulary`");
        assert!(report(&bare).contains(&asked), "{asked}");
    }
    let words = ["burn", "push", "windy", "turn_hinge", "stuck_timeout", "draught_delay"];
    let mut vocabulary: serde_json::Map<String, Value> =
        words.iter().map(|word| (String::from(*word), json!("It is."))).collect();
    let with = |vocabulary: &serde_json::Map<String, Value>| {
        let mut chart = valid_chart();
        chart["meta"] = json!({"vocabulary": vocabulary});
        Chart::parse(&chart.to_string()).expect("the chart is valid")
    };
    assert_eq!(report(&with(&vocabulary)), "");
    assert_eq!(
        with(&vocabulary).fingerprint,
        bare.fingerprint,
        "the vocabulary does not affect the fingerprint"
    );
    vocabulary.insert("pull".into(), json!("Nobody does."));
    assert!(report(&with(&vocabulary)).contains("describes `pull`, which the chart does not use"));
}

#[test]
fn descriptions_are_required() {
    assert_rejected("/description", Value::Null, "the chart has no description");
    assert_rejected(&format!("{OPEN}/description"), Value::Null, "open: has no description");
    assert_rejected(&format!("{OPEN}/description"), json!("  "), "open: has no description");
}

#[test]
fn initial_must_name_a_child_state() {
    assert_rejected(
        "/initial",
        json!("closed"),
        "`initial` does not name a direct child state: `closed`",
    );
    assert_rejected("/states", json!({}), "the chart has no states");
    assert_rejected(
        &format!("{INSIDE}/initial"),
        json!("gone"),
        "inside: `initial` does not name a \
        direct child state",
    );
    assert_rejected(
        &format!("{INSIDE}/initial"),
        Value::Null,
        "inside: has `states` but no `initial`",
    );
    assert_rejected(&format!("{OPEN}/initial"), json!("x"), "open: has `initial` but no `states`");
    assert_rejected(&format!("{OPEN}/states"), json!({}), "open: has an empty `states` object");
}

#[test]
fn targets_must_resolve_as_in_xstate() {
    assert_rejected(
        &format!("{OPENING}/invoke/onDone"),
        json!("opne"),
        "opening: done has an unknown target: `opne`",
    );
    assert_rejected(
        &format!("{OPEN}/after/draught_delay"),
        json!("gone"),
        "after draught_delay has an unknown target",
    );
    assert_rejected(
        &format!("{CLOSED}/on/push"),
        json!("#door.opening"),
        "push has an unknown target",
    );
    assert_rejected(
        &format!("{CLOSED}/on/push"),
        json!("#house.inside"),
        "push has an unknown target",
    );
    assert_rejected(&format!("{CLOSED}/on/push"), json!(".opening"), "push has an unknown target");
    for target in ["#door.inside.opening", "opening"] {
        let chart = broken(&format!("{CLOSED}/on/push"), json!(target));
        Chart::parse(&chart).expect("this target syntax is valid");
    }
    let chart = broken(&format!("{INSIDE}/on/slam"), json!(".closed"));
    Chart::parse(&chart).expect("a leading dot refers to a child state");
}

#[test]
fn unreachable_and_dead_end_states_are_rejected() {
    let island = json!({"description": "x", "on": {"push": "open"}});
    assert_rejected(&format!("{INSIDE}/states/island"), island, "island: is unreachable");
    let trap = broken(&format!("{OPEN}/after"), json!({}));
    let trap = trap.replace("\"on\":{\"burn\":\"gone\"},", "");
    assert!(errors(&trap).contains("open: has no outgoing transition"), "{}", errors(&trap));
}

#[test]
fn shadowed_transition_is_rejected() {
    let edges = json!(["opening", {"guard": "windy", "target": "open"}]);
    assert_rejected(&format!("{CLOSED}/on/push"), edges, "closed: push can never lead to open");
    let edges =
        json!([{"guard": "windy", "target": "opening"}, {"guard": "windy", "target": "open"}]);
    assert_rejected(&format!("{CLOSED}/on/push"), edges, "closed: push can never lead to open");
}

#[test]
fn results_require_an_unguarded_transition() {
    let guarded = json!([{"guard": "windy", "target": "open"}]);
    let lost = "may match no transition and be lost";
    assert_rejected(
        &format!("{OPENING}/invoke/onDone"),
        guarded.clone(),
        &format!("opening: done {lost}"),
    );
    assert_rejected(
        &format!("{OPENING}/invoke/onError"),
        Value::Null,
        &format!("opening: error {lost}"),
    );
    assert_rejected(
        &format!("{OPEN}/after/draught_delay"),
        guarded.clone(),
        &format!("draught_delay {lost}"),
    );
    assert_rejected(&format!("{DECIDING}/always"), guarded, &format!("deciding: `always` {lost}"));
}

#[test]
fn result_transitions_require_a_target() {
    let stays = json!({"actions": ["note"]});
    assert_rejected(
        &format!("{OPENING}/invoke/onDone"),
        stays.clone(),
        "opening: done has no target",
    );
    assert_rejected(
        &format!("{OPEN}/after/draught_delay"),
        stays,
        "open: after draught_delay has no target",
    );
}

#[test]
fn operation_requires_timeout_unless_child_flow() {
    let pointer = format!("{OPENING}/after");
    assert_rejected(
        &pointer,
        Value::Null,
        "opening: runs an activity (`turn_hinge`) but has no `after`",
    );
    let child = broken(&pointer, Value::Null).replace("turn_hinge", "run_hinge_flow");
    Chart::parse(&child).expect("a child flow enforces the timeouts itself");
}

#[test]
fn compound_transient_and_final_states_reject_extra_keys() {
    let work = json!({"src": "x", "onDone": "gone", "onError": "gone"});
    assert_rejected(&format!("{INSIDE}/invoke"), work.clone(), "inside: contains states");
    assert_rejected(
        &format!("{INSIDE}/after"),
        json!({"x_delay": "gone"}),
        "inside: contains states",
    );
    assert_rejected("/states/gone/invoke", work, "gone: is final");
    assert_rejected("/states/gone/on", json!({"push": "inside"}), "gone: is final");
    assert_rejected(
        &format!("{DECIDING}/on"),
        json!({"push": "open"}),
        "deciding: has `always`, so",
    );
}

#[test]
fn always_cycle_is_rejected() {
    let back = json!({"always": ["deciding"], "description": "x"});
    let chart = broken(OPEN, back);
    let report = errors(&chart);
    assert!(report.contains("open: `always` forms a cycle"), "{report}");
    assert!(report.contains("deciding: `always` forms a cycle"), "{report}");
}

#[test]
fn all_errors_are_reported_together() {
    let chart = broken(&format!("{OPENING}/invoke/onDone"), json!("opne")).replace("Wide.", "");
    assert_eq!(errors(&chart).lines().count(), 2, "{}", errors(&chart));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn parser_never_panics(text in "\\PC{0,200}") {
        let _ = Chart::parse(&text);
        let _ = Chart::parse(&valid_chart().to_string().replace("closed", &text.replace(['"', '\\'], "")));
    }
}

// ---------------------------------------------------------------------------------------------
// Built-in charts

/// Tables, replays and tooltips print each description after its name, so it must fit on one line.
#[test]
fn built_in_vocabulary_descriptions_are_short() {
    for (name, json) in BUILT_IN {
        let chart = Chart::parse(json).unwrap_or_else(|_| panic!("{name} was checked by build.rs"));
        for (word, description) in chart.vocabulary.iter() {
            let fits = description.ends_with('.') && description.chars().count() < 110;
            assert!(
                fits,
                "{name}: the description of `{word}` must end with a period and be shorter than \
                 110 characters"
            );
        }
    }
}

/// Returns the states that are reachable without any of these activities completing successfully.
fn reached_without(chart: &Chart, work: &[&str]) -> BTreeSet<usize> {
    let is_end = |edge: &&Edge| {
        let activity = chart.states[edge.source].activity.map(|at| &*chart.activities[at]);
        edge.trigger == Trigger::Done && activity.is_some_and(|name| work.contains(&name))
    };
    let (mut reached, mut todo) = (BTreeSet::new(), vec![chart.leaf(chart.initial)]);
    while let Some(state) = todo.pop() {
        if reached.insert(state) {
            let edges = chart.ancestry(state).flat_map(|at| chart.edges_of(at));
            let edges = edges.filter(|edge| !is_end(edge));
            todo.extend(edges.filter_map(|edge| edge.target).map(|to| chart.leaf(to)));
        }
    }
    reached
}

/// Ordering constraints: a flow, the activities of which one must succeed first, and the activity
/// or final state that may only follow.
const ORDER: &[(&str, &[&str], &str)] = &[
    ("bootstrap", &["seal_cluster"], "bootstrapped"),
    ("bootstrap", &["stop_failed"], "set_aside"),
    ("bootstrap", &["verify_restored"], "start_restored"),
    ("bootstrap", &["check_target"], "create_superuser"),
    ("cluster_init", &["arm_guard"], "run_bootstrap_flow"),
    ("cluster_init", &["arm_guard"], "start_adopted"),
    ("cluster_init", &["publish"], "initialised"),
    ("cluster_init", &["read_identity"], "publish"),
    ("cluster_init", &["stop_postgres"], "set_aside"),
    ("demote", &["disarm_guard"], "record_handover"),
    ("demote", &["disarm_guard"], "release_lease"),
    ("demote", &["stop_postgres", "stop_postgres_at_once"], "disarm_guard"),
    ("promote", &["arm_guard"], "promote"),
    ("promote", &["promote"], "promoted"),
    ("rejoin", &["check_divergence"], "set_aside"),
    ("rejoin", &["check_divergence"], "start_standby"),
    ("rejoin", &["stop_postgres"], "rewind"),
    ("replica_build", &["check_method"], "clear_data_directory"),
    ("replica_build", &["verify_copy"], "start_postgres"),
    ("replica_build", &["watch_replay"], "streaming"),
    ("restart", &["arm_guard"], "start_postgres"),
    ("switchover", &["await_followed"], "stop_postgres"),
    ("switchover", &["await_received"], "release_lease"),
    ("switchover", &["disarm_guard"], "release_lease"),
    ("switchover", &["stop_postgres"], "disarm_guard"),
];

/// A failure or timeout that bypassed one of these steps could create a second writer, lose
/// commits, or treat a partially created cluster as complete. Promises P1 to P4.
#[test]
fn no_failure_path_bypasses_required_step() {
    for (flow, first, then) in ORDER {
        let (_, json) = BUILT_IN.iter().find(|(name, _)| name == flow).expect("a flow");
        let chart = Chart::parse(json).expect("build.rs has checked it");
        let is_target = |state: &usize| {
            let row = &chart.states[*state];
            row.name == *then || row.activity.is_some_and(|at| chart.activities[at] == *then)
        };
        assert!((0..chart.states.len()).any(|state| is_target(&state)), "{flow} has no {then}");
        let early = reached_without(&chart, first);
        assert!(!early.iter().any(is_target), "{flow}: {then} without {first:?}");
    }
}

/// A record's cause is explained by its leading name, regardless of any error output that follows.
#[test]
fn cause_is_explained_by_leading_name() {
    let named = |cause| cause_description("rejoin", cause).map(|(name, _)| name);
    assert_eq!(named("done rewind"), Some("rewind"));
    assert_eq!(named("failed rewind: no stop_postgres here"), Some("rewind"));
    assert_eq!(named("after rewind_timeout"), Some("rewind_timeout"));
    assert_eq!(cause_description("node", "postgres_died").map(|it| it.0), Some("postgres_died"));
    assert_eq!(named("start"), None);
}

/// Child flows that a chart starts under an alias because their input differs. A recovery restarts
/// a crashed server, and the other aliases are demotions with different reasons and speeds.
///
/// An activity named `run_…_flow` must refer to an existing flow, or the chart would wait forever.
const FLOW_ALIASES: &[(&str, &str)] = &[
    ("recovery", "restart"),
    ("release", "demote"),
    ("failover", "demote"),
    ("stop", "demote"),
    ("demotion", "demote"),
    ("shutdown", "demote"),
    ("step_down", "demote"),
    ("yield", "demote"),
];

#[test]
fn child_flows_exist() {
    for (name, json) in BUILT_IN {
        let chart = Chart::parse(json).unwrap_or_else(|_| panic!("{name} was checked by build.rs"));
        for activity in chart.activities.iter() {
            let child = activity.strip_prefix("run_").and_then(|it| it.strip_suffix("_flow"));
            let child = child.map(|child| match FLOW_ALIASES.iter().find(|(it, _)| *it == child) {
                Some((_, flow)) => flow,
                None => child,
            });
            let known = child.is_none_or(|child| BUILT_IN.iter().any(|(name, _)| *name == child));
            assert!(known, "{name}: `{activity}` names no chart");
        }
    }
}

#[test]
fn step_command_prints_trace() {
    let chart = Chart::parse(&valid_chart().to_string()).expect("the chart is valid");
    let events = ["push", "done", "push", "after:draught_delay", "burn", "push"];
    let events = events.map(String::from);
    let answers = BTreeMap::from([("windy".to_owned(), true)]);
    let mut lines = String::new();
    let emit = |line: &str| {
        lines += line;
        lines.push('\n');
        Ok(())
    };
    walk(&chart, &events, answers, |_| None, emit).expect("every guard has a value");
    assert_eq!(
        lines,
        "start\n  entered inside\n  entered closed\n  in closed, resting\n\
         push\n  left closed\n  entered opening\n  in opening, working: turn_hinge\n\
         done\n  left opening\n  entered open\n  in open, resting\n\
         push\n  ignored: in open, no transition handles this event\n\
         after:draught_delay\n  left open\n  entered deciding\n  left deciding\n  entered \
         closed\n  in closed, resting\n\
         burn\n  left closed\n  left inside\n  entered gone\n  in gone, final state\n\
         push\n  ignored: gone is a final state\n"
    );
}

#[test]
fn missing_guard_value_and_unknown_event_are_errors() {
    let chart = Chart::parse(&valid_chart().to_string()).expect("the chart is valid");
    let step_error = |events: &[&str]| {
        let events: Vec<String> = events.iter().map(|&event| event.to_owned()).collect();
        let outcome = walk(&chart, &events, BTreeMap::new(), |_| None, |_| Ok(()));
        outcome.expect_err("stepping must fail").to_string()
    };
    let unanswered = step_error(&["push", "done", "after:draught_delay"]);
    assert_eq!(unanswered, "the guard `windy` has no value; add --guard windy=yes or =no");
    assert_eq!(step_error(&["psuh"]), "the chart has no event `psuh`: did you mean `push`?");
}
