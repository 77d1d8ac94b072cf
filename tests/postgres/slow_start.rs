//! Tests server starts that wait for an operator-supplied command or for recovery.
use std::net::TcpListener;
use std::path::Path;
use std::time::{Duration, Instant};

use surus_host::node::config_files;
use surus_host::operations::execute;
use surus_host::postgres::conf::files::Signal;
use surus_host::postgres::postmaster::start::Ready;
use surus_pure::flow::node::State;
use surus_pure::operation::{Operation, Report, Source, StartAs, StartFault, StopMode};

use crate::contract::Site;
use crate::harness::{Fixture, LONG, sql};
use crate::operations::RealNode;

pub async fn execute_ok(daemon: &mut RealNode, operation: Operation) -> Report {
    let name = format!("{operation:?}");
    daemon.execute(operation).await.unwrap_or_else(|problem| panic!("{name}: {problem}"))
}

pub fn primary(daemon: &RealNode) -> Operation {
    Operation::StartPostgres { start_as: StartAs::Primary { epoch: daemon.epoch() } }
}

pub fn standby() -> Operation {
    Operation::StartPostgres { start_as: StartAs::Standby { source: None } }
}

pub fn stop(mode: StopMode) -> Operation {
    Operation::StopPostgres { mode }
}

pub async fn bootstrapped_node(dir: &Path, more: &str) -> RealNode {
    let mut daemon = RealNode::new(dir, more).await;
    let start = primary(&daemon);
    let epoch = daemon.epoch();
    for operation in [
        Operation::ArmGuard { epoch },
        Operation::CreateCluster { method: "initdb".into() },
        start,
        Operation::CreateRoles,
        Operation::SealCluster,
    ] {
        execute_ok(&mut daemon, operation).await;
    }
    daemon
}

/// Otherwise, after a full cluster stop, every start would give the archive a minute and be
/// abandoned after ten seconds, forever.
#[actix::test]
async fn start_without_leader_does_not_wait_for_hung_archive() {
    let Some(fixture) = Fixture::new() else { return };
    let more = "  parameters: {archive_mode: 'on', archive_command: 'exec sleep 600'}\n";
    let mut daemon = bootstrapped_node(fixture.dir.path(), more).await;
    let server = daemon.0.server().expect("the node has a server");
    sql(&server, "CREATE TABLE t AS SELECT 1 AS x").await;
    sql(&server, "SELECT pg_catalog.pg_switch_wal()").await;
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
    let waiting = server.wal().waiting_for_archive().expect("read");
    assert!(!waiting.is_empty());
    let started = Instant::now();
    execute_ok(&mut daemon, standby()).await;
    let elapsed = started.elapsed();
    assert!(elapsed < Duration::from_secs(55), "the start waited a full minute for the archive");
    let kept = server.preserved_files().expect("read");
    let still_waiting = server.wal().waiting_for_archive().expect("read");
    assert!(waiting.iter().all(|name| kept.contains(name) || still_waiting.contains(name)));
    // A start that took at most five seconds has finished the archiving attempt and copies.
    assert!(
        kept == waiting || elapsed > Duration::from_secs(5),
        "the segments are kept for periodic maintenance to archive"
    );
}

/// Otherwise an unavailable archive and the resulting full disk would keep the cluster down.
#[actix::test]
async fn start_without_leader_needs_no_space_for_pending_wal() {
    let Some(fixture) = Fixture::new() else { return };
    let more = "  parameters: {archive_mode: 'on', archive_command: 'false'}\n";
    let mut daemon = bootstrapped_node(fixture.dir.path(), more).await;
    let server = daemon.0.server().expect("the node has a server");
    sql(&server, "SELECT pg_catalog.pg_switch_wal()").await;
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
    std::fs::write(server.wal().unarchived_dir(), "in the way").expect("written");
    let waiting = server.wal().waiting_for_archive().expect("read");
    execute_ok(&mut daemon, standby()).await;
    assert!(
        !waiting.is_empty() && server.wal().waiting_for_archive() == Ok(waiting),
        "the segments remain pending"
    );
}

