//! Tests the guard with a real PostgreSQL: nothing commits after the deadline, regardless of what
//! happens to the daemon.
mod harness;
mod moved;
mod orphans;
mod process;
mod signalled;
mod suspension;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Instant;

use rustix::process::{Pid, Signal, getsid};
use surus_host::guard::Guard;
use surus_host::os::clock;
use tokio::time::sleep;

use harness::{
    Postgres, TestDir, create_cluster, fake_server, is_installed, launch, ms, process_exists,
    signal, until, until_within,
};

use crate::stopwatch::Stopwatch;
use crate::tracer::Traced;

const ROLE: &str = "SURUS_GUARD_DAEMON";
/// Lease duration for tests that must act before the deadline, long enough for a busy machine.
const LEASE_MS: u64 = 4_000;

fn guard(home: &Path) -> Guard {
    let binary = Path::new(env!("CARGO_BIN_EXE_surus"));
    Guard::ensure(&home.join("data"), home, Some(binary)).expect("the guard starts")
}

/// Arms the guard with a deadline `lease_ms` from now. Retries if the machine stalled that long.
fn arm_for(guard: &Guard, lease_ms: u64) {
    let is_armed = (0..20).any(|_| guard.arm(1, clock::now() + lease_ms).is_ok());
    assert!(is_armed, "the guard could not be armed");
}

#[tokio::test]
async fn nothing_commits_500_ms_after_deadline() {
    if !is_installed() {
        return;
    }
    let home = TestDir::new();
    let postgres = Postgres::start(&home).await;
    let last = Arc::new(AtomicU64::new(0));
    for _ in 0..4 {
        postgres.write(last.clone()).await;
        postgres.start_busy_backend().await;
    }
    let guard = guard(home.path());
    arm_for(&guard, LEASE_MS);
    let handle = guard.handle();
    // Keep extending until the first deadline has passed.
    for _ in 0..LEASE_MS / 100 + 10 {
        sleep(ms(100)).await;
        assert!(handle.set_deadline(1, clock::now() + LEASE_MS));
    }
    let (moved, watch) = (clock::now(), Stopwatch::high_priority());
    // A commit can take longer than a lease on a busy disk, so the extensions continue.
    until("PostgreSQL to keep writing", || {
        assert!(handle.set_deadline(1, clock::now() + LEASE_MS));
        last.load(SeqCst) > moved
    })
    .await;
    let deadline = handle.deadline().expect("the guard is armed");
    // Read the fence count before the clock.
    until("the deadline", || {
        let fenced_count = guard.view().fenced_count;
        let is_over = clock::now() >= deadline;
        assert!(is_over || fenced_count == 0, "PostgreSQL is not fenced before the deadline");
        is_over
    })
    .await;
    until("the fence", || guard.view().fenced_count == 1).await;
    sleep(ms(200)).await;
    assert_eq!(home.processes(), Vec::<u32>::new());
    let (last, allowed_ms) = (last.load(SeqCst), 500 + watch.stalled_ms());
    assert!(last <= deadline + allowed_ms, "{} ms late, {allowed_ms} are allowed", last - deadline);
    assert!(guard.is_postmaster_dead(postgres.server.id()));
    guard.end();
}

/// Returns true if the process has exited or has SIGKILL pending. How soon it disappears depends on
/// the scheduler, not on the guard.
fn is_killed(pid: u32) -> bool {
    let Ok(status) = fs::read_to_string(format!("/proc/{pid}/status")) else {
        return fs::exists(format!("/proc/{pid}")).is_ok_and(|is_there| !is_there);
    };
    let pending = status.lines().find_map(|line| line.strip_prefix("ShdPnd:\t")).expect("a line");
    u64::from_str_radix(pending, 16).expect("a mask") >> (Signal::KILL.as_raw() - 1) & 1 == 1
}

