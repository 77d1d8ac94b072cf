//! Upgrades the members of a running cluster one at a time.
use std::fs;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};

use super::Release;
use super::fixture::{
    COUNT, CREATE, Kept, WITNESS, assert_stopped_node_is_read, scheduled_switchover, spec, stop,
    used_cluster,
};
use crate::failover::suspension::{is_suspended, session, signal_others};
use crate::harness::cluster::{Cluster, Node, wait_until};
use crate::harness::http;
use crate::prerequisite::{has_ptrace, has_root};
use crate::release::{run, run_on, start_with_program, switch_to};
use crate::replication::defaults::wait_for_quorum_standbys;

/// Follows docs/upgrades.md, except that one replica is upgraded last. Each version thereby runs
/// under a leader of the other version.
/// Spec: CON-25.
#[test]
fn rolling_upgrade_under_load_loses_no_writes() {
    let Some(release) = Release::from_environment() else { return };
    let Some(mut cluster) = used_cluster(&release) else { return };
    let (kept, writers) = (Kept::of(&cluster, 0), cluster.writers());
    let (postmaster, scheduled) =
        (cluster.nodes[0].postmaster(), scheduled_switchover(&cluster.nodes[0]));
    for (k, leader) in [(WITNESS, 0), (1, 0), (0, 1), (2, 1)] {
        if k == 0 {
            assert_eq!(cluster.nodes[0].postmaster(), postmaster, "the primary was restarted");
            assert_eq!(scheduled_switchover(&cluster.nodes[1]), scheduled);
            http::delete(&cluster.nodes[0].rest(), "/switchover");
            switch_to(&cluster, leader);
        }
        stop(&mut cluster, &[k]);
        start_with_program(&mut cluster, &Node::program(), &[k]);
        let has_quorum =
            || cluster.nodes[k].dump().is_some_and(|it| it["verdict"]["quorum"] == true);
        wait_until("the upgraded member to rejoin", 60, has_quorum);
        assert_eq!(cluster.wait_settled(60), leader);
        let settled = Instant::now();
        wait_until("writes in the mixed-version cluster", 60, || writers.acked_since(settled) > 50);
        kept.assert_in(&cluster, leader);
        let (code, output) = cluster.ctl(k, &["members", "check"]);
        assert_eq!(code, 0, "{output}");
    }
    let write_log = writers.stop();
    assert_eq!(write_log.overlap_ms(), 0, "two concurrent writers");
    cluster.wait_rows_on_all_nodes(&write_log.acked());
    cluster.wait_same_rows();
}

/// A member of the release does not know the new defaults, and would stop at their entry.
#[test]
fn defaults_change_after_the_last_upgrade() {
    let Some(release) = Release::from_environment() else { return };
    let Some(mut cluster) = Cluster::plan(spec(3, json!({})).in_default_mode()) else { return };
    start_with_program(&mut cluster, &release.program, &[0, 1, 2]);
    let leader = cluster.wait_settled(120);
    cluster.make_table();
    let writers = cluster.writers();
    for k in [leader].into_iter().chain(cluster.others(leader)) {
        let settled = Instant::now();
        wait_until("writes", 60, || writers.acked_since(settled) > 50);
        let names = cluster.nodes[leader].sql("SHOW synchronous_standby_names");
        assert_eq!(names.as_deref(), Some(""), "the release is still running");
        cluster.nodes[k].kill_daemon();
        start_with_program(&mut cluster, &Node::program(), &[k]);
        assert_eq!(cluster.wait_settled(120), leader);
    }
    wait_for_quorum_standbys(&cluster, leader, 2);
    cluster.wait_rows_on_all_nodes(&writers.stop().acked());
}

/// Returns the node's entry for the `standby` flow in a dump.
fn standby_flow(dump: &Value) -> Option<&Value> {
    dump["machines"].as_array()?.iter().find(|machine| machine["flow"] == "standby")
}

