//! Measures the timing of real clusters and their cost when idle. `scripts/benchmark` uses it to
//! compare Surus with Patroni. To run single scenarios on Surus:
//!
//!     cargo bench --bench cluster -- [--ttl SECONDS] [--mode MODE] [--slots N] [--runs N] \
//!         [SCENARIO…]
//!
//! It runs three nodes on this machine with one writer per node. A pause is the longest time
//! between two acknowledged writes on any node. Lost writes and overlapping writers are reported,
//! not asserted.
#![allow(dead_code)] // only part of the test harness is used here

#[path = "../../tests/common/disk.rs"]
mod disk;
#[path = "../../tests/cluster/harness/mod.rs"]
mod harness;
#[path = "../../tests/common/ports.rs"]
mod ports;
#[path = "../../tests/common/prerequisite.rs"]
mod prerequisite;

mod compare;
mod cost;
mod cutover;
mod faults;
mod growth;
mod handover;
mod lagging;
mod latency;
mod load;
mod memory;
mod patroni;
mod pgbench;
mod quorum;
mod restart;
mod stall;
mod table;
mod throughput;
mod traffic;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Parser;
use clap::builder::RangedU64ValueParser;
use rustix::process::Signal;
use serde_json::{Map, Value, json};

use cluster::{Cluster, Spec, bin_dir, wait_until};
use harness::{cluster, http, process, sql, writers};
use load::Load;
use writers::WriteLog;

#[derive(Parser)]
struct Arguments {
    /// Lease ttl in seconds (minimum 2); Surus's default timings apply if omitted
    #[arg(long)]
    ttl: Option<u32>,
    /// `synchronous_mode` of every program: off, on or quorum
    #[arg(long, default_value = "quorum")]
    mode: String,
    /// Number of permanent physical slots
    #[arg(long, default_value_t = 0)]
    slots: usize,
    /// PostgreSQL's `fsync`; `off` excludes PostgreSQL's share of the disk time
    #[arg(long, default_value = "on")]
    fsync: String,
    /// Repetitions of each scenario
    #[arg(long, default_value_t = 3, value_parser = RangedU64ValueParser::<usize>::from(1..))]
    runs: usize,
    /// Duration of the full_load scenario, or of the idle measurement with --patroni, in minutes
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    minutes: u64,
    /// The daemon binary to measure instead of this build's
    #[arg(long)]
    program: Option<PathBuf>,
    /// Compare with Patroni instead of running scenarios; DIR contains `patroni` and `etcd`
    #[arg(long, value_name = "DIR", conflicts_with_all = ["ttl", "scenarios"])]
    patroni: Option<PathBuf>,
    /// With --patroni, compare only the memory and CPU time of idle clusters
    #[arg(long, requires = "patroni")]
    idle: bool,
    /// With --patroni, compare only switchovers of a large database, with and without pgbench
    #[arg(long, requires = "patroni", conflicts_with = "idle")]
    loaded: bool,
    /// With --patroni, compare only the longest tolerated stalls; requires root
    #[arg(long, requires = "patroni", conflicts_with_all = ["idle", "loaded"])]
    stalls: bool,
    /// With --patroni, compare only restarts of a primary whose checkpoint takes long
    #[arg(long, requires = "patroni", conflicts_with_all = ["idle", "loaded", "stalls"])]
    restart: bool,
    /// With --patroni, compare only switchovers with and without a lagging replica
    #[arg(long, requires = "patroni", conflicts_with_all = ["idle", "loaded", "stalls", "restart"])]
    lagging: bool,
    /// With --patroni, compare only handovers between two sites
    #[arg(long, requires = "patroni")]
    #[arg(conflicts_with_all = ["idle", "loaded", "stalls", "restart", "lagging"])]
    handover: bool,
    /// With --patroni, also measure this binary of an earlier release
    #[arg(long, value_name = "FILE", requires = "patroni")]
    baseline: Option<PathBuf>,
    /// Measure the traffic of idle clusters instead of running scenarios
    #[arg(long, conflicts_with_all = ["ttl", "scenarios", "patroni"])]
    traffic: bool,
    /// Scenarios to run (default: all): bring_up, switchover, switchover_loaded, postmaster_kill,
    /// daemon_kill, node_death, node_death_loaded, daemon_freeze, idle, full_load, replica_build,
    /// quorum; latency, growth, throughput, restore and upgrade run only if they are the only scenario
    scenarios: Vec<String>,
    #[command(flatten)]
    latency: latency::Options,
    #[command(flatten)]
    growth: growth::Options,
    #[command(flatten)]
    cutover: cutover::Options,
    #[arg(long, hide = true)]
    bench: bool,
}

/// A scenario: its name, whether it is repeated `--runs` times, and the function that runs it and
/// returns the result.
type Scenario<'a> = (&'a str, bool, &'a dyn Fn(&mut Cluster) -> String);