#[tokio::test]
async fn guard_kills_server_that_ignores_signals() {
    let home = TestDir::new();
    // SAFETY: ignoring a signal installs no handler. The server inherits the setting.
    unsafe { libc::signal(libc::SIGQUIT, libc::SIG_IGN) };
    let mut server = fake_server(&home, &home.path().join("data"));
    let guard = guard(home.path());
    let watch = Stopwatch::start();
    arm_for(&guard, 100);
    let deadline = guard.handle().deadline().expect("the guard is armed");
    until("SIGKILL", || is_killed(server.id())).await;
    let (late, allowed_ms) = (clock::now() - deadline, 500 + watch.stalled_ms());
    assert!(late <= allowed_ms, "{late} ms, {allowed_ms} are allowed");
    until("the fence", || guard.view().fenced_count == 1).await;
    assert!(!server.wait().expect("the server exits").success());
    let took = guard.view().fence_last_ms.expect("the guard has fenced");
    assert!(took >= 300, "{took} ms");
    guard.end();
}

#[tokio::test]
async fn guard_kills_server_started_after_deadline() {
    if !is_installed() {
        return;
    }
    let home = TestDir::new();
    create_cluster(&home);
    let guard = guard(home.path());
    arm_for(&guard, 50);
    sleep(ms(100)).await;
    for round in 1..4 {
        let mut postgres = Postgres { home: &home, server: launch(&home) };
        let (started, watch) = (Instant::now(), Stopwatch::high_priority());
        let mut open_since = None;
        while postgres.server.try_wait().expect("the child can be polled").is_none() {
            if postgres.connect().await.is_ok() {
                let since = *open_since.get_or_insert_with(Instant::now);
                let late = ms(100 + watch.stalled_ms());
                assert!(since.elapsed() < late, "the server accepts connections");
            }
            assert!(started.elapsed() < ms(60_000), "the server is still running");
            sleep(ms(2)).await;
        }
        until("the fence count", || guard.view().fenced_count == round).await;
    }
    guard.disarm();
    // A server cannot start while processes of the previous server remain.
    until("the previous server to exit", || home.processes().is_empty()).await;
    let mut postgres = Postgres { home: &home, server: launch(&home) };
    let started = Instant::now();
    while postgres.connect().await.is_err() {
        assert!(started.elapsed() < ms(60_000), "the server must start once the guard is disarmed");
        // PostgreSQL refuses to start until the kernel has released the old server's shared memory.
        if postgres.server.try_wait().expect("the child can be polled").is_some() {
            postgres.server = launch(&home);
        }
        sleep(ms(20)).await;
    }
    assert_eq!(guard.view().fenced_count, 3, "the server was not fenced again");
    guard.end();
}

/// Not a real test: a fake daemon that arms a guard and extends its deadline until it is killed.
#[test]
#[ignore = "a helper process, not a test"]
fn daemon() {
    let Some(home) = std::env::var_os(ROLE).map(PathBuf::from) else { return };
    let guard = guard(&home);
    if let Ok(pid) = fs::read_to_string(home.join("server")) {
        guard.watch(pid.parse().expect("a number")).expect("the guard is given the postmaster");
    }
    if home.join("arm").exists() {
        guard.arm(3, clock::now() + LEASE_MS).expect("the guard is armed");
    }
    fs::write(home.join("armed"), "").expect("the file is writable");
    while !home.join("pause").exists() {
        guard.set_deadline(3, clock::now() + LEASE_MS);
        std::thread::sleep(ms(20));
    }
    guard.set_deadline(3, surus_pure::cluster::NEVER);
    guard.wait_for_ack().expect("the guard responds");
    fs::write(home.join("paused"), "").expect("the file is writable");
    loop {
        std::thread::park();
    }
}

