//! Acts as the init process (PID 1) of a container: runs the daemon as a child, forwards signals
//! and reaps orphaned processes.
//!
//! The kernel reparents orphans (a callback's background processes, backends of a killed
//! PostgreSQL) to PID 1, and they remain in the process table until it waits for them. The kernel
//! also discards signals for which PID 1 has no handler, including the ones with which the daemon
//! terminates itself.
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitStatus};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait};

const FORWARDED_SIGNALS: [Signal; 6] =
    [Signal::TERM, Signal::INT, Signal::HUP, Signal::QUIT, Signal::USR1, Signal::USR2];

/// Returns true if this process is PID 1, as in a container.
pub fn is_pid_1() -> bool {
    std::process::id() == 1
}

/// Runs the same command line as a child process, waits for it and returns its exit code. Call this
/// at the start of the program, while there is only one thread.
pub fn run() -> i32 {
    let all = set(FORWARDED_SIGNALS.into_iter().chain([Signal::CHILD]));
    mask(libc::SIG_BLOCK, &all);
    let mut arguments = std::env::args_os();
    let mut command = Command::new("/proc/self/exe");
    command.arg0(arguments.next().unwrap_or_default()).args(arguments);
    // These signals must not terminate the daemon, which unblocks them once it has handlers.
    let blocked_at_start = set(FORWARDED_SIGNALS.into_iter().take(3));
    // SAFETY: one async-signal-safe call on memory prepared before the fork.
    unsafe {
        command.pre_exec(move || {
            mask(libc::SIG_BLOCK, &blocked_at_start);
            Ok(())
        });
    }
    let daemon = match command.spawn() {
        Ok(child) => Pid::from_child(&child),
        Err(error) => {
            eprintln!("could not start the daemon as a child of PID 1: {error}");
            return 1;
        }
    };
    loop {
        let mut signal = 0;
        // SAFETY: both pointers refer to live values.
        if unsafe { libc::sigwait(&raw const all, &raw mut signal) } != 0 {
            continue;
        }
        match FORWARDED_SIGNALS.into_iter().find(|one| one.as_raw() == signal) {
            Some(signal) => drop(kill_process(daemon, signal)),
            None => {
                if let Some(status) = reap(daemon) {
                    return code(status);
                }
            }
        }
    }
}

/// Reaps all children that have exited. Returns the daemon's exit status if it is among them.
fn reap(daemon: Pid) -> Option<ExitStatus> {
    while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
        if pid == daemon {
            return Some(std::os::unix::process::ExitStatusExt::from_raw(status.as_raw()));
        }
    }
    None
}

/// Returns the exit code as a shell does: 128 plus the signal number if the process was killed.
fn code(status: ExitStatus) -> i32 {
    let signal = std::os::unix::process::ExitStatusExt::signal(&status);
    status.code().or(signal.map(|signal| 128 + signal)).unwrap_or(1)
}

fn set(signals: impl Iterator<Item = Signal>) -> libc::sigset_t {
    // SAFETY: the set is a local value that sigemptyset initializes before it is read.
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
    // SAFETY: the pointer refers to a live value.
    unsafe { libc::pthread_sigmask(how, std::ptr::from_ref(set), std::ptr::null_mut()) };
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;

    use super::*;
    use crate::fatal::HALTED;

    /// The exit code lets the container's supervisor know when a restart will not help.
    #[test]
    fn init_exits_with_daemon_exit_code() {
        assert_eq!(code(ExitStatus::from_raw(HALTED << 8)), HALTED);
        assert_eq!(code(ExitStatus::from_raw(libc::SIGKILL)), 137);
    }
}
