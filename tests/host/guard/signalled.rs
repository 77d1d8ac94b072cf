//! Tests signals that reach both the daemon and the guard, as from `pkill surus`. Promise P1.
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::process::{PidfdGetfdFlags, pidfd_getfd};
use surus_pure::cluster::NEVER;
use surus_pure::doctor::GuardFacts;

use super::*;

/// Time after which a server that was signaled for an immediate shutdown would reject connections.
const SETTLE_MS: u64 = 300;

async fn assert_runs(postgres: &Postgres<'_>, why: &str) {
    sleep(ms(SETTLE_MS)).await;
    assert!(postgres.connect().await.is_ok(), "{why}");
}

async fn kill(pid: u32) {
    signal(pid, Signal::KILL);
    until("the process to exit", || !process_exists(pid)).await;
}

/// Starts a daemon in another process that has given this server's PID to its guard.
async fn daemon_of(postgres: &Postgres<'_>) -> Child {
    let home = postgres.home;
    fs::write(home.path().join("server"), postgres.server.id().to_string())
        .expect("the file is writable");
    start_daemon(home, true).await
}

/// Starts a daemon that adopts the previous guard without arming it or giving it the server's PID.
async fn next_daemon(home: &TestDir) -> Child {
    for file in ["arm", "armed", "server"] {
        fs::remove_file(home.path().join(file)).expect("the file exists from the first daemon");
    }
    start_daemon(home, false).await
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Last {
    Guard,
    Daemon,
    NextDaemon,
}

#[tokio::test]
async fn postgres_shuts_down_when_daemon_and_guard_are_killed() {
    if !is_installed() {
        return;
    }
    for last in [Last::Guard, Last::Daemon, Last::NextDaemon] {
        let home = TestDir::new();
        let postgres = Postgres::start(&home).await;
        let mut daemon = daemon_of(&postgres).await;
        if last == Last::NextDaemon {
            daemon.kill().and_then(|()| daemon.wait()).expect("the daemon exits");
            daemon = next_daemon(&home).await;
        }
        let mut order = [guard_pid(&home), daemon.id()];
        order.rotate_left(usize::from(last == Last::Guard));
        kill(order[0]).await;
        assert_runs(&postgres, "either the daemon or the guard is still running").await;
        kill(order[1]).await;
        until(&format!("PostgreSQL to exit after {last:?}"), || home.processes().is_empty()).await;
        daemon.wait().expect("the daemon has exited");
    }
}

/// Surus may be upgraded during a pause by any means, including killing both processes.
/// Spec: PA-32.
#[tokio::test]
async fn postgres_outlives_daemon_and_guard_during_pause() {
    if !is_installed() {
        return;
    }
    for guard_is_last in [false, true] {
        let home = TestDir::new();
        let postgres = Postgres::start(&home).await;
        let mut daemon = daemon_of(&postgres).await;
        fs::write(home.path().join("pause"), "").expect("the file is writable");
        until("the pause", || home.path().join("paused").exists()).await;
        let mut order = [guard_pid(&home), daemon.id()];
        order.rotate_left(usize::from(guard_is_last));
        kill(order[0]).await;
        kill(order[1]).await;
        assert_runs(&postgres, "no lease expires during a pause").await;
        daemon.wait().expect("the daemon has exited");
    }
}

/// Returns a guard that watches this server, with a deadline that no test reaches.
fn armed_guard(postgres: &Postgres<'_>) -> Guard {
    let guard = guard(postgres.home.path());
    guard.watch(postgres.server.id().cast_signed()).expect("the guard is given the postmaster");
    guard.arm(1, NEVER - 1).expect("the guard is armed");
    guard
}

/// Otherwise every guard replacement would cause a failover.
#[tokio::test]
async fn dropping_dead_guard_does_not_stop_postgres() {
    if !is_installed() {
        return;
    }
    let home = TestDir::new();
    let postgres = Postgres::start(&home).await;
    let first = armed_guard(&postgres);
    kill(first.pid()).await;
    drop(first);
    assert_runs(&postgres, "the daemon is running").await;
}

/// Duplicates the guard's descriptors, so that they stay open as if the kernel delayed its exit.
fn descriptors_of(guard: &Guard) -> Vec<OwnedFd> {
    let pidfd = guard.clone_pidfd().expect("a descriptor");
    let all = (0..32).map(|number| pidfd_getfd(&pidfd, number, PidfdGetfdFlags::empty()));
    all.filter(|copy| !matches!(copy, Err(Errno::BADF)))
        .map(|it| it.expect("a duplicate descriptor"))
        .collect()
}

/// The replaced guard exits after the daemon has dropped it, and must not be treated as the last
/// process.
#[tokio::test]
async fn exit_of_replaced_hung_guard_does_not_stop_postgres() {
    if !is_installed() {
        return;
    }
    let home = TestDir::new();
    let postgres = Postgres::start(&home).await;
    let first = armed_guard(&postgres);
    let (pid, hung) = (first.pid(), Traced::stop(first.pid().cast_signed()));
    let open = descriptors_of(&first);
    drop(first);
    let second = guard(home.path());
    drop((hung, open));
    assert!(second.pid() != pid && second.armed().is_some());
    assert_runs(&postgres, "the daemon and a new guard are running").await;
    assert_eq!(second.facts(), GuardFacts::default());
    second.end();
}

/// A guard must not silently run without these kernel features.
#[tokio::test]
async fn guard_reports_missing_kernel_features() {
    let cases = [
        ("", [false, false]),
        ("prlimit --sigpending=0", [true, false]),
        ("setarch --uname-2.6", [false, true]),
    ];
    for (wrapper, expected) in cases {
        let home = TestDir::new();
        let script = home.path().join("wrapped");
        let text = format!("#!/bin/sh\nexec {wrapper} '{}' \"$@\"\n", env!("CARGO_BIN_EXE_surus"));
        fs::write(&script, text).expect("the script is writable");
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).expect("chmod");
        let guard = Guard::ensure(&home.path().join("data"), home.path(), Some(&script));
        let guard = guard.expect("the guard starts");
        let facts = guard.facts();
        guard.end();
        assert_eq!([facts.lacks_resume_timer, facts.lacks_exit_signal], expected, "{wrapper}");
    }
}

