//! Restores on a member with its own configuration files, mount points and limited disk space.
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use serde_json::json;

use super::fixture::{self, Tool, assert_replicas_match, back_up, ctl, run, script};
use crate::harness::cluster::{Cluster, Spec, major_version, wait_until};
use crate::harness::mounted::Mounted;
use crate::provision::origin::is_installed;

/// Mounts a file system on each of these entries of the third node's directory.
fn mount_on_third_node(cluster: Cluster, names: &[&str]) -> Option<Mounted> {
    let dirs = names.iter().map(|name| cluster.nodes[2].dir.join(name)).collect();
    Mounted::new(cluster, dirs)
}

/// Starts the cluster, and returns a leader other than the third node.
fn start_with_other_leader(cluster: &mut Cluster) -> usize {
    if fixture::start(cluster) == 2 {
        ctl(cluster, 2, 0, &["switchover", "--force"]);
    }
    cluster.wait_settled(60)
}

pub fn has_pgbackrest() -> bool {
    // Debian's pgBackRest supports no later version.
    is_installed("pgbackrest") && major_version().is_some_and(|major| major <= 15)
}

fn append(cluster: &Cluster, path: &Path, line: &str) {
    fs::write(path, fs::read_to_string(path).unwrap_or_default() + line + "\n").expect("written");
    cluster.chown_to_daemon_user(path);
}

#[track_caller]
fn restore(cluster: &Cluster, (leader, on): (usize, usize), wanted: i32, words: &[&str]) -> String {
    let common = ["restore", "--on", &cluster.nodes[on].name, "--drain", "0", "--force"];
    ctl(cluster, leader, wanted, &[&common, words].concat())
}

/// Spec: RES-2, RES-8.
#[test]
fn restore_keeps_mount_points_and_configuration_of_member() {
    let planned = has_pgbackrest().then(|| fixture::plan(Tool::Pgbackrest, Spec::steady()));
    let Some(mut mounted) =
        planned.flatten().and_then(|it| mount_on_third_node(it, &["data", "wal"]))
    else {
        return;
    };
    let (cluster, data, wal) =
        (&mounted.cluster, mounted.mounts[0].clone(), mounted.mounts[1].clone());
    fs::create_dir(data.join("lost+found")).expect("create the directory");
    let mapping = |k: usize| {
        let [from, to] = [k, 2].map(|k| cluster.nodes[k].dir.join("space"));
        json!({"tablespace-mapping": format!("{}={}", from.display(), to.display())})
    };
    let options = json!([mapping(0), mapping(1), {"waldir": wal}, "no-sync"]);
    let initdb = json!([{"waldir": wal}, "data-checksums"]);
    let file = json!({"postgresql": {"basebackup": options}, "bootstrap": {"initdb": initdb}});
    cluster.edit(2, &file);
    let leader = start_with_other_leader(&mut mounted.cluster);
    let cluster = &mounted.cluster;
    back_up(cluster, Tool::Pgbackrest, leader);
    append(cluster, &data.join("tuning.inc"), "work_mem = 7MB");
    append(cluster, &data.join("postgresql.base.conf"), "include 'tuning.inc'");
    run(cluster, 2, "ALTER SYSTEM SET temp_buffers = '9MB'");

    restore(cluster, (leader, 2), 0, &["--verify"]);
    assert_replicas_match(cluster, leader, None);
    assert!(!data.join(".surus-aside").exists() && !wal.join(".surus-aside").exists());
    let time = cluster.nodes[leader].sql("SELECT clock_timestamp()::text").expect("the time");
    restore(cluster, (leader, 2), 0, &["--to-time", &time, "--switch"]);
    let settings = "SELECT current_setting('work_mem') || current_setting('temp_buffers')";
    assert_eq!(cluster.nodes[2].sql(settings).as_deref(), Some("7MB9MB"));
    assert_eq!(fs::read_link(data.join("pg_wal")).expect("a symlink"), wal);
    assert_replicas_match(cluster, 2, Some(leader));
    ctl(cluster, 2, 0, &["restore", "--finish", "--force"]);
    wait_until("the previous data to be deleted", 30, || {
        !data.join(".surus-aside").exists() && !wal.join(".surus-aside").exists()
    });
}

