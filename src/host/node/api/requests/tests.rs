use std::sync::Arc;

use serde_json::json;

use super::*;
use crate::node::testing::FakeNode;
use crate::postgres::process::callback::{Action, Call};
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::postgres::wal::lsn::Lsn;

fn is_busy_with(node: &FakeNode, task: &str) {
    node.context.local.send_modify(|local| Arc::make_mut(local).busy = Some(task.into()));
}

#[actix::test]
async fn reinitialize_is_accepted_for_idle_replica() {
    let node = FakeNode::new("");
    let request = |force| reinitialize(&node.context, force, ReinitOptions::default());
    assert!(request(true).expect_err("there is no leader").says("no leader"));
    node.lease(1);
    assert!(request(true).expect_err("the node is the leader").says("I am the leader"));
    node.lease(2);
    is_busy_with(&node, "restart");
    assert!(request(false).expect_err("the node is busy").says("restart already in progress"));
    request(true).expect("force overrides a running task");
    assert_eq!(cancel_reinitialize(&node.context), Ok(true));
    assert_eq!(cancel_reinitialize(&node.context), Ok(false), "no reinitialize is pending");
    assert!(!node.context.asked.requests.borrow().cancel_build, "the next build is not cancelled");
    node.context.seen.borrow_mut().server.data = DataDirectory::Present {
        system_identifier: "8".into(),
        timeline: 1,
        lsn: Lsn(0),
        was_primary: true,
        clean: true,
    };
    assert!(request(true).is_err(), "the data belongs to a different cluster");
}

#[actix::test]
async fn restart_is_accepted_only_without_running_task() {
    let node = FakeNode::new("");
    let request = || {
        let (reply, mut answer) = oneshot::channel();
        restart(&node.context, Some(9), reply);
        answer.try_recv().ok()
    };
    is_busy_with(&node, "reinitialize");
    let refused = request().expect("an answer").expect_err("the node is busy");
    assert!(refused.says("reinitialize already in progress"), "{refused}");
    assert!(!node.context.asked.requests.borrow().restart);
    node.context.local.send_modify(|local| Arc::make_mut(local).busy = None);
    assert_eq!(request(), None, "the restart is pending");
    assert!(node.context.asked.requests.borrow().restart);
    assert_eq!(node.context.seen.borrow().restart_timeout_ms, Some(9));
}

/// The schedule is tied to the server that is running when it is created.
#[actix::test]
async fn only_one_restart_can_be_scheduled() {
    let node = FakeNode::new("");
    let postmaster_start_time = String::from("then");
    node.set_sql_facts(SqlFacts { postmaster_start_time, ..SqlFacts::default() });
    let schedule = || Some(json!({"schedule": "2030-01-01T00:00:00+00:00"}));
    assert!(schedule_restart(&node.context, schedule()));
    assert!(!schedule_restart(&node.context, schedule()), "a restart is already scheduled");
    let kept = node.context.asked.scheduled_restart.borrow().get().cloned();
    assert_eq!(kept.expect("the schedule is stored")[STARTED], "then");
    assert!(schedule_restart(&node.context, None));
    assert!(!schedule_restart(&node.context, None), "no restart is scheduled");
}

/// Otherwise an operator's request would get a 503 while a failed arbiter is being replaced.
#[actix::test]
async fn proposal_timeout_follows_retry_timeout() {
    let node = FakeNode::new("");
    assert_eq!(propose_max(&node.context), Duration::from_secs(10));
    node.configure(&json!({"ttl": 90, "retry_timeout": 30}));
    assert_eq!(propose_max(&node.context), Duration::from_secs(30));
}

#[test]
fn empty_failover_names_are_treated_as_absent() {
    let (leader, candidate) = (Some(String::new()), Some(String::from("n2")));
    let request = FailoverRequest { leader, candidate, scheduled_at: Some(String::new()) };
    let candidate = Some(String::from("n2"));
    let wanted = FailoverRequest { candidate, ..FailoverRequest::default() };
    let result = normalized(Command::SetFailover { request });
    assert_eq!(result, Command::SetFailover { request: wanted });
}

#[actix::test]
async fn dump_contains_facts_and_wall_time() {
    let node = FakeNode::new("");
    let dump = dump(&node.context);
    assert!(dump["wall"].is_string() && dump.to_string().contains("\"n1\""), "{dump}");
}

