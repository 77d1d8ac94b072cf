use super::*;

/// Two guards would not know of each other. Promise P1. But in a container that was started anew its pid may be the
/// number of a thread: no guard was armed for as long as that lived.
#[test]
fn a_guard_that_cannot_be_held_may_be_alive() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("guard.pid");
    let looks = |is_its_own: bool| {
        // The kernel refuses a pidfd for a thread that is not its process's first.
        let pid = rustix::thread::gettid().as_raw_nonzero().get();
        let own = identity(pid).expect("it can be read").expect("it runs");
        let identity = if is_its_own { own } else { "of before".into() };
        // As 0.2.0 notes it, so that its guard is known after an upgrade.
        private_file::write(&file, &format!("{pid}\n{identity}\n7\nsurus\n")).expect("written");
        let found = find(&file).map(|found| found.is_some()).ok();
        let started = Guard::ensure(dir.path(), dir.path(), Some(Path::new("/bin/false")));
        let is_tried = started.is_err_and(|error| error.raw_os_error().is_none());
        (found, is_tried)
    };
    let found = std::thread::scope(|scope| {
        scope.spawn(|| [true, false].map(looks)).join().expect("it looks")
    });
    assert_eq!(found, [(None, false), (Some(false), true)], "else a second one is started");
}

/// It would take the server that is started next for the one of before, and end it.
#[test]
fn a_guard_that_is_disarmed_has_read_that() {
    let guard = Guard::unread(1, crate::os::clock::now() + 60_000);
    let before = guard.page.bell();
    guard.begin_reading();
    guard.disarm();
    let bell = guard.page.bell();
    assert!(bell != before && guard.page.has_heard(bell) && guard.armed().is_none());
}

/// The thread that waits for it polls PostgreSQL as well, and runs the flows: all that stood still for three seconds.
#[tokio::test]
async fn a_guard_that_is_late_holds_up_nothing_else() {
    let guard = Guard::unread(1, crate::os::clock::now() + 60_000);
    let others = async {
        for _ in 0..20 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        guard.page.hear(guard.page.bell());
    };
    let (seen, ()) = tokio::join!(guard.until_seen(), others);
    seen.expect("it is read after twenty other steps");
}

/// After an upgrade the next daemon would start a second guard, and the first one end PostgreSQL at its deadline.
#[test]
fn a_guard_is_known_after_its_program_was_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let program = dir.path().canonicalize().expect("it is there").join("surus");
    // By another process: a file that this one has written may still be open in a child of another test.
    let install = || Command::new("cp").arg("/bin/sleep").arg(&program).status();
    assert!(install().is_ok_and(|ended| ended.success()));
    let mut guard = Command::new(&program).arg("60").spawn().expect("it runs");
    let pid = guard.id().cast_signed();
    let noted = exe_of(pid).expect("it runs");
    fs::remove_file(&program).expect("it was there");
    assert!(install().is_ok_and(|ended| ended.success()));
    let is_known = is_ours(pid, &noted);
    guard.kill().and_then(|()| guard.wait()).expect("it ends");
    assert!(is_known.is_ok_and(|known| known), "{noted}");
}
