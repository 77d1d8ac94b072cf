//! Measures Surus and Patroni in one run, and prints the table of docs/benchmarks.md.
//!
//! Both clusters stay up, and each repetition runs on one and then on the other, so that a change
//! in the machine's speed affects both.
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use super::cluster::{Cluster, wait_until};
use super::{Arguments, alone, cost, http, patroni, under_writes, wait_for_arbiter};

/// One of the two programs, with a running cluster.
struct Side {
    cluster: Cluster,
    is_surus: bool,
    ttl: Duration,
    loop_wait: Duration,
}

/// The programs' default `ttl`, `loop_wait` and `retry_timeout`, in seconds: Surus's, then Patroni's.
const DEFAULT: [[u64; 3]; 2] = [[5, 2, 2], [30, 10, 10]];
/// The shortest timings that each program accepts, in the same order.
const SHORTEST: [[u64; 3]; 2] = [[2, 1, 1], [20, 1, 3]];
/// How long a frozen daemon remains frozen after its lease has expired.
const FROZEN_BEYOND_TTL: Duration = Duration::from_secs(20);

/// Runs all measurements, or those up to the idle cost. `peer_dir` contains the programs `patroni`
/// and `etcd`.
pub fn run(arguments: &Arguments, peer_dir: &Path) {
    let runs = if arguments.idle { 1 } else { arguments.runs };
    println!("| Measure | Surus | Patroni | Patroni ÷ Surus |\n|---|---|---|---|");
    let (mut sides, mut start_s) = (Vec::new(), [Vec::new(), Vec::new()]);
    for _ in 0..runs {
        sides.clear();
        for (index, timings) in DEFAULT.into_iter().enumerate() {
            let (side, seconds) = start(arguments, (index == 1).then_some(peer_dir), timings);
            sides.push(side);
            start_s[index].push(seconds);
        }
    }
    row("First start, until both replicas stream (s)", start_s);
    let costs = cost::while_idle([&sides[0].cluster, &sides[1].cluster]);
    row("Idle memory per node (MiB)", costs.each_ref().map(|cost| cost.mebibytes.clone()));
    row("Idle CPU per node (% of a core)", costs.map(|cost| cost.percent));
    if arguments.idle {
        return;
    }
    row("Switchover, write pause (s)", repeat(&mut sides, runs, switchover));
    row("Postmaster killed, write pause (s)", repeat(&mut sides, runs, postmaster_kill));
    row("Primary's node killed, write pause (s)", repeat(&mut sides, runs, node_death));
    row("Daemon frozen, two writable primaries (s)", repeat(&mut sides, 1, daemon_freeze));
    for (side, timings) in sides.iter_mut().zip(SHORTEST) {
        set_timings(side, timings);
    }
    let shortest = repeat(&mut sides, runs, node_death);
    row("Primary's node killed at the shortest `ttl`, write pause (s)", shortest);
    drop(sides);
    let pause = |_| alone::switchover(start(arguments, None, DEFAULT[0]).0.cluster).longest_gap();
    let pauses = (0..runs).map(pause).map(|pause| pause.as_secs_f64()).collect();
    println!("\nSwitchover by PostgreSQL alone, write pause (s): {}", cell(pauses).1);
}

/// Creates a cluster and returns it with the seconds that it took until all replicas streamed.
fn start(arguments: &Arguments, peer_dir: Option<&Path>, timings: [u64; 3]) -> (Side, f64) {
    let mut cluster = super::plan(arguments).expect("PostgreSQL is installed");
    let [ttl, loop_wait, retry_timeout] = timings;
    let dcs = json!({"ttl": ttl, "loop_wait": loop_wait, "retry_timeout": retry_timeout});
    let file =
        json!({"bootstrap": {"dcs": dcs}, "postgresql": {"basebackup": [{"checkpoint": "fast"}]}});
    (0..3).for_each(|k| cluster.edit(k, &file));
    if let Some(dir) = peer_dir {
        patroni::convert(&mut cluster, dir);
    }
    let started = Instant::now();
    (0..3).for_each(|k| cluster.start(k));
    let leader = cluster.wait_writable(120);
    wait_until("both replicas to stream", 120, || cluster.streaming_from(leader).len() == 2);
    let seconds = started.elapsed().as_secs_f64();
    cluster.wait_settled(120);
    cluster.make_table();
    let [ttl, loop_wait] = [ttl, loop_wait].map(Duration::from_secs);
    (Side { cluster, is_surus: peer_dir.is_none(), ttl, loop_wait }, seconds)
}