/// A standby leaves archiving to its leader, which treats all received WAL as already archived.
#[actix::test]
async fn former_primary_archives_pending_wal_before_following() {
    let Some(fixture) = Fixture::new() else { return };
    let archive = fixture.archive();
    let to = archive.display();
    let command = format!("test -e {to}/mended && cp %p {to}/%f");
    let more = format!("  parameters: {{archive_mode: 'on', archive_command: '{command}'}}\n");
    let mut daemon = bootstrapped_node(fixture.dir.path(), &more).await;
    let server = daemon.0.server().expect("the node has a server");
    sql(&server, "SELECT pg_catalog.pg_switch_wal()").await;
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
    let waiting = server.wal().waiting_for_archive().expect("read");
    std::fs::write(archive.join("mended"), "").expect("written");
    let leader = Source { member: "n2".into(), host: "127.0.0.1".into(), port: 1, slot: None };
    let start_as = StartAs::Standby { source: Some(leader) };
    execute_ok(&mut daemon, Operation::StartPostgres { start_as }).await;
    assert!(!waiting.is_empty() && waiting.iter().all(|name| archive.join(name).exists()));
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
}

/// During a start, periodic maintenance finds no server to reload and would treat the change as
/// applied.
#[actix::test]
async fn config_change_during_start_is_not_lost() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = bootstrapped_node(fixture.dir.path(), "").await;
    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
    daemon.0.seen.borrow_mut().versions.dynamic = Some(1);
    let start = primary(&daemon);
    let change = async {
        // The start has already read the configuration by the time it writes the files.
        let conf =
            daemon.0.server().expect("the node has a server").data_dir.join("postgresql.conf");
        std::fs::remove_file(&conf).expect("postgresql.conf exists");
        while !conf.exists() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let versions = &mut daemon.0.seen.borrow_mut().versions;
        (versions.dynamic, versions.applied) = (Some(2), Some(2));
    };
    let (started, ()) = tokio::join!(execute(daemon.0.clone(), start), change);
    started.expect("the server starts");
    assert_eq!(
        daemon.0.seen.borrow().versions.applied,
        Some(1),
        "the configuration must be written again"
    );
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
}

/// The guard may have stopped the server while the daemon was down. That is not a failure of the
/// cluster being bootstrapped.
#[actix::test]
async fn bootstrap_step_restarts_stopped_server() {
    let Some(fixture) = Fixture::new() else { return };
    // This line continues the `authentication` section.
    let more = "    rewind: {username: mender, password: c-secret}\n";
    let mut daemon = RealNode::new(fixture.dir.path(), more).await;
    let (epoch, start) = (daemon.epoch(), primary(&daemon));
    for operation in [
        Operation::ArmGuard { epoch },
        Operation::CreateCluster { method: "initdb".into() },
        start,
        stop(StopMode::Immediate),
        Operation::CreateRoles,
    ] {
        execute_ok(&mut daemon, operation).await;
    }
    let server = daemon.0.server().expect("the node has a server");
    let roles = "SELECT count(*) FROM pg_catalog.pg_roles WHERE rolname IN ('rep', 'mender')";
    assert_eq!(sql(&server, roles).await.as_deref(), Some("2"));
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
}

