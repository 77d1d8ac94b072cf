//! Tests a complete node (flows, HA loop and watchers) from bootstrap to shutdown.
use std::fs;
use std::time::Duration;

use actix::Actor;
use rustix::process::Signal;
use serde_json::json;
use surus::host::node::api::requests::keep_answering;
use surus::host::node::flow_actor::FlowActor;
use surus::host::node::health::monitor;
use surus::host::node::{NodeContext, ha_loop};
use surus::host::operations::guard;
use surus::host::postgres::Server;
use surus::host::rest::handle::Request;
use surus::pure::cluster::state::command::{Command, Outcome};
use surus::pure::flow::node::State;
use surus::pure::operation::Report;
use surus::pure::problem::Problem;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

use crate::harness::{LONG, Place, kill, sql};
use crate::operations::Real;

/// Receives the result of the node's main flow: true on success.
type End = oneshot::Receiver<bool>;

fn begin(site: &Real) -> (mpsc::Sender<Request>, End) {
    let (context, (ended, end)) = (site.0.clone(), oneshot::channel());
    let on_end = Box::new(move |result: Result<Report, Problem>| {
        ended.send(result.is_ok()).ok();
    });
    let node = FlowActor::node(context.clone(), on_end).start();
    actix::spawn(monitor::watch_postmaster(context.clone(), node.clone().recipient()));
    actix::spawn(guard::watch_guard(context.clone()));
    actix::spawn(ha_loop::run_cycles(context.clone(), node));
    let (requests, received) = mpsc::channel(1);
    actix::spawn(keep_answering(context, received));
    (requests, end)
}

async fn until(what: &str, site: &Real, holds: impl Fn(&NodeContext) -> bool) {
    let waits = async {
        while !holds(&site.0) {
            sleep(Duration::from_millis(20)).await;
        }
    };
    let state = || site.0.seen.borrow().node_state;
    timeout(LONG, waits)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting for {what}: {:?}", state()));
}

fn leads(context: &NodeContext) -> bool {
    let seen = context.seen.borrow();
    seen.node_state == Some(State::Leading) && seen.server.sql.is_some()
}

async fn ask<T>(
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

/// A setting that requires a restart is reported as pending until the restart. The slot that
/// depends on the setting is created afterwards.
#[actix::test]
async fn node_leads_restarts_recovers_from_crash_and_stops() {
    let Some(place) = Place::new() else { return };
    let note = place.dir.path().join("data/reloaded");
    let script = format!("  callbacks: {{on_reload: \"sh -c 'echo >> {}'\"}}\n", note.display());
    let site = Real::new(place.dir.path(), &script).await;
    let (requests, end) = begin(&site);
    until("leader", &site, leads).await;
    let server = site.0.server().expect("the node has a server");
    let first = server
        .presence()
        .expect("scan for processes")
        .postmaster
        .expect("the postmaster is running");
    {
        let shown = site.0.local.borrow();
        let node = shown.machines.iter().find(|machine| machine.flow == "node").expect("shown");
        assert_eq!((node.state.as_str(), node.transitions.len() > 2), ("leading", true));
    }

    let slot = json!({"type": "logical", "database": "postgres", "plugin": "pgoutput"});
    let patch = json!({"slots": {"cdc": slot}});
    let command = Command::PatchConfig { patch };
    let agreed = ask(&requests, |reply| Request::Propose { command, reply }).await;
    assert_eq!(agreed, Ok(Outcome::Done));
    let pending = |context: &NodeContext| context.seen.borrow().settings.pending_restart.clone();
    until("pending restart", &site, |context| pending(context).contains_key("wal_level")).await;
    assert!(
        !pending(&site.0).contains_key("max_connections"),
        "max_connections is already in effect"
    );

    fs::remove_file(&note).ok();
    ask(&requests, |reply| Request::Reload { reply })
        .await
        .expect("the configuration file is valid");
    until("callback of a reload that changes nothing", &site, |_| note.exists()).await;

    let file = site.0.config().path.clone();
    let text = fs::read_to_string(&file).expect("read the configuration file");
    let text = text.replace("listen: 127.0.0.1:", "listen: 127.0.0.1,127.0.0.2:");
    fs::write(&file, text).expect("written");
    ask(&requests, |reply| Request::Reload { reply })
        .await
        .expect("the configuration file is valid");
    let moves = |context: &NodeContext| pending(context).contains_key("listen_addresses");
    until("listen address change", &site, moves).await;

    // Source: patroni/patroni#3515. Only PostgreSQL knows about this change and about the default
    // value.
    let own = "wal_buffers";
    alter_system(&server, &format!("SET {own} = 777")).await;
    until("manual change", &site, |context| pending(context).contains_key(own)).await;
    // PostgreSQL itself keeps reporting the setting as pending until the next restart.
    alter_system(&server, &format!("RESET {own}")).await;
    until("reverted change", &site, |context| !pending(context).contains_key(own)).await;

    let restarted = ask(&requests, |reply| Request::Restart { timeout_ms: None, reply }).await;
    assert_eq!(restarted, Ok(()));
    until("leader after a restart", &site, leads).await;
    let second = server
        .presence()
        .expect("scan for processes")
        .postmaster
        .expect("the postmaster is running");
    assert_ne!(second, first);
    let count = "SELECT count(*) FROM pg_catalog.pg_replication_slots WHERE slot_name = 'cdc'";
    let made = async {
        while sql(&server, count).await.as_deref() != Some("1") {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(LONG, made).await.expect("the slot is created once wal_level allows it");
    until("settings to take effect", &site, |context| pending(context).is_empty()).await;

    kill(second, Signal::KILL);
    let runs_anew = |context: &NodeContext| {
        let now = server.presence().ok().and_then(|found| found.postmaster);
        leads(context) && now.is_some_and(|pid| pid != second)
    };
    until("leader after a crash", &site, runs_anew).await;

    site.0.asked.requests.borrow_mut().stop = true;
    site.0.wake.cycle.notify_one();
    assert_eq!(timeout(LONG, end).await.expect("the node stops in time"), Ok(true));
    assert_eq!(server.presence(), Ok(Default::default()));
}
