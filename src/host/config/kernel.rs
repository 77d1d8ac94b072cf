//! Checks that the kernel has the system calls without which Surus cannot manage PostgreSQL.
//!
//! The version number is unreliable, because distributions backport calls and containers filter
//! them.
use std::io;

use libc::c_long;
use surus_pure::config::Config;

/// Each of these calls fails without an effect if its first argument is -1.
const REQUIRED_CALLS: [(&str, c_long); 6] = [
    ("pidfd_open", libc::SYS_pidfd_open),
    ("pidfd_send_signal", libc::SYS_pidfd_send_signal),
    ("memfd_create", libc::SYS_memfd_create),
    ("statx", libc::SYS_statx),
    ("syncfs", libc::SYS_syncfs),
    ("timerfd_create", libc::SYS_timerfd_create),
];

/// Returns the key and the reason if a required call is unavailable. A witness is not checked.
pub(super) fn missing_calls(config: &Config) -> Option<(String, String)> {
    config.postgresql.as_ref()?;
    let missing = REQUIRED_CALLS.iter().filter(|(_, number)| is_unavailable(*number));
    let names: Vec<&str> = missing.map(|(name, _)| *name).collect();
    let reason = format!(
        "this kernel (Linux {}) lacks or blocks system calls that Surus requires: {}; use Linux \
         5.3 or later, such as that of RHEL 9, and allow these calls in the seccomp filter of the \
         container or service",
        rustix::system::uname().release().to_string_lossy(),
        names.join(", ")
    );
    (!names.is_empty()).then(|| ("postgresql".into(), reason))
}

/// Returns true if the call is rejected before its arguments are examined. The probe needs no
/// memory or file descriptor, so a temporary shortage cannot prevent a start.
fn is_unavailable(number: c_long) -> bool {
    let (invalid, zero): (c_long, c_long) = (-1, 0);
    // SAFETY: no argument refers to memory, a file or a process.
    let result = unsafe { libc::syscall(number, invalid, zero, zero, zero, zero) };
    let error = io::Error::last_os_error().raw_os_error();
    result == -1 && matches!(error, Some(libc::ENOSYS | libc::EPERM | libc::EACCES))
}
