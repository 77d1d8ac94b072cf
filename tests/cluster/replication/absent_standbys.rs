//! Tests how long commits wait for a standby that is lost or has not connected yet.
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;
use surus_pure::cluster::sync::STRICT_PLACEHOLDER;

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

/// Returns a shell command that creates `gate`.reached, and then waits while `gate` exists.
fn wait_at(gate: &Path) -> String {
    let gate = gate.display();
    format!("sh -c 'touch {gate}.reached; while [ -e {gate} ]; do sleep 0.05; done'")
}

/// The candidate crashes during pre_promote, and its recovery lasts until the promotion has been
/// requested. Promise P2.
#[test]
fn first_commits_wait_after_the_promotion_of_a_starting_standby() {
    let gates = tempfile::tempdir().expect("a temporary directory");
    std::fs::set_permissions(gates.path(), Permissions::from_mode(0o777)).expect("chmod");
    let [script, recovery] = ["script", "recovery"].map(|name| gates.path().join(name));
    let file = json!({"postgresql": {
        "pre_promote": wait_at(&script),
        "recovery_conf": {"restore_command": format!("{}; exit 1", wait_at(&recovery))},
    }});
    let spec = Spec { file, ..Spec::steady() }.in_default_mode();
    let Some(cluster) = Cluster::start_all(spec) else { return };
    let (old, node) = (cluster.leader(), &cluster.nodes[cluster.others(cluster.leader())[0]]);
    cluster.make_table();
    await_set(&cluster, old, 3);

    std::fs::write(&script, "").expect("close the gate");
    let request = json!({"leader": cluster.nodes[old].name, "candidate": node.name}).to_string();
    let at = cluster.nodes[old].rest();
    std::thread::spawn(move || http::post(&at, "/switchover", &request));
    wait_until("pre_promote", 60, || script.with_extension("reached").exists());
    std::fs::write(&recovery, "").expect("close the gate");
    let pid = node.sql("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'");
    process::signal(pid.and_then(|it| it.parse().ok()).expect("a checkpointer"), Signal::KILL);
    wait_until("the recovery", 20, || {
        http::get_json(&node.rest(), "/patroni").is_some_and(|it| it["state"] == "starting")
    });
    std::fs::remove_file(&script).expect("open the gate");
    wait_until("the request for the promotion", 20, || node.data().join("promote").exists());
    let text = std::fs::read_to_string(node.data().join("postgresql.conf"));
    assert!(text.expect("the file exists").contains(STRICT_PLACEHOLDER));

    std::fs::remove_file(&recovery).expect("open the gate");
    let new = cluster.wait_settled(120);
    assert_eq!(cluster.nodes[new].name, node.name);
    await_set(&cluster, new, 3);
    assert!(node.sql("INSERT INTO acked VALUES (1) RETURNING id").is_some());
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
