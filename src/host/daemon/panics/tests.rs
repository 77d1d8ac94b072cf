use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus};

use super::*;

const CHILD: &str = "SURUS_TEST_PANIC_HOOK";

/// Panics if `input` contains `panic-in-PLACE`. Only unit test builds have the calls.
pub(crate) fn inject(input: &[u8], site: &str) {
    if String::from_utf8_lossy(input).contains(&format!("panic-in-{site}")) {
        panic!("injected");
    }
}

/// Runs the calling test again in a child process, which executes `body` with the daemon's panic
/// hook. Returns the exit status and the standard error of the child.
pub(crate) fn with_hook(body: impl FnOnce()) -> (ExitStatus, String) {
    if std::env::var_os(CHILD).is_some() {
        tracing_subscriber::fmt().with_writer(std::io::stderr).init();
        install_hook(|| {});
        body();
        std::process::exit(0);
    }
    let thread = std::thread::current();
    let test = thread.name().expect("a test's thread has the name of the test");
    let mut child = Command::new(std::env::current_exe().expect("the test binary"));
    child.args([test, "--exact", "--nocapture"]).env(CHILD, "1");
    let output = child.current_dir(std::env::temp_dir()).output().expect("the child starts");
    (output.status, String::from_utf8_lossy(&output.stderr).into_owned())
}

/// Peer connections share their thread with the consensus actor.
#[test]
fn panic_in_other_task_on_same_thread_aborts() {
    let (status, log) = with_hook(|| {
        actix::System::new().block_on(async {
            assert_eq!(catch("a test", || inject(b"panic-in-test", "test")), None);
            actix::spawn(contain("a test", std::future::pending::<()>()));
            actix::spawn(async { panic!("in an actor") }).await.ok();
        });
    });
    assert_eq!(status.signal(), Some(libc::SIGABRT), "{log}");
    assert!(log.contains("in an actor"), "{log}");
}

#[test]
fn contained_panic_is_logged_once_without_its_arguments() {
    let (status, log) = with_hook(|| {
        let password = String::from("hunter2");
        for _ in 0..3 {
            assert_eq!(catch::<()>("a test", || panic!("invalid {password}")), None);
        }
    });
    assert!(status.success(), "{log}");
    assert_eq!(log.matches("panicked at src/host/daemon/panics/tests.rs").count(), 1, "{log}");
    assert!(!log.contains("hunter2"), "{log}");
}

#[test]
fn panic_while_dropping_cancelled_future_is_contained() {
    struct Faulty;
    impl Drop for Faulty {
        fn drop(&mut self) {
            panic!("in a destructor");
        }
    }
    let (status, log) = with_hook(|| drop(contain("a test", std::future::ready(Faulty))));
    assert!(status.success() && log.contains("in a destructor"), "{log}");
}
