use super::*;

/// Two guards would be unaware of each other (P1). In a restarted container, however, the recorded
/// PID may belong to an unrelated thread, which must not prevent a new guard from being armed.
#[test]
fn pidfd_failure_blocks_new_guard_only_if_identity_matches() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("guard.pid");
    let probe = |identity_matches: bool| {
        // The kernel refuses to open a pidfd for a thread other than the main thread.
        let pid = rustix::thread::gettid().as_raw_nonzero().get();
        let own = identity(pid).expect("the identity is readable").expect("the thread is running");
        let identity = if identity_matches { own } else { "of before".into() };
        // This is the format of 0.2.0, whose guard must be recognized after an upgrade.
        private_file::write(&file, &format!("{pid}\n{identity}\n7\nsurus\n")).expect("written");
        let found = find(&file).map(|found| found.is_some()).ok();
        let started = Guard::ensure(dir.path(), dir.path(), Some(Path::new("/bin/false")));
        let is_tried = started.is_err_and(|error| error.raw_os_error().is_none());
        (found, is_tried)
    };
    let found = std::thread::scope(|scope| {
        scope.spawn(|| [true, false].map(probe)).join().expect("the thread does not panic")
    });
    assert_eq!(found, [(None, false), (Some(false), true)], "a second guard must not be started");
}

/// Otherwise the guard would mistake the next server for the previous one and stop it.
#[test]
fn disarm_waits_for_acknowledgment() {
    let guard = Guard::without_process(1, crate::os::clock::now() + 60_000);
    let before = guard.page.sequence();
    guard.start_acknowledging();
    guard.disarm();
    let bell = guard.page.sequence();
    assert!(bell != before && guard.page.has_acknowledged(bell) && guard.armed().is_none());
}

/// The waiting thread also polls PostgreSQL and runs the flows, which must not stall for 3 s.
#[tokio::test]
async fn slow_guard_does_not_block_other_tasks() {
    let guard = Guard::without_process(1, crate::os::clock::now() + 60_000);
    let others = async {
        for _ in 0..20 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        guard.page.acknowledge(guard.page.sequence());
    };
    let (acknowledged, ()) = tokio::join!(guard.wait_for_ack_async(), others);
    acknowledged.expect("the page is acknowledged after twenty other steps");
}

/// Otherwise the daemon would start a second guard after an upgrade, and the first guard would stop
/// PostgreSQL at its deadline.
#[test]
fn guard_is_recognized_after_binary_is_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let program = dir.path().canonicalize().expect("the directory exists").join("surus");
    // Copy in a subprocess. A file written here may still be open in a child of another test.
    let install = || Command::new("cp").arg("/bin/sleep").arg(&program).status();
    assert!(install().is_ok_and(|ended| ended.success()));
    let mut guard = Command::new(&program).arg("60").spawn().expect("the process starts");
    let pid = guard.id().cast_signed();
    let recorded_exe = exe_of(pid).expect("the process is running");
    fs::remove_file(&program).expect("the file exists");
    assert!(install().is_ok_and(|ended| ended.success()));
    let is_known = is_ours(pid, &recorded_exe);
    guard.kill().and_then(|()| guard.wait()).expect("the process exits");
    assert!(is_known.is_ok_and(|known| known), "{recorded_exe}");
}
