//! Tests the crash or hang of individual processes on the leader while its machine stays up.
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::sql::Sql;
use crate::harness::writers::Writers;
use crate::harness::{http, process};

#[test]
fn killed_postmaster_is_restarted_in_place_unless_data_is_reverted() {
    let Some(mut cluster) = Cluster::start_all(Spec::steady()) else { return };
    let leader = cluster.leader();
    let timeline = cluster.timeline(leader);
    let writers = cluster.writers();
    wait_until("some writes", 10, || writers.acked().len() > 50);

    let killed = Instant::now();
    process::signal(
        cluster.nodes[leader].postmaster().expect("the postmaster is running"),
        Signal::KILL,
    );
    wait_until("writes after the kill", 20, || writers.acked_since(killed) > 50);

    let write_log = writers.stop();
    assert_eq!(cluster.wait_settled(30), leader);
    assert_eq!(cluster.timeline(leader), timeline, "restarted in place, not promoted");
    assert_eq!(write_log.overlap_ms(), 0);
    cluster.wait_rows_on_all_nodes(&write_log.acked());
    eprintln!("no acknowledged write for {:?}", write_log.longest_gap());

    let (data, snapshot) = (cluster.nodes[leader].data(), cluster.root().join("snapshot"));
    let copied = Command::new("cp").arg("-a").args([&data, &snapshot]).status();
    assert!(copied.is_ok() && snapshot.join("global/pg_control").exists());
    let writers = cluster.resume_writers(leader);
    wait_until("writes after the snapshot", 10, || writers.acked().len() > 5);
    let acked = writers.stop().acked();
    cluster.wait_rows_on_all_nodes(&acked);
    cluster.nodes[leader].kill();
    std::fs::remove_dir_all(&data).expect("the data is removed");
    std::fs::rename(&snapshot, &data).expect("the snapshot is moved");
    cluster.start(leader);
    assert_ne!(cluster.wait_writable(60), leader, "the primary lacks WAL that it wrote");
    cluster.wait_settled(60);
    cluster.wait_rows_on_all_nodes(&acked);
}

#[test]
fn daemon_restart_within_ttl_fails_no_write() {
    // The `ttl` is long enough for a slow daemon start and short enough for the test to wait out.
    let spec = Spec { ttl_s: 15, ..Spec::default() };
    let ttl = Duration::from_secs(spec.ttl_s.into());
    let Some(mut cluster) = Cluster::start_all(spec) else { return };
    let leader = cluster.leader();
    let (timeline, pid) = (cluster.timeline(leader), cluster.nodes[leader].postmaster());
    assert!(pid.is_some());
    let writers = Writers::with_long_timeout(&cluster.addresses());
    wait_until("some writes", 10, || writers.acked().len() > 50);

    let killed = Instant::now();
    cluster.nodes[leader].kill_daemon();
    std::thread::sleep(Duration::from_millis(500));
    cluster.start(leader);
    std::thread::sleep(ttl);

    assert_eq!(cluster.wait_settled(30), leader);
    let failures = writers.failures(leader, killed);
    assert!(failures.is_empty(), "{} failed, first {:?}", failures.len(), failures[0]);
    assert_eq!(cluster.nodes[leader].postmaster(), pid, "PostgreSQL was not touched");
    assert_eq!(cluster.timeline(leader), timeline);
    let write_log = writers.stop();
    assert_eq!(write_log.overlap_ms(), 0);
    cluster.wait_rows_on_all_nodes(&write_log.acked());
}

#[test]
fn leader_with_frozen_daemon_is_replaced_and_rejoins() {
    let Some(cluster) = Cluster::start_all(Spec::default()) else { return };
    let leader = cluster.leader();
    let writers = cluster.writers();
    wait_until("some writes", 10, || writers.acked().len() > 50);

    let at = cluster.address(leader);
    let session =
        Sql::connect(&at.host, at.postgresql, Duration::from_secs(120)).expect("a session");

    let frozen = Instant::now();
    cluster.nodes[leader].signal(Signal::STOP);
    wait_until("another node to become leader", 30, || {
        cluster.writable().is_some_and(|k| k != leader)
    });
    eprintln!("another node accepts writes after {:?}", frozen.elapsed());
    let waiting = std::thread::spawn(move || session.value("SELECT txid_current()"));
    cluster.nodes[leader].signal(Signal::CONT);
    wait_until("the old primary's session to end", 20, || waiting.is_finished());
    assert!(
        waiting.join().expect("the session finishes").is_err(),
        "the old primary has run again"
    );

    assert_ne!(cluster.wait_settled(60), leader);
    let write_log = writers.stop();
    assert_eq!(write_log.overlap_ms(), 0, "two nodes accepted writes");
    // Later writes may be lost, because the guard's stop is abrupt and replication is asynchronous.
    cluster.wait_rows_on_all_nodes(&write_log.acked_before(frozen));
    cluster.wait_same_rows();
}

/// After a failover, every member knows the time of each of its phases.
#[test]
fn failover_phases_are_recorded() {
    // One arbiter must observe all phases. With a longer `ttl`, a brief stall does not replace it.
    let spec = Spec { ttl_s: 12, ..Spec::default() };
    let ttl_ms = u64::from(spec.ttl_s) * 1000;
    let Some(mut cluster) = Cluster::start_all(spec) else { return };
    let leader = cluster.wait_settled(30);
    // If the arbiter is lost together with the leader, no times are recorded.
    let arbiter_is_separate = || {
        cluster.ctl(leader, &["arbiter"]).1.contains(
            "a single failure cannot \
        take out both roles",
        )
    };
    wait_until("the arbiter to be another node", 60, arbiter_is_separate);
    let killed = Instant::now();
    cluster.nodes[leader].kill();
    let next = cluster.wait_writable(30);
    let changes = |k: usize| http::get_json(&cluster.nodes[k].rest(), "/leader-changes");
    let all = cluster.others(leader).into_iter();
    for k in all {
        let known = || changes(k).is_some_and(|c| c.as_array().is_some_and(|c| c.len() == 1));
        wait_until("the phases", 20, known);
    }
    let known = killed.elapsed().as_millis() as u64;
    let change = changes(next).expect("a response")[0].clone();
    assert_eq!(change["leader"], *cluster.nodes[next].name, "{change}");
    let names = ["lease_over", "positions", "granted", "promoted", "writable"];
    let phases = names.map(|name| change["phases_ms"][name].as_u64().expect(name));
    assert!(phases.is_sorted() && phases[0] > ttl_ms * 2 / 3, "{change}");
    // Times start at the leader's last message, a heartbeat before its death (more under load).
    assert!(phases[4] < known + 5000, "known after {known} ms: {change}");
    let (code, output) = cluster.ctl(next, &["history", "--phases", "-f", "tsv"]);
    assert!(code == 0 && output.contains(&phases[2].to_string()), "{output}");
}
