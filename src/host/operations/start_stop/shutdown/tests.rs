use serde_json::json;

use super::checkpoints::checkpoint;
use super::*;
use crate::guard::Guard;
use crate::guard::deadline::lock;
use crate::node::health::shutdown_watch::ShutdownWatch;
use crate::node::task::Task;
use crate::node::testing::FakeNode;
use crate::operations::promote::restart::restart_with_archive;
use crate::postgres::Server;
use crate::postgres::testing::{Process, control_data, server_with_row};
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::stop::StopSignals;
use surus_pure::cluster::stop::senders::{Client, Moment, Sender, SenderDecision};
use surus_pure::flow::node::Node;
use surus_pure::flow::switchover::Switchover;
use surus_pure::machine::Machine;

/// In synchronous mode, the commits that the primary acknowledged are already on a standby.
#[actix::test]
async fn primary_stop_timeout_applies_to_demoted_synchronous_primary() {
    let node = FakeNode::new("");
    node.configure(&json!({"synchronous_mode": true, "primary_stop_timeout": 7}));
    let is_limited = |role: Role| {
        node.context.seen.borrow_mut().shown.role = role;
        Policy::of(&node.context).check(7_000).is_err()
    };
    assert!(is_limited(Role::Primary) && !is_limited(Role::Replica));
}

#[actix::test]
async fn second_stop_signal_escalates_and_is_reported() {
    let node = FakeNode::new("");
    node.install("pg_controldata", &control_data("in production"));
    let server = node.context.server().expect("the node has a server");
    let _running = slow_to_stop(&server).await;
    let operator = async {
        has_written(&server, "stops").await;
        node.context.seen.borrow_mut().stop_signals =
            StopSignals::default().received(0).received(5_000);
    };
    let (stopped, ()) = tokio::join!(stop(&node.context, StopMode::Fast), operator);
    assert_eq!(stopped, Ok(Report::Done));
    let facts = node.context.own_facts();
    let reason = facts.unclean_stop.as_deref();
    assert_eq!(reason, Some("the daemon received a second stop signal"));
}

/// Promise P2.
#[actix::test]
async fn shutdown_checkpoint_of_another_cluster_is_not_reported() {
    let node = FakeNode::new("");
    node.install("pg_controldata", &control_data("shut down"));
    let stopped = stop(&node.context, StopMode::Immediate).await;
    assert_eq!(stopped, Ok(Report::At { timeline: 1, lsn: Lsn(0x300_0060) }));
    // The cluster now has a system identifier, and the control file has another one.
    node.lease(1);
    assert_eq!(stop(&node.context, StopMode::Immediate).await, Ok(Report::Done));
}

/// Promise P5.
#[actix::test]
async fn shutdown_of_earlier_daemon_is_limited_unless_paused() {
    let node = FakeNode::new("");
    node.install("pg_controldata", &control_data("in production"));
    node.holds_crashed_primary();
    node.configure(&json!({"synchronous_mode": true, "primary_stop_timeout": 1}));
    let server = node.context.server().expect("the node has a server");
    let running = slow_to_stop(&server).await;
    let handle = server.postmaster_handle().await.expect("a scan").expect("a postmaster");
    node.context.seen.borrow_mut().server.postmaster_alive = true;
    let is_ended = async |status: &str, is_paused: bool| {
        let (pid, dir) = (running.pid(), server.data_dir.display());
        let lock = format!("{pid}\n{dir}\n7\n2\n\n\n\n{status}\n");
        std::fs::write(server.data_dir.join("postmaster.pid"), lock).expect("written");
        node.update_view(|view| view.cluster.pause = is_paused.then(Default::default));
        ShutdownWatch.run(&node.context).await.expect("the server can be inspected");
        handle.has_exited()
    };
    assert!(!is_ended("starting", false).await && !is_ended("stopping", true).await);
    assert!(is_ended("stopping", false).await);
}

/// Load balancers rely on the role, and the next leader is chosen by LSN.
#[actix::test]
async fn stopped_primary_is_reported_as_demoted() {
    let node = FakeNode::new("");
    node.install_programs();
    node.set_sql_facts(SqlFacts::default());
    node.context.seen.borrow_mut().shown.role = Role::Primary;
    node.context.seen.borrow_mut().shown.rest = PgState::Crashed;
    stop(&node.context, StopMode::Fast).await.expect("no server is running");
    let reported = node.context.own_facts();
    assert_eq!(
        (reported.role, reported.state, reported.sql),
        (Role::Demoted, PgState::Stopped, None)
    );
    assert!(
        !node.context.seen.borrow().called.stop,
        "on_stop does not run if no server was stopped"
    );
}

