//! Tests that a requested action is refused while nothing has been lost, if it could not succeed.
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::admin::single_node::single_node_spec;
use crate::harness::cluster::{Cluster, Spec, wait_until};

const LOCALE: &str = "xx_XX.UTF-8";

fn assert_says(output: &str, wanted: &[&str]) {
    wanted.iter().for_each(|text| assert!(output.contains(text), "no `{text}` in: {output}"));
}

/// Returns the directory in which a node looks for locales.
fn locales(cluster: &Cluster, k: usize) -> String {
    cluster.nodes[k].dir.join("locales").display().to_string()
}

fn install_locale(cluster: &Cluster, k: usize) {
    let dir = Path::new(&locales(cluster, k)).join(LOCALE);
    let copied = Command::new("cp").args(["-rL", "/usr/lib/locale/C.utf8"]).arg(dir).status();
    assert!(copied.expect("cp runs").success());
}

#[test]
fn actions_that_cannot_succeed_are_refused_but_failover_is_not() {
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 2, ..Spec::steady() }) else { return };
    for k in 0..2 {
        let dir = locales(&cluster, k);
        fs::create_dir(&dir).expect("mkdir");
        cluster.start_with(k, &[("LOCPATH", &dir)]);
    }
    let leader = cluster.wait_settled(120);
    let replica = &cluster.nodes[1 - leader];
    let postmaster = replica.postmaster();
    assert_reinit_is_refused(&cluster, leader);
    assert_restart_is_refused(&cluster, leader);

    install_locale(&cluster, leader);
    let create = format!("CREATE DATABASE shop TEMPLATE template0 LOCALE '{LOCALE}'");
    cluster.nodes[leader].column(&create).expect("the leader has the locale");
    wait_until("doctor to report the locale", 60, || {
        cluster.ctl(leader, &["doctor"]).1.contains(LOCALE)
    });
    let switch = |args: &[&str]| cluster.ctl(leader, args).1;
    let dry_run = switch(&["switchover", "e2e", "--dry-run"]);
    assert_says(&dry_run, &["would be refused", LOCALE, "shop"]);
    assert_says(&switch(&["switchover", "e2e", "--force"]), &["412", LOCALE, "shop"]);
    assert_eq!(replica.postmaster(), postmaster, "the replica was never stopped");
    switch(&["failover", "e2e", "--candidate", &replica.name, "--force"]);
    wait_until("the failover", 60, || replica.accepts_writes());
}

fn assert_reinit_is_refused(cluster: &Cluster, leader: usize) {
    let name = &cluster.nodes[1 - leader].name;
    let reinit = |option: &str| cluster.ctl(leader, &["reinit", "e2e", name, option]);
    let file = cluster.nodes[leader].data().join("postgresql.conf.saved");
    fs::write(&file, "").expect("written");
    fs::set_permissions(&file, PermissionsExt::from_mode(0o000)).expect("chmod");
    let (code, output) = reinit("--dry-run");
    assert_says(&output, &["failed the check", "cannot read \"postgresql.conf.saved\""]);
    assert_eq!(code, 1);
    assert_says(&reinit("--force").1, &["reinitialize refused", "postgresql.conf.saved"]);
    fs::remove_file(file).expect("removed");
    let (code, output) = reinit("--dry-run");
    assert_eq!(code, 0, "{output}");
}

fn assert_restart_is_refused(cluster: &Cluster, leader: usize) {
    let replica = &cluster.nodes[1 - leader];
    let file = replica.data().join("postgresql.auto.conf");
    for (line, reason) in [
        ("shared_preload_libraries = 'misspelt'", "library \"misspelt\""),
        ("work_mem = 'much'", "invalid value for parameter \"work_mem\""),
    ] {
        fs::write(&file, line).expect("written");
        let output = cluster.ctl(leader, &["restart", "e2e", &replica.name, "--force"]).1;
        assert_says(&output, &["restart refused", reason]);
    }
    fs::write(&file, "").expect("written");
}

#[test]
fn bootstrap_plan_reports_missing_locale_and_library() {
    let parameters = json!({"shared_preload_libraries": "misspelt"});
    let file = json!({"bootstrap": {"initdb": [{"locale": LOCALE}]},
        "postgresql": {"parameters": parameters}});
    let Some(cluster) = Cluster::plan(single_node_spec(file)) else { return };
    let output = cluster.surus(&["bootstrap", "plan"], 0).1;
    assert_says(&output, &["error: library \"misspelt\"", &format!("error: locale \"{LOCALE}\"")]);
}