fn main() {
    let arguments = Arguments::parse();
    if let Some(dir) = &arguments.patroni {
        let run = match (arguments.stalls, arguments.restart) {
            (true, _) => stall::run,
            (_, true) => restart::run,
            _ if arguments.lagging => lagging::run,
            _ if arguments.handover => handover::run,
            _ => compare::run,
        };
        return run(&arguments, dir);
    }
    if arguments.traffic {
        return traffic::run(&arguments);
    }
    match arguments.scenarios.as_slice() {
        [only] if only == "latency" => return latency::run(&arguments),
        [only] if only == "growth" => return growth::run(&arguments),
        [only] if only == "throughput" => return throughput::run(&arguments),
        [only] if only == "restore" => return cutover::restore(&arguments),
        [only] if only == "upgrade" => return cutover::upgrade(&arguments),
        _ => {}
    }
    let wanted = |name: &str| {
        arguments.scenarios.is_empty() || arguments.scenarios.iter().any(|wanted| wanted == name)
    };
    let ttl = arguments.ttl.map_or("default ttl".into(), |ttl| format!("ttl {ttl} s"));
    let (mode, slots, fsync) = (&arguments.mode, arguments.slots, &arguments.fsync);
    println!(
        "{ttl}, synchronous_mode {mode}, {slots} permanent slots, fsync {fsync}; PostgreSQL in {:?}",
        bin_dir()
    );
    let runs = if wanted("bring_up") { arguments.runs } else { 1 };
    let mut cluster = None;
    for _ in 0..runs {
        drop(cluster.take());
        cluster = bring_up(&arguments);
    }
    let Some(mut cluster) = cluster else { return };
    let full_load = |cluster: &mut Cluster| cost::full_load(cluster, arguments.minutes);
    let scenarios: [Scenario; 11] = [
        ("switchover", true, &switchover),
        ("switchover_loaded", true, &switchover_loaded),
        ("postmaster_kill", true, &postmaster_kill),
        ("daemon_kill", true, &daemon_kill),
        ("node_death", true, &node_death),
        ("node_death_loaded", true, &node_death_loaded),
        ("daemon_freeze", false, &daemon_freeze),
        ("idle", false, &cost::idle),
        ("full_load", false, &full_load),
        ("replica_build", false, &cost::replica_build),
        ("quorum", false, &quorum::compare_with_on),
    ];
    for (name, is_repeated, scenario) in scenarios.into_iter().filter(|(name, ..)| wanted(name)) {
        for _ in 0..if is_repeated { arguments.runs } else { 1 } {
            println!("{name}: {}", scenario(&mut cluster));
            cluster.wait_settled(120);
        }
    }
}

/// Returns the configuration that the arguments select. A null value keeps Surus's default.
fn configuration(arguments: &Arguments) -> Value {
    let slots: Map<String, Value> =
        (0..arguments.slots).map(|k| (format!("tool{k}"), json!({"type": "physical"}))).collect();
    let parameters =
        json!({"max_replication_slots": 10 + arguments.slots, "fsync": arguments.fsync});
    let mut dcs = json!({"synchronous_mode": arguments.mode, "slots": slots,
        "postgresql": {"parameters": parameters}});
    if arguments.ttl.is_none() {
        (dcs["ttl"], dcs["loop_wait"], dcs["retry_timeout"]) = Default::default();
    }
    // Unlike test clusters, these clusters are initialized and copied with fsync, as in production.
    let initdb = json!([{"encoding": "UTF8"}, {"locale": "C"}, "data-checksums"]);
    json!({"bootstrap": {"dcs": dcs, "initdb": initdb}, "postgresql": {"basebackup": []}})
}

/// Creates the files of a cluster without starting it.
fn plan(arguments: &Arguments) -> Option<Cluster> {
    plan_at(arguments, vec![String::from("127.0.0.1"); 3])
}

/// Like [`plan`], with the address of each node.
fn plan_at(arguments: &Arguments, hosts: Vec<String>) -> Option<Cluster> {
    let (ttl_s, file) = (arguments.ttl.unwrap_or_default(), configuration(arguments));
    let mut cluster =
        Cluster::plan_at(Spec { ttl_s, file, ..Spec::default() }, hosts, |_| Vec::new())?;
    if let Some(program) = &arguments.program {
        cluster.nodes.iter_mut().for_each(|node| node.program.clone_from(program));
    }
    Some(cluster)
}

/// Measures the time from three empty directories to a cluster with streaming replicas, and returns
/// the cluster.
fn bring_up(arguments: &Arguments) -> Option<Cluster> {
    let mut cluster = plan(arguments)?;
    let started = Instant::now();
    (0..3).for_each(|k| cluster.start(k));
    cluster.wait_writable(60);
    let writable = started.elapsed();
    cluster.wait_settled(60);
    println!(
        "bring_up: writable after {writable:.2?}, all streaming after {:.2?}",
        started.elapsed()
    );
    cluster.make_table();
    Some(cluster)
}

