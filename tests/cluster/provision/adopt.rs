//! Tests the adoption of data directories and servers that existed before Surus.
use std::fs;
use std::time::Duration;

use serde_json::json;
use surus_host::os::account::Account;

use super::origin::tool;
use crate::admin::scripts::{lines, script, scripts};
use crate::admin::single_node::{leads, single_node_spec};
use crate::harness::cluster::{Cluster, Spec, major_version, wait_until};
use crate::harness::http;
use crate::harness::sql::PASSWORD;

/// Creates an unmanaged database cluster at the node's address, without starting it.
pub fn init_unmanaged_cluster(cluster: &Cluster, k: usize) {
    let node = &cluster.nodes[k];
    fs::remove_dir(node.data()).expect("the data directory is empty");
    let data = node.data().display().to_string();
    tool("initdb", &["-D", &data, "-U", "postgres", "--auth=trust", "--no-sync"]);
    let settings = "listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\nfsync = off\n";
    configure(cluster, k, &format!("{settings}port = {}\n", node.at.postgresql));
}

fn configure(cluster: &Cluster, k: usize, more: &str) {
    let conf = cluster.nodes[k].data().join("postgresql.conf");
    let text = fs::read_to_string(&conf).expect("read postgresql.conf");
    fs::write(conf, text + more).expect("write postgresql.conf");
}

/// Manually creates and starts a standby of node 0's primary.
fn start_unmanaged_standby(cluster: &Cluster, k: usize) {
    let node = &cluster.nodes[k];
    fs::remove_dir(node.data()).expect("the data directory is empty");
    let (data, port) = (node.data().display().to_string(), cluster.nodes[0].at.postgresql);
    let source = format!("host=127.0.0.1 port={port} user=postgres password={PASSWORD}");
    tool("pg_basebackup", &["-D", &data, "-d", &source, "-R", "--checkpoint=fast", "--no-sync"]);
    configure(cluster, k, &format!("port = {}\n", node.at.postgresql));
    pg_ctl(cluster, k, &["start"]);
}

pub fn pg_ctl(cluster: &Cluster, k: usize, args: &[&str]) {
    let data = cluster.nodes[k].data().display().to_string();
    let log = cluster.nodes[k].dir.join("foreign.log").display().to_string();
    tool("pg_ctl", &[&["-D", &data, "-l", &log, "-w"], args].concat());
}

/// A running primary is adopted without a restart, initdb or `post_bootstrap`. Its data and system
/// identifier become the cluster's. Unclaimed slots are dropped after a while, and slots named in
/// the configuration are kept.
/// Spec, I-13, D-1, D-3, P-4.
#[test]
fn running_primary_is_adopted_without_restart() {
    let dir = scripts();
    let (post_bootstrap, on_start) =
        (script(dir.path(), "born", ""), script(dir.path(), "told", ""));
    let dcs = json!({"member_slots_ttl": 2, "slots": {"listed": {"type": "physical"}},
        "ignore_slots": [{"name": "barman", "type": "physical"}]});
    let file = json!({"bootstrap": {"post_bootstrap": post_bootstrap, "dcs": dcs}, "postgresql":
        {"callbacks": {"on_start": on_start}, "pg_hba": ["host all all 127.0.0.1/32 scram-sha-256",
        "host replication all 127.0.0.1/32 scram-sha-256"]}});
    let Some(mut cluster) = Cluster::plan(single_node_spec(file)) else { return };
    init_unmanaged_cluster(&cluster, 0);
    pg_ctl(&cluster, 0, &["start"]);
    let node = &cluster.nodes[0];
    for statement in [
        format!("ALTER ROLE postgres PASSWORD '{PASSWORD}'"),
        "CREATE ROLE replicator REPLICATION LOGIN PASSWORD 'repl-geheim'".into(),
        "CREATE TABLE treasure AS SELECT 42 AS x".into(),
        "SELECT pg_create_physical_replication_slot(name, true) FROM \
         unnest(ARRAY['listed', 'barman', 'stale']) AS name"
            .into(),
    ] {
        // PostgreSQL 13 stores MD5 hashes by default, which the rules above reject.
        node.sql(&format!("SET password_encryption = 'scram-sha-256'; {statement}"));
    }
    let (pid, identity) = (node.postmaster(), cluster.system_identifier(0));
    assert!(pid.is_some() && identity.is_some());
    cluster.start(0);
    wait_until("the node to become leader", 30, || leads(&cluster));
    let node = &cluster.nodes[0];
    assert_eq!(node.postmaster(), pid, "PostgreSQL was not restarted");
    assert_eq!(cluster.system_identifier(0), identity);
    assert_eq!(node.sql("SELECT x::text FROM treasure").as_deref(), Some("42"));
    let dump = node.dump().expect("a dump");
    let known = dump["cluster"]["initialize"].to_string();
    assert!(dump.to_string().contains(&identity.expect("known")), "{known}");
    let config = http::get_json(&node.rest(), "/config").expect("a configuration");
    assert_eq!(config["ttl"], 6, "the value comes from the node's configuration file");
    assert!(lines(&post_bootstrap).is_empty(), "post_bootstrap did not run");
    wait_until("on_start, once", 10, || lines(&on_start) == ["on_start primary e2e"]);
    let slots = || {
        node.sql("SELECT string_agg(slot_name, ' ' ORDER BY slot_name) FROM pg_replication_slots")
    };
    wait_until("the unclaimed slot to be dropped", 20, || {
        slots().as_deref() == Some("barman listed")
    });
    wait_until("pg_hba to take effect", 10, || {
        node.sql("SELECT count(*)::text FROM pg_hba_file_rules").as_deref() == Some("2")
    });
}

