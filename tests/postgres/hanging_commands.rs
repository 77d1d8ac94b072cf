//! Tests that a slow or hung operator-supplied command does not block a leader change.
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use surus_host::node::api::reload::reload;
use surus_host::node::api::requests::serve_requests;
use surus_host::node::slots::logical;
use surus_host::postgres::postmaster::start::Ready;
use surus_host::postgres::postmaster::stop::StoppedBy;
use surus_host::rest::handle::Request;
use surus_pure::cluster::slots::logical::LogicalSlotTracker;
use surus_pure::cluster::state::command::Command;
use surus_pure::config::Dynamic;
use surus_pure::flow::node::State;
use surus_pure::operation::{Operation, Report, StartAs, StopMode};
use surus_pure::postgres::state::PgState;
use surus_pure::postgres::wal::lsn::Lsn;

use crate::contract::Site;
use crate::harness::*;
use crate::operations::RealNode;
use crate::ports::free_ports;

/// Returns a node with a running primary and the lines `more` in its `postgresql` section.
async fn primary(dir: &Path, more: &str) -> RealNode {
    let mut daemon = RealNode::new(dir, more).await;
    let epoch = daemon.epoch();
    done(&mut daemon, Operation::ArmGuard { epoch }).await;
    done(&mut daemon, Operation::CreateCluster { method: "initdb".into() }).await;
    done(&mut daemon, Operation::StartPostgres { start_as: StartAs::Primary { epoch } }).await;
    done(&mut daemon, Operation::CreateRoles).await;
    done(&mut daemon, Operation::SealCluster).await;
    let server = daemon.0.server().expect("the node has a server");
    let system_identifier =
        server.control().await.expect("read the control file").system_identifier;
    let config = serde_json::json!({});
    let initialized =
        Command::Initialised { epoch, system_identifier, config, defaults: None, copy: 0 };
    done(&mut daemon, Operation::Propose { command: initialized }).await;
    daemon
}

async fn done(daemon: &mut RealNode, operation: Operation) -> Report {
    daemon.execute(operation).await.expect("the operation succeeds")
}

fn run_count(run_log: &Path) -> usize {
    std::fs::read_to_string(run_log).unwrap_or_default().lines().count()
}

/// A leader that has lost its lease has no time to run the script.
/// Spec: HK-4.
#[actix::test]
async fn before_stop_runs_before_each_requested_stop() {
    let Some(fixture) = Fixture::new() else { return };
    let run_log = fixture.dir.path().join("data/ran");
    let script = format!("  before_stop: sh -c 'echo >> {}'\n", run_log.display());
    let mut daemon = primary(fixture.dir.path(), &script).await;
    let epoch = daemon.epoch();
    let stops = [
        (StopMode::Immediate, State::Demoting, 0),
        (StopMode::Immediate, State::Rebuilding, 1),
        (StopMode::Fast, State::ShuttingDown, 2),
    ];
    for (mode, state, ran) in stops {
        daemon.0.seen.borrow_mut().node_state = Some(state);
        done(&mut daemon, Operation::StopPostgres { mode }).await;
        assert_eq!(run_count(&run_log), ran, "{state:?}");
        done(&mut daemon, Operation::ArmGuard { epoch }).await;
        done(&mut daemon, Operation::StartPostgres { start_as: StartAs::Primary { epoch } }).await;
    }
    done(&mut daemon, Operation::StopPostgres { mode: StopMode::Immediate }).await;
    assert_eq!(run_count(&run_log), 2);
}

#[actix::test]
async fn hung_before_stop_is_terminated_and_shutdown_is_clean() {
    let Some(fixture) = Fixture::new() else { return };
    let script = "  before_stop: sh -c 'sleep 600; true'\n";
    let mut daemon = primary(fixture.dir.path(), script).await;
    let started = Instant::now();
    let stopped = done(&mut daemon, Operation::StopPostgres { mode: StopMode::Fast }).await;
    assert!(matches!(stopped, Report::At { lsn, .. } if lsn > Lsn(0)), "{stopped:?}");
    assert!(started.elapsed() > Duration::from_secs(5), "the script was given its full timeout");
}

