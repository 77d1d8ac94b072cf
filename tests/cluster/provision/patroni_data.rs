//! Tests the adoption of servers as a paused Patroni leaves them. Patroni itself is not needed.
use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use super::adopt::{init_unmanaged_cluster, pg_ctl};
use super::origin::{as_postgres, tool};
use crate::admin::single_node::{leads, single_node_spec};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::harness::sql::PASSWORD;

const CACHE: &str = "patroni.dynamic.json";
const NAMES: &str = "synchronous_standby_names";

fn write(cluster: &Cluster, k: usize, name: &str, text: &str) {
    let path = cluster.nodes[k].data().join(name);
    fs::write(&path, text).expect("written");
    cluster.chown_to_daemon_user(&path);
}

/// Writes postgresql.conf as Patroni does, with these further lines.
fn write_conf(cluster: &Cluster, k: usize, more: &str) {
    let port = cluster.nodes[k].at.postgresql;
    let text = format!("include 'postgresql.base.conf'\nport = {port}\ncluster_name = e2e\n{more}");
    write(cluster, k, "postgresql.conf", &text);
}

/// Starts a primary on node `k` that has Surus's roles.
fn start_primary(cluster: &Cluster, k: usize, more: &str) {
    init_unmanaged_cluster(cluster, k);
    let (node, data) = (&cluster.nodes[k], cluster.nodes[k].data());
    fs::rename(data.join("postgresql.conf"), data.join("postgresql.base.conf")).expect("renamed");
    write_conf(cluster, k, more);
    pg_ctl(cluster, k, &["start"]);
    let local = "SET synchronous_commit TO local";
    let roles = format!(
        "ALTER ROLE postgres PASSWORD '{PASSWORD}'; \
         CREATE ROLE replicator REPLICATION LOGIN PASSWORD 'repl-geheim'"
    );
    let port = node.at.postgresql.to_string();
    tool("psql", &["-h", "127.0.0.1", "-p", &port, "-U", "postgres", "-c", local, "-c", &roles]);
}

/// Creates a stopped standby of node `of` on node `k`.
fn copy_standby(cluster: &Cluster, k: usize, of: usize, more: &str) {
    let (node, port) = (&cluster.nodes[k], cluster.nodes[of].at.postgresql);
    fs::remove_dir(node.data()).expect("the data directory is empty");
    let source = format!("host=127.0.0.1 port={port} user=replicator");
    let data = node.data().display().to_string();
    tool("pg_basebackup", &["-D", &data, "-d", &source, "--checkpoint=fast", "--no-sync"]);
    write(cluster, k, "standby.signal", "");
    let name = &node.name;
    write_conf(
        cluster,
        k,
        &format!("primary_conninfo = '{source} application_name={name}'\n{more}"),
    );
}

fn get(cluster: &Cluster, k: usize, path: &str) -> Value {
    http::get_json(&cluster.nodes[k].rest(), path).unwrap_or_default()
}

