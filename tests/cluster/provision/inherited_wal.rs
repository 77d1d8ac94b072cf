//! Tests that a new primary archives the WAL that its predecessor has not archived (P13).
use std::fs;
use std::path::Path;

use serde_json::json;
use surus_pure::doctor::Finding;

use crate::admin::scripts::scripts;
use crate::harness::cluster::{Cluster, Spec, wait_until};

const SLOT: &str = "SELECT slot_name FROM pg_replication_slots WHERE slot_name = 'surus_archive'";

/// Inserts a row, completes its WAL segment and returns the segment's name.
fn write_segment(cluster: &Cluster, leader: usize, id: u32) -> String {
    let node = &cluster.nodes[leader];
    node.column(&format!("INSERT INTO acked VALUES ({id})")).expect("the leader accepts writes");
    node.sql("SELECT pg_walfile_name(pg_switch_wal())").expect("the leader responds")
}

#[track_caller]
fn wait_for_finding(cluster: &Cluster, k: usize, id: &str, segment: &str) {
    wait_until(id, 90, || {
        let output = cluster.ctl(k, &["doctor", "-f", "json"]).1;
        let all: Vec<Finding> = serde_json::from_str(&output).unwrap_or_default();
        all.iter().any(|it| it.id == id && it.sentence.contains(segment))
    });
}

/// Starts three nodes whose archive refuses every duplicate, and loses the primary with twelve
/// waiting segments. They exceed wal_keep_size. Returns the segments.
fn lose_primary_with_backlog(dir: &Path, use_slots: bool) -> Option<(Cluster, usize, Vec<String>)> {
    let archive = dir.display();
    let command =
        format!("test ! -e {archive}/down && test ! -f {archive}/%f && cp %p {archive}/%f");
    let parameters = json!({"archive_mode": "on", "archive_command": command});
    let file = json!({"postgresql": {"parameters": parameters},
        "bootstrap": {"dcs": {"postgresql": {"use_slots": use_slots}}}});
    let mut cluster = Cluster::start_all(Spec { nodes: 3, file, ..Spec::steady() })?;
    let former = cluster.leader();
    let first = write_segment(&cluster, former, 1);
    wait_until("the first segment", 60, || dir.join(&first).exists());
    for k in cluster.others(former).into_iter().filter(|_| use_slots) {
        wait_until("the slot", 60, || cluster.nodes[k].sql(SLOT).is_some());
    }
    fs::write(dir.join("down"), "").expect("write the flag");
    let waiting: Vec<String> = (2..14).map(|id| write_segment(&cluster, former, id)).collect();
    cluster.nodes[former].column("CHECKPOINT; INSERT INTO acked VALUES (14)").expect("a commit");
    for k in cluster.others(former) {
        wait_until("all rows", 60, || cluster.stored(k).len() == 14);
    }
    // The members' slots on the replicas follow within one loop_wait.
    std::thread::sleep(std::time::Duration::from_secs(3));
    for k in cluster.others(former) {
        cluster.nodes[k].sql("CHECKPOINT");
    }
    cluster.nodes[former].kill();
    Some((cluster, former, waiting))
}

fn successor(cluster: &Cluster, former: usize) -> usize {
    let is_primary =
        |k: &usize| cluster.nodes[*k].sql("SELECT pg_is_in_recovery()").as_deref() == Some("f");
    wait_until("a failover", 90, || cluster.others(former).iter().any(is_primary));
    cluster.others(former).into_iter().find(is_primary).expect("a primary")
}

#[test]
fn successor_archives_backlog_and_sets_refused_segment_aside() {
    let dir = scripts();
    let Some((mut cluster, former, waiting)) = lose_primary_with_backlog(dir.path(), true) else {
        return;
    };
    fs::write(dir.path().join(&waiting[1]), "another file").expect("write the segment");
    let leader = successor(&cluster, former);
    fs::remove_file(dir.path().join("down")).expect("remove the flag");
    let own = write_segment(&cluster, leader, 15);
    wait_until("all segments", 150, || {
        waiting.iter().chain([&own]).all(|it| dir.path().join(it).exists())
    });
    wait_for_finding(&cluster, leader, "wal_not_archived", &waiting[1]);
    wait_until("the release of the WAL", 60, || cluster.nodes[leader].sql(SLOT).is_none());
    cluster.skip_final_check();
}

#[test]
fn gap_is_reported_until_former_primary_fills_it() {
    let dir = scripts();
    let Some((mut cluster, former, waiting)) = lose_primary_with_backlog(dir.path(), false) else {
        return;
    };
    let leader = successor(&cluster, former);
    fs::remove_file(dir.path().join("down")).expect("remove the flag");
    wait_for_finding(&cluster, leader, "archive_gap", &waiting[0]);
    cluster.start(former);
    wait_until("all segments", 150, || waiting.iter().all(|it| dir.path().join(it).exists()));
    wait_until("the end of the findings", 120, || {
        let output = cluster.ctl(leader, &["doctor", "-f", "json"]).1;
        !["archive_gap", "wal_not_archived", "archive_fails"].iter().any(|id| output.contains(id))
    });
}