/// Files that an earlier Surus cluster left in the data directory do not cause a stop. The settings
/// that differ from `bootstrap.dcs` are listed in the log.
/// Spec: A-1.
#[test]
fn second_adoption_never_stops_primary() {
    let Some(mut cluster) = Cluster::plan(Spec::steady()) else { return };
    init_unmanaged_cluster(&cluster, 0);
    pg_ctl(&cluster, 0, &["start"]);
    let node = &cluster.nodes[0];
    node.sql(&format!("ALTER ROLE postgres PASSWORD '{PASSWORD}'"));
    node.sql("CREATE ROLE replicator REPLICATION LOGIN PASSWORD 'repl-geheim'");
    let stale_copy_id = node.data().join("surus.copy");
    fs::write(&stale_copy_id, "00000000deadbeef\n").expect("written");
    let cache = "{\"ttl\": 77, \"synchronous_mode\": true}";
    fs::write(node.data().join("patroni.dynamic.json"), cache).expect("written");
    let pid = node.postmaster();
    assert!(pid.is_some());
    cluster.start(0);
    std::thread::sleep(Duration::from_secs(6));
    assert_eq!(
        cluster.nodes[0].postmaster(),
        pid,
        "PostgreSQL was not stopped while there was no quorum"
    );
    cluster.numbers().into_iter().skip(1).for_each(|k| cluster.start(k));
    assert_eq!(cluster.wait_settled(60), 0);
    let node = &cluster.nodes[0];
    assert_eq!(node.postmaster(), pid, "PostgreSQL was not restarted");
    assert!(
        !fs::read_to_string(&stale_copy_id).expect("the copy ID file exists").contains("deadbeef"),
        "the copy ID was regenerated"
    );
    assert!(node.log_count("ttl, synchronous_mode") > 0, "{}", node.log_text());
}

/// A stopped data directory is adopted, and its differences from `bootstrap.dcs` are logged.
/// Spec: A-1.
#[test]
fn stopped_data_is_adopted_with_warning() {
    let Some(mut cluster) = Cluster::plan(single_node_spec(json!({}))) else { return };
    init_unmanaged_cluster(&cluster, 0);
    let cache = "{\"ttl\": 77, \"postgresql\": {\"parameters\": {\"work_mem\": \"7MB\"}}}";
    fs::write(cluster.nodes[0].data().join("patroni.dynamic.json"), cache).expect("written");
    cluster.start(0);
    wait_until("the node to become leader", 30, || leads(&cluster));
    let node = &cluster.nodes[0];
    assert_eq!(node.sql("SHOW work_mem").as_deref(), Some("7MB"));
    assert_eq!(node.log_count("ttl, postgresql.parameters.work_mem"), 1, "{}", node.log_text());
    cluster.nodes[0].stop(20);
    cluster.start(0);
    wait_until("the node to become leader", 30, || leads(&cluster));
    assert_eq!(
        cluster.nodes[0].log_count("instead of bootstrap.dcs"),
        1,
        "the warning is not repeated once the data is adopted"
    );
}

/// Three daemons are introduced to a running cluster one at a time. Its primary and standby keep
/// running while there is no quorum, across a daemon restart, and after the adoption.
/// Spec: A-1.
#[test]
fn running_cluster_is_not_interrupted_by_adoption() {
    let Some(mut cluster) = Cluster::plan(Spec::steady()) else { return };
    init_unmanaged_cluster(&cluster, 0);
    pg_ctl(&cluster, 0, &["start"]);
    let node = &cluster.nodes[0];
    node.sql(&format!("ALTER ROLE postgres PASSWORD '{PASSWORD}'"));
    node.sql("CREATE ROLE replicator REPLICATION LOGIN PASSWORD 'repl-geheim'");
    start_unmanaged_standby(&cluster, 1);
    let pids = |cluster: &Cluster| [0, 1].map(|k| cluster.nodes[k].postmaster());
    let first = pids(&cluster);
    assert!(first.iter().all(Option::is_some));
    cluster.start(0);
    wait_until("the node to report that it needs a quorum", 20, || {
        let dump = cluster.nodes[0].dump().unwrap_or_default().to_string();
        dump.contains("it will be adopted when a majority")
    });
    std::thread::sleep(Duration::from_secs(4));
    assert_eq!(pids(&cluster), first, "the servers keep running without a quorum");
    cluster.nodes[0].stop(20);
    assert_eq!(
        pids(&cluster),
        first,
        "the daemon does not stop a server that has not been adopted"
    );
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    assert_eq!(cluster.wait_settled(60), 0);
    assert_eq!(pids(&cluster), first, "no server was restarted");
}