/// The synchronous standby's daemon starts last, and a replica's daemon starts first.
/// Spec: A-1, D-1.
#[test]
fn synchronous_cluster_keeps_its_standby_settings_and_slot_copy() {
    let Some(mut cluster) = Cluster::plan(Spec::steady()) else { return };
    let mut config = json!({"ttl": 30, "loop_wait": 1, "pause": true, "synchronous_mode": true,
        "slots": {"cdc": {"type": "logical", "database": "postgres", "plugin": "pgoutput"}},
        "postgresql": {"parameters": {"work_mem": "7MB", "wal_level": "logical"}}});
    let settings = "work_mem = 7MB\nwal_level = logical\nhot_standby_feedback = on\n";
    start_primary(&cluster, 0, &format!("{settings}{NAMES} = n3\n"));
    write(&cluster, 0, CACHE, &config.to_string());
    cluster.nodes[0].sql("SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')::text");
    for k in [1, 2] {
        copy_standby(&cluster, k, 0, settings);
        let slots = |k: usize| cluster.nodes[k].data().join("pg_replslot").display().to_string();
        as_postgres("cp", &["-a", &format!("{}/cdc", slots(0)), &slots(k)]);
        pg_ctl(&cluster, k, &["start"]);
    }
    let pids = |cluster: &Cluster| [0, 1, 2].map(|k| cluster.nodes[k].postmaster());
    let before = pids(&cluster);
    cluster.start(1);
    wait_until("the replica to wait", 20, || cluster.nodes[1].log_count("did not start") > 0);
    cluster.start(0);
    wait_until("the adoption", 30, || leads(&cluster));
    std::thread::sleep(Duration::from_secs(3));
    cluster.start(2);
    wait_until("n3 to be synchronous", 30, || {
        http::get(&cluster.nodes[2].rest(), "/sync").is_some_and(|(code, _)| code == 200)
    });
    assert_eq!(cluster.wait_settled(60), 0);
    let log = fs::read_to_string(cluster.nodes[0].dir.join("foreign.log")).expect("a log");
    assert!(!log.contains(&format!("parameter \"{NAMES}\"")), "{log}");
    for node in &cluster.nodes {
        assert_eq!(node.sql("SHOW work_mem").as_deref(), Some("7MB"));
        let copy =
            node.sql("SELECT plugin::text FROM pg_replication_slots WHERE slot_name = 'cdc'");
        assert_eq!(copy.as_deref(), Some("pgoutput"));
    }
    assert_eq!(pids(&cluster), before, "no server was restarted");
    let kept = fs::read_to_string(cluster.nodes[0].data().join(format!("{CACHE}.before-surus")));
    assert_eq!(kept.ok(), Some(config.to_string()));
    config.as_object_mut().expect("an object").remove("pause");
    assert_eq!(get(&cluster, 0, "/config"), config);
}

#[test]
fn adoption_restarts_no_replica_for_an_undeclared_slot() {
    let Some(mut cluster) = Cluster::plan(Spec::steady()) else { return };
    let parameters = json!({"wal_level": "logical"});
    let config = json!({"ttl": 30, "loop_wait": 1, "postgresql": {"parameters": parameters}});
    start_primary(&cluster, 0, "wal_level = logical\n");
    write(&cluster, 0, CACHE, &config.to_string());
    for k in [1, 2] {
        copy_standby(&cluster, k, 0, "wal_level = logical\n");
        pg_ctl(&cluster, k, &["start"]);
    }
    cluster.nodes[0].sql("SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')::text");
    let pids = |cluster: &Cluster| [0, 1, 2].map(|k| cluster.nodes[k].postmaster());
    let before = pids(&cluster);
    (0..3).for_each(|k| cluster.start(k));
    assert_eq!(cluster.wait_settled(60), 0);
    let waits = || cluster.ctl(0, &["list"]).1.matches("slot cdc does not exist yet").count();
    wait_until("both copies to wait for a restart", 30, || waits() == 2);
    std::thread::sleep(Duration::from_secs(5));
    assert_eq!(pids(&cluster), before, "no server was restarted");
    let (code, output) = cluster.ctl(0, &["restart", "e2e", "n2", "--force"]);
    assert_eq!(code, 0, "{output}");
    wait_until("the copy", 30, || waits() == 1);
}

