//! Tests a flood of unauthenticated clients that open connections and never finish a request,
//! concurrently with continuous health checks. The leader must not be lost, and load balancers must
//! get responses throughout, even during a leader change.
use std::collections::VecDeque;
use std::net::SocketAddrV4;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::stopwatch::Stopwatch;

/// Number of connections held open to each node.
const FLOOD_CONNECTIONS: usize = 3_000;
/// File descriptors needed for these connections and everything else that this process opens.
const DESCRIPTORS: u64 = 3 * FLOOD_CONNECTIONS as u64 + 1_000;
const CHECKER_THREADS: usize = 2;
const FLOOD: Duration = Duration::from_secs(10);
/// Limit for the 99th percentile of response time, in addition to the longest machine stall. The
/// target is 50 ms (SEC-43), but here the same busy machine also generates the flood.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
struct Check {
    node: usize,
    answered: Instant,
    took: Duration,
    /// The status code, or `None` if there was no response.
    code: Option<u16>,
}

/// The flood threads and health check threads for all nodes.
struct Load {
    stop_flag: Arc<AtomicBool>,
    /// The peak number of open connections to each node.
    open: Vec<Arc<AtomicUsize>>,
    checks: Arc<Mutex<Vec<Check>>>,
    watch: Stopwatch,
    threads: Vec<JoinHandle<()>>,
}

impl Load {
    fn start(cluster: &Cluster) -> Load {
        let (stop_flag, checks) =
            (Arc::new(AtomicBool::new(false)), Arc::new(Mutex::new(Vec::new())));
        let open: Vec<Arc<AtomicUsize>> =
            cluster.numbers().iter().map(|_| Arc::default()).collect();
        let mut threads = Vec::new();
        for (node, peak) in open.iter().enumerate() {
            let (port, peak, end) = (cluster.address(node).rest, peak.clone(), stop_flag.clone());
            threads.push(std::thread::spawn(move || hold_connections(node, port, &peak, &end)));
            for _ in 0..CHECKER_THREADS {
                let (at, end, checks) =
                    (cluster.nodes[node].rest(), stop_flag.clone(), checks.clone());
                threads.push(std::thread::spawn(move || run_checks(node, &at, &checks, &end)));
            }
        }
        Load { stop_flag, open, checks, watch: Stopwatch::start(), threads }
    }

    fn is_complete(&self) -> bool {
        self.open.iter().all(|peak| peak.load(SeqCst) >= FLOOD_CONNECTIONS)
    }

    /// Returns the status code of the last check of this node.
    fn latest(&self, node: usize) -> Option<u16> {
        let checks = self.checks.lock().expect("the mutex is not poisoned");
        checks.iter().rev().find(|it| it.node == node)?.code
    }

    /// Returns the checks of this node that completed or failed after `since`.
    fn since(&self, node: usize, since: Instant) -> Vec<Check> {
        let checks = self.checks.lock().expect("the mutex is not poisoned");
        checks.iter().filter(|it| it.node == node && it.answered > since).copied().collect()
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.stop_flag.store(true, SeqCst);
        for thread in self.threads.drain(..) {
            thread.join().ok();
        }
    }
}

/// Holds incomplete requests open to one node, all from one address. The node closes most of them
/// immediately and the rest after seconds, so the oldest connections are continually replaced.
fn hold_connections(node: usize, port: u16, peak: &AtomicUsize, stop_flag: &AtomicBool) {
    let mut held = VecDeque::new();
    while !stop_flag.load(SeqCst) {
        match half_open(2 + node as u8, port) {
            Some(socket) => held.push_back(socket),
            None => std::thread::sleep(Duration::from_millis(50)), // the node is down
        }
        peak.fetch_max(held.len(), SeqCst);
        if held.len() == FLOOD_CONNECTIONS {
            held.drain(..FLOOD_CONNECTIONS / 10);
            std::thread::sleep(Duration::from_millis(500));
        }
    }
}

fn half_open(last: u8, port: u16) -> Option<OwnedFd> {
    use rustix::net::{AddressFamily, SendFlags, SocketType, bind, connect, send, socket};
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None).ok()?;
    let at = |last: u8, port| SocketAddrV4::new([127, 0, 0, last].into(), port);
    bind(&socket, &at(last, 0)).ok()?;
    connect(&socket, &at(1, port)).ok()?;
    send(&socket, b"GET /primary HT", SendFlags::NOSIGNAL).ok(); // may already be closed
    Some(socket)
}

