//! Tests moving the running leader's data directory. The server would keep acknowledging commits
//! outside the configured directory, so it must be stopped before another node accepts writes.
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use rustix::process::Signal;

use crate::harness::cluster::{Cluster, Spec, wait_until, wait_within};
use crate::harness::{http, process};
use crate::provision::origin::tool;

pub fn guard(cluster: &Cluster, k: usize) -> Option<i32> {
    let all = process::of(&cluster.nodes[k].dir);
    all.into_iter().find(|pid| process::title(*pid).starts_with("surus guard"))
}

/// Returns false if the process has exited or the guard has suspended it, with either method.
pub(crate) fn is_running(pid: i32) -> bool {
    let read = |file: &str| fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let is_traced = read("stat").rsplit(')').next().is_some_and(|rest| rest.starts_with(" t"));
    let cgroup = read("cgroup").lines().find_map(|it| Some(it.strip_prefix("0::")?.to_owned()));
    let freeze = format!("/sys/fs/cgroup{}/cgroup.freeze", cgroup.unwrap_or_default());
    let is_frozen = fs::read_to_string(freeze).is_ok_and(|state| state.trim() == "1");
    fs::read_link(format!("/proc/{pid}/cwd")).is_ok() && !is_traced && !is_frozen
}

/// What is at the data directory's path after the move.
#[derive(Clone, Copy, PartialEq)]
enum Replacement {
    Nothing,
    /// A symlink to a copy, as an operator creates when moving the data to another disk.
    LinkToCopy,
}

/// Moves the leader's data directory. Asserts that another node becomes leader only after the old
/// postmaster has stopped running, and that no two nodes acknowledged writes concurrently.
fn assert_failover_after_move(cluster: &Cluster, freeze: bool, replacement: Replacement) {
    let old = cluster.leader();
    let writers = cluster.resume_writers(old);
    wait_until("some writes", 10, || writers.acked().len() > 50);
    let pid = cluster.nodes[old].postmaster().expect("the postmaster is running");
    if freeze {
        cluster.nodes[old].signal(Signal::STOP);
    }
    let (data, aside) = (cluster.nodes[old].data(), cluster.nodes[old].dir.join("aside"));
    let copy = cluster.nodes[old].dir.join("copy");
    if replacement == Replacement::LinkToCopy {
        // Ignore the exit code, because cp fails if the server removes a file during the copy.
        Command::new("cp").arg("-a").args([&data, &copy]).status().expect("cp");
        assert!(copy.join("global/pg_control").exists());
    }
    fs::rename(&data, &aside).expect("move the data directory");
    if replacement == Replacement::LinkToCopy {
        symlink(&copy, &data).expect("create the symlink");
    }
    let leads = |k: usize| {
        k != old && cluster.nodes[k].sql("SELECT pg_is_in_recovery()").as_deref() == Some("f")
    };
    wait_until("another node to become leader", 40, || cluster.numbers().into_iter().any(leads));
    assert!(!is_running(pid), "the old primary could still accept writes");
    if freeze {
        cluster.nodes[old].signal(Signal::CONT);
    }
    if replacement == Replacement::LinkToCopy {
        // A copy of a running server is not a valid backup, so an operator has to replace it.
        assert_eq!(writers.stop().overlap_ms(), 0, "two concurrent writers");
        return;
    }
    let new = cluster.wait_settled(60);
    assert_ne!(new, old, "the old leader has no data");
    assert_eq!(writers.stop().overlap_ms(), 0, "two concurrent writers");
    cluster.wait_same_rows();
    fs::remove_dir_all(aside).expect("no process is using the moved directory");
}

#[test]
fn leader_with_moved_directory_is_stopped_before_failover() {
    let Some(cluster) = Cluster::start_all(Spec::default()) else { return };
    assert_failover_after_move(&cluster, false, Replacement::Nothing);
    eprintln!("the guard also detects the move without its daemon");
    assert_failover_after_move(&cluster, true, Replacement::Nothing);
    eprintln!("the path points to different data than PostgreSQL is using");
    assert_failover_after_move(&cluster, false, Replacement::LinkToCopy);
}

