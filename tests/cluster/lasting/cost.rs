//! Counts what a cluster has used, from its logs and files.
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Instant;

use super::lab::Lab;

/// The messages of `log_connections`, of which each connection has the first one.
const LOGIN_MESSAGES: [&str; 4] =
    ["connection received", "connection authenticated", "connection authorized", "disconnection"];

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cost {
    /// The runs of PostgreSQL's programs and of the operator's scripts.
    pub programs: usize,
    pub logins: usize,
    /// The runs of `archive_command` and `restore_command`, including PostgreSQL's own.
    pub archive_requests: usize,
    pub daemon_lines: usize,
    pub server_lines: usize,
    /// The files and directories outside the data directories. A copy of the data counts once.
    pub files: usize,
    pub data_files: usize,
    pub raft_entries: usize,
}

impl Cost {
    fn counts(&mut self) -> [(&'static str, &mut usize); 8] {
        [
            ("programs", &mut self.programs),
            ("logins", &mut self.logins),
            ("archive_requests", &mut self.archive_requests),
            ("daemon_lines", &mut self.daemon_lines),
            ("server_lines", &mut self.server_lines),
            ("files", &mut self.files),
            ("data_files", &mut self.data_files),
            ("raft_entries", &mut self.raft_entries),
        ]
    }

    /// Describes each count that exceeds its limit.
    pub(super) fn above(mut self, limits: &Cost) -> Vec<String> {
        let (mut limits, mut excess) = (*limits, Vec::new());
        for ((name, count), (_, limit)) in self.counts().into_iter().zip(limits.counts()) {
            if count > limit {
                excess.push(format!("{count} {name} in a minute, but the limit is {limit}"));
            }
        }
        excess
    }
}

/// What a cluster has used since its creation.
pub(super) struct Totals {
    at: Instant,
    cost: Cost,
    /// The number of runs of each program and script.
    runs: BTreeMap<String, usize>,
}

impl Totals {
    pub(super) fn of(lab: &Lab) -> Totals {
        let logins = lab.source_connections.load(Ordering::Relaxed);
        let (mut cost, mut runs) = (Cost { logins, ..Cost::default() }, BTreeMap::new());
        for name in lab.runs() {
            match name.as_str() {
                "archive" | "restore" => cost.archive_requests += 1,
                _ => cost.programs += 1,
            }
            *runs.entry(name).or_default() += 1;
        }
        for node in &lab.cluster().nodes {
            let log = fs::read(node.state().join("postgresql/postgresql.log")).unwrap_or_default();
            let log = String::from_utf8_lossy(&log);
            let is_login = |line: &&str| LOGIN_MESSAGES.iter().any(|it| line.contains(it));
            cost.logins += log.matches(LOGIN_MESSAGES[0]).count();
            cost.server_lines += log.lines().filter(|line| !is_login(line)).count();
            cost.daemon_lines += node.log_text().lines().count();
            cost.files += count_files(&node.dir);
            cost.data_files += count_files(&node.data());
            if node.is_active_server() {
                let dump = node.dump().expect("the daemon responds");
                let last = dump["raft"]["last_index"].as_u64().expect("an index");
                cost.raft_entries = cost.raft_entries.max(last as usize);
            }
        }
        Totals { at: Instant::now(), cost, runs }
    }

    /// Returns and prints the increase. It is scaled down if the machine has prolonged the minute.
    pub(super) fn per_minute_since(mut self, before: &Totals) -> Cost {
        let seconds = (self.at - before.at).as_secs() as usize;
        let mut earlier = before.cost;
        for ((_, count), (_, earlier)) in self.cost.counts().into_iter().zip(earlier.counts()) {
            *count = (count.saturating_sub(*earlier) * 60).div_ceil(seconds);
        }
        for (name, count) in &mut self.runs {
            *count -= before.runs.get(name).unwrap_or(&0);
        }
        self.runs.retain(|_, count| *count > 0);
        eprintln!("{:?}, runs: {:?}", self.cost, self.runs);
        self.cost
    }
}

/// Counts the entries below `dir`, without the contents of the data directories below it.
fn count_files(dir: &Path) -> usize {
    let mut count = 0;
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        let is_data = entry.file_name() == "data" || path.join("global").exists();
        count += 1 + if is_data { 0 } else { count_files(&path) };
    }
    count
}
