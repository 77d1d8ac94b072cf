//! Checks whether the PostgreSQL OS user may use io_uring, an `io_method` since PostgreSQL 18.
//!
//! Containers and some distributions disable io_uring, and PostgreSQL then exits at startup.
//! Source: cloudnative-pg/cloudnative-pg#10446.
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{DumpableBehavior, set_dumpable_behavior};
use tokio::process::Command;

use super::account::Account;
use crate::os::environment::clean_environment;

/// Returns true if PostgreSQL could not set up an io_uring. Returns false if this is unknown.
pub async fn is_refused(run_as: Option<&Account>) -> bool {
    is_refused_to_child(run_as, set_up_io_uring).await
}

/// Timeout for the child process.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

type Attempt = fn() -> io::Result<()>;

/// Makes the attempt in a child process, because a system call filter may kill the caller.
async fn is_refused_to_child(run_as: Option<&Account>, attempt: Attempt) -> bool {
    let mut command = Command::new("true");
    command.stdin(Stdio::null()).kill_on_drop(true);
    clean_environment(command.as_std_mut(), run_as);
    let run_as = run_as.cloned();
    // SAFETY: only async-signal-safe system calls on memory prepared before the fork.
    unsafe {
        command.pre_exec(move || {
            if let Some(account) = &run_as {
                account.assume()?;
            }
            // Until exec, the child has a copy of the daemon's memory, including passwords.
            set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
            attempt()
        });
    }
    let Ok(result) = tokio::time::timeout(PROBE_TIMEOUT, command.status()).await else {
        return false;
    };
    match result {
        Ok(status) => status.signal() == Some(libc::SIGSYS),
        Err(e) => matches!(e.raw_os_error(), Some(libc::EPERM | libc::ENOSYS)),
    }
}

/// Sets up a small io_uring, which is closed on exec.
fn set_up_io_uring() -> io::Result<()> {
    // Larger than the 120 bytes of `struct io_uring_params`.
    let mut params = [0_u64; 32];
    // SAFETY: a system call with a pointer to live memory of that size.
    match unsafe { libc::syscall(libc::SYS_io_uring_setup, 1_u32, params.as_mut_ptr()) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A shortage of memory or file descriptors may be over by the next start.
    #[tokio::test]
    async fn only_permanent_kernel_refusal_is_reported() {
        let not_refused: [Attempt; 2] =
            [|| Ok(()), || Err(io::Error::from_raw_os_error(libc::ENOMEM))];
        let refused: [Attempt; 3] = [
            || Err(io::Error::from_raw_os_error(libc::EPERM)),
            || Err(io::Error::from_raw_os_error(libc::ENOSYS)),
            killed_by_seccomp,
        ];
        for (case, attempt) in not_refused.into_iter().enumerate() {
            assert!(!is_refused_to_child(None, attempt).await, "case {case}");
        }
        for (case, attempt) in refused.into_iter().enumerate() {
            assert!(is_refused_to_child(None, attempt).await, "case {case}");
        }
        let switch = std::fs::read_to_string("/proc/sys/kernel/io_uring_disabled");
        let is_off = switch.is_ok_and(|switch| switch.trim() == "2");
        assert!(!is_off || is_refused(None).await, "io_uring is disabled on this host");
    }

    fn killed_by_seccomp() -> io::Result<()> {
        // SAFETY: a plain system call.
        unsafe { libc::raise(libc::SIGSYS) };
        Ok(())
    }
}
