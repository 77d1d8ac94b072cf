//! Tests of members that run and stream although their data is not the primary's.
use std::fs;
use std::process::Command;
use std::time::Duration;

use serde_json::json;

use crate::admin::scripts::scripts;
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::{http, same_data};
use crate::provision::adopt::pg_ctl;
use crate::provision::rewind::freeze_walsenders;

#[track_caller]
fn ctl(cluster: &Cluster, k: usize, args: &[&str]) {
    let (code, output) = cluster.ctl(k, args);
    assert_eq!(code, 0, "{args:?}: {output}");
}

fn insert(cluster: &Cluster, k: usize, rows: u32) {
    let statement = format!("INSERT INTO acked SELECT generate_series(1, {rows}), {k}");
    cluster.nodes[k].column(&statement).expect("the node accepts writes");
}

/// Kills the primary with rows that no replica has. Returns it and its successor.
fn lose_primary(cluster: &mut Cluster) -> (usize, usize) {
    let old = cluster.leader();
    cluster.nodes[old].column("CHECKPOINT").expect("the node accepts writes");
    cluster.assert_same_data();
    freeze_walsenders(cluster, old);
    insert(cluster, old, 5000);
    assert!(same_data::check(&cluster.nodes, Duration::ZERO).is_err(), "the replicas lack rows");
    cluster.nodes[old].kill();
    let next = cluster.wait_settled(60);
    insert(cluster, next, 1);
    (old, next)
}

/// Runs `work`, and then takes the data of the stopped member back to its present state.
fn revert_after(cluster: &mut Cluster, k: usize, work: impl FnOnce(&mut Cluster)) {
    let (data, saved) = (cluster.nodes[k].data(), cluster.root().join("saved"));
    assert!(Command::new("cp").arg("-a").args([&data, &saved]).status().expect("cp").success());
    work(cluster);
    fs::rename(&data, cluster.root().join("discarded")).expect("move the data");
    fs::rename(&saved, &data).expect("move the data");
}

/// Runs the daemon until its journal has this record, and kills the whole member.
fn crash_at(cluster: &mut Cluster, k: usize, record: &str) {
    cluster.start_with(k, &[("SURUS_CRASH_AT", record)]);
    assert_eq!(cluster.nodes[k].wait_exit(60), None, "the daemon aborts at {record}");
    cluster.nodes[k].kill();
}

fn start_as_standby(cluster: &Cluster, k: usize, args: &[&str]) {
    fs::remove_file(cluster.nodes[k].data().join("postmaster.pid")).ok();
    let signal = cluster.nodes[k].data().join("standby.signal");
    fs::write(&signal, "").expect("create the file");
    cluster.chown_to_daemon_user(&signal);
    pg_ctl(cluster, k, &[args, &["start"]].concat());
}

/// Waits until the member is out of service for its data. Returns the remedy of that finding.
#[track_caller]
fn wait_diverged(cluster: &Cluster, k: usize) -> String {
    let (node, mut remedy) = (&cluster.nodes[k], None);
    wait_until("the finding", 60, || {
        let report = http::get_json(&node.rest(), "/doctor").unwrap_or_default();
        let mut findings = report["findings"].as_array().into_iter().flatten();
        let found = findings.find(|it| it["id"] == "diverged" && it["member"] == node.name);
        remedy = found.filter(|it| it["severity"] == "critical").map(|it| it["remedy"].to_string());
        remedy.is_some()
    });
    for path in ["/replica", "/read-only", "/readiness"] {
        assert_eq!(http::get(&node.rest(), path).map(|(code, _)| code), Some(503), "{path}");
    }
    let list = http::get_json(&node.rest(), "/cluster").unwrap_or_default();
    assert_eq!(list["members"][k]["lag"], "unknown", "{list}");
    remedy.unwrap_or_default()
}

/// Runs the first command in a remedy.
#[track_caller]
fn follow(cluster: &Cluster, k: usize, remedy: &str, option: &str) {
    let command = remedy.split('`').nth(1).expect("the remedy has a command");
    ctl(cluster, k, &Vec::from_iter(command.split(' ').skip(2).chain([option])));
}

#[track_caller]
fn assert_rewound(cluster: &Cluster, k: usize) {
    cluster.wait_same_rows();
    cluster.wait_settled(60);
    cluster.assert_same_data();
    assert!(!cluster.nodes[k].dir.join("data.diverged").exists(), "the member was copied again");
}

