//! Tests a hang of the disk with the Raft log and the journal, so that no write completes.
use std::time::{Duration, Instant};

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::harness::state_disks::state_disks;
use crate::stopwatch::Stopwatch;

/// A machine stall longer than this may cost a leader its lease, regardless of its disks.
const STALL_MAX: Duration = Duration::from_secs(3);

/// Renewing the lease needs no disk, so writes continue. The Raft log advances without this node.
#[test]
fn hung_state_disk_interrupts_neither_writes_nor_raft() {
    let spec = Spec::default();
    let ttl = Duration::from_secs(spec.ttl_s.into());
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    let Some(disks) = state_disks(&cluster) else { return };
    (0..3).for_each(|k| cluster.start(k));
    cluster.wait_settled(60);
    cluster.make_table();
    let leader = cluster.leader();
    let timeline = cluster.timeline(leader);
    let other = cluster.others(leader)[0];
    let writers = cluster.writers();
    wait_until("some writes", 10, || writers.acked().len() > 50);

    let (started, watch) = (Instant::now(), Stopwatch::start());
    let frozen = disks[leader].freeze().expect("freeze the disk");
    wait_until("a change committed by the other two nodes", 30, || {
        let answer = http::patch(&cluster.nodes[other].rest(), "/config", r#"{"loop_wait":2}"#);
        answer.is_some_and(|(status, _)| status == 200)
    });
    eprintln!("the Raft log advances after {:?}", started.elapsed());
    std::thread::sleep(2 * ttl);
    let late = Instant::now();
    wait_until("writes long after the disk hung", 10, || writers.acked_since(late) > 50);
    wait_until("the report that ranks this node last in an election", 30, || {
        let dump = cluster.nodes[other].dump();
        dump.is_some_and(|dump| dump.to_string().contains(r#""raft_log_hangs":true"#))
    });
    drop(frozen);

    let (now, stall) = (cluster.wait_settled(60), watch.longest());
    let kept_leadership = (now, cluster.timeline(now)) == (leader, timeline);
    assert!(
        kept_leadership || stall > STALL_MAX,
        "renewing the lease needs no disk (longest machine stall: {stall:?})"
    );
    let write_log = writers.stop();
    assert_eq!(write_log.overlap_ms(), 0, "two nodes accepted writes");
    eprintln!("no acknowledged write for {:?}", write_log.longest_gap());
    cluster.wait_rows_on_all_nodes(&write_log.acked_before(started));
    cluster.wait_same_rows();
    drop(cluster);
    drop(disks);
}
