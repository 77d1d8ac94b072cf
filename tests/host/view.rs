//! Tests `surus view` with the dumps of earlier releases, a simulated run and invalid files.
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::golden::sample;

/// Unpacks the files of each node of a release into a directory with the node's name.
fn unpack(release: &str) -> TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    for node in ["n1", "n2", "witness"] {
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "--one-top-level", "-xzf"]).current_dir(&dir);
        assert!(
            tar.arg(sample(release, &format!("{node}.tar.gz"))).status().expect("tar").success()
        );
    }
    dir
}

/// Returns the exit code and the error output.
fn surus(dir: &Path, args: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_surus")).args(args).current_dir(dir).output();
    let output = output.expect("surus runs");
    (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
}

/// Returns the data of the page that `surus view` writes for these files.
fn view(dir: &Path, files: &[&str]) -> Value {
    assert_eq!(surus(dir, &[&["view"], files].concat()), (Some(0), String::new()));
    let html = fs::read_to_string(dir.join("surus.html")).expect("the page exists");
    let (_, rest) = html.split_once("id=\"data\">").expect("the data element");
    serde_json::from_str(rest.split_once("</script>").expect("an end tag").0).expect("JSON")
}

fn column(rows: &Value, key: &str) -> Value {
    rows.as_array().expect("a list").iter().map(|row| row[key].clone()).collect()
}

#[test]
fn dumps_of_earlier_releases_open() {
    for release in
        ["0.1.0", "0.2.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0", "0.9.0", "0.10.0", "0.11.0"]
    {
        let dir = unpack(release);
        let replica_states = match release {
            "0.10.0" | "0.11.0" => json!(["following", "replicating"]),
            _ => json!(["following"]),
        };
        for n1 in ["n1/running-dump.json", "n1/dump.json"] {
            let data = view(dir.path(), &["n2/dump.json", n1, "witness/dump.json"]);
            let members = &data["members"];
            assert_eq!(column(members, "role"), json!(["primary", "replica", "witness"]), "{n1}");
            assert_eq!(column(&members[0]["flows"], "state"), json!(["leading"]), "{n1}");
            assert_eq!(column(&members[1]["flows"], "state"), replica_states, "{n1}");
            assert_eq!(members[1]["sync"], "sync");
            assert_eq!(data["why"]["last_change"]["new_primary"], "n1");
            assert_eq!(data["quorum"].is_null(), n1 == "n1/dump.json");
            let flows = column(&data["history"], "flow");
            assert!(flows.as_array().expect("a list").contains(&json!("promote")), "{flows}");
            assert_eq!(data["entries"].to_string().matches("leads (epoch 1)").count(), 1, "{n1}");
        }
        assert_eq!(view(dir.path(), &["witness/dump.json"])["history"], json!([]));
    }
}

#[test]
fn replay_merges_overlapping_dumps() {
    let dir = unpack("0.6.0");
    let output = |args: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
        let output = command.args(args.split(' ')).current_dir(&dir).output().expect("surus runs");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let replay = output("replay n1/dump.json n2/dump.json n1/running-dump.json");
    let (problems, replay) = replay.split_once("\nTimeline\n").expect("a timeline");
    assert_eq!(problems.matches("lacks 1 of n1's commits").count(), 1, "{problems}");
    for event in ["and resumed it", "lacks 1 of n1's commits", "PUT /config {\"ttl\": 25}"] {
        assert_eq!(replay.matches(event).count(), 1, "{event}: {replay}");
    }
    assert_eq!(replay.matches("n1 cluster_init: identifying → publishing").count(), 1, "{replay}");
    assert!(replay.contains("incomplete: no dump of witness"), "{replay}");
    let period = output("replay n1/dump.json --since 0s");
    assert!(!period.contains("\n#1 ") && period.contains("\nMembers at the time"), "{period}");
    let why = output("ctl why --dump n2/dump.json");
    assert!(why.contains("switchover from n2 to n1") && why.contains("Interruption"), "{why}");
}

#[test]
fn dump_with_states_that_no_longer_exist_opens() {
    let dir = unpack("0.2.0");
    let text = fs::read_to_string(dir.path().join("n1/running-dump.json")).expect("the dump");
    let mut dump: Value = serde_json::from_str(&text).expect("JSON");
    let machines = dump["machines"].to_string().replace("\"leading\"", "\"ruling\"");
    dump["machines"] = machines.replace("\"promoted\"", "\"crowned\"").parse().expect("JSON");
    fs::write(dir.path().join("old.json"), dump.to_string()).expect("write the dump");
    let data = view(dir.path(), &["old.json"]);
    assert_eq!(column(&data["members"][0]["flows"], "state"), json!(["ruling"]));
    assert_eq!(data["timeline"]["lanes"].as_array().map(Vec::len), Some(2), "{}", data["timeline"]);
}

#[test]
fn history_of_simulated_run_opens() {
    let dir = tempfile::tempdir().expect("a directory");
    let (code, error) = surus(dir.path(), &["sim", "--seed", "1", "--history", "h.json"]);
    assert_eq!(code, Some(0), "{error}");
    let data = view(dir.path(), &["h.json"]);
    assert_eq!([&data["source"], &data["history"][0]["flow"]], ["simulation", "node"]);
}

#[test]
fn invalid_file_is_refused_and_nothing_is_written() {
    let dir = unpack("0.2.0");
    let dump = fs::read(dir.path().join("n1/dump.json")).expect("the dump");
    fs::write(dir.path().join("cut.json"), &dump[..dump.len() / 2]).expect("write the file");
    let large = File::create(dir.path().join("large.json")).expect("create the file");
    large.set_len(65 << 20).expect("extend the file");
    view(dir.path(), &["n1/dump.json"]);
    fs::rename(dir.path().join("surus.html"), dir.path().join("page.html")).expect("the page");
    for (args, expected) in [
        (&["view", "page.html"][..], "page.html: the file is not a dump"),
        (&["view", "cut.json"], "cut.json: invalid or truncated JSON"),
        (&["view", "n1/dump.json", "large.json"], "64 MiB"),
        (&["view", "n1/dump.json", "-o", "./n1/dump.json"], "is also an input file"),
        (&["view", "n1/dump.json", "-o", "absent/out.html"], "could not write absent/out.html"),
    ] {
        let (code, error) = surus(dir.path(), args);
        assert!(code == Some(2) && error.contains(expected), "{args:?}: {code:?} {error}");
    }
    assert!(!dir.path().join("surus.html").exists());
}