/// A former primary that finds no leader is started as a standby. pg_ctl does that here, so that the
/// start can be interrupted at exact points.
fn assert_interrupted_returns_are_rewound(has_archive: bool) {
    let dir = scripts();
    let archive = dir.path().display();
    let restore = if has_archive { format!("cp {archive}/%f %p") } else { String::new() };
    let store = format!("cp %p {archive}/%f.new && mv {archive}/%f.new {archive}/%f");
    let file = match has_archive {
        true => json!({"postgresql": {
            "parameters": {"archive_mode": "on", "archive_command": store},
            "recovery_conf": {"restore_command": restore},
        }}),
        false => json!({}),
    };
    let Some(mut cluster) = Cluster::start_all(Spec { file, ..Spec::default() }) else { return };

    // The start is stopped before its crash recovery, and the daemon crashes at each later step.
    let (old, _) = lose_primary(&mut cluster);
    // The next daemon then compares the files, even if it is slow to find the leader.
    revert_after(&mut cluster, old, |cluster| crash_at(cluster, old, "node:rejoining"));
    let held = format!("-c restore_command='touch {archive}/held; exec sleep 600'");
    start_as_standby(&cluster, old, &["-W", "-o", &held]);
    wait_until("the startup process", 30, || dir.path().join("held").exists());
    pg_ctl(&cluster, old, &["stop"]);
    for record in ["rejoin:comparing", "rejoin:rewinding", "rejoin:starting", "rejoin:rejoined"] {
        crash_at(&mut cluster, old, record);
    }
    cluster.start(old);
    assert_rewound(&cluster, old);

    // The server is killed after its crash recovery.
    let (old, _) = lose_primary(&mut cluster);
    crash_at(&mut cluster, old, "node:inspecting");
    start_as_standby(&cluster, old, &[]);
    cluster.nodes[old].kill();
    cluster.start(old);
    assert_rewound(&cluster, old);

    // The server keeps running. With the history from the archive, it streams the new timeline.
    let (old, next) = lose_primary(&mut cluster);
    ctl(&cluster, next, &["pause"]);
    let port = cluster.address(next).postgresql;
    let upstream = format!("host=127.0.0.1 port={port} user=replicator password=repl-geheim");
    let options = format!("-c restore_command='{restore}' -c primary_conninfo='{upstream}'");
    let segment = cluster.nodes[next].sql("SELECT pg_walfile_name(pg_current_wal_insert_lsn())");
    let history = dir.path().join(format!("{}.history", &segment.expect("a file name")[..8]));
    wait_until("the archived history", 30, || !has_archive || history.exists());
    start_as_standby(&cluster, old, &["-o", &options]);
    let manual = cluster.nodes[old].postmaster();
    cluster.start(old);
    let remedy = wait_diverged(&cluster, old);
    assert_eq!(cluster.nodes[old].postmaster(), manual, "the cluster is paused");
    follow(&cluster, next, &remedy, "--wait");
    assert_rewound(&cluster, old);
}

#[test]
fn interrupted_return_with_archive_is_rewound() {
    assert_interrupted_returns_are_rewound(true);
}

#[test]
fn interrupted_return_without_archive_is_rewound() {
    assert_interrupted_returns_are_rewound(false);
}

/// Gives the stopped primary of a paused cluster older files. The lost WAL begins with `statement`.
/// Returns the cluster, its primary and the replica with the lost rows.
fn revert_stopped_primary(statement: &str) -> Option<(Cluster, usize, usize)> {
    let file = json!({"postgresql": {"recovery_conf": {"restore_command": "false"}}});
    let mut cluster = Cluster::start_all(Spec { nodes: 2, file, ..Spec::steady() })?;
    let (primary, replica) = (cluster.leader(), 1 - cluster.leader());
    ctl(&cluster, primary, &["pause", "--wait"]);
    pg_ctl(&cluster, primary, &["stop"]);
    revert_after(&mut cluster, primary, |cluster| {
        pg_ctl(cluster, primary, &["start"]);
        cluster.nodes[primary].column(statement).expect("the statement succeeds");
        insert(cluster, primary, 5000);
        cluster.wait_same_rows();
        pg_ctl(cluster, primary, &["stop"]);
    });
    Some((cluster, primary, replica))
}

/// An operator starts the primary on older files, which Surus cannot prevent.
fn revert_primary_in_pause(statement: &str) -> Option<(Cluster, usize, usize)> {
    let (cluster, primary, replica) = revert_stopped_primary(statement)?;
    pg_ctl(&cluster, primary, &["start"]);
    wait_diverged(&cluster, replica);
    wait_until("the end of the replication", 30, || {
        cluster.nodes[replica].sql("SHOW primary_conninfo").as_deref() == Some("")
    });
    let command = "SELECT setting FROM pg_file_settings WHERE name = 'restore_command'";
    assert_eq!(cluster.nodes[replica].sql(command).as_deref(), Some(""));
    assert!(cluster.stored(replica).len() >= 5000, "the replica keeps its rows");
    Some((cluster, primary, replica))
}

const SWITCH: &str = "SELECT pg_switch_wal()";

