//! Runs the daemons as child processes, restarts them when they exit, and stops them together.
//!
//! Each daemon has a separate process group, so that Ctrl-C reaches only the demo, which then shuts
//! the daemons down gracefully. If the demo itself is killed, the kernel sends SIGTERM to each
//! daemon.
use std::fs::{self, File, OpenOptions};
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process, set_parent_process_death_signal};

use super::plan::Plan;

/// Initial delay before a daemon is restarted. It doubles with every early exit.
const RESTART_DELAY_MIN: Duration = Duration::from_secs(1);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(30);
/// Uptime after which a daemon's restart delay is reset to the minimum.
const STABLE_UPTIME: Duration = Duration::from_secs(30);
/// Maximum time for which the leader's daemon stays down. A daemon that returns within `ttl` keeps
/// the lease, so an earlier restart would prevent the failover that the user wants to see.
const FAILOVER_WAIT_MAX: Duration = Duration::from_secs(60);
/// The smallest cluster that has a majority without its leader.
pub(super) const FAILOVER_NODES_MIN: usize = 3;
/// A log file larger than this at startup is rotated to `surus.log.1`.
const LOG_BYTES_MAX: u64 = 16 << 20;

struct Daemon {
    node: String,
    config: PathBuf,
    log: PathBuf,
    child: Option<Child>,
    started: Instant,
    /// Time of the next start. Used only while no child process is running.
    due: Instant,
    consecutive_exits: u32,
    /// Whether this node is the most recent leader of a cluster that can fail over.
    is_leader: bool,
}

/// The state of a daemon as shown in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DaemonView {
    Runs { pid: u32 },
    StartsIn { seconds: u64 },
}

pub struct Fleet {
    program: PathBuf,
    daemons: Vec<Daemon>,
}

impl Fleet {
    /// Creates the fleet for a plan. No daemon is started until the fleet is first supervised.
    pub fn new(plan: &Plan, program: PathBuf) -> Fleet {
        let now = Instant::now();
        let daemon = |node: String| Daemon {
            config: plan.config(&node),
            log: plan.log(&node),
            child: None,
            started: now,
            due: now,
            consecutive_exits: 0,
            is_leader: false,
            node,
        };
        Fleet { program, daemons: plan.names().into_iter().map(daemon).collect() }
    }

    /// Returns the states of all daemons, in the order of the plan's nodes.
    pub fn daemons(&self, now: Instant) -> Vec<DaemonView> {
        let view = |daemon: &Daemon| match &daemon.child {
            Some(child) => DaemonView::Runs { pid: child.id() },
            None => DaemonView::StartsIn {
                seconds: daemon.due.saturating_duration_since(now).as_secs() + 1,
            },
        };
        self.daemons.iter().map(view).collect()
    }

    /// Returns a node whose daemon has exited at least `starts` times in a row.
    pub fn crash_looping_node(&self, starts: u32) -> Option<&str> {
        let found = self.daemons.iter().find(|daemon| daemon.consecutive_exits >= starts);
        found.map(|daemon| daemon.node.as_str())
    }

    /// Records the current leader. If the former leader's daemon is down, it becomes due.
    pub(super) fn set_leader(&mut self, leader: &str, now: Instant) {
        let can_fail_over = self.daemons.len() >= FAILOVER_NODES_MIN;
        for daemon in &mut self.daemons {
            if daemon.is_leader && daemon.node != leader {
                daemon.due = now;
            }
            daemon.is_leader = can_fail_over && daemon.node == leader;
        }
    }

    /// Reaps exited daemons and starts those that are due. Returns the messages to report.
    pub fn supervise(&mut self, now: Instant) -> Vec<String> {
        let program = &self.program;
        let supervise = |daemon: &mut Daemon| match daemon.reap() {
            Some(status) => Some(daemon.schedule_restart(status, now)),
            None if daemon.child.is_none() && daemon.due <= now => daemon.start(program, now),
            None => None,
        };
        self.daemons.iter_mut().filter_map(supervise).collect()
    }

    /// Sends SIGTERM to all daemons to request a graceful shutdown.
    pub fn terminate(&self) {
        for child in self.daemons.iter().filter_map(|daemon| daemon.child.as_ref()) {
            signal(child, Signal::TERM);
        }
    }

    pub fn all_exited(&mut self) -> bool {
        for daemon in &mut self.daemons {
            daemon.reap();
        }
        self.daemons.iter().all(|daemon| daemon.child.is_none())
    }

    /// Kills all remaining daemons. Returns true if there were any.
    pub fn kill(&mut self) -> bool {
        let mut forced = false;
        for daemon in &mut self.daemons {
            if let Some(mut child) = daemon.child.take() {
                forced = true;
                signal(&child, Signal::CONT);
                let _ = child.kill();
                let _ = child.wait();
            }
        }
        forced
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        self.kill();
    }
}

impl Daemon {
    /// Returns the exit status if the child has exited. Each status is returned only once.
    fn reap(&mut self) -> Option<ExitStatus> {
        let status = self.child.as_mut()?.try_wait().ok().flatten()?;
        self.child = None;
        Some(status)
    }