/// The server also has a primary's slots: replicas find theirs, and no consumer finds a slot that
/// is missing changes.
/// Spec: PR-5.
#[actix::test]
async fn promoted_server_has_primary_settings_immediately() {
    let Some(fixture) = Fixture::new() else { return };
    let roles = "  parameters: {maintenance_work_mem: 1MB}\n  parameters_primary: {maintenance_work_mem: 9MB}\n  \
        pg_hba_replica: [local all all trust, 'host all all 127.0.0.1/32 trust']\n";
    let mut daemon = primary(fixture.dir.path(), roles).await;
    let server = daemon.0.server().expect("the node has a server");
    let rules = "SELECT count(*)::text FROM pg_catalog.pg_hba_file_rules";
    assert_eq!(sql(&server, "SHOW maintenance_work_mem").await.as_deref(), Some("9MB"));
    assert_ne!(sql(&server, rules).await.as_deref(), Some("2"));
    done(&mut daemon, Operation::StopPostgres { mode: StopMode::Fast }).await;
    done(&mut daemon, Operation::StartPostgres { start_as: StartAs::Standby { source: None } })
        .await;
    assert_eq!(sql(&server, "SHOW maintenance_work_mem").await.as_deref(), Some("1MB"));
    assert_eq!(sql(&server, rules).await.as_deref(), Some("2"));
    let config = serde_json::json!({"slots": {"kept": {"type": "physical"}}});
    daemon.0.dynamic.send_replace(Arc::new(Dynamic::from_value(Some(&config))));
    let node = daemon.0.clone();
    let slots_validated = || logical::known(&node) == Ok(LogicalSlotTracker::default());
    assert!(
        !slots_validated(),
        "logical slots may be outdated because the server has been a standby"
    );
    let epoch = daemon.epoch();
    done(&mut daemon, Operation::ArmGuard { epoch }).await;
    done(&mut daemon, Operation::Promote { timeline: 3 }).await;
    assert_eq!(sql(&server, "SHOW maintenance_work_mem").await.as_deref(), Some("9MB"));
    let slots = "SELECT slot_name::text FROM pg_catalog.pg_replication_slots";
    assert_eq!(sql(&server, slots).await.as_deref(), Some("kept"));
    assert!(slots_validated());
    done(&mut daemon, Operation::StopPostgres { mode: StopMode::Immediate }).await;
}

/// Promotes a standby whose `recovery_end_command` executes `end`, and checks that it ran once.
async fn assert_promoted_after_one_run(end: &str) {
    let Some(fixture) = Fixture::new() else { return };
    let run_log = fixture.dir.path().join("data/ran");
    let command = format!("  recovery_conf: {{recovery_end_command: 'echo ran >> ran; {end}'}}\n");
    let mut daemon = primary(fixture.dir.path(), &command).await;
    let epoch = daemon.epoch();
    done(&mut daemon, Operation::StopPostgres { mode: StopMode::Fast }).await;
    done(&mut daemon, Operation::StartPostgres { start_as: StartAs::Standby { source: None } })
        .await;
    done(&mut daemon, Operation::ArmGuard { epoch }).await;
    let promoted = done(&mut daemon, Operation::Promote { timeline: 3 }).await;
    assert!(matches!(promoted, Report::Promoted { timeline: 3, .. }), "{promoted:?}");
    assert_eq!(run_count(&run_log), 1);
    done(&mut daemon, Operation::StopPostgres { mode: StopMode::Immediate }).await;
}

#[actix::test]
async fn slow_recovery_end_command_runs_once() {
    assert_promoted_after_one_run("sleep 5").await;
}

/// `timeout -s KILL` terminates the command this way, which makes PostgreSQL exit. Promotion would
/// otherwise fail on each member in turn, forever.
#[actix::test]
async fn killed_recovery_end_command_does_not_prevent_promotion() {
    assert_promoted_after_one_run("kill -9 $$").await;
}

/// The leader was killed while archiving. PostgreSQL requests the last segment from the archive
/// even if it is in pg_wal, so it would otherwise exit during every member's promotion, forever.
#[actix::test]
async fn truncated_archive_file_does_not_prevent_promotion() {
    let Some(fixture) = Fixture::new() else { return };
    let archive = fixture.archive();
    let command = format!("cp {}/%f %p", archive.display());
    let more = format!("  recovery_conf: {{restore_command: '{command}'}}\n");
    let mut daemon = primary(fixture.dir.path(), &more).await;
    let server = daemon.0.server().expect("the node has a server");
    sql(&server, "CREATE TABLE t AS SELECT 1 AS x").await;
    done(&mut daemon, Operation::StopPostgres { mode: StopMode::Fast }).await;
    let entries = std::fs::read_dir(server.data_dir.join("pg_wal")).expect("pg_wal exists");
    let names = entries.map(|entry| entry.expect("read the directory entry").file_name());
    for segment in names.filter(|name| name.len() == 24) {
        std::fs::write(archive.join(segment), [0u8; 4096]).expect("written");
    }
    done(&mut daemon, Operation::StartPostgres { start_as: StartAs::Standby { source: None } })
        .await;
    // Simulate a reload that changed the port, which takes effect at the next start.
    let mut config = (*daemon.0.config()).clone();
    config.postgresql.as_mut().expect("the postgresql section").port = free_ports(1)[0];
    *daemon.0.config.write().expect("the lock is not poisoned") = Arc::new(config);
    let epoch = daemon.epoch();
    done(&mut daemon, Operation::ArmGuard { epoch }).await;
    let promoted = done(&mut daemon, Operation::Promote { timeline: 3 }).await;
    assert!(matches!(promoted, Report::Promoted { timeline: 3, .. }), "{promoted:?}");
    let server = daemon.0.server().expect("the node has a server");
    assert_eq!(sql(&server, "SELECT x FROM t").await.as_deref(), Some("1"));
    done(&mut daemon, Operation::StopPostgres { mode: StopMode::Immediate }).await;
}