/// An unmanaged standby, running or not, is never promoted, because its primary exists elsewhere.
/// Spec: I-14, EX-43.
#[test]
fn unmanaged_standby_is_never_promoted() {
    let Some(mut cluster) = Cluster::plan(single_node_spec(json!({}))) else { return };
    init_unmanaged_cluster(&cluster, 0);
    let data = cluster.nodes[0].data();
    fs::write(data.join("standby.signal"), "").expect("written");
    pg_ctl(&cluster, 0, &["start"]);
    let pid = cluster.nodes[0].postmaster();
    cluster.start(0);
    let reported = "a PostgreSQL server that Surus did not start";
    wait_until("the refusal to be reported", 20, || {
        cluster.nodes[0].dump().is_some_and(|dump| dump.to_string().contains(reported))
    });
    std::thread::sleep(Duration::from_secs(4));
    assert_eq!(cluster.nodes[0].postmaster(), pid, "the server was not touched");
    let recovers = cluster.nodes[0].sql("SELECT pg_is_in_recovery()");
    assert_eq!(recovers.as_deref(), Some("t"), "the server was not promoted");
    assert!(data.join("standby.signal").exists());
    cluster.nodes[0].stop(20);
    assert_eq!(
        cluster.nodes[0].postmaster(),
        pid,
        "a clean daemon shutdown also leaves the server running"
    );
    pg_ctl(&cluster, 0, &["-m", "fast", "stop"]);
    cluster.start(0);
    let expected = "has the data directory of a standby; start the primary's node first";
    wait_until("the stopped data directory to be refused", 20, || {
        cluster.nodes[0].dump().is_some_and(|dump| dump.to_string().contains(expected))
    });
    assert!(!leads(&cluster) && data.join("standby.signal").exists());
}

/// A directory that is neither empty nor a valid database cluster is reported and left unchanged.
/// Spec: E-3, EX-41, I-3.
#[test]
fn broken_data_directory_is_left_unchanged() {
    let Some(mut cluster) = Cluster::plan(single_node_spec(json!({}))) else { return };
    let data = cluster.nodes[0].data();
    fs::create_dir(data.join("global")).expect("create the directory");
    let version = format!("{}\n", major_version().expect("PostgreSQL is installed"));
    for (name, text) in [("global/pg_control", "junk"), ("PG_VERSION", &version)] {
        fs::write(data.join(name), text).expect("write the file");
    }
    if let Some(account) = Account::for_data_dir(&data).expect("an OS user") {
        for name in ["global", "global/pg_control", "PG_VERSION"] {
            account.own(&data.join(name)).expect("chown");
        }
    }
    cluster.start(0);
    let reported = || cluster.nodes[0].dump().is_some_and(|d| d.to_string().contains("is broken"));
    wait_until("the problem to be reported", 20, reported);
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(
        fs::read_to_string(data.join("global/pg_control")).expect("the control file exists"),
        "junk"
    );
    assert!(cluster.nodes[0].postmaster().is_none() && !leads(&cluster));
    assert!(!cluster.nodes[0].dir.join("data.failed").exists());
}

/// If a required watchdog is missing, nothing that could accept writes is started, and the reason
/// is reported.
/// Spec: P-8, EX-34.
#[test]
fn bootstrap_is_refused_without_required_watchdog() {
    let file = json!({"watchdog": {"mode": "required", "device": "/no/such/watchdog", "safety_margin": 1}});
    let Some(mut cluster) = Cluster::plan(Spec { ttl_s: 6, ..single_node_spec(file) }) else {
        return;
    };
    cluster.start(0);
    let reason = || {
        let body = http::get_json(&cluster.nodes[0].rest(), "/cluster").unwrap_or_default();
        body["surus"]["initialize_failure"]["reason"].as_str().unwrap_or_default().to_owned()
    };
    wait_until("the reason", 20, || reason().contains("/no/such/watchdog"));
    std::thread::sleep(Duration::from_secs(3));
    assert!(!leads(&cluster) && !cluster.nodes[0].data().join("PG_VERSION").exists());
}
