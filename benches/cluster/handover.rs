//! Measures the write pause of a planned handover between two sites of three nodes.
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Instant;

use surus_pure::cluster::standby_cluster::handover::Token;

use super::cluster::{Cluster, wait_until};
use super::compare::{self, Program};
use super::harness::sites;
use super::writers::Writers;
use super::{Arguments, table};

/// Prints a table. `peer_dir` contains the programs `patroni`, `patronictl` and `etcd`.
pub fn run(arguments: &Arguments, peer_dir: &Path) {
    let programs = compare::programs(arguments, peer_dir);
    table::header(arguments);
    let pauses = programs.into_iter().map(|program| measure(arguments, program).into());
    let (in_turn, overlapping): (Vec<_>, Vec<_>) = pauses.unzip::<Vec<f64>, Vec<f64>, _, _>();
    table::row("Promotion after `demote-cluster` has returned, write pause (s)", in_turn);
    table::row("Promotion as soon as the token is shown, write pause (s)", overlapping);
}

fn measure(arguments: &Arguments, program: Program) -> [Vec<f64>; 2] {
    let plan =
        || super::plan_at(arguments, sites::loopback_hosts(3)).expect("PostgreSQL is installed");
    let (mut primary, mut standby) = (plan(), plan());
    sites::connect(&mut primary, &mut standby);
    let (side, _) = compare::start_planned(primary, program);
    let (mut primary, loop_wait) = (side.cluster, side.loop_wait);
    compare::configure(&mut standby, program);
    (0..3).for_each(|k| standby.start(k));
    let mut pauses = [Vec::new(), Vec::new()];
    // Patroni has no token, so its runs count for both rows.
    let rows = if side.is_surus { 2 } else { 1 };
    for (row, run) in (0..rows).flat_map(|row| (0..arguments.runs).map(move |run| (row, run))) {
        let status = "SELECT status FROM pg_stat_wal_receiver";
        wait_until("the standby cluster to stream", 180, || {
            standby.nodes.iter().all(|node| node.sql(status).as_deref() == Some("streaming"))
        });
        sleep(loop_wait.mul_f64(2.0 + run as f64 / arguments.runs as f64));
        pauses[row].push(hand_over(&primary, &standby, program, row == 1));
        std::mem::swap(&mut primary, &mut standby);
    }
    [pauses[0].clone(), pauses[rows - 1].clone()]
}

/// Runs both commands as a script would, and returns the write pause in seconds.
fn hand_over(from: &Cluster, to: &Cluster, program: Program, overlaps: bool) -> f64 {
    let first = from.stored(from.leader()).last().map_or(1, |last| last + 1);
    let writers = Writers::start_at(&[from.addresses(), to.addresses()].concat(), first);
    wait_until("some writes", 20, || writers.acked().len() > 100);
    let mut demotion = control(from, program, &sites::demotion(to));
    let output = BufReader::new(demotion.stdout.take().expect("a pipe"));
    let token_in = |line: String| line.split(' ').find_map(|word| word.parse::<Token>().ok());
    let mut tokens = output.lines().map_while(Result::ok).filter_map(token_in);
    let token = if overlaps { tokens.next() } else { tokens.by_ref().last() };
    let token = token.map(|token| format!(" --token {token}")).unwrap_or_default();
    let promotion = control(to, program, &format!("promote-cluster --force{token}"));
    assert!(promotion.wait_with_output().expect("the command ends").status.success());
    assert!(demotion.wait().expect("the command ends").success());
    let after = Instant::now();
    wait_until("writes afterwards", 120, || writers.acked_since(after) > 100);
    let log = writers.stop();
    to.assert_has_rows(to.leader(), &log.acked());
    log.longest_gap().as_secs_f64()
}

/// Starts `surus ctl` or `patronictl`.
fn control(site: &Cluster, program: Program, arguments: &str) -> Child {
    let (path, subcommand) = match program {
        Program::Patroni(dir) => (dir.join("patronictl"), None),
        Program::Surus(_) => (site.nodes[0].program.clone(), Some("ctl")),
    };
    let mut command = Command::new(path);
    command.args(subcommand).arg("-c").arg(site.nodes[0].config()).args(arguments.split(' '));
    command.stdout(Stdio::piped()).spawn().expect("the command runs")
}
