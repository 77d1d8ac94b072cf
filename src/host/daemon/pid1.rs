//! The first process of a container: it runs the daemon as its child, hands signals on, and takes leave
//! of processes that nobody else waits for.
//!
//! The kernel gives orphans to the first process (a callback's background, sessions of a PostgreSQL that was
//! killed), and they stay in the process table until it has waited for them. It also ignores signals
//! that the first process has no handler for, among them those by which a daemon ends itself.
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait};

/// Signals that are for the daemon.
const HANDED_ON: [Signal; 6] =
    [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2];

/// True for the first process of a container.
pub fn is_first() -> bool {
    std::process::id() == 1
}

/// Runs this very command again as a child until it ends; its exit code. Call it first in the program,
/// while there is one thread.
pub fn run() -> i32 {
    let all = set(HANDED_ON.into_iter().chain([Signal::CHILD]));
    mask(libc::SIG_BLOCK, &all);
    let mut words = std::env::args_os();
    let mut command = Command::new("/proc/self/exe");
    command.arg0(words.next().unwrap_or_default()).args(words);
    // The daemon unblocks them when it has its handlers: one that comes before must not end it.
    let waits = set(HANDED_ON.into_iter().take(3));
    // SAFETY: one async-signal-safe call on memory prepared before the fork.
    unsafe {
        command.pre_exec(move || {
            mask(libc::SIG_BLOCK, &waits);
            Ok(())
        });
    }
    let daemon = match command.spawn() {
        Ok(child) => Pid::from_child(&child),
        Err(error) => {
            eprintln!("the daemon cannot be started as a child of the first process: {error}");
            return 1;
        }
    };
    loop {
        let mut signal = 0;
        // SAFETY: both pointers are to live values.
        if unsafe { libc::sigwait(&raw const all, &raw mut signal) } != 0 {
            continue;
        }
        match HANDED_ON.into_iter().find(|one| one.as_raw() == signal) {
            Some(signal) => drop(kill_process(daemon, signal)),
            None => {
                if let Some(status) = reap(daemon) {
                    return code(status);
                }
            }
        }
    }
}

/// Waits for all children that have ended; the status of the daemon if it is among them.
fn reap(daemon: Pid) -> Option<ExitStatus> {
    while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
        if pid == daemon {
            return Some(std::os::unix::process::ExitStatusExt::from_raw(status.as_raw()));
        }
    }
    None
}

/// As a shell has it: 128 and its number for a signal.
fn code(status: ExitStatus) -> i32 {
    let signal = std::os::unix::process::ExitStatusExt::signal(&status);
    status.code().or(signal.map(|signal| 128 + signal)).unwrap_or(1)
}

fn set(signals: impl Iterator<Item = Signal>) -> libc::sigset_t {
    // SAFETY: the set is ours, and filled by sigemptyset before it is read.
    unsafe {
        let mut set = std::mem::zeroed();
        libc::sigemptyset(&raw mut set);
        signals.for_each(|signal| {
            libc::sigaddset(&raw mut set, signal.as_raw());
        });
        set
    }
}

fn mask(how: libc::c_int, set: &libc::sigset_t) {
    // SAFETY: the pointer is to a live value.
    unsafe { libc::pthread_sigmask(how, std::ptr::from_ref(set), std::ptr::null_mut()) };
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;
    use crate::fatal::HALTED;

    /// It tells the container's supervisor that another start changes nothing.
    #[test]
    fn the_container_ends_as_its_daemon_did() {
        assert_eq!(code(ExitStatus::from_raw(HALTED << 8)), HALTED);
        assert_eq!(code(ExitStatus::from_raw(libc::SIGKILL)), 137);
    }
}
