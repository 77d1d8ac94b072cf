//! Measures a node's memory and disk use over many configuration changes and switchovers,
//! and after a dump.
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::time::Instant;

use serde_json::json;

use super::cluster::{Cluster, wait_until};
use super::memory::Memory;
use super::{Arguments, cost, http, plan};

/// Number of measurements after the first.
const STEPS: usize = 10;
/// Number of concurrent configuration changes.
const CLIENTS: usize = 8;

#[derive(clap::Args)]
#[group(skip)]
pub struct Options {
    /// Number of configuration changes in the growth scenario
    #[arg(long, default_value_t = 20_000)]
    changes: usize,
    /// Number of switchovers in the growth scenario
    #[arg(long, default_value_t = 1_000)]
    switchovers: usize,
}

pub fn run(arguments: &Arguments) {
    let Options { changes, switchovers } = arguments.growth;
    let Some(mut cluster) = plan(arguments) else { return };
    // Every promotion copies a WAL segment, and every checkpoint scans the shared buffers.
    let small = json!({
        "bootstrap": {"initdb": ["data-checksums", "no-sync", {"wal-segsize": "1"}]},
        "postgresql": {"parameters": {"shared_buffers": "2MB", "fsync": "off"}},
    });
    for k in cluster.numbers() {
        cluster.edit(k, &small);
        cluster.start(k);
    }
    let (mut leader, started) = (cluster.wait_settled(120), Instant::now());
    println!(
        "| Changes | Switchovers | Time (s) | Private memory (MiB) | Raft log (MiB) \
         | Journal (MiB) | PostgreSQL's log (MiB) | All of raft.data_dir (MiB) |\n\
         |---|---|---|---|---|---|---|---|"
    );
    println!("| 0 | 0 | 0 | {} |", usage(&cluster));
    for step in 1..=STEPS {
        let share = |total: usize| total * (step - 1) / STEPS..total * step / STEPS;
        change_configuration(&cluster, share(changes));
        leader = share(switchovers).fold(leader, |leader, _| switch_over(&cluster, leader));
        cluster.wait_settled(120);
        let (changes, switchovers) = (share(changes).end, share(switchovers).end);
        let seconds = started.elapsed().as_secs();
        println!("| {changes} | {switchovers} | {seconds} | {} |", usage(&cluster));
    }
    let mut dump_bytes = 0;
    for node in &cluster.nodes {
        let (status, dump) = http::get(&node.rest(), "/dump?history").expect("a response");
        assert_eq!(status, 200, "{dump}");
        dump_bytes += dump.len() as u64;
    }
    let (size, private) = (mib(dump_bytes), private_mib(&cluster));
    println!("\nAfter a dump of all nodes ({size:.1} MiB), private memory is {private:.1} MiB.");
}

/// Changes a parameter of PostgreSQL once for each of the `numbers`, through all nodes.
fn change_configuration(cluster: &Cluster, numbers: Range<usize>) {
    std::thread::scope(|scope| {
        for client in 0..CLIENTS {
            let rest = cluster.nodes[client % cluster.nodes.len()].rest();
            let numbers = numbers.clone().skip(client).step_by(CLIENTS);
            scope.spawn(move || {
                for number in numbers {
                    let parameters = json!({"work_mem": format!("{}kB", 1024 + number)});
                    let patch = json!({"postgresql": {"parameters": parameters}}).to_string();
                    let is_done =
                        || matches!(http::patch(&rest, "/config", &patch), Some((200, _)));
                    wait_until("a configuration change", 60, is_done);
                }
            });
        }
    });
}

/// Switches over to the next node and returns it. That node was a replica during the previous
/// switchover, so there is no need to wait for the previous primary to restart.
fn switch_over(cluster: &Cluster, leader: usize) -> usize {
    let next = (leader + 1) % cluster.nodes.len();
    let (from, to) = (&cluster.nodes[leader], &cluster.nodes[next]);
    let body = json!({"leader": from.name, "candidate": to.name}).to_string();
    // The request is refused until the candidate streams from the current primary.
    wait_until("a switchover", 120, || {
        matches!(http::post(&from.rest(), "/switchover", &body), Some((200, _)))
            || to.accepts_writes()
    });
    next
}

/// Returns the table cells, each with the highest value of all nodes.
fn usage(cluster: &Cluster) -> String {
    let of = |k: usize| {
        let state = cluster.nodes[k].state();
        let bytes = |name: &str| file_bytes(&state.join(name));
        let server_log = bytes("postgresql/postgresql.log") + bytes("postgresql/postgresql.log.1");
        [bytes("log"), bytes("journal"), server_log, file_bytes(&state)]
    };
    let nodes: Vec<[u64; 4]> = cluster.numbers().into_iter().map(of).collect();
    let highest = |column: usize| nodes.iter().map(|node| node[column]).max().unwrap_or(0);
    let files = [0, 1, 2, 3].map(|column| format!("{:.1}", mib(highest(column))));
    format!("{:.1} | {}", private_mib(cluster), files.join(" | "))
}

/// Returns the highest private memory of all nodes.
fn private_mib(cluster: &Cluster) -> f64 {
    cost::memory(cluster).iter().map(Memory::private_mib).fold(0.0, f64::max)
}

fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

/// Returns the size of a file or of all files in a directory, or 0 if it does not exist.
fn file_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| file_bytes(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}
