//! Measures Surus and Patroni in one run, and prints the table of docs/benchmarks.md.
//!
//! All clusters stay up, and each repetition runs on each in turn, so that a change in the machine's
//! speed affects all of them.
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use super::cluster::{Cluster, bin_dir, wait_until};
use super::sql::PASSWORD;
use super::{Arguments, cost, http, latency, patroni, under_writes, wait_for_arbiter};

/// The program of a column.
#[derive(Clone, Copy)]
pub enum Program<'a> {
    /// A Surus binary, or the default one.
    Surus(Option<&'a Path>),
    /// The default binary of Surus with this `synchronous_mode`.
    Mode(&'a str),
    /// The directory that contains `patroni` and `etcd`.
    Patroni(&'a Path),
}

/// The running cluster of one program.
pub struct Side {
    pub cluster: Cluster,
    pub is_surus: bool,
    ttl: Duration,
    pub loop_wait: Duration,
}

/// The programs' default `ttl`, `loop_wait` and `retry_timeout`, in seconds: Surus's, then Patroni's.
const DEFAULT: [[u64; 3]; 2] = [[10, 2, 2], [30, 10, 10]];
/// The shortest timings that each program accepts, in the same order.
const SHORTEST: [[u64; 3]; 2] = [[2, 1, 1], [20, 1, 3]];
/// How long a frozen daemon remains frozen after its lease has expired.
const FROZEN_BEYOND_TTL: Duration = Duration::from_secs(20);
/// The time before the idle cost is measured, in which a new server allocates a WAL segment.
const SETTLING_TIME: Duration = Duration::from_secs(30);
/// How long pgbench runs before a switchover.
const WARM_UP: Duration = Duration::from_secs(10);

/// Runs all measurements, or those up to the idle cost. `peer_dir` contains the programs `patroni`
/// and `etcd`.
pub fn run(arguments: &Arguments, peer_dir: &Path) {
    let runs = if arguments.idle { 1 } else { arguments.runs };
    let programs = programs(arguments, peer_dir);
    header(arguments, programs.len());
    if arguments.loaded {
        let mut sides = Vec::from_iter(programs.iter().map(|it| start_large(arguments, *it)));
        switchovers("Switchover without load", &mut sides, runs, switchover);
        return switchovers("Switchover under pgbench", &mut sides, runs, loaded_switchover);
    }
    if arguments.modes && !arguments.idle {
        let mut sides = Vec::from_iter(programs.iter().map(|it| start(arguments, *it).0));
        write_pauses(&mut sides, runs);
        return shortest_write_pause(&mut sides, runs);
    }
    let (mut sides, mut start_s) = (Vec::new(), vec![Vec::new(); programs.len()]);
    for _ in 0..runs {
        sides.clear();
        for (program, start_s) in programs.iter().zip(&mut start_s) {
            let (side, seconds) = start(arguments, *program);
            sides.push(side);
            start_s.push(seconds);
        }
    }
    row("First start, until both replicas stream (s)", start_s);
    idle_cost(&sides, arguments.minutes);
    if arguments.idle {
        return;
    }
    write_pauses(&mut sides, runs);
    row("Daemon frozen, two writable primaries (s)", repeat(&mut sides, 1, daemon_freeze));
    shortest_write_pause(&mut sides, runs);
}

fn write_pauses(sides: &mut [Side], runs: usize) {
    switchovers("Switchover", sides, runs, switchover);
    row("Postmaster killed, write pause (s)", repeat(sides, runs, postmaster_kill));
    row("Primary's node killed, write pause (s)", repeat(sides, runs, node_death));
}

fn shortest_write_pause(sides: &mut [Side], runs: usize) {
    sides.iter_mut().for_each(set_shortest_timings);
    let shortest = repeat(sides, runs, node_death);
    row("Primary's node killed at the shortest `ttl`, write pause (s)", shortest);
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

/// Prints the header for [`row`].
pub fn header(arguments: &Arguments, programs: usize) {
    let baseline = if arguments.baseline.is_some() { " Baseline |" } else { "" };
    match arguments.modes {
        true => println!("| Measure | `off` | `quorum` | `quorum` ÷ `off` |"),
        false => println!("| Measure | Surus |{baseline} Patroni | Patroni ÷ Surus |"),
    }
    println!("{}|", "|---".repeat(programs + 2));
}

/// Returns the program of each column.
pub fn programs<'a>(arguments: &'a Arguments, peer_dir: &'a Path) -> Vec<Program<'a>> {
    if arguments.modes {
        return vec![Program::Mode("off"), Program::Mode("quorum")];
    }
    let mut programs = vec![Program::Surus(None)];
    programs.extend(arguments.baseline.as_deref().map(|binary| Program::Surus(Some(binary))));
    programs.push(Program::Patroni(peer_dir));
    programs
}

/// Creates a cluster with 1 GB of `shared_buffers` and pgbench's tables at scale 100.
fn start_large(arguments: &Arguments, program: Program) -> Side {
    let cluster = super::plan(arguments).expect("PostgreSQL is installed");
    let parameters = json!({"shared_buffers": "1GB", "max_wal_size": "1GB"});
    let file = json!({"bootstrap": {"dcs": {"postgresql": {"parameters": parameters}}}});
    (0..3).for_each(|k| cluster.edit(k, &file));
    let (side, _) = start_planned(cluster, program);
    let created = pgbench(&side.cluster).args(["--initialize", "--scale=100"]).output();
    let created = created.expect("pgbench runs");
    assert!(created.status.success(), "{}", String::from_utf8_lossy(&created.stderr));
    // The kernel would otherwise write the tables during the first measurements.
    rustix::fs::sync();
    side
}

/// Prints the write pauses of switchovers. Two more rows have PostgreSQL's own time under Surus.
fn switchovers(title: &str, sides: &mut [Side], runs: usize, switch: fn(&mut Side) -> Duration) {
    let mut phases = Vec::new();
    let measure = |side: &mut Side| {
        let old = side.cluster.leader();
        let pause = switch(side);
        if side.is_surus {
            phases.push(latency::phases(&side.cluster, old, side.cluster.leader()));
        }
        pause
    };
    row(&format!("{title}, write pause (s)"), repeat(sides, runs, measure));
    let columns = sides.iter().filter(|side| side.is_surus).count();
    let empty = " – |".repeat(sides.len() + 1 - columns);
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
    let mut dcs = json!({"ttl": ttl, "loop_wait": loop_wait, "retry_timeout": retry_timeout});
    match program {
        Program::Surus(_) => {}
        Program::Mode(mode) => dcs["synchronous_mode"] = mode.into(),
        Program::Patroni(_) => dcs["synchronous_mode"] = "off".into(),
    }
    let file =
        json!({"bootstrap": {"dcs": dcs}, "postgresql": {"basebackup": [{"checkpoint": "fast"}]}});
    (0..3).for_each(|k| cluster.edit(k, &file));
    match program {
        Program::Surus(None) | Program::Mode(_) => {}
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
pub fn repeat(
    sides: &mut [Side],
    runs: usize,
    mut measure: impl FnMut(&mut Side) -> Duration,
) -> Vec<Vec<f64>> {
    let mut seconds = vec![Vec::new(); sides.len()];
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

/// Switches over to the first replica, and returns the write pause.
pub fn switchover(side: &mut Side) -> Duration {
    let (write_log, _) = under_writes(&mut side.cluster, |cluster, leader| {
        let (old, new) = (&cluster.nodes[leader], &cluster.nodes[cluster.others(leader)[0]]);
        let request = json!({"leader": old.name, "candidate": new.name}).to_string();
        let (status, text) = http::post(&old.rest(), "/switchover", &request).expect("a response");
        assert_eq!(status, 200, "{text}");
    });
    write_log.longest_gap()
}

fn loaded_switchover(side: &mut Side) -> Duration {
    let mut load = pgbench(&side.cluster);
    let load = load.args(["--no-vacuum", "--client=8", "--jobs=2", "--time=120"]);
    let mut load = load.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("pgbench runs");
    sleep(WARM_UP);
    assert!(matches!(load.try_wait(), Ok(None)), "pgbench ended before the switchover");
    let pause = switchover(side);
    // The shutdown has disconnected its clients.
    load.wait().expect("pgbench ends");
    pause
}

fn pgbench(cluster: &Cluster) -> Command {
    let primary = cluster.address(cluster.leader());
    let mut command = Command::new(bin_dir().expect("PostgreSQL is installed").join("pgbench"));
    command.args(["-U", "postgres", "-h", &primary.host, "-p", &primary.postgresql.to_string()]);
    command.env("PGDATABASE", "postgres").env("PGPASSWORD", PASSWORD);
    command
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

/// Prints a row, with the ratio of the last column to the first.
pub fn row(title: &str, samples: impl IntoIterator<Item = Vec<f64>>) {
    let (medians, cells): (Vec<f64>, Vec<String>) = samples.into_iter().map(cell).unzip();
    let (ours, theirs) = (medians[0], medians[medians.len() - 1]);
    let digits = if theirs < 2.0 * ours { 2 } else { 1 };
    let ratio = if ours > 0.0 { format!("{:.digits$}", theirs / ours) } else { "–".into() };
    println!("| {title} | {} | {ratio} |", cells.join(" | "));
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
