//! Tests two servers and a witness, which is a voter without PostgreSQL.
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use crate::admin::shutdown;
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::replication::sync;

const WITNESS: usize = 2;
/// The `ttl` in seconds for a leader that must continue on failsafe promises. It requests the first
/// promise after two unanswered renewals, and writing that promise to disk may be slow.
pub const FAILSAFE_TTL_S: u32 = 12;
/// How long such a leader must stay writable. Without promises its lease would expire sooner.
pub const FAILSAFE_WRITE_TIME: Duration = Duration::from_secs(FAILSAFE_TTL_S as u64 + 3);

fn has_one_replica(cluster: &Cluster) -> bool {
    cluster.writable().is_some_and(|leader| cluster.streaming_from(leader).len() == 1)
}

/// A witness provides the vote that elects the remaining server. Its REST responses follow the
/// effective configuration, not the one that it started with. It gives up its vote when it stops,
/// so that a clean shutdown of either remaining node still leaves a quorum.
/// Spec: CON-16.
#[test]
fn witness_replaces_third_server() {
    let Some(mut cluster) = Cluster::plan(Spec::default().in_default_mode()) else { return };
    cluster.remove_section(WITNESS, "postgresql");
    (0..3).for_each(|k| cluster.start(k));
    wait_until("a replica", 60, || has_one_replica(&cluster));
    cluster.configure(WITNESS, &json!({"synchronous_mode": true}));
    let set_work_mem = |value: &str| {
        let change = json!({"postgresql": {"parameters": {"work_mem": value}}}).to_string();
        http::patch(&cluster.nodes[WITNESS].rest(), "/config", &change).expect("a response")
    };
    let (refused, accepted) = (set_work_mem("banana"), set_work_mem("5MB"));
    assert_eq!((refused.0, accepted.0), (400, 200), "{refused:?} {accepted:?}");
    let leader = cluster.leader();
    let other = 1 - leader;
    let name = cluster.nodes[other].name.clone();
    wait_until("the witness to report the synchronous standby", 20, || {
        sync::synchronous(&cluster, WITNESS) == [&*name]
    });

    cluster.nodes[leader].kill();
    wait_until("the other server to become leader", 30, || cluster.writable() == Some(other));
    cluster.start(leader);
    wait_until("the former leader to rejoin", 60, || has_one_replica(&cluster));
    assert_eq!(cluster.leader(), other);
    assert_eq!(cluster.nodes[WITNESS].stop(60), Some(0));
    wait_until("two voters", 10, || shutdown::voters(&cluster, other) == 2);
}

/// All witnesses are lost simultaneously, and with them the quorum. The leader accepts writes only
/// for as long as the other server promises not to become leader.
/// Spec: FS-1, FS-2, FS-5, FS-21, FS-22, FS-25, FS-29.
#[test]
fn failsafe_leader_continues_while_all_servers_respond() {
    let spec = Spec { nodes: 5, ttl_s: FAILSAFE_TTL_S, ..Spec::default() };
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    (WITNESS..5).for_each(|k| cluster.remove_section(k, "postgresql"));
    (0..5).for_each(|k| cluster.start(k));
    wait_until("a replica", 60, || has_one_replica(&cluster));
    let leader = cluster.leader();
    cluster.configure(leader, &json!({"failsafe_mode": true}));
    let rest = cluster.nodes[leader].rest();
    let named = || http::get_json(&rest, "/failsafe").and_then(|map| Some(map.as_object()?.len()));
    wait_until("both servers to be listed", 20, || named() == Some(2));
    cluster.make_table();

    (WITNESS..5).for_each(|k| cluster.nodes[k].signal(Signal::STOP));
    let until = Instant::now() + FAILSAFE_WRITE_TIME;
    while Instant::now() < until {
        let wrote = cluster.nodes[leader].sql("INSERT INTO acked VALUES (1) RETURNING id");
        assert_eq!(wrote.as_deref(), Some("1"), "the leader keeps accepting writes");
        std::thread::sleep(Duration::from_millis(50));
    }
    for k in [leader, 1 - leader] {
        let status = http::get_json(&cluster.nodes[k].rest(), "/patroni").expect("a response");
        assert_eq!(status["failsafe_mode_is_active"], true, "{status}");
    }
    let other = cluster.nodes[1 - leader].name.clone();
    wait_until("the other server's promise to be reported", 10, || {
        let status = http::get_json(&rest, "/patroni").unwrap_or_default();
        status["surus"]["failsafe"]["promised"][&other].is_string()
    });
    cluster.nodes[1 - leader].kill();
    wait_until("the leader to stop", 10, || cluster.writable().is_none());
    (WITNESS..5).for_each(|k| cluster.nodes[k].signal(Signal::CONT));
    assert_eq!(cluster.wait_writable(30), leader, "the same node leads again");
    let has_logged = |text: &str| cluster.nodes[leader].log_count(text) > 0;
    assert!(has_logged("because failsafe mode is enabled and all members are accessible"));
    // The leader may not have stopped at all, but only have been too busy to respond.
    wait_until("failsafe mode to be deactivated", 20, || {
        has_logged("failsafe mode was active for")
    });
}
