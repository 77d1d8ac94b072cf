//! Crashes the daemon right after a journal record is written, at every step of the flows that
//! create and change a cluster. After a restart the flow must resume without repeating any work.
//!
//! Requires a debug build, because only a debug daemon honors SURUS_CRASH_AT.
use std::fs;
use std::thread::JoinHandle;

use crate::admin::single_node::leads;
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;

/// Asserts that the daemon is terminated by a signal at the requested crash point.
#[track_caller]
fn assert_crashed(cluster: &mut Cluster, k: usize, at: &str) {
    assert_eq!(cluster.nodes[k].wait_exit(60), None, "the daemon aborts at {at}");
}

/// Starts the node's daemon once per record and lets it crash there, then starts it normally.
#[track_caller]
fn crash_at_each(cluster: &mut Cluster, k: usize, records: &[&str]) {
    for at in records {
        cluster.start_with(k, &[("SURUS_CRASH_AT", at)]);
        assert_crashed(cluster, k, at);
    }
    cluster.start(k);
}

/// Checks that bootstrap survives crashes at `records`. The crashing node is the one that the
/// cluster selects to bootstrap.
fn assert_bootstrap_survives(nodes: usize, records: &[&str]) {
    // With a shorter `ttl`, the guard would stop PostgreSQL before a restarted daemon renews the
    // lease, and the attempt would fail.
    let spec = Spec { nodes, ttl_s: 60, ..Spec::default() };
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    let initdb_log = cluster.count_initdb();
    (0..nodes).for_each(|k| cluster.start_with(k, &[("SURUS_CRASH_AT", records[0])]));
    let mut crashed = None;
    wait_until(&format!("a crash at {}", records[0]), 60, || {
        crashed = cluster.numbers().into_iter().find(|k| !cluster.nodes[*k].is_running());
        crashed.is_some()
    });
    let bootstrap_node = crashed.expect("a crashed node was found");
    assert_crashed(&mut cluster, bootstrap_node, records[0]);
    crash_at_each(&mut cluster, bootstrap_node, &records[1..]);
    cluster.wait_settled(60);
    let finished =
        fs::read_to_string(initdb_log).expect("initdb was run").matches("finished").count();
    assert_eq!(finished, 1, "after crashes at {records:?}, initdb completed {finished} times");
    let first = cluster.system_identifier(0);
    assert!(first.is_some());
    for k in cluster.numbers() {
        assert_eq!(cluster.system_identifier(k), first);
    }
}

/// Spec: I-5, EX-21.
#[test]
fn bootstrap_resumes_after_crash_at_any_step() {
    let states = ["creating", "starting", "creating_roles", "bootstrapped"];
    let records = states.map(|state| format!("bootstrap:{state}"));
    assert_bootstrap_survives(1, &records.each_ref().map(String::as_str));
    assert_bootstrap_survives(3, &["bootstrap:creating_roles", "cluster_init:publishing"]);
}

#[test]
fn cluster_init_resumes_after_crash_at_any_step() {
    let states = ["arming", "bootstrapping", "identifying", "publishing", "initialised"];
    let records = states.map(|state| format!("cluster_init:{state}"));
    assert_bootstrap_survives(1, &records.each_ref().map(String::as_str));
}