/// After the restart, the positions no longer show that the replica was ahead.
#[test]
fn replica_ahead_survives_later_writes_and_restart_of_all_nodes() {
    let Some((mut cluster, primary, replica)) = revert_primary_in_pause(SWITCH) else { return };
    let rows = cluster.stored(replica);
    ctl(&cluster, primary, &["resume", "--wait"]);
    cluster.nodes[primary].column(SWITCH).expect("the segment is switched");
    cluster.nodes[primary].column("CREATE TABLE other AS SELECT 1").expect("a write succeeds");
    insert(&cluster, primary, 50_000);
    for k in [replica, primary] {
        cluster.nodes[k].kill();
    }
    for k in [primary, replica] {
        cluster.start(k);
    }
    wait_until("a write", 60, || cluster.nodes[primary].column("DROP TABLE other").is_some());
    follow(&cluster, replica, &wait_diverged(&cluster, replica), "--force");
    assert_eq!(cluster.leader(), replica);
    assert_eq!(cluster.stored(replica), rows);
    cluster.wait_same_rows();
    assert!(cluster.nodes[primary].dir.join("data.diverged").exists(), "the other history is kept");
}

#[test]
fn replica_follows_primary_that_gets_its_files_back() {
    let Some((cluster, primary, _)) = revert_primary_in_pause(SWITCH) else { return };
    pg_ctl(&cluster, primary, &["stop"]);
    let data = cluster.nodes[primary].data();
    fs::rename(&data, cluster.root().join("saved")).expect("move the data");
    fs::rename(cluster.root().join("discarded"), &data).expect("move the data");
    pg_ctl(&cluster, primary, &["start"]);
    ctl(&cluster, primary, &["resume", "--wait"]);
    insert(&cluster, primary, 1);
    cluster.wait_same_rows();
    assert_eq!(cluster.wait_settled(60), primary);
}

/// The primary passes the replica before any daemon can compare them, and overwrites its WAL.
/// PostgreSQL would panic in a promotion.
#[test]
fn replica_stays_readable_after_reverted_primary_has_passed_it() {
    let Some((mut cluster, primary, replica)) = revert_stopped_primary("SELECT 1") else { return };
    let (rows, name) = (cluster.stored(replica), cluster.nodes[replica].name.clone());
    cluster.nodes[primary].stop(60);
    pg_ctl(&cluster, primary, &["start"]);
    cluster.nodes[primary].column("CREATE TABLE other AS SELECT 1").expect("a write succeeds");
    insert(&cluster, primary, 50_000);
    cluster.start(primary);
    wait_until("the end of the replay", 60, || {
        wait_diverged(&cluster, replica).contains("first copy the rows")
    });
    let (code, refusal) =
        cluster.ctl(replica, &["--strict", "failover", "--candidate", &name, "--force"]);
    assert!(code != 0 && refusal.contains("412"), "{refusal}");
    insert(&cluster, primary, 1);
    assert_eq!(cluster.stored(replica), rows);
}

#[test]
fn replica_ahead_of_primary_keeps_its_data_and_can_take_over() {
    let Some((mut cluster, primary, replica)) = revert_primary_in_pause("SELECT 1") else { return };
    let rows = cluster.stored(replica);
    ctl(&cluster, primary, &["resume", "--wait"]);
    insert(&cluster, primary, 1);
    wait_until("the refusal of a switchover", 30, || {
        cluster.ctl(primary, &["switchover", "--dry-run"]).1.contains("diverged")
    });
    follow(&cluster, replica, &wait_diverged(&cluster, replica), "--force");
    let why = http::get_json(&cluster.nodes[replica].rest(), "/why").unwrap_or_default();
    assert_eq!(why["last_change"]["loss"]["status"], "unknown", "{why}");
    assert_eq!(cluster.leader(), replica);
    assert!(wait_diverged(&cluster, primary).contains("move its data directory"));
    let node = &mut cluster.nodes[primary];
    node.stop(60);
    std::fs::rename(node.data(), node.dir.join("kept")).expect("the data is moved");
    cluster.start(primary);
    cluster.wait_rows_on_all_nodes(&rows);
    wait_until("the former primary to serve reads", 60, || {
        http::get(&cluster.nodes[primary].rest(), "/replica").is_some_and(|(code, _)| code == 200)
    });
}

/// The reverted WAL has no commit after the fork, which does not show that none was lost.
#[test]
fn loss_of_reverted_asynchronous_primary_is_unknown() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let old = cluster.leader();
    cluster.nodes[old].column("CHECKPOINT").expect("the node accepts writes");
    revert_after(&mut cluster, old, |cluster| {
        insert(cluster, old, 10);
        lose_primary(cluster);
    });
    cluster.start(old);
    let new = cluster.wait_settled(60);
    let why = http::get_json(&cluster.nodes[new].rest(), "/why").unwrap_or_default();
    assert_eq!(why["last_change"]["loss"]["status"], "unknown", "{why}");
}
