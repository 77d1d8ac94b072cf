//! Checks each step of the HA loop and of housekeeping by its effect, because no other test fails
//! if a step is no longer run.
use actix::AsyncContext;

use super::*;
use crate::guard::deadline::lock;
use crate::guard::{Guard, GuardHandle};
use crate::node::flow_actor::FlowActor;
use crate::node::testing::{FakeNode, within};
use surus_pure::cluster::facts::Facts;
use surus_pure::cluster::facts::sql::{Slot, SqlFacts, Walsender};
use surus_pure::cluster::slots::Orphans;
use surus_pure::flow::node::State;
use surus_pure::postgres::state::Role;

/// Sets up a primary with a slot through which n2 streams, and a slot that belongs to no member.
fn make_leader(node: &FakeNode) {
    node.lease(1);
    node.context.seen.borrow_mut().node_state = Some(State::Leading);
    node.context.seen.borrow_mut().server.postmaster_alive = true;
    let slot = |name: &str, active: bool| Slot {
        name: name.into(),
        physical: true,
        active,
        ..Slot::default()
    };
    let cdc = Slot { name: "cdc".into(), failover: true, ..Slot::default() };
    let slots = vec![slot("n2", true), slot("old", false), cdc];
    let (application_name, state) = (String::from("n2"), String::from("streaming"));
    let replication = vec![Walsender { application_name, state, ..Walsender::default() }];
    let conf_load_time = String::from("then");
    node.set_sql_facts(SqlFacts {
        timeline: 2,
        slots,
        replication,
        conf_load_time,
        ..Default::default()
    });
    node.receive_facts(Facts { raft_id: 2, has_postgres: true, ..Facts::default() });
}

/// An omitted step would otherwise go unnoticed for days.
#[actix::test]
async fn leader_housekeeping_runs_every_step() {
    let node = FakeNode::new("");
    node.install_programs();
    make_leader(&node);
    node.context.seen.borrow_mut().versions.dynamic = Some(3);
    node.context.seen.borrow_mut().settings.loaded = String::from("before");
    node.context.guarding.program.set("/bin/false".into()).expect("the program is not set yet");
    run_housekeeping(&node.context, &mut HistoryImport::default()).await;
    assert!(node.context.guarding.missing_since.get().is_some(), "the leader has no guard");
    let seen = node.context.seen.borrow();
    assert!(seen.server.data_is_gone, "the data directory has no data");
    assert_eq!(seen.versions.applied, Some(3));
    assert_eq!(
        seen.settings.loaded, "",
        "pending-restart settings were queried and will be queried again"
    );
    assert!(seen.upkeep.orphans != Orphans::default(), "slot `old` belongs to no member");
    let conf = std::fs::read_to_string(node.dir.path().join("data/postgresql.conf"));
    let conf = conf.expect("the file was written for the consumers of `cdc`");
    assert!(conf.contains("synchronized_standby_slots = 'n2'"), "{conf}");
}

/// The disk was full when the guard was started. The next daemon run would not find the guard, and
/// PostgreSQL would be terminated.
#[actix::test]
async fn housekeeping_retries_recording_guard() {
    let node = FakeNode::new("");
    let guard = Rc::new(Guard::without_process(3, clock::now() + 60_000));
    *node.context.guarding.process.borrow_mut() = Some(guard);
    run_housekeeping(&node.context, &mut HistoryImport::default()).await;
    let warned = node.context.seen.borrow().warned.clone();
    assert!(warned.starts_with("could not write the guard's state file"), "{warned}");
}

#[actix::test]
async fn housekeeping_retries_opening_watchdog() {
    let node = FakeNode::with_watchdog();
    make_leader(&node);
    node.context.guarding.program.set("/bin/false".into()).expect("the program is not set yet");
    lock(&node.context.guarding.deadline).guard = Some(GuardHandle::without_process());
    watchdog::maintain_watchdog(&node.context, true);
    let is_open = || lock(&node.context.guarding.deadline).watchdog.is_some();
    assert!(!is_open(), "the device has no reader");
    let _held = node.read_watchdog();
    run_housekeeping(&node.context, &mut HistoryImport::default()).await;
    assert!(is_open());
}

