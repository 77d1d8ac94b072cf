//! Black-box test of `surus demo`, with shell scripts in place of the daemon and PostgreSQL.
//!
//! There is only one test, because the signal that stops one demo stops every demo in this process.
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use surus::demo::{DemoArgs, run_with};

use crate::prerequisite::has;

/// A base port far from the ports of the other tests and of a real demo.
const BASE_PORT: u16 = 28740;

struct Fixture {
    /// A world-accessible directory, because PostgreSQL's OS user needs access when the test runs
    /// as root.
    root: tempfile::TempDir,
}

impl Fixture {
    fn create() -> Fixture {
        let root = tempfile::tempdir().expect("a temporary directory");
        fs::set_permissions(root.path(), fs::Permissions::from_mode(0o755)).expect("ours");
        let bin = root.path().join("bin");
        fs::create_dir(&bin).expect("the directory is new");
        for name in surus_host::config::bin_dir::PROGRAMS {
            script(&bin.join(name), "echo 'postgres (PostgreSQL) 15.18'");
        }
        script(
            &root.path().join("surus"),
            "trap 'echo orderly; exit 0' TERM\necho started $$\nwhile :; do sleep 0.05; done",
        );
        Fixture { root }
    }

    fn dir(&self) -> PathBuf {
        self.root.path().join("demo")
    }

    fn args(&self) -> DemoArgs {
        DemoArgs {
            nodes: None,
            dir: Some(self.dir()),
            base_port: None,
            fresh: false,
            bin_dir: Some(self.root.path().join("bin")),
        }
    }

    fn start(&self, args: DemoArgs) -> JoinHandle<Result<i32, String>> {
        let program = self.root.path().join("surus");
        std::thread::spawn(move || run_with(args, program).map_err(|error| format!("{error:#}")))
    }

    /// Returns the PIDs that the node's daemon has had so far.
    fn pids(&self, node: &str) -> Vec<i32> {
        let log = fs::read_to_string(self.dir().join(node).join("surus.log")).unwrap_or_default();
        let pid_texts = log.lines().filter_map(|line| line.strip_prefix("started "));
        pid_texts.filter_map(|pid| pid.parse().ok()).collect()
    }

    fn log_has(&self, node: &str, text: &str) -> bool {
        let log = fs::read_to_string(self.dir().join(node).join("surus.log")).unwrap_or_default();
        log.contains(text)
    }
}

fn script(path: &Path, body: &str) {
    fs::write(path, format!("#!/bin/sh\n{body}\n")).expect("the script is writable");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("ours");
}

fn wait_for(what: &str, mut holds: impl FnMut() -> bool) {
    let started = Instant::now();
    while !holds() {
        assert!(started.elapsed() < Duration::from_secs(90), "waited 90 s for: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn signal(pid: i32, signal: rustix::process::Signal) {
    let pid = rustix::process::Pid::from_raw(pid).expect("a process id is not zero");
    rustix::process::kill_process(pid, signal).expect("the process can be signaled");
}

fn wait_for_exit(running: JoinHandle<Result<i32, String>>) -> Result<i32, String> {
    wait_for("the demo to exit", || running.is_finished());
    running.join().expect("the demo does not panic")
}

fn stop(running: JoinHandle<Result<i32, String>>) {
    signal(std::process::id() as i32, rustix::process::Signal::TERM);
    assert_eq!(wait_for_exit(running), Ok(0));
}

fn can_run_here() -> bool {
    let root = rustix::process::geteuid().is_root();
    let known = std::process::Command::new("id").args(["-u", "postgres"]).output();
    let possible = !root || known.is_ok_and(|output| output.status.success());
    has("postgresql", possible, "running as root requires the OS user postgres")
}

#[test]
fn demo_runs_resumes_and_restarts_fresh() {
    if !can_run_here() {
        return;
    }
    let fixture = Fixture::create();

    check_failed_starts_leave_no_files(&fixture);

    let running = fixture.start(DemoArgs { base_port: Some(BASE_PORT), ..fixture.args() });
    wait_for("three daemons", || ["n1", "n2", "n3"].iter().all(|n| fixture.pids(n).len() == 1));
    let second = wait_for_exit(fixture.start(fixture.args())).expect_err("one demo per directory");
    assert!(second.contains("another `surus demo` is running in"), "{second}");

    signal(fixture.pids("n2")[0], rustix::process::Signal::KILL);
    wait_for("n2's second daemon", || fixture.pids("n2").len() == 2);
    stop(running);
    assert!(["n1", "n2", "n3"].iter().all(|node| fixture.log_has(node, "orderly")));

    check_resume(&fixture);
    check_fresh_start(&fixture);
}

fn check_failed_starts_leave_no_files(fixture: &Fixture) {
    let _taken =
        std::net::TcpListener::bind(("127.0.0.1", BASE_PORT + 11)).expect("the port is free");
    let args = DemoArgs { base_port: Some(BASE_PORT), ..fixture.args() };
    let refused = wait_for_exit(fixture.start(args)).expect_err("a port is in use");
    assert!(refused.contains(&format!("{} (REST of n2)", BASE_PORT + 11)), "{refused}");
    let args = DemoArgs { bin_dir: Some(fixture.root.path().join("none")), ..fixture.args() };
    assert!(wait_for_exit(fixture.start(args)).is_err());
    assert!(!fixture.dir().exists());

    let foreign = fixture.root.path().join("bin");
    let args = DemoArgs { dir: Some(foreign.clone()), fresh: true, ..fixture.args() };
    let refused =
        wait_for_exit(fixture.start(args)).expect_err("the directory does not belong to a demo");
    assert!(refused.contains("is not a demo directory"), "{refused}");
    assert!(foreign.join("initdb").exists());
}

/// Checks that a resumed demo keeps its ports, passwords and files. Nodes can only be added.
fn check_resume(fixture: &Fixture) {
    let config =
        || fs::read_to_string(fixture.dir().join("n1/surus.yml")).expect("the file exists");
    let before = config();
    let fewer = wait_for_exit(fixture.start(DemoArgs { nodes: Some(2), ..fixture.args() }));
    assert!(fewer.is_err_and(|why| why.contains("use --fresh to start over")));
    let mut orphan = std::process::Command::new(fixture.root.path().join("surus"))
        .arg("run")
        .arg(fixture.dir().join("n1/surus.yml"))
        .stdout(std::process::Stdio::null())
        .spawn()
        .expect("the script runs");
    let running = fixture.start(DemoArgs { nodes: Some(4), ..fixture.args() });
    wait_for("the daemon of an earlier demo to exit", || {
        orphan.try_wait().expect("the child can be polled").is_some()
    });
    wait_for("a fourth daemon", || fixture.pids("n4").len() == 1 && fixture.pids("n1").len() == 2);
    stop(running);
    assert_eq!(config(), before);
}

fn check_fresh_start(fixture: &Fixture) {
    let own = fixture.dir().join("notes.txt");
    fs::write(&own, "mine").expect("the file is writable");
    let args = DemoArgs { base_port: Some(BASE_PORT + 50), fresh: true, ..fixture.args() };
    let running = fixture.start(args);
    wait_for("three new daemons", || fixture.pids("n3").len() == 1);
    stop(running);
    assert!(!fixture.dir().join("n4").exists());
    assert!(own.exists(), "only files created by the demo may be removed");
}
