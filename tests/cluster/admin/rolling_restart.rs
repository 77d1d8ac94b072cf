//! Tests `ctl restart --rolling` on three nodes under write load.
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Spec, bin_dir, open_to_all, wait_until};
use crate::harness::http;
use crate::harness::writers::WriteLog;

/// The shortest interval without an acknowledged write that is printed.
const PAUSE_MIN: Duration = Duration::from_millis(100);

fn set(cluster: &Cluster, name: &str, value: &str) {
    cluster.configure(0, &json!({"postgresql": {"parameters": {name: value}}}));
    // The request of a rolling restart waits for the configuration that its own node knows.
    wait_until("the change on node 0", 60, || {
        let config = http::get_json(&cluster.nodes[0].rest(), "/config").unwrap_or_default();
        config["postgresql"]["parameters"][name] == value
    });
}

fn roll(cluster: &Cluster, options: &[&str]) -> (i32, String) {
    cluster.ctl(0, &[&["restart", "--rolling", "--pending", "--force"], options].concat())
}

#[track_caller]
fn assert_setting(cluster: &Cluster, name: &str, value: &str) {
    for node in &cluster.nodes {
        wait_until(&format!("{name} = {value} on {}", node.name), 60, || {
            node.sql(&format!("SHOW {name}")).as_deref() == Some(value)
        });
    }
}

fn progress(cluster: &Cluster, k: usize) -> Value {
    http::get_json(&cluster.nodes[k].rest(), "/rollout").unwrap_or_default()
}

fn print_pauses(log: &WriteLog, started: Instant) {
    let acked = log.log.iter().filter(|it| it.refused.is_none() && it.answered > started);
    let mut acked: Vec<_> = acked.map(|it| (it.answered, it.node)).collect();
    acked.sort();
    println!("{} writes were acknowledged; pauses of at least {PAUSE_MIN:?}:", acked.len());
    for pair in acked.windows(2) {
        let ((from, old), (to, new)) = (pair[0], pair[1]);
        if to - from >= PAUSE_MIN || old != new {
            let cause = if old == new { "" } else { " (the switchover)" };
            let (at, ms) = ((from - started).as_secs_f64(), (to - from).as_millis());
            println!("  {ms} ms at {at:.1} s{cause}");
        }
    }
}

/// With `--no-capture`, prints the total time and the write pauses for the default `--drain`.
/// Spec: ROL-1, ROL-3, ROL-6.
#[test]
fn rolling_restart_under_load_switches_over_once() {
    let Some(cluster) = Cluster::start_all(Spec::steady().in_default_mode()) else { return };
    cluster.configure(0, &json!({"synchronous_mode": true}));
    set(&cluster, "max_connections", "120");
    let leader = cluster.leader();
    wait_until("a synchronous standby", 60, || {
        cluster.nodes[leader].sql("SHOW synchronous_standby_names").is_some_and(|it| !it.is_empty())
    });
    let (timeline, writers) = (cluster.timeline(leader), cluster.writers());
    let started = Instant::now();
    let (code, output) = roll(&cluster, &[]);
    let (total, ended) = (started.elapsed(), Instant::now());
    assert_eq!(code, 0, "{output}");
    wait_until("writes on the new leader", 60, || writers.acked_since(ended) > 0);
    let log = writers.stop();
    println!("{output}\nthe rolling restart took {:.1} s", total.as_secs_f64());
    print_pauses(&log, started);

    assert_setting(&cluster, "max_connections", "120");
    let next = cluster.wait_settled(60);
    assert!(next != leader && cluster.timeline(next) == timeline + 1);
    cluster.wait_rows_on_all_nodes(&log.acked());
    wait_until("the events", 60, || cluster.ctl(0, &["events"]).1.matches("is back").count() == 3);
    wait_until("no further restart", 60, || {
        roll(&cluster, &["--dry-run"]).1.contains("No member needs a restart")
    });
}