/// Half the housekeeping interval of the test below.
const SOON: Duration = Duration::from_secs(60);

/// The watchdog of the previous daemon run is still counting down, and would reset the host before
/// the next housekeeping pass.
#[actix::test]
async fn new_leader_opens_watchdog_in_next_iteration() {
    let node = FakeNode::with_watchdog();
    let _held = node.read_watchdog();
    node.context.dynamic.send_modify(|all| Arc::make_mut(all).loop_wait_ms = 120_000);
    lock(&node.context.guarding.deadline).guard = Some(GuardHandle::without_process());
    let flow = actix::Context::<FlowActor>::new().address();
    actix::spawn(run_cycles(node.context.clone(), flow));
    let seen = &node.context.seen;
    let is_over = within(SOON, || !seen.borrow().shown.sentence.is_empty()).await;
    assert!(is_over, "housekeeping finishes");
    node.lease(1);
    assert!(within(SOON, || lock(&node.context.guarding.deadline).watchdog.is_some()).await);
}

#[actix::test]
async fn standby_housekeeping_runs_every_step() {
    let node = FakeNode::new("");
    node.lease(2);
    node.context.seen.borrow_mut().node_state = Some(State::Following);
    let replication_state = Some(String::from("streaming"));
    let sql = SqlFacts { replication_state, in_recovery: true, ..SqlFacts::default() };
    node.set_sql_facts(SqlFacts { replay_paused: true, ..sql });
    let housekeeping = node.context.seen.borrow().housekeeping.clone();
    let tasks = housekeeping.notified();
    run_housekeeping(&node.context, &mut HistoryImport::default()).await;
    tokio::time::timeout(SOON, tasks).await.expect("the waiting tasks are started");
    let warned = node.context.seen.borrow().warned.clone();
    assert!(warned.starts_with("could not determine why replay is paused"), "{warned}");
    assert!(
        !node.context.local.borrow().sentence.is_empty(),
        "the current status is published to the REST API"
    );
}

/// Otherwise a callback that manages the leader's address would never release or acquire it.
#[actix::test]
async fn each_iteration_notifies_callbacks_of_role() {
    let node = FakeNode::new("");
    make_leader(&node);
    node.context.seen.borrow_mut().shown.role = Role::Primary;
    node.context.guarding.program.set("/bin/false".into()).expect("the program is not set yet");
    let flow = actix::Context::<FlowActor>::new().address();
    actix::spawn(run_cycles(node.context.clone(), flow));
    let seen = &node.context.seen;
    let callback_saw = |role: Role| {
        within(Duration::from_secs(30), move || seen.borrow().called.role == Some(role))
    };
    assert!(callback_saw(Role::Primary).await, "the primary was running before the daemon started");
    seen.borrow_mut().server = Default::default();
    node.lease(2);
    // A separate test checks that a change during housekeeping triggers the next iteration.
    node.context.wake.cycle.notify_one();
    assert!(callback_saw(Role::Demoted).await, "another member is the leader");
}

/// A subscription creates its slot without any change to the cluster's configuration.
#[actix::test]
async fn standby_enables_slot_synchronization_when_leader_gets_failover_slot() {
    let node = FakeNode::new("");
    node.install_programs();
    node.install("postgres", "echo 'postgres (PostgreSQL) 17.1'");
    node.lease(2);
    node.set_sql_facts(SqlFacts { in_recovery: true, ..SqlFacts::default() });
    let (context, server) = (&node.context, node.context.server().expect("a server"));
    let source = surus_pure::operation::Source::default();
    let write = async || config_files::write_standby_files(context, &server, &source).await;
    let is_missing = || logical::synchronization::is_worker_missing(context);
    write().await.expect("written");
    assert!(!is_missing());
    let slots = vec![Slot { name: "sub".into(), failover: true, ..Slot::default() }];
    let sql = Some(SqlFacts { slots, ..SqlFacts::default() });
    node.receive_facts(Facts { raft_id: 2, sql, ..Facts::default() });
    assert!(is_missing());
    write().await.expect("written");
    assert!(!is_missing());
}
