//! Tests settings that must be at least as large on a standby as on its primary.
use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;

/// The primary is restarted first, contrary to the PostgreSQL manual. The standby's replay then
/// pauses, and a promotion would hang. Surus restarts the standby with the required settings.
/// Spec: PR-3.
#[test]
fn standby_follows_primary_with_increased_settings() {
    let Some(cluster) = Cluster::start_all(Spec { nodes: 2, ..Spec::steady() }) else { return };
    let leader = cluster.leader();
    let replica = cluster.others(leader)[0];
    cluster.make_table();
    let paused = || cluster.nodes[replica].sql("SELECT pg_is_wal_replay_paused()");
    cluster.nodes[replica].sql("SELECT pg_wal_replay_pause()");
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert_eq!(
        paused().as_deref(),
        Some("t"),
        "a pause requested by the operator is left in place"
    );
    cluster.nodes[replica].sql("SELECT pg_wal_replay_resume()");
    let parameters = json!({"max_connections": 177});
    cluster.configure(leader, &json!({"postgresql": {"parameters": parameters}}));
    let is_pending = |k: usize| {
        let status = http::get_json(&cluster.nodes[k].rest(), "/patroni").unwrap_or_default();
        status["pending_restart"] == true
    };
    wait_until("both nodes to report a pending restart", 20, || {
        is_pending(leader) && is_pending(replica)
    });
    let answer = http::post(&cluster.nodes[leader].rest(), "/restart", "{}").expect("a response");
    assert_eq!(answer.0, 200, "{}", answer.1);
    assert_eq!(cluster.wait_writable(20), leader);
    cluster.nodes[leader].sql("INSERT INTO acked VALUES (1, 1)");
    let row_count = || cluster.nodes[replica].sql("SELECT count(*) FROM acked");
    wait_until("the row on the standby", 40, || row_count().as_deref() == Some("1"));
    let setting = cluster.nodes[replica].sql("SHOW max_connections");
    assert_eq!(setting.as_deref(), Some("177"));
}
