//! Measures the write pause of a restart of the primary whose checkpoint takes long.
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, sleep};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::compare::{self, Program, Side};
use super::faults::Pause;
use super::sql::Sql;
use super::{Arguments, http, table, under_writes};

/// The amounts of dirty buffers, in MiB.
const DIRTY_MIB: [u64; 3] = [0, 100, 400];
/// The checkpointer alternately runs and is stopped for these times, which imitates a slow disk.
const RUNS: Duration = Duration::from_millis(2);
const RESTS: Duration = Duration::from_millis(48);
const SQL_TIMEOUT: Duration = Duration::from_secs(300);

/// Prints a table. `peer_dir` contains the programs `patroni` and `etcd`.
pub fn run(arguments: &Arguments, peer_dir: &Path) {
    let programs = compare::programs(arguments, peer_dir);
    table::header(arguments);
    let mut sides = Vec::from_iter(programs.into_iter().map(|it| start(arguments, it)));
    for mib in DIRTY_MIB {
        let pauses = compare::repeat(&mut sides, arguments.runs, |side| restart(side, mib));
        table::pause_row(&format!("Restart with {mib} MiB of dirty buffers"), pauses);
    }
}

/// Creates a cluster that writes no buffer until a checkpoint is requested.
fn start(arguments: &Arguments, program: Program) -> Side {
    let cluster = super::plan(arguments).expect("PostgreSQL is installed");
    let parameters = json!({"shared_buffers": "1GB", "max_wal_size": "4GB",
        "checkpoint_timeout": "1h", "bgwriter_lru_maxpages": 0, "autovacuum": "off"});
    let file = json!({"bootstrap": {"dcs": {"postgresql": {"parameters": parameters}}}});
    (0..3).for_each(|k| cluster.edit(k, &file));
    compare::start_planned(cluster, program).0
}

fn restart(side: &mut Side, mib: u64) -> Pause {
    let checkpointer = dirty_buffers(side, mib);
    let (write_log, _) = under_writes(&mut side.cluster, |cluster, leader| {
        let is_over = AtomicBool::new(false);
        let response = thread::scope(|scope| {
            scope.spawn(|| throttle(checkpointer, &is_over));
            let response = http::post(&cluster.nodes[leader].rest(), "/restart", "{}");
            is_over.store(true, Ordering::Relaxed);
            response
        });
        let (status, text) = response.expect("a response");
        assert_eq!(status, 200, "{text}");
    });
    Pause::of(&side.cluster, &write_log)
}

/// Fills a table that has one row on each page. Returns the primary's checkpointer.
fn dirty_buffers(side: &Side, mib: u64) -> Pid {
    let at = side.cluster.address(side.cluster.leader());
    let session = Sql::connect(&at.host, at.postgresql, SQL_TIMEOUT).expect("the primary runs");
    let run = |statement: &str| session.value(statement).expect("the statement succeeds");
    run("DROP TABLE IF EXISTS pages; CREATE TABLE pages (t char(500)) WITH (fillfactor = 10)");
    run("CHECKPOINT");
    run(&format!("INSERT INTO pages SELECT 'x' FROM generate_series(1, {})", mib * 128));
    let pid = run("SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'");
    pid.and_then(|pid| Pid::from_raw(pid.parse().ok()?)).expect("a checkpointer runs")
}

fn throttle(checkpointer: Pid, is_over: &AtomicBool) {
    while !is_over.load(Ordering::Relaxed) && kill_process(checkpointer, Signal::STOP).is_ok() {
        sleep(RESTS);
        kill_process(checkpointer, Signal::CONT).ok();
        sleep(RUNS);
    }
}
