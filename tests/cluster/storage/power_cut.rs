//! Tests power failures. Unflushed writes are lost from PostgreSQL's data, the Raft log and the
//! journal alike.
//!
//! Each node's directory is on a separate disk, which discards all unsynced writes when the power
//! is cut. CI runs only the first entry of each list. Setting SURUS_ALL runs all entries.
mod cutover;

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::json;
use surus_pure::postgres::format::controldata;
use surus_pure::random;

use crate::disk::Loop;
use crate::harness::cluster::{Cluster, Spec, bin_dir, wait_until};
use crate::harness::node::Node;
use crate::harness::state_disks::node_disks;
use crate::harness::writers::Writers;
use crate::replication::sync::synchronous;

const TTL_S: u32 = 6;
/// The power is cut within this many ms of the first start. The replicas are copied at the end.
const CREATION_MS: u64 = 8_000;
const SEEDS: [u64; 6] = [3, 4, 2, 8, 7, 5];
const MOMENTS: [Moment; 3] = [Moment::Writes, Moment::ChangesLeader, Moment::CopiesReplica];
/// Journal records of a bootstrap, each with whether the new data directory is complete by then.
const CREATION: [(&str, bool); 8] = [
    ("cluster_init:identifying", true),
    ("bootstrap:starting", false),
    ("bootstrap:creating", false),
    ("bootstrap:creating_roles", false),
    ("bootstrap:sealing", false),
    ("cluster_init:bootstrapping", false),
    ("cluster_init:publishing", true),
    ("cluster_init:initialised", true),
];

/// What the cluster is doing when all nodes lose power.
#[derive(Clone, Copy, Debug)]
enum Moment {
    Writes,
    ChangesLeader,
    CopiesReplica,
}

/// A cluster whose nodes can lose power.
struct Machines {
    // Declared first so that the disks are dropped before the cluster removes its directories.
    disks: Vec<Loop>,
    cluster: Cluster,
}

fn selected_cases<T>(all: &[T]) -> &[T] {
    if std::env::var_os("SURUS_ALL").is_some() { all } else { &all[..1] }
}

/// Returns a cluster in which, unlike in other tests, PostgreSQL and its tools sync their writes.
fn durable(nodes: usize) -> Spec {
    let parameters = json!({"fsync": "on", "min_wal_size": "32MB", "max_wal_size": "64MB"});
    let dcs = json!({"synchronous_mode": true, "postgresql": {"parameters": parameters}});
    let initdb = json!([{"encoding": "UTF8"}, {"locale": "C"}, "data-checksums"]);
    let bootstrap = json!({"dcs": dcs, "initdb": initdb});
    let file = json!({"bootstrap": bootstrap, "postgresql": {"basebackup": []}});
    Spec { nodes, ttl_s: TTL_S, file, ..Spec::default() }
}

impl Machines {
    /// Plans the cluster without starting it.
    fn plan(nodes: usize) -> Option<Machines> {
        Machines::of(Cluster::plan(durable(nodes))?)
    }

    fn of(cluster: Cluster) -> Option<Machines> {
        Some(Machines { disks: node_disks(&cluster)?, cluster })
    }

    /// Starts three nodes, waits until the replicas stream, and creates the writers' table.
    fn settled() -> Option<Machines> {
        let mut machines = Machines::plan(3)?;
        (0..3).for_each(|k| machines.cluster.start(k));
        machines.cluster.wait_settled(120);
        machines.cluster.make_table();
        Some(machines)
    }

    /// Cuts the power of these nodes simultaneously.
    fn power_cut(&mut self, nodes: &[usize]) {
        nodes.iter().for_each(|k| self.disks[*k].cut_power().expect("the disk is powered on"));
        nodes.iter().for_each(|k| self.cluster.nodes[*k].kill());
    }

    /// Restores the power of these nodes and starts their daemons.
    fn boot(&mut self, nodes: &[usize]) {
        for k in nodes {
            self.disks[*k].restore_power().expect("no process is using the disk");
            self.cluster.start(*k);
        }
    }

