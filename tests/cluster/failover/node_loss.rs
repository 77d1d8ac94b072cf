//! Tests nodes whose processes all die at once (power failure) or all freeze (suspend), and which
//! return later.
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::incident::Incident;
use crate::harness::process;
use crate::harness::sql::Sql;
use crate::harness::writers::Writers;
use crate::replication::sync::synchronous;
use crate::tracer::Traced;

/// The outcome of losing a primary that had unreplicated writes.
struct Loss {
    old: usize,
    new: usize,
    /// The rows that the replicas also had.
    shared: BTreeSet<u64>,
}

/// Returns the rows of one replica once the other replica has them too. On a busy machine, either
/// replica may not have any rows yet.
fn rows_of_both(cluster: &Cluster, [one, other]: [usize; 2]) -> BTreeSet<u64> {
    let mut rows = BTreeSet::new();
    wait_until("rows on both replicas", 10, || {
        rows = cluster.stored(one);
        !rows.is_empty() && rows.is_subset(&cluster.stored(other))
    });
    rows
}

/// Prevents the leader's last writes from being replicated, then kills all processes of the node.
fn lose_leader(cluster: &mut Cluster, writers: &Writers) -> Loss {
    let old = cluster.leader();
    wait_until("some writes", 10, || writers.acked().len() > 50);
    let shared = rows_of_both(cluster, [0, 1].map(|nth| cluster.others(old)[nth]));
    let data = cluster.nodes[old].data();
    let senders: Vec<i32> = process::of(&data)
        .into_iter()
        .filter(|p| process::title(*p).contains("walsender"))
        .collect();
    assert!(!senders.is_empty(), "the leader streams");
    senders.iter().for_each(|pid| process::signal(*pid, Signal::STOP));
    std::thread::sleep(Duration::from_millis(300));
    let unreplicated_since = Instant::now();
    wait_until("writes that are not replicated", 10, || {
        writers.acked_since(unreplicated_since) > 5
    });
    let killed = Instant::now();
    cluster.nodes[old].kill();
    wait_until("another node to become leader", 30, || {
        cluster.writable().is_some_and(|k| k != old)
    });
    eprintln!("another node accepts writes after {:?}", killed.elapsed());
    let new = cluster.leader();
    wait_until("new writes", 10, || writers.acked_since(killed) > 50);
    Loss { old, new, shared }
}

fn assert_returned(cluster: &mut Cluster, writers: Writers, loss: &Loss) {
    cluster.start(loss.old);
    assert_eq!(cluster.wait_settled(90), loss.new);
    let write_log = writers.stop();
    assert_eq!(write_log.overlap_ms(), 0, "two nodes accepted writes");
    cluster.wait_rows_on_all_nodes(&loss.shared);
    cluster.wait_same_rows();
}

fn spec(use_pg_rewind: bool) -> Spec {
    Spec { use_pg_rewind, ..Spec::default() }
}

/// Spec: RW-1, RW-7.
#[test]
fn dead_primary_rejoins_with_pg_rewind() {
    let Some(mut cluster) = Cluster::start_all(spec(true)) else { return };
    let writers = cluster.writers();
    let loss = lose_leader(&mut cluster, &writers);
    assert_returned(&mut cluster, writers, &loss);
    assert!(
        cluster.nodes[loss.old].log_count("rewinding") > 0,
        "the old primary diverged and was rewound"
    );
    assert_eq!(moved_aside_count(&cluster, loss.old), 0, "nothing was moved aside");
    let announces = |k: usize| cluster.nodes[k].log_count("starting failover") > 0;
    assert!(announces(loss.new) && !announces(loss.old), "a past failover is not news");
    let incident = Incident::dump(&cluster, loss.old);
    let [old, new] = [loss.old, loss.new].map(|k| &cluster.nodes[k].name);
    let (failover, lost) = (format!("failover from {old} to {new}"), format!("of {old}'s commits"));
    incident.assert_shows(&["→ leading", &failover, "selected new timeline ID", "→ rewinding"]);
    incident.assert_shows_once(&failover);
    incident.assert_shows_once(&lost);
    let why = incident.why();
    assert!(why.contains(&failover) && why.contains("Lost:"), "{why}");
}

