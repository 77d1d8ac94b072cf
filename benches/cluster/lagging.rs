//! Measures the write pause of a switchover while the other replica is catching up.
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, sleep};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::cluster::wait_until;
use super::compare::{self, Side};
use super::faults::{self, Pause};
use super::sql::Sql;
use super::{Arguments, table};

/// The replica's initial lag. It is less than the default `wal_keep_size`.
const LAG_MIB: u64 = 100;
/// The WAL receiver alternately runs and is stopped for these times, which imitates a slow link.
const RUNS: Duration = Duration::from_micros(200);
const RESTS: Duration = Duration::from_millis(200);
const SQL_TIMEOUT: Duration = Duration::from_secs(300);

/// Prints a table. `peer_dir` contains the programs `patroni` and `etcd`.
pub fn run(arguments: &Arguments, peer_dir: &Path) {
    let programs = compare::programs(arguments, peer_dir);
    table::header(arguments);
    let mut sides = Vec::from_iter(programs.into_iter().map(|it| compare::start(arguments, it).0));
    let healthy = compare::repeat(&mut sides, arguments.runs, faults::switchover);
    table::pause_row("Switchover", healthy);
    let lagging = compare::repeat(&mut sides, arguments.runs, switchover);
    table::pause_row("Switchover with a lagging replica", lagging);
}

fn switchover(side: &mut Side) -> Pause {
    let leader = side.cluster.leader();
    let others = side.cluster.others(leader);
    let [primary, candidate, lagging] = [leader, others[0], others[1]].map(|k| {
        let at = side.cluster.address(k);
        Sql::connect(&at.host, at.postgresql, SQL_TIMEOUT).expect("the server runs")
    });
    let value = |session: &Sql, statement: &str| {
        session.value(statement).expect("the statement succeeds").expect("a value")
    };
    let receiver = value(&lagging, "SELECT pid FROM pg_stat_wal_receiver");
    let receiver = receiver.parse().ok().and_then(Pid::from_raw).expect("a process ID");
    kill_process(receiver, Signal::STOP).expect("the WAL receiver runs");
    let (message, rows) = ("pg_logical_emit_message(true, 'x', repeat('x', 8192))", LAG_MIB * 128);
    let end = value(&primary, &format!("SELECT max({message}) FROM generate_series(1, {rows})"));
    let has_all = format!("SELECT (pg_last_wal_replay_lsn() >= '{end}')::int");
    wait_until("the candidate to catch up", 120, || value(&candidate, &has_all) == "1");
    // Both programs judge the candidate by the position that it has last published.
    sleep(side.loop_wait);
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| throttle(receiver, &is_over));
        let pause = faults::switchover(side);
        is_over.store(true, Ordering::Relaxed);
        pause
    })
}

fn throttle(receiver: Pid, is_over: &AtomicBool) {
    while !is_over.load(Ordering::Relaxed) && kill_process(receiver, Signal::STOP).is_ok() {
        sleep(RESTS);
        kill_process(receiver, Signal::CONT).ok();
        sleep(RUNS);
    }
}
