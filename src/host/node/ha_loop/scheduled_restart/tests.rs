//! Tests how the HA loop executes scheduled restarts.
use serde_json::json;

use super::*;
use crate::node::testing::FakeNode;
use surus_pure::api::admin::restart::STARTED;
use surus_pure::cluster::facts::sql::{SqlFacts, SqlFailure};
use surus_pure::cluster::state::Pause;
use surus_pure::node::requests::scheduled_restart::FACTS_RETRY_MS;

/// An operator who has paused the cluster or restarted PostgreSQL in the meantime no longer expects
/// the restart.
/// Spec: SD-10.
#[actix::test]
async fn scheduled_restart_is_dropped_when_obsolete() {
    let node = FakeNode::new("");
    let postmaster_start_time = String::from("now");
    node.set_sql_facts(SqlFacts { postmaster_start_time, ..SqlFacts::default() });
    let restarts = |late_ms: i64, of: &str, paused: bool| {
        let at = Timestamp::from_millisecond(Timestamp::now().as_millisecond() - late_ms);
        let mut schedule = json!({"schedule": at.expect("a time").to_string(), "timeout": 7});
        schedule[STARTED] = of.into();
        node.context.asked.scheduled_restart.borrow_mut().set(schedule);
        node.update_view(|view| view.cluster.pause = paused.then(Pause::default));
        node.context.asked.requests.borrow_mut().restart = false;
        run_scheduled_restart(&node.context);
        node.context.asked.requests.borrow().restart
    };
    assert!(restarts(10, "now", false));
    assert_eq!(node.context.seen.borrow().restart_timeout_ms, Some(7_000));
    assert!(!restarts(10, "now", true), "the cluster is paused");
    assert!(!restarts(10, "before", false), "PostgreSQL was restarted in the meantime");
    let notices = || node.context.own_facts().remarks;
    assert!(
        notices()[0].ends_with("became due while the cluster was paused, and was dropped"),
        "{:?}",
        notices()
    );
    assert!(!restarts(3_600_000, "now", false), "the restart is long overdue");
    assert!(notices()[0].ends_with("is long overdue, and was dropped"), "{:?}", notices());
    assert_eq!(restart_due_in_ms(&node.context), None, "the restart was dropped");
    assert!(!restarts(-60_000, "now", false), "the restart is not due yet");
    let due = restart_due_in_ms(&node.context).expect("the restart is still scheduled");
    assert!((50_000..=60_000).contains(&due), "{due}");
    let for_replicas = json!({"schedule": Timestamp::now().to_string(), "role": "replica"});
    node.context.asked.scheduled_restart.borrow_mut().set(for_replicas);
    run_scheduled_restart(&node.context);
    assert_eq!(restart_due_in_ms(&node.context), None, "the restart was due");
    assert!(!node.context.asked.requests.borrow().restart, "this node is not a replica");
}

#[actix::test]
async fn scheduled_restart_waits_for_server_facts() {
    let node = FakeNode::new("");
    let schedule = json!({"schedule": Timestamp::now().to_string()});
    node.context.asked.scheduled_restart.borrow_mut().set(schedule);
    assert_eq!(restart_due_in_ms(&node.context), Some(0));
    node.context.seen.borrow_mut().server.postmaster_alive = true;
    assert_eq!(restart_due_in_ms(&node.context), Some(FACTS_RETRY_MS));
    node.set_sql_facts(SqlFacts::default());
    assert_eq!(restart_due_in_ms(&node.context), Some(0));
    node.context.seen.borrow_mut().server.sql = None;
    node.context.seen.borrow_mut().server.sql_failure = Some(SqlFailure::default());
    assert_eq!(
        restart_due_in_ms(&node.context),
        Some(0),
        "the server is running but rejects the login"
    );
    node.context.seen.borrow_mut().server.sql_failure = None;
    let old = json!({"schedule": "2020-01-01T00:00:00Z"});
    node.context.asked.scheduled_restart.borrow_mut().set(old);
    assert_eq!(
        restart_due_in_ms(&node.context),
        Some(0),
        "an overdue restart is dropped regardless"
    );
}
