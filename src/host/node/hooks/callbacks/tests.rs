use serde_json::json;

use super::*;
use crate::node::state::local::CallbackState;
use crate::node::testing::FakeNode;
use surus_pure::cluster::facts::sql::SqlFacts;

/// Spec: HK-1.
#[test]
fn crashed_leader_without_lease_is_reported_once() {
    let (leads, standby_leader) = (Some(Role::Primary), Some(Role::StandbyLeader));
    assert!(has_lost_leadership(leads, false, false, false));
    assert!(has_lost_leadership(standby_leader, false, false, false));
    assert!(!has_lost_leadership(leads, false, false, true), "the server is being restarted");
    assert!(!has_lost_leadership(leads, true, false, false), "on_stop has already reported it");
    assert!(
        !has_lost_leadership(leads, false, true, false),
        "the server is running, so on_stop will follow"
    );
    for reported in [None, Some(Role::Demoted), Some(Role::Replica)] {
        assert!(!has_lost_leadership(reported, false, false, false), "{reported:?}");
    }
    assert_eq!(action_for_start(Some(Role::Demoted), Role::Replica, false), Action::OnRoleChange);
    assert_eq!(action_for_start(Some(Role::Demoted), Role::Primary, false), Action::OnRoleChange);
}

#[test]
fn start_in_new_role_calls_only_on_role_change() {
    assert_eq!(action_for_start(None, Role::StandbyLeader, false), Action::OnStart);
    assert_eq!(action_for_start(Some(Role::Primary), Role::Primary, false), Action::OnStart);
    assert_eq!(action_for_start(Some(Role::Primary), Role::Primary, true), Action::OnRestart);
    let (replica, leads) = (Some(Role::Replica), Role::StandbyLeader);
    assert_eq!(action_for_start(replica, leads, true), Action::OnRoleChange);
}

/// Spec: SC-21.
#[test]
fn adoption_into_standby_cluster_calls_on_role_change() {
    assert_eq!(action_for_creation(Role::StandbyLeader, true), Action::OnRoleChange);
    assert_eq!(action_for_creation(Role::StandbyLeader, false), Action::OnStart);
    assert_eq!(action_for_creation(Role::Primary, true), Action::OnStart);
}

#[test]
fn standby_cluster_bootstraps_as_standby_leader() {
    let follows = json!({"standby_cluster": {"host": "10.1.0.1", "port": 5432}});
    assert_eq!(role_at_creation(Some(&follows)), Role::StandbyLeader);
    assert_eq!(role_at_creation(Some(&json!({"ttl": 20}))), Role::Primary);
    assert_eq!(role_at_creation(None), Role::Primary);
}

/// The script may move an address to the new standby leader.
#[actix::test]
async fn new_standby_leader_is_reported_only_while_serving() {
    let node = FakeNode::new("");
    node.configure(&json!({"standby_cluster": {"host": "10.1.0.1", "port": 5432}}));
    let reported = |serves: bool, before: Option<Role>, holder| {
        node.lease(holder);
        node.context.seen.borrow_mut().server.sql = serves.then(SqlFacts::default);
        node.context.seen.borrow_mut().called.role = before;
        became_standby_leader(&node.context);
        node.context.seen.borrow().called.role
    };
    let replica = Some(Role::Replica);
    assert_eq!(reported(true, replica, 1), Some(Role::StandbyLeader));
    assert_eq!(reported(false, replica, 1), replica, "the start will report the role");
    assert_eq!(reported(true, None, 1), None, "the start has not been reported");
    assert_eq!(reported(true, replica, 2), replica, "another member is the leader");
}

