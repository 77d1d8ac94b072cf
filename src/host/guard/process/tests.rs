use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use super::*;
use crate::os::procfs::start_ticks;
use crate::postgres::Server;
use crate::postgres::testing::Process;

fn guard_of(data: &Path) -> Guard {
    let (bytes, mut path) = (data.as_os_str().as_bytes(), [0; PATH_BYTES_MAX]);
    path[..bytes.len()].copy_from_slice(bytes);
    let (page, _) = Memory::create(bytes).expect("a page");
    let scan = Scan::new(path, bytes.len()).expect("/proc is mounted");
    let (daemon, postmaster) = (Watched::default(), Watched::default());
    Guard {
        page,
        exit_signal: ExitSignal::default(),
        scan,
        activity: Activity::new(),
        daemon,
        postmaster,
        search_at: 0,
        fence: None,
        suspender: Suspender::new(bytes),
    }
}

/// Returns the number of stops, the first stop's duration, and whether the postmaster has exited.
fn counters(guard: &Guard) -> (u64, u64, u32) {
    let page = &guard.page;
    let (count, took) = (page.fenced_count.load(SeqCst), page.fence_last_ms.load(SeqCst));
    (count, took, page.postmaster_dead.load(SeqCst))
}

#[test]
fn guard_wakes_up_in_time_for_deadline() {
    let home = tempfile::tempdir().expect("a directory");
    let mut guard = guard_of(home.path());
    assert_eq!(guard.check_deadline(Grant::NONE, 1_000), IDLE_INTERVAL);
    let grant = Grant::new(7, 1_950);
    assert_eq!(guard.check_deadline(grant, 1_000), Duration::from_millis(ARMED_INTERVAL_MS));
    guard.page.has_resume_timer.store(1, SeqCst);
    assert_eq!(guard.check_deadline(grant, 1_000), IDLE_INTERVAL);
    assert_eq!(guard.check_deadline(grant, 1_920), Duration::from_millis(30));
    assert_eq!(guard.search_at, 1_000 + SEARCH_MS, "the guard scans once a second");
    assert_eq!(counters(&guard), (0, 0, 0), "there was no server");
}

/// Otherwise the guard would stop a healthy PostgreSQL when it resumes.
#[test]
fn deadline_extended_during_guard_stall_applies() {
    let home = tempfile::tempdir().expect("a directory");
    let guard = guard_of(home.path());
    guard.page.set_grant(Grant::new(7, 1_000));
    let stalled_clock = || {
        assert!(guard.page.move_deadline(7, 9_000), "the lease is renewed");
        5_000
    };
    let (now, grant) = guard.time_and_grant(stalled_clock);
    assert!(!grant.is_expired(now));
}

/// Otherwise a guard without a daemon would scan ten times a second forever.
#[test]
fn fenced_guard_rescans_only_after_new_process() {
    let quiet = EmptyScan { started: 1_000, newest: 7 };
    assert!(
        quiet.is_still_valid(Some(7), 999 + SEARCH_MS)
            && !quiet.is_still_valid(Some(7), 1_000 + SEARCH_MS)
    );
    assert!(!quiet.is_still_valid(Some(8), 1_000) && !quiet.is_still_valid(None, 1_000));

    let home = tempfile::tempdir().expect("a directory");
    let server = Server::example(&home.path().canonicalize().expect("the directory exists"));
    let mut guard = guard_of(&server.data_dir);
    assert_eq!(guard.fence(1, 2), FENCED_INTERVAL);
    assert_eq!(counters(&guard), (0, 0, 0), "nothing had to be stopped");
    let skips_scans = guard.fence.as_ref().is_some_and(|fence| fence.quiet.is_some());
    assert_eq!(skips_scans, guard.scan.newest_process().is_some());

    let mut running = Process::start(&server, "postgres", "");
    guard.fence(1, 3);
    assert!(!running.exits_successfully(), "the server was killed");
    guard.fence(1, 4);
    assert_eq!(counters(&guard), (1, 0, 0), "a later kill records no stop duration");
    guard.check_deadline(Grant::new(8, 1_000), 5);
    assert!(guard.fence.is_none(), "the next lease gets a new grace period");
}

#[test]
fn grace_period_applies_only_to_first_stop() {
    let fence =
        |finished| Fence { deadline: 900, started: 1_000, found: true, finished, quiet: None };
    assert!(fence(false).in_grace_period(1_000) && fence(false).in_grace_period(999 + QUIT_MS));
    assert!(!fence(false).in_grace_period(1_000 + QUIT_MS) && !fence(true).in_grace_period(1_000));
}

/// The data directory was moved before the guard had seen the server in it. Promise P1.
#[test]
fn tracked_server_is_stopped_even_if_scan_misses_it() {
    let home = tempfile::tempdir().expect("a directory");
    let server = Server::example(&home.path().canonicalize().expect("the directory exists"));
    let mut running = Process::start(&server, "postgres", "");
    let mut guard = guard_of(Path::new("/moved"));
    guard.watch(Watched::new(running.pid().unsigned_abs()));
    guard.fence(1, 2);
    assert!(!running.exits_successfully(), "a signal terminated the server");
    guard.fence(1, 3);
    let (count, _, is_dead) = counters(&guard);
    assert_eq!((count, is_dead), (1, 1), "the stop is recorded in the page");
    let next = Process::start(&server, "postgres", "");
    guard.watch(Watched::new(next.pid().unsigned_abs()));
    assert_eq!(counters(&guard).2, 0, "the next server is running");
}

/// By the time the guard reads the PID, it may belong to another process, which must not be killed.
#[test]
fn server_is_tracked_only_if_start_time_matches() {
    let home = tempfile::tempdir().expect("a directory");
    let server = Server::example(&home.path().canonicalize().expect("the directory exists"));
    let running = Process::start(&server, "postgres", "");
    let pid = running.pid().unsigned_abs();
    let start = start_ticks(running.pid())
        .expect("the start time is readable")
        .expect("the process is running");
    let tracked_pid = |start_time: u64| {
        let mut guard = guard_of(&server.data_dir);
        guard.page.set_server(pid, start_time);
        guard.follow_server();
        guard.postmaster.pid
    };
    assert_eq!([start + 1, start].map(tracked_pid), [0, pid]);
}

/// The kernel reuses PIDs, and no scan would find the next server in a moved directory (P1).
#[test]
fn new_server_with_reused_pid_is_tracked() {
    let home = tempfile::tempdir().expect("a directory");
    let server = Server::example(&home.path().canonicalize().expect("the directory exists"));
    let running = Process::start(&server, "postgres", "");
    let start = start_ticks(running.pid())
        .expect("the start time is readable")
        .expect("the process is running");
    let mut guard = guard_of(&server.data_dir);
    guard.postmaster = Watched::new(0);
    guard.postmaster.pid = running.pid().unsigned_abs();
    assert!(guard.postmaster.is_gone(), "the previous server has exited");
    guard.page.set_server(guard.postmaster.pid, start);
    guard.follow_server();
    assert!(!guard.postmaster.is_gone());
}

/// Otherwise disarming during a stop would leave backends that continue to write. Promise P1.
#[test]
fn stop_in_progress_completes_after_disarm() {
    let home = tempfile::tempdir().expect("a directory");
    let server = Server::example(&home.path().canonicalize().expect("the directory exists"));
    let _running = Process::start(&server, "postgres", "");
    let mut guard = guard_of(&server.data_dir);
    guard.check_deadline(Grant::new(7, 1_000), 1_000);
    assert_ne!(guard.check_deadline(Grant::NONE, 1_001), IDLE_INTERVAL);
}
