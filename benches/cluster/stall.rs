//! Measures the longest stall that a session on the primary survives, with default timings.
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use super::cluster::Cluster;
use super::compare::{self, Program, Side};
use super::harness::network::Network;
use super::sql::Sql;
use super::{Arguments, latency, process, wait_for_arbiter};

/// The stalls that are tried, in seconds. The first one that ends the session ends the search.
const LADDER_S: [u64; 8] = [2, 4, 6, 8, 10, 15, 30, 60];
/// The time after a stall in which a delayed demotion still counts. Patroni acts once per loop.
const AFTERMATH_LOOPS: u32 = 2;
/// The limit for the first commit after a stall.
const LIMIT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
struct Stall {
    title: &'static str,
    is_of_all: bool,
    is_freeze: bool,
}

const STALLS: [Stall; 4] = [
    Stall { title: "The primary's links fail", is_of_all: false, is_freeze: false },
    Stall { title: "The primary's node freezes", is_of_all: false, is_freeze: true },
    Stall { title: "All links fail", is_of_all: true, is_freeze: false },
    Stall { title: "All nodes freeze", is_of_all: true, is_freeze: true },
];

/// Prints the table of docs/benchmarks.md. `peer_dir` contains the programs `patroni` and `etcd`.
pub fn run(arguments: &Arguments, peer_dir: &Path) {
    let programs = compare::programs(arguments, peer_dir);
    let network = Network::make(3).expect("network namespaces are available");
    let columns = Vec::from_iter(programs.into_iter().map(|it| column(arguments, &network, it)));
    let baseline = if arguments.baseline.is_some() { " Baseline |" } else { "" };
    println!("| Longest tolerated stall | Surus |{baseline} Patroni |");
    println!("{}|", "|---".repeat(columns.len() + 1));
    for (row, stall) in STALLS.iter().enumerate() {
        let cells = Vec::from_iter(columns.iter().map(|column| column[row].as_str()));
        println!("| {} | {} |", stall.title, cells.join(" | "));
    }
}

fn column(arguments: &Arguments, network: &Network, program: Program) -> Vec<String> {
    let cluster = latency::plan_in(network, arguments).expect("PostgreSQL is installed");
    let (side, _) = compare::start_planned(cluster, program);
    STALLS.iter().map(|stall| longest(&side, network, *stall)).collect()
}

/// Returns a table cell with the longest stall that was survived, and the first one that was not.
fn longest(side: &Side, network: &Network, stall: Stall) -> String {
    let mut cell = String::from("none");
    for seconds in LADDER_S {
        let resumed = survives(side, network, stall, Duration::from_secs(seconds));
        eprintln!("{} for {seconds} s: writes resumed after {resumed:.2?}", stall.title);
        let Some(resumed) = resumed else { return format!("{cell}; not {seconds} s") };
        cell = format!("{seconds} s (writes resume after {:.1} s)", resumed.as_secs_f64());
    }
    cell
}

/// Returns the time from the end of the stall to the next commit, or `None` if the session ended or
/// its server is no longer the only primary.
fn survives(side: &Side, network: &Network, stall: Stall, time: Duration) -> Option<Duration> {
    let cluster = &side.cluster;
    let primary = cluster.wait_settled(180);
    if side.is_surus {
        wait_for_arbiter(cluster);
    }
    let at = cluster.address(primary);
    let session = Sql::connect(&at.host, at.postgresql, LIMIT).expect("the primary is running");
    let commit = || session.value("SELECT txid_current()").ok();
    hold(cluster, network, stall, primary, time);
    let ended = Instant::now();
    commit()?;
    let resumed = ended.elapsed();
    sleep(side.loop_wait * AFTERMATH_LOOPS);
    commit()?;
    let is_replaced = cluster.others(primary).iter().any(|k| cluster.nodes[*k].accepts_writes());
    (!is_replaced).then_some(resumed)
}

fn hold(cluster: &Cluster, network: &Network, stall: Stall, primary: usize, time: Duration) {
    let nodes = if stall.is_of_all { cluster.numbers() } else { vec![primary] };
    if stall.is_freeze {
        let dirs = Vec::from_iter(nodes.iter().map(|k| cluster.nodes[*k].dir.as_path()));
        return process::freeze(&dirs, time);
    }
    nodes.iter().for_each(|k| network.isolate(*k));
    sleep(time);
    network.heal();
}
