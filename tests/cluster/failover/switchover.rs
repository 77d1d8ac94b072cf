//! Tests switchovers that cannot be completed.
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::sql::Sql;
use crate::harness::{http, process};
use crate::replication::sync::process_of;

/// No standby receives the last commits, and synchronous mode is off. The leader must continue.
/// Spec: SW-8.
#[test]
fn switchover_without_caught_up_standby_loses_no_commit() {
    let Some(cluster) = Cluster::start_all(Spec::default()) else { return };
    let leader = cluster.wait_settled(30);
    cluster.make_table();
    let replicas = cluster.others(leader);
    let frozen: Vec<i32> =
        replicas.iter().map(|k| cluster.nodes[*k].freeze_wal_receiver()).collect();
    let wrote = cluster.nodes[leader].sql("INSERT INTO acked VALUES (7, 1) RETURNING id");
    assert_eq!(wrote.as_deref(), Some("7"));
    let answer = cluster.request_switchover(leader, Some(replicas[0]));
    frozen.iter().for_each(|pid| process::signal(*pid, Signal::CONT));
    let (code, text) = &answer;
    assert!(*code == 503 && text.starts_with("Switchover failed: "), "{answer:?}");
    assert!(text.contains("has not received the primary's latest WAL"), "{text}");
    let writes = cluster.wait_writable(40);
    assert_eq!(
        cluster.nodes[writes].sql("SELECT id FROM acked").as_deref(),
        Some("7"),
        "{answer:?}"
    );
    wait_until("the row on all nodes", 40, || {
        (0..3).all(|k| cluster.nodes[k].sql("SELECT id FROM acked").as_deref() == Some("7"))
    });
}

/// A frozen checkpointer prolongs first the checkpoint and then the shutdown. Promise P10.
#[test]
fn long_stop_blocks_neither_standby_replacement_nor_failover() {
    let file = json!({"bootstrap": {"dcs": {"synchronous_mode": true}}});
    let Some(mut cluster) = Cluster::start_all(Spec { file, ..Spec::steady() }) else { return };
    let leader = cluster.wait_settled(60);
    cluster.make_table();
    let synchronous = |cluster: &Cluster| {
        let query = "SELECT application_name FROM pg_stat_replication WHERE sync_state = 'sync'";
        let name = cluster.nodes[leader].sql(query)?;
        cluster.nodes.iter().position(|node| node.name == name)
    };
    let shows = |cluster: &Cluster, text| cluster.ctl(leader, &["list"]).1.contains(text);
    wait_until("a synchronous standby", 30, || shows(&cluster, "Sync Standby"));
    let first = synchronous(&cluster).expect("a standby is synchronous");
    let second = 3 - leader - first;
    process::signal(process_of(&cluster, leader, "checkpointer"), Signal::STOP);
    std::thread::scope(|scope| {
        let request = scope.spawn(|| cluster.request_switchover(leader, None));
        wait_until("the checkpoint", 30, || shows(&cluster, "checkpoint"));
        cluster.nodes[first].signal(Signal::TERM);
        wait_until("the replacement", 30, || synchronous(&cluster) == Some(second));
        assert!(cluster.nodes[leader].sql("INSERT INTO acked VALUES (7, 1) RETURNING 1").is_some());
        cluster.ctl(leader, &["flush", "e2e", "switchover", "--force"]);
        let (_, text) = request.join().expect("the request ends");
        assert!(text.contains("its request was deleted"), "{text}");
    });
    cluster.nodes[first].wait_exit(30);
    cluster.start(first);
    cluster.wait_settled(60);

    cluster.nodes[leader].signal(Signal::TERM);
    wait_until("the shutdown", 30, || shows(&cluster, "stopping"));
    let name = cluster.nodes[second].name.clone();
    let (_, text) = cluster.ctl(second, &["failover", "e2e", "--candidate", &name, "--force"]);
    assert!(text.contains("Successfully failed over"), "{text}");
    assert_eq!(cluster.nodes[leader].wait_exit(30), Some(1), "the shutdown was not clean");
    assert!(cluster.nodes[leader].log_text().contains("a failover request ended the wait"));
    cluster.start(leader);
    assert_eq!(cluster.wait_settled(60), second);
    cluster.wait_rows_on_all_nodes(&[7].into());
}

/// One standby has paused replay, and a query blocks replay on the other one.
#[test]
fn switchover_to_blocked_standby_leaves_primary_running() {
    let parameters = json!({"max_standby_streaming_delay": -1});
    let file = json!({"postgresql": {"parameters": parameters}});
    let Some(cluster) = Cluster::start_all(Spec { file, ..Spec::steady() }) else { return };
    let leader = cluster.wait_settled(30);
    let [paused, blocked] = [0, 1].map(|nth| cluster.others(leader)[nth]);
    let (primary, reader) = (&cluster.nodes[leader], &cluster.nodes[blocked]);
    let postmaster = primary.postmaster();
    wait_until("the table", 30, || reader.sql("SELECT count(*) FROM acked").is_some());
    cluster.nodes[paused].sql("SELECT pg_wal_replay_pause()");
    let session = Sql::connect(&reader.at.host, reader.at.postgresql, Duration::from_secs(30));
    let session = session.expect("the standby accepts connections");
    session.value("BEGIN; LOCK acked IN ACCESS SHARE MODE").expect("the table exists");
    primary.column("TRUNCATE acked").expect("the primary accepts writes");

    let (code, text) = cluster.request_switchover(leader, Some(blocked));
    assert!(code == 503 && text.contains("recovery conflict"), "{code} {text}");
    let request = json!({"candidate": cluster.nodes[paused].name}).to_string();
    let (code, text) = http::post(&primary.rest(), "/failover", &request).expect("a response");
    assert!(code == 412 && text.contains("replay is paused"), "{code} {text}");
    assert_eq!(primary.postmaster(), postmaster);
}
