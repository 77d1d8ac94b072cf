//! Suspends processes with ptrace, which needs no privilege unless Yama or a system call filter
//! forbids it. The guard is attached only during a suspension. Source: ptrace(2).
//!
//! Invariant: the guard consumes a tracee's stop notification only to detach from it. The kernel's
//! list of notifications therefore replaces a table of the tracees.
use libc::c_long;
use rustix::io::Errno;
use rustix::process::{Pid, WaitOptions, wait, waitpid};

use crate::guard::scan::Scan;
use crate::os::clock;
use surus_pure::cluster::Millis;

#[derive(Default)]
pub(super) struct Tracer {
    /// Whether a process may still be attached.
    has_tracees: bool,
}

impl Tracer {
    /// Returns true if the kernel would let the guard attach to the process. Reading its `syscall`
    /// file needs the same permission, and does not affect it.
    pub(super) fn may_attach(&self, scan: &Scan, pid: Pid) -> bool {
        scan.read(pid, "syscall", &mut [0; 16]).is_ok() && passes_system_call_filter(pid)
    }

    /// Attaches to the process if necessary and interrupts it. After a success, the process runs no
    /// more user code. The kernel kills it if the guard exits.
    pub(super) fn interrupt(&mut self, pid: Pid) -> bool {
        self.has_tracees = true;
        // This fails if the guard is attached already, and the second request then succeeds.
        ptrace(libc::PTRACE_SEIZE as c_long, pid, libc::PTRACE_O_EXITKILL.into());
        ptrace(libc::PTRACE_INTERRUPT as c_long, pid, 0)
    }

    /// Detaches from the stopped tracees, and passes the exited ones to their parents. Returns true
    /// if no tracee is left. Stops at the time `until`, because resumed backends slow the guard down.
    pub(super) fn detach_all(&mut self, until: Millis) -> bool {
        while self.has_tracees && clock::now() < until {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) => {
                    // A stop without an event number has intercepted a signal, which is passed on.
                    let signal = status.stopping_signal().filter(|_| status.as_raw() >> 16 == 0);
                    ptrace(libc::PTRACE_DETACH as c_long, pid, signal.unwrap_or(0).into());
                }
                Err(Errno::CHILD) => self.has_tracees = false,
                Ok(None) | Err(_) => break,
            }
        }
        !self.has_tracees
    }
}

/// Returns true if the interrupted process has stopped, or is blocked in a system call that creates
/// no process. A fork that began before the interrupt completes, and its child is not attached.
pub(super) fn has_finished_forking(scan: &Scan, pid: Pid) -> bool {
    let mut buffer = [0; 16];
    let call = scan.read(pid, "syscall", &mut buffer).unwrap_or_default();
    // The first word is the number of the system call, or `running`.
    let word = call.split(|byte| *byte == b' ').next().unwrap_or_default();
    let number = std::str::from_utf8(word).ok().and_then(|word| word.parse::<c_long>().ok());
    number.is_some_and(|number| !FORKS.contains(&number)) || scan.is_stopped_by_tracer(pid)
}

/// The system calls with which glibc and musl implement fork(2).
const FORKS: &[c_long] = &[
    libc::SYS_clone,
    libc::SYS_clone3,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_fork,
];

/// Returns true if no seccomp filter rejects ptrace. A child process makes the attempt, because
/// systemd's `SystemCallFilter` kills the caller by default.
fn passes_system_call_filter(pid: Pid) -> bool {
    // Without a filter, the request fails only because the process is not attached.
    let is_allowed = || {
        !ptrace(libc::PTRACE_INTERRUPT as c_long, pid, 0)
            && std::io::Error::last_os_error().raw_os_error() == Some(libc::ESRCH)
    };
    // SAFETY: plain system calls. The child only makes system calls and exits.
    let child = unsafe {
        if libc::prctl(libc::PR_GET_SECCOMP) == 0 {
            return is_allowed();
        }
        let child = libc::fork();
        if child == 0 {
            libc::prctl(libc::PR_SET_DUMPABLE, 0 as libc::c_ulong);
            libc::_exit((!is_allowed()).into());
        }
        child
    };
    let Some(child) = Pid::from_raw(child.max(0)) else { return false };
    let status = waitpid(Some(child), WaitOptions::empty());
    matches!(status, Ok(Some((_, status))) if status.exit_status() == Some(0))
}

fn ptrace(request: c_long, pid: Pid, data: c_long) -> bool {
    let pid = c_long::from(pid.as_raw_nonzero().get());
    // SAFETY: none of the requests in this file takes a pointer.
    unsafe { libc::syscall(libc::SYS_ptrace, request, pid, 0 as c_long, data) == 0 }
}
