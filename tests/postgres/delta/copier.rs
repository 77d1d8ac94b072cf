//! Runs the copier as PostgreSQL's OS user, and uses strace to suspend or kill it at exact points.
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use surus_pure::postgres::delta::protocol::{COMMAND, Login, Phase, Progress, Request};

use super::lab::{Node, PASSWORD, USER};
use crate::disk::{run, text};
use crate::harness::{LONG, kill};
use crate::prerequisite::require;

/// A running copier, which is killed on drop.
pub struct Copier {
    child: Child,
    home: PathBuf,
    resumed_stops: usize,
}

#[derive(Debug)]
pub struct Outcome {
    pub status: ExitStatus,
    /// The last report.
    pub progress: Progress,
    pub stderr: String,
}

pub fn has_strace() -> bool {
    require("strace", run("strace", &["--version"])).is_some()
}

/// Returns a request without a baseline.
pub fn request(target: &Node, source: &Node) -> Request {
    Request {
        data_dir: target.data.clone(),
        source: Login {
            host: "127.0.0.1".into(),
            port: source.port,
            user: USER.into(),
            password: Some(PASSWORD.into()),
            ..Login::default()
        },
        tablespace_mapping: vec![(source.tablespace.clone(), target.tablespace.clone())],
        ..Request::default()
    }
}

/// Returns a request with the baseline of the stopped server `target`.
pub fn request_with_baseline(target: &Node, source: &Node) -> Request {
    Request { baseline: Some(target.baseline()), ..request(target, source) }
}

pub fn copy(target: &Node, request: &Request) -> Outcome {
    Copier::spawn(target.command(&binary(target)), target, request).finish()
}

/// Runs a copier whose writes are cut short at this file offset. The next write kills it.
pub fn copy_with_size_limit(target: &Node, request: &Request, bytes: usize) -> Outcome {
    let mut prlimit = target.command(Path::new("prlimit"));
    prlimit.args(["--core=0", &format!("--fsize={bytes}")]).arg(binary(target));
    Copier::spawn(prlimit, target, request).finish()
}

fn binary(target: &Node) -> PathBuf {
    target.home.with_file_name("surus")
}

impl Copier {
    fn spawn(mut command: Command, target: &Node, request: &Request) -> Copier {
        let home = target.home.clone();
        let file = home.join("request");
        target.write(&file, serde_json::to_vec(request).expect("valid JSON"));
        let create = |name| File::create(home.join(name)).expect("create the file");
        command.arg(COMMAND).arg(format!("--request={}", file.display()));
        let child = command.stdout(create("stdout")).stderr(create("stderr")).spawn();
        Copier { child: child.expect("the copier starts"), home, resumed_stops: 0 }
    }

    /// Starts the copier under strace, which applies `action` to the `calls` that access `path`.
    /// SIGKILL prevents the system call, while SIGSTOP takes effect after it.
    pub fn start_traced(
        target: &Node,
        request: &Request,
        calls: &str,
        path: &Path,
        action: &str,
    ) -> Copier {
        let (trace, inject) = (format!("--trace={calls}"), format!("--inject={calls}:{action}"));
        Copier::start_under_strace(target, request, &["-P", text(path), &trace, &inject])
    }

    /// Starts the copier under strace, which writes to the file `trace` in the target's home.
    pub fn start_under_strace(target: &Node, request: &Request, options: &[&str]) -> Copier {
        target.write(&target.home.join("trace"), "");
        let mut strace = target.command(Path::new("strace"));
        // With -D, the copier is the child of this process.
        strace.args(["-D", "-f", "-o", "trace"]).args(options).arg(binary(target));
        Copier::spawn(strace, target, request)
    }

    /// Returns a copier that has started its backup and listed the files, and is now suspended.
    #[track_caller]
    pub fn start_paused(target: &Node, request: &Request) -> Copier {
        let stdout = target.home.join("stdout");
        let mut copier = Copier::start_traced(target, request, "write", &stdout, "signal=STOP");
        copier.run_until(Phase::Copying);
        copier
    }

    /// Lets a copier from [`Copier::start_paused`] run until it reports `phase`.
    #[track_caller]
    pub fn run_until(&mut self, phase: Phase) {
        let started = Instant::now();
        loop {
            if self.count_stops() > self.resumed_stops {
                if self.progress().phase == phase {
                    return;
                }
                self.resumed_stops += 1;
                self.resume();
            }
            let has_exited = self.child.try_wait().expect("wait for the copier").is_some();
            assert!(!has_exited && started.elapsed() < LONG, "{}", self.read("stderr"));
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn count_stops(&self) -> usize {
        let main_thread = format!("{} ", self.child.id());
        let is_stop = |line: &&str| line.starts_with(&main_thread) && line.contains("stopped by");
        self.read("trace").lines().filter(is_stop).count()
    }

    fn resume(&self) {
        kill(self.child.id().cast_signed(), Signal::CONT);
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.home.join(name)).expect("read the file")
    }

    fn progress(&self) -> Progress {
        let stdout = self.read("stdout");
        let mut lines = stdout.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let parse = |line| serde_json::from_str(line).expect("each line is a report");
        lines.next_back().map(parse).unwrap_or_default()
    }

    /// Lets the copier run until it exits.
    pub fn finish(mut self) -> Outcome {
        let started = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().expect("wait for the copier") {
                return Outcome { status, progress: self.progress(), stderr: self.read("stderr") };
            }
            assert!(started.elapsed() < LONG, "the copier hangs: {:?}", self.progress());
            self.resume();
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Copier {
    fn drop(&mut self) {
        self.child.kill().and_then(|()| self.child.wait()).ok();
    }
}

impl Outcome {
    #[track_caller]
    pub fn success(self) -> Progress {
        assert!(self.status.success() && self.progress.phase == Phase::Done, "{self:?}");
        self.progress
    }

    /// Asserts that the copier failed with a message that contains all `phrases`.
    #[track_caller]
    pub fn assert_error(&self, phrases: &[&str]) {
        eprintln!("the copier reported: {}", self.stderr);
        assert!(self.status.code() == Some(1) && self.progress.phase != Phase::Done, "{self:?}");
        assert!(phrases.iter().all(|phrase| self.stderr.contains(phrase)), "expected {phrases:?}");
        assert!(!self.stderr.contains(PASSWORD));
    }
}