/// Spec: ROL-1, ROL-2, ROL-4, ROL-6.
#[test]
fn rolling_restart_drains_cancels_and_lowers_limit_despite_killed_daemon() {
    let Some(mut cluster) = Cluster::start_all(Spec::steady()) else { return };
    let leader = cluster.leader();
    let (rest, first) = (cluster.nodes[leader].rest(), cluster.others(leader)[0]);
    let post = |body: &str| http::post(&rest, "/rollout", body).map(|(code, _)| code);
    for invalid in [r#"{"drain": -1}"#, r#"{"timeout": 0}"#, r#"{"inplace": true}"#] {
        assert_eq!(post(invalid), Some(400), "{invalid}");
    }
    let replica_check = |code: u16| {
        wait_until(&format!("/replica to return {code}"), 60, || {
            http::get(&cluster.nodes[first].rest(), "/replica").is_some_and(|it| it.0 == code)
        });
    };
    let postmaster = cluster.nodes[first].postmaster();
    assert_eq!(post(r#"{"drain": "1h"}"#), Some(202));
    replica_check(503);
    assert_eq!(post("{}"), Some(409));
    assert_eq!(cluster.ctl(leader, &["restart", "--cancel"]).0, 0);
    replica_check(200);
    assert_eq!(cluster.nodes[first].postmaster(), postmaster);

    set(&cluster, "max_connections", "30");
    wait_until("the plan for a lowered limit", 60, || {
        roll(&cluster, &["--dry-run"]).1.contains("cannot lower max_connections")
    });
    assert_eq!(post(r#"{"restart_pending": true, "drain": 2}"#), Some(202));
    wait_until("the leader's turn to be over", 120, || {
        progress(&cluster, leader)["done"].as_array().is_some_and(|done| !done.is_empty())
    });
    cluster.nodes[leader].kill_daemon();
    cluster.start(leader);
    wait_until("the end", 180, || progress(&cluster, first)["state"] == "done");
    assert_setting(&cluster, "max_connections", "30");
    assert_eq!(cluster.leader(), leader);
}

/// `postgres` is a script here, so that it can be replaced by a release that does not start.
/// Spec: ROL-7, ROL-8.
#[test]
fn minor_upgrade_that_does_not_start_halts_at_first_replica() {
    let Some(real) = bin_dir() else { return };
    let dir = tempfile::tempdir().expect("a directory");
    open_to_all(dir.path());
    let programs = fs::read_dir(&real).expect("the binaries").map(|it| it.expect("a file"));
    for program in programs.filter(|it| it.file_name() != "postgres") {
        symlink(program.path(), dir.path().join(program.file_name())).expect("a link");
    }
    let install = |prelude: &str| {
        let (new, real) = (dir.path().join("new"), real.display());
        fs::write(&new, format!("#!/bin/sh\n{prelude}\nexec {real}/postgres \"$@\"\n"))
            .expect("ok");
        fs::set_permissions(&new, fs::Permissions::from_mode(0o755)).expect("chmod");
        fs::rename(new, dir.path().join("postgres")).expect("rename");
    };
    install("");
    let file = json!({"postgresql": {"bin_dir": dir.path()}});
    let Some(cluster) = Cluster::start_all(Spec { file, ..Spec::steady() }) else { return };
    let leader = cluster.leader();
    let number = cluster.nodes[leader].sql("SHOW server_version_num").expect("the version");
    let major = &number[..2];
    let postmasters = || cluster.nodes.iter().map(|node| node.postmaster()).collect::<Vec<_>>();
    let before = postmasters();

    // The pattern for `-C` has spaces, because the data directory's random name can contain `-C`.
    install(&format!(
        "[ \"$1\" = --version ] && exec echo 'postgres (PostgreSQL) {major}.99'\n\
         case \" $* \" in *' -C '*|*--single*|*--check*|*--describe*) ;; *) exit 1;; esac"
    ));
    wait_until("three pending restarts", 60, || {
        cluster.ctl(0, &["list", "-f", "json"]).1.matches(&format!("{major}.99")).count() == 3
    });
    let (code, output) = roll(&cluster, &["--drain", "0", "--timeout", "60"]);
    assert!(code == 1 && output.contains("has halted"), "{output}");
    let first = cluster.others(leader)[0];
    assert!(cluster.others(first).iter().all(|k| postmasters()[*k] == before[*k]), "{output}");
    wait_until("the finding", 60, || cluster.ctl(0, &["doctor"]).1.contains("rolling restart"));

    install("");
    cluster.wait_settled(120);
    let (code, output) = cluster.ctl(0, &["restart", "--rolling", "--force", "--drain", "0"]);
    assert!(code == 0 && output.contains("continuing"), "{output}");
    assert!(cluster.wait_settled(60) != leader);
}
