//! Exits the daemon on a fatal error and leaves PostgreSQL to the guard.
use std::fmt::Display;
use std::sync::OnceLock;
use std::time::Duration;

use super::log::{self, CRITICAL};

/// Exits the daemon after a failure of its journal, Raft log or timer, without which it must not
/// act. The guard stops PostgreSQL when the lease expires.
pub fn fence(what: &str, why: &dyn Display) -> ! {
    tracing::error!(%why, "{what}; this node stops, and its guard will stop PostgreSQL when the lease expires");
    log::flush();
    std::process::exit(3);
}

/// The time that the reason for an exit is given to reach the other members.
pub(crate) const NOTICE_TIME: Duration = Duration::from_millis(300);
/// Asks the consensus thread to send a reason to the other members.
pub(crate) static NOTIFIER: OnceLock<Box<dyn Fn(String) + Send + Sync>> = OnceLock::new();

/// Like [`fence`], but first sends the reason to the other members. The consensus thread sends it,
/// so that thread must not call this function.
pub(crate) fn notify_and_fence(what: &str, why: &dyn Display) -> ! {
    if let Some(notify) = NOTIFIER.get() {
        notify(format!("{what}: {why}"));
        std::thread::sleep(NOTICE_TIME);
    }
    fence(what, why)
}

/// Exit code of [`halt`]: EX_CONFIG from sysexits. Restarting the same version will not help.
pub const HALTED: i32 = 78;

/// Exits the daemon when it must not continue with its current configuration or version: the Raft
/// log contains an entry that this version does not know or has gone back, or another node is
/// running under the same name. If the local server may be accepting writes, the guard stops it.
pub fn halt(message: &str) -> ! {
    tracing::error!(target: CRITICAL, "{message}");
    log::flush();
    arm_exit_alarm();
    log::print_error(message);
    std::process::exit(HALTED);
}

/// Terminates the process in two seconds, whatever it is doing then. Call this before writing a
/// final message to stderr, so that a full pipe cannot keep alive a daemon that must exit.
pub fn arm_exit_alarm() {
    // SAFETY: these are plain system calls. The default action of SIGALRM terminates the process.
    unsafe {
        libc::signal(libc::SIGALRM, libc::SIG_DFL);
        libc::alarm(2);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Stdio};

    use rustix::fs::{OFlags, fcntl_setfl};

    use super::*;
    use surus_pure::config::Log;

    const ROLE: &str = "SURUS_TEST_END";

    /// Not a real test: the other tests run it as a subprocess that plays the exiting daemon.
    #[test]
    #[ignore = "a helper process, not a test"]
    fn daemon() {
        match std::env::var(ROLE).as_deref() {
            Ok("fence") => fence("the journal could not be written", &"no room"),
            Ok("log and fence") => {
                log::init(&Log::default()).expect("logging is not initialized yet");
                (0..500).for_each(|number| tracing::warn!(number, "a disk is slow"));
                fence("the journal could not be written", &"no room")
            }
            Ok("halt") => halt("the log has an entry of another version"),
            _ => {}
        }
    }

    /// The service manager restarts the daemon unless the exit code says that this will not help.
    #[test]
    fn exit_code_indicates_whether_restart_may_help() {
        let code = |end: &str| {
            let mut daemon =
                Command::new(std::env::current_exe().expect("the test binary has a path"));
            daemon.args(crate::testing::only_test(module_path!(), "daemon")).env(ROLE, end);
            daemon.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            daemon.status().expect("the subprocess runs").code()
        };
        assert_eq!((code("fence"), code("halt")), (Some(3), Some(78)));
    }

    /// The log file is the only record of why PostgreSQL was stopped.
    #[test]
    fn fence_logs_its_reason_before_exit() {
        let mut daemon = Command::new(std::env::current_exe().expect("the test binary has a path"));
        daemon.args(crate::testing::only_test(module_path!(), "daemon")).env(ROLE, "log and fence");
        let ended = daemon.output().expect("the subprocess runs");
        let stderr = String::from_utf8_lossy(&ended.stderr);
        assert!(stderr.contains("this node stops"), "{stderr}");
    }

    /// Otherwise the other nodes would rely on a daemon that no longer does anything.
    #[test]
    fn halt_exits_even_if_stderr_is_blocked() {
        let (_unread, mut full) = std::io::pipe().expect("a pipe");
        fcntl_setfl(&full, OFlags::NONBLOCK).expect("a flag");
        while full.write(&[b'x'; 4096]).is_ok_and(|written| written > 0) {}
        fcntl_setfl(&full, OFlags::empty()).expect("a flag");
        let mut daemon = Command::new(std::env::current_exe().expect("the test binary has a path"));
        daemon
            .args(crate::testing::only_test(module_path!(), "daemon"))
            .arg("--nocapture")
            .env(ROLE, "halt");
        daemon.stdin(Stdio::null()).stdout(Stdio::null()).stderr(full);
        let ended = daemon.status().expect("the subprocess runs");
        assert_eq!(ended.signal(), Some(libc::SIGALRM));
    }
}
