//! Measures the traffic between the daemons of an idle cluster, and prints a table of
//! docs/benchmarks.md. PostgreSQL's replication connections are not counted.
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use serde_json::{Map, Value, json};

use super::Arguments;
use super::cluster::{Cluster, Spec, wait_until};

/// The numbers of members and of permanent slots.
const CASES: [(usize, usize); 3] = [(3, 0), (15, 0), (3, 50)];
/// Time for the last membership changes and slot updates after all replicas stream.
const SETTLE: Duration = Duration::from_secs(8);
const MEASURE: Duration = Duration::from_secs(15);
/// Size in bytes of the IPv4 and TCP headers of a segment, with the timestamp option.
const HEADER_BYTES: f64 = 52.0;

pub fn run(arguments: &Arguments) {
    println!("| Members | Slots | With headers (kB/s) | TCP payload (kB/s) | Packets per second |");
    println!("|---|---|---|---|---|");
    for (members, slots) in CASES {
        let cluster = start(arguments, members, slots);
        sleep(SETTLE);
        let (before, started) = (Sent::by(&cluster), Instant::now());
        sleep(MEASURE);
        let (after, seconds) = (Sent::by(&cluster), started.elapsed().as_secs_f64());
        assert_eq!(before.sockets, after.sockets, "a connection was replaced while measuring");
        let packets = (after.segments - before.segments) as f64 / seconds;
        let payload = (after.bytes - before.bytes) as f64 / seconds / 1000.0;
        let total = payload + packets * HEADER_BYTES / 1000.0;
        println!("| {members} | {slots} | {total:.1} | {payload:.1} | {packets:.0} |");
    }
}

/// Starts a cluster with the default timings, and waits until every node has the slots.
fn start(arguments: &Arguments, members: usize, slots: usize) -> Cluster {
    let permanent: Map<String, Value> =
        (0..slots).map(|k| (format!("tool{k}"), json!({"type": "physical"}))).collect();
    // A base backup takes two WAL senders and a temporary slot.
    let parameters = json!({"max_wal_senders": 3 * members + 1,
        "max_replication_slots": 3 * members + slots + 1});
    let dcs = json!({"ttl": null, "loop_wait": null, "retry_timeout": null, "slots": permanent,
        "postgresql": {"parameters": parameters}});
    let spec = Spec { nodes: members, file: json!({"bootstrap": {"dcs": dcs}}), ..Spec::default() };
    let mut cluster = Cluster::plan(spec).expect("PostgreSQL is installed");
    if let Some(program) = &arguments.program {
        cluster.nodes.iter_mut().for_each(|node| node.program.clone_from(program));
    }
    (0..members).for_each(|k| cluster.start(k));
    cluster.wait_settled(600);
    let count = "SELECT count(*) FROM pg_replication_slots WHERE slot_name LIKE 'tool%'";
    wait_until("the permanent slots", 120, || {
        cluster.nodes.iter().all(|node| node.sql(count) == Some(slots.to_string()))
    });
    cluster
}

/// The kernel's counters for both ends of all connections to the Raft ports of a cluster.
struct Sent {
    /// The sorted addresses of the sockets.
    sockets: Vec<String>,
    bytes: u64,
    /// The number of segments, including acknowledgments and keepalive probes.
    segments: u64,
}

impl Sent {
    fn by(cluster: &Cluster) -> Sent {
        let port = |port: u16| format!("sport = :{port} or dport = :{port}");
        let ports: Vec<String> = cluster.nodes.iter().map(|node| port(node.at.raft)).collect();
        let output = Command::new("ss")
            .args(["--tcp", "--info", "--numeric", "--no-header", "state", "established"])
            .arg(format!("( {} )", ports.join(" or ")))
            .output()
            .expect("ss runs; it is in the package iproute2");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let text = String::from_utf8_lossy(&output.stdout);
        let sum = |counter: &str| {
            let values = text.split_whitespace().filter_map(|word| word.strip_prefix(counter));
            values.map(|value| value.parse::<u64>().expect("a number")).sum::<u64>()
        };
        // A socket's line has two queue lengths and two addresses. Its counters are indented.
        let lines = text.lines().filter(|line| !line.starts_with(char::is_whitespace));
        let addresses = |line: &str| line.split_whitespace().skip(2).collect::<Vec<_>>().join(" ");
        let mut sockets: Vec<String> = lines.map(addresses).collect();
        sockets.sort();
        Sent { sockets, bytes: sum("bytes_sent:"), segments: sum("segs_out:") }
    }
}
