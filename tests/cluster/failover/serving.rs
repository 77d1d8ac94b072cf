//! Tests which conditions of a running primary cause a failover, and which do not.
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::sql::{PASSWORD, Sql};
use crate::harness::{http, process};

const TTL_S: u32 = 10;
/// Longer than the interval between login checks, the time for which they must fail, and the lease.
const FAULT_TIME: Duration = Duration::from_secs(15 + 2 * TTL_S as u64 + 5);
const LIMIT: Duration = Duration::from_secs(120);
const CHECKPOINTER: &str = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'";
const END_OTHER_SESSIONS: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
    WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()";
const OUTAGE: &str = "the logging collector blocks every session that logs";

/// Promise P7.
#[test]
fn only_primary_that_cannot_serve_is_replaced() {
    let file = json!({"bootstrap": {"dcs": {"primary_start_timeout": 5}}});
    let Some(cluster) = Cluster::start_all(Spec { ttl_s: TTL_S, file, ..Spec::default() }) else {
        return;
    };
    let old = cluster.wait_settled(120);
    let node = &cluster.nodes[old];
    let connect = || Sql::connect(&node.at.host, node.at.postgresql, LIMIT);
    let epoch = || node.dump().map(|dump| dump["cluster"]["epoch"].clone());
    let (admin, first) = (connect().expect("a session"), epoch());
    let run = |statement: &str| admin.value(statement).expect("the session works");

    // A checkpoint that does not end, no free connection, and a saturated CPU and disk.
    let checkpointer = run(CHECKPOINTER).and_then(|pid| pid.parse().ok()).expect("a PID");
    process::signal(checkpointer, Signal::STOP);
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let write = "CREATE TEMP TABLE t AS SELECT md5(g::text) FROM generate_series(1, 50000) g; \
                     DROP TABLE t";
        for statement in ["CHECKPOINT", write, write] {
            let (is_over, connect) = (&is_over, &connect);
            scope.spawn(move || {
                let session = connect();
                while !is_over.load(Ordering::Relaxed)
                    && session.as_ref().is_ok_and(|it| it.column(statement).is_ok())
                {
                }
            });
        }
        std::thread::sleep(Duration::from_secs(2));
        let sessions: Vec<Sql> = std::iter::from_fn(|| connect().ok()).collect();
        std::thread::sleep(FAULT_TIME);
        drop(sessions);
        is_over.store(true, Ordering::Relaxed);
        process::signal(checkpointer, Signal::CONT);
    });
    assert_eq!(epoch(), first);

    run("ALTER ROLE postgres PASSWORD 'another'");
    run(END_OTHER_SESSIONS);
    std::thread::sleep(FAULT_TIME);
    run(&format!("ALTER ROLE postgres PASSWORD '{PASSWORD}'"));
    assert_eq!((epoch(), cluster.wait_settled(60)), (first, old));

    // The postmaster survives each crash, and accepts clients in between.
    wait_until("another primary", 120, || {
        if let Some(pid) = node.sql(CHECKPOINTER).and_then(|pid| pid.parse().ok()) {
            process::signal(pid, Signal::KILL);
        }
        cluster.others(old).iter().any(|k| cluster.nodes[*k].accepts_writes())
    });
    assert_eq!(http::get(&node.rest(), "/primary").map(|it| it.0), Some(503));
}

/// Stops the node's logging collector, and fills its pipe from a session that then hangs.
fn block_log(cluster: &Cluster, k: usize) -> i32 {
    let mut processes = process::of(&cluster.nodes[k].data()).into_iter();
    let collector = processes.find(|pid| process::title(*pid).contains(": logger"));
    let collector = collector.expect("the logging collector is running");
    process::signal(collector, Signal::STOP);
    let logs = "DO $$ BEGIN RAISE LOG '%', repeat('x', 2000000); END $$";
    assert_eq!(cluster.nodes[k].column(logs), None, "the session hangs");
    collector
}

#[test]
fn blocked_log_causes_one_failover_and_only_without_commits() {
    let spec = Spec::default();
    let long_enough = 3 * Duration::from_secs(spec.ttl_s.into());
    let Some(mut cluster) = Cluster::plan(spec) else { return };
    let parameters = json!({"logging_collector": "on", "log_checkpoints": "off"});
    (0..3).for_each(|k| cluster.edit(k, &json!({"postgresql": {"parameters": parameters}})));
    (0..3).for_each(|k| cluster.start(k));
    let first = cluster.wait_settled(120);
    cluster.make_table();
    let code = |k: usize, path| http::get(&cluster.nodes[k].rest(), path).map(|(code, _)| code);
    // A restart ends this fault. Without the tag, a quick restart could win the election.
    cluster.edit(first, &json!({"tags": {"nofailover": true}}));
    let load_time = || cluster.nodes[first].sql("SELECT pg_conf_load_time()").expect("a time");
    let before = load_time();
    cluster.nodes[first].signal(Signal::HUP);
    // The postmaster logs a reload, so it would block too.
    wait_until("the reload", 30, || load_time() != before);

    let writers = cluster.writers();
    wait_until("some writes", 30, || writers.acked().len() > 10);
    block_log(&cluster, first);
    std::thread::sleep(long_enough);
    let late = Instant::now();
    wait_until("further writes", 30, || writers.acked_since(late) > 10);
    assert_eq!(code(first, "/primary"), Some(200), "sessions that do not log still commit");

    writers.stop();
    let successor =
        || cluster.others(first).into_iter().find(|k| code(*k, "/primary") == Some(200));
    wait_until("a failover", 60, || successor().is_some());
    let second = cluster.wait_settled(120);
    let why = cluster.ctl(second, &["why"]).1;
    assert!(why.contains(OUTAGE), "{why}");

    let collector = block_log(&cluster, second);
    wait_until("the outage", 60, || cluster.nodes[second].log_count(OUTAGE) > 0);
    std::thread::sleep(long_enough / 2);
    assert_eq!([code(second, "/primary"), code(second, "/health")], [Some(200), Some(503)]);
    process::signal(collector, Signal::CONT);
    wait_until("the end of the outage", 30, || code(second, "/health") == Some(200));
}
