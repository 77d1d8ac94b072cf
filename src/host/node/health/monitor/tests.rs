use serde_json::json;

use super::*;
use crate::guard::deadline::lock;
use crate::node::testing::{FakeNode, within};
use crate::postgres::testing::server_with_facts;
use surus_pure::cluster::state::Pause;
use surus_pure::postgres::wal::lsn::Lsn;

/// During a switchover the leader requests facts every 50 ms, but a poll under load takes longer.
#[test]
fn pending_requests_are_answered_by_one_poll() {
    let (ask, mut requests) = mpsc::unbounded_channel();
    for round in [7, 7, 9, 7] {
        assert!(ask.send(NodeRequest::AskFresh(round)).is_ok(), "taken");
    }
    let first = requests.try_recv().expect("a request is pending");
    assert_eq!(rounds(first, &mut requests), BTreeSet::from([7, 9]));
    assert!(requests.try_recv().is_err());
}

/// Load balancers rely on the last poll.
#[actix::test]
async fn long_loop_wait_does_not_reduce_poll_rate() {
    let node = FakeNode::new("");
    node.configure(&json!({"ttl": 90, "loop_wait": 30}));
    let (_ask, requests) = mpsc::unbounded_channel();
    let is_published = || node.context.seen.borrow().serial > 0;
    tokio::select! {
        () = keep_polling(node.context.clone(), requests) => panic!("the poller must not return"),
        soon = within(Duration::from_secs(20), is_published) => assert!(soon, "no facts were published"),
    }
}

/// Without a response the server's state is shown as unknown, and load balancers take it out of
/// service.
/// Spec: PR-10.
#[actix::test]
async fn poll_timeout_is_half_of_retry_timeout() {
    let node = FakeNode::new("");
    node.configure(&json!({"ttl": 30, "loop_wait": 10, "retry_timeout": 10}));
    let (sender, queries) = std::sync::mpsc::channel();
    let login = crate::postgres::testing::server_with_row(move |query| {
        sender.send(query.to_owned()).ok();
        Vec::new()
    });
    node.runs_at(login.await);
    poll(&node.context, 0).await;
    assert!(queries.try_iter().any(|it| it.contains("statement_timeout = 5000; EXECUTE")));
}

/// The other members use this to determine how far the previous leader was followed.
#[actix::test]
async fn server_reports_timeline_switch_point() {
    let node = FakeNode::new("");
    let history = "1\t0/3000000\ta\n2\t0/5000000\tb\n";
    let file = node.dir.path().join("data/pg_wal/00000003.history");
    std::fs::write(file, history).expect("written");
    let began = async |timeline: u32, in_recovery: bool| {
        timeline_switch(&node.context, &SqlFacts { timeline, in_recovery, ..SqlFacts::default() })
            .await
    };
    let switch = Some(Switch { timeline: 2, at: Lsn(0x500_0000) });
    assert_eq!([began(3, false).await, began(1, false).await], [switch, None]);
    assert_eq!(
        began(3, true).await,
        switch,
        "a standby reports it too, and the cached value of another timeline is not used"
    );
    let file = node.dir.path().join("data/pg_wal/00000003.history");
    std::fs::write(file, "2\t0/6000000\tb\n").expect("written");
    assert_eq!(began(3, true).await, switch, "the value is cached");
    let postmaster_start_time = String::from("later");
    let sql = SqlFacts { timeline: 3, postmaster_start_time, ..SqlFacts::default() };
    let switch = Some(Switch { timeline: 2, at: Lsn(0x600_0000) });
    assert_eq!(
        timeline_switch(&node.context, &sql).await,
        switch,
        "rebuilt data has a different timeline 3"
    );
}

/// Otherwise no member would learn of the hanging disk, and no other member would take over.
#[test]
fn hanging_disk_does_not_block_polling_thread() {
    let runtime = || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().max_blocking_threads(1).build().expect("a runtime")
    };
    actix::System::with_tokio_rt(runtime).block_on(async {
        let node = FakeNode::new("");
        let (release, disk) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || disk.recv().ok()); // occupies the only blocking thread
        let sql = SqlFacts { timeline: 3, ..SqlFacts::default() };
        let reading =
            tokio::time::timeout(Duration::from_millis(20), timeline_switch(&node.context, &sql));
        assert!(reading.await.is_err(), "the polling thread read the file itself");
        drop(release);
    });
}

