//! Tests replay: the current code repeats the recorded decisions, and differences are reported.
use serde_json::{Value, json};
use surus_pure::replay::Outcome;
use surus_pure::replay::history::History;
use surus_sim::plan::Plan;
use surus_sim::runner::run;

use crate::exhaustive::runs_all_cases;

fn recorded(seed: u64) -> Value {
    run::history(Plan::generate(seed))
}

fn read(file: &Value) -> History {
    History::parse(&file.to_string()).unwrap_or_else(|error| panic!("{error}"))
}

#[test]
fn replay_reproduces_every_transition() {
    let (mut replayed, mut guard_count) = (0, 0);
    for seed in 0..if runs_all_cases() { 24 } else { 10 } {
        let history = read(&recorded(seed));
        for index in 0..history.transitions.len() {
            let again = history.replay(index);
            let what = &history.transitions[index];
            match again.outcome {
                Outcome::Same => replayed += 1,
                Outcome::Began => {}
                other => panic!("seed {seed} #{}: {other:?}\n{what:?}", index + 1),
            }
            guard_count += again.guards.len();
        }
    }
    assert!(
        replayed > 500 && guard_count > 500,
        "{replayed} transitions, {guard_count} guards evaluated"
    );
}

#[test]
fn replay_reports_different_decision() {
    let mut file = recorded(3);
    let rows = file["transitions"].as_array_mut().expect("a list");
    let is_step = |row: &Value| row["flow"] == "node" && row["record"]["to"] == "leading";
    let index = rows.iter().position(is_step).expect("a node becomes the leader");
    rows[index]["record"]["to"] = json!("following");
    let again = read(&file).replay(index);
    assert_eq!(again.outcome, Outcome::Otherwise("the flow would go to leading".into()));

    file["transitions"][index]["record"]["to"] = json!("leading");
    file["transitions"][index]["record"]["knowledge"]["writes"] = json!(false);
    file["transitions"][index]["record"]["knowledge"]["epoch"] = json!(77);
    let Outcome::Otherwise(what) = read(&file).replay(index).outcome else {
        panic!("the difference was not detected")
    };
    assert!(what.contains("with different knowledge"), "{what}");
}

#[test]
fn records_from_other_version_are_not_replayed() {
    let mut file = recorded(3);
    let rows = file["transitions"].as_array_mut().expect("a list");
    let index = rows.iter().position(|row| row["record"]["input"]["Event"].is_object());
    let index = index.expect("a record has an event as its input");
    let input = rows[index]["record"]["input"].take();
    let Outcome::Unknown(why) = read(&file).replay(index).outcome else {
        panic!("the record was replayed")
    };
    assert_eq!(why, "the record was written without its input");
    file["transitions"][index]["record"]["input"] = json!({"Event": "sneezed"});
    let Outcome::Unknown(why) = read(&file).replay(index).outcome else {
        panic!("the record was replayed")
    };
    assert!(why.starts_with("the input was written by an incompatible version: "), "{why}");
    file["transitions"][index]["record"]["input"] = input;
    file["transitions"][index]["flow"] = json!("gardening");
    let Outcome::Unknown(why) = read(&file).replay(index).outcome else {
        panic!("the record was replayed")
    };
    assert_eq!(why, "flow `gardening` does not exist");
}

#[test]
fn record_after_gap_is_not_replayed() {
    let mut file = recorded(3);
    let rows = file["transitions"].as_array_mut().expect("a list");
    let is_step = |row: &Value| row["flow"] == "node" && row["record"]["to"] == "leading";
    let index = rows.iter().position(is_step).expect("a node becomes the leader");
    let seq = rows[index]["record"]["seq"].as_u64().expect("a number");
    rows[index]["record"]["seq"] = json!(seq + 1);
    let Outcome::Unknown(why) = read(&file).replay(index).outcome else {
        panic!("the record was replayed")
    };
    assert_eq!(why, format!("the preceding record {seq} is missing"));
}

#[test]
fn corrupt_file_error_includes_location() {
    let complete = recorded(3).to_string();
    let truncated = &complete[..complete.len() / 2];
    let error = History::parse(truncated).expect_err("the file is truncated");
    assert!(error.to_string().starts_with("line 1, column "), "{error}");
    for (text, expected) in [
        ("{\n  \"surus_history\": 1,\n", "line 3, column 0"),
        ("{\"surus_history\": 9, \"transitions\": []}", "this version of surus reads 1"),
        ("{\"surus_history\": 1, \"transitions\": [{}]}", "transitions[0] has no `node`"),
        ("{\"surus_history\": 1, \"transitions\": []}", "contains no transitions"),
        ("{\"x\": 1}", "neither a dump nor a history"),
        ("[1, 2]", "neither a dump nor a history"),
    ] {
        let error = History::parse(text).expect_err(text);
        assert!(error.says(expected), "{text}: {error}");
        assert_eq!(error.to_string().lines().count(), 1, "{error}");
    }
}

#[test]
fn diff_finds_first_divergent_transition() {
    let file = recorded(3);
    let (one, mut other) = (read(&file), file.clone());
    assert_eq!(one.first_difference(&read(&file)), None);
    other["transitions"][7]["record"]["cause"] = json!("a whim");
    assert_eq!(one.first_difference(&read(&other)), Some(7));
    other["transitions"].as_array_mut().expect("a list").truncate(5);
    assert_eq!(one.first_difference(&read(&other)), Some(5));
}

/// Dumps of a running node and of a stopped node's journal hold the same data in different formats.
#[test]
fn dumps_parse_as_histories() {
    let file = recorded(3);
    let of_one = |row: &&Value| row["node"] == "n0" && row["flow"] == "node";
    let rows: Vec<Value> =
        file["transitions"].as_array().expect("a list").iter().filter(of_one).cloned().collect();
    let at = |row: &Value| format!("2026-01-01T00:{}", row["at"].as_str().unwrap_or_default());
    let live = |row: &Value| json!({"seq": 1, "at_wall": at(row), "record": row["record"]});
    let stopped = |row: &Value| {
        let mut record = row["record"].clone();
        record["at_wall"] = json!(at(row));
        record
    };
    let dump = |rows: Vec<Value>| {
        json!({"node": "n0", "cluster": {"decisions": []},
               "machines": [{"flow": "node", "transitions": rows}]})
    };
    let running = read(&dump(rows.iter().map(live).collect()));
    let from_disk = read(&json!({"dumps": [dump(rows.iter().map(stopped).collect())]}));
    assert_eq!(running.first_difference(&from_disk), None);
    let outcomes = |h: &History| (0..rows.len()).map(|at| h.replay(at).outcome).collect::<Vec<_>>();
    assert_eq!(outcomes(&running), outcomes(&from_disk));
    assert!(outcomes(&running).contains(&Outcome::Same));
}