/// When restarted without its signal files, the server is immediately the primary on the timeline
/// that it had started.
#[tokio::test]
async fn hung_recovery_end_command_is_detected_and_bypassed() {
    let Some(mut fixture) = Fixture::new() else { return };
    let first = fixture.primary("one").await;
    let replica = fixture.replica("two", &first).await;
    let mut with_end_command = files(&replica, Some(&first));
    let conf = with_end_command.postgresql_conf.get_or_insert_default();
    conf.push_str("recovery_end_command = 'echo ran >> ran; exec sleep 600'\n");
    replica.reload_with(&with_end_command).await.expect("reloaded");
    facts_when(&replica, |facts| facts.replication_state.as_deref() == Some("streaming")).await;
    sql(&first, "CREATE TABLE t AS SELECT 1 AS x").await;
    first.stop(StopMode::Fast, Some(LONG)).await.expect("stopped");
    let second = Duration::from_secs(1);
    tokio::select! {
        promoted = replica.promote(None, LONG) => panic!("{promoted:?}"),
        _ = replica.restore_command_hangs(second) => panic!("the hung command is not restore_command"),
        _ = replica.recovery_end_command_hangs(2 * second) => {}
    }
    replica.stop(StopMode::Fast, Some(LONG)).await.expect("stopped");
    replica.start(&files(&replica, None), LONG, Ready::ReadWrite).await.expect("start");
    assert_eq!(replica.promote(None, LONG).await.expect("the server is promoted").0, 2);
    assert_eq!(sql(&replica, "SELECT x FROM t").await.as_deref(), Some("1"));
    assert_eq!(run_count(&replica.data_dir.join("ran")), 1);
}

/// The checkpointer runs the command, and both checkpoints and shutdown need the checkpointer.
#[tokio::test]
async fn hung_archive_cleanup_command_blocks_neither_checkpoint_nor_stop() {
    let Some(mut fixture) = Fixture::new() else { return };
    let first = fixture.primary("one").await;
    let replica = fixture.replica("two", &first).await;
    let mut with_cleanup_command = files(&replica, Some(&first));
    let conf = with_cleanup_command.postgresql_conf.get_or_insert_default();
    conf.push_str("archive_cleanup_command = 'echo ran >> ran; sleep 600; true'\n");
    replica.reload_with(&with_cleanup_command).await.expect("reloaded");
    let run_log = replica.data_dir.join("ran");
    for run in 1..=2 {
        sql(&first, "SELECT pg_catalog.txid_current()").await;
        first.checkpoint().await.expect("a checkpoint");
        let end = facts(&first).await.flush_lsn;
        facts_when(&replica, |facts| facts.replay_lsn >= end).await;
        if run == 1 {
            let done = tokio::time::timeout(LONG, replica.checkpoint()).await;
            done.expect("the checkpoint finishes in time").expect("a checkpoint");
        } else {
            let runs_again = async {
                while run_count(&run_log) < run {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            };
            tokio::select! {
                done = replica.checkpoint() => panic!("the command should block the checkpoint: {done:?}"),
                () = runs_again => {}
            }
        }
        assert_eq!(run_count(&run_log), run);
    }
    let stopped = replica.stop(StopMode::Fast, Some(LONG)).await.expect("stopped");
    assert_eq!((stopped.by, stopped.clean), (StoppedBy::Fast, true));
}

/// Spec: PR-9.
#[actix::test]
async fn slow_restart_is_answered_while_start_continues() {
    let Some(fixture) = Fixture::new() else { return };
    let daemon = RealNode::new(fixture.dir.path(), "  pg_ctl_timeout: 1\n").await;
    let (requests, received) = tokio::sync::mpsc::channel(1);
    actix::spawn(serve_requests(daemon.0.clone(), received));
    let _doing = daemon.0.override_state(PgState::Starting);
    let (reply, answer) = tokio::sync::oneshot::channel();
    requests
        .send(Request::Restart { timeout_ms: None, reply })
        .await
        .expect("the request is received");
    let answer = tokio::time::timeout(LONG, answer)
        .await
        .expect("the response arrives in time")
        .expect("a response");
    assert!(answer.expect_err("the start is still in progress").says("postgres is still starting"));
    assert!(daemon.0.asked.requests.borrow().restart, "the restart continues");
}

/// Spec: PR-17.
#[actix::test]
async fn reload_of_invalid_file_reports_errors_and_changes_nothing() {
    let Some(fixture) = Fixture::new() else { return };
    let daemon = RealNode::new(fixture.dir.path(), "  pg_ctl_timeout: 7\n").await;
    let file = fixture.dir.path().join("surus.yml");
    let good = std::fs::read_to_string(&file).expect("the configuration file exists");
    let bad = good.replace("timeout: 7", "timeout: 8") + "  database: [x]\n";
    std::fs::write(&file, bad).expect("write");
    let errors = reload(&daemon.0).await.expect_err("the file has a validation error");
    assert!(errors.says("postgresql.database: must be a string, but is a list"), "{errors}");
    assert_eq!(daemon.0.settings().pg_ctl_timeout, Some(7));
}
