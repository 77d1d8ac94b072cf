//! Clients that write continuously to the current leader.
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::cluster::{Address, Cluster};
use super::sql::{Sql, SqlError};

const CLIENTS: usize = 8;
const LIMIT: Duration = Duration::from_secs(5);
const WRITE: &str = "INSERT INTO load VALUES (repeat('x', 200))";

/// The start time and duration of an acknowledged commit.
type Commit = (Instant, Duration);

/// The running clients.
pub struct Load {
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<Vec<Commit>>>,
}

pub struct Statistics {
    pub per_second: f64,
    pub median: Duration,
    /// The 99th percentile of commit latency.
    pub p99: Duration,
}

impl Load {
    pub fn start(cluster: &Cluster) -> Load {
        let leader = &cluster.nodes[cluster.leader()];
        leader.column("CREATE TABLE IF NOT EXISTS load (filler text)").expect("a leader");
        let stop = Arc::new(AtomicBool::new(false));
        let client = |_| {
            let (nodes, stop) = (cluster.addresses(), stop.clone());
            std::thread::spawn(move || write(&nodes, &stop))
        };
        let clients = (0..CLIENTS).map(client).collect();
        Load { stop, clients }
    }

    /// Stops the clients and returns their statistics, excluding commits during `warm_up`.
    pub fn stop(self, warm_up: Duration) -> Statistics {
        self.stop.store(true, SeqCst);
        let all: Vec<Commit> = self
            .clients
            .into_iter()
            .flat_map(|client| client.join().expect("the client thread finishes"))
            .collect();
        let first =
            all.iter().map(|(at, _)| *at).min().expect("at least one commit succeeded") + warm_up;
        let last =
            all.iter().map(|(at, took)| *at + *took).max().expect("at least one commit succeeded");
        let mut took: Vec<Duration> =
            all.into_iter().filter(|(at, _)| *at >= first).map(|(_, took)| took).collect();
        took.sort();
        let percentile = |percent: usize| took[(took.len() * percent / 100).min(took.len() - 1)];
        Statistics {
            per_second: took.len() as f64 / (last - first).as_secs_f64(),
            median: percentile(50),
            p99: percentile(99),
        }
    }
}

impl fmt::Display for Statistics {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let Statistics { per_second, median, p99 } = self;
        write!(f, "{per_second:.0} commits a second, median {median:.1?}, p99 {p99:.1?}")
    }
}

fn write(nodes: &[Address], stop: &AtomicBool) -> Vec<Commit> {
    let (mut commits, mut at, mut connection) = (Vec::new(), 0, None);
    while !stop.load(SeqCst) {
        let started = Instant::now();
        if attempt(&mut connection, &nodes[at]).is_ok() {
            commits.push((started, started.elapsed()));
        } else {
            (connection, at) = (None, (at + 1) % nodes.len());
            std::thread::sleep(Duration::from_millis(20));
        }
    }
    commits
}

fn attempt(to: &mut Option<Sql>, at: &Address) -> Result<(), SqlError> {
    if to.is_none() {
        *to = Some(Sql::connect(&at.host, at.postgresql, LIMIT)?);
    }
    to.as_ref().expect("just connected").value(WRITE).map(|_| ())
}
