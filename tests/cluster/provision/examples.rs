//! Runs the manual's examples that need no backup tool on an [`Aged`] cluster.
use std::fs;

use serde_json::json;

use super::aged::{Aged, assert_built_by, assert_restores, wait_streaming};
use super::manual::{adapt, block, page, text};
use super::origin::tool;
use crate::admin::scripts::plain_script;
use crate::harness::cluster::{Cluster, wait_until};
use crate::harness::sql::PASSWORD;

fn base_backup(aged: &Aged, options: &[&str]) {
    let port = aged.cluster.address(0).postgresql;
    let source = format!("host=127.0.0.1 port={port} user=replicator password=repl-geheim");
    tool("pg_basebackup", &[&["-d", &source, "-c", "fast", "--no-sync"], options].concat());
}

#[track_caller]
fn wait_slot_in_use(aged: &Aged, name: &str) {
    let query = format!("SELECT active FROM pg_replication_slots WHERE slot_name = '{name}'");
    wait_until("the slot to be in use", 30, || aged.sql(&query) == "t");
}

#[test]
fn initdb_and_restore_script_build_clusters() {
    let Some(mut aged) = Aged::plan() else { return };
    let (scripts, archive) = (aged.dir("scripts"), text(aged.dir("archive")));
    let script = plain_script(&scripts, "create-app.sh", &block("bootstrap.md", "CREATE ROLE app"));
    let mut example =
        adapt(&block("bootstrap.md", "post_bootstrap:"), &[("/etc/surus/create-app.sh", script)]);
    // The example tells the reader to keep this section.
    example["bootstrap"]["dcs"] = json!({});
    aged.cluster.edit(0, &example);
    aged.archive_with(&format!("cp %p {archive}/%f"));
    aged.start();
    assert_eq!(aged.sql("SELECT datcollate FROM pg_database WHERE datname = 'app'"), "C.UTF-8");
    aged.create_table();
    let (backup, volume) = (text(aged.dir("backup")), text(aged.dir("volume")));
    base_backup(&aged, &["-D", &backup, "--format=tar", "--wal-method=none"]);
    let time = aged.age();

    let body = format!(
        "set -e\ndata=${{2#--datadir=}}\nmkdir -p $data\ntar -xf {backup}/base.tar -C $data\n\
         tar -xf {backup}/[0-9]*.tar -C {volume}/space"
    );
    let substitutions = [
        ("/archive", archive),
        ("/etc/surus/restore.sh", plain_script(&scripts, "restore.sh", &body)),
        ("2026-12-26 21:40:21+00", time),
    ];
    let mut cluster = aged.plan_other(1);
    cluster.edit(0, &adapt(&block("bootstrap.md", "method: restore"), &substitutions));
    assert_restores(&mut cluster);
}

#[test]
fn standby_clusters_are_built_and_adopted() {
    let Some(mut aged) = Aged::plan() else { return };
    aged.start();
    aged.create_table();
    aged.age();
    let mut site = plan_from_recipe(&aged);
    site.start(0);
    assert_built_by(&site.nodes[0], "basebackup");
    wait_slot_in_use(&aged, "site_b");
    drop(site);
    assert_adoption_keeps_slot(&aged);
}

fn plan_from_recipe(aged: &Aged) -> Cluster {
    let site = aged.plan_other(1);
    let node = &site.nodes[0];
    let at = |port: u16| format!("127.0.0.1:{port}");
    let substitutions = [
        ("10.2.0.1:8008", at(node.at.rest)),
        ("10.2.0.1:2222", at(node.at.raft)),
        ("10.2.0.1:5432", at(node.at.postgresql)),
        ("10.2.0.2:2222, 10.2.0.3:2222", String::new()),
        ("10.1.0.1", "127.0.0.1".into()),
        ("port: 5432", format!("port: {}", aged.cluster.address(0).postgresql)),
        ("/var/lib/surus", text(node.state())),
        ("/var/lib/postgresql/data", text(node.data())),
        ("postgres, password: change-me", format!("postgres, password: {PASSWORD}")),
        ("change-me", "repl-geheim".into()),
    ];
    let mut file = adapt(&page("recipes/standby-cluster.yml"), &substitutions);
    // The defaults are outside the test's directory.
    file["postgresql"]["pgpass"] = json!(node.dir.join("pgpass"));
    file["postgresql"]["parameters"] = json!({"unix_socket_directories": ""});
    fs::write(node.config(), file.to_string()).expect("write the configuration file");
    site
}

fn assert_adoption_keeps_slot(aged: &Aged) {
    let mut site = aged.plan_other(1);
    let node = &site.nodes[0];
    let mapping = format!("{}/space={}/space", text(aged.dir("volume")), text(&node.dir));
    base_backup(aged, &["-D", &text(node.data()), "-T", &mapping, "-R", "-C", "-S", "old"]);
    let remote = json!({"host": "127.0.0.1", "port": aged.cluster.address(0).postgresql});
    site.edit(0, &json!({"bootstrap": {"dcs": {"standby_cluster": remote}}}));
    let (_, output) = site.surus(&["validate"], 0);
    assert!(output.contains("is kept as standby_cluster.primary_slot_name"), "{output}");
    assert!(!output.contains("must be dropped"), "{output}");
    site.start(0);
    wait_until("the adoption", 60, || site.ctl(0, &["show-config"]).1.contains("slot_name: old"));
    wait_streaming(&site.nodes[0]);
    wait_slot_in_use(aged, "old");
}