    fn schedule_restart(&mut self, status: ExitStatus, now: Instant) -> String {
        let was_stable = now.duration_since(self.started) >= STABLE_UPTIME;
        self.consecutive_exits = if was_stable { 1 } else { self.consecutive_exits + 1 };
        let (restart_delay, when) = match self.is_leader {
            true => (FAILOVER_WAIT_MAX, "after the failover, at the latest in"),
            false => (self.restart_delay(), "in"),
        };
        self.due = now + restart_delay;
        format!(
            "The daemon of {} {}; restarting it {when} {} s.",
            self.node,
            describe_exit(status, &self.log),
            restart_delay.as_secs()
        )
    }

    fn restart_delay(&self) -> Duration {
        let doublings = self.consecutive_exits.saturating_sub(1).min(10);
        (RESTART_DELAY_MIN * 2_u32.pow(doublings)).min(RESTART_DELAY_MAX)
    }

    /// Starts the daemon. Returns a message if the start failed or was a restart.
    fn start(&mut self, program: &Path, now: Instant) -> Option<String> {
        self.started = now;
        match spawn(program, &self.config, &self.log) {
            Ok(child) => {
                let is_restart = self.consecutive_exits > 0;
                let pid = child.id();
                self.child = Some(child);
                is_restart
                    .then(|| format!("The daemon of {} was restarted (PID {pid}).", self.node))
            }
            Err(error) => {
                self.consecutive_exits += 1;
                self.due = now + self.restart_delay();
                Some(format!("Could not start the daemon of {}: {error}.", self.node))
            }
        }
    }
}

fn signal(child: &Child, signal: Signal) {
    if let Some(pid) = Pid::from_raw(child.id() as i32) {
        let _ = kill_process(pid, signal);
    }
}

fn spawn(program: &Path, config: &Path, log: &Path) -> std::io::Result<Child> {
    let output = open_log(log)?;
    let mut command = Command::new(program);
    command.arg("run").arg(config).stdin(Stdio::null());
    command.stdout(output.try_clone()?).stderr(output).process_group(0);
    // The user's environment settings are meant for other clusters.
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("PATRONI_") || text.starts_with("PG") || text == "NOTIFY_SOCKET" {
            command.env_remove(&name);
        }
    }
    // SAFETY: the closure runs between fork and exec and makes a single system call.
    unsafe {
        command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::TERM))?));
    }
    command.spawn()
}

fn open_log(log: &Path) -> std::io::Result<File> {
    if fs::metadata(log).is_ok_and(|found| found.len() > LOG_BYTES_MAX) {
        fs::rename(log, log.with_extension("log.1"))?;
    }
    OpenOptions::new().append(true).create(true).mode(0o600).open(log)
}

/// Describes a daemon's exit: `was killed (signal 9)`, or the exit code and its last log line.
fn describe_exit(status: ExitStatus, log: &Path) -> String {
    match (status.signal(), status.code()) {
        (Some(signal), _) => format!("was killed (signal {signal})"),
        (None, Some(code)) => match last_line(log) {
            Some(line) => format!("exited with code {code} ({line})"),
            None => format!("exited with code {code}"),
        },
        (None, None) => "ended".into(),
    }
}

/// Returns the last line of a possibly large log file, truncated to fit on the screen.
fn last_line(log: &Path) -> Option<String> {
    let mut file = File::open(log).ok()?;
    let length = file.metadata().ok()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(4096))).ok()?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    let line = text.lines().rev().find(|line| !line.trim().is_empty())?;
    Some(line.chars().take(300).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn daemon(node: &str, now: Instant) -> Daemon {
        Daemon {
            node: node.into(),
            config: "/nowhere".into(),
            log: "/nowhere".into(),
            child: None,
            started: now,
            due: now,
            consecutive_exits: 0,
            is_leader: false,
        }
    }

    #[test]
    fn killed_leader_stays_down_until_another_node_leads() {
        let now = Instant::now();
        let killed = |nodes: &[&str]| {
            let daemons = nodes.iter().map(|node| daemon(node, now)).collect();
            let mut fleet = Fleet { program: PathBuf::new(), daemons };
            fleet.set_leader("n1", now);
            for daemon in &mut fleet.daemons {
                daemon.schedule_restart(ExitStatus::from_raw(9), now);
            }
            fleet
        };
        let delays = |fleet: &Fleet| [0, 1].map(|index| fleet.daemons[index].due - now);
        assert_eq!(delays(&killed(&["n1", "n2"])), [RESTART_DELAY_MIN; 2]);
        let mut fleet = killed(&["n1", "n2", "n3"]);
        // The last response of the killed daemon may still arrive.
        fleet.set_leader("n1", now);
        assert_eq!(delays(&fleet), [FAILOVER_WAIT_MAX, RESTART_DELAY_MIN]);
        fleet.set_leader("n3", now);
        assert_eq!(delays(&fleet), [Duration::ZERO, RESTART_DELAY_MIN]);
    }

    /// Otherwise a daemon that is killed occasionally would be restarted later each time and would
    /// eventually terminate the demo.
    #[test]
    fn long_uptime_resets_restart_delay() {
        let now = Instant::now();
        let mut daemon = daemon("n1", now);
        let mut killed_at = |now: Instant| {
            daemon.schedule_restart(ExitStatus::from_raw(9), now);
            (daemon.consecutive_exits, daemon.due - now)
        };
        assert_eq!(
            [now; 2].map(&mut killed_at),
            [(1, RESTART_DELAY_MIN), (2, RESTART_DELAY_MIN * 2)]
        );
        assert_eq!(killed_at(now + STABLE_UPTIME), (1, RESTART_DELAY_MIN));
    }
}
