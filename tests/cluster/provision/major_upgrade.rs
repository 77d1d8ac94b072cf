//! Tests a major version upgrade with pg_upgrade, following the steps in docs/upgrades.md.
use std::fs;

use serde_json::json;

use super::origin::{as_postgres, tool};
use crate::harness::cluster::{Cluster, Spec, bin_dir, wait_until};
use crate::harness::sql::PASSWORD;

/// The upgraded primary has a new system identifier. Until the cluster's old state is removed, the
/// data is left untouched and the reason is reported. It is then adopted with all its contents,
/// without initdb, and the replica is rebuilt.
/// Spec: A-4, I-10.
#[test]
fn upgraded_primary_is_adopted_as_new_cluster() {
    let spec = Spec { nodes: 2, ttl_s: 3, ..Spec::default() };
    let Some(mut cluster) = Cluster::start_all(spec) else { return };
    let (leader, replica) = (cluster.leader(), cluster.others(cluster.leader())[0]);
    cluster.nodes[leader].column("INSERT INTO acked VALUES (1, 0), (2, 0)").expect("written");
    let before = cluster.system_identifier(leader).expect("the server responds");
    assert_eq!(cluster.nodes[replica].stop(30), Some(0));
    assert_eq!(cluster.nodes[leader].stop(30), Some(0));
    upgrade(&cluster, leader);

    cluster.start(leader);
    let mismatch = "the data directory has system identifier";
    wait_until("the system identifier mismatch to be reported", 20, || {
        cluster.nodes[leader].dump().is_some_and(|d| d.to_string().contains(mismatch))
    });
    assert!(cluster.nodes[leader].dump().expect("a dump").to_string().contains(&before));
    assert_eq!(cluster.nodes[leader].postmaster(), None);
    assert_eq!(cluster.nodes[leader].stop(20), Some(0));

    for k in cluster.numbers() {
        fs::remove_dir_all(cluster.nodes[k].state()).expect("the state directory exists");
    }
    cluster.nodes[replica].wipe_data();
    cluster.edit(leader, &json!({"bootstrap": {"post_bootstrap": "false"}}));
    cluster.start(leader);
    cluster.start(replica);
    assert_eq!(cluster.wait_settled(60), leader);
    let after = cluster.system_identifier(leader).expect("the server responds");
    assert_ne!(after, before);
    assert_eq!(cluster.system_identifier(replica), Some(after));
    assert_eq!(cluster.stored(replica).len(), 2);
}

/// Runs pg_upgrade into a sibling directory, which then replaces the old data directory.
fn upgrade(cluster: &Cluster, k: usize) {
    let (dir, data) = (cluster.nodes[k].dir.clone(), cluster.nodes[k].data());
    let password_file = dir.join("word");
    fs::write(&password_file, PASSWORD).expect("write the password file");
    cluster.chown_to_daemon_user(&password_file);
    let (new, password_file) = (dir.join("new"), password_file.display().to_string());
    let path_text = |path: &std::path::Path| path.display().to_string();
    let pwfile = format!("--pwfile={password_file}");
    let options = ["-U", "postgres", "-E", "UTF8", "--locale=C", "--data-checksums", "--no-sync"];
    tool("initdb", &[&["-D", &path_text(&new), &pwfile][..], &options].concat());
    let bin = bin_dir().expect("the PostgreSQL binaries were found earlier");
    // pg_upgrade writes files to its working directory.
    let script = format!(
        "cd {} && {}/pg_upgrade -U postgres -b {} -B {} -d {} -D {} -p {} -P {}",
        dir.display(),
        bin.display(),
        bin.display(),
        bin.display(),
        data.display(),
        new.display(),
        cluster.nodes[k].at.postgresql,
        cluster.nodes[k].at.rest,
    );
    as_postgres("sh", &["-c", &script]);
    fs::copy(data.join("pg_hba.conf"), new.join("pg_hba.conf")).expect("copied");
    fs::rename(&data, dir.join("old")).expect("moved");
    fs::rename(&new, &data).expect("moved");
}
