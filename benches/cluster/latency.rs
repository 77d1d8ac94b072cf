//! Measures how much a switchover adds to PostgreSQL's own shutdown and promotion, on loopback and
//! between distant nodes.
//!
//! Many kernels lack netem, so the packets between nodes pass through TUN devices and a queue in
//! this process. Unlike a TCP proxy, this also delays connection setup. Clients are not delayed.
use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::process::Command;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use jiff::civil::DateTime;
use serde_json::json;

use super::cluster::{Cluster, Spec};
use super::harness::network::Network;
use super::{Arguments, configuration, http, plan, under_writes, wait_for_arbiter};

const NODES: usize = 3;

#[derive(clap::Args)]
#[group(skip)]
pub struct Options {
    /// Round-trip times between the nodes in the latency scenario, in ms; 0 selects loopback
    #[arg(long, value_delimiter = ',', default_value = "0,90")]
    round_trip_ms: Vec<u32>,
}

pub fn run(arguments: &Arguments) {
    println!(
        "| Round trip (ms) | Write pause (ms) | Shutdown (ms) | Promotion (ms) | Between them (ms) \
         | Between them (round trips) |\n|---|---|---|---|---|---|"
    );
    for &round_trip_ms in &arguments.latency.round_trip_ms {
        let network = (round_trip_ms > 0).then(|| delayed_network(round_trip_ms));
        let planned = match &network {
            Some(network) => plan_in(network, arguments),
            None => plan(arguments),
        };
        let Some(mut cluster) = planned else { return };
        (0..NODES).for_each(|k| cluster.start(k));
        cluster.wait_settled(300);
        cluster.make_table();
        let runs: Vec<_> = (0..arguments.runs).map(|nth| switchover(&mut cluster, nth)).collect();
        let [pause, shutdown, promotion, between] =
            [0, 1, 2, 3].map(|column| runs.iter().map(|run| run[column]).collect::<Vec<f64>>());
        let trips = match round_trip_ms {
            0 => String::from("-"),
            ms => cell(between.iter().map(|time| time / f64::from(ms)).collect(), 1),
        };
        let times = [pause, shutdown, promotion, between].map(|times| cell(times, 0)).join(" | ");
        println!("| {round_trip_ms} | {times} | {trips} |");
    }
}

/// Formats the median and the range.
fn cell(mut values: Vec<f64>, digits: usize) -> String {
    values.sort_by(f64::total_cmp);
    let (low, median, high) = (values[0], values[values.len() / 2], values[values.len() - 1]);
    format!("{median:.digits$} ({low:.digits$}–{high:.digits$})")
}

/// Returns the write pause, the shutdown, the promotion and the time between these two, in ms. The
/// candidate is the arbiter in every other run, because an arbiter needs fewer round trips.
fn switchover(cluster: &mut Cluster, nth: usize) -> [f64; 4] {
    wait_for_arbiter(cluster);
    let old = cluster.wait_settled(120);
    let is_arbiter =
        |k: usize| cluster.nodes[k].dump().is_some_and(|dump| dump["raft"]["role"] == "leader");
    let mut others = cluster.others(old);
    others.sort_by_cached_key(|k| is_arbiter(*k));
    // In synchronous mode, only a synchronous standby is accepted.
    others.rotate_left(nth % 2);
    let mut new = None;
    let (write_log, _) = under_writes(cluster, |cluster, _| {
        let accepts = |k: &usize| {
            let (leader, candidate) = (&cluster.nodes[old], &cluster.nodes[*k]);
            let body = json!({"leader": leader.name, "candidate": candidate.name}).to_string();
            matches!(http::post(&leader.rest(), "/switchover", &body), Some((200, _)))
        };
        new = others.into_iter().find(accepts);
    });
    let [shutdown, promotion, between] = phases(cluster, old, new.expect("a switchover"));
    [write_log.longest_gap().as_secs_f64() * 1000.0, shutdown, promotion, between]
}

/// Returns the shutdown, the promotion and the time between these two in the last switchover, in
/// ms, according to the servers' logs.
pub fn phases(cluster: &Cluster, old: usize, new: usize) -> [f64; 3] {
    let signaled = logged_at(cluster, old, "received fast shutdown request");
    let stopped = logged_at(cluster, old, "database system is shut down");
    let requested = logged_at(cluster, new, "received promote request");
    let promoted = logged_at(cluster, new, "database system is ready to accept connections");
    let ms = |from: DateTime, to: DateTime| to.duration_since(from).as_millis_f64();
    [ms(signaled, stopped), ms(requested, promoted), ms(stopped, requested)]
}

