use serde_json::{Value, json};

mod cluster;

use super::{Recording, charts};
use crate::cluster::facts::Facts;
use crate::cluster::state::Member;
use crate::view::View;

/// Returns a history file of the node `n1`, in which all transitions have the same time.
fn run(transitions: &[(&str, Option<&str>, &str)]) -> String {
    let row = |(flow, from, to): &(&str, Option<&str>, &str)| json!({"at": "5", "node": "n1", "flow": flow, "record": {"from": from, "to": to}});
    json!({"surus_history": 1, "transitions": Vec::from_iter(transitions.iter().map(row))})
        .to_string()
}

fn data(text: &str) -> Value {
    let mut recording = Recording::default();
    recording.add(text).and_then(|()| recording.data()).expect("the file is valid")
}

fn states(flows: &Value) -> String {
    let flows = flows.as_array().expect("a list");
    Vec::from_iter(flows.iter().filter_map(|flow| flow["state"].as_str())).join(" ")
}

#[test]
fn child_flow_ends_when_its_parent_changes_state() {
    let data = data(&run(&[
        ("node", Some("deciding"), "initialising"),
        ("cluster_init", Some("arming"), "bootstrapping"),
        ("bootstrap", None, "creating"),
        ("node", Some("initialising"), "initialising"),
        ("node", Some("initialising"), "promoting"),
        ("promote", None, "arming"),
        ("promote", Some("arming"), "failed"),
    ]));
    let steps = data["history"].as_array().expect("a list");
    let expected = [
        "initialising",
        "initialising bootstrapping",
        "initialising bootstrapping creating",
        "initialising bootstrapping creating",
        "promoting",
        "promoting arming",
        "promoting failed",
    ];
    assert_eq!(Vec::from_iter(steps.iter().map(|step| states(&step["flows"]))), expected);
    let flows = &data["members"][0]["flows"];
    assert_eq!(states(flows), "promoting");
    assert_eq!(flows[0]["path"], json!(["deciding", "initialising", "promoting"]));
}

#[test]
fn standby_flow_runs_next_to_node_flow_and_its_children() {
    let data = data(&run(&[
        ("node", Some("deciding"), "restarting"),
        ("restart", None, "stopping"),
        ("standby", None, "replicating"),
        ("node", Some("restarting"), "promoting"),
        ("standby", Some("replicating"), "promoted"),
    ]));
    let steps = data["history"].as_array().expect("a list");
    assert_eq!(states(&steps[2]["flows"]), "restarting stopping replicating", "its own step");
    assert_eq!(states(&steps[3]["flows"]), "promoting");
    assert_eq!(states(&steps[4]["flows"]), "promoting promoted");
    assert_eq!(states(&data["members"][0]["flows"]), "promoting");
}

#[test]
fn unknown_states_and_flows_are_kept_as_names() {
    let data = data(&run(&[("node", None, "gone"), ("a", None, "one"), ("b", None, "two")]));
    assert_eq!(states(&data["members"][0]["flows"]), "gone two");
}

#[test]
fn secrets_and_command_output_are_removed() {
    let cause = "failed run_method: get --token geheim1 ended with exit code 3: geheim2";
    let row =
        json!({"at": "5", "node": "n1", "flow": "node", "record": {"to": "a", "cause": cause}});
    let data = data(&json!({"surus_history": 1, "transitions": [row]}).to_string());
    let expected = "failed run_method: get --token <secret> ended with exit code 3";
    assert_eq!(data["history"][0]["cause"], expected);
}

#[test]
fn invalid_files_are_refused_with_a_reason() {
    let history = run(&[("node", None, "inspecting")]);
    for (files, expected) in [
        (vec![&history[..20]], "invalid or truncated JSON"),
        (vec!["[1]"], "neither a dump nor"),
        (vec![r#"{"node": "n1", "schema": 2}"#], "schema 2"),
        (vec![r#"{"node": "n1", "schema": 1, "cluster": 7}"#], "`cluster` in the dump of n1"),
        (vec![r#"{"dumps": []}"#], "empty"),
        (vec![&history[..], &history[..]], "cannot be combined"),
    ] {
        let mut recording = Recording::default();
        let added = files.iter().try_for_each(|text| recording.add(text));
        let error = added.and_then(|()| recording.data()).expect_err(expected).to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn description_lists_kind_and_transitions_of_each_state() {
    let state = &charts::descriptions()["promote"]["states"][0];
    assert_eq!([&state["name"], &state["kind"]], ["arming", "working"]);
    let transitions = state["transitions"].as_array().expect("a list");
    let times_out = |it: &Value| it["trigger"] == "after guard_timeout" && it["target"] == "failed";
    assert!(transitions.iter().any(times_out), "{state}");
}

#[test]
fn outage_in_dump_of_version_0_6_keeps_its_description() {
    let notice = "clients cannot work: logins do not complete".into();
    let (name, remarks) = ("n1".into(), vec![notice]);
    let facts = Facts {
        raft_id: 1,
        name,
        has_postgres: true,
        postmaster_hangs: true,
        remarks,
        ..Facts::default()
    };
    let mut view = View::default();
    view.raft.id = 1;
    view.cluster.members.insert(1, Member { name: "n1".into(), ..Member::default() });
    let dump = json!({"node": "n1", "schema": 1, "cluster": view.cluster, "raft": view.raft,
        "lease": view.lease, "machines": [], "facts": {"1": {"facts": facts, "heard_at": 0}}});
    let findings = data(&dump.to_string())["findings"].to_string();
    assert!(findings.contains("logins do not complete"), "{findings}");
}

#[test]
fn leader_without_transitions_is_absent_once_another_member_is_promoted() {
    let absent = |rows: &[(&str, &str, &str)]| {
        let rows = rows.iter().enumerate().map(|(at, (node, flow, to))| {
            json!({"at": at.to_string(), "node": node, "flow": flow, "record": {"to": to}})
        });
        let file = json!({"surus_history": 1, "transitions": Vec::from_iter(rows)});
        data(&file.to_string())["history"][2]["absent"].clone()
    };
    let (leads, promotes) = (("n1", "node", "leading"), ("n2", "node", "promoting"));
    assert_eq!(absent(&[leads, ("n2", "node", "detaching"), promotes]), json!(["n1"]));
    assert_eq!(absent(&[leads, ("n1", "node", "switching_over"), promotes]), json!([]));
    assert_eq!(absent(&[leads, ("n1", "cutover", "stopping"), promotes]), json!([]));
}
