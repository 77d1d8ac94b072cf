//! Stops the demo directory's processes that an earlier demo or a killed daemon left running.
//!
//! Processes are never matched by name alone. A daemon is identified by the configuration file in
//! its arguments, and a postmaster by its working directory.
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use super::plan::Plan;

/// Timeout for a fast shutdown of PostgreSQL, after which an immediate shutdown is requested.
const SERVER_WAIT: Duration = Duration::from_secs(20);
/// Timeout for the graceful shutdown of a daemon.
const DAEMON_WAIT: Duration = Duration::from_secs(60);

/// Returns the daemons that run with one of this plan's configuration files.
pub fn daemons(plan: &Plan) -> Vec<Pid> {
    let configs: Vec<Vec<u8>> = plan
        .names()
        .iter()
        .map(|node| plan.config(node).into_os_string().into_encoded_bytes())
        .collect();
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    pids.filter(|pid| runs_one_of(*pid, &configs)).filter_map(Pid::from_raw).collect()
}

fn runs_one_of(pid: i32, configs: &[Vec<u8>]) -> bool {
    let arguments = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let args: Vec<&[u8]> = arguments.split(|byte| *byte == 0).collect();
    args.windows(2).any(|pair| pair[0] == b"run" && configs.iter().any(|c| c == pair[1]))
}

/// Gracefully stops the daemons of an earlier demo. Returns a message if there were any.
pub fn stop_daemons(plan: &Plan) -> Option<String> {
    let found = daemons(plan);
    if found.is_empty() {
        return None;
    }
    signal_and_wait(&found, Signal::TERM, DAEMON_WAIT);
    Some(format!("Stopped {} daemon(s) left running by an earlier demo.", found.len()))
}

/// Returns the postmaster of this data directory if it is running.
pub fn postmaster(data: &Path) -> Option<Pid> {
    let text = fs::read_to_string(data.join("postmaster.pid")).ok()?;
    let pid: i32 = text.lines().next()?.trim().parse().ok()?;
    let cwd = fs::read_link(format!("/proc/{pid}/cwd")).ok()?;
    (cwd == data.canonicalize().ok()?).then(|| Pid::from_raw(pid)).flatten()
}

/// Stops every PostgreSQL server whose daemon has exited. Returns a message for each server.
pub fn stop_servers(plan: &Plan) -> Vec<String> {
    let names = plan.names();
    let alive = names.iter().filter_map(|node| Some((node, postmaster(&plan.data(node))?)));
    let (nodes, pids): (Vec<&String>, Vec<Pid>) = alive.unzip();
    signal_and_wait(&pids, Signal::INT, SERVER_WAIT);
    signal_and_wait(&pids, Signal::QUIT, SERVER_WAIT);
    nodes
        .iter()
        .map(|node| format!("Stopped the PostgreSQL server left running by the daemon of {node}."))
        .collect()
}

/// Signals all the processes and waits until they have exited or the timeout expires.
fn signal_and_wait(pids: &[Pid], signal: Signal, wait: Duration) {
    for pid in pids {
        let _ = kill_process(*pid, signal);
    }
    let started = Instant::now();
    while pids.iter().any(|pid| is_alive(*pid)) && started.elapsed() < wait {
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Returns true if the process is running. A zombie is treated as dead, because the init process of
/// some containers never reaps it.
fn is_alive(pid: Pid) -> bool {
    let stat = fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero()));
    stat.is_ok_and(|text| {
        let state = text.rsplit(')').next().and_then(|rest| rest.trim_start().chars().next());
        !matches!(state, Some('Z' | 'X') | None)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn foreign_pid_in_pid_file_is_not_a_postmaster() {
        let data = tempfile::tempdir().expect("a temporary directory");
        let file = data.path().join("postmaster.pid");
        fs::write(&file, format!("{}\n", std::process::id())).expect("the PID file is writable");
        assert_eq!(postmaster(data.path()), None);

        let mut child =
            Command::new("sleep").arg("60").current_dir(data.path()).spawn().expect("sleep runs");
        fs::write(&file, format!("{}\n", child.id())).expect("the PID file is writable");
        let found = postmaster(data.path());
        child.kill().expect("kill succeeds");
        child.wait().expect("the child exits");
        assert_eq!(found, Pid::from_raw(child.id() as i32));
        assert_eq!(postmaster(data.path()), None);
    }
}