/// PostgreSQL runs `restore_command` before it accepts connections, so no node could become leader
/// after a full cluster stop. Source: zalando/spilo#723, wal-g/wal-g#1198.
#[actix::test]
async fn standby_starts_despite_hung_restore_command() {
    let Some(fixture) = Fixture::new() else { return };
    let more = "  recovery_conf: {restore_command: 'exec sleep 600'}\n";
    let mut daemon = bootstrapped_node(fixture.dir.path(), more).await;
    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
    execute_ok(&mut daemon, standby()).await;
    let server = daemon.0.server().expect("the node has a server");
    assert_eq!(sql(&server, "SHOW restore_command").await.as_deref(), Some(""));
    daemon.0.seen.borrow_mut().node_state = Some(State::Following);
    assert_eq!(daemon.0.machines.borrow()["standby"].1.state, "bypassing_archive");
    let command_reinstated = async {
        while daemon.0.machines.borrow()["standby"].1.state != "replicating" {
            if let Some(sql) = &mut daemon.0.seen.borrow_mut().server.sql {
                sql.replication_state = Some("streaming".into());
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(LONG, command_reinstated)
        .await
        .expect("restore_command is reinstated once the standby streams");
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
}

/// The first start is dropped, as in a restart of the daemon.
#[actix::test]
async fn resumed_start_bypasses_hung_restore_command() {
    let Some(fixture) = Fixture::new() else { return };
    let more = "  recovery_conf: {restore_command: 'exec sleep 600'}\n";
    let mut daemon = bootstrapped_node(fixture.dir.path(), more).await;
    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
    let server = daemon.0.server().expect("the node has a server");
    tokio::select! {
        started = daemon.execute(standby()) => panic!("the start is not blocked: {started:?}"),
        _ = server.restore_command_hangs(Duration::ZERO) => {}
    }
    tokio::time::timeout(LONG, execute_ok(&mut daemon, standby())).await.expect("the start ends");
    assert_eq!(sql(&server, "SHOW restore_command").await.as_deref(), Some(""));
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
}

/// `timeout -s KILL` terminates the command this way, which makes PostgreSQL exit. Once the leader
/// is lost, no standby could otherwise restart and no member could become leader.
#[actix::test]
async fn standby_starts_despite_killed_restore_command() {
    let Some(fixture) = Fixture::new() else { return };
    let more = "  recovery_conf: {restore_command: 'kill -9 $$'}\n";
    let mut daemon = bootstrapped_node(fixture.dir.path(), more).await;
    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
    execute_ok(&mut daemon, standby()).await;
    let server = daemon.0.server().expect("the node has a server");
    assert_eq!(sql(&server, "SHOW restore_command").await.as_deref(), Some(""));
    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
}

/// After a daemon restart, a leader's server that is in recovery must not count as writable yet.
#[actix::test]
async fn resumed_start_waits_for_end_of_recovery() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = bootstrapped_node(fixture.dir.path(), "").await;
    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
    let server = daemon.0.server().expect("the node has a server");
    let stuck = fixture.dir.path().join("stuck");
    std::fs::write(&stuck, "").expect("write");
    let mut files = config_files::files(&daemon.0, &server, None).await.expect("files");
    files.signal = Signal::Recovery;
    files.postgresql_conf.get_or_insert_default().push_str(&format!(
        "restore_command = 'while test -e {}; do sleep 0.1; done; false'\n",
        stuck.display()
    ));
    server.start(&files, LONG, Ready::LeaseStatus).await.expect("the server starts recovery");
    let start = primary(&daemon);
    let early = tokio::time::timeout(Duration::from_secs(2), daemon.execute(start.clone())).await;
    assert!(early.is_err(), "the server does not accept writes yet: {early:?}");
    std::fs::remove_file(&stuck).expect("the file exists");
    execute_ok(&mut daemon, start).await;
    sql(&server, "CREATE TABLE t AS SELECT 1 AS x").await;
}

/// Otherwise an hours-long base backup could be discarded and repeated while the port is in use.
#[actix::test]
async fn port_in_use_is_not_blamed_on_data() {
    let Some(fixture) = Fixture::new() else { return };
    // With the logging collector enabled, the reason is in the collector's log file.
    let more = "  parameters: {logging_collector: 'on'}\n";
    let mut daemon = bootstrapped_node(fixture.dir.path(), more).await;
    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
    execute_ok(&mut daemon, Operation::ExamineCopy).await; // the previous shutdown is not examined
    let port = daemon.0.postgresql().expect("the postgresql section").port;
    let taken = TcpListener::bind(("127.0.0.1", port)).expect("the port is free");
    let refused = daemon.execute(standby()).await.expect_err("the port is in use");
    assert!(refused.says("FATAL"), "the error quotes PostgreSQL's message: {refused}");
    let found = execute_ok(&mut daemon, Operation::ExamineCopy).await;
    assert_eq!(found, Report::Examined(StartFault::Elsewhere));
    drop(taken);
    execute_ok(&mut daemon, standby()).await;
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
}
