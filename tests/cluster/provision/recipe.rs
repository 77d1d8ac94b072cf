//! Runs the recipes in `docs/recipes` unchanged against the real tools. Only the paths, addresses
//! and ports that a reader would adapt are substituted.
use std::fs;
use std::path::Path;

use super::origin::{Origin, as_postgres, is_installed, succeeds_as_postgres, tool};
use crate::admin::single_node::{leads, single_node_spec};
use crate::harness::cluster::{Cluster, wait_until};

/// Returns a planned single-node cluster whose configuration file is the recipe.
fn plan_from_recipe(recipe: &str, substitutions: &[(&str, String)]) -> Cluster {
    let cluster =
        Cluster::plan(single_node_spec(serde_json::json!({}))).expect("PostgreSQL is installed");
    let node = &cluster.nodes[0];
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/recipes").join(recipe);
    let mut text = fs::read_to_string(path).expect("read the recipe");
    let at = |port: u16| format!("127.0.0.1:{port}");
    let common_substitutions = [
        ("/var/lib/surus/raft", node.state().display().to_string()),
        ("/var/lib/postgresql/15/main", node.data().display().to_string()),
        ("/var/lib/postgresql/pgpass", node.dir.join("pgpass").display().to_string()),
        ("/var/run/postgresql", node.dir.display().to_string()),
        ("10.0.0.1:8008", at(node.at.rest)),
        ("10.0.0.1:2380", at(node.at.raft)),
        ("10.0.0.1:5432", at(node.at.postgresql)),
        ("10.0.0.0/24", String::from("127.0.0.0/8")),
    ];
    for (from, to) in common_substitutions.iter().chain(substitutions) {
        text = text.replace(from, to);
    }
    fs::write(node.config(), text).expect("write the configuration file");
    cluster
}

/// Starts the cluster and asserts that it is at its target, on a new timeline, and has its roles.
#[track_caller]
fn assert_restored(mut cluster: Cluster, timeline: u32) {
    cluster.start(0);
    wait_until("the node to become leader", 90, || leads(&cluster));
    let node = &cluster.nodes[0];
    let rows = node.sql("SELECT string_agg(x::text, ',' ORDER BY x) FROM t");
    assert_eq!(rows.as_deref(), Some("1,2"));
    assert_eq!(cluster.timeline(0), timeline);
    let roles = node.sql("SELECT count(*)::text FROM pg_roles WHERE rolname = 'replicator'");
    assert_eq!(roles.as_deref(), Some("1"));
    assert_eq!(node.sql("SHOW archive_mode").as_deref(), Some("on"));
    assert!(node.log_count("at restore point") > 0, "the log file shows where recovery stopped");
}

/// Spec: B-10, B-17, B-21, B-22, B-26, P-6, EX-28.
#[test]
fn cluster_is_bootstrapped_from_pgbackrest_backup() {
    if !is_installed("pgbackrest") {
        return;
    }
    let push = "pgbackrest --config=ARCHIVE/../tool/pgbackrest.conf --stanza=demo archive-push %p";
    let Some(origin) = Origin::archiving(31_050, push, "") else { return };
    let dir = |name: &str| origin.path(name).display().to_string();
    let repository = format!(
        "[global]\nrepo1-path={}\nrepo1-retention-full=2\nlog-path={}\nspool-path={2}\n\
         lock-path={2}\nstart-fast=y\nlog-level-console=warn\n[demo]\n",
        dir("archive"),
        dir("tool"),
        dir("tool")
    );
    let conf = origin.path("tool/pgbackrest.conf");
    let source =
        format!("pg1-path={}\npg1-port={}\npg1-socket-path={}\n", dir("data"), 31_050, dir("tool"));
    fs::write(&conf, repository.clone() + &source).expect("write pgbackrest.conf");
    let config = format!("--config={}", conf.display());
    origin.populate(|_| {
        for what in ["stanza-create", "backup"] {
            as_postgres("pgbackrest", &[&config, "--stanza=demo", what]);
        }
    });
    let substitutions = [("/etc/pgbackrest.conf", conf.display().to_string())];
    let cluster = plan_from_recipe("bootstrap-pgbackrest.yml", &substitutions);
    let here = format!("pg1-path={}\n", cluster.nodes[0].data().display());
    fs::write(&conf, repository + &here).expect("write pgbackrest.conf");
    assert_restored(cluster, 2);
}

/// Spec: B-10, B-17, B-21, B-22, B-26, P-6, EX-28.
#[test]
fn cluster_is_bootstrapped_from_barman_backup() {
    if !is_installed("barman") {
        return;
    }
    let push = "cp %p ARCHIVE/pg/incoming/%f";
    let Some(origin) = Origin::archiving(31_060, push, "") else { return };
    let conf = origin.path("tool/barman.conf");
    let home = origin.archive().display().to_string();
    let words = "host=127.0.0.1 port=31060 user=postgres";
    let text = format!(
        "[barman]\nbarman_user = postgres\nbarman_home = {home}\nlog_file = {home}/barman.log\n\
         configuration_files_directory = {home}/none\n[pg]\ndescription = of long ago\n\
         conninfo = {words} dbname=postgres\nstreaming_conninfo = {words}\n\
         backup_method = postgres\narchiver = on\nimmediate_checkpoint = true\n"
    );
    fs::write(&conf, text).expect("write barman.conf");
    let config = conf.display().to_string();
    let barman = |words: &[&str]| as_postgres("barman", &[&["-c", &config], words].concat());
    origin.populate(|origin| {
        // The first check creates Barman's directories. It passes once a WAL file has arrived.
        let check = || succeeds_as_postgres("barman", &["-c", &config, "check", "pg"]);
        check();
        origin.sql("SELECT pg_switch_wal()");
        wait_until("the Barman check to pass", 30, || {
            barman(&["archive-wal", "pg"]);
            check()
        });
        barman(&["backup", "pg", "--wait"]);
        // The primary changes between the backup and the target.
        origin.stop();
        let data = origin.data().display().to_string();
        as_postgres("touch", &[&format!("{data}/standby.signal")]);
        origin.start();
        tool("pg_ctl", &["-D", &data, "-w", "promote"]);
    });
    barman(&["archive-wal", "pg"]);
    let substitutions = [("/etc/barman.conf", config), ("/var/lib/barman", home)];
    assert_restored(plan_from_recipe("bootstrap-barman.yml", &substitutions), 3);
}
