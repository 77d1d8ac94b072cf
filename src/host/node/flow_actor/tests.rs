use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::*;
use crate::node::ha_loop::situation;
use crate::node::testing::{FakeNode, within};
use surus_pure::cluster::state::Sync;
use surus_pure::flow::node::State;
use surus_pure::operation::{Operation, StartAs};

/// Starts an operation that never finishes (true), or leaves its state (false).
#[derive(Message)]
#[rtype(result = "()")]
struct SetWorking(bool);

impl Handler<SetWorking> for FlowActor {
    type Result = ();
    fn handle(&mut self, SetWorking(works): SetWorking, ctx: &mut Self::Context) {
        match works {
            true => self.begin(0, Operation::LeaveSynchronousSet, ctx),
            false => self.cancel(ctx),
        }
    }
}

/// Otherwise the operation would run concurrently with the next state's operation on the same data.
#[actix::test]
async fn operation_is_cancelled_when_state_is_left() {
    let node = FakeNode::new("");
    let sync_standby = vec![String::from("n1")];
    node.update_view(|view| view.cluster.sync = Some(Sync { sync_standby, ..Sync::default() }));
    let mut actor = FlowActor::node(node.context.clone(), Box::new(|_| ()));
    actor.first.clear();
    let actor = actor.start();
    let users = || Rc::strong_count(&node.context);
    actor.send(SetWorking(false)).await.expect("the actor is running");
    let idle = users();
    actor.send(SetWorking(true)).await.expect("the actor is running");
    assert!(users() > idle);
    actor.send(SetWorking(false)).await.expect("the actor is running");
    assert!(
        within(Duration::from_secs(30), || users() <= idle).await,
        "the operation is still running"
    );
}

/// The timeout applies only to the restart that the operator requested, not to later restarts.
#[actix::test]
async fn restart_timeout_is_consumed_by_requested_restart() {
    let node = FakeNode::new("");
    node.context.seen.borrow_mut().restart_timeout_ms = Some(9);
    let limit = |input: FlowInput| flow_local(&node.context, &input).restart_timeout_ms;
    let restart = || {
        let start_as = StartAs::Primary { epoch: 1 };
        FlowInput::Restart { start_as, crashed: false, waited_ms: 0 }
    };
    assert_eq!(limit(FlowInput::Bootstrap { epoch: 1 }), None);
    assert_eq!((limit(restart()), limit(restart())), (Some(9), None));
}

/// Otherwise a crashed leader would lose its lease while it recovers, or the shutdown for a
/// switchover would exceed its limit.
#[actix::test]
async fn flow_uses_configured_timeouts() {
    let node = FakeNode::new("");
    node.configure(&json!({
        "synchronous_mode": true, "primary_start_timeout": 70, "primary_stop_timeout": 7
    }));
    let local = flow_local(&node.context, &FlowInput::Bootstrap { epoch: 1 });
    assert_eq!((local.primary_start_timeout_ms, local.fast_stop_ms), (70_000, 7_000));
}

/// The next daemon run resumes the flow from this record.
#[actix::test]
async fn started_flow_is_journaled_and_published() {
    let node = FakeNode::new("");
    assert!(last_record(&node.context, flows::NODE).is_none());
    let actor = FlowActor::node(node.context.clone(), Box::new(|_| ()));
    let record = last_record(&node.context, flows::NODE).expect("the record is written");
    assert_eq!(record["to"], actor.frame.machine().state());
    assert!(record["at_wall"].is_string());
    let shown = node.context.local.borrow().machines.clone();
    assert_eq!((shown.len(), shown[0].transitions.len()), (1, 1));
    assert_eq!(shown[0].state, actor.frame.machine().state());
    assert_ne!(fresh_id(), fresh_id());
}

const ROLE: &str = "SURUS_TEST_JOURNAL";

/// Helper process, not a test. Acts as a daemon whose journal record exceeds the JSON nesting
/// limit, or whose journal rejects writes.
#[actix::test]
#[ignore = "a helper process, not a test"]
async fn daemon() {
    let node = FakeNode::new("");
    match std::env::var(ROLE).as_deref() {
        Ok("reads") => {
            let deep = (0..200).fold(Value::Null, |inner, _| Value::Array(vec![inner]));
            node.context
                .journal
                .borrow_mut()
                .append(flows::NODE, 1, &deep)
                .expect("the record is written");
            last_record(&node.context, flows::NODE);
        }
        Ok("writes") => {
            let actor = resumed_in(State::Following, &node).start();
            // A file that cannot be flushed.
            symlink("absent", node.dir.path().join("journal/blobs/1"))
                .expect("the symlink is created");
            let changed = SituationChanged(Arc::new(situation(&node.context)));
            actor.send(changed).await.ok();
        }
        _ => {}
    }
}

/// Runs the helper daemon in `role` and returns its exit code.
fn exit_code(role: &str) -> Option<i32> {
    let dir = tempfile::tempdir().expect("a directory");
    let mut daemon = Command::new(std::env::current_exe().expect("the test executable has a path"));
    daemon.args(crate::testing::only_test(module_path!(), "daemon"));
    daemon.env(ROLE, role).env("TMPDIR", dir.path());
    daemon.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    daemon.status().expect("the helper daemon runs").code()
}

