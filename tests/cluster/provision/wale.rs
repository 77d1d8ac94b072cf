//! Builds a replica from a real WAL-E store, using the documented recipe unchanged.
//!
//! The backup is taken from a stopped server, because PostgreSQL 15 removed the functions that
//! WAL-E calls for an online backup. The store is a local directory.
use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::origin::{as_postgres, is_installed};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;

fn recipe(envdir: &Path) -> Value {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/recipes/replica-wale.yml");
    let text = fs::read_to_string(path).expect("the recipe");
    let text = text
        .replace("/etc/wal-e.d/env", &envdir.display().to_string())
        .replace("command: surus", concat!("command: ", env!("CARGO_BIN_EXE_surus")));
    serde_saphyr::from_str(&text).expect("YAML")
}

/// Creates WAL-E's envdir and a directory for its store. Returns the envdir.
fn with_store(cluster: &Cluster) -> std::path::PathBuf {
    let root = cluster.nodes[0].dir.parent().expect("a parent directory").to_owned();
    let (envdir, store) = (root.join("env"), root.join("store"));
    for dir in [&envdir, &store] {
        fs::create_dir(dir).expect("create the directory");
        cluster.chown_to_daemon_user(dir);
    }
    let prefix = format!("file://localhost{}", store.display());
    for (name, value) in [("WALE_FILE_PREFIX", prefix.as_str()), ("WALE_LOG_DESTINATION", "stderr")]
    {
        fs::write(envdir.join(name), value).expect("write the variable");
    }
    envdir
}

fn failures(cluster: &Cluster, k: usize) -> String {
    let build = http::get_json(&cluster.nodes[k].rest(), "/replica-build").unwrap_or_default();
    build["failures"].to_string()
}

/// WAL-E omits pg_hba.conf from its backups, so the file is restored from the copy that Surus keeps
/// next to it.
/// Spec: M-10, M-16, M-20, M-21, WE-1, WE-2, WE-3, WE-4.
#[test]
fn wal_e_builds_replica() {
    if !is_installed("wal-e") {
        return;
    }
    let spec = Spec { nodes: 2, ttl_s: 4, file: json!({}), ..Spec::default() };
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    let envdir = with_store(&cluster);
    let config = recipe(&envdir);
    cluster.numbers().into_iter().for_each(|k| cluster.edit(k, &config));
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    let first = cluster.wait_settled(60);
    let second = 1 - first;
    let build_failures = failures(&cluster, second);
    assert!(build_failures.contains("wal_e"), "no backup yet: {build_failures}");
    cluster.make_table();
    cluster.nodes[first].column("INSERT INTO acked VALUES (1)").expect("the leader accepts writes");
    cluster.nodes[first].column("SELECT pg_switch_wal()").expect("the leader accepts writes");
    assert_eq!(cluster.nodes[second].stop(30), Some(0));
    assert_eq!(cluster.nodes[first].stop(30), Some(0));
    let (env, data) = (envdir.display().to_string(), cluster.nodes[first].data());
    let push = [env.as_str(), "wal-e", "backup-push", "--while-offline"];
    as_postgres("envdir", &[&push[..], &[&data.display().to_string()]].concat());
    cluster.nodes[second].wipe_data();
    cluster.start(first);
    cluster.start(second);
    cluster.wait_settled(60);
    assert_eq!(failures(&cluster, second), "[]", "WAL-E built the replica");
    let insert = "INSERT INTO acked VALUES (2)";
    cluster.nodes[cluster.leader()].column(insert).expect("the leader accepts writes");
    wait_until("both rows", 20, || cluster.stored(second).len() == 2);
    let fetched = envdir.with_file_name("store").join("wal_005");
    assert!(fs::read_dir(fetched).is_ok_and(|files| files.count() > 0), "wal-push was used");
}