#[test]
fn replica_build_resumes_after_crash_at_any_step() {
    let Some(mut cluster) = Cluster::start_all(Spec::steady()) else { return };
    let writers = cluster.writers();
    let leader = cluster.leader();
    let replica = cluster.others(leader)[0];
    // Each line is one build. Once PostgreSQL has started, the restarted daemon may finish the
    // build from a different state.
    let builds: [&[&str]; 4] = [
        &["waiting", "checking", "clearing", "copying"],
        &["verifying", "starting"],
        &["catching_up"],
        &["streaming"],
    ];
    for states in builds {
        let records: Vec<String> =
            states.iter().map(|state| format!("replica_build:{state}")).collect();
        let records: Vec<&str> = records.iter().map(String::as_str).collect();
        cluster.nodes[replica].kill();
        cluster.nodes[replica].wipe_data();
        crash_at_each(&mut cluster, replica, &records);
        assert_eq!(cluster.wait_settled(60), leader, "after crashes at {records:?}");
        // PostgreSQL streams before the flow ends. Wiping its data now would count as a failure.
        wait_until("the build to end", 60, || {
            let status = http::get_json(&cluster.nodes[replica].rest(), "/patroni");
            status.is_some_and(|status| status["surus"]["node_state"] == "following")
        });
    }
    let write_log = writers.stop();
    assert_eq!(write_log.overlap_ms(), 0);
    cluster.wait_rows_on_all_nodes(&write_log.acked());
}

#[test]
fn promote_resumes_after_crash_at_any_step() {
    // With a shorter `ttl`, the guard would stop a leader whose last commits are unreplicated.
    let Some(mut cluster) = Cluster::start_all(Spec::steady()) else { return };
    let writers = cluster.writers();
    for state in ["arming", "promoting", "recording", "promoted"] {
        let at = format!("promote:{state}");
        let leader = cluster.wait_settled(60);
        let next = cluster.others(leader)[0];
        cluster.nodes[next].kill_daemon();
        cluster.start_with(next, &[("SURUS_CRASH_AT", &at)]);
        switch_over_until_crash(&mut cluster, next);
        assert_crashed(&mut cluster, next, &at);
        cluster.start(next);
        cluster.wait_settled(60);
    }
    let write_log = writers.stop();
    assert_eq!(write_log.overlap_ms(), 0, "two nodes accepted writes");
    cluster.wait_rows_on_all_nodes(&write_log.acked());
    cluster.wait_same_rows();
}

/// Otherwise the restarted daemon would finish the shutdown and exit with code 0, and its service
/// manager would leave the node down.
#[test]
fn shutdown_is_not_resumed_after_crash_at_any_step() {
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 1, ..Spec::default() }) else { return };
    for at in ["node:shutting_down", "demote:demoted", "node:giving_up_vote", "node:stopped"] {
        cluster.start_with(0, &[("SURUS_CRASH_AT", at)]);
        wait_until("the node to become leader", 60, || leads(&cluster));
        assert_eq!(cluster.nodes[0].stop(60), None, "the daemon aborts at {at}");
        cluster.start(0);
        wait_until("the node to become leader", 60, || {
            assert!(
                cluster.nodes[0].is_running(),
                "the restarted daemon exited after a crash at {at}"
            );
            leads(&cluster)
        });
        assert_eq!(cluster.nodes[0].stop(60), Some(0));
    }
}

/// Repeatedly requests a switchover to member `to` until its daemon has exited. A single request
/// may not suffice: another member becomes leader if `to` does not receive all WAL in time, and
/// none does while the arbiter changes.
fn switch_over_until_crash(cluster: &mut Cluster, to: usize) {
    let mut request: Option<JoinHandle<()>> = None;
    wait_until("the next leader's daemon to exit", 180, || {
        let is_pending = request.as_ref().is_some_and(|request| !request.is_finished());
        if !is_pending && let Some(from) = cluster.settled().filter(|leader| *leader != to) {
            request = Some(request_switchover(cluster, from, to));
        }
        !cluster.nodes[to].is_running()
    });
}

/// Requests the switchover from a separate thread, because the responding daemon may crash.
fn request_switchover(cluster: &Cluster, from: usize, to: usize) -> JoinHandle<()> {
    let at = cluster.nodes[from].rest();
    let (from, to) = (&cluster.nodes[from].name, &cluster.nodes[to].name);
    let body = format!("{{\"leader\": \"{from}\", \"candidate\": \"{to}\"}}");
    std::thread::spawn(move || {
        eprintln!("switchover: {:?}", http::post(&at, "/switchover", &body));
    })
}
