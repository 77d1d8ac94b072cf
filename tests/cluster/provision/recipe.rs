//! Runs the manual's examples for pgBackRest, Barman and WAL-E on an [`Aged`] cluster.
use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::aged::{Aged, assert_built_by, assert_restores, ctl, wait_streaming};
use super::manual::{adapt, block, page, text};
use super::origin::{as_postgres, is_installed, succeeds_as_postgres};
use crate::harness::cluster::{Cluster, Node, wait_until};

fn plan_with(tool: &str) -> Option<Aged> {
    is_installed(tool).then(Aged::plan).flatten()
}

/// Makes the recipe the node's whole configuration file, and asserts that it restores the backup.
fn assert_recipe_restores(mut cluster: Cluster, recipe: &str, substitutions: &[(&str, String)]) {
    let node = &cluster.nodes[0];
    let at = |port: u16| format!("127.0.0.1:{port}");
    let common = [
        ("/var/lib/surus/raft", text(node.state())),
        ("/var/lib/postgresql/15/main", text(node.data())),
        ("/var/lib/postgresql/pgpass", text(node.dir.join("pgpass"))),
        ("/var/run/postgresql", text(&node.dir)),
        ("10.0.0.1:8008", at(node.at.rest)),
        ("10.0.0.1:2380", at(node.at.raft)),
        ("10.0.0.1:5432", at(node.at.postgresql)),
        ("10.0.0.0/24", String::from("127.0.0.0/8")),
    ];
    let file = adapt(&page(recipe), &[&common, substitutions].concat());
    fs::write(node.config(), file.to_string()).expect("write the configuration file");
    assert_restores(&mut cluster);
    let node = &cluster.nodes[0];
    assert!(node.log_count("at restore point") > 0, "the log file shows where recovery stopped");
    let segment = node.sql("SELECT pg_walfile_name(pg_switch_wal()) FROM txid_current()");
    let done = format!("pg_wal/archive_status/{}.done", segment.expect("a segment"));
    wait_until("archiving", 30, || node.data().join(&done).exists());
}

/// Writes the node's default pgbackrest.conf, and returns its path.
fn configure_pgbackrest(node: &mut Node, repository: &Path) -> String {
    let (dir, path) = (text(&node.dir), text(node.dir.join("pgbackrest.conf")));
    let conf = format!(
        "[global]\nrepo1-path={}\nlog-path={dir}\nlock-path={dir}/lock\nspool-path={dir}/spool\n\
         start-fast=y\ncompress-type=lz4\n[main]\npg1-path={}\npg1-port={}\npg1-socket-path={dir}\n",
        text(repository),
        text(node.data()),
        node.at.postgresql
    );
    fs::write(&path, conf).expect("write pgbackrest.conf");
    node.prefix.extend(["env".into(), format!("PGBACKREST_CONFIG={path}")]);
    path
}

/// `example` returns the addition to a node's file, for the path of its pgbackrest.conf.
fn aged_with_pgbackrest(example: impl Fn(String) -> Value) -> Option<Aged> {
    let mut aged = plan_with("pgbackrest")?;
    aged.archive_with("pgbackrest --stanza=main archive-push %p");
    let repository = aged.dir("repository");
    for k in 0..2 {
        let conf = configure_pgbackrest(&mut aged.cluster.nodes[k], &repository);
        aged.cluster.edit(k, &example(conf));
    }
    aged.start();
    aged.create_table();
    let config = format!("--config={}/pgbackrest.conf", text(&aged.cluster.nodes[0].dir));
    for command in ["stanza-create", "backup"] {
        as_postgres("pgbackrest", &[&config, "--stanza=main", command]);
    }
    aged.age();
    Some(aged)
}

fn pgbackrest_example() -> Value {
    adapt(&block("bootstrap.md", "create_replica_methods"), &[])
}

/// The example configures no restore_command.
/// Spec: M-11, M-21.
#[test]
fn pgbackrest_example_builds_replica() {
    let Some(mut aged) = aged_with_pgbackrest(|_| pgbackrest_example()) else { return };
    aged.assert_reinit_uses("pgbackrest");
    assert_eq!(aged.cluster.nodes[1].stop(30), Some(0));
    aged.cluster.start(1);
    wait_streaming(&aged.cluster.nodes[1]);
    let command = aged.cluster.nodes[1].sql("SHOW restore_command").unwrap_or_default();
    assert!(command.ends_with("archive-get %f \"%p\""), "{command}");
}

#[test]
fn pgbackrest_example_builds_standby_cluster() {
    let Some(aged) = aged_with_pgbackrest(|_| json!({})) else { return };
    let mut site = aged.plan_other(2);
    let remote = json!({"host": "127.0.0.1", "port": aged.cluster.address(0).postgresql,
        "create_replica_methods": ["pgbackrest", "basebackup"]});
    for k in 0..2 {
        configure_pgbackrest(&mut site.nodes[k], &aged.dir("repository"));
        site.edit(k, &pgbackrest_example());
        site.edit(k, &json!({"bootstrap": {"dcs": {"standby_cluster": remote}}}));
        site.start(k);
    }
    site.nodes.iter().for_each(|node| assert_built_by(node, "pgbackrest"));
    ctl(&site, &["promote-cluster", "--force", "--even-if-remote-writes"]);
    let replica = &site.nodes[1 - site.wait_settled(90)];
    wait_until("the replica to stop reading the other site's archive", 60, || {
        replica.sql("SHOW restore_command").as_deref() == Some("")
    });
}