/// Writes for about a second, injects `fault`, and continues until writes are accepted again.
fn under_writes(
    cluster: &mut Cluster,
    fault: impl FnOnce(&mut Cluster, usize),
) -> (WriteLog, Instant) {
    let leader = cluster.leader();
    let writers = cluster.resume_writers(leader);
    wait_until("some writes", 20, || writers.acked().len() > 100);
    let started = Instant::now();
    fault(cluster, leader);
    let after = Instant::now();
    wait_until("writes afterwards", 120, || writers.acked_since(after) > 100);
    (writers.stop(), started)
}

/// Returns the phases of the last leader change, in milliseconds since the arbiter's last contact
/// with the previous leader.
fn phases(cluster: &Cluster) -> String {
    let at = cluster.nodes[cluster.leader()].rest();
    let changes = http::get_json(&at, "/leader-changes").unwrap_or_default();
    let last = changes.as_array().and_then(|changes| changes.last());
    last.map_or("unknown".into(), |change| change["phases_ms"].to_string())
}

fn summary(write_log: &WriteLog) -> String {
    format!(
        "longest pause {} ms, two writers for {} ms",
        write_log.longest_gap().as_millis(),
        write_log.overlap_ms()
    )
}

fn switchover(cluster: &mut Cluster) -> String {
    let (write_log, _) = under_writes(cluster, |cluster, leader| {
        let (code, text) = cluster.ctl(leader, &["switchover", "--force"]);
        assert_eq!(code, 0, "{text}");
    });
    summary(&write_log)
}

/// Like [`switchover`], but while clients write as fast as they can, which gives the shutdown
/// checkpoint more work.
fn switchover_loaded(cluster: &mut Cluster) -> String {
    under_load(cluster, switchover)
}

fn under_load(cluster: &mut Cluster, scenario: fn(&mut Cluster) -> String) -> String {
    let load = Load::start(cluster);
    std::thread::sleep(Duration::from_secs(3));
    let summary = scenario(cluster);
    let statistics = load.stop(Duration::ZERO);
    format!("{summary}; {statistics}")
}

fn postmaster_kill(cluster: &mut Cluster) -> String {
    summary(&kill_postmaster(cluster))
}

fn kill_postmaster(cluster: &mut Cluster) -> WriteLog {
    let (write_log, _) = under_writes(cluster, |cluster, leader| {
        process::signal(
            cluster.nodes[leader].postmaster().expect("the postmaster is running"),
            Signal::KILL,
        );
        std::thread::sleep(Duration::from_millis(100));
    });
    write_log
}

fn daemon_kill(cluster: &mut Cluster) -> String {
    let leader = cluster.leader();
    let writers = cluster.writers();
    wait_until("some writes", 20, || writers.acked().len() > 100);
    let started = Instant::now();
    cluster.nodes[leader].kill_daemon();
    std::thread::sleep(Duration::from_millis(300));
    cluster.start(leader);
    cluster.wait_settled(60);
    let failed = writers.failures(leader, started).len();
    format!("{failed} failed writes; {}", summary(&writers.stop()))
}

/// Waits until the arbiter is not the leader. In a cluster's first seconds the leader is also the
/// arbiter, so its death would add a Raft election.
fn wait_for_arbiter(cluster: &Cluster) {
    wait_until("another node to be the arbiter", 30, || {
        let dump = cluster.nodes[cluster.leader()].dump().unwrap_or_default();
        let [own, arbiter] = ["id", "leader"].map(|key| dump["raft"][key].as_u64());
        own.is_some() && arbiter != own && arbiter != Some(0)
    });
}

fn node_death(cluster: &mut Cluster) -> String {
    wait_for_arbiter(cluster);
    let mut old = 0;
    let (write_log, _) = under_writes(cluster, |cluster, leader| {
        cluster.nodes[leader].kill();
        old = leader;
        wait_until("another leader", 120, || cluster.writable().is_some());
    });
    let leader = cluster.leader();
    let before = write_log.acked();
    let lost = before.difference(&cluster.stored(leader)).count();
    let started = Instant::now();
    cluster.start(old);
    wait_until("the old leader to stream", 120, || cluster.streaming_from(leader).contains(&old));
    let (back, told, phases) = (started.elapsed(), summary(&write_log), phases(cluster));
    format!(
        "{told}, {lost} of {} acknowledged writes lost, streams again {back:.2?} after its start; {phases}",
        before.len()
    )
}

/// Like [`node_death`], but while clients write as fast as they can, including while the old leader
/// rejoins.
fn node_death_loaded(cluster: &mut Cluster) -> String {
    under_load(cluster, node_death)
}

fn daemon_freeze(cluster: &mut Cluster) -> String {
    let mut frozen = 0;
    let (write_log, _) = under_writes(cluster, |cluster, leader| {
        frozen = leader;
        cluster.nodes[leader].signal(Signal::STOP);
        std::thread::sleep(Duration::from_secs(15));
    });
    cluster.nodes[frozen].signal(Signal::CONT);
    summary(&write_log)
}