#[actix::test]
async fn latest_started_poll_determines_server_state() {
    let node = FakeNode::new("");
    let begin = || node.context.seen.borrow_mut().server.looks.begin();
    let known = || {
        let seen = node.context.seen.borrow();
        let refused = seen.server.sql_failure.as_ref().is_some_and(|failure| failure.denied);
        (seen.shown.role, seen.server.sql.is_some(), refused)
    };
    node.context.seen.borrow_mut().server.postmaster_alive = true;
    let (slow, quick) = (begin(), begin());
    record_poll(&node.context, quick, Ok(SqlFacts::default()));
    record_poll(&node.context, slow, Err((None, Some(true))));
    assert_eq!(known(), (Role::Primary, true, false));
    let refused = Refusal::Denied(Problem::new("no").with_sqlstate("28P01"));
    record_poll(&node.context, begin(), Err((Some(refused.clone()), Some(true))));
    assert_eq!(known(), (Role::Replica, false, true));
    assert_eq!(node.context.own_facts().sqlstate.as_deref(), Some("28P01"));
    record_poll(&node.context, begin(), Err((Some(refused), Some(false))));
    assert_eq!(known(), (Role::Primary, false, true));
    node.context.seen.borrow_mut().server.postmaster_alive = false;
    record_poll(&node.context, begin(), Ok(SqlFacts { in_recovery: true, ..SqlFacts::default() }));
    assert_eq!(known(), (Role::Replica, false, false), "the server has exited in the meantime");
}

/// Otherwise, once it is a standby again, it would follow with rows that no other node has.
#[actix::test]
async fn poll_records_second_primary() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    let copy = server.assign_copy_id().await.expect("a copy ID is assigned");
    node.lease(2);
    node.update_view(|view| view.cluster.pause = Some(Pause::default()));
    lock(&node.context.guarding.deadline).knows_guard = true;
    node.runs_at(server_with_facts(false, 3).await);
    poll(&node.context, 0).await;
    assert_eq!(server.second_primary_timeline(copy).await, Ok(Some(3)));
    let sql = node.context.seen.borrow().server.sql.clone().expect("the server responds");
    assert!(
        !sql.names_are_ours,
        "n9 was set manually, and the replicated state does not rely on it"
    );
}

/// Otherwise the arbiter would mistake the standby's own writes for a leader's commits (P2).
#[actix::test]
async fn poll_reports_that_standby_was_second_primary() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    let copy = server.assign_copy_id().await.expect("a copy ID is assigned");
    node.context.seen.borrow_mut().local_copy.id = copy;
    server.record_second_primary(3).await.expect("noted");
    node.runs_at(server_with_facts(true, 3).await);
    poll(&node.context, 0).await;
    let sql = node.context.seen.borrow().server.sql.clone().expect("the server responds");
    assert!(sql.wrote_without_lease());
}

/// The previous session may still be open to a server that is about to exit.
#[actix::test]
async fn poll_connects_to_current_listen_address() {
    let node = FakeNode::new("");
    let timeline = async |on: u32| {
        node.runs_at(server_with_facts(false, on).await);
        poll(&node.context, 0).await;
        node.context.seen.borrow().server.sql.as_ref().map(|sql| sql.timeline)
    };
    assert_eq!([timeline(1).await, timeline(2).await], [Some(1), Some(2)]);
}

#[test]
fn poll_failure_is_logged_on_change_and_on_recovery() {
    let failure = |denied| SqlFailure { text: "no".into(), denied };
    let (denied, failed) = (failure(true), failure(false));
    assert_eq!(change(None, Some(&denied), false), Some(Change::Denied("no")));
    assert_eq!(change(Some(&denied), Some(&failed), false), Some(Change::Failed("no")));
    assert_eq!(change(Some(&failed), Some(&failed), false), None);
    assert_eq!(change(Some(&failed), None, true), Some(Change::Ended));
    assert_eq!(change(Some(&failed), None, false), None, "the server may merely have stopped");
    assert_eq!(change(None, None, true), None);
}

/// The flows' decisions depend on the server's state.
#[actix::test]
async fn server_state_change_triggers_ha_iteration() {
    let node = FakeNode::new("");
    assert_eq!(fingerprint(&node.context), (None, false, false));
    node.context.seen.borrow_mut().server.postmaster_alive = true;
    node.context.seen.borrow_mut().server.sql_failure = Some(SqlFailure::default());
    for in_recovery in [true, false] {
        node.set_sql_facts(SqlFacts { in_recovery, ..SqlFacts::default() });
        assert_eq!(fingerprint(&node.context), (Some(in_recovery), true, true));
    }
    poll(&node.context, 0).await;
    assert!(node.is_woken().await, "nothing listens at the server's address");
    poll(&node.context, 0).await;
    assert!(!node.is_woken().await, "the state is unchanged");
}
