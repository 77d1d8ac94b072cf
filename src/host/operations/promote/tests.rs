use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::SeqCst;

use super::*;
use crate::guard::Guard;
use crate::node::testing::FakeNode;
use crate::postgres::testing::{Process, facts, server_with_columns, server_with_row};
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::state::Sync;
use surus_pure::postgres::guc::recovery::setting_in;

/// Otherwise the promotion would count as unguarded, stopping PostgreSQL and releasing the lease.
#[actix::test]
async fn promotion_survives_daemon_restart() {
    let node = FakeNode::new("");
    let waits = async |deadline: Millis, at_most: Duration| {
        let guard = Rc::new(Guard::without_process(7, deadline));
        *node.context.guarding.process.borrow_mut() = Some(guard);
        let promoting = promote(&node.context, 0);
        tokio::time::timeout(at_most, promoting).await.is_err()
    };
    let (short, long) = (Duration::from_millis(100), Duration::from_secs(30));
    assert!(waits(clock::now() + 60_000, short).await, "no renewal has been acknowledged yet");
    assert!(!waits(clock::now(), long).await, "the guard's deadline has passed");
}

/// Otherwise the first writes would use a standby's settings.
#[actix::test]
async fn primary_settings_are_applied_before_promotion() {
    let node = FakeNode::armed("  parameters_primary: {work_mem: 9MB}\n");
    promote(&node.context, 0).await.expect_err("no PostgreSQL is running");
    let conf = std::fs::read_to_string(node.dir.path().join("data/postgresql.conf"));
    let conf = conf.expect("the file is written");
    assert_eq!(setting_in(&conf, "work_mem").as_deref(), Some("9MB"));
}

/// The data may have been replaced since the last inspection (P3).
#[actix::test]
async fn data_of_different_cluster_is_not_promoted() {
    let node = FakeNode::armed("");
    node.lease(1);
    let refused =
        promote(&node.context, 0).await.expect_err("the data belongs to a different cluster");
    assert!(refused.says("refusing to start it"), "{refused}");
}

/// The standbys would count as synchronous but lack the first commits, which wait for none (P2).
#[actix::test]
async fn leader_is_not_promoted_again_while_sync_standbys_are_set() {
    let node = FakeNode::armed("");
    node.update_view(|view| {
        let (leader, sync_standby) = (view.own_name.clone(), vec![String::from("n2")]);
        view.cluster.revoked = vec![NodeKey([7; 32])];
        view.cluster.sync = Some(Sync { leader, sync_standby, ..Sync::default() });
    });
    assert_eq!(promote(&node.context, 0).await, Ok(Report::HasLed));
    node.set_sql_facts(SqlFacts::default());
    assert!(
        promote(&node.context, 0).await.is_err(),
        "a server that is already writable is checked further"
    );
}

/// Another leader may have started that timeline since. Reusing it would get PostgreSQL stopped and
/// a member with less WAL elected.
#[actix::test]
async fn reserved_timeline_is_not_started_twice() {
    let node = FakeNode::armed("");
    let leads_again = async |timeline| {
        node.set_sql_facts(SqlFacts { timeline, in_recovery: true, ..SqlFacts::default() });
        promote(&node.context, 4).await == Ok(Report::HasLed)
    };
    assert_eq!((leads_again(4).await, leads_again(3).await), (true, false));
}

/// The promotion would fail, and the release of the lease would end the crash recovery (P9).
#[actix::test]
async fn recovering_former_primary_returns_its_lease() {
    let node = FakeNode::armed("");
    std::fs::write(node.dir.path().join("data/standby.signal"), "").expect("written");
    assert_eq!(promote(&node.context, 1).await, Ok(Report::HasLed));
}

/// Such commits may be acknowledged, and a standby without them would count as synchronous (P2).
#[actix::test]
async fn unverified_commit_wait_is_not_recorded() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    let synchronous_standby_names = STRICT_PLACEHOLDER.to_owned();
    node.set_sql_facts(SqlFacts { synchronous_standby_names, ..SqlFacts::default() });
    record_commits_wait(&node.context, &server, (3, 7)).await;
    assert_eq!(node.context.seen.borrow().server.first_names, None, "the server does not respond");
}

/// Otherwise nothing would explain for five minutes why the cluster accepts no writes.
#[actix::test]
async fn promotion_logs_wait_for_archive() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    std::fs::write(server.data_dir.join("standby.signal"), "").expect("written");
    let title = "postgres: demo: startup recovering 000000010000000000000003";
    let _startup = Process::start(&server, title, "sleep 60 &");
    let logged = async {
        while node.context.seen.borrow().warned.is_empty() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        never = warn_about_slow_restore(&node.context, &server, Duration::ZERO, PRE_PROMOTE_MAX) => match never {},
        () = logged => {}
    }
    let warned = node.context.seen.borrow().warned.clone();
    assert!(warned.starts_with("the promotion is waiting for restore_command"), "{warned}");
}

