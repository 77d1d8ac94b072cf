//! A failover inside a WAL record that spans several segments.
use std::fs;

use serde_json::json;

use super::sync::in_role;
use crate::harness::cluster::{Cluster, Spec, wait_until};

/// All nodes lose power, and the standbys have the record except for its last segment. In quorum
/// mode, each must then determine the end of its WAL. The record begins at a segment boundary, so
/// the first segment of the new timeline is empty.
#[test]
fn standby_waiting_for_torn_record_follows_new_primary() {
    let initdb = json!(["no-sync", {"locale": "C"}, {"wal-segsize": "1"}]);
    let dcs = json!({"maximum_lag_on_failover": 1 << 30, "synchronous_mode": "quorum"});
    let file = json!({"bootstrap": {"initdb": initdb, "dcs": dcs}});
    let Some(mut cluster) = Cluster::start_all(Spec { file, ..Spec::default() }) else { return };
    let old = cluster.wait_settled(30);
    let standbys = cluster.others(old);
    wait_until("the quorum", 30, || in_role(&cluster, old, "quorum_standby").len() == 2);
    let emit = "SELECT pg_walfile_name(pg_logical_emit_message(true, 'x', repeat('y', 9000000)))";
    let wal = |cluster: &Cluster, k: usize| cluster.nodes[k].data().join("pg_wal");
    // The standbys must not replay the record while it is still complete.
    for k in &standbys {
        wait_until("the table", 30, || cluster.nodes[*k].column("TABLE acked").is_some());
        cluster.pause_replay(*k, old);
    }
    cluster.nodes[old].sql("SELECT pg_switch_wal()").expect("the primary accepts writes");
    let last = cluster.nodes[old].sql(emit).expect("the primary accepts writes");
    wait_until("the record on both standbys", 30, || {
        standbys.iter().all(|k| wal(&cluster, *k).join(&last).exists())
    });
    cluster.numbers().into_iter().for_each(|k| cluster.nodes[k].kill());
    for k in &standbys {
        fs::remove_file(wal(&cluster, *k).join(&last)).expect("the segment was received");
        cluster.start(*k);
    }

    let new = cluster.wait_writable(60);
    let other = *standbys.iter().find(|k| **k != new).expect("there are two standbys");
    cluster.nodes[new]
        .column("INSERT INTO acked VALUES (1)")
        .expect("the new primary accepts writes");
    wait_until("the row on the other standby", 60, || cluster.stored(other).contains(&1));
    assert_eq!(cluster.nodes[other].log_count("waiting for an incomplete record"), 1);
}