#[tokio::test]
async fn guard_enforces_deadline_despite_sigstop() {
    if !is_installed() {
        return;
    }
    let home = TestDir::new();
    let postgres = Postgres::start(&home).await;
    let last = Arc::new(AtomicU64::new(0));
    postgres.write(last.clone()).await;
    let guard = guard(home.path());
    arm_for(&guard, 1_000);
    let (deadline, watch) =
        (guard.handle().deadline().expect("the guard is armed"), Stopwatch::high_priority());
    // Send SIGSTOP repeatedly, so that resuming the guard once is not enough.
    until("PostgreSQL to exit", || {
        signal(guard.pid(), Signal::STOP);
        home.processes().is_empty()
    })
    .await;
    let (last, allowed_ms) = (last.load(SeqCst), 500 + watch.stalled_ms());
    assert!(last <= deadline + allowed_ms, "{} ms late, {allowed_ms} are allowed", last - deadline);
    guard.end();
}

/// A SIGSTOP discards the pending SIGCONT of a guard that has not been scheduled yet.
#[tokio::test]
async fn guard_resumes_after_sigstop_discards_its_sigcont() {
    if !crate::prerequisite::has_ptrace() {
        return;
    }
    let home = TestDir::new();
    let guard = guard(home.path());
    // A traced guard receives no signal. Its first timer expires after at most 550 ms.
    let traced = Traced::stop(guard.pid().cast_signed());
    sleep(ms(700)).await;
    signal(guard.pid(), Signal::STOP);
    drop(traced);
    guard.end();
    until("the guard to exit", || !process_exists(guard.pid())).await;
}