/// The script may have failed to fence the former leader.
#[actix::test]
async fn promotion_requires_successful_pre_promote() {
    let node = FakeNode::new("  pre_promote: test -e DIR/yes\n");
    assert!(pre_promote(&node.context).await.is_err());
    assert!(node.context.seen.borrow().pre_promote_failed.is_some());
    assert!(node.context.seen.borrow().serial > 0, "the arbiter is notified");
    std::fs::write(node.dir.path().join("yes"), "").expect("written");
    assert!(pre_promote(&node.context).await.is_ok());
}

/// A timeout counts as a failure, and another member is tried.
#[actix::test]
async fn hanging_pre_promote_times_out() {
    let node = FakeNode::new("  pre_promote: sleep 600\n");
    let refused = pre_promote_within(&node.context, Duration::from_millis(300)).await;
    let refused = refused.expect_err("the script did not succeed");
    assert!(refused.says("sleep did not end within"), "{refused}");
    assert!(
        node.context.seen.borrow().pre_promote_failed.is_some(),
        "otherwise the node would be chosen again"
    );
}

/// PostgreSQL picks the first unused timeline ID, which another leader may also pick.
#[actix::test]
async fn promotion_skips_timelines_below_reserved_one() {
    let node = FakeNode::armed("");
    promote(&node.context, 4).await.expect_err("no PostgreSQL is running");
    let wal = node.dir.path().join("data/pg_wal");
    let is_skipped = |number: u32| wal.join(format!("{number:08X}.history")).exists();
    assert_eq!([2, 3, 4].map(is_skipped), [true, true, false]);
}

/// Returns once the fake PostgreSQL has received the expected query.
async fn until_queried(queries: std::sync::mpsc::Receiver<bool>) {
    let is_queried = async {
        while !queries.try_iter().any(|matches_query| matches_query) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), is_queried).await.expect("the query is sent");
}

/// PostgreSQL's own checkpoint takes minutes, and a member that needs a rewind would wait for it.
#[actix::test]
async fn checkpoint_follows_promotion_immediately() {
    let node = FakeNode::armed("");
    let (query_sender, queries) = std::sync::mpsc::channel();
    let login = server_with_columns(move |query| {
        query_sender.send(query.contains("CHECKPOINT")).ok();
        match query.contains(crate::postgres::client::urgent::POSITION) {
            true => ["5", "0/1"].map(|value| ("x", value.to_owned())).into(),
            false => facts(false, 5),
        }
    });
    node.runs_at(login.await);
    node.set_sql_facts(SqlFacts::default());
    let _running =
        Process::start(&node.context.server().expect("the node has a server"), "postgres", "");
    let promoted = promote(&node.context, 0).await;
    assert!(matches!(promoted, Ok(Report::Promoted { timeline: 5, .. })), "{promoted:?}");
    until_queried(queries).await;
}

/// With max_standby_streaming_delay = -1, their queries would block replay and all writes forever.
#[actix::test]
async fn promotion_checks_for_conflicting_sessions() {
    let node = FakeNode::armed("");
    let (query_sender, queries) = std::sync::mpsc::channel();
    let login = server_with_row(move |query| {
        query_sender.send(query.contains("RecoveryConflict")).ok();
        vec![String::from("t")]
    });
    node.runs_at(login.await);
    let server = node.context.server().expect("the node has a server");
    let recovers = "trap '' USR1; echo > ready; while :; do sleep 0.01; done";
    let _running = Process::start(&server, "postgres", recovers);
    while !server.data_dir.join("ready").exists() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    tokio::select! {
        ended = end_recovery(&node.context, (&server, None), None) => panic!("recovery must still be running: {ended:?}"),
        () = until_queried(queries) => {}
    }
}

/// The archive may lack the WAL that replay is waiting for, while another member could lead.
#[actix::test]
async fn promotion_is_abandoned_when_replay_stalls() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    let polls = AtomicU32::new(1);
    let moves = || {
        let replay_lsn = Lsn(polls.fetch_add(1, SeqCst).into());
        Some(SqlFacts { in_recovery: true, replay_lsn, ..SqlFacts::default() })
    };
    // Longer than the interval of the measurements.
    let (limit, work) = (1_500, std::future::pending::<Result<(), Problem>>);
    let (stalls, replays) = (Recovery::begin(Step::Promotion), Recovery::begin(Step::Promotion));
    tokio::select! {
        biased;
        _ = replays.supervise((&server, moves), limit, work()) => panic!("replay is progressing"),
        ended = stalls.supervise((&server, || None), limit, work()) => {
            assert!(ended.is_err_and(|problem| problem.says("has made no progress")));
        }
    }
}
