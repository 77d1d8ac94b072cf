//! Tests the reports of incidents that leave the primary in service.
use std::fs;

use rustix::process::Signal;
use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::incident::Incident;
use crate::harness::{http, process};

const CRASH: &str = "ended all sessions because a process crashed";
const EDIT: &str = "postgresql.conf was changed outside Surus";

#[test]
fn edited_file_and_killed_worker_are_reported() {
    let file = json!({"postgresql": {"parameters": {"logging_collector": "on"}}});
    let Some(cluster) = Cluster::start_all(Spec { nodes: 1, file, ..Spec::steady() }) else {
        return;
    };
    let node = &cluster.nodes[0];
    let get = |path: &str| http::get(&node.rest(), path).unwrap_or_default().1;
    let conf = node.data().join("postgresql.conf");
    let edit = || {
        let text = fs::read_to_string(&conf).expect("readable");
        fs::write(&conf, text + "work_mem = '7MB'\n").expect("written");
    };
    // The first housekeeping pass would overwrite an earlier edit. The daemon also needs a moment
    // to identify the checkpointer.
    cluster.configure(0, &json!({"postgresql": {"parameters": {"work_mem": "5MB"}}}));
    let is_steady = "SELECT current_setting('work_mem') = '5MB'
        AND now() > pg_conf_load_time() + interval '3 s'";
    wait_until("the configuration", 30, || node.sql(is_steady).as_deref() == Some("t"));
    // The loss of the monitoring session alone is not a crash.
    let heartbeat = "FROM pg_stat_activity WHERE application_name = 'Surus heartbeat'";
    node.sql(&format!("SELECT pg_terminate_backend(pid) {heartbeat}")).expect("terminated");
    edit();
    wait_until("the warning", 30, || node.log_count(EDIT) == 1);
    wait_until("the finding", 30, || get("/doctor").contains(EDIT));
    assert_eq!(cluster.ctl(0, &["reload", "--force"]).0, 0);
    wait_until("the restored file", 30, || !get("/doctor").contains(EDIT));

    let worker = node.sql("SELECT pid FROM pg_stat_activity WHERE backend_type ~ '^logical'");
    let worker: i32 = worker.and_then(|pid| pid.parse().ok()).expect("a PID");
    process::signal(worker, Signal::KILL);
    let cause = format!("(PID {worker}) was terminated by signal 9");
    wait_until("the event", 60, || get("/events").contains(&cause));

    edit();
    let (code, output) = cluster.ctl(0, &["restart", "e2e", &node.name, "--force"]);
    assert_eq!(code, 0, "{output}");
    cluster.wait_settled(60);
    Incident::dump(&cluster, 0).assert_shows(&[&cause, "terminating any other active", CRASH]);
    assert_eq!([CRASH, EDIT].map(|text| node.log_count(text)), [1, 2]);
    let is_counted = |it: &str| it.starts_with("surus_postgres_crashes") && it.ends_with(" 1");
    assert!(get("/metrics").lines().any(is_counted));
}