/// Treating the journal as empty would repeat the flow's work.
#[test]
fn unreadable_journal_terminates_daemon() {
    assert_eq!(exit_code("reads"), Some(3));
}

/// Otherwise the next daemon run would not know what this one did afterwards.
#[test]
fn unwritable_journal_terminates_daemon() {
    assert_eq!(exit_code("writes"), Some(3));
}

/// Returns an actor for the `node` flow that has not started any operation.
fn idle(node: &FakeNode) -> FlowActor {
    let mut actor = FlowActor::node(node.context.clone(), Box::new(|_| ()));
    actor.first.clear();
    actor
}

#[derive(Message)]
#[rtype(result = "bool")]
struct HasChild;

impl Handler<HasChild> for FlowActor {
    type Result = bool;
    fn handle(&mut self, _: HasChild, _: &mut Self::Context) -> bool {
        self.child.is_some()
    }
}

/// Otherwise the successor would receive no situations and would outlive its state.
#[actix::test]
async fn late_child_result_does_not_detach_successor() {
    let [own, other] = [(); 2].map(|()| FakeNode::new(""));
    let mut actor = idle(&own);
    actor.child = Some(idle(&other).start());
    let earlier = actor.frame.machine().visit() - 1;
    let actor = actor.start();
    let ended = ChildEnded(Answer::of(earlier, Ok(Report::Done)));
    actor.send(ended).await.expect("the actor is running");
    assert!(actor.send(HasChild).await.expect("the actor is running"));
}

async fn stops(flow: &Addr<FlowActor>) -> bool {
    within(Duration::from_secs(30), || !flow.connected()).await
}

/// Bootstrapping a standby cluster runs a replica build, which would otherwise continue copying.
#[actix::test]
async fn grandchild_flow_stops_with_its_parent() {
    let [own, other, last] = [(); 3].map(|()| FakeNode::new(""));
    let grandchild = idle(&last).start();
    let (mut child, mut actor) = (idle(&other), idle(&own));
    child.child = Some(grandchild.clone());
    actor.child = Some(child.start());
    actor.start().send(SetWorking(false)).await.expect("the actor is running");
    assert!(stops(&grandchild).await);
}

/// Otherwise the child would run concurrently with the next state's flow on the same data.
#[actix::test]
async fn child_flow_stops_when_parent_state_is_left() {
    let [own, other] = [(); 2].map(|()| FakeNode::new(""));
    let child = idle(&other).start();
    let mut actor = idle(&own);
    actor.child = Some(child.clone());
    actor.start().send(SetWorking(false)).await.expect("the actor is running");
    assert!(stops(&child).await);
    assert!(other.context.local.borrow().machines.is_empty(), "the child is no longer published");
}

/// Returns the `node` flow resumed in `state`, as if an earlier daemon run had left it there.
fn resumed_in(state: State, node: &FakeNode) -> FlowActor {
    drop(idle(node));
    let mut record = last_record(&node.context, flows::NODE).expect("the flow has started");
    record["to"] = state.name().into();
    node.context
        .journal
        .borrow_mut()
        .append(flows::NODE, 2, &record)
        .expect("the record is written");
    let actor = idle(node);
    assert_eq!(node.context.seen.borrow().node_state, Some(state));
    actor
}

/// Starts the first node's flow, with the second node's flow resumed in `state` as its child.
fn with_child_in(state: State, [own, other]: &[FakeNode; 2]) -> Addr<FlowActor> {
    let mut actor = idle(own);
    actor.child = Some(resumed_in(state, other).start());
    actor.start()
}

async fn leaves(state: State, node: &FakeNode) -> bool {
    let seen = &node.context.seen;
    within(Duration::from_secs(30), || seen.borrow().node_state != Some(state)).await
}

/// Otherwise a build would wait for an outdated source, and a restart would continue although
/// another member could lead.
#[actix::test]
async fn child_flow_receives_every_situation() {
    let nodes = [(); 2].map(|()| FakeNode::new(""));
    // No postmaster is running on that node, so the first situation leaves this state.
    let actor = with_child_in(State::Following, &nodes);
    let changed = SituationChanged(Arc::new(situation(&nodes[0].context)));
    actor.send(changed).await.expect("the actor is running");
    assert!(leaves(State::Following, &nodes[1]).await);
}

/// Otherwise the child would wait for a server that has exited.
#[actix::test]
async fn child_flow_is_notified_of_postgres_exit() {
    let nodes = [(); 2].map(|()| FakeNode::new(""));
    let actor = with_child_in(State::Following, &nodes);
    // Starting the child also requests an HA loop iteration.
    while !nodes[1].is_woken().await {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    actor.send(PostgresDied).await.expect("the actor is running");
    assert!(leaves(State::Following, &nodes[1]).await);
    assert!(nodes[1].is_woken().await, "the next state gets a current situation");
}
