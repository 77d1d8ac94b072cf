use std::os::unix::process::CommandExt;
use std::process::Command;

use super::*;
use crate::node::standby::repair;
use crate::node::testing::FakeNode;
use crate::operations::promote::restart::{restart_with_archive, restart_without_archive};
use crate::postgres::datadir::inspect::{COPIED, STARTED};
use crate::postgres::testing::{Process, server_with_facts};
use surus_pure::flow::node::State;
use surus_pure::node::standby::repair::Symptom;
use surus_pure::operation::{Source, StopMode};

#[actix::test]
async fn start_waits_until_pg_ctl_has_observed_stop() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    let wait_after_exit = async |died_at: tokio::time::Instant| {
        node.context.seen.borrow_mut().server.died_at = Some(died_at);
        wait_for_pg_ctl_stop(&node.context, &server).await.expect("the wait succeeds");
    };
    let died_at = tokio::time::Instant::now();
    wait_after_exit(died_at).await;
    assert!(died_at.elapsed() >= PG_CTL_POLL_WAIT);
    std::fs::write(server.data_dir.join("postmaster.pid"), "7").expect("written");
    let immediate =
        tokio::time::timeout(Duration::ZERO, wait_after_exit(tokio::time::Instant::now())).await;
    assert!(immediate.is_ok(), "after a crash there is no pg_ctl to wait for");
}

/// A busy host may delay pg_ctl's next check. It would then find the next server and report after a
/// minute that the server does not shut down.
#[actix::test]
async fn start_waits_for_delayed_pg_ctl() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    let began = tokio::time::Instant::now();
    let mut pg_ctl = Command::new("sh");
    let mut pg_ctl = pg_ctl.arg0("pg_ctl").args(["-c", "sleep 1; :", "stop"]).spawn().expect("sh");
    node.context.seen.borrow_mut().server.died_at = Some(tokio::time::Instant::now());
    wait_for_pg_ctl_stop(&node.context, &server).await.expect("the wait succeeds");
    assert!(began.elapsed() >= Duration::from_secs(1));
    assert!(pg_ctl.wait().expect("pg_ctl exits").success());
}

/// A reload changed the port. After the restart, a promotion through the old port would fail.
#[actix::test]
async fn promotion_restart_uses_configured_port() {
    let node = FakeNode::new("");
    node.install_programs();
    let restarted = restart_without_archive(&node.context).await;
    assert!(restarted.is_err(), "no guard is armed");
    assert_eq!(node.context.server().expect("the node has a server").connection.port, 5432);
}

/// The next server, or pg_rewind, may need a restore_command that hung during an earlier start.
#[actix::test]
async fn restore_command_is_disabled_for_one_server_only() {
    let node = FakeNode::new("");
    node.install_programs();
    let is_disabled = || repair::findings(&node.context).bypasses_archive;
    let disable = || {
        repair::report(&node.context, Symptom::ArchiveSkipped);
        assert!(is_disabled());
    };
    disable();
    let started = start(&node.context, StartAs::Primary { epoch: 3 }).await;
    assert!(started.is_err() && !is_disabled(), "no guard is armed");
    disable();
    let restarted = restart_with_archive(&node.context).await;
    assert!(restarted.is_err() && !is_disabled(), "no guard is armed");
    disable();
    stop(&node.context, StopMode::Fast).await.expect("no server is running");
    assert!(!is_disabled());
}

/// Simulates a standby that was started manually on port 2.
fn started_manually(node: &FakeNode) -> Process {
    node.install_programs();
    let server = node.context.server().expect("the node has a server");
    let running = Process::start(&server, "postgres", "");
    let lock = format!("{}\n{}\n7\n2\n\n\n\nstandby\n", running.pid(), server.data_dir.display());
    std::fs::write(server.data_dir.join("postmaster.pid"), lock).expect("written");
    running
}

/// Otherwise two clusters would serve under one scope (P3).
#[actix::test]
async fn running_server_of_different_cluster_is_not_adopted() {
    let node = FakeNode::new("");
    let _running = started_manually(&node);
    node.lease(2);
    let refused = start(&node.context, StartAs::Standby { source: None }).await;
    assert!(
        refused.expect_err("the data belongs to a different cluster").says("refusing to start it")
    );
}

