//! Tests Raft log compaction while one member is down and the other daemons restart.
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::Value;
use surus_host::storage::raft_log::SledLog;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;

/// Number of changes per round. Each change creates two entries (the change and its audit record),
/// so a round exceeds the compaction threshold `SNAPSHOT_EVERY`.
const CHANGES: usize = 1_300;

/// Number of concurrent changes. Concurrent changes share one write to the Raft log.
const CLIENTS: usize = 16;

/// Returns the number of rounds. `SURUS_ALL=1` selects two, which create 5,200 entries.
fn rounds() -> usize {
    if std::env::var_os("SURUS_ALL").is_some() { 2 } else { 1 }
}

/// Sets a key that creates log entries but triggers no action. Retries if the change is rejected,
/// for example without a quorum.
#[track_caller]
fn set(rest: &str, key: &str, value: usize) {
    let change = format!(r#"{{"{key}": {value}}}"#);
    wait_until("a change", 60, || matches!(http::patch(rest, "/config", &change), Some((200, _))));
}

/// Runs one round of changes. Halfway, the given daemons are killed and restarted one at a time.
fn run_change_round(cluster: &mut Cluster, rest: &str, to_restart: [usize; 2]) {
    let done = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for client in 0..CLIENTS {
            let done = &done;
            scope.spawn(move || {
                for number in (client..CHANGES).step_by(CLIENTS) {
                    set(rest, "maximum_lag_on_failover", 100_000_000 + number);
                    done.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        wait_until("half of the changes", 240, || done.load(Ordering::Relaxed) > CHANGES / 2);
        for k in to_restart {
            cluster.nodes[k].kill_daemon();
            cluster.start(k);
            // Wait for a quorum before killing the next daemon.
            set(&cluster.nodes[k].rest(), "maximum_lag_on_failover", 100_000_000);
        }
    });
}

/// Returns true when all nodes have the same entries and state, including the change to `last`.
fn states_agree(cluster: &Cluster, last: usize) -> bool {
    let state = |k: usize| cluster.nodes[k].dump().map(|dump| dump["cluster"].clone());
    let states: Option<Vec<Value>> = cluster.numbers().into_iter().map(state).collect();
    states.is_some_and(|all| {
        let has_last = all[0]["config"]["maximum_lag_on_syncnode"] == last;
        has_last && all.iter().all(|state| *state == all[0])
    })
}

/// The entries that the member lacks have been compacted. It receives a snapshot and takes over.
#[test]
fn lagging_member_receives_snapshot_and_can_lead() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let first = cluster.wait_settled(30);
    let [away, other] = [0, 1].map(|nth| cluster.others(first)[nth]);
    cluster.nodes[away].kill();
    let rest = cluster.nodes[first].rest();
    (0..rounds()).for_each(|_| run_change_round(&mut cluster, &rest, [other, first]));
    // Use a separate key, because an abandoned change may still be in flight.
    set(&rest, "maximum_lag_on_syncnode", CHANGES);
    cluster.start(away);
    wait_until("the same state on all nodes", 60, || states_agree(&cluster, CHANGES));

    // The restarts may have changed the leader.
    let leader = cluster.wait_settled(60);
    let third =
        cluster.others(leader).into_iter().find(|k| *k != away).expect("there are three nodes");
    cluster.nodes[third].kill();
    cluster.nodes[leader].kill();
    cluster.start(third);
    assert_ne!(cluster.wait_writable(40), leader);
    cluster.nodes[away].kill();
    let loaded = SledLog::read_stopped(&cluster.nodes[away].state().join("log"))
        .expect("the Raft log is intact");
    assert!(
        loaded.snapshot.is_some() && loaded.entries.iter().all(|entry| entry.0 > 1_000),
        "the member has the snapshot"
    );
}