/// Runs health checks continuously. Every hundredth opens a new connection, as load balancers do.
fn run_checks(node: usize, at: &str, checks: &Mutex<Vec<Check>>, stop_flag: &AtomicBool) {
    let url = format!("http://{at}/primary");
    while !stop_flag.load(SeqCst) {
        let agent = http::keep_alive_agent();
        for _ in 0..100 {
            let sent = Instant::now();
            let code = http::status_and_body(agent.get(url.as_str()).call()).map(|(code, _)| code);
            let check = Check { node, answered: Instant::now(), took: sent.elapsed(), code };
            checks.lock().expect("the mutex is not poisoned").push(check);
            if code.is_none() {
                std::thread::sleep(Duration::from_millis(50));
                break;
            }
        }
    }
}

/// Raises the descriptor limit, and fails at once if this process cannot hold enough connections.
fn raise_limit() {
    surus_host::os::rlimit::raise_limit();
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    // Only root can raise the hard limit.
    let more = Rlimit { current: Some(DESCRIPTORS), maximum: Some(DESCRIPTORS) };
    assert!(
        limit >= DESCRIPTORS || setrlimit(Resource::Nofile, more).is_ok(),
        "this test opens {DESCRIPTORS} files, but the limit is {limit}; raise the hard limit \
         (`ulimit -Hn`)"
    );
}

/// Asserts that every check returned one of `codes`, and that 99 percent of the checks were fast.
#[track_caller]
fn report(what: &str, checks: &[Check], codes: &[u16], watch: &Stopwatch) {
    let failed = |check: &&Check| check.code.is_none_or(|code| !codes.contains(&code));
    let failed: Vec<&Check> = checks.iter().filter(failed).collect();
    assert!(
        failed.is_empty(),
        "{what}: {} of {} failed: {:?}",
        failed.len(),
        checks.len(),
        failed[0]
    );
    let mut took: Vec<Duration> = checks.iter().map(|check| check.took).collect();
    took.sort();
    let at =
        |percent: usize| *took.get(took.len() * percent / 100).expect("at least one check ran");
    eprintln!("{what}: {} checks, p50 {:?}, p99 {:?}", took.len(), at(50), at(99));
    let stall = watch.longest();
    let message = format!("{what}: the 99th percentile is {:?}", at(99));
    assert!(
        at(99) <= RESPONSE_TIME_MAX + stall,
        "{message}, and the machine stalled for {stall:?}"
    );
}

/// Spec: SEC-43.
#[test]
fn connection_flood_affects_neither_leader_nor_health_checks() {
    // The `ttl` is shorter than the flood, so a leader that cannot renew its lease during the flood
    // is lost.
    let Some(mut cluster) = Cluster::start_all(Spec { ttl_s: 9, ..Spec::default() }) else {
        return;
    };
    let leader = cluster.wait_settled(30);
    let others = cluster.others(leader);
    let epoch = |cluster: &Cluster| Some(cluster.nodes[leader].dump()?["lease"]["epoch"].clone());
    let before = (cluster.timeline(leader), epoch(&cluster).expect("a dump"));

    raise_limit();
    let load = Load::start(&cluster);
    wait_until("all connections to be open", 240, || load.is_complete());
    let started = Instant::now();
    std::thread::sleep(FLOOD);
    let watch = &load.watch;
    report("the leader", &load.since(leader, started), &[200], watch);
    others.iter().for_each(|k| report("a replica", &load.since(*k, started), &[503], watch));
    assert_eq!(cluster.wait_writable(60), leader);
    let after = || Some((cluster.timeline(leader), epoch(&cluster)?));
    wait_until("the same lease as before", 60, || after().is_some_and(|after| after == before));

    let killed = Instant::now();
    cluster.nodes[leader].kill();
    let leads = |k: &usize| load.latest(*k) == Some(200);
    wait_until("the next leader to pass its health check", 60, || others.iter().any(leads));
    eprintln!("balancers find the next leader after {:?}", killed.elapsed());
    std::thread::sleep(Duration::from_secs(2));
    let checks_of = |k: usize| load.since(k, killed);
    others.iter().for_each(|k| report("meanwhile", &checks_of(*k), &[200, 503], watch));
    assert!(others.contains(&cluster.wait_writable(60)));
}
