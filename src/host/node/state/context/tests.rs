use tokio::sync::oneshot;

use super::*;
use crate::node::testing::FakeNode;
use surus_pure::operation::ReinitOptions;

/// Otherwise the first client would get the error that the daemon is stopping.
/// Spec: CL-16.
#[test]
fn second_request_leaves_first_pending() {
    let asked = PendingRequests::default();
    let (first, mut outcome) = oneshot::channel();
    assert!(asked.request_restart(first).is_ok());
    let second = asked.request_restart(oneshot::channel().0);
    assert!(second.is_err_and(|(_, why)| why.says("restart already in progress")));
    assert_eq!(
        outcome.try_recv(),
        Err(oneshot::error::TryRecvError::Empty),
        "the first request is still pending"
    );
    drop(outcome);
    assert!(
        asked.request_restart(oneshot::channel().0).is_ok(),
        "the first client has disconnected"
    );

    let from_leader = ReinitOptions { from_leader: true, ..ReinitOptions::default() };
    assert!(asked.request_reinitialize(false, from_leader.clone()).is_ok());
    let second = asked.request_reinitialize(false, ReinitOptions::default());
    assert!(second.is_err_and(|why| why.says("reinitialize already in progress")));
    assert_eq!(asked.requests.borrow().build, from_leader);
    assert!(asked.request_reinitialize(true, ReinitOptions::default()).is_ok());
}

/// On a full disk two warnings alternate, and every HA loop iteration would log both.
#[actix::test]
async fn interleaved_warnings_are_each_logged_once() {
    let node = FakeNode::new("");
    ["no room here", "no room there"].iter().for_each(|message| node.context.warn_once(message));
    let warnings = &mut node.context.seen.borrow_mut().warnings;
    assert!(!warnings.is_new("no room here", Instant::now()));
    assert!(warnings.is_new("no guard", Instant::now()));
}

/// A cancelled operation may be dropped after its successor has started.
#[actix::test]
async fn state_override_lasts_until_its_operation_ends() {
    let node = FakeNode::new("");
    let first = node.context.override_state(PgState::Starting);
    let second = node.context.override_state(PgState::Stopping);
    drop(first);
    assert_eq!(node.context.pg_state(), PgState::Stopping);
    drop(second);
    assert_eq!(node.context.pg_state(), PgState::Stopped);
}

/// Otherwise every task that waits for a cluster change would spin on a CPU core.
#[actix::test]
async fn view_wait_ignores_current_view_and_ends_on_next() {
    let node = FakeNode::new("");
    node.lease(2);
    let pause = || {
        let changed = node.context.until_view_changes(Duration::from_secs(60));
        tokio::time::timeout(Duration::from_millis(50), changed)
    };
    assert!(pause().await.is_err(), "the current view is not a change");
    let (ended, ()) = tokio::join!(pause(), async { node.lease(1) });
    assert!(ended.is_ok());
}

#[actix::test]
async fn server_connection_uses_address_of_last_start() {
    let node = FakeNode::new("");
    let port = || node.context.server().expect("the node has a server").connection.port;
    assert_ne!(port(), 5432);
    let server = node.context.listening_as_configured().expect("the node has a server");
    assert_eq!((server.connection.host.as_str(), server.connection.port), ("127.0.0.1", 5432));
    assert_eq!(port(), 5432);
}

/// Otherwise standbys would switch to the new port immediately, where nothing listens until the
/// restart.
#[actix::test]
async fn member_url_keeps_listen_address_of_running_server() {
    let node = FakeNode::new("");
    let url = || node.context.member().conn_url;
    node.context.seen.borrow_mut().server.postmaster_alive = true;
    assert_eq!(
        url(),
        "postgres://10.0.0.1:5432/postgres",
        "the URL from the replicated state is kept"
    );
    node.context.listening_as_configured().expect("the node has a server");
    assert_eq!(url(), "postgres://127.0.0.1:5432/postgres");
}