/// The server was started manually during a pause, on the port that a reload had configured.
#[actix::test]
async fn already_running_server_is_reached_on_its_actual_port() {
    let node = FakeNode::new("");
    let _running = started_manually(&node);
    start(&node.context, StartAs::Standby { source: None }).await.expect("the server is running");
    assert_eq!(node.context.server().expect("the node has a server").connection.port, 2);
    assert_eq!(
        node.context.seen.borrow().called.role,
        Some(Role::Replica),
        "the callbacks are notified"
    );
}

/// The files may have been written manually, so housekeeping rewrites them.
#[actix::test]
async fn files_of_already_running_server_are_rewritten() {
    let node = FakeNode::new("");
    let running = started_manually(&node);
    node.context.seen.borrow_mut().versions.applied = Some(3);
    start(&node.context, StartAs::Standby { source: None }).await.expect("the server is running");
    assert_eq!(node.context.seen.borrow().versions.applied, None);
    drop(running);
    node.context.seen.borrow_mut().server.postmaster_alive = false;
    assert_eq!(node.context.pg_state(), PgState::Crashed, "no stop was requested");
}

#[actix::test]
async fn state_is_start_failed_between_attempts() {
    let node = FakeNode::new("");
    node.install_programs();
    start(&node.context, StartAs::Primary { epoch: 1 }).await.expect_err("no guard is armed");
    assert!(node.context.seen.borrow().server.failures.start.is_some());
    stop(&node.context, StopMode::Fast).await.expect("no server is running");
    assert_eq!(node.context.pg_state(), PgState::StartFailed);
}

/// The thread of a cancelled start keeps running briefly. Its marker file would declare the next
/// build's partial data complete.
#[actix::test]
async fn started_marker_is_written_in_order() {
    let node = FakeNode::new("");
    node.has_data();
    let server = node.context.server().expect("the node has a server");
    server.data().mark_unfinished(COPIED).expect("marked");
    let observer = server.clone();
    let earlier = server.held.changing(move || {
        std::thread::sleep(Duration::from_millis(300));
        observer.data().unfinished()
    });
    let start_as = StartAs::Standby { source: None };
    let (seen, _) = tokio::join!(earlier, started(&node.context, &server, &start_as));
    let [before, after] = [COPIED, STARTED].map(|mark| Ok(Some(mark.to_owned())));
    assert_eq!((seen, server.data().unfinished()), (Ok(before), after));
}

