//! Tests that restored and copied data follows this cluster's settings and file modes.
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;

use serde_json::json;

use super::origin::{Origin, as_postgres, tool};
use crate::admin::scripts::scripts;
use crate::admin::single_node::{leads, single_node_spec};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::sql::PASSWORD;

/// Returns an origin whose postgresql.auto.conf has the target of an earlier restore, and whose
/// backup would wait for a standby and refuse writes.
fn origin_with_surroundings(port: u16) -> Option<Origin> {
    let origin = Origin::archiving(port, "cp %p ARCHIVE/%f", "recovery_target = 'immediate'\n")?;
    origin.populate(|origin| {
        origin.sql(&format!("ALTER ROLE postgres PASSWORD '{PASSWORD}'"));
        let (base, port) = (origin.base().display().to_string(), origin.port.to_string());
        let args = ["-h", "127.0.0.1", "-p", &port, "-U", "postgres", "-c", "fast"];
        tool("pg_basebackup", &[&args[..], &["-D", &base, "--no-sync"]].concat());
    });
    let settings = "synchronous_standby_names = 'gone'\ndefault_transaction_read_only = on\n\
        external_pid_file = '/nonexistent/pid'\n";
    append(&origin.base().join("postgresql.conf"), settings);
    Some(origin)
}

fn append(path: &Path, text: &str) {
    let mut file = OpenOptions::new().append(true).open(path).expect("the file exists");
    file.write_all(text.as_bytes()).expect("written");
}

fn assert_independent_primary(cluster: &Cluster, origin: &Origin, rows: &str) {
    wait_until("the node to become leader", 60, || leads(cluster));
    let node = &cluster.nodes[0];
    assert_eq!(
        node.sql("SELECT string_agg(x::text, ',' ORDER BY x) FROM t").as_deref(),
        Some(rows)
    );
    let show = |name: &str| node.sql(&format!("SHOW {name}")).expect("the server responds");
    let names = ["archive_mode", "synchronous_standby_names", "restore_command", "hot_standby"];
    assert_eq!(names.map(show), ["off", "", "", "on"]);
    assert_eq!(show("default_transaction_read_only"), "off");
    assert!(!origin.archive().join("00000002.history").exists());
    assert!(node.log_count("ignoring the inherited archive_command") > 0);
    assert_eq!(node.log_count("cp %p"), 0, "commands may contain secrets");
}

/// The method also leaves a standby.signal, as the backup of a standby does.
#[test]
fn bootstrap_ignores_settings_of_backup_origin() {
    let dir = scripts();
    let Some(origin) = origin_with_surroundings(31_210) else { return };
    let more = format!(
        "touch $data/recovery.signal $data/standby.signal\n\
         echo \"restore_command = '{}'\" >> $data/postgresql.conf",
        origin.restore_command()
    );
    let command = origin.restore_script(dir.path(), "restore", &more);
    let method = json!({"command": command, "keep_existing_recovery_conf": true});
    let spec = single_node_spec(json!({"bootstrap": {"method": "pitr", "pitr": method}}));
    let Some(mut cluster) = Cluster::plan(Spec { ttl_s: 20, ..spec }) else { return };
    cluster.start(0);
    assert_independent_primary(&cluster, &origin, "1,2,3");
}

/// Source: patroni/patroni#3291.
#[test]
fn manually_restored_backup_recovers_to_its_target_and_leads() {
    let Some(origin) = origin_with_surroundings(31_220) else { return };
    let spec = Spec { ttl_s: 20, ..single_node_spec(json!({})) };
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    let data = cluster.nodes[0].data();
    let (from, to) = (format!("{}/.", origin.base().display()), data.display().to_string());
    fs::create_dir_all(&data).expect("mkdir");
    let copied = std::process::Command::new("cp").args(["-a", &from, &to]).status();
    assert!(copied.is_ok_and(|status| status.success()));
    as_postgres("touch", &[&format!("{to}/recovery.signal")]);
    let command = origin.restore_command();
    let settings = format!("restore_command = '{command}'\nrecovery_target_name = 'here'\n");
    append(&data.join("postgresql.auto.conf"), &settings);
    cluster.start(0);
    assert_independent_primary(&cluster, &origin, "1,2");
}

#[test]
fn every_member_is_readable_by_group() {
    let parameters = json!({"archive_command": "true --password=secret"});
    let file = json!({"bootstrap": {"initdb": ["allow-group-access", "no-sync"]},
        "postgresql": {"parameters": parameters}});
    let Some(cluster) = Cluster::start_all(Spec { nodes: 2, file, ..Spec::steady() }) else {
        return;
    };
    for node in &cluster.nodes {
        wait_until("the cached configuration", 30, || {
            node.data().join("patroni.dynamic.json").exists()
        });
        assert_eq!(node.sql("SHOW data_directory_mode").as_deref(), Some("0750"));
        let data = node.data().display().to_string();
        let args = [&data, "-ignore_readdir_race", "!", "-perm", "-g=r", "!", "-name", ".*"];
        assert_eq!(as_postgres("find", &args), "");
    }
}

#[test]
fn plan_and_validate_name_keys_that_standby_cluster_ignores() {
    let remote = json!({"standby_cluster": {"host": "127.0.0.1", "port": 1}});
    let section =
        json!({"dcs": remote, "pg_hba": ["local all all peer"], "post_bootstrap": "true"});
    let Some(cluster) = Cluster::plan(single_node_spec(json!({"bootstrap": section}))) else {
        return;
    };
    let (_, plan) = cluster.surus(&["bootstrap", "plan"], 0);
    assert!(plan.contains("replica method 1: basebackup") && !plan.contains("roles:"), "{plan}");
    let (_, warnings) = cluster.surus(&["validate"], 0);
    for text in [plan, warnings] {
        let expected = ["no effect in a standby", "bootstrap.pg_hba", "bootstrap.post_bootstrap"];
        assert!(expected.iter().all(|part| text.contains(part)), "{text}");
    }
}
