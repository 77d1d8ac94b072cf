//! Tests clean shutdowns, both sequential and simultaneous, and killing all nodes simultaneously.
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until, wait_within};
use crate::harness::sql::Sql;
use crate::harness::{http, process};

#[test]
fn killing_all_nodes_loses_no_replicated_write() {
    let Some(mut cluster) = Cluster::start_all(Spec::default().in_default_mode()) else { return };
    let writers = cluster.writers();
    wait_until("some writes", 10, || writers.acked().len() > 100);
    let leader = cluster.leader();
    let replicated: BTreeSet<u64> =
        cluster.others(leader).into_iter().flat_map(|k| cluster.stored(k)).collect();

    let everything: Vec<i32> =
        cluster.nodes.iter().flat_map(|node| process::of(&node.dir)).collect();
    everything.into_iter().for_each(|pid| process::signal(pid, Signal::KILL));
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    (0..3).for_each(|k| cluster.start(k));

    let restarted = Instant::now();
    cluster.wait_settled(90);
    wait_until("writes after the restart", 20, || writers.acked_since(restarted) > 50);
    cluster.wait_rows_on_all_nodes(&replicated);
    stop_and_restart_all(&mut cluster, writers);
}

/// Stops all nodes simultaneously while the writers continue, then restarts them.
fn stop_and_restart_all(cluster: &mut Cluster, writers: crate::harness::writers::Writers) {
    cluster.nodes.iter().for_each(|node| node.signal(Signal::TERM));
    for node in &mut cluster.nodes {
        assert_eq!(node.wait_exit(60), Some(0), "{} shuts down cleanly", node.name);
        let left = process::left_by_daemon(&node.dir);
        assert_eq!(left, Vec::<i32>::new(), "{} left processes behind", node.name);
    }
    let acked_before = Instant::now();
    (0..3).for_each(|k| cluster.start(k));
    let leader = cluster.wait_settled(90);
    let write_log = writers.stop();
    assert_eq!(write_log.overlap_ms(), 0);
    let last = write_log.acked_before(acked_before).into_iter().rev().take(100).collect();
    cluster.assert_has_rows(leader, &last);
    cluster.wait_same_rows();
}

#[test]
fn stopped_leader_hands_over_without_data_loss() {
    let Some(mut cluster) = Cluster::start_all(Spec::default().in_default_mode()) else { return };
    let writers = cluster.writers();
    wait_until("some writes", 10, || writers.acked().len() > 50);
    let old = cluster.leader();

    let stop_requested = Instant::now();
    assert_eq!(cluster.nodes[old].stop(60), Some(0));
    wait_until("writes on another node", 20, || {
        writers.acked_since(stop_requested + Duration::from_secs(1)) > 50
    });
    let new = cluster.wait_settled(30);
    assert_ne!(new, old);
    cluster.assert_has_rows(new, &writers.acked());
    wait_until("the stopped node to give up its vote", 20, || voters(&cluster, new) == 2);

    cluster.start(old);
    cluster.wait_settled(60);
    wait_until("the vote to be regained", 20, || voters(&cluster, new) == 3);
    stop_two_nodes_in_turn(&mut cluster, new, &writers);
    let write_log = writers.stop();
    assert_eq!(write_log.overlap_ms(), 0);
    cluster.wait_rows_on_all_nodes(&write_log.acked());
    eprintln!("no acknowledged write for {:?}", write_log.longest_gap());
}

/// The former leader must not spend a minute trying to archive its WAL before it follows the new
/// leader. Source: patroni/patroni#1905.
#[test]
fn hung_archive_does_not_delay_switchover() {
    let parameters = json!({"archive_mode": "on", "archive_command": "true"});
    let file = json!({"bootstrap": {"dcs": {"postgresql": {"parameters": parameters}}}});
    let Some(cluster) = Cluster::start_all(Spec { file, ..Spec::default() }) else { return };
    let old = cluster.leader();
    let hangs = "trap '' INT QUIT TERM; sleep 120";
    cluster.configure(old, &json!({"postgresql": {"parameters": {"archive_command": hangs}}}));
    let command = || cluster.nodes[old].sql("SHOW archive_command");
    wait_until("the new command", 20, || command().as_deref() == Some(hangs));
    for _ in 0..3 {
        cluster.nodes[old].sql("INSERT INTO acked VALUES (0, 0)");
        cluster.nodes[old].sql("SELECT pg_switch_wal()");
    }
    assert_eq!(cluster.request_switchover(old, None).0, 200);
    let has_new_leader = || cluster.settled().is_some_and(|leader| leader != old);
    wait_within("the former leader to follow", 50, has_new_leader);
}

