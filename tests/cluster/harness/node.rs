//! One node of a test cluster: its files, its processes, and helpers to query it.
use std::fs;
use std::path::PathBuf;
use std::process::Child;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use super::cluster::wait_until;
use super::sql::Sql;
use super::{http, process};

/// Timeout of a query that a healthy node answers immediately. It allows for a busy machine.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a repeated query that is also sent to frozen nodes.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The host and ports of a node.
#[derive(Clone, Debug)]
pub struct Address {
    pub host: String,
    pub postgresql: u16,
    pub rest: u16,
    pub raft: u16,
}

pub struct Node {
    pub name: String,
    pub at: Address,
    pub dir: PathBuf,
    /// Arguments that precede the daemon's command line, used to enter a network namespace.
    pub prefix: Vec<String>,
    pub program: PathBuf,
    pub is_witness: bool,
    /// The daemon process, from its start until its exit has been observed.
    pub child: Option<Child>,
}

impl Node {
    /// Returns the path of the binary under test.
    pub fn program() -> PathBuf {
        PathBuf::from(env!("CARGO_BIN_EXE_surus"))
    }

    pub fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    pub fn state(&self) -> PathBuf {
        self.dir.join("raft")
    }

    pub fn config(&self) -> PathBuf {
        self.dir.join("surus.yml")
    }

    pub fn log(&self) -> PathBuf {
        self.dir.join("surus.log")
    }

    pub fn log_text(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.log()).unwrap_or_default()).into_owned()
    }

    /// Returns how often `text` appears in this node's log file, across all daemon runs.
    pub fn log_count(&self, text: &str) -> usize {
        self.log_text().matches(text).count()
    }

    pub fn print_log(&self) {
        let text = self.log_text();
        let lines: Vec<&str> = text.lines().collect();
        eprintln!("--- {} ({} lines)", self.name, lines.len());
        lines.iter().skip(lines.len().saturating_sub(60)).for_each(|line| eprintln!("{line}"));
    }

    pub fn rest(&self) -> String {
        format!("{}:{}", self.at.host, self.at.rest)
    }

    pub fn dump(&self) -> Option<Value> {
        http::get_json(&self.rest(), "/dump")
    }

    pub fn column(&self, statement: &str) -> Option<Vec<Option<String>>> {
        Sql::connect(&self.at.host, self.at.postgresql, QUERY_TIMEOUT).ok()?.column(statement).ok()
    }

    pub fn sql(&self, statement: &str) -> Option<String> {
        self.column(statement)?.into_iter().next().flatten()
    }

    /// Like [`Node::sql`], for a restored server in recovery, which has only a private socket.
    pub fn private_sql(&self, statement: &str) -> Option<String> {
        let session =
            Sql::connect(self.data().to_str()?, self.at.postgresql, QUERY_TIMEOUT).ok()?;
        session.value(statement).ok()?
    }

    /// Returns true if PostgreSQL reports within `PROBE_TIMEOUT` that it is not in recovery.
    pub fn accepts_writes(&self) -> bool {
        let session = Sql::connect(&self.at.host, self.at.postgresql, PROBE_TIMEOUT);
        let in_recovery = session.and_then(|session| session.value("SELECT pg_is_in_recovery()"));
        in_recovery.is_ok_and(|in_recovery| in_recovery.as_deref() == Some("f"))
    }

    pub fn postmaster(&self) -> Option<i32> {
        process::postmaster(&self.data())
    }

    /// Stops the WAL receiver with SIGSTOP, and returns its PID.
    pub fn freeze_wal_receiver(&self) -> i32 {
        let pid = self.sql("SELECT pid FROM pg_stat_wal_receiver").and_then(|pid| pid.parse().ok());
        let pid = pid.expect("a WAL receiver");
        process::signal(pid, Signal::STOP);
        wait_until("the WAL receiver to stop", 30, || process::is_stopped(pid));
        pid
    }

    pub fn is_running(&mut self) -> bool {
        match &mut self.child {
            Some(child) => {
                child.try_wait().expect("the daemon is a child of this process").is_none()
            }
            None => false,
        }
    }

    /// Returns true if the node has PostgreSQL, and its daemon was started and not stopped.
    pub fn is_active_server(&self) -> bool {
        self.child.is_some() && !self.is_witness
    }

    pub fn daemon(&self) -> i32 {
        self.child.as_ref().expect("the daemon was started").id() as i32
    }

    pub fn signal(&self, signal: Signal) {
        process::signal(self.daemon(), signal);
    }

    /// Kills only the daemon. PostgreSQL and the guard keep running.
    pub fn kill_daemon(&mut self) {
        self.signal(Signal::KILL);
        self.reap();
    }

    /// Kills all processes of this node, as a power failure would.
    pub fn kill(&mut self) {
        process::kill_all(&self.dir);
        self.reap();
    }

    pub fn wipe_data(&self) {
        for entry in fs::read_dir(self.data()).expect("read the data directory").flatten() {
            let path = entry.path();
            let removed =
                if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
            removed.expect("no process is using the data directory");
        }
    }

    pub fn reap(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.wait().ok();
        }
    }

    /// Sends SIGTERM to the daemon, waits for it to exit, and returns its exit code.
    #[track_caller]
    pub fn stop(&mut self, seconds: u64) -> Option<i32> {
        self.signal(Signal::TERM);
        self.wait_exit(seconds)
    }

    #[track_caller]
    pub fn wait_exit(&mut self, seconds: u64) -> Option<i32> {
        wait_until(&format!("{}'s daemon to exit", self.name), seconds, || !self.is_running());
        self.child.take().and_then(|mut child| child.wait().ok()).and_then(|status| status.code())
    }
}
