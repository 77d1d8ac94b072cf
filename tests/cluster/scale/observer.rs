//! Observes from outside what a cluster does during one event: its long steps, its crash recoveries
//! and its warnings.
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::harness::cluster::Cluster;
use crate::harness::http;

/// A run of a step counts as long work from this duration on.
const LONG_S: u64 = 10;

/// What one node did during the event.
#[derive(Debug)]
pub struct Observed {
    /// The name of each run of a step that the REST API showed for [`LONG_S`] or longer.
    pub long_steps: Vec<String>,
    /// PostgreSQL's log line for each start on data that was not shut down cleanly.
    pub unclean_starts: Vec<String>,
    /// The daemon's log lines above the level INFO.
    pub warnings: Vec<String>,
}

/// A log file, and its length in bytes when the event began.
struct Log(PathBuf, usize);

impl Log {
    fn from_now(path: PathBuf) -> Log {
        let length = fs::read(&path).expect("the log exists").len();
        Log(path, length)
    }

    fn lines_where(&self, matches: impl Fn(&str) -> bool) -> Vec<String> {
        let bytes = fs::read(&self.0).expect("the log exists");
        let text = String::from_utf8_lossy(&bytes[self.1..]);
        text.lines().filter(|line| matches(line)).map(String::from).collect()
    }
}

pub struct Observer {
    is_over: Arc<AtomicBool>,
    /// For each node: the thread that polls its steps, the daemon's log and PostgreSQL's log.
    nodes: Vec<(JoinHandle<Vec<String>>, Log, Log)>,
}

impl Observer {
    pub fn start(cluster: &Cluster) -> Observer {
        let is_over = Arc::new(AtomicBool::new(false));
        let nodes = cluster.nodes.iter().map(|node| {
            let (rest, is_over) = (node.rest(), is_over.clone());
            let server_log = Log::from_now(node.state().join("postgresql/postgresql.log"));
            let steps = std::thread::spawn(move || poll_steps(&rest, &is_over));
            (steps, Log::from_now(node.log()), server_log)
        });
        Observer { nodes: nodes.collect(), is_over }
    }

    pub fn finish(self) -> Vec<Observed> {
        self.is_over.store(true, SeqCst);
        let is_unclean = |line: &str| {
            line.contains("database system was interrupted")
                || line.contains("database system shutdown was interrupted")
        };
        let observed = self.nodes.into_iter().map(|(steps, daemon_log, server_log)| Observed {
            long_steps: steps.join().expect("the thread does not panic"),
            unclean_starts: server_log.lines_where(is_unclean),
            warnings: daemon_log.lines_where(|line| !line.contains(" INFO: ")),
        });
        observed.collect()
    }
}

fn poll_steps(rest: &str, is_over: &AtomicBool) -> Vec<String> {
    // The name and the elapsed time of each run. A step that encloses another is shown again later.
    let mut runs: Vec<(String, u64)> = Vec::new();
    while !is_over.load(SeqCst) {
        let body = http::get(rest, "/patroni").unwrap_or_default().1;
        let status: serde_json::Value = serde_json::from_str(&body).unwrap_or_default();
        let step = &status["surus"]["step"];
        if let (Some(name), Some(elapsed_s)) = (step["step"].as_str(), step["elapsed_s"].as_u64()) {
            match runs.iter_mut().rfind(|(known, _)| known == name) {
                Some((_, known_s)) if *known_s <= elapsed_s => *known_s = elapsed_s,
                _ => runs.push((name.into(), elapsed_s)),
            }
        }
        std::thread::sleep(Duration::from_millis(500));
    }
    runs.into_iter().filter(|(_, elapsed_s)| *elapsed_s >= LONG_S).map(|(name, _)| name).collect()
}