/// Otherwise load balancers would route clients to the server until it is gone. During bootstrap
/// there are no clients.
#[actix::test]
async fn before_stop_runs_before_requested_stop() {
    let runs = async |exists: bool| {
        let node = FakeNode::new("  before_stop: sh -c 'echo > DIR/ran'\n");
        node.install_programs();
        if exists {
            node.lease(2);
        }
        let server = node.context.server().expect("the node has a server");
        let _running = Process::start(&server, "postgres", "");
        stop(&node.context, StopMode::Fast).await.expect("the server stops");
        node.dir.path().join("ran").exists()
    };
    assert!(runs(true).await && !runs(false).await);
}

/// Otherwise a restore from the archive would end before this shutdown checkpoint.
#[actix::test]
async fn ship_wal_fails_if_archive_command_fails() {
    let is_shipped = async |command: &str| {
        let node = FakeNode::new("");
        node.install_programs();
        let settings = format!("case $2 in archive_mode) echo on;; *) echo {command};; esac");
        node.install("postgres", &settings);
        ship_wal(&node.context, 1, Lsn(7)).await.is_ok()
    };
    assert!(is_shipped("true").await && !is_shipped("false").await);
    assert!(!is_shipped("").await, "archiving is suspended, so the segment is retained");
}

/// Starts a server that writes the file `stops` on a stop signal, and exits once `over` exists.
async fn slow_to_stop(server: &Server) -> Process {
    let stops = "trap 'echo > stops; until test -e over; do sleep 0.01; done; exit' INT";
    let script = format!("{stops}; echo > ready; while :; do sleep 0.01; done");
    let running = Process::start(server, "postgres", &script);
    has_written(server, "ready").await;
    running
}

