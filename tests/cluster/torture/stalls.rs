//! Checks P8: a stall that ends before another member can have been promoted ends no session and
//! does not change the primary.
//!
//! Any other fault could justify a failover, so the stalls follow the other faults, one at a time.
//! The clients continue to write, and their history is checked as usual.
use std::time::{Duration, Instant};

use serde_json::json;
use surus_sim::engine::rng::Rng;

use super::cluster::{Cluster, wait_until};
use super::inject::{FaultInjector, FaultTargets};
use super::process;
use super::sql::Sql;

/// The `ttl` during the stalls, in ms. The primary alone may stall for 2 s less.
const TTL_MS: u64 = 5_000;
/// The longest stall of all members, in ms. The rest of the default `primary_suspend_timeout` is
/// left for the renewal of the lease on a busy machine.
const ALL_MS_MAX: u64 = 25_000;
/// The limit for a statement after a stall. It is long because the machine is busy.
const LIMIT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stall {
    /// All links between the members drop their packets.
    AllLinks,
    /// SIGSTOP of all processes. A guard resumes automatically.
    AllMembers,
    /// The disks with the Raft logs and the journals hang.
    AllStateDisks,
    PrimaryLinks,
    PrimaryMember,
}

/// The stalls in their order. Each round has other durations.
const STALLS: [Stall; 5] = [
    Stall::AllLinks,
    Stall::PrimaryMember,
    Stall::AllMembers,
    Stall::PrimaryLinks,
    Stall::AllStateDisks,
];

/// Returns stalls with their durations in ms. There is at least one, and the sum is about `ms`.
fn schedule(seed: u64, ms: u64) -> Vec<(Stall, u64)> {
    let (mut rng, mut left, mut stalls) = (Rng::new(seed), ms, Vec::new());
    for stall in STALLS.into_iter().cycle() {
        let ms = match stall {
            Stall::PrimaryLinks | Stall::PrimaryMember => rng.between(TTL_MS / 3, TTL_MS - 2_000),
            _ if left > ALL_MS_MAX && rng.below(4) == 0 => rng.between(3 * TTL_MS, ALL_MS_MAX),
            _ => rng.between(TTL_MS, left.clamp(TTL_MS + 500, 3 * TTL_MS)),
        };
        stalls.push((stall, ms));
        left = left.saturating_sub(ms + 2_000);
        if left == 0 {
            break;
        }
    }
    stalls
}

/// Injects stalls into a healthy cluster for about `ms`.
///
/// # Errors
/// Returns the first violation of P8.
pub fn inject(injector: &mut FaultInjector, seed: u64, ms: u64) -> Result<(), String> {
    let primary = injector.cluster.wait_settled(60);
    set_ttl(injector.cluster, primary);
    let sessions = open_sessions(injector.cluster, primary);
    for (stall, ms) in schedule(seed, ms) {
        let what = format!("{stall:?} for {:.1} s", ms as f64 / 1e3);
        injector.log_event(&format!("stall of {what}"));
        hold(injector.cluster, injector.targets, stall, primary, Duration::from_millis(ms));
        let ended = Instant::now();
        let violation = |problem| format!("needless harm: after the stall of {what}, {problem}");
        check_sessions(&sessions, primary).map_err(violation)?;
        injector.log_event(&format!("  all sessions respond after {:.2?}", ended.elapsed()));
        // A wrong decision may take effect a moment after the stall.
        injector.run_until(Instant::now() + Duration::from_secs(2));
        check_sessions(&sessions, primary).map_err(violation)?;
    }
    Ok(())
}

fn set_ttl(cluster: &Cluster, primary: usize) {
    cluster.configure(primary, &json!({ "ttl": TTL_MS / 1000, "loop_wait": 1 }));
    wait_until("the lease to have the new ttl", 60, || {
        let dump = cluster.nodes[primary].dump().unwrap_or_default();
        dump["cluster"]["lease"]["ttl_ms"] == TTL_MS
    });
}

/// Opens a session on every node.
fn open_sessions(cluster: &Cluster, primary: usize) -> Vec<Sql> {
    let connect = |k: usize| {
        let at = cluster.address(k);
        Sql::connect(&at.host, at.postgresql, LIMIT).expect("a healthy node accepts sessions")
    };
    let sessions: Vec<Sql> = cluster.numbers().into_iter().map(connect).collect();
    sessions[primary].column("CREATE TABLE torture_stalls ()").expect("the primary commits");
    sessions
}

/// Checks that the primary's session commits and that the other sessions respond. A session never
/// reconnects, so this also shows that no server has been restarted or demoted.
fn check_sessions(sessions: &[Sql], primary: usize) -> Result<(), String> {
    sessions.iter().enumerate().try_for_each(|(k, session)| {
        let statement = match k == primary {
            true => "INSERT INTO torture_stalls DEFAULT VALUES RETURNING true",
            false => "SELECT pg_is_in_recovery()",
        };
        match session.value(statement) {
            Ok(Some(value)) if value == "t" => Ok(()),
            Ok(_) => Err(format!("n{} was promoted", k + 1)),
            Err(error) => Err(format!("the session on n{} failed: {}", k + 1, error.text)),
        }
    })
}

/// Causes the stall, and ends it after `time`.
fn hold(cluster: &Cluster, targets: &FaultTargets, stall: Stall, primary: usize, time: Duration) {
    let is_of_all = !matches!(stall, Stall::PrimaryLinks | Stall::PrimaryMember);
    let nodes = if is_of_all { cluster.numbers() } else { vec![primary] };
    let started = Instant::now();
    let wait = || std::thread::sleep(time.saturating_sub(started.elapsed()));
    match stall {
        Stall::AllLinks | Stall::PrimaryLinks => {
            nodes.iter().for_each(|k| targets.network.isolate(*k));
            wait();
            targets.network.heal();
        }
        Stall::AllMembers | Stall::PrimaryMember => {
            let dirs = Vec::from_iter(nodes.iter().map(|k| cluster.nodes[*k].dir.as_path()));
            process::freeze(&dirs, time);
        }
        Stall::AllStateDisks => {
            targets.disks.iter().for_each(|disk| disk.stall().expect("a disk can be frozen"));
            wait();
            targets.disks.iter().for_each(|disk| disk.thaw().expect("a disk can be thawed"));
        }
    }
}

#[test]
fn stalls_stay_within_promised_durations() {
    assert!(matches!(schedule(1, 6_000)[..], [(Stall::AllLinks, TTL_MS..=6_000)]));
    let stalls = schedule(1, 1_200_000);
    for kind in STALLS {
        let longest = stalls.iter().filter(|(it, _)| *it == kind).map(|(_, ms)| *ms).max();
        let expected = match kind {
            Stall::PrimaryLinks | Stall::PrimaryMember => TTL_MS / 2..=TTL_MS - 2_000,
            _ => 3 * TTL_MS..=ALL_MS_MAX,
        };
        assert!(longest.is_some_and(|ms| expected.contains(&ms)), "{kind:?}: {longest:?}");
    }
}
