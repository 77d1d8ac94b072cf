//! Tests how a daemon handles a guard from its previous run and a guard that is not armed.
use std::fs::File;
use std::future::poll_fn;
use std::path::Path;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use rustix::fs::{CWD, mkfifoat};
use serde_json::json;
use surus_host::consensus::CoreInput;
use surus_host::guard::Guard;
use surus_host::guard::deadline::lock;
use surus_host::node::config_files;
use surus_host::node::watchdog::open_watchdog;
use surus_host::operations::promote::restart;
use surus_host::operations::{execute, guard};
use surus_host::os::clock;
use surus_pure::cluster::state::command::Command;
use surus_pure::consensus::io::Input;
use surus_pure::operation::{Operation, Report, Source, StopMode};
use surus_pure::problem::Problem;
use tokio::time::Instant;

use crate::contract::Site;
use crate::guard_arming::{armed, kill_guard};
use crate::harness::{Fixture, LONG};
use crate::operations::RealNode;
use crate::slow_start::{bootstrapped_node, execute_ok, primary, standby, stop};

/// Consensus updates the deadline only on its next renewal, so the old one would apply until then.
#[actix::test]
async fn adopted_guard_gets_current_lease_deadline() {
    let Some(fixture) = Fixture::new() else { return };
    let (daemon, epoch) = armed(&fixture).await;
    let guarding = &daemon.0.guarding;
    let earlier = guarding.process.take().expect("the guard is running");
    lock(&guarding.deadline).guard = None;
    assert!(
        earlier.set_deadline(epoch, clock::now() + 10_000),
        "set the deadline left by the previous daemon run"
    );

    guard::find_guard(&daemon.0).await;
    let found = guarding.process.borrow().clone().expect("the guard is found");
    assert_eq!(found.pid(), earlier.pid());
    let held = lock(&guarding.deadline); // blocks renewals during the check
    assert_eq!(found.armed(), held.deadline_of(epoch).map(|deadline| (epoch, deadline)));
}

/// Restarting a standby for promotion is about to make it writable (promise P1).
#[actix::test]
async fn promotion_restart_requires_armed_guard() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = bootstrapped_node(fixture.dir.path(), "").await;
    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
    execute_ok(&mut daemon, standby()).await;
    restart::restart_without_archive(&daemon.0).await.expect("the guard is armed");
    daemon.execute(Operation::DisarmGuard).await.expect("a standby accepts no writes");
    let refused = restart::restart_without_archive(&daemon.0).await.expect_err("not armed");
    assert!(refused.says("the guard is not armed"), "{refused}");
}

/// If the search fails, a guard may exist and be armed with an unknown deadline (promise P1).
#[actix::test]
async fn failed_guard_search_leaves_guard_state_unknown() {
    let Some(fixture) = Fixture::new() else { return };
    let daemon = RealNode::new(fixture.dir.path(), "").await;
    let server = daemon.0.server().expect("the node has a server");
    let pid_file =
        server.held.state_dir().expect("the server has a state directory").join("guard.pid");
    let backup = pid_file.with_extension("kept");
    std::fs::rename(&pid_file, &backup).expect("the guard's PID was recorded");
    std::os::unix::fs::symlink(&pid_file, &pid_file).expect("create a symlink loop");
    let knows_all = || lock(&daemon.0.guarding.deadline).knows_guard;
    lock(&daemon.0.guarding.deadline).knows_guard = false;
    guard::find_guard(&daemon.0).await;
    assert!(!knows_all(), "the search failed");
    std::fs::rename(&backup, &pid_file).expect("restore the PID file");
    guard::find_guard(&daemon.0).await;
    assert!(knows_all());
}

/// The directory with the guard's PID file was wiped. The guard would terminate every server that
/// is started in this data directory.
#[actix::test]
async fn orphaned_guard_is_terminated() {
    let Some(fixture) = Fixture::new() else { return };
    let daemon = RealNode::new(fixture.dir.path(), "").await;
    let data_dir = daemon.0.server().expect("the node has a server").data_dir;
    let binary = Path::new(env!("CARGO_BIN_EXE_surus"));
    let stray =
        Guard::ensure(&data_dir, fixture.dir.path(), Some(binary)).expect("the guard starts");
    guard::find_guard(&daemon.0).await;
    let guard_exit = async {
        while stray.is_alive() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(LONG, guard_exit).await.expect("the orphaned guard exits");
    assert!(daemon.0.guarding.process.borrow().as_ref().is_some_and(|own| own.is_alive()));
}

/// An unknown guard still enforces the old deadline. A node that relied on the shorter `ttl` could
/// accept writes while the guarded server still does (promise P1).
#[actix::test]
async fn shorter_ttl_waits_until_every_guard_is_known() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = RealNode::new(fixture.dir.path(), "").await;
    let epoch = daemon.epoch();
    let (system_identifier, config) = (String::from("7"), json!({"ttl": 30}));
    let created =
        Command::Initialised { epoch, system_identifier, config, defaults: None, copy: 0 };
    daemon.execute(Operation::Propose { command: created }).await.expect("agreed");
    lock(&daemon.0.guarding.deadline).knows_guard = false;
    let command = Command::PatchConfig { patch: json!({"ttl": 10}) };
    daemon.execute(Operation::Propose { command }).await.expect("agreed");

    let deadline = || daemon.0.view().lease.deadline.unwrap_or(u64::MAX);
    let agreed = || daemon.0.view().cluster.lease.as_ref().map(|lease| lease.ttl_ms);
    let soon = Duration::from_millis(100);
    while deadline() > clock::now() + 10_000 {
        daemon.0.until_view_changes(soon).await;
    }
    let first = deadline();
    while deadline() == first {
        daemon.0.until_view_changes(soon).await;
    }
    assert_eq!(
        agreed(),
        Some(30_000),
        "the agreed ttl is unchanged after two renewals of ten seconds each"
    );
    guard::find_guard(&daemon.0).await;
    while agreed() != Some(10_000) {
        daemon.0.until_view_changes(soon).await;
    }
}

