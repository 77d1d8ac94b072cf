//! Tests a guard that is ordered to suspend, in the cases that need no cluster.
use surus_pure::suspension::GuardOrder;

use super::*;
use crate::prerequisite::has_ptrace;

/// Returns true if the process is stopped by a tracer.
fn is_traced(pid: u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit(')').next().is_some_and(|rest| rest.starts_with(" t"))
}

/// Starts a guard that watches `server` and suspends it for at most `limit_ms`.
fn suspending_guard(home: &TestDir, server: &Child, limit_ms: u64) -> Guard {
    let guard = guard(home.path());
    guard.watch(server.id().cast_signed()).expect("the guard is given the postmaster");
    arm_for(&guard, 60_000);
    guard.give_order(GuardOrder::Suspend { limit_ms });
    guard
}

/// A fork that is in progress at the deadline creates a process that is not attached. Promise P1.
#[tokio::test]
async fn backends_that_are_being_forked_are_suspended() {
    if !is_installed() || !has_ptrace() {
        return;
    }
    let home = TestDir::new();
    let postgres = Postgres::start(&home).await;
    let session = postgres.connect().await.expect("PostgreSQL accepts connections");
    let guard = suspending_guard(&home, &postgres.server, 60_000);
    let socket = home.path().join(".s.PGSQL.5432");
    for _ in 0..20 {
        let connect = || std::os::unix::net::UnixStream::connect(&socket).expect("a connection");
        let _forking: Vec<_> = (0..20).map(|_| connect()).collect();
        assert!(guard.set_deadline(1, clock::now()));
        until("the suspension", || guard.is_fully_suspended()).await;
        let processes = home.processes();
        processes.iter().for_each(|pid| signal(*pid, Signal::CONT));
        // An interrupted process still needs the CPU to stop, or it may be exiting.
        let is_held = |pid: &u32| is_traced(*pid) || !process_exists(*pid);
        until("every process to stop", || home.processes().iter().all(is_held)).await;
        assert!(guard.set_deadline(1, clock::now() + 60_000));
        session.batch_execute("INSERT INTO t VALUES (1)").await.expect("the session survives");
        until("the guard to detach", || !home.processes().into_iter().any(is_traced)).await;
    }
    assert_eq!(guard.view().fenced_count, 0);
    guard.end();
}

/// The server must not run its handler of SIGQUIT, because its other processes would run too.
#[tokio::test]
async fn suspended_server_is_killed_at_limit_or_under_next_lease() {
    if !has_ptrace() {
        return;
    }
    for limit_ms in [200, 60_000] {
        let home = TestDir::new();
        let mut server = fake_server(&home, &home.path().join("data"));
        let guard = suspending_guard(&home, &server, limit_ms);
        assert!(guard.set_deadline(1, clock::now()));
        if limit_ms > 200 {
            until("the suspension", || is_traced(server.id())).await;
            guard.arm(2, clock::now() + 60_000).expect("the guard is armed for the next lease");
        }
        let status = server.wait().expect("the server exits");
        assert_eq!(std::os::unix::process::ExitStatusExt::signal(&status), Some(libc::SIGKILL));
        guard.end();
    }
}

/// Makes the kernel kill the processes that this thread starts if they call ptrace, as systemd's
/// `SystemCallFilter=@system-service` does.
fn forbid_ptrace() {
    crate::seccomp::filter_call(libc::SYS_ptrace, libc::SECCOMP_RET_KILL_PROCESS);
}

/// Promise P1.
#[tokio::test]
async fn guard_that_may_not_suspend_says_so_and_stops_server() {
    // Another OS user may own its cgroup, in which case the guard does not need ptrace.
    if !crate::prerequisite::has_root() {
        return;
    }
    let home = TestDir::new();
    let mut server = fake_server(&home, &home.path().join("data"));
    let start = || {
        forbid_ptrace();
        suspending_guard(&home, &server, 60_000)
    };
    let guard = std::thread::scope(|scope| scope.spawn(start).join().expect("the guard starts"));
    until("the guard's report", || guard.cannot_suspend()).await;
    assert!(guard.set_deadline(1, clock::now()));
    until("the stop", || guard.view().fenced_count == 1).await;
    assert!(!server.wait().expect("the server exits").success() && guard.is_alive());
    guard.end();
}