async fn start_daemon(home: &TestDir, arm: bool) -> Child {
    if arm {
        fs::write(home.path().join("arm"), "").expect("the file is writable");
    }
    let daemon = Command::new(std::env::current_exe().expect("the test binary has a path"))
        .args(["guard::daemon", "--exact", "--ignored", "--nocapture"])
        .env(ROLE, home.path())
        .env("PATRONI_RAFT_PASSWORD", "a-secret")
        .stdout(Stdio::null())
        .spawn()
        .expect("the daemon starts");
    until("the daemon", || home.path().join("armed").exists()).await;
    daemon
}

fn guard_pid(home: &TestDir) -> u32 {
    let text =
        fs::read_to_string(home.path().join("guard.pid")).expect("the guard's PID file exists");
    text.lines().next().expect("a line").parse().expect("a PID")
}

#[tokio::test]
async fn daemon_restart_before_deadline_leaves_postgres_running() {
    if !is_installed() {
        return;
    }
    let home = TestDir::new();
    let mut postgres = Postgres::start(&home).await;
    let mut daemon = start_daemon(&home, true).await;
    let before = guard_pid(&home);
    daemon.kill().expect("kill succeeds");
    daemon.wait().expect("the daemon exits");
    sleep(ms(500)).await;
    let guard = guard(home.path());
    assert_eq!((guard.view().pid, guard_pid(&home)), (Some(before), before));
    let (epoch, _) = guard.armed().expect("the guard is still armed");
    // Keep extending until the deadline set by the first daemon has passed.
    for _ in 0..LEASE_MS / 100 + 10 {
        assert!(guard.set_deadline(epoch, clock::now() + LEASE_MS));
        sleep(ms(100)).await;
    }
    assert_eq!(guard.view().fenced_count, 0);
    assert_eq!(postgres.server.try_wait().expect("the child can be polled"), None);
    postgres.connect().await.expect("PostgreSQL accepts connections");
    guard.end();
}

#[tokio::test]
async fn guard_fences_postgres_when_daemon_freezes_or_dies() {
    if !is_installed() {
        return;
    }
    let home = TestDir::new();
    let postgres = Postgres::start(&home).await;
    let last = Arc::new(AtomicU64::new(0));
    postgres.write(last.clone()).await;
    let mut daemon = start_daemon(&home, true).await;
    let watch = Stopwatch::high_priority();
    signal(daemon.id(), Signal::STOP);
    let frozen = clock::now();
    until("PostgreSQL to exit", || home.processes().is_empty()).await;
    let ended = clock::now() - frozen;
    assert!(ended + 1_500 > LEASE_MS, "PostgreSQL was stopped {ended} ms after the freeze");
    sleep(ms(100)).await;
    let (late, allowed_ms) = (last.load(SeqCst).saturating_sub(frozen), watch.stalled_ms() + 500);
    assert!(late <= LEASE_MS + allowed_ms, "the last commit was {late} ms after the freeze");
    daemon.kill().expect("kill succeeds");
    daemon.wait().expect("the daemon exits");
    // An armed guard keeps running after its daemon has exited, and continues to kill servers.
    sleep(ms(300)).await;
    assert!(process_exists(guard_pid(&home)));
    let mut again = launch(&home);
    until("the new server to exit", || {
        again.try_wait().expect("the child can be polled").is_some()
    })
    .await;
    guard(home.path()).end();
}

#[tokio::test]
async fn unarmed_guard_exits_with_its_daemon() {
    let home = TestDir::new();
    let mut daemon = start_daemon(&home, false).await;
    let pid = guard_pid(&home);
    assert!(process_exists(pid));
    let environment = fs::read(format!("/proc/{pid}/environ")).expect("the guard is running");
    let environment = String::from_utf8_lossy(&environment);
    assert!(
        environment.contains(ROLE) && !environment.contains("a-secret"),
        "the guard must not inherit secrets"
    );
    daemon.kill().expect("kill succeeds");
    daemon.wait().expect("the daemon exits");
    until("the guard to exit", || !process_exists(pid)).await;
}

