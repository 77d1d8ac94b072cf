//! Tests that a node recovers when its directories are wiped or a base backup is interrupted.
use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::{http, process};

/// Spec: T-4, EX-68.
#[test]
fn wiped_directories_are_rebuilt() {
    let Some(mut cluster) = Cluster::start_all(Spec::steady()) else { return };
    let writers = cluster.writers();
    let leader = cluster.leader();
    let replica = cluster.others(leader)[0];

    let old_id = raft(&cluster, replica)["id"].clone();
    cluster.nodes[replica].kill();
    fs::remove_dir_all(cluster.nodes[replica].state()).expect("the state directory exists");
    cluster.start(replica);
    assert_eq!(cluster.wait_settled(60), leader);
    assert_votes_with_new_id(&cluster, leader, replica, &old_id);

    cluster.nodes[replica].kill();
    cluster.nodes[replica].wipe_data();
    cluster.start(replica);
    assert_eq!(cluster.wait_settled(60), leader);

    interrupted_copy(&mut cluster, leader, replica);
    let seen = writers.stop();
    assert_eq!(seen.overlap_ms(), 0);
    cluster.wait_rows_on_all_nodes(&seen.acked());
}

fn raft(cluster: &Cluster, k: usize) -> Value {
    cluster.nodes[k].dump().expect("the node responds")["raft"].clone()
}

fn assert_votes_with_new_id(cluster: &Cluster, leader: usize, replica: usize, old: &Value) {
    let new = raft(cluster, replica)["id"].clone();
    assert_ne!(&new, old, "a wiped node gets a new Raft ID");
    wait_until("the new ID to replace the old one as a voter", 30, || {
        let voters = raft(cluster, leader)["voters"].as_array().cloned().unwrap_or_default();
        voters.len() == 3 && voters.contains(&new) && !voters.contains(old)
    });
    let dump = cluster.nodes[leader].dump().expect("the leader responds");
    let members = dump["cluster"]["members"].as_object().cloned().unwrap_or_default();
    assert!(!members.contains_key(&old.to_string()), "{members:?}");
}

/// Kills the daemon during a slow base backup, and checks that no backup process keeps running.
fn interrupted_copy(cluster: &mut Cluster, leader: usize, replica: usize) {
    cluster.nodes[replica].kill();
    cluster.nodes[replica].wipe_data();
    cluster.edit(replica, &json!({"postgresql": {"basebackup": [{"max-rate": "2M"}]}}));
    cluster.start(replica);
    let dir = cluster.nodes[replica].dir.clone();
    let copies =
        || -> Vec<i32> { process::of(&dir).into_iter().filter(|p| is_base_backup(*p)).collect() };
    wait_until("a running base backup", 30, || !copies().is_empty());
    std::thread::sleep(Duration::from_secs(1));
    let old = copies();
    assert!(!old.is_empty(), "the base backup is still running");
    cluster.nodes[replica].kill_daemon();
    cluster.edit(replica, &json!({"postgresql": {"basebackup": ["no-sync"]}}));
    cluster.start(replica);
    // pg_basebackup exits with its daemon. Its WAL streaming child is terminated at the next start.
    let left = || copies().into_iter().filter(|pid| old.contains(pid)).count();
    wait_until("the interrupted base backup to exit", 10, || left() == 0);
    assert_eq!(cluster.wait_settled(60), leader);
}

/// Returns true for a running base backup, but not for the run that lists pg_basebackup's options.
fn is_base_backup(pid: i32) -> bool {
    process::title(pid).contains("pg_basebackup --pgdata=")
}

/// The leader's files are removed while PostgreSQL runs, which could then acknowledge commits that
/// are stored nowhere. The daemon stops PostgreSQL and releases the lease. The other node becomes
/// leader, and the old leader is rebuilt.
/// Spec: I-2, EX-42.
#[test]
fn leader_with_removed_data_steps_down() {
    // The `ttl` is much longer than the test waits, so lease expiry cannot change the leader.
    let spec = Spec { nodes: 2, ttl_s: 200, ..Spec::default() };
    let Some(cluster) = Cluster::start_all(spec) else { return };
    let old = cluster.leader();
    let new = cluster.others(old)[0];
    cluster.nodes[old]
        .column("INSERT INTO acked VALUES (1, 0)")
        .expect("the leader accepts writes");
    wait_until("the row on the replica", 10, || cluster.stored(new).len() == 1);
    let pid = cluster.nodes[old].postmaster();
    remove_data_while_running(&cluster, old);
    wait_until("the other node to become leader", 60, || cluster.writable() == Some(new));
    assert!(
        !process::title(pid.expect("the postmaster was running")).contains("postgres"),
        "the old primary was stopped"
    );
    assert!(cluster.nodes[old].log_count("the data directory has been removed") > 0);
    assert_eq!(cluster.wait_settled(40), new);
    assert_eq!(cluster.stored(old).len(), 1);
}

/// Removes the control file first and then all other files, including any that PostgreSQL creates
/// in the meantime.
fn remove_data_while_running(cluster: &Cluster, k: usize) {
    let data = cluster.nodes[k].data();
    // This can fail if a session writes there concurrently. The loop below removes the rest.
    fs::remove_dir_all(data.join("global")).ok();
    let left = || {
        fs::read_dir(&data).expect("the data directory still exists").flatten().map(|e| e.path())
    };
    wait_until("the data directory to be empty", 20, || {
        for path in left() {
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }.ok();
        }
        left().next().is_none()
    });
}

/// A replica with a corrupt control file only reports the problem until the operator reinitializes
/// it.
/// Spec: E-3, RI-3, EX-41.
#[test]
fn broken_replica_is_rebuilt_only_on_reinit() {
    let Some(mut cluster) = Cluster::start_all(Spec { nodes: 2, ..Spec::steady() }) else { return };
    let leader = cluster.leader();
    let replica = cluster.others(leader)[0];
    let follows = || {
        let seen = http::get_json(&cluster.nodes[leader].rest(), "/cluster").unwrap_or_default();
        let name = &cluster.nodes[replica].name;
        seen["surus"]["members"][name.as_str()]["node_state"] == "following"
    };
    wait_until("the replica to follow", 20, follows);
    assert_eq!(cluster.nodes[replica].stop(30), Some(0));
    fs::write(cluster.nodes[replica].data().join("global/pg_control"), "junk").expect("written");
    cluster.start(replica);
    let dump_contains = |text: &str| {
        cluster.nodes[replica].dump().is_some_and(|dump| dump.to_string().contains(text))
    };
    wait_until("the problem to be reported", 20, || {
        dump_contains("is broken") && dump_contains("surus ctl reinit")
    });
    std::thread::sleep(Duration::from_secs(3));
    let control = cluster.nodes[replica].data().join("global/pg_control");
    assert_eq!(fs::read_to_string(control).expect("the control file exists"), "junk");
    let name = cluster.nodes[replica].name.clone();
    let (code, output) = cluster.ctl(leader, &["reinit", "e2e", &name, "--force", "--wait"]);
    assert_eq!(code, 0, "{output}");
    assert_eq!(cluster.wait_settled(30), leader);
}
