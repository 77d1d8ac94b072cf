//! Tests that a reload corrects each mistake in the file of a cluster that does not exist yet.
use std::fs;
use std::path::Path;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::origin::Origin;
use crate::admin::scripts::{lines, script, scripts};
use crate::admin::single_node::single_node_spec;
use crate::harness::cluster::{Cluster, wait_until};
use crate::harness::http;

/// A path in the `bootstrap` section, a wrong value, and a symptom. That is a text in the daemon's
/// log or in the node's status, or the path of a file that appears.
type Mistake<'a> = (&'a str, Value, &'a str);

const LIBRARIES: &str = "dcs.postgresql.parameters.shared_preload_libraries";

/// Makes each mistake in turn on one daemon, and then loads the correct `bootstrap` section.
fn correct_in_turn(bootstrap: &Value, mistakes: &[Mistake<'_>]) -> Option<Cluster> {
    let mut cluster = Cluster::plan(single_node_spec(
        json!({"bootstrap": bootstrap, "log": {"level": "DEBUG"}}),
    ))?;
    let (file, rest) = (cluster.nodes[0].config(), cluster.nodes[0].rest());
    let correct = fs::read(&file).expect("the file exists");
    for (index, (path, value, symptom)) in mistakes.iter().enumerate() {
        let change = path.rsplit('.').fold(value.clone(), |value, key| json!({key: value}));
        cluster.edit(0, &json!({"bootstrap": change}));
        match index {
            0 => cluster.start(0),
            _ => cluster.nodes[0].signal(Signal::HUP),
        }
        wait_until(&format!("`{symptom}` for {path}"), 90, || {
            let is_shown = http::get(&rest, "/patroni").is_some_and(|it| it.1.contains(symptom));
            is_shown || Path::new(symptom).exists() || cluster.nodes[0].log_count(symptom) > 0
        });
        fs::write(&file, &correct).expect("written");
    }
    cluster.edit(0, &json!({"bootstrap": {"dcs": {"member_slots_ttl": 77}}}));
    cluster.nodes[0].signal(Signal::HUP);
    wait_until("the cluster", 90, || http::get(&rest, "/config").is_some_and(|it| it.0 == 200));
    wait_until("the leader", 60, || http::get(&rest, "/leader").is_some_and(|it| it.0 == 200));
    let config = http::get_json(&rest, "/config").expect("a configuration");
    assert_eq!(config["member_slots_ttl"], 77, "the last file applies: {config}");
    assert_eq!(cluster.nodes[0].log_count("has no effect on an existing cluster"), 0);
    Some(cluster)
}

#[test]
fn reload_corrects_initdb() {
    correct_in_turn(
        &json!({}),
        &[
            (LIBRARIES, json!("misspelled"), "could not access file"),
            ("dcs.standby_cluster", json!({"host": "127.0.0.1", "port": 31_251}), "31251"),
            ("initdb", json!([{"encoding": "UTF9"}]), "not a valid server encoding"),
            ("post_bootstrap", json!("sh -c 'sleep 999'"), "running_script"),
        ],
    );
}

#[test]
fn reload_corrects_restore_and_keeps_its_data() {
    let dir = scripts();
    let Some(origin) = Origin::plain(31_260) else { return };
    let command = origin.restore_script(dir.path(), "restore", "sleep 2");
    let conf = json!({"restore_command": origin.restore_command()});
    let bootstrap = json!({"method": "pitr", "pitr": {"command": command, "recovery_conf": conf}});
    let has_begun = format!("{command}.log");
    let late = json!("2099-01-01 00:00:00+00");
    let mistakes = [
        ("pitr.command", json!("sh -c 'sleep 999'"), "running custom bootstrap script"),
        ("pitr.recovery_conf.recovery_target_name", json!("absent"), has_begun.as_str()),
        (LIBRARIES, json!("misspelled"), "could not access file"),
        ("pitr.recovery_conf.restore_command", json!("cp /absent/%f %p"), "would lose all changes"),
        ("pitr.recovery_conf.recovery_target_time", late, "after the last commit in the archive ("),
        ("pg_hba", json!(["host all all all trusty"]), "could not load"),
        ("post_bootstrap", json!(script(dir.path(), "fails", "exit 7")), "exit code 7"),
    ];
    let Some(cluster) = correct_in_turn(&bootstrap, &mistakes) else { return };
    assert_eq!(cluster.nodes[0].sql("SELECT count(*) FROM t").as_deref(), Some("3"));
    assert_eq!(lines(&command).len(), 1, "the backup was restored once");
}

#[test]
fn reload_corrects_standby_cluster_and_keeps_its_copy() {
    let Some(origin) = Origin::archiving(31_270, "true", "log_replication_commands = on\n") else {
        return;
    };
    origin.start();
    origin.sql("CREATE ROLE replicator LOGIN REPLICATION");
    let remote = json!({"host": "127.0.0.1", "port": origin.port});
    let bootstrap = json!({"dcs": {"standby_cluster": remote}});
    let mistakes = [
        ("dcs.standby_cluster.port", json!(31_271), "refused"),
        ("dcs.standby_cluster.primary_slot_name", json!("absent"), "catching_up"),
        (LIBRARIES, json!("misspelled"), "could not access file"),
    ];
    let Some(cluster) = correct_in_turn(&bootstrap, &mistakes) else { return };
    origin.sql("CREATE TABLE t AS SELECT 1");
    wait_until("the row", 30, || cluster.nodes[0].sql("TABLE t").is_some());
    let log = fs::read_to_string(origin.path("tool/log")).expect("the source has a log");
    // A server that lacks a compression method refuses the command before it sends any data.
    let refused = log.matches("ERROR:  invalid compression specification").count();
    assert_eq!(log.matches("command: BASE_BACKUP").count(), 1 + refused, "{log}");
}
