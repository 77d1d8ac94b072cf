//! Tests Surus as PID 1 of a container, in a PID namespace.
use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::ports::free_ports;
use crate::prerequisite::{has, require};

/// Timeout for steps that take milliseconds on an idle machine.
const LIMIT: Duration = Duration::from_secs(90);

fn children(pid: u32) -> Vec<u32> {
    let text = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
    text.split_whitespace().filter_map(|pid| pid.parse().ok()).collect()
}

fn is_zombie(pid: u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(_, after)| after.starts_with('Z'))
}

/// Waits until exactly `count` children of the process are zombies.
fn has_zombies(pid: u32, count: usize) -> bool {
    let started = Instant::now();
    let zombies = || children(pid).into_iter().filter(|pid| is_zombie(*pid)).count();
    while zombies() != count && started.elapsed() < LIMIT {
        std::thread::sleep(Duration::from_millis(10));
    }
    zombies() == count
}

/// Waits for the process to have a child and returns the child's PID.
fn child(pid: u32) -> Option<u32> {
    let started = Instant::now();
    while started.elapsed() < LIMIT {
        if let Some(child) = children(pid).first() {
            return Some(*child);
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    None
}

fn wait_for_exit(mut container: Child) -> Option<i32> {
    let started = Instant::now();
    while started.elapsed() < LIMIT {
        if let Some(status) = container.try_wait().expect("the child can be polled") {
            return status.code();
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    container.kill().expect("killed");
    None
}

/// If zombies fill the process table, the server can no longer fork.
#[test]
fn pid_1_reaps_zombies_and_forwards_signals() {
    let probe = Command::new("unshare").args(["--pid", "--fork", "true"]).output();
    if !has("namespaces", probe.is_ok_and(|it| it.status.success()), "unshare --pid failed") {
        return;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("surus.yml");
    let [rest, raft] = free_ports(2)[..] else { panic!("two ports") };
    let raft_dir = dir.path().join("raft");
    let text = format!(
        "scope: s\nname: w\nrestapi: {{listen: '127.0.0.1:{rest}'}}\nraft: {{data_dir: {}, self_addr: \
         '127.0.0.1:{raft}'}}\n",
        raft_dir.display()
    );
    fs::write(&file, text).expect("written");
    let mut command = Command::new("unshare");
    command.args(["--pid", "--fork", "--kill-child", env!("CARGO_BIN_EXE_surus"), "run"]);
    let container = command.arg(&file).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    let container = container.expect("unshare runs");
    let first = child(container.id()).expect("unshare starts a process");
    // PID 1 starts holding signals for its child before the child starts.
    assert!(child(first).is_some(), "no daemon was started");
    let send_signal = |pid: u32, signal| {
        let pid = rustix::process::Pid::from_raw(pid as i32).expect("a pid");
        rustix::process::kill_process(pid, signal).expect("told");
    };
    // Children that exit while PID 1 is stopped produce only one SIGCHLD in total.
    send_signal(first, Signal::STOP);
    let orphans = "sleep 0.1 & sleep 0.1 & sleep 0.1 & exit";
    let orphans = ["--target", &first.to_string(), "--pid", "sh", "-c", orphans];
    assert!(Command::new("nsenter").args(orphans).status().expect("nsenter runs").success());
    assert!(has_zombies(first, 3), "the orphans have exited");
    // `unshare` may be stopped too.
    for pid in [first, container.id()] {
        send_signal(pid, Signal::CONT);
    }
    assert!(has_zombies(first, 0), "the zombies were not reaped");
    send_signal(first, Signal::TERM);
    assert_eq!(wait_for_exit(container), Some(0));
}

/// Inside the namespace, process groups from outside it have the ID 0.
#[test]
fn orphans_are_killed_inside_pid_namespace() {
    let test = "program::leftovers_of_an_earlier_life_are_killed_with_their_group";
    let mut inside = Command::new("unshare");
    inside.args(["--pid", "--fork", "--kill-child", "--mount-proc"]);
    inside
        .arg(std::env::current_exe().expect("the test binary has a path"))
        .args(["--exact", test]);
    let output = inside.output().expect("unshare is installed");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let result = Some(stdout).filter(|stdout| !stdout.is_empty());
    let result = result.ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned());
    let Some(stdout) = require("namespaces", result) else { return };
    assert!(stdout.contains("1 passed"), "{stdout}");
}