fn set_timings(side: &mut Side, [ttl, loop_wait, retry_timeout]: [u64; 3]) {
    let change = json!({"ttl": ttl, "loop_wait": loop_wait, "retry_timeout": retry_timeout});
    let at = side.cluster.nodes[side.cluster.leader()].rest();
    let (status, text) = http::patch(&at, "/config", &change.to_string()).expect("a response");
    assert_eq!(status, 200, "{text}");
    // Every daemon applies the change in its next loop.
    sleep(side.loop_wait * 2);
    [side.ttl, side.loop_wait] = [ttl, loop_wait].map(Duration::from_secs);
}

/// Runs `measure` on both sides in turn. The runs start at evenly spaced points of the daemon's
/// loop, because the time to notice a fault depends on that point.
fn repeat(sides: &mut [Side], runs: usize, measure: fn(&mut Side) -> Duration) -> [Vec<f64>; 2] {
    let mut seconds = [Vec::new(), Vec::new()];
    for run in 0..runs {
        for (side, seconds) in sides.iter_mut().zip(&mut seconds) {
            side.cluster.wait_settled(120);
            sleep(side.loop_wait.mul_f64(run as f64 / runs as f64));
            if side.is_surus {
                wait_for_arbiter(&side.cluster);
            }
            seconds.push(measure(side).as_secs_f64());
        }
    }
    seconds
}

fn switchover(side: &mut Side) -> Duration {
    let (write_log, _) = under_writes(&mut side.cluster, |cluster, leader| {
        let (old, new) = (&cluster.nodes[leader], &cluster.nodes[cluster.others(leader)[0]]);
        let request = json!({"leader": old.name, "candidate": new.name}).to_string();
        let (status, text) = http::post(&old.rest(), "/switchover", &request).expect("a response");
        assert_eq!(status, 200, "{text}");
    });
    write_log.longest_gap()
}

fn postmaster_kill(side: &mut Side) -> Duration {
    super::kill_postmaster(&mut side.cluster).longest_gap()
}

fn node_death(side: &mut Side) -> Duration {
    let old = side.cluster.leader();
    let (write_log, _) = under_writes(&mut side.cluster, |cluster, _| cluster.nodes[old].kill());
    side.cluster.start(old);
    write_log.longest_gap()
}

fn daemon_freeze(side: &mut Side) -> Duration {
    let (frozen, time) = (side.cluster.leader(), side.ttl + FROZEN_BEYOND_TTL);
    let (write_log, _) = under_writes(&mut side.cluster, |cluster, _| {
        cluster.nodes[frozen].signal(Signal::STOP);
        sleep(time);
    });
    side.cluster.nodes[frozen].signal(Signal::CONT);
    Duration::from_millis(write_log.overlap_ms() as u64)
}

fn row(title: &str, samples: [Vec<f64>; 2]) {
    let [(ours, our_cell), (theirs, their_cell)] = samples.map(cell);
    let ratio = if ours > 0.0 { format!("{:.1}", theirs / ours) } else { "–".into() };
    println!("| {title} | {our_cell} | {their_cell} | {ratio} |");
}

/// Returns the median, and a table cell with the median and the range.
fn cell(mut samples: Vec<f64>) -> (f64, String) {
    samples.sort_by(f64::total_cmp);
    let last = samples.len() - 1;
    let median = (samples[last / 2] + samples[last.div_ceil(2)]) / 2.0;
    let digits = if median < 10.0 { 2 } else { 1 };
    let range = format!(" ({:.digits$}–{:.digits$})", samples[0], samples[last]);
    (median, format!("{median:.digits$}{}", if last > 0 { &range } else { "" }))
}
