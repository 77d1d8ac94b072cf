//! Tests that a standby's received, written and replayed WAL positions are kept distinct.
use rustix::process::Signal;
use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::process;

/// One standby has received all WAL but replays none. The other has replayed everything, but has
/// received less. The received WAL decides the failover.
#[test]
fn standby_with_most_received_wal_wins_despite_replay_lag() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let leader = cluster.wait_settled(30);
    let [late, behind] = [0, 1].map(|nth| cluster.others(leader)[nth]);
    wait_until("the table", 10, || rows(&cluster, late) == "0");
    cluster.pause_replay(late, leader);
    cluster.nodes[leader].sql("INSERT INTO acked VALUES (1, 1)");
    wait_until("the first row on the replaying standby", 10, || rows(&cluster, behind) == "1");
    let receiver = cluster.nodes[behind].freeze_wal_receiver();
    cluster.nodes[leader].sql("INSERT INTO acked SELECT n, 1 FROM generate_series(2, 500) n");
    let end = cluster.nodes[leader]
        .sql("SELECT pg_current_wal_flush_lsn()")
        .expect("the leader responds");
    let received = format!("SELECT pg_last_wal_receive_lsn() >= '{end}'");
    wait_until("all WAL on the paused standby", 10, || {
        cluster.nodes[late].sql(&received).as_deref() == Some("t")
    });
    assert_eq!([late, behind].map(|k| rows(&cluster, k)), ["0", "1"].map(String::from));
    cluster.nodes[leader].kill();
    assert_eq!(cluster.wait_writable(30), late);
    process::signal(receiver, Signal::CONT);
    cluster.start(leader);
    assert_eq!(cluster.wait_settled(60), late);
    wait_until("all rows on all nodes", 30, || (0..3).all(|k| rows(&cluster, k) == "500"));
}

fn rows(cluster: &Cluster, k: usize) -> String {
    cluster.nodes[k].sql("SELECT count(*) FROM acked").unwrap_or_default()
}

/// Waits until this standby has replayed `replayed` rows, then delays its replay of each commit by
/// one hour.
fn delay_replay(cluster: &Cluster, k: usize, replayed: &str) {
    wait_until("the earlier rows", 30, || rows(cluster, k) == replayed);
    let delay = json!({"recovery_min_apply_delay": "1h"});
    cluster.edit(k, &json!({"postgresql": {"recovery_conf": delay}}));
    cluster.nodes[k].signal(Signal::HUP);
    let setting = || cluster.nodes[k].sql("SHOW recovery_min_apply_delay");
    wait_until("the delay", 60, || setting().as_deref() == Some("1h"));
}

/// Writes 500 more rows and waits until both standbys have received exactly the leader's WAL.
fn write_and_replicate(cluster: &Cluster, leader: usize) {
    let sql = |k: usize, statement: &str| cluster.nodes[k].sql(statement);
    sql(leader, "INSERT INTO acked SELECT n, 1 FROM generate_series(1, 500) n");
    wait_until("the same LSN on all nodes", 60, || {
        let end = sql(leader, "SELECT pg_current_wal_flush_lsn()");
        let received = |k: &usize| sql(*k, "SELECT pg_last_wal_receive_lsn()") == end;
        end.is_some() && cluster.others(leader).iter().all(received)
    });
}

/// Received WAL ranks the same as replayed WAL, so the delayed replica wins by its priority. For a
/// switchover it is likewise sufficient that the candidate has received all WAL.
#[test]
fn delayed_replica_takes_over_with_every_row() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let old = cluster.wait_settled(30);
    let [first, second] = [0, 1].map(|nth| cluster.others(old)[nth]);
    cluster.edit(first, &json!({"tags": {"failover_priority": 2}}));
    delay_replay(&cluster, first, "0");
    write_and_replicate(&cluster, old);
    wait_until("the rows on the standby without delay", 30, || rows(&cluster, second) == "500");
    assert_eq!(rows(&cluster, first), "0");
    cluster.nodes[old].kill();
    assert_eq!(cluster.wait_writable(60), first);
    assert_eq!(rows(&cluster, first), "500");
    cluster.start(old);
    assert_eq!(cluster.wait_settled(60), first);

    delay_replay(&cluster, second, "500");
    write_and_replicate(&cluster, first);
    assert_eq!(rows(&cluster, second), "500");
    let (code, body) = cluster.request_switchover(first, Some(second));
    assert_eq!(code, 200, "{body}");
    assert_eq!(cluster.wait_writable(60), second);
    assert_eq!(rows(&cluster, second), "1000");
}

/// A rewind would apply every commit. Replay waits before the fork if it holds back an earlier
/// commit. Otherwise it passes the fork, and waits at the first abandoned commit.
#[test]
fn delayed_replica_with_abandoned_wal_keeps_its_delay() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let mut old = cluster.wait_settled(30);
    let [delayed, mut next] = [0, 1].map(|nth| cluster.others(old)[nth]);
    cluster.edit(delayed, &json!({"tags": {"nofailover": true}}));
    for holds_commit in [true, false] {
        let before = rows(&cluster, old);
        delay_replay(&cluster, delayed, &before);
        if holds_commit {
            write_and_replicate(&cluster, old);
        }
        let name = &cluster.nodes[next].name;
        let sender =
            format!("SELECT pid FROM pg_stat_replication WHERE application_name = '{name}'");
        let sender = cluster.nodes[old].sql(&sender).and_then(|pid| pid.parse().ok());
        process::signal(sender.expect("the successor streams"), Signal::STOP);
        cluster.nodes[old].sql("INSERT INTO acked VALUES (0, 0)");
        wait_until("the WAL on the delayed replica", 30, || {
            let end = cluster.nodes[old].sql("SELECT pg_current_wal_flush_lsn()");
            cluster.nodes[delayed].sql("SELECT pg_last_wal_receive_lsn()") == end
        });
        let started = "SELECT pg_postmaster_start_time()";
        let first_start = cluster.nodes[delayed].sql(started);
        cluster.nodes[old].kill();
        assert_eq!(cluster.wait_writable(60), next);
        cluster.nodes[next].sql("INSERT INTO acked VALUES (1, 1)");
        wait_until("the restart", 60, || cluster.nodes[delayed].sql(started) > first_start);
        // After an immediate shutdown, the delay applies to the earlier commits again.
        let shown: u32 = rows(&cluster, delayed).parse().expect("a count");
        assert!(shown <= before.parse().expect("a count"), "{shown} rows");
        cluster.edit(
            delayed,
            &json!({"postgresql": {"recovery_conf": {"recovery_min_apply_delay": 0}}}),
        );
        cluster.nodes[delayed].signal(Signal::HUP);
        cluster.start(old);
        cluster.wait_same_rows();
        cluster.wait_settled(60);
        assert_eq!(cluster.nodes[delayed].log_count("its repair applies all commits"), 0);
        (old, next) = (next, old);
    }
}
