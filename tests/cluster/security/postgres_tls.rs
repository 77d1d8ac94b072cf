//! Tests the TLS that Surus enables in PostgreSQL by default.
use std::fs;

use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::node::Node;

const ENCRYPTED_STREAMS: &str =
    "SELECT count(*) FROM pg_stat_replication JOIN pg_stat_ssl USING (pid) WHERE ssl";
const END_STREAMS: &str = "SELECT pg_terminate_backend(pid)::text FROM pg_stat_replication";

fn verifies(node: &Node) -> bool {
    node.sql("SHOW primary_conninfo").is_some_and(|text| text.contains("sslmode=verify-ca"))
}

/// Ends the replication connections, and waits until both replicas have encrypted new ones.
fn reconnect(cluster: &Cluster, primary: usize) {
    let node = &cluster.nodes[primary];
    let now = node.sql("SELECT now()::text").expect("the primary responds");
    node.column(END_STREAMS).expect("ended");
    let query = format!("{ENCRYPTED_STREAMS} AND backend_start > '{now}'");
    wait_until("two encrypted streams", 60, || node.sql(&query).as_deref() == Some("2"));
}

#[test]
fn replication_stays_verified_when_certificate_and_rules_change() {
    let Some(cluster) = Cluster::start_all(Spec::steady()) else { return };
    let primary = cluster.wait_settled(120);
    let (node, replicas) = (&cluster.nodes[primary], cluster.others(primary));
    let all_verify = || replicas.iter().all(|k| verifies(&cluster.nodes[*k]));
    assert_eq!(node.sql(ENCRYPTED_STREAMS).as_deref(), Some("2"));
    assert!(all_verify());
    let conf = fs::read_to_string(node.data().join("postgresql.conf")).expect("readable");
    assert!(!conf.contains("ssl"), "a copy must start without this host's files: {conf}");

    // A running server gets a new certificate, and a stopped one before its start.
    let dir = node.state().join("postgresql/tls");
    let certificate = || fs::read_to_string(dir.join("server.crt")).ok();
    let first = certificate().expect("a certificate");
    fs::remove_dir_all(&dir).expect("the directory exists");
    wait_until("a new certificate", 60, || certificate().is_some_and(|it| it != first));
    reconnect(&cluster, primary);
    fs::write(dir.join("server.key"), "damaged").expect("written");
    let (code, printed) = cluster.ctl(primary, &["restart", "e2e", &node.name, "--force"]);
    assert_eq!(code, 0, "{printed}");
    reconnect(&cluster, cluster.wait_settled(60));

    let rules = "postgresql.pg_hba=['hostssl replication all all scram-sha-256', \
                 'host all all all scram-sha-256']";
    assert_eq!(cluster.ctl(primary, &["edit-config", "-s", rules, "--force"]).0, 0);
    let count = "SELECT count(*) FROM pg_hba_file_rules WHERE type = 'hostssl'";
    wait_until("the new rules", 60, || node.sql(count).as_deref() == Some("1"));
    reconnect(&cluster, primary);
    assert!(all_verify());

    // The operator's setting wins, and the replicas no longer expect the generated certificate.
    let rules = "postgresql.pg_hba=['host all,replication all all scram-sha-256']";
    let off = ["edit-config", "-p", "ssl=off", "-s", rules, "--force"];
    assert_eq!(cluster.ctl(primary, &off).0, 0);
    wait_until("the end of TLS and of its verification", 60, || {
        let is_off = node.sql("SHOW ssl").as_deref() == Some("off");
        is_off && !replicas.iter().any(|k| verifies(&cluster.nodes[*k]))
    });
    // A replica that has reconnected before the primary's reload keeps its encrypted connection.
    node.column(END_STREAMS).expect("ended");
    wait_until("streams without TLS", 60, || {
        let is_plain = node.sql(ENCRYPTED_STREAMS).as_deref() == Some("0");
        is_plain && cluster.streaming_from(primary).len() == 2
    });
}

#[test]
fn setting_of_one_member_leaves_tls_off_for_good() {
    let spec = Spec { file: json!({"raft": {"require_all_partners": true}}), ..Spec::steady() };
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    cluster.edit(2, &json!({"postgresql": {"parameters": {"ssl": "off"}}}));
    (0..3).for_each(|k| cluster.start(k));
    let primary = cluster.wait_settled(120);
    cluster.edit(2, &json!({"postgresql": {"parameters": {"ssl": null}}}));
    assert_eq!(cluster.ctl(2, &["reload", "e2e", "--force"]).0, 0);
    wait_until("servers without TLS", 60, || {
        cluster.nodes.iter().all(|node| node.sql("SHOW ssl").as_deref() == Some("off"))
    });
    assert!(!cluster.nodes.iter().any(verifies));
    assert_eq!(cluster.nodes[primary].sql(ENCRYPTED_STREAMS).as_deref(), Some("0"));
}
