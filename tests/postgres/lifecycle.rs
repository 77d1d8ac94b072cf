//! Tests a complete node (flows, HA loop and watchers) from bootstrap to shutdown.
use std::fs;
use std::time::Duration;

use actix::Actor;
use rustix::process::Signal;
use serde_json::json;
use surus_host::daemon::tasks;
use surus_host::node::NodeContext;
use surus_host::node::api::requests::serve_requests;
use surus_host::node::flow_actor::FlowActor;
use surus_host::postgres::Server;
use surus_host::rest::handle::Request;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::flow::node::State;
use surus_pure::operation::Report;
use surus_pure::problem::Problem;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use crate::harness::{Fixture, LONG, kill, sql};
use crate::operations::RealNode;

/// Receives the result of the node's main flow: true on success.
type ExitReceiver = oneshot::Receiver<bool>;

fn start_node(daemon: &RealNode) -> (mpsc::Sender<Request>, ExitReceiver) {
    let (context, (ended, end)) = (daemon.0.clone(), oneshot::channel());
    let on_end = Box::new(move |result: Result<Report, Problem>| {
        ended.send(result.is_ok()).ok();
    });
    let node = FlowActor::node(context.clone(), on_end).start();
    tasks::start_for_server(&context, node);
    let (requests, received) = mpsc::channel(1);
    actix::spawn(serve_requests(context, received));
    (requests, end)
}

async fn wait_until(what: &str, daemon: &RealNode, holds: impl Fn(&NodeContext) -> bool) {
    let waits = async {
        while !holds(&daemon.0) {
            sleep(Duration::from_millis(20)).await;
        }
    };
    let state = || daemon.0.seen.borrow().node_state;
    timeout(LONG, waits)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting for {what}: {:?}", state()));
}

fn is_leading(context: &NodeContext) -> bool {
    let seen = context.seen.borrow();
    seen.node_state == Some(State::Leading) && seen.server.sql.is_some()
}

async fn send_request<T>(
    requests: &mpsc::Sender<Request>,
    request: impl FnOnce(oneshot::Sender<Result<T, Problem>>) -> Request,
) -> Result<T, Problem> {
    let (reply, answer) = oneshot::channel();
    assert!(requests.send(request(reply)).await.is_ok(), "the node accepts requests");
    timeout(LONG, answer).await.expect("the response arrives in time").expect("a response")
}

/// Changes a setting manually, without notifying Surus.
async fn alter_system(server: &Server, change: &str) {
    sql(server, &format!("ALTER SYSTEM {change}")).await;
    sql(server, "SELECT pg_reload_conf()").await;
}

/// Only PostgreSQL knows about a manual change and about the default value.
/// Source: patroni/patroni#3515.
async fn change_and_revert_manually(daemon: &RealNode, server: &Server) {
    let is_pending = |context: &NodeContext| {
        context.seen.borrow().settings.pending_restart.contains_key("wal_buffers")
    };
    alter_system(server, "SET wal_buffers = 777").await;
    wait_until("manual change", daemon, is_pending).await;
    // PostgreSQL itself keeps reporting the setting as pending until the next restart.
    alter_system(server, "RESET wal_buffers").await;
    wait_until("reverted change", daemon, |context| !is_pending(context)).await;
}

/// A setting that requires a restart is reported as pending until the restart. The slot that
/// depends on the setting is created afterwards.
#[actix::test]
async fn node_leads_restarts_recovers_from_crash_and_stops() {
    let Some(fixture) = Fixture::new() else { return };
    let callback_log = fixture.dir.path().join("data/reloaded");
    let script =
        format!("  callbacks: {{on_reload: \"sh -c 'echo >> {}'\"}}\n", callback_log.display());
    let daemon = RealNode::new(fixture.dir.path(), &script).await;
    let (requests, end) = start_node(&daemon);
    wait_until("leader", &daemon, is_leading).await;
    let server = daemon.0.server().expect("the node has a server");
    let postmaster = || {
        let presence = server.postmaster().presence().expect("scan for processes");
        presence.postmaster.expect("the postmaster is running")
    };
    let first = postmaster();
    {
        let published = daemon.0.local.borrow();
        let node = published.machines.iter().find(|machine| machine.flow == "node").expect("shown");
        assert_eq!((node.state.as_str(), node.transitions.len() > 2), ("leading", true));
    }

    let slot = json!({"type": "logical", "database": "postgres", "plugin": "pgoutput"});
    let patch = json!({"slots": {"cdc": slot}});
    let command = Command::PatchConfig { patch };
    let outcome = send_request(&requests, |reply| Request::Propose { command, reply }).await;
    assert_eq!(outcome, Ok(Outcome::Done));
    let pending = |context: &NodeContext| context.seen.borrow().settings.pending_restart.clone();
    wait_until("pending restart", &daemon, |context| pending(context).contains_key("wal_level"))
        .await;
    assert!(
        !pending(&daemon.0).contains_key("max_connections"),
        "max_connections is already in effect"
    );

    let reload = || send_request(&requests, |reply| Request::Reload { reply });
    fs::remove_file(&callback_log).ok();
    reload().await.expect("the configuration file is valid");
    wait_until("callback of a reload that changes nothing", &daemon, |_| callback_log.exists())
        .await;

    let file = daemon.0.config().path.clone();
    let text = fs::read_to_string(&file).expect("read the configuration file");
    let text = text.replace("listen: 127.0.0.1:", "listen: 127.0.0.1,127.0.0.2:");
    fs::write(&file, text).expect("written");
    reload().await.expect("the configuration file is valid");
    let address_is_pending =
        |context: &NodeContext| pending(context).contains_key("listen_addresses");
    wait_until("listen address change", &daemon, address_is_pending).await;

    change_and_revert_manually(&daemon, &server).await;

    let restarted =
        send_request(&requests, |reply| Request::Restart { timeout_ms: None, reply }).await;
    assert_eq!(restarted, Ok(()));
    wait_until("leader after a restart", &daemon, is_leading).await;
    let second = postmaster();
    assert_ne!(second, first);
    let count = "SELECT count(*) FROM pg_catalog.pg_replication_slots WHERE slot_name = 'cdc'";
    let made = async {
        while sql(&server, count).await.as_deref() != Some("1") {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(LONG, made).await.expect("the slot is created once wal_level allows it");
    wait_until("settings to take effect", &daemon, |context| pending(context).is_empty()).await;

    kill(second, Signal::KILL);
    let has_restarted = |context: &NodeContext| {
        let now = server.postmaster().presence().ok().and_then(|found| found.postmaster);
        is_leading(context) && now.is_some_and(|pid| pid != second)
    };
    wait_until("leader after a crash", &daemon, has_restarted).await;

    daemon.0.asked.requests.borrow_mut().stop = true;
    daemon.0.wake.cycle.notify_one();
    assert_eq!(timeout(LONG, end).await.expect("the node stops in time"), Ok(true));
    assert_eq!(server.postmaster().presence(), Ok(Default::default()));
}