/// Spec: B-10, B-17, B-21, B-22, B-26, P-6, M-11, M-16, M-17, RI-3.
#[test]
fn pgbackrest_recipes_build_replica_and_cluster() {
    let recipe = page("recipes/replica-pgbackrest.yml");
    let example = |conf| adapt(&recipe, &[("/etc/pgbackrest.conf", conf)]);
    let Some(mut aged) = aged_with_pgbackrest(example) else { return };
    aged.assert_reinit_uses("pgbackrest");
    let log = fs::read_to_string(aged.cluster.nodes[1].dir.join("main-restore.log"));
    assert!(log.expect("a log").contains("remove invalid files"), "the existing files are reused");

    // Without a backup, the next method is used.
    let repository = aged.dir("repository");
    fs::rename(repository.join("backup"), repository.join("away")).expect("moved");
    aged.assert_reinit_uses("basebackup");
    fs::rename(repository.join("away"), repository.join("backup")).expect("moved back");

    aged.stop();
    let mut cluster = aged.plan_other(1);
    let conf = configure_pgbackrest(&mut cluster.nodes[0], &repository);
    let substitutions = [("/etc/pgbackrest.conf", conf), ("=demo", "=main".into())];
    assert_recipe_restores(cluster, "recipes/bootstrap-pgbackrest.yml", &substitutions);
}

/// Spec: B-10, B-17, B-21, B-22, B-26, P-6.
#[test]
fn barman_recipe_builds_cluster() {
    let Some(mut aged) = plan_with("barman") else { return };
    let (home, node) = (text(aged.dir("barman")), &aged.cluster.nodes[0]);
    let words = format!("host={} port={} user=postgres", text(&node.dir), node.at.postgresql);
    let config = format!("{home}/barman.conf");
    let settings = format!(
        "[barman]\nbarman_user = postgres\nbarman_home = {home}\nlog_file = {home}/barman.log\n\
         configuration_files_directory = {home}/none\n[pg]\ndescription = aged\n\
         conninfo = {words} dbname=postgres\nstreaming_conninfo = {words}\n\
         backup_method = postgres\narchiver = on\nimmediate_checkpoint = true\n"
    );
    fs::write(&config, settings).expect("write barman.conf");
    as_postgres("mkdir", &["-p", &format!("{home}/pg/incoming")]);
    aged.archive_with(&format!("cp %p {home}/%f && mv {home}/%f {home}/pg/incoming/"));
    aged.start();
    aged.create_table();
    let barman = |words: &[&str]| as_postgres("barman", &[&["-c", &config], words].concat());
    wait_until("Barman to receive WAL", 30, || {
        barman(&["archive-wal", "pg"]);
        succeeds_as_postgres("barman", &["-c", &config, "check", "pg"])
    });
    barman(&["backup", "pg", "--wait"]);
    aged.age();
    aged.stop();
    barman(&["archive-wal", "pg"]);
    let substitutions = [("/etc/barman.conf", config), ("/var/lib/barman", home)];
    assert_recipe_restores(aged.plan_other(1), "recipes/bootstrap-barman.yml", &substitutions);
}

/// WAL-E omits pg_hba.conf from its backups, so the file is restored from the copy that Surus keeps
/// next to it. The tablespace is created after the backup, because WAL-E does not restore its link.
/// Spec: M-10, M-16, M-20, WE-1, WE-2, WE-3, WE-4.
#[test]
fn wal_e_recipe_builds_replica() {
    let Some(mut aged) = plan_with("wal-e") else { return };
    let envdir = text(aged.dir("env"));
    let prefix = format!("file://localhost{}", text(aged.dir("store")));
    for (name, value) in [("WALE_FILE_PREFIX", &*prefix), ("WALE_LOG_DESTINATION", "stderr")] {
        fs::write(format!("{envdir}/{name}"), value).expect("write the variable");
    }
    let command = format!("command: {}", text(Node::program()));
    let substitutions = [("/etc/wal-e.d/env", envdir.clone()), ("command: surus", command)];
    let recipe = adapt(&page("recipes/replica-wale.yml"), &substitutions);
    (0..2).for_each(|k| aged.cluster.edit(k, &recipe));
    aged.start();
    aged.stop();
    let data = text(aged.cluster.nodes[0].data());
    as_postgres("envdir", &[&envdir, "wal-e", "backup-push", "--while-offline", &data]);
    aged.start();
    aged.create_table();
    aged.age();
    aged.assert_reinit_uses("wal_e");
}