/// Otherwise the guard would exit when disarmed, because its original daemon is gone, and the log
/// would warn about an unresponsive guard.
#[tokio::test]
async fn adopted_guard_keeps_running_when_disarmed() {
    let home = TestDir::new();
    let mut daemon = start_daemon(&home, true).await;
    daemon.kill().expect("kill succeeds");
    daemon.wait().expect("the daemon exits");
    let guard = guard(home.path());
    guard.disarm();
    sleep(ms(100)).await;
    assert!(guard.is_alive());
    guard.end();
}

/// Otherwise the next daemon would not find the guard, which would stop PostgreSQL at its deadline.
#[tokio::test]
async fn guard_pid_file_is_written_once_disk_allows() {
    let home = TestDir::new();
    let state = home.path().join("state");
    let binary = Path::new(env!("CARGO_BIN_EXE_surus"));
    let guard = Guard::ensure(&home.path().join("data"), &state, Some(binary));
    let guard = guard.expect("the guard starts without its PID file");
    assert!(guard.ensure_pid_file().is_err(), "the directory does not exist");
    fs::create_dir(&state).expect("mkdir");
    guard.ensure_pid_file().expect("the PID file is writable");
    assert!(state.join("guard.pid").exists());
    guard.end();
}

/// No daemon knows this guard, and it may have its predecessor's deadline. Once running, it would
/// terminate a healthy PostgreSQL.
#[tokio::test]
async fn guard_that_starts_too_slowly_is_killed() {
    let home = TestDir::new();
    let (program, pid_file) = (home.path().join("slow.sh"), home.path().join("pid"));
    let script = format!("#!/bin/sh\necho $$ > {}\nexec sleep 600\n", pid_file.display());
    fs::write(&program, script).expect("written");
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("ours");
    let started = Guard::ensure(&home.path().join("data"), home.path(), Some(&program));
    assert!(started.is_err(), "the guard does not respond");
    let pid = fs::read_to_string(pid_file).expect("the script has started");
    let pid = pid.trim().parse().expect("a number");
    let is_still_running = process_exists(pid);
    signal(pid, Signal::KILL);
    assert!(!is_still_running);
}

#[tokio::test]
async fn dead_or_hung_guard_is_detected_and_replaced() {
    let home = TestDir::new();
    let first = guard(home.path());
    for ignored in [Signal::TERM, Signal::HUP, Signal::INT, Signal::QUIT] {
        signal(guard_pid(&home), ignored);
    }
    sleep(ms(50)).await;
    until("the guard to survive the signals", || first.is_alive()).await;
    let own = Pid::from_raw(first.pid() as i32);
    assert_eq!(
        getsid(own).ok(),
        own,
        "the guard has a separate session, so signals to the daemon's group miss it"
    );
    signal(guard_pid(&home), Signal::KILL);
    // A hung guard would be detected only after two seconds.
    until_within("the guard to exit", ms(1_000), || !first.is_alive()).await;
    assert_eq!(first.view().pid, None);

    let second = guard(home.path());
    second.arm(5, clock::now() + 60_000).expect("the guard is armed");
    let mut server = fake_server(&home, Path::new("/"));
    second.watch(server.id() as i32).expect("the guard is given the postmaster");
    let hung = guard_pid(&home);
    let _frozen = Traced::stop(hung.cast_signed());
    until_within("the guard to be detected as hung", ms(10_000), || !second.is_alive()).await;
    let third = guard(home.path());
    assert_ne!(third.view().pid, Some(hung));
    assert_eq!(third.armed(), second.armed());
    until("the third guard to respond", || third.is_alive()).await;
    assert!(!second.is_alive());
    assert!(!process_exists(hung));
    server.kill().and_then(|()| server.wait()).expect("the server exits");
    until("the watched server's exit to be reported", || third.is_postmaster_dead(server.id()))
        .await;
    third.end();
}