/// Returns the time of the last line in a server's log that ends with `message`.
fn logged_at(cluster: &Cluster, k: usize, message: &str) -> DateTime {
    let path = cluster.nodes[k].state().join("postgresql/postgresql.log");
    let log = fs::read_to_string(path).expect("the server log is readable");
    let line = log.lines().rfind(|line| line.ends_with(message)).expect("the message was logged");
    line[.."2000-01-01 00:00:00.000".len()].parse().expect("the line starts with a timestamp")
}

pub fn plan_in(network: &Network, arguments: &Arguments) -> Option<Cluster> {
    let (ttl_s, file) = (arguments.ttl.unwrap_or_default(), configuration(arguments));
    let mut cluster = network.plan(Spec { ttl_s, file, ..Spec::default() })?;
    if let Some(program) = &arguments.program {
        cluster.nodes.iter_mut().for_each(|node| node.program.clone_from(program));
    }
    Some(cluster)
}

/// Creates the nodes' namespaces, and routes the traffic between them through delaying queues.
fn delayed_network(round_trip_ms: u32) -> Network {
    let network = Network::make(NODES).expect("network namespaces are available");
    let devices: Arc<Vec<File>> = Arc::new((0..NODES).map(|k| add_device(&network, k)).collect());
    let delay = Duration::from_millis(round_trip_ms.into()) / 2;
    for from in 0..NODES {
        let (queue, queued) = mpsc::channel::<(Instant, Vec<u8>)>();
        let (sources, targets) = (devices.clone(), devices.clone());
        // Both threads exit when the namespace and its device are removed.
        std::thread::spawn(move || {
            let mut packet = [0; 2048];
            while let Ok(length) = (&sources[from]).read(&mut packet) {
                queue.send((Instant::now() + delay, packet[..length].to_vec())).ok();
            }
        });
        std::thread::spawn(move || {
            for (due, packet) in queued {
                std::thread::sleep(due.saturating_duration_since(Instant::now()));
                if let Some(mut target) = destination(&packet).and_then(|k| targets.get(k)) {
                    target.write_all(&packet).ok();
                }
            }
        });
    }
    network
}

/// Returns the node to which an IPv4 packet is addressed. Its address ends with its number plus 1.
fn destination(packet: &[u8]) -> Option<usize> {
    let last_octet = packet.get(19).filter(|_| packet[0] >> 4 == 4)?;
    usize::from(*last_octet).checked_sub(1)
}

/// Creates a TUN device in the namespace of node `k` that receives its packets for other nodes.
fn add_device(network: &Network, k: usize) -> File {
    let device = File::options().read(true).write(true).open("/dev/net/tun").expect("TUN exists");
    let namespace = network.namespace(k);
    let name = format!("{namespace}t");
    // SAFETY: zero is valid for every field.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    for (slot, byte) in request.ifr_name.iter_mut().zip(name.bytes()) {
        *slot = byte as libc::c_char;
    }
    request.ifr_ifru.ifru_flags = (libc::IFF_TUN | libc::IFF_NO_PI) as libc::c_short;
    // SAFETY: TUNSETIFF takes a pointer to an `ifreq`, which outlives the call.
    let code = unsafe { libc::ioctl(device.as_raw_fd(), libc::TUNSETIFF, &raw mut request) };
    assert_eq!(code, 0, "could not create {name}: {}", std::io::Error::last_os_error());
    ip(&format!("link set {name} netns {namespace}"));
    ip(&format!("-n {namespace} link set {name} txqueuelen 10000 up"));
    for other in (0..NODES).filter(|other| *other != k) {
        let (own, other) = (network.host(k), network.host(other));
        ip(&format!("-n {namespace} route add {other}/32 dev {name} src {own}"));
    }
    device
}

fn ip(arguments: &str) {
    let status = Command::new("ip").args(arguments.split(' ')).status();
    assert!(status.is_ok_and(|status| status.success()), "ip {arguments} failed");
}
