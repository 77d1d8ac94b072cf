//! A name for an account that has none: containers run under any uid, and initdb ends where /etc/passwd does not know
//! its own.
//!
//! In a user namespace of its own the program sees its uid as that of an account with a name. What it writes belongs to
//! the same uid as ever. Source: user_namespaces(7).
use rustix::fs::{Mode, OFlags, open};

use crate::os::account::Account;

/// Accounts that most systems have, the best first.
const KNOWN: [&str; 2] = ["postgres", "nobody"];

/// The line for `uid_map` by which this process's uid is seen as that of a known account; `None`: it has a name, or no
/// account is known.
pub fn uid_map() -> Option<String> {
    let own = rustix::process::geteuid().as_raw();
    if Account::by_uid(own).is_ok() {
        return None;
    }
    let known = KNOWN.into_iter().find_map(|name| Account::by_name(name).ok())?;
    Some(format!("{} {own} 1", known.uid))
}

/// Begins the namespace; where the kernel refuses it, nothing changes. For a forked child before its exec: only
/// async-signal-safe calls.
pub fn enter(uid_map: &str) {
    // SAFETY: a plain system call.
    if unsafe { libc::unshare(libc::CLONE_NEWUSER) } != 0 {
        return;
    }
    let flags = OFlags::WRONLY | OFlags::CLOEXEC;
    if let Ok(file) = open(c"/proc/self/uid_map", flags, Mode::empty()) {
        // Without the line every uid is seen as that of `nobody`, which has a name, too.
        let _ = rustix::io::write(file, uid_map.as_bytes());
    }
}