/// Otherwise load balancers would get a 503 from a ready server while its settings are compared.
#[actix::test]
async fn started_server_is_in_service_immediately() {
    let node = FakeNode::new("");
    node.install("postgres", "exec sleep 9");
    node.runs_at(server_with_facts(false, 1).await);
    let server = node.context.server().expect("the node has a server");
    let start_as = StartAs::Primary { epoch: 3 };
    let _doing = node.context.override_state(PgState::Starting);
    let is_published = async {
        while node.context.pg_state() != PgState::Running {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let is_first = tokio::select! {
        () = is_published => true,
        _ = started(&node.context, &server, &start_as) => false,
    };
    assert!(is_first, "the state is published before the slow binaries finish");
    // Otherwise a standby leader's next HA loop iteration would also run on_start.
    assert_eq!(node.context.seen.borrow().called.role, Some(Role::Primary));
}

#[test]
fn syncfs_is_used_from_postgres_14() {
    let trusted = |major| syncfs_argument(Version::major_release(major)).is_some();
    assert!(!trusted(13) && trusted(14) && trusted(18));
}

/// Otherwise the bootstrap would wait a day for WAL that no member has.
#[test]
fn standby_cluster_bootstrap_counts_as_build() {
    assert!(may_build(Phase::Building) && may_build(Phase::Initialising));
    assert!(!may_build(Phase::Following) && !may_build(Phase::Recovering));
}

#[actix::test]
async fn start_during_build_returns_postmaster_result() {
    let node = FakeNode::new("");
    node.context.seen.borrow_mut().node_state = Some(State::Building);
    for ended in [Ok(()), Err(Problem::new("it ended"))] {
        let begun = std::future::ready(ended.clone());
        let waits = until_ready(&node.context, begun, std::future::pending());
        assert_eq!(waits.await, ended);
    }
}

/// A new replica is then rebuilt. Any other standby waits, because its upstream may merely be down.
#[actix::test]
async fn only_new_replica_fails_on_missing_wal() {
    let node = FakeNode::new("");
    let fails = async |state: State| {
        node.context.seen.borrow_mut().node_state = Some(state);
        let never_ready = std::future::pending::<Result<(), Problem>>();
        let segment = std::future::ready(String::from("000000010000000000000003"));
        let waits = until_ready(&node.context, never_ready, segment);
        tokio::time::timeout(Duration::ZERO, waits).await.is_ok()
    };
    assert!(fails(State::Building).await && !fails(State::Following).await);
}

/// Otherwise the upstream would reject the login. The node's logical slots also date from its time
/// as leader, and a consumer that resumed from them would miss changes.
#[actix::test]
async fn standby_start_updates_passfile_and_slots() {
    let more = "  authentication:\n    superuser: {username: boss}\n    \
        replication: {username: rep, password: other}\n";
    let node = FakeNode::new(more);
    node.install_programs();
    let server = node.context.server().expect("the node has a server");
    let staged = server.state_dir.join("slot.cdc");
    std::fs::write(&staged, "").expect("written");
    std::fs::write(server.data_dir.join("PG_VERSION"), "16").expect("written");
    let source = Source { member: "n2".into(), host: "10.0.0.2".into(), port: 5432, slot: None };
    let started = start(&node.context, StartAs::Standby { source: Some(source) }).await;
    assert!(started.is_err(), "no PostgreSQL is installed");
    let passwords = std::fs::read_to_string(&server.pgpass).expect("written");
    assert!(passwords.contains("10.0.0.2:5432:*:rep:other"), "{passwords}");
    assert!(
        server.state_dir.join("logical_slots").exists(),
        "the node's own slots are marked as not ready"
    );
    assert!(!staged.exists(), "the slots staged for this start are consumed");
}

/// Otherwise the child would be awaited as a starting server, and its exit would fail the start.
#[actix::test]
async fn orphaned_child_is_not_taken_for_server() {
    let node = FakeNode::new("");
    node.install_programs();
    let server = node.context.server().expect("the node has a server");
    let _child = Process::start(&server, "postgres", "sleep 0.2; exit");
    let started = start(&node.context, StartAs::Standby { source: None }).await;
    let refused = started.expect_err("there is no data");
    assert!(refused.says("contains no cluster to start"), "{refused}");
}

/// Returns a node that tried to start a standby on flushed data and failed for lack of PostgreSQL.
async fn after_standby_start() -> FakeNode {
    let node = FakeNode::new("");
    node.install_programs();
    let data_dir = node.dir.path().join("data");
    std::fs::write(data_dir.join("PG_VERSION"), "16").expect("written");
    std::fs::write(data_dir.join("standby.signal"), "").expect("written");
    node.context.seen.borrow_mut().local_copy.is_flushed = true;
    let started = start(&node.context, StartAs::Standby { source: None }).await;
    assert!(started.is_err(), "no PostgreSQL is installed");
    node
}

/// After a crash, PostgreSQL must fsync every file that it has written since.
#[actix::test]
async fn flushed_flag_applies_to_one_start() {
    let node = after_standby_start().await;
    assert!(!node.context.seen.borrow().local_copy.is_flushed);
}

/// The slots caught up while the standby was following. Otherwise a failover after any restart
/// would lose the consumers' positions.
#[actix::test]
async fn restarted_standby_keeps_logical_slots() {
    let node = after_standby_start().await;
    let state_file =
        node.context.server().expect("the node has a server").state_dir.join("logical_slots");
    assert!(!state_file.exists(), "nothing has changed");
}

/// A later attempt must not adopt the configuration that came with a copy of another cluster.
#[actix::test]
async fn unused_patroni_cache_is_moved_aside_before_start() {
    let node = FakeNode::new("");
    let server = node.context.server().expect("the node has a server");
    let exists = |name: &str| server.data_dir.join(name).exists();
    std::fs::write(server.data_dir.join("patroni.dynamic.json"), "{}").expect("written");
    adoption::warn_before_start(&node.context, &server).await.expect("the file is moved");
    assert!(!exists("patroni.dynamic.json") && exists("patroni.dynamic.json.before-surus"));
    assert!(server.state_dir.join(crate::state_files::IGNORED_CONFIG).exists());
}
