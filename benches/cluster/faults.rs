//! Injects the faults of a comparison, and measures what each costs a client.
use std::process::Stdio;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use super::cluster::Cluster;
use super::compare::Side;
use super::writers::WriteLog;
use super::{http, pgbench, process, under_writes};

/// How long a frozen daemon remains frozen after its lease has expired.
const FROZEN_BEYOND_TTL: Duration = Duration::from_secs(20);
/// How long pgbench runs before a switchover.
const WARM_UP: Duration = Duration::from_secs(10);
/// How long the primary sends no WAL before [`stalled_node_death`] kills it.
const STALL: Duration = Duration::from_millis(500);

/// The effect of one fault on the clients.
pub struct Pause {
    /// The longest time between two acknowledged commits.
    pub length: Duration,
    /// The acknowledged commits that the primary lacks afterwards.
    pub lost_commits: usize,
}

impl Pause {
    pub fn of(cluster: &Cluster, write_log: &WriteLog) -> Pause {
        let stored = cluster.stored(cluster.leader());
        assert!(!stored.is_empty(), "could not read the primary's rows");
        let lost_commits = write_log.acked().difference(&stored).count();
        Pause { length: write_log.longest_gap(), lost_commits }
    }
}

/// Switches over to the first replica.
pub fn switchover(side: &mut Side) -> Pause {
    let (write_log, _) = under_writes(&mut side.cluster, |cluster, leader| {
        let (old, new) = (&cluster.nodes[leader], &cluster.nodes[cluster.others(leader)[0]]);
        let request = json!({"leader": old.name, "candidate": new.name}).to_string();
        let (status, text) = http::post(&old.rest(), "/switchover", &request).expect("a response");
        assert_eq!(status, 200, "{text}");
    });
    Pause::of(&side.cluster, &write_log)
}

pub fn loaded_switchover(side: &mut Side) -> Pause {
    let mut load = pgbench::load(&side.cluster, 120);
    let mut load = load.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("pgbench runs");
    sleep(WARM_UP);
    assert!(matches!(load.try_wait(), Ok(None)), "pgbench ended before the switchover");
    let pause = switchover(side);
    // The shutdown has disconnected its clients.
    load.wait().expect("pgbench ends");
    pause
}

pub fn postmaster_kill(side: &mut Side) -> Pause {
    let write_log = super::kill_postmaster(&mut side.cluster);
    Pause::of(&side.cluster, &write_log)
}

pub fn node_death(side: &mut Side) -> Pause {
    let leader = side.cluster.leader();
    kill_node(side, leader, |cluster| cluster.nodes[leader].kill())
}

/// Kills the primary's node while the replicas lack its latest WAL. On loopback, they would
/// otherwise have every commit in any mode.
pub fn stalled_node_death(side: &mut Side) -> Pause {
    let leader = side.cluster.leader();
    let senders = side.cluster.nodes[leader].column("SELECT pid FROM pg_stat_replication");
    let senders = senders.expect("the primary responds");
    kill_node(side, leader, |cluster| {
        for pid in senders.iter().flatten() {
            process::signal(pid.parse().expect("a process ID"), Signal::STOP);
        }
        sleep(STALL);
        cluster.nodes[leader].kill();
    })
}

/// Kills the node of a replica, which is a synchronous standby if there is one.
pub fn replica_death(side: &mut Side) -> Pause {
    let first = "SELECT application_name FROM pg_stat_replication \
        ORDER BY sync_state IN ('sync', 'quorum') DESC LIMIT 1";
    let name = side.cluster.nodes[side.cluster.leader()].sql(first).expect("a replica streams");
    let replica = side.cluster.number_of(&name).expect("the replica is a member");
    let loop_wait = side.loop_wait;
    kill_node(side, replica, |cluster| {
        cluster.nodes[replica].kill();
        // The primary's daemon changes the synchronous set in its next loop.
        sleep(loop_wait);
    })
}

/// Measures a `fault` that kills node `k`, and then starts that node again.
fn kill_node(side: &mut Side, k: usize, fault: impl FnOnce(&mut Cluster)) -> Pause {
    let (write_log, _) = under_writes(&mut side.cluster, |cluster, _| fault(cluster));
    let pause = Pause::of(&side.cluster, &write_log);
    side.cluster.start(k);
    pause
}

/// Returns the seconds for which two servers committed while the primary's daemon was frozen.
pub fn daemon_freeze(side: &mut Side) -> f64 {
    let (frozen, time) = (side.cluster.leader(), side.ttl + FROZEN_BEYOND_TTL);
    let (write_log, _) = under_writes(&mut side.cluster, |cluster, _| {
        cluster.nodes[frozen].signal(Signal::STOP);
        sleep(time);
    });
    side.cluster.nodes[frozen].signal(Signal::CONT);
    write_log.overlap_ms() as f64 / 1000.0
}
