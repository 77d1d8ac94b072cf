//! Restores from an archive that has more than one history.
use std::fs;
use std::time::Duration;

use super::fixture::{self, Tool, assert_replicas_match, back_up, ctl, query_restored, run};
use crate::harness::cluster::{Cluster, Spec};

/// Returns the present time, in another second than any switch.
fn now(cluster: &Cluster, k: usize) -> String {
    std::thread::sleep(Duration::from_secs(1));
    let time = cluster.nodes[k].sql("SELECT clock_timestamp()::text").expect("the time");
    std::thread::sleep(Duration::from_secs(1));
    time
}

/// Spec: RES-5.
#[test]
fn restore_follows_history_that_was_in_use_at_target() {
    let Some(mut cluster) = fixture::plan(Tool::Script, Spec::steady()) else { return };
    let first = fixture::start(&mut cluster);
    back_up(&cluster, Tool::Script, first);
    let restore = |wanted: i32, words: &[&str]| {
        ctl(&cluster, 0, wanted, &[&["restore", "--drain", "0", "--force"], words].concat())
    };
    let control = |option: &str| ctl(&cluster, 0, 0, &["restore", option, "--force"]);
    let rows = "SELECT string_agg(text, ' ') FROM kept WHERE id <= 0";

    let too_early = now(&cluster, first);
    let second = cluster.others(first)[0];
    ctl(&cluster, 0, 0, &["switchover", "--candidate", &cluster.nodes[second].name, "--force"]);
    assert_eq!(cluster.wait_settled(120), second);
    run(&cluster, second, "INSERT INTO kept VALUES (0, 'abandoned')");
    let abandoned = cluster.timeline(second).to_string();
    restore(0, &["--to-time", &too_early]);
    // No client commits anything between this time and the switch.
    let later = now(&cluster, second);
    control("--switch");
    let leader = cluster.writable().expect("the restored server is the primary");
    assert_replicas_match(&cluster, leader, Some(second));
    control("--finish");
    assert_replicas_match(&cluster, leader, None);

    assert!(restore(0, &["--to-time", &later]).contains("abandoned history"));
    assert_eq!(query_restored(&cluster, leader, rows), "abandoned");
    control("--cancel");
    assert_replicas_match(&cluster, leader, None);

    let choice = format!("--timeline {abandoned} (in use until");
    assert!(restore(1, &["--to-xid", "800"]).contains(&choice));
    for dir in ["data", "space"] {
        fs::remove_dir_all(cluster.root().join("backup").join(dir)).expect("removed");
    }
    back_up(&cluster, Tool::Script, leader);
    let output = restore(1, &["--to-name", "any", "--timeline", &abandoned]);
    assert!(output.contains("not an ancestor") && output.contains("--backup"), "{output}");
}
