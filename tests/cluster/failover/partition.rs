//! Tests symmetric and asymmetric network partitions, created by the `network` module.
use std::time::{Duration, Instant};

use serde_json::json;

use super::witness::{FAILSAFE_TTL_S, FAILSAFE_WRITE_TIME};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::harness::network::Network;

/// A `ttl` with which the leader survives the loss of the arbiter, which may be a replica, even if
/// the machine stalls during the next election.
const LONG_TTL: Duration = Duration::from_secs(12);

#[test]
fn partitions_never_cause_two_writers() {
    let Some(network) = Network::make(3) else { return };
    let Some(mut cluster) = network.plan(Spec::default()) else { return };
    (0..3).for_each(|k| cluster.start(k));
    cluster.wait_settled(120);
    cluster.make_table();
    let writers = cluster.writers();
    wait_until("some writes", 10, || writers.acked().len() > 50);

    eprintln!("the leader is partitioned in both directions");
    partition_leader(&cluster, &network, |leader, _| network.isolate(leader));
    eprintln!("the leader cannot send");
    partition_leader(&cluster, &network, |leader, other| network.block(leader, other));
    eprintln!("the leader cannot receive");
    partition_leader(&cluster, &network, |leader, other| network.block(other, leader));

    let leader = cluster.leader();
    set_ttl(&cluster, leader, LONG_TTL);
    let replica = cluster.others(leader)[0];
    let cut = Instant::now();
    network.isolate(replica);
    wait_until("writes to continue", 60, || writers.acked_since(cut + LONG_TTL) > 20);
    network.heal();
    assert_eq!(
        cluster.wait_settled(60),
        leader,
        "a partitioned replica does not change the leader"
    );

    let write_log = writers.stop();
    assert_eq!(write_log.overlap_ms(), 0, "two nodes accepted writes");
    cluster.wait_same_rows();
}

/// Sets the cluster's `ttl` and waits until the leader's lease uses it.
fn set_ttl(cluster: &Cluster, leader: usize, ttl: Duration) {
    cluster.configure(leader, &json!({"ttl": ttl.as_secs()}));
    let left_ms = || {
        let status = http::get_json(&cluster.nodes[leader].rest(), "/patroni").unwrap_or_default();
        status["surus"]["lease_deadline_ms"].as_u64().unwrap_or_default()
    };
    let before_ms = u64::from(Spec::default().ttl_s) * 1000;
    wait_until("the longer lease", 20, || left_ms() > before_ms);
}

fn partition_leader(cluster: &Cluster, network: &Network, cut: impl Fn(usize, usize)) {
    let leader = cluster.leader();
    let started = Instant::now();
    cluster.others(leader).into_iter().for_each(|other| cut(leader, other));
    wait_until("the other side to elect a leader", 30, || {
        cluster.writable().is_some_and(|k| k != leader)
    });
    eprintln!("the other side accepts writes after {:?}", started.elapsed());
    std::thread::sleep(Duration::from_secs(1)); // time for a double write to show
    network.heal();
    cluster.wait_settled(60);
}

/// Simulates a new firewall rule. There is no quorum, so the other member sends its failsafe
/// promise over REST. Its slots keep advancing in the meantime.
/// Spec: FS-6, FS-27.
#[test]
fn failsafe_leader_continues_when_only_raft_port_is_blocked() {
    let Some(network) = Network::make(2) else { return };
    let spec = Spec { nodes: 2, ttl_s: FAILSAFE_TTL_S, ..Spec::default() };
    let Some(mut cluster) = network.plan(spec) else { return };
    (0..2).for_each(|k| cluster.start(k));
    cluster.wait_settled(120);
    cluster.make_table();
    let leader = cluster.leader();
    let slots = json!({"archive": {"type": "physical"}});
    cluster.configure(leader, &json!({"failsafe_mode": true, "slots": slots}));
    let rest = cluster.nodes[leader].rest();
    let named = || http::get_json(&rest, "/failsafe").and_then(|map| Some(map.as_object()?.len()));
    wait_until("both members to be listed", 20, || named() == Some(2));
    let slot = |k: usize| {
        let at = "SELECT restart_lsn FROM pg_replication_slots WHERE slot_name = 'archive'";
        cluster.nodes[k].sql(at)
    };
    wait_until("the slot on both members", 20, || slot(0).is_some() && slot(1).is_some());

    (0..2).for_each(|k| network.block_port(k, cluster.address(1 - k).raft));
    let until = Instant::now() + FAILSAFE_WRITE_TIME;
    while Instant::now() < until {
        let wrote = cluster.nodes[leader].sql("INSERT INTO acked VALUES (1) RETURNING id");
        assert_eq!(wrote.as_deref(), Some("1"), "the leader keeps accepting writes");
        std::thread::sleep(Duration::from_millis(50));
    }
    let reads = "SELECT pg_replication_slot_advance('archive', pg_current_wal_flush_lsn())";
    assert!(cluster.nodes[leader].sql(reads).is_some());
    let moved = slot(leader).expect("the slot exists");
    let follows = || slot(1 - leader).as_ref() == Some(&moved);
    wait_until("the other member's slot to advance", 20, follows);

    (0..2).for_each(|k| network.unblock_port(k, cluster.address(1 - k).raft));
    // The cluster appears settled even before the quorum is restored, so wait for the log message.
    let is_over = || cluster.nodes[leader].log_count("failsafe mode was active for") > 0;
    wait_until("failsafe mode to be deactivated", 20, is_over);
    assert_eq!(cluster.wait_settled(60), leader);
}
