//! Tests a signal that reaches both the leader's daemon and its guard but not PostgreSQL, as `pkill
//! surus` does.
use rustix::process::Signal;

use super::moved_data_dir::guard;
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::process;

/// Signals both processes and asserts that another node becomes leader without overlapping with the
/// old one. Returns the old leader and the two PIDs.
fn signal_both(cluster: &Cluster, signal: Signal) -> (usize, [i32; 2]) {
    let old = cluster.leader();
    let writers = cluster.resume_writers(old);
    wait_until("some writes", 10, || writers.acked().len() > 50);
    let both = [cluster.nodes[old].daemon(), guard(cluster, old).expect("the leader has a guard")];
    both.iter().for_each(|pid| process::signal(*pid, signal));
    let leads =
        |k: usize| cluster.nodes[k].sql("SELECT pg_is_in_recovery()").as_deref() == Some("f");
    wait_until("another node to become leader", 40, || cluster.others(old).into_iter().any(leads));
    assert!(!leads(old), "two primaries after {signal:?}");
    assert_eq!(writers.stop().overlap_ms(), 0, "two concurrent writers");
    (old, both)
}

/// Promises P1 and P7.
#[test]
fn leader_stops_writing_when_daemon_and_guard_are_killed() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let (old, _) = signal_both(&cluster, Signal::KILL);
    cluster.nodes[old].reap();
    cluster.start(old);
    assert_ne!(cluster.wait_settled(60), old);
    cluster.wait_same_rows();
}

/// Promises P1 and P7.
#[test]
fn leader_stops_writing_when_daemon_and_guard_are_frozen() {
    let Some(cluster) = Cluster::start_all(Spec::default()) else { return };
    let (old, both) = signal_both(&cluster, Signal::STOP);
    both.iter().for_each(|pid| process::signal(*pid, Signal::CONT));
    assert_ne!(cluster.wait_settled(60), old);
    cluster.wait_same_rows();
}
