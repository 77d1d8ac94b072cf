//! Measures what synchronous commits and TLS cost pgbench and a base backup.
//!
//! The settings alternate on one cluster, so that a change in the machine's speed affects all.
use std::process::Stdio;
use std::time::Instant;

use serde_json::json;

use super::cluster::{Cluster, wait_until};
use super::compare::Program;
use super::table::{cell, ratio};
use super::{Arguments, http, pgbench};

/// Whether commits are synchronous, and whether the clients and the replicas use TLS. The first
/// pair is the reference, and the last pair is the default.
const SETTINGS: [(bool, bool); 4] = [(false, false), (false, true), (true, false), (true, true)];
const SECONDS: u32 = 10;

pub fn run(arguments: &Arguments) {
    let cluster = pgbench::start_large(arguments, Program::Surus(None)).cluster;
    // This run fills the buffers.
    transactions_per_second(&cluster);
    let mut rates = SETTINGS.map(|_| Vec::new());
    for run in 0..arguments.runs {
        // Each setting takes each place in turn, because a checkpoint slows the runs that follow it.
        for k in (0..SETTINGS.len()).map(|k| (k + run) % SETTINGS.len()) {
            apply(&cluster, SETTINGS[k]);
            rates[k].push(transactions_per_second(&cluster));
        }
    }
    println!("| Commits | TLS | Transactions per second | Ratio to the first row |");
    println!("|---|---|---|---|");
    let cells = rates.map(cell);
    for ((is_synchronous, has_tls), (median, text)) in SETTINGS.into_iter().zip(&cells) {
        let commits = if is_synchronous { "Synchronous" } else { "Asynchronous" };
        let tls = if has_tls { "On" } else { "Off" };
        println!("| {commits} | {tls} | {text} | {} |", ratio(*median, cells[0].0));
    }
    apply(&cluster, (true, true));
    let backups =
        (0..arguments.runs).map(|_| ["disable", "require"].map(|it| back_up(&cluster, it)));
    let (plain, encrypted) = backups.map(<(f64, f64)>::from).unzip();
    let [plain, encrypted] = [plain, encrypted].map(cell);
    let factor = ratio(encrypted.0, plain.0);
    println!("\n| Measure | Without TLS | With TLS | Ratio |\n|---|---|---|---|");
    println!("| Base backup (s) | {} | {} | {factor} |", plain.1, encrypted.1);
}

/// Changes the settings, and waits until both replicas use them and have caught up.
fn apply(cluster: &Cluster, (is_synchronous, has_tls): (bool, bool)) {
    let primary = &cluster.nodes[cluster.leader()];
    let mode = if is_synchronous { "quorum" } else { "off" };
    let ssl = (!has_tls).then_some("off");
    let change = json!({"synchronous_mode": mode, "postgresql": {"parameters": {"ssl": ssl}}});
    let response = http::patch(&primary.rest(), "/config", &change.to_string());
    let (status, text) = response.expect("a response");
    assert_eq!(status, 200, "{text}");
    let state = if is_synchronous { "quorum" } else { "async" };
    let ready = format!(
        "SELECT count(*) FROM pg_stat_replication JOIN pg_stat_ssl USING (pid) \
         WHERE sync_state = '{state}' AND ssl = {has_tls} AND replay_lsn = pg_current_wal_flush_lsn()"
    );
    wait_until("the replicas to use the settings", 120, || {
        primary.sql(&ready).as_deref() == Some("2")
    });
}

/// Runs pgbench, which uses TLS if the server offers it.
fn transactions_per_second(cluster: &Cluster) -> f64 {
    let output = pgbench::output_of(&mut pgbench::load(cluster, SECONDS));
    let rate = output.lines().find_map(|line| line.strip_prefix("tps = ")?.split(' ').next());
    rate.and_then(|rate| rate.parse().ok()).expect("pgbench prints its rate")
}

/// Returns the seconds that a base backup takes if its output is discarded.
fn back_up(cluster: &Cluster, sslmode: &str) -> f64 {
    cluster.nodes[cluster.leader()].sql("CHECKPOINT");
    let mut command = pgbench::client(cluster, "pg_basebackup");
    command.args(["--pgdata=-", "--format=tar", "--wal-method=none", "--checkpoint=fast"]);
    let started = Instant::now();
    pgbench::output_of(command.env("PGSSLMODE", sslmode).stdout(Stdio::null()));
    started.elapsed().as_secs_f64()
}
