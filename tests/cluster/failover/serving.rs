//! Tests which conditions of a running primary cause a failover, and which do not.
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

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