/// Spec: RW-3, PR-15.
#[test]
fn dead_primary_data_is_moved_aside_without_pg_rewind() {
    let Some(mut cluster) = Cluster::start_all(spec(false)) else { return };
    let writers = cluster.writers();
    let loss = lose_leader(&mut cluster, &writers);
    assert_returned(&mut cluster, writers, &loss);
    assert_eq!(cluster.nodes[loss.old].log_count("rewinding"), 0);
    assert_eq!(
        moved_aside_count(&cluster, loss.old),
        1,
        "the data with the unreplicated writes is kept"
    );
}

/// Freezes a node's processes and returns their PIDs. The clock keeps running, as during a suspend.
fn suspend(dir: &Path) -> Vec<i32> {
    let mut frozen = Vec::new();
    loop {
        let mut found = process::of(dir);
        found.retain(|pid| !frozen.contains(pid));
        if found.is_empty() {
            return frozen;
        }
        found.iter().for_each(|pid| process::signal(*pid, Signal::STOP));
        frozen.extend(found);
    }
}

/// PostgreSQL resumes before its guard, which is the worst case because for a moment nothing
/// prevents it from writing. In synchronous mode none of these writes is acknowledged, and the node
/// rejoins as a replica. Promises P2 and P7.
#[test]
fn suspended_primary_acknowledges_no_writes_and_rejoins() {
    let file = json!({"bootstrap": {"dcs": {"synchronous_mode": true}}});
    let Some(cluster) = Cluster::start_all(Spec { file, ..spec(true) }) else { return };
    let old = cluster.wait_settled(30);
    wait_until("a synchronous standby", 60, || synchronous(&cluster, old).len() == 1);
    let at = cluster.address(old);
    let session = Sql::connect(&at.host, at.postgresql, Duration::from_secs(90))
        .expect("connect to the primary");
    let writers = cluster.writers();
    wait_until("some writes", 30, || writers.acked().len() > 50);

    let guard =
        Traced::stop(super::moved_data_dir::guard(&cluster, old).expect("the leader has a guard"));
    let frozen = suspend(&cluster.nodes[old].dir);
    let suspended = Instant::now();
    let late = std::thread::spawn(move || session.value("INSERT INTO acked VALUES (-1, 0)"));
    wait_until("another node to become leader", 60, || {
        cluster.writable().is_some_and(|k| k != old)
    });
    let new = cluster.leader();
    wait_until("new writes", 60, || writers.acked_since(suspended) > 50);
    let (server, rest): (Vec<i32>, Vec<i32>) =
        frozen.into_iter().partition(|pid| process::title(*pid).contains("postgres"));
    assert!(server.len() > 4 && rest.len() > 1, "PostgreSQL {server:?}, daemon and guard {rest:?}");
    server.iter().for_each(|pid| process::signal(*pid, Signal::CONT));
    std::thread::sleep(Duration::from_millis(300));
    drop(guard);
    rest.iter().for_each(|pid| process::signal(*pid, Signal::CONT));

    let late = late.join().expect("the session thread finishes");
    assert!(late.is_err(), "a write in a session from before the suspend was acknowledged");
    assert_eq!(cluster.wait_settled(60), new);
    let write_log = writers.stop();
    assert_eq!(
        write_log.nodes_since(suspended),
        BTreeSet::from([new]),
        "nodes that acknowledged writes"
    );
    cluster.wait_rows_on_all_nodes(&write_log.acked());
    cluster.wait_same_rows();
}

/// Returns the number of complete data directories next to the node's data directory.
fn moved_aside_count(cluster: &Cluster, k: usize) -> usize {
    let entries = fs::read_dir(&cluster.nodes[k].dir).expect("read the node directory").flatten();
    let siblings = entries.map(|e| e.path()).filter(|path| *path != cluster.nodes[k].data());
    siblings.filter(|path| path.join("global/pg_control").exists()).count()
}
