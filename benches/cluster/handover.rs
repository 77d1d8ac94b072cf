//! Measures the write pause of a planned handover between two sites of three nodes.
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::Instant;

use super::Arguments;
use super::cluster::{Cluster, wait_until};
use super::compare::{self, Program};
use super::harness::sites;
use super::writers::Writers;

/// Prints a table. `peer_dir` contains the programs `patroni`, `patronictl` and `etcd`.
pub fn run(arguments: &Arguments, peer_dir: &Path) {
    let programs = compare::programs(arguments, peer_dir);
    compare::header(arguments, programs.len());
    let pauses = programs.into_iter().map(|program| measure(arguments, program));
    compare::row("Handover to the other site, write pause (s)", pauses);
}

fn measure(arguments: &Arguments, program: Program) -> Vec<f64> {
    let plan =
        || super::plan_at(arguments, sites::loopback_hosts(3)).expect("PostgreSQL is installed");
    let (mut primary, mut standby) = (plan(), plan());
    sites::connect(&mut primary, &mut standby);
    let (side, _) = compare::start_planned(primary, program);
    let (mut primary, loop_wait) = (side.cluster, side.loop_wait);
    compare::configure(&mut standby, program);
    (0..3).for_each(|k| standby.start(k));
    let mut pauses = Vec::new();
    for run in 0..arguments.runs {
        let status = "SELECT status FROM pg_stat_wal_receiver";
        wait_until("the standby cluster to stream", 180, || {
            standby.nodes.iter().all(|node| node.sql(status).as_deref() == Some("streaming"))
        });
        sleep(loop_wait.mul_f64(2.0 + run as f64 / arguments.runs as f64));
        pauses.push(hand_over(&primary, &standby, program));
        std::mem::swap(&mut primary, &mut standby);
    }
    pauses
}

/// Runs both commands as a script would, and returns the write pause in seconds.
fn hand_over(from: &Cluster, to: &Cluster, program: Program) -> f64 {
    let first = from.stored(from.leader()).last().map_or(1, |last| last + 1);
    let writers = Writers::start_at(&[from.addresses(), to.addresses()].concat(), first);
    wait_until("some writes", 20, || writers.acked().len() > 100);
    let output = control(from, program, &sites::demotion(to));
    let token = sites::token(&output).map(|token| format!(" --token {token}")).unwrap_or_default();
    control(to, program, &format!("promote-cluster --force{token}"));
    let after = Instant::now();
    wait_until("writes afterwards", 120, || writers.acked_since(after) > 100);
    let log = writers.stop();
    to.assert_has_rows(to.leader(), &log.acked());
    log.longest_gap().as_secs_f64()
}

/// Runs `surus ctl` or `patronictl`, and returns its output.
fn control(site: &Cluster, program: Program, arguments: &str) -> String {
    let (path, subcommand) = match program {
        Program::Patroni(dir) => (dir.join("patronictl"), None),
        Program::Surus(_) => (site.nodes[0].program.clone(), Some("ctl")),
    };
    let mut command = Command::new(path);
    command.args(subcommand).arg("-c").arg(site.nodes[0].config()).args(arguments.split(' '));
    let output = command.output().expect("the command runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}