/// Stops a replica and then the leader. The remaining node must lead alone.
fn stop_two_nodes_in_turn(
    cluster: &mut Cluster,
    leader: usize,
    writers: &crate::harness::writers::Writers,
) {
    let others = cluster.others(leader);
    let (replica, last) = (others[0], others[1]);
    assert_eq!(cluster.nodes[replica].stop(60), Some(0));
    wait_until("two voters", 10, || voters(cluster, leader) == 2);
    assert_eq!(cluster.nodes[leader].stop(60), Some(0));
    assert_eq!(cluster.wait_writable(20), last);
    wait_until("one voter", 10, || voters(cluster, last) == 1);
    let alone_since = Instant::now();
    let later = Duration::from_secs(8);
    wait_until("the last node to stay writable", 30, || {
        writers.acked_since(alone_since + later) > 50
    });
    cluster.assert_has_rows(last, &writers.acked());
    // After a restart, the node knows from its local state that it is the only voter.
    assert_eq!(cluster.nodes[last].stop(60), Some(0));
    cluster.start(last);
    assert_eq!(cluster.wait_writable(20), last);
    cluster.start(replica);
    cluster.start(leader);
    cluster.wait_settled(60);
    wait_until("three voters", 30, || voters(cluster, last) == 3);
}

/// Returns the number of voters according to this node's dump.
pub fn voters(cluster: &Cluster, k: usize) -> usize {
    let dump = cluster.nodes[k].dump().unwrap_or_default();
    dump["raft"]["voters"].as_array().map_or(0, Vec::len)
}

/// After a bulk load, the frozen replica's socket is full, which blocks the shutdown checkpoint.
/// Promise P10.
#[test]
fn planned_stops_do_not_wait_for_frozen_replica() {
    let Some(mut cluster) = Cluster::start_all(Spec::steady().in_default_mode()) else { return };
    let writers = cluster.writers();
    let frozen = cluster.others(cluster.leader())[0];
    let marker = cluster.nodes[frozen].data().join("not_copied");
    std::fs::write(&marker, "").expect("the marker is written");
    cluster.chown_to_daemon_user(&marker);
    let ended = format!("replica \"{}\" is behind", cluster.nodes[frozen].name);
    for (route, rows) in [(Some("/restart"), 1), (Some("/switchover"), 3_000), (None, 3_000)] {
        let old = cluster.wait_settled(60);
        let other = 3 - old - frozen;
        let slots = "SELECT count(restart_lsn) FROM pg_replication_slots";
        wait_until("the slots", 30, || cluster.nodes[other].sql(slots).as_deref() == Some("2"));
        cluster.wait_rows_on_all_nodes(&writers.acked());
        let receiver = cluster.nodes[frozen].freeze_wal_receiver();
        let message = "pg_logical_emit_message(true, 'x', repeat('x', 800))";
        let load = format!("SELECT count({message}) FROM generate_series(1, {rows})");
        (0..10).for_each(|_| assert!(cluster.nodes[old].sql(&load).is_some()));
        let before = cluster.nodes[old].log_count(&ended);
        if let Some(route) = route {
            let (leader, candidate) = (&cluster.nodes[old].name, &cluster.nodes[other].name);
            let body = json!({"leader": leader, "candidate": candidate}).to_string();
            let body = if route == "/restart" { "{}" } else { &body };
            let response = http::post(&cluster.nodes[old].rest(), route, body);
            assert_eq!(response.expect("a response").0, 200, "{route}");
        } else {
            assert_eq!(cluster.nodes[old].stop(60), Some(0));
        }
        cluster.wait_writable(30);
        process::signal(receiver, Signal::CONT);
        assert_eq!(cluster.nodes[old].log_count(&ended), before + 1, "{route:?}");
    }
    cluster.wait_settled(60);
    let acked = writers.stop().acked();
    wait_until("all rows on the replica", 30, || acked.is_subset(&cluster.stored(frozen)));
    assert!(marker.exists(), "the replica was copied again");
}

