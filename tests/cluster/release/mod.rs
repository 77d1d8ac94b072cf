//! Checks that programs, files and clusters that were made for an earlier release work with this
//! version.
//!
//! The tests in `previous` need that release, which `scripts/test part upgrade-VERSION` builds. The
//! test in `interface` uses the recorded responses in `tests/golden/` instead.
mod fields;
mod interface;
mod previous;

use std::path::Path;
use std::process::{Command, Stdio};

use crate::harness::cluster::{Cluster, wait_until};

/// The result of a command.
#[derive(Debug)]
struct Ended {
    code: Option<i32>,
    stdout: String,
    stderr: String,
}

impl Ended {
    /// Returns the lines of both outputs.
    fn lines(&self) -> impl Iterator<Item = &str> {
        self.stdout.lines().chain(self.stderr.lines())
    }
}

fn run(program: &Path, directory: &Path, args: &[&str]) -> Ended {
    let mut command = Command::new(program);
    command.args(args).current_dir(directory).env_remove("COLUMNS").stdin(Stdio::null());
    let output = command.output().expect("the program starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ended { code: output.status.code(), stdout: text(&output.stdout), stderr: text(&output.stderr) }
}

/// Runs a command of `program` with the configuration file of node `k`.
fn run_on(cluster: &Cluster, k: usize, program: &Path, command: &str, args: &[&str]) -> Ended {
    let config = cluster.nodes[k].config().display().to_string();
    run(program, &cluster.root(), &[&[command, "-c", &config], args].concat())
}

fn start_with_program(cluster: &mut Cluster, program: &Path, nodes: &[usize]) {
    for k in nodes {
        cluster.nodes[*k].program = program.to_owned();
        cluster.start(*k);
    }
}

/// Makes node `to` the leader, with that node's `surus ctl`. A candidate needs a moment to become
/// eligible, so a refused request is repeated.
#[track_caller]
fn switch_to(cluster: &Cluster, to: usize) {
    let args = ["switchover", "e2e", "--candidate", &cluster.nodes[to].name, "--force"];
    wait_until("the switchover", 60, || {
        let is_done = cluster.wait_settled(60) == to;
        if !is_done {
            eprintln!("{}", cluster.ctl(to, &args).1);
        }
        is_done
    });
}
