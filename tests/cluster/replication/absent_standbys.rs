//! Tests how long commits wait for a standby that is lost or has not connected yet.
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use super::sync::in_role;
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::{http, process};

const NAMES: &str = "SHOW synchronous_standby_names";

/// Starts `servers` servers and then witnesses in quorum mode, until all replicas are synchronous.
fn start(servers: usize, ttl_s: u32) -> Option<(Cluster, usize)> {
    let file = json!({"bootstrap": {"dcs": {"synchronous_mode": "quorum"}}});
    let mut cluster = Cluster::plan(Spec { ttl_s, file, ..Spec::default() })?;
    (servers..3).for_each(|k| cluster.make_witness(k));
    (0..3).for_each(|k| cluster.start(k));
    let leader = cluster.wait_settled(120);
    cluster.make_table();
    await_set(&cluster, leader, servers);
    Some((cluster, leader))
}

fn await_set(cluster: &Cluster, leader: usize, servers: usize) {
    wait_until("the synchronous set", 60, || {
        in_role(cluster, leader, "quorum_standby").len() == servers - 1
    });
}

/// The frozen processes close no connection, and the replica's report outlasts the test's wait.
/// Promise P10.
#[test]
fn commits_resume_before_the_report_of_a_lost_replica_expires() {
    let Some((mut cluster, leader)) = start(2, 120) else { return };
    let (replica, writers) = (1 - leader, cluster.writers());
    cluster.nodes[replica].kill_daemon();
    let (since, names) = (Instant::now(), cluster.nodes[leader].sql(NAMES));
    wait_until("commits while only the replica's daemon is down", 60, || {
        assert_eq!(cluster.nodes[leader].sql(NAMES), names, "the replica still confirms WAL");
        since.elapsed().as_secs() >= 5 && writers.acked_since(since) > 20
    });

    let frozen = process::of(&cluster.nodes[replica].dir);
    frozen.iter().for_each(|pid| process::signal(*pid, Signal::STOP));
    wait_until("the removal", 30, || cluster.nodes[leader].sql(NAMES).as_deref() == Some(""));
    assert_eq!(in_role(&cluster, leader, "quorum_standby"), [""; 0]);
    let since = Instant::now();
    wait_until("commits without the replica", 30, || writers.acked_since(since) > 20);

    cluster.nodes[replica].kill();
    cluster.start(replica);
    wait_until("its return", 60, || in_role(&cluster, leader, "quorum_standby").len() == 1);
    cluster.assert_has_rows(leader, &writers.stop().acked());
}

/// Switches over from `old` to `new`, and commits a row as soon as `new` accepts writes. Returns
/// the row unless the commit was so slow that the primary may have given up its standbys.
fn first_commit(cluster: &Cluster, (old, new): (usize, usize), row: u64) -> Option<u64> {
    let (leader, candidate) = (&cluster.nodes[old].name, &cluster.nodes[new].name);
    let request = json!({"leader": leader, "candidate": candidate}).to_string();
    let at = cluster.nodes[old].rest();
    std::thread::spawn(move || http::post(&at, "/switchover", &request));
    let (requested, mut read_only_at) = (Instant::now(), Instant::now());
    while !cluster.nodes[new].accepts_writes() {
        assert!(requested.elapsed() < Duration::from_secs(60), "the candidate was not promoted");
        read_only_at = Instant::now();
    }
    let names = cluster.nodes[new].sql(NAMES);
    let stored = cluster.nodes[new].sql(&format!("INSERT INTO acked VALUES ({row}) RETURNING id"));
    let is_prompt = read_only_at.elapsed() < Duration::from_millis(1_200);
    assert!(!is_prompt || names.as_deref() != Some(""), "the first commit waits for no standby");
    // A busy checkpointer leaves the placeholder, and no set is proposed.
    let is_named = names.is_some_and(|names| names.starts_with("ANY"));
    stored.filter(|_| is_prompt && is_named).map(|_| row)
}

/// The new primary is lost as soon as it has acknowledged a commit. Promise P2.
#[test]
fn new_primary_is_replaced_without_loss_directly_after_a_switchover() {
    for servers in [2, 3] {
        let Some((mut cluster, mut leader)) = start(servers, 6) else { return };
        let writers = cluster.writers();
        let row = (0..10).find_map(|attempt| {
            cluster.wait_settled(120);
            await_set(&cluster, leader, servers);
            let old = leader;
            leader = (old + 1) % servers;
            first_commit(&cluster, (old, leader), 1_000_000_000 + attempt)
        });
        cluster.nodes[leader].kill();
        let row = row.expect("a standby connects in time after one of the switchovers");
        let successor = cluster.wait_writable(60);
        let mut acked = writers.stop().acked();
        acked.insert(row);
        cluster.assert_has_rows(successor, &acked);
        cluster.start(leader);
        cluster.wait_settled(120);
        wait_until("the end of the temporary setting", 60, || {
            let zeroes = |k: usize| cluster.nodes[k].sql("SHOW wal_init_zero");
            (0..servers).all(|k| zeroes(k).as_deref() == Some("on"))
        });
    }
}

/// Promise P10.
#[test]
fn failover_to_the_only_replica_waits_for_no_standby() {
    let Some((mut cluster, old)) = start(2, 6) else { return };
    cluster.nodes[old].kill();
    let new = cluster.wait_writable(60);
    assert_eq!(cluster.nodes[new].sql(NAMES).as_deref(), Some(""));
    let text = std::fs::read_to_string(cluster.nodes[new].data().join("postgresql.conf"));
    assert!(!text.expect("the file exists").contains("synchronous_standby_names"));
    cluster.start(old);
    cluster.wait_settled(120);
}