/// Spec: RES-2.
#[test]
fn overwrite_lets_method_reuse_files() {
    let planned = has_pgbackrest().then(|| fixture::plan(Tool::Pgbackrest, Spec::steady()));
    let Some(mut cluster) = planned.flatten() else { return };
    let leader = fixture::start(&mut cluster);
    back_up(&cluster, Tool::Pgbackrest, leader);
    let replica = cluster.others(leader)[0];
    // The open file keeps its inode from being used again.
    let path = cluster.nodes[replica].data().join("base/1/PG_VERSION");
    let file = fs::File::open(path).expect("the file exists");
    let time = cluster.nodes[leader].sql("SELECT clock_timestamp()::text").expect("the time");
    restore(&cluster, (leader, replica), 0, &["--to-time", &time, "--overwrite"]);
    assert_eq!(file.metadata().expect("the file is open").nlink(), 1);
    ctl(&cluster, leader, 0, &["restore", "--cancel", "--force"]);
    assert_replicas_match(&cluster, leader, None);
}

/// Spec: RES-8.
#[test]
fn restore_that_could_not_serve_fails_before_switch() {
    let Some(mut cluster) = fixture::plan(Tool::Script, Spec::steady()) else { return };
    let leader = fixture::start(&mut cluster);
    back_up(&cluster, Tool::Script, leader);
    let replica = cluster.others(leader)[0];
    let hba = cluster.nodes[replica].dir.join("own_hba.conf");
    // Without `ssl`, PostgreSQL only warns about the last rule.
    let rules = "host all all 127.0.0.1/32 trust\nhost replication all 127.0.0.1/32 trust\n\
        hostssl all all 192.0.2.0/24 reject";
    append(&cluster, &hba, rules);
    cluster.edit(replica, &json!({"postgresql": {"parameters": {"hba_file": hba}}}));
    // PostgreSQL reads `hba_file` only when it starts.
    assert_eq!(cluster.nodes[replica].stop(60), Some(0));
    cluster.start(replica);
    assert_eq!(cluster.wait_settled(60), leader);
    let node = &cluster.nodes[replica];
    let fails = |cause: &str| {
        let output = restore(&cluster, (leader, replica), 1, &["--verify"]);
        assert!(output.contains(cause), "{output}");
    };

    // A running server ignores an invalid file, and only its next start fails.
    append(&cluster, &hba, "host all all nonsense");
    fails("pg_hba.conf is invalid at line 4");
    fs::write(&hba, rules).expect("written");
    let method = fs::read_to_string(node.dir.join("restore")).expect("the script exists");
    script(&node.dir, "restore", &format!("{method}echo ' nonsense' >> {}", hba.display()));
    fails("does not start with this member's configuration");
    script(&node.dir, "restore", &method);
    fs::write(&hba, rules).expect("written");
    assert_replicas_match(&cluster, leader, None);

    // This name is not UTF-8. It precedes `shop`, and must not fail the restore.
    run(&cluster, leader, "CREATE DATABASE cafe");
    run(&cluster, leader, "CREATE CAST (bytea AS text) WITHOUT FUNCTION");
    let rename = r"UPDATE pg_database SET datname = 'caf\351'::bytea::text WHERE datname = 'cafe'";
    run(&cluster, leader, rename);
    run(&cluster, leader, "CREATE DATABASE shop");
    run(&cluster, leader, "ALTER DATABASE shop SET session_preload_libraries = missing");
    fails("database shop accepts no session");
    assert_replicas_match(&cluster, leader, None);
}

/// Spec: RES-8.
#[test]
fn restore_that_fills_disk_of_daemon_fails() {
    let planned = fixture::plan(Tool::Script, Spec::steady());
    let Some(mut mounted) = planned.and_then(|it| mount_on_third_node(it, &["disk"])) else {
        return;
    };
    let [data, state] = ["data", "state"].map(|name| mounted.mounts[0].join(name));
    let text = format!("cat /dev/zero > {}/large", data.display());
    let fill = script(&mounted.cluster.nodes[2].dir, "fill", &text);
    let file = json!({
        "postgresql": {"data_dir": data, "files": {"command": fill}},
        "raft": {"data_dir": state},
    });
    mounted.cluster.edit(2, &file);
    let leader = start_with_other_leader(&mut mounted.cluster);
    let output = restore(&mounted.cluster, (leader, 2), 1, &["--verify"]);
    assert!(output.contains("the disk is full"), "{output}");
    assert_replicas_match(&mounted.cluster, leader, None);
    assert!(mounted.cluster.nodes[2].is_running() && !data.join("large").exists());
}