async fn has_written(server: &Server, name: &str) {
    while !server.data_dir.join(name).exists() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Otherwise load balancers would route clients to the server for minutes of shutdown checkpoint.
#[actix::test]
async fn server_is_reported_as_stopping_until_exit() {
    let node = FakeNode::new("");
    node.install_programs();
    let server = node.context.server().expect("the node has a server");
    let _running = slow_to_stop(&server).await;
    let observer = async {
        has_written(&server, "stops").await;
        let shown = node.context.pg_state();
        std::fs::write(server.data_dir.join("over"), "").expect("written");
        shown
    };
    let (stopped, shown) = tokio::join!(stop(&node.context, StopMode::Fast), observer);
    assert_eq!((stopped.is_ok(), shown), (true, PgState::Stopping));
    assert_eq!(node.context.pg_state(), PgState::Stopped);
}

/// A callback that manages the leader's address releases it based on the role. As in Patroni, a
/// standby leader is passed its own role, even if another member leads by now.
#[actix::test]
async fn on_stop_callback_receives_previous_role() {
    let (primary, replica) = (Role::Primary, Role::Replica);
    let cases = [(primary, primary), (replica, Role::StandbyLeader), (replica, replica)];
    for (shown, last_callback_role) in cases {
        let script = "sh -c 'echo $2 > DIR/told' script";
        let node = FakeNode::new(&format!("  callbacks: {{on_stop: \"{script}\"}}\n"));
        node.install_programs();
        node.lease(2);
        node.context.seen.borrow_mut().shown.role = shown;
        node.context.seen.borrow_mut().called.role = Some(last_callback_role);
        let server = node.context.server().expect("the node has a server");
        let _running = Process::start(&server, "postgres", "");
        stop(&node.context, StopMode::Fast).await.expect("the server stops");
        callbacks::finish(&node.context).await;
        let reported =
            std::fs::read_to_string(node.dir.path().join("told")).expect("the callback ran");
        assert_eq!(reported.trim(), last_callback_role.text());
    }
}

/// A shutdown takes time, and another node may hold the lease when it finishes (P1).
#[actix::test]
async fn restart_is_refused_if_guard_expires_during_stop() {
    let node = FakeNode::new("");
    node.install_programs();
    let armed = Rc::new(Guard::without_process(3, clock::now() + 60_000));
    *node.context.guarding.process.borrow_mut() = Some(armed.clone());
    lock(&node.context.guarding.deadline).epoch = 3;
    let server = node.context.server().expect("the node has a server");
    let _running = slow_to_stop(&server).await;
    let lease_ends = async {
        has_written(&server, "stops").await;
        assert!(armed.set_deadline(3, 1), "the guard was armed until now");
        std::fs::write(server.data_dir.join("over"), "").expect("written");
    };
    let (restarted, ()) = tokio::join!(restart_with_archive(&node.context), lease_ends);
    let refused = restarted.expect_err("the guard's deadline has passed");
    assert!(refused.says("the guard is not armed"), "{refused}");

    node.lease(1);
    let refused = restart_with_archive(&node.context)
        .await
        .expect_err("the data belongs to a different cluster");
    assert!(refused.says("refusing to start it"), "{refused}");
}

/// Returns the number of checkpoints requested from a server that takes `ms` milliseconds for each.
async fn checkpoints_of(ms: u64, daemon_stops: bool) -> usize {
    let node = FakeNode::new("");
    node.context.asked.requests.borrow_mut().stop = daemon_stops;
    node.install_programs();
    let (query_sender, queries) = std::sync::mpsc::channel();
    let login = server_with_row(move |query| {
        if query.contains("CHECKPOINT") {
            std::thread::sleep(Duration::from_millis(ms));
            query_sender.send(()).ok();
        }
        vec![String::new()]
    });
    node.runs_at(login.await);
    checkpoint(&node.context).await.expect("the checkpoints succeed");
    queries.try_iter().count()
}

/// Otherwise the leader would flush for minutes during shutdown, while no member accepts writes.
#[actix::test]
async fn checkpoint_is_written_before_it_is_reported() {
    assert!(checkpoints_of(0, false).await > 0);
}

/// Otherwise the changes made during the checkpoint would be flushed while clients are waiting.
#[actix::test]
async fn long_checkpoint_is_repeated() {
    assert!(checkpoints_of(250, false).await > 1);
    assert_eq!(checkpoints_of(250, true).await, 1, "a stop needs evidence of less work");
}

/// Returns a primary in `state` whose WAL ends at 100. The replica n2 has WAL up to `received`.
fn stopping_primary(state: &str, received: u64) -> FakeNode {
    let node = FakeNode::new("");
    node.enter_state(state, Node::default());
    node.context.seen.borrow_mut().shown.role = Role::Primary;
    let own = SqlFacts { timeline: 1, flush_lsn: Lsn(100), ..SqlFacts::default() };
    node.set_sql_facts(own.clone());
    let sql = Some(SqlFacts { in_recovery: true, receive_lsn: Lsn(received), ..own });
    node.receive_facts(Facts { raft_id: 2, has_postgres: true, sql, ..Facts::default() });
    node
}

/// Promises P2 and P10.
#[actix::test]
async fn walsender_is_awaited_unless_primary_has_successor() {
    let is_awaited = |node: &FakeNode| {
        let at = Moment { stage: Stage::BeforeCheckpoint, elapsed_ms: 900, stage_ms: 900 };
        let (name, client) = (String::from("lagging"), Client::Replica);
        let sender = Sender { name, client, is_blocked: true, idle_ms: 0 };
        Policy::of(&node.context).needs(at.stage).judge(&[sender], at) == [SenderDecision::Await]
    };
    assert!(is_awaited(&stopping_primary("shutting_down", 99)));
    assert!(!is_awaited(&stopping_primary("leading", 99)), "the server is only restarted");
    let node = stopping_primary("shutting_down", 100);
    assert!(!is_awaited(&node));
    node.context.seen.borrow_mut().shown.role = Role::Replica;
    assert!(is_awaited(&node), "a standby has no successor");

    let node = stopping_primary("switching_over", 100);
    assert!(is_awaited(&node), "there is no candidate");
    let flow = json!({"epoch": 3, "candidate": "n2"});
    let flow: Switchover = serde_json::from_value(flow).expect("valid knowledge");
    node.context.flows.borrow_mut().update(&Machine::start(flow).0);
    assert!(!is_awaited(&node));
    node.expire_reports();
    assert!(is_awaited(&node), "the candidate may have failed");
}

/// A shutdown is escalated if only transfers that are not awaited make progress.
#[actix::test]
async fn transfers_are_awaited_until_successor_has_shutdown_checkpoint() {
    let is_awaited = |node: &FakeNode, timeline: u32| {
        let control = Control { timeline, checkpoint: Lsn(99), ..Control::default() };
        Policy::of(&node.context).transfers(&control).streaming
    };
    assert!(is_awaited(&stopping_primary("shutting_down", 99), 1));
    assert!(!is_awaited(&stopping_primary("leading", 99), 1), "the server is only restarted");
    let node = stopping_primary("shutting_down", 100);
    assert!(!is_awaited(&node, 1) && is_awaited(&node, 2));
    node.context.seen.borrow_mut().shown.role = Role::Replica;
    assert!(is_awaited(&node, 1), "a standby has no successor");
}