/// The dump explains why an address moved late.
/// Spec: HK-2.
#[actix::test]
async fn dump_contains_results_of_last_callbacks() {
    let node = FakeNode::new("");
    let (action, command, role) = (Action::OnStop, "sh -c 'exit 3'", "replica");
    let call = Call { action, command, role, scope: "demo", epoch: 1, leader: "n1", waits: true };
    node.context.callbacks.borrow_mut().call(&call);
    let running = node.context.callbacks.borrow_mut().take_running();
    for callback in running {
        callback.await.expect("the callback finishes");
    }
    let reported = dump(&node.context)["callbacks"]["on_stop"].clone();
    assert!(
        reported["code"] == 3 && reported["took_ms"].is_u64() && reported["at"].is_string(),
        "{reported}"
    );
}

fn reinitialize_request(force: bool) -> (Request, oneshot::Receiver<Result<(), Problem>>) {
    let (reply, answer) = oneshot::channel();
    (Request::Reinitialize { force, reinit: ReinitOptions::default(), reply }, answer)
}

/// A build that replaces another may start only after the earlier build has stopped.
#[actix::test]
async fn forced_reinitialize_waits_for_previous_build() {
    let node = FakeNode::new("");
    node.lease(2);
    // Both are shorter than the timeout after which every request gets a response.
    let (soon, in_time) = (Duration::from_millis(200), CANCEL_TIMEOUT / 2);
    let (request, answer) = reinitialize_request(false);
    submit(&node, request).await;
    assert_eq!(tokio::time::timeout(in_time, answer).await, Ok(Ok(Ok(()))));
    let (request, mut answer) = reinitialize_request(true);
    submit(&node, request).await;
    assert!(
        tokio::time::timeout(soon, &mut answer).await.is_err(),
        "the request has not been picked up"
    );
    let build = node.context.override_state(PgState::CreatingReplica);
    node.context.asked.requests.borrow_mut().reinitialize = false;
    assert!(tokio::time::timeout(soon, &mut answer).await.is_err(), "a build is still running");
    drop(build);
    let _other = node.context.override_state(PgState::Stopping);
    assert_eq!(tokio::time::timeout(in_time, answer).await, Ok(Ok(Ok(()))));
}

async fn submit(node: &FakeNode, request: Request) {
    answer(&node.context, request).await;
}

/// A client that gets "still starting" after a few milliseconds treats it as a failure.
/// Spec: PR-9.
#[actix::test]
async fn restart_response_waits_for_pg_ctl_timeout() {
    let node = FakeNode::new("  pg_ctl_timeout: 1\n");
    let (reply, answer) = oneshot::channel();
    let _doing = node.context.override_state(PgState::Starting);
    let started = std::time::Instant::now();
    restart(&node.context, None, reply);
    let late = tokio::time::timeout(START_MAX / 2, answer).await;
    assert!(started.elapsed() > Duration::from_millis(500), "{late:?}");
    let reported =
        late.expect("in time").expect("an answer").expect_err("the start is still in progress");
    assert!(reported.says("postgres is still starting"), "{reported}");
}

/// Otherwise `patronictl restart --timeout 5min` would report a failure after one minute.
#[actix::test]
async fn client_timeout_overrides_configured_start_timeout() {
    let waits = |settings: &str, requested_ms| {
        start_timeout(&FakeNode::new(settings).context, requested_ms)
    };
    let seconds = Duration::from_secs;
    assert_eq!(waits("  pg_ctl_timeout: 7\n", Some(300_000)), seconds(300));
    assert_eq!(waits("  pg_ctl_timeout: 7\n", None), seconds(7));
    assert_eq!(waits("", None), seconds(300), "primary_start_timeout");
}

#[actix::test]
async fn change_without_consensus_is_rejected() {
    let node = FakeNode::new("");
    let (reply, outcome) = oneshot::channel();
    let command = Command::PatchConfig { patch: json!({"ttl": 30}) };
    submit(&node, Request::Propose { command, reply }).await;
    let refused = outcome.await.expect("an answer").expect_err("consensus is not running");
    assert!(refused.says("the consensus thread has stopped"), "{refused}");
    let of_ours = json!({"standby_cluster": {"host": "10.0.0.2", "port": 5432}});
    assert!(validate_change(&node.context, &of_ours).await.is_err(), "the remote is a member");
}
