//! Connections to a host that loses power, and therefore sends neither FIN nor RST.
use serde_json::json;

use crate::harness::cluster::{Spec, wait_until, wait_within};
use crate::harness::http;
use crate::harness::network::Network;

/// The source loses power during the checkpoint that precedes a base backup, while the connection
/// is idle. No member can take over, so only TCP keepalives can abort the base backup.
#[test]
fn base_backup_from_powered_off_source_fails_and_restarts() {
    let Some(network) = Network::make(2) else { return };
    let file = json!({"postgresql": {"basebackup": [{"checkpoint": "spread"}]}});
    let Some(mut cluster) = network.plan(Spec { nodes: 2, file, ..Spec::default() }) else {
        return;
    };
    (0..2).for_each(|k| cluster.start(k));
    let source = cluster.wait_settled(120);
    let rebuilt = cluster.others(source)[0];
    // A spread checkpoint needs about 45 s for these dirty buffers.
    let fill = "CREATE TABLE filler (n int); INSERT INTO filler SELECT generate_series(1, 100000)";
    cluster.nodes[source].column(fill).expect("the table is filled");
    let rest = cluster.nodes[rebuilt].rest();
    assert_eq!(http::post(&rest, "/reinitialize", "{}").map(|reply| reply.0), Some(200));
    let waiting = "SELECT 1 FROM pg_stat_progress_basebackup WHERE phase LIKE '%checkpoint%'";
    wait_until("the checkpoint", 60, || cluster.nodes[source].sql(waiting).is_some());

    network.power_off(&mut cluster, source);
    wait_within("pg_basebackup to fail", 30, || {
        let build = http::get_json(&rest, "/replica-build").unwrap_or_default();
        build["failures"][0]["problem"].as_str().is_some_and(|text| text.contains("pg_basebackup"))
    });

    network.power_on(&mut cluster, source);
    assert_eq!(cluster.wait_settled(120), source);
}