/// Runs `call` and returns the line that the callback script writes.
async fn script_output(node: &FakeNode, call: impl FnOnce(&Rc<NodeContext>)) -> String {
    call(&node.context);
    let output_file = node.dir.path().join("told");
    for _ in 0..1000 {
        let text = std::fs::read_to_string(&output_file).unwrap_or_default();
        if let Some(words) = text.strip_suffix('\n') {
            std::fs::remove_file(&output_file).expect("the file exists");
            return words.to_owned();
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("no script was called");
}

/// The first callback keeps running until a newer callback kills it.
#[actix::test]
async fn each_callback_receives_the_current_role() {
    let script = "sh -c 'echo $1 $2 >> DIR/told; test $1 != on_start || sleep 60' script";
    let actions = ["on_start", "on_stop", "on_restart", "on_reload", "on_role_change"];
    let scripts = actions.map(|action| format!("{action}: \"{script}\"")).join(", ");
    let node = FakeNode::new(&format!("  callbacks: {{{scripts}}}\n"));
    let after = |state: Option<State>, role: Role| {
        node.context.seen.borrow_mut().node_state = state;
        node.context.seen.borrow_mut().called = CallbackState { role: Some(role), stop: false };
    };
    node.set_sql_facts(SqlFacts { in_recovery: true, ..SqlFacts::default() });
    node.context.seen.borrow_mut().shown.role = Role::Primary;
    node.lease(2);
    let (replica, primary) = (Role::Replica, Role::Primary);
    assert_eq!(script_output(&node, |context| started(context, replica)).await, "on_start replica");
    after(Some(State::Restarting), replica);
    assert_eq!(
        script_output(&node, |context| started(context, replica)).await,
        "on_restart replica"
    );
    assert_eq!(
        script_output(&node, reloaded).await,
        "on_reload replica",
        "the role must not come from the last poll"
    );
    assert_eq!(
        script_output(&node, |context| upstream_updated(context, true)).await,
        "on_reload replica"
    );
    after(None, Role::StandbyLeader);
    assert_eq!(
        script_output(&node, |context| upstream_updated(context, false)).await,
        "on_role_change replica"
    );
    for (state, role, reported) in [
        (State::ShuttingDown, primary, "on_stop primary"),
        (State::SwitchingOver, primary, "on_stop demoted"),
        (State::SwitchingOver, replica, "on_stop replica"),
    ] {
        after(Some(state), role);
        assert_eq!(script_output(&node, |context| stopped(context, role)).await, reported);
    }
    after(None, primary);
    assert_eq!(
        script_output(&node, |context| lost_leadership(context)).await,
        "on_role_change demoted"
    );
    assert_eq!(node.context.seen.borrow().called.role, Some(Role::Demoted));
}

/// Scripts use the role to move an address, and the other values to detect that they run late.
#[actix::test]
async fn callback_receives_scope_leader_and_epoch() {
    let script = "sh -c 'echo $* $SURUS_LEADER $SURUS_EPOCH >> DIR/told' script";
    let node = FakeNode::new(&format!("  callbacks: {{on_stop: \"{script}\"}}\n"));
    stopped(&node.context, Role::Primary);
    let running = node.context.callbacks.borrow_mut().take_running();
    assert!(running.is_empty(), "there is no cluster yet");
    node.lease(2);
    node.update_view(|view| view.cluster.epoch = 3);
    let reported = script_output(&node, |context| stopped(context, Role::Primary)).await;
    assert_eq!(reported, "on_stop primary demo n2 3");
}

/// Otherwise each callback would kill its predecessor midway, whatever resources that holds.
#[actix::test]
async fn queue_mode_runs_callbacks_in_order() {
    let script = "sh -c 'sleep 0.2; echo $1 >> DIR/told' script";
    let scripts = format!("{{on_start: \"{script}\", on_stop: \"{script}\"}}");
    let node = FakeNode::new(&format!("  callbacks_mode: queue\n  callbacks: {scripts}\n"));
    node.lease(2);
    started(&node.context, Role::Replica);
    stopped(&node.context, Role::Replica);
    finish(&node.context).await;
    let reported =
        std::fs::read_to_string(node.dir.path().join("told")).expect("the callbacks ran");
    assert_eq!(reported, "on_start\non_stop\n");
}

/// Callbacks die with the daemon, and an interrupted script would leave the leader's address here.
#[actix::test]
async fn daemon_exit_waits_for_stop_callbacks() {
    let script =
        "sh -c 'until test -e DIR/go; do sleep 0.01; done; sleep 0.3; echo $1 > DIR/told' script";
    let node = FakeNode::new(&format!("  callbacks: {{on_stop: \"{script}\"}}\n"));
    node.lease(2);
    let has_run = || node.dir.path().join("told").exists();
    stopped(&node.context, Role::Primary);
    node.context.seen.borrow_mut().server.postmaster_alive = true;
    finish(&node.context).await;
    assert!(!has_run(), "PostgreSQL keeps running in pause mode");
    std::fs::write(node.dir.path().join("go"), "").expect("written");
    node.context.seen.borrow_mut().server.postmaster_alive = false;
    finish(&node.context).await;
    assert!(has_run());
}

/// Otherwise a script would hold the leader's address forever, or be called repeatedly.
#[actix::test]
async fn leader_crash_after_restart_is_reported_as_demoted() {
    let node = FakeNode::new("");
    node.lease(2);
    node.context.seen.borrow_mut().node_state = Some(State::ShuttingDown);
    stopped(&node.context, Role::Primary);
    started(&node.context, Role::Primary);
    lost_leadership(&node.context);
    assert_eq!(node.context.seen.borrow().called.role, Some(Role::Demoted));
}

/// For the scripts, a switchover is not a plain stop: they release the leader's resources.
#[actix::test]
async fn on_stop_is_called_except_during_restart() {
    let node = FakeNode::new("");
    let reported = |state| {
        node.context.seen.borrow_mut().node_state = state;
        node.context.seen.borrow_mut().called.stop = false;
        stopped(&node.context, Role::Primary);
        node.context.seen.borrow().called.stop
    };
    assert!(reported(Some(State::ShuttingDown)) && reported(Some(State::SwitchingOver)));
    assert!(!reported(Some(State::Restarting)));
}

/// The next role change is then reported as such.
#[actix::test]
async fn already_running_server_is_reported_once_serving() {
    let node = FakeNode::new("");
    let reported = |state, serves: bool, before: Option<Role>| {
        node.context.seen.borrow_mut().node_state = Some(state);
        node.context.seen.borrow_mut().server.sql = serves.then(SqlFacts::default);
        node.context.seen.borrow_mut().called.role = before;
        node.context.seen.borrow_mut().shown.role = Role::Primary;
        adopted(&node.context);
        node.context.seen.borrow().called.role
    };
    assert_eq!(reported(State::Leading, true, None), Some(Role::Primary));
    assert_eq!(reported(State::Leading, false, None), None);
    assert_eq!(reported(State::Deciding, true, None), None);
    assert_eq!(reported(State::Leading, true, Some(Role::Demoted)), Some(Role::Demoted));
    node.context.seen.borrow_mut().server.start_is_unreported = true;
    assert_eq!(reported(State::Leading, true, Some(Role::Demoted)), Some(Role::Primary));
    assert!(!node.context.seen.borrow().server.start_is_unreported);
}