/// The release must open a journal that has the tree of the `standby` flow. An unreadable
/// `ahead.json` gives that flow some records, because the WAL is then compared before it streams.
#[test]
fn replica_is_upgraded_rolled_back_and_upgraded_again() {
    let Some(release) = Release::from_environment() else { return };
    let Some(mut cluster) = Cluster::plan(spec(3, json!({}))) else { return };
    start_with_program(&mut cluster, &release.program, &[0, 1, 2]);
    let leader = cluster.wait_settled(120);
    cluster.nodes[leader].column(CREATE).expect("the table is created");
    let k = cluster.others(leader)[0];
    let is_in = |cluster: &Cluster, state: &str| {
        let dump = cluster.nodes[k].dump().unwrap_or_default();
        standby_flow(&dump).is_some_and(|flow| flow["state"] == state)
    };
    let mut rows = 1000;
    let mut assert_replicates = |cluster: &Cluster| {
        cluster.nodes[leader].column("INSERT INTO past VALUES (0)").expect("the row is inserted");
        rows += 1;
        wait_until("the new row", 60, || cluster.nodes[k].sql(COUNT) == Some(rows.to_string()));
    };
    let finding = cluster.nodes[k].state().join("ahead.json");
    stop(&mut cluster, &[k]);
    fs::write(&finding, "{").expect("written");
    start_with_program(&mut cluster, &Node::program(), &[k]);
    assert_replicates(&cluster);
    wait_until("the flow", 60, || is_in(&cluster, "replicating"));
    wait_until("a valid file", 60, || fs::read_to_string(&finding).is_ok_and(|it| it == "null"));
    let dump = run_on(&cluster, k, &Node::program(), "dump", &["--json"]);
    assert!(dump.stdout.contains("verifying_wal"), "{dump:?}");
    fs::write(cluster.root().join("dump.json"), dump.stdout).expect("written");
    for (program, highest) in [(&Node::program(), 0), (&release.program, 1)] {
        let replayed = run(program, &cluster.root(), &["replay", "dump.json"]);
        assert!(replayed.code.is_some_and(|code| code <= highest), "{replayed:?}");
    }
    assert_eq!(run_on(&cluster, k, &release.program, "dump", &[]).code, Some(0));
    stop(&mut cluster, &[k]);
    assert_stopped_node_is_read(&cluster, k, &release);

    start_with_program(&mut cluster, &release.program, &[k]);
    assert_replicates(&cluster);
    cluster.nodes[k].kill_daemon();

    start_with_program(&mut cluster, &Node::program(), &[k]);
    assert_replicates(&cluster);
    wait_until("the resumed flow", 60, || is_in(&cluster, "replicating"));
    let dump = run_on(&cluster, k, &Node::program(), "dump", &["--json"]);
    assert!(dump.stdout.contains("verifying_wal"), "the journal has lost records: {dump:?}");
}

/// The primary is upgraded first, under the guard of the release. Its new guard then suspends it
/// while the other members are frozen.
#[test]
fn guard_of_the_release_is_adopted_or_replaced() {
    let Some(release) = Release::from_environment() else { return };
    let cluster = (has_root() && has_ptrace()).then(|| Cluster::plan(spec(3, json!({}))));
    let Some(mut cluster) = cluster.flatten() else { return };
    start_with_program(&mut cluster, &release.program, &[0, 1, 2]);
    let leader = cluster.wait_settled(120);
    cluster.make_table();
    let session = session(&cluster, leader);
    cluster.nodes[leader].kill_daemon();
    let last_deadline = Instant::now() + Duration::from_secs(10);
    start_with_program(&mut cluster, &Node::program(), &[leader]);
    let writers = cluster.writers();
    wait_until("writes after the old deadline", 60, || writers.acked_since(last_deadline) > 50);
    // An arbiter of the release counts the time in which it was frozen, and would end the lease.
    for k in cluster.others(leader) {
        cluster.nodes[k].kill_daemon();
        start_with_program(&mut cluster, &Node::program(), &[k]);
        assert_eq!(cluster.wait_settled(120), leader);
    }
    signal_others(&cluster, leader, Signal::STOP);
    wait_until("the suspension", 30, || is_suspended(&cluster, leader));
    signal_others(&cluster, leader, Signal::CONT);
    session.value("SELECT txid_current()").expect("the session survives");
}
