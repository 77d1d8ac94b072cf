//! Measures Surus and Patroni in one run, and prints the table of docs/benchmarks.md.
//!
//! All clusters stay up, and each repetition runs on each in turn, so that a change in the machine's
//! speed affects all of them.
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::json;

use super::cluster::{Cluster, wait_until};
use super::faults::{self, Pause};
use super::pgbench::start_large;
use super::table::{cell, header, pause_row, row};
use super::{Arguments, cost, http, latency, patroni, wait_for_arbiter};

/// The program of a column.
#[derive(Clone, Copy)]
pub enum Program<'a> {
    /// A Surus binary, or the default one.
    Surus(Option<&'a Path>),
    /// The directory that contains `patroni` and `etcd`.
    Patroni(&'a Path),
}

/// The running cluster of one program.
pub struct Side {
    pub cluster: Cluster,
    pub is_surus: bool,
    pub ttl: Duration,
    pub loop_wait: Duration,
}

/// The programs' default `ttl`, `loop_wait` and `retry_timeout`, in seconds: Surus's, then Patroni's.
const DEFAULT: [[u64; 3]; 2] = [[10, 2, 2], [30, 10, 10]];
/// The shortest timings that each program accepts, in the same order.
const SHORTEST: [[u64; 3]; 2] = [[2, 1, 1], [20, 1, 3]];
/// The time before the idle cost is measured, in which a new server allocates a WAL segment.
const SETTLING_TIME: Duration = Duration::from_secs(30);
/// The most runs of a measurement that takes seconds with both programs, and so varies little.
const LONG_RUNS_MAX: usize = 3;

/// Measures the faults, the large database or the idle cost. `peer_dir` contains the programs
/// `patroni` and `etcd`.
pub fn run(arguments: &Arguments, peer_dir: &Path) {
    let runs = if arguments.idle { 1 } else { arguments.runs };
    let programs = programs(arguments, peer_dir);
    header(arguments);
    if arguments.loaded {
        let mut sides = Vec::from_iter(programs.iter().map(|it| start_large(arguments, *it)));
        switchovers("Switchover without load", &mut sides, runs, faults::switchover);
        let loaded = faults::loaded_switchover;
        return switchovers("Switchover under pgbench", &mut sides, runs, loaded);
    }
    let (mut sides, mut start_s) = (Vec::new(), vec![Vec::new(); programs.len()]);
    for _ in 0..runs.min(LONG_RUNS_MAX) {
        sides.clear();
        for (program, start_s) in programs.iter().zip(&mut start_s) {
            let (side, seconds) = start(arguments, *program);
            sides.push(side);
            start_s.push(seconds);
        }
    }
    row("First start, until both replicas stream (s)", start_s);
    match arguments.idle {
        true => idle_cost(&sides, arguments.minutes),
        false => failures(&mut sides, runs),
    }
}

/// Prints the write pause and the lost commits of each fault.
fn failures(sides: &mut [Side], runs: usize) {
    switchovers("Switchover", sides, runs, faults::switchover);
    pause_row("Postmaster killed", repeat(sides, runs, faults::postmaster_kill));
    pause_row("Replica's node killed", repeat(sides, runs, faults::replica_death));
    let runs = runs.min(LONG_RUNS_MAX);
    let stalled = repeat(sides, runs, faults::stalled_node_death);
    pause_row("Primary's node killed while replication stalls", stalled);
    row("Daemon frozen, two writable primaries (s)", repeat(sides, 1, faults::daemon_freeze));
    sides.iter_mut().for_each(set_shortest_timings);
    let shortest = repeat(sides, runs, faults::node_death);
    pause_row("Primary's node killed at the shortest `ttl`", shortest);
}

/// Prints the memory and the CPU time of the idle clusters.
fn idle_cost(sides: &[Side], minutes: u64) {
    sleep(SETTLING_TIME);
    let costs = cost::while_idle(&Vec::from_iter(sides.iter().map(|side| &side.cluster)), minutes);
    row("Idle memory per node (MiB)", costs.iter().map(|cost| cost.resident_mib.clone()));
    row("Of which private (MiB)", costs.iter().map(|cost| cost.private_mib.clone()));
    row("Idle CPU per node (% of a core)", costs.iter().map(|cost| cost.percent.clone()));
    let postgres = costs.iter().map(|cost| cost.postgres_percent.clone());
    row("PostgreSQL's idle CPU per node (% of a core)", postgres);
    row("Sum of both per node (% of a core)", costs.iter().map(cost::Cost::total_percent));
    let of_cluster = |cost: &cost::Cost| vec![cost.total_percent().iter().sum()];
    row("Sum of all three nodes (% of a core)", costs.iter().map(of_cluster));
}

/// Returns the program of each column.
pub fn programs<'a>(arguments: &'a Arguments, peer_dir: &'a Path) -> Vec<Program<'a>> {
    let mut programs = vec![Program::Surus(None)];
    programs.extend(arguments.baseline.as_deref().map(|binary| Program::Surus(Some(binary))));
    programs.push(Program::Patroni(peer_dir));
    programs
}

/// Prints the write pauses of switchovers. Two more rows have PostgreSQL's own time under Surus.
fn switchovers(title: &str, sides: &mut [Side], runs: usize, switch: fn(&mut Side) -> Pause) {
    let mut phases = Vec::new();
    let measure = |side: &mut Side| {
        let old = side.cluster.leader();
        let pause = switch(side);
        if side.is_surus {
            phases.push(latency::phases(&side.cluster, old, side.cluster.leader()));
        }
        pause
    };
    pause_row(title, repeat(sides, runs, measure));
    let columns = sides.iter().filter(|side| side.is_surus).count();
    let empty = " – |".repeat(columns + 1);
    for (k, name) in ["shutdown", "promotion"].into_iter().enumerate() {
        let of = |column| phases.iter().skip(column).step_by(columns).map(|ms| ms[k] / 1000.0);
        let cells = Vec::from_iter((0..columns).map(|column| cell(of(column).collect()).1));
        println!("| Of which PostgreSQL's {name} (s) | {} |{empty}", cells.join(" | "));
    }
}

/// Creates a cluster and returns it with the seconds that it took until all replicas streamed.
pub fn start(arguments: &Arguments, program: Program) -> (Side, f64) {
    start_planned(super::plan(arguments).expect("PostgreSQL is installed"), program)
}

/// Prepares a planned cluster for `program`, and returns its default `ttl` and `loop_wait`.
pub fn configure(cluster: &mut Cluster, program: Program) -> [Duration; 2] {
    let is_surus = !matches!(program, Program::Patroni(_));
    let [ttl, loop_wait, retry_timeout] = DEFAULT[usize::from(!is_surus)];
    let dcs = json!({"ttl": ttl, "loop_wait": loop_wait, "retry_timeout": retry_timeout});
    let file =
        json!({"bootstrap": {"dcs": dcs}, "postgresql": {"basebackup": [{"checkpoint": "fast"}]}});
    (0..3).for_each(|k| cluster.edit(k, &file));
    match program {
        Program::Surus(None) => {}
        Program::Surus(Some(binary)) => {
            cluster.nodes.iter_mut().for_each(|node| node.program = binary.into());
        }
        Program::Patroni(dir) => patroni::convert(cluster, dir),
    }
    [ttl, loop_wait].map(Duration::from_secs)
}

/// Like [`start`], but for a cluster whose files exist.
pub fn start_planned(mut cluster: Cluster, program: Program) -> (Side, f64) {
    let [ttl, loop_wait] = configure(&mut cluster, program);
    let started = Instant::now();
    (0..3).for_each(|k| cluster.start(k));
    let leader = cluster.wait_writable(120);
    wait_until("both replicas to stream", 120, || cluster.streaming_from(leader).len() == 2);
    let seconds = started.elapsed().as_secs_f64();
    cluster.wait_settled(120);
    cluster.make_table();
    let is_surus = !matches!(program, Program::Patroni(_));
    (Side { cluster, is_surus, ttl, loop_wait }, seconds)
}

fn set_shortest_timings(side: &mut Side) {
    let [ttl, loop_wait, retry_timeout] = SHORTEST[usize::from(!side.is_surus)];
    let change = json!({"ttl": ttl, "loop_wait": loop_wait, "retry_timeout": retry_timeout});
    let at = side.cluster.nodes[side.cluster.leader()].rest();
    let (status, text) = http::patch(&at, "/config", &change.to_string()).expect("a response");
    assert_eq!(status, 200, "{text}");
    // Every daemon applies the change in its next loop.
    sleep(side.loop_wait * 2);
    [side.ttl, side.loop_wait] = [ttl, loop_wait].map(Duration::from_secs);
}

/// Runs `measure` on all sides in turn. The runs start at evenly spaced points of the daemon's
/// loop, because the time to notice a fault depends on that point.
pub fn repeat<T>(
    sides: &mut [Side],
    runs: usize,
    mut measure: impl FnMut(&mut Side) -> T,
) -> Vec<Vec<T>> {
    let mut samples = Vec::from_iter(sides.iter().map(|_| Vec::new()));
    for run in 0..runs {
        for (side, samples) in sides.iter_mut().zip(&mut samples) {
            wait_until_protected(&side.cluster);
            sleep(side.loop_wait.mul_f64(run as f64 / runs as f64));
            if side.is_surus {
                wait_for_arbiter(&side.cluster);
            }
            samples.push(measure(side));
        }
    }
    samples
}

/// Waits until both replicas stream, and in quorum mode until both belong to the quorum.
fn wait_until_protected(cluster: &Cluster) {
    let at = cluster.nodes[cluster.wait_settled(120)].rest();
    let config = http::get_json(&at, "/config").expect("a response");
    if config["synchronous_mode"] != "quorum" {
        return;
    }
    wait_until("both replicas to join the quorum", 120, || {
        let body = http::get_json(&at, "/cluster").unwrap_or_default();
        let members = body["members"].as_array().into_iter().flatten();
        members.filter(|member| member["role"] == "quorum_standby").count() == 2
    });
}