/// The daemon is notified of the guard's exit. It does not wait for periodic maintenance, which
/// runs every 30 seconds here.
/// Spec: SEC-38.
#[test]
fn killed_guard_is_replaced_before_periodic_maintenance() {
    let spec = Spec { nodes: 1, ..Spec::default() };
    let Some(cluster) = Cluster::start_all(spec) else { return };
    let slow = r#"{"ttl": 100, "loop_wait": 30, "retry_timeout": 30}"#;
    wait_until("the change", 20, || {
        let answer = http::patch(&cluster.nodes[0].rest(), "/config", slow);
        answer.is_some_and(|(status, body)| {
            eprintln!("{status} {body}");
            status == 200
        })
    });
    wait_until("the longer loop_wait", 10, || {
        http::get_json(&cluster.nodes[0].rest(), "/config").is_some_and(|c| c["loop_wait"] == 30)
    });
    std::thread::sleep(std::time::Duration::from_secs(2));
    let postmaster = cluster.nodes[0].postmaster();
    for _ in 0..3 {
        let first = guard(&cluster, 0).expect("the node has a guard");
        process::signal(first, Signal::KILL);
        wait_within("the next guard", 20, || guard(&cluster, 0).is_some_and(|pid| pid != first));
    }
    assert_eq!(cluster.nodes[0].postmaster(), postmaster, "PostgreSQL was not restarted");
}

/// Only the next daemon can replace the guard and restart PostgreSQL, which died with the guard.
#[test]
fn guard_killed_with_daemon_is_replaced_on_restart() {
    let spec = Spec { nodes: 1, ..Spec::default() };
    let Some(mut cluster) = Cluster::start_all(spec) else { return };
    wait_until("the node to become leader", 20, || {
        cluster.nodes[0].log_count("the leader with the lock") > 0
    });
    let first = guard(&cluster, 0);
    cluster.nodes[0].kill_daemon();
    process::signal(first.expect("the node has a guard"), Signal::KILL);
    cluster.start(0);
    wait_until("PostgreSQL to be guarded again", 15, || {
        let dump = cluster.nodes[0].dump().unwrap_or_default();
        dump["guard"]["armed"] == true && cluster.nodes[0].postmaster().is_some()
    });
    assert_ne!(guard(&cluster, 0), first);
}

/// Otherwise the node would wait forever for a leader to copy from, even after a restart (P7).
#[test]
fn node_leads_again_after_data_is_moved_back() {
    // The start of a build without a source is logged only as a transition.
    let file = serde_json::json!({"log": {"level": "DEBUG"}});
    let spec = Spec { nodes: 1, file, ..Spec::default() };
    let Some(cluster) = Cluster::start_all(spec) else { return };
    let node = &cluster.nodes[0];
    wait_until("the node to become leader", 20, || node.log_count("the leader with the lock") > 0);
    node.sql("CREATE TABLE kept AS SELECT 7 AS n");
    let aside = node.dir.join("aside");
    fs::rename(node.data(), &aside).expect("move the data directory");
    wait_until("the node to start a replica build", 60, || {
        node.log_count("flow=\"replica_build\"") > 0
    });
    fs::rename(&aside, node.data()).expect("the original path is free");
    wait_until("the node to become leader again", 60, || cluster.writable() == Some(0));
    assert_eq!(node.sql("SELECT n FROM kept").as_deref(), Some("7"));
}

/// pg_ctl observes a successful stop, and the server is then restarted, as under Patroni. A server
/// that pg_ctl restarts itself is taken over under the same lease.
#[test]
fn manual_pg_ctl_stop_succeeds_and_server_restarts() {
    let spec = Spec { nodes: 1, ..Spec::default() };
    let Some(cluster) = Cluster::start_all(spec) else { return };
    let data = cluster.nodes[0].data().display().to_string();
    let before = cluster.nodes[0].postmaster();
    tool("pg_ctl", &["stop", "-D", &data, "-m", "fast", "-t", "90"]);
    wait_until("the server to be writable again", 30, || cluster.writable() == Some(0));
    assert_ne!(cluster.nodes[0].postmaster(), before);

    let epoch = || cluster.nodes[0].dump().expect("a dump")["cluster"]["epoch"].as_u64();
    let (before, log) = (epoch().expect("an epoch"), format!("{data}/manual.log"));
    tool("pg_ctl", &["restart", "-D", &data, "-l", &log, "-t", "90"]);
    assert_eq!(cluster.wait_settled(60), 0);
    assert_eq!(epoch(), Some(before));
}