/// SIGTERM requests a smart shutdown, which admits no client and waits for all sessions.
/// Promise P7.
#[test]
fn smart_shutdown_is_taken_over_unless_paused() {
    let Some(cluster) = Cluster::start_all(Spec::steady()) else { return };
    let leader = cluster.wait_settled(60);
    let servers = [(cluster.others(leader)[0], "/replica"), (leader, "/primary")];
    let begin_shutdown = |k: usize| {
        let node = &cluster.nodes[k];
        let client = Sql::connect(&node.at.host, node.at.postgresql, Duration::from_secs(10));
        let client = client.expect("the server accepts a client");
        process::signal(node.postmaster().expect("the server is running"), Signal::TERM);
        client
    };
    for (k, _) in servers {
        let client = begin_shutdown(k);
        wait_until("the end of the session", 30, || client.value("SELECT 1").is_err());
        assert_eq!(cluster.wait_settled(60), leader);
    }

    assert_eq!(cluster.ctl(leader, &["pause", "--wait"]).0, 0);
    for (k, path) in servers {
        let (client, node) = (begin_shutdown(k), &cluster.nodes[k]);
        let fails = || http::get(&node.rest(), path).is_some_and(|(code, _)| code == 503);
        wait_until("a failed health check", 30, fails);
        let sessions =
            "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'";
        wait_until("the client to have the only session", 30, || {
            client.value(sessions).expect("the session continues").as_deref() == Some("1")
        });
        drop(client);
        wait_until("the end of the shutdown", 30, || node.postmaster().is_none());
    }
    assert_eq!(cluster.ctl(leader, &["resume"]).0, 0);
    cluster.wait_settled(60);
}

#[test]
fn clean_restart_keeps_unlogged_rows_unless_another_member_has_led() {
    let Some(mut cluster) =
        Cluster::start_all(Spec { nodes: 2, ..Spec::steady() }.in_default_mode())
    else {
        return;
    };
    let (first, count) = (cluster.leader(), "SELECT count(*) FROM cache");
    let second = 1 - first;
    let create = "CREATE UNLOGGED TABLE cache AS SELECT generate_series(1, 1000); SELECT 1";
    assert!(cluster.nodes[first].sql(create).is_some());
    for k in [second, first] {
        assert_eq!(cluster.nodes[k].stop(60), Some(0));
    }
    cluster.start(first);
    assert_eq!(cluster.wait_writable(60), first);
    assert_eq!(cluster.nodes[first].sql(count).as_deref(), Some("1000"));

    cluster.start(second);
    cluster.wait_settled(60);
    assert!(cluster.nodes[first].sql("CREATE UNLOGGED TABLE empty (x text); SELECT 1").is_some());
    let plan = cluster.ctl(second, &["switchover", "--dry-run"]).1;
    assert!(plan.contains("postgres.public.cache;") && !plan.contains("public.empty"), "{plan}");
    for path in ["/why/switchover", "/dump", "/cluster"] {
        let (_, body) = http::get(&cluster.nodes[first].rest(), path).expect("a response");
        assert!(!format!("{body:?}").contains("public.cache"), "{path}");
    }
    for (old, new) in [(first, second), (second, first)] {
        wait_until("two voters", 20, || voters(&cluster, old) == 2);
        assert_eq!(cluster.nodes[old].stop(60), Some(0));
        assert_eq!(cluster.wait_writable(60), new);
        assert_eq!(cluster.nodes[new].sql(count).as_deref(), Some("0"));
        cluster.start(old);
        cluster.wait_settled(60);
    }
}
