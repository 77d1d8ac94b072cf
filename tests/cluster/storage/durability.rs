//! Traces the operations that write a member's files, and checks that each change is flushed before
//! anything relies on it (promises P4 and P6). The rules are in `tests/durability/`.
mod traced;

use std::fs;
use std::process::Command;

use serde_json::json;

use self::traced::{CHECKER, MOUNT_POINTS, SUBDIRECTORIES, Traced, has_python};
use crate::cutover::fixture::{ctl, run, script};
use crate::cutover::upgrade::{link_versions, use_versions};
use crate::disk::{self, text};
use crate::harness::cluster::{Cluster, bin_dir, major_version, wait_until};

#[test]
fn checker_judges_small_traces() {
    if !has_python() {
        return;
    }
    let mut tests = Command::new("python3");
    let output = tests.args(["-m", "unittest"]).current_dir(CHECKER).output().expect("Python runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Promotes the replica, which is then rewound while its WAL cannot be archived.
fn rewind(cluster: &Cluster, replica: usize) {
    let (node, offline) = (&cluster.nodes[replica], cluster.root().join("offline"));
    fs::write(&offline, "").expect("create the file");
    // The daemon may stop the server before this query returns.
    node.sql("SELECT pg_promote()");
    wait_until("the rewind", 60, || node.log_count("rewinding the data directory") == 1);
    cluster.wait_settled(60);
    assert!(node.dir.join("data.unarchived").exists());
    fs::remove_file(offline).expect("the file exists");
}

fn copy_logical_slot(cluster: &Cluster, leader: usize) {
    let slot = "slots.cdc={type: logical, database: postgres, plugin: pgoutput}";
    ctl(cluster, leader, 0, &["edit-config", "--force", "--set", slot]);
    let advance = "CHECKPOINT; SELECT pg_replication_slot_advance('cdc', pg_current_wal_lsn())";
    let exists = "SELECT slot_name FROM pg_replication_slots WHERE slot_name = 'cdc'";
    wait_until("the copy of the slot", 60, || {
        cluster.nodes[leader].sql(advance);
        cluster.nodes[1 - leader].sql(exists).is_some()
    });
    cluster.wait_settled(60);
}

/// Runs initdb on the other node, and builds `replica` with each method.
fn build_replica(replica: usize) {
    let leader = 1 - replica;
    let Some(mut traced) = Traced::plan(leader) else { return };
    let dcs = json!({"postgresql": {"parameters": {"wal_level": "logical"}}});
    traced.cluster.edit(leader, &json!({"bootstrap": {"dcs": dcs}}));
    traced.start();
    let (cluster, node) = (&traced.cluster, &traced.cluster.nodes[replica]);
    let reinitialize = |options: &[&str]| {
        let common = ["reinit", "e2e", &node.name, "--force", "--wait"];
        ctl(cluster, leader, 0, &[&common, options].concat());
        cluster.wait_settled(60);
    };
    reinitialize(&["--method", "delta", "--keep-data"]);
    rewind(cluster, replica);
    reinitialize(&["--method", "delta"]);
    traced.back_up();
    reinitialize(&["--method", "files"]);
    copy_logical_slot(cluster, leader);
    let methods = ["finished the delta copy", "building this replica with files"];
    assert_eq!(methods.map(|line| node.log_count(line)), [2, 1]);
    traced.check();
}

#[test]
fn replica_in_subdirectories_is_flushed() {
    build_replica(SUBDIRECTORIES);
}

#[test]
fn replica_on_mount_points_is_flushed() {
    build_replica(MOUNT_POINTS);
}

/// Ends a restore or an upgrade, after which the reserve is rebuilt.
fn finish(cluster: &Cluster, leader: usize, command: &[&str]) {
    ctl(cluster, leader, 0, &[command, &["--finish", "--force"]].concat());
    wait_until("the reserve to stream", 120, || cluster.streaming_from(leader).len() == 1);
    assert_eq!(cluster.wait_settled(60), leader);
    let root = cluster.root();
    let find = [text(&root), "-path", "*.before-*", "-type", "f"];
    wait_until("the previous data to be deleted", 60, || {
        disk::run("find", &find).is_ok_and(|found| found.is_empty())
    });
}

/// Runs a drill and then a restore on the replica.
fn restore(mut traced: Traced, replica: usize) {
    traced.start();
    traced.back_up();
    let (cluster, leader) = (&traced.cluster, 1 - replica);
    let on = ["restore", "--on", &cluster.nodes[replica].name, "--drain", "0", "--force"];
    ctl(cluster, leader, 0, &[&on[..], &["--verify"]].concat());
    cluster.wait_settled(60);
    run(cluster, leader, "SELECT pg_create_restore_point('before')::text");
    ctl(cluster, leader, 0, &[&on[..], &["--to-name", "before", "--switch"]].concat());
    finish(cluster, replica, &["restore"]);
    traced.check();
}

#[test]
fn restore_in_subdirectories_is_flushed() {
    let Some(traced) = Traced::plan(MOUNT_POINTS) else { return };
    restore(traced, SUBDIRECTORIES);
}

/// The other node runs a custom bootstrap method.
#[test]
fn restore_on_mount_points_is_flushed() {
    let Some(traced) = Traced::plan(SUBDIRECTORIES) else { return };
    let (cluster, bin) = (&traced.cluster, bin_dir().expect("the binaries were found earlier"));
    let initdb = format!(
        "{}/initdb --no-sync --locale=C --data-checksums --wal-segsize=1 --waldir={} {}",
        bin.display(),
        traced.wal(SUBDIRECTORIES).display(),
        cluster.nodes[SUBDIRECTORIES].data().display()
    );
    let method = json!({"command": script(&cluster.root(), "create", &initdb), "no_params": true});
    cluster.edit(SUBDIRECTORIES, &json!({"bootstrap": {"method": "own", "own": method}}));
    restore(traced, MOUNT_POINTS);
}

fn upgrade(leader: usize) {
    let Some(mut traced) = Traced::plan(leader) else { return };
    let Some((versions, new)) = link_versions(&traced.cluster) else { return };
    use_versions(&traced.cluster, &versions, &major_version().expect("a version").to_string());
    traced.start();
    let cluster = &traced.cluster;
    use_versions(cluster, &versions, "{major}");
    ctl(cluster, leader, 0, &["reload", "e2e", "--force"]);
    ctl(cluster, leader, 0, &["upgrade", "postgresql", "--force", "--to", &new.to_string()]);
    finish(cluster, leader, &["upgrade", "postgresql"]);
    traced.check();
}

#[test]
fn upgrade_in_subdirectories_is_flushed() {
    upgrade(SUBDIRECTORIES);
}

#[test]
fn upgrade_on_mount_points_is_flushed() {
    upgrade(MOUNT_POINTS);
}