/// Otherwise the watchdog would reset the machine while the guard is still stopping PostgreSQL.
#[actix::test]
async fn opening_watchdog_moves_deadline_earlier_immediately() {
    let Some(fixture) = Fixture::new() else { return };
    let device = fixture.dir.path().join("pipe");
    mkfifoat(CWD, &device, 0o600.into()).expect("a pipe");
    let _reader = File::options().read(true).write(true).open(&device).expect("open the FIFO");
    let device = device.display();
    let watchdog = format!("watchdog: {{mode: automatic, driver: testing, device: {device}}}\n");
    let daemon = RealNode::new(fixture.dir.path(), &watchdog).await;
    let epoch = daemon.epoch();
    let deadline = || lock(&daemon.0.guarding.deadline).deadline_of(epoch);
    while deadline().is_none() {
        daemon.0.until_view_changes(Duration::from_millis(50)).await;
    }
    let before = deadline();
    open_watchdog(&daemon.0).expect("the watchdog is usable");
    // Once this message is processed, the consensus module knows about the watchdog.
    daemon.0.consensus.send(CoreInput(Input::Tick)).await.expect("the consensus actor is running");
    assert!(deadline().is_some() && deadline() < before, "the deadline is seconds earlier");
}

/// With two guards, one would be untracked and would terminate PostgreSQL at the first deadline.
#[actix::test]
async fn concurrent_arm_requests_start_one_guard() {
    let Some(fixture) = Fixture::new() else { return };
    let daemon = RealNode::new(fixture.dir.path(), "").await;
    let epoch = daemon.epoch();
    daemon.0.guarding.process.take().expect("the guard is running").end();
    let arm = || guard::arm_guard(&daemon.0, epoch);
    let (one, other) = tokio::join!(arm(), arm());
    one.and(other).expect("armed");
    let data_dir =
        daemon.0.server().expect("the node has a server").data_dir.canonicalize().expect("there");
    let guards = format!("\0guard\0{}\0", data_dir.display());
    let processes = std::fs::read_dir("/proc").expect("read /proc").flatten();
    let command_line = |entry: std::fs::DirEntry| std::fs::read(entry.path().join("cmdline")).ok();
    let running = processes.filter_map(command_line);
    let running = running.filter(|line| String::from_utf8_lossy(line).contains(&guards));
    assert_eq!(running.count(), 1);
}

/// Much I/O separates the first guard check from the command that makes the server writable (P1).
#[actix::test]
async fn server_does_not_become_writable_if_guard_just_died() {
    let Some(fixture) = Fixture::new() else { return };
    let mut daemon = bootstrapped_node(fixture.dir.path(), "").await;
    execute_ok(&mut daemon, stop(StopMode::Fast)).await;
    let epoch = daemon.epoch();
    let assert_refused = |done: Result<Report, Problem>| {
        let refused = done.expect_err("the server has no guard");
        assert!(refused.says("the guard is not armed"), "{refused}");
    };
    execute_ok(&mut daemon, Operation::ArmGuard { epoch }).await;
    // The last wait of a start is for `pg_ctl stop`. It begins by taking the time of the last exit.
    let mut start = pin!(execute(daemon.0.clone(), primary(&daemon)));
    poll_fn(|waker| {
        daemon.0.seen.borrow_mut().server.died_at = Some(Instant::now());
        assert!(start.as_mut().poll(waker).is_pending());
        let is_waiting = daemon.0.seen.borrow().server.died_at.is_none();
        if is_waiting { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    kill_guard(&daemon).await;
    assert_refused(start.await);

    execute_ok(&mut daemon, standby()).await;
    execute_ok(&mut daemon, Operation::ArmGuard { epoch }).await;
    // One poll takes a promotion past the first guard check.
    let mut promotion = pin!(execute(daemon.0.clone(), Operation::Promote { timeline: 0 }));
    assert!(promotion.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    kill_guard(&daemon).await;
    assert_refused(promotion.await);
    execute_ok(&mut daemon, stop(StopMode::Immediate)).await;
}

/// The thread of a canceled return to standby keeps running briefly. It could give the next primary
/// a standby's configuration files, so that its commits would wait for no replica (promise P2).
#[actix::test]
async fn config_file_writes_are_serialized() {
    let Some(fixture) = Fixture::new() else { return };
    let daemon = RealNode::new(fixture.dir.path(), "").await;
    let server = daemon.0.server().expect("the node has a server");
    let source = Source { member: "n2".into(), host: "127.0.0.1".into(), port: 1, slot: None };
    // Validate the settings in advance, because validation is slow.
    config_files::prevalidate(&daemon.0, &server, &source).await;
    let conf = server.config_dir().join("postgresql.conf");
    let file = conf.clone();
    let earlier = server.held.changing(move || {
        std::thread::sleep(Duration::from_secs(1));
        file.exists()
    });
    let written = config_files::write_standby_files(&daemon.0, &server, &source);
    let (existed, written) = tokio::join!(earlier, written);
    assert_eq!((existed, written, conf.exists()), (Ok(false), Ok(()), true));
}