    /// Waits until one of these daemons has crashed after `record`. Polls frequently, because
    /// anything that a process flushes in the meantime would survive the power cut.
    #[track_caller]
    fn wait_for_crash(&mut self, nodes: &[usize], record: &str) {
        let started = Instant::now();
        while nodes.iter().all(|k| self.cluster.nodes[*k].is_running()) {
            assert!(started.elapsed() < Duration::from_secs(120), "no daemon crashed at {record}");
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Returns the system identifier, asserting that all nodes have the same one.
    #[track_caller]
    fn identifier(&self) -> Option<String> {
        let all = self.cluster.numbers().into_iter();
        let found: BTreeSet<_> = all.map(|k| self.cluster.system_identifier(k)).collect();
        assert_eq!(found.len(), 1, "{found:?}");
        found.into_iter().next().flatten()
    }

    /// Brings the cluster to `moment` and returns the nodes that have power.
    fn advance_to(
        &mut self,
        moment: Moment,
        random_delay: impl FnOnce(u64) -> Duration,
    ) -> Vec<usize> {
        let leader = self.cluster.leader();
        let others = self.cluster.others(leader);
        match moment {
            Moment::Writes => std::thread::sleep(random_delay(1_500)),
            Moment::ChangesLeader => {
                self.power_cut(&[leader]);
                std::thread::sleep(Duration::from_secs(TTL_S.into()) + random_delay(2_500));
                return others;
            }
            Moment::CopiesReplica => {
                self.cluster.nodes[others[0]].kill();
                self.cluster.nodes[others[0]].wipe_data();
                self.cluster.start(others[0]);
                std::thread::sleep(random_delay(4_000));
            }
        }
        self.cluster.numbers()
    }

    /// Asserts that only one node accepted writes at a time and that every acknowledged write is on
    /// all nodes.
    #[track_caller]
    fn assert_consistent(&self, writers: Writers) {
        let write_log = writers.stop();
        assert_eq!(write_log.overlap_ms(), 0, "two nodes accepted writes");
        self.cluster.wait_rows_on_all_nodes(&write_log.acked());
        self.cluster.wait_same_rows();
    }
}

impl Drop for Machines {
    /// Kills all processes first, because a disk cannot be unmounted while a process uses it.
    fn drop(&mut self) {
        self.cluster.nodes.iter_mut().for_each(Node::kill);
    }
}

/// Promises P1, P2 and P7.
#[test]
fn leader_rejoins_as_replica_after_power_failure() {
    let Some(mut machines) = Machines::settled() else { return };
    let old = machines.cluster.leader();
    wait_until("a synchronous standby", 30, || synchronous(&machines.cluster, old).len() == 1);
    let writers = machines.cluster.writers();
    wait_until("some writes", 20, || writers.acked().len() > 50);
    let power_cut = Instant::now();
    machines.power_cut(&[old]);
    let new = machines.cluster.wait_writable(30);
    assert_ne!(new, old);
    wait_until("new writes", 30, || writers.acked_since(power_cut) > 20);
    machines.boot(&[old]);
    assert_eq!(machines.cluster.wait_settled(60), new);
    machines.assert_consistent(writers);
}

/// Promises P2, P3 and P7.
#[test]
fn cluster_survives_power_failure_of_all_nodes() {
    selected_cases(&SEEDS).iter().for_each(|seed| all_lose_power(*seed));
}

fn all_lose_power(seed: u64) {
    eprintln!("seed {seed}");
    let mut rng_state = seed;
    let mut random_delay = |ms: u64| Duration::from_millis(random::next(&mut rng_state) % ms);
    let Some(mut machines) = Machines::plan(3) else { return };
    (0..3).for_each(|k| machines.cluster.start(k));
    std::thread::sleep(random_delay(CREATION_MS));
    machines.power_cut(&[0, 1, 2]);
    machines.boot(&[0, 1, 2]);
    machines.cluster.wait_settled(180);
    let created = machines.identifier();
    machines.cluster.make_table();
    let writers = machines.cluster.writers();
    for moment in selected_cases(&MOMENTS) {
        let since = Instant::now();
        wait_until("some writes", 30, || writers.acked_since(since) > 20);
        let with_power = machines.advance_to(*moment, &mut random_delay);
        machines.power_cut(&with_power);
        machines.boot(&[0, 1, 2]);
        machines.cluster.wait_settled(180);
        assert_eq!(machines.identifier(), created, "{moment:?}");
    }
    machines.assert_consistent(writers);
}

/// Each step's writes must be durable before the next step's record is. Otherwise lost data would
/// be treated as never written, and a partial cluster as complete. Promises P3 and P6.
#[test]
fn bootstrap_resumes_after_power_failure_at_any_record() {
    selected_cases(&CREATION)
        .iter()
        .for_each(|(record, is_complete)| cut_power_during_bootstrap(record, *is_complete));
}

fn cut_power_during_bootstrap(record: &str, is_complete: bool) {
    let Some(mut machines) = Machines::plan(1) else { return };
    machines.cluster.start_with(0, &[("SURUS_CRASH_AT", record)]);
    machines.wait_for_crash(&[0], record);
    // Clients trust the node through this certificate file, so it must not change.
    let certificate = machines.cluster.nodes[0].state().join("rest.pem");
    let original = fs::read(&certificate).expect("each node generates a certificate");
    machines.power_cut(&[0]);
    machines.disks[0].restore_power().expect("no process is using the disk");
    assert!(
        fs::read(&certificate).is_ok_and(|current| current == original),
        "{record}: the certificate changed"
    );
    let written = identifier_on_disk(&machines.cluster.nodes[0]);
    machines.cluster.start(0);
    machines.cluster.wait_settled(60);
    let created = machines.identifier();
    assert!(created.is_some() && (!is_complete || created == written), "{record}: {written:?}");
}

/// Returns the system identifier in the data directory of a node whose PostgreSQL is stopped.
fn identifier_on_disk(node: &Node) -> Option<String> {
    let mut command = Command::new(bin_dir()?.join("pg_controldata"));
    let output = command.env("LC_ALL", "C").arg(node.data()).output().ok()?;
    let control = controldata::parse(&String::from_utf8_lossy(&output.stdout));
    control.ok().map(|control| control.system_identifier)
}

/// Promises P2 and P6.
#[test]
fn replica_build_resumes_after_power_failure_at_any_record() {
    let Some(mut machines) = Machines::settled() else { return };
    let writers = machines.cluster.writers();
    let leader = machines.cluster.leader();
    let replica = machines.cluster.others(leader)[0];
    for state in ["clearing", "copying", "verifying", "starting", "catching_up", "streaming"] {
        let record = format!("replica_build:{state}");
        machines.cluster.nodes[replica].kill();
        machines.cluster.nodes[replica].wipe_data();
        machines.cluster.start_with(replica, &[("SURUS_CRASH_AT", &record)]);
        machines.wait_for_crash(&[replica], &record);
        machines.power_cut(&[replica]);
        machines.boot(&[replica]);
        assert_eq!(machines.cluster.wait_settled(60), leader, "{record}");
    }
    machines.assert_consistent(writers);
}

/// The leader loses power, and so do the other nodes while one is being promoted (P1, P2, P6).
#[test]
fn promotion_resumes_after_power_failure_at_any_record() {
    let Some(mut machines) = Machines::settled() else { return };
    let writers = machines.cluster.writers();
    for state in ["arming", "promoting", "recording", "promoted"] {
        let record = format!("promote:{state}");
        let leader = machines.cluster.wait_settled(60);
        let others = machines.cluster.others(leader);
        for k in &others {
            machines.cluster.nodes[*k].kill_daemon();
            machines.cluster.start_with(*k, &[("SURUS_CRASH_AT", &record)]);
            // Restart the daemons one at a time, so that the leader keeps its quorum.
            std::thread::sleep(Duration::from_secs(2));
            assert_eq!(machines.cluster.wait_settled(60), leader, "{record}");
        }
        wait_until("a standby", 30, || synchronous(&machines.cluster, leader).len() == 1);
        machines.power_cut(&[leader]);
        machines.wait_for_crash(&others, &record);
        machines.power_cut(&others);
        machines.boot(&[0, 1, 2]);
        machines.cluster.wait_settled(180);
    }
    machines.assert_consistent(writers);
}