#[test]
fn adoption_waits_for_missing_configuration_and_carries_over_history() {
    let Some(mut cluster) = Cluster::plan(single_node_spec(json!({}))) else { return };
    start_primary(&cluster, 0, "work_mem = 7MB\n");
    for _ in 0..2 {
        write(&cluster, 0, "standby.signal", "");
        pg_ctl(&cluster, 0, &["restart"]);
        pg_ctl(&cluster, 0, &["promote"]);
    }
    let node = &cluster.nodes[0];
    let text = fs::read_to_string(node.data().join("pg_wal/00000002.history")).expect("a history");
    let lsn = text.split('\t').nth(1).and_then(|lsn| lsn.strip_prefix("0/")).expect("an LSN");
    let lsn = u64::from_str_radix(lsn, 16).expect("a number");
    let saved = json!([[1, lsn, "no recovery target specified", "2026-01-02T03:04:05+00:00", "a"]]);
    fs::create_dir_all(node.state()).expect("created");
    cluster.chown_to_daemon_user(&node.state());
    fs::write(node.state().join("patroni-history.json"), saved.to_string()).expect("written");
    let (pid, conf) = (node.postmaster(), node.data().join("postgresql.conf"));
    let before = fs::read(&conf).ok();
    let (code, output) = cluster.surus(&["validate", "--ignore-listen-port"], 0);
    assert!(code == 1 && output.contains("patronictl show-config"), "{output}");
    cluster.start(0);
    for command in ["list", "doctor"] {
        wait_until(command, 20, || cluster.ctl(0, &[command]).1.contains("show-config"));
    }
    cluster.nodes[0].signal(rustix::process::Signal::HUP);
    wait_until("the reload", 20, || cluster.nodes[0].log_count("changes are deferred") > 0);
    assert!(!leads(&cluster) && fs::read(&conf).ok() == before);
    write(
        &cluster,
        0,
        CACHE,
        "loop_wait: 1\npostgresql:\n  parameters:\n    work_mem: 7MB\nttl: 30\n",
    );
    wait_until("the history", 30, || get(&cluster, 0, "/history")[1][4] == "n1");
    assert_eq!(get(&cluster, 0, "/history")[0], saved[0]);
    assert_eq!(cluster.nodes[0].postmaster(), pid);
    assert_eq!(cluster.nodes[0].sql("SHOW work_mem").as_deref(), Some("7MB"));
}

#[test]
fn stopped_primary_starts_with_its_synchronous_standby() {
    let Some(mut cluster) = Cluster::plan(single_node_spec(json!({}))) else { return };
    start_primary(&cluster, 0, &format!("{NAMES} = n2\n"));
    pg_ctl(&cluster, 0, &["stop"]);
    write(&cluster, 0, CACHE, r#"{"ttl": 600, "synchronous_mode": "quorum"}"#);
    let (_, output) = cluster.surus(&["validate"], 0);
    assert!(output.contains("differs in these keys: ttl, synchronous_mode"), "{output}");
    cluster.start(0);
    wait_until("the adoption", 30, || leads(&cluster));
    assert_eq!(cluster.nodes[0].sql(&format!("SHOW {NAMES}")).as_deref(), Some("n2"));
}

/// Node 1 only provides the other site's primary.
#[test]
fn running_standby_leader_keeps_its_application_name() {
    let file = json!({"raft": {"partner_addrs": []}});
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 2, file, ..Spec::steady() }) else {
        return;
    };
    start_primary(&cluster, 1, "");
    copy_standby(&cluster, 0, 1, "");
    let remote = json!({"host": "127.0.0.1", "port": cluster.nodes[1].at.postgresql});
    write(&cluster, 0, CACHE, &json!({"ttl": 30, "standby_cluster": remote}).to_string());
    pg_ctl(&cluster, 0, &["start"]);
    let pid = cluster.nodes[0].postmaster();
    cluster.start(0);
    let streams_as = |name: &str| {
        let query = "SELECT application_name FROM pg_stat_replication WHERE state = 'streaming'";
        let conninfo = cluster.nodes[0].sql("SHOW primary_conninfo").unwrap_or_default();
        conninfo.contains("passfile") && cluster.nodes[1].sql(query).as_deref() == Some(name)
    };
    wait_until("the adoption", 30, || streams_as("n1"));
    assert_eq!(get(&cluster, 0, "/config")["standby_cluster"]["application_name"], "{name}");
    let change = json!({"standby_cluster": {"application_name": null}}).to_string();
    http::patch(&cluster.nodes[0].rest(), "/config", &change).expect("a response");
    wait_until("the default name", 30, || streams_as("e2e/n1"));
    assert_eq!(cluster.nodes[0].postmaster(), pid);
}
