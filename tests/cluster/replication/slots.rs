//! Tests a member whose replication slot is dropped or invalidated.
use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;

/// A dropped slot is recreated, and so is a slot that PostgreSQL invalidated. In the latter case
/// the member runs without streaming until the operator reinitializes it.
/// Spec: EX-74.
#[test]
fn dropped_or_invalidated_member_slot_is_recreated() {
    let small_wal_limits = json!({"max_slot_wal_keep_size": "1MB", "wal_keep_size": 0,
        "min_wal_size": "32MB", "max_wal_size": "32MB"});
    let file = json!({"bootstrap": {"dcs": {"postgresql": {"parameters": small_wal_limits}}}});
    let spec = Spec { nodes: 2, file, ..Spec::steady() };
    let Some(mut cluster) = Cluster::start_all(spec) else { return };
    let leader = cluster.leader();
    let replica = cluster.others(leader)[0];
    let name = cluster.nodes[replica].name.clone();
    let follows = || {
        let cluster_body =
            http::get_json(&cluster.nodes[leader].rest(), "/cluster").unwrap_or_default();
        cluster_body["surus"]["members"][&name]["node_state"] == "following"
    };
    wait_until("the replica to follow", 20, follows);
    assert_eq!(cluster.nodes[replica].stop(30), Some(0));

    let primary = &cluster.nodes[leader];
    let slot = |what: &str| {
        primary.sql(&format!("SELECT {what} FROM pg_replication_slots WHERE slot_name = '{name}'"))
    };
    wait_until("the slot to become inactive", 10, || slot("active").as_deref() == Some("f"));
    primary.sql(&format!("SELECT pg_drop_replication_slot('{name}')"));
    wait_until("another", 10, || slot("restart_lsn IS NOT NULL").as_deref() == Some("t"));

    let wal = "INSERT INTO acked SELECT generate_series(1, 50000)";
    wait_until("the slot to be invalidated", 60, || {
        primary.column(wal);
        primary.column("SELECT pg_switch_wal()");
        primary.column("CHECKPOINT");
        primary.log_count("a slot that PostgreSQL has invalidated") > 0
    });
    wait_until("a new slot that reserves WAL", 10, || {
        slot("wal_status").as_deref() == Some("reserved")
    });

    cluster.start(replica);
    let state = || {
        let cluster_body =
            http::get_json(&cluster.nodes[leader].rest(), "/cluster").unwrap_or_default();
        let members = cluster_body["members"].as_array().cloned().unwrap_or_default();
        let row = members.iter().find(|member| member["name"] == *name).cloned();
        row.unwrap_or_default()["state"].clone()
    };
    wait_until("the replica to run", 30, || state() == "running");
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert_eq!(
        state(),
        "running",
        "the replica cannot stream because the WAL it needs was removed"
    );
    let (code, output) = cluster.ctl(leader, &["reinit", "e2e", &name, "--force", "--wait"]);
    assert_eq!(code, 0, "{output}");
    assert_eq!(cluster.wait_settled(30), leader);
}
