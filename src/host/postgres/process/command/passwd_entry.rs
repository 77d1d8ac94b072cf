//! Provides a user name for a uid that has none. Containers can run under an arbitrary uid, and
//! initdb fails if that uid is not in /etc/passwd.
//!
//! In a separate user namespace, the command sees its uid as that of a named user. Files that it
//! writes are still owned by the real uid. Source: user_namespaces(7).
use rustix::fs::{Mode, OFlags, open};

use crate::os::account::Account;

/// OS users that exist on most systems, in order of preference.
const COMMON_USERS: [&str; 2] = ["postgres", "nobody"];

/// Returns the `uid_map` line that maps this process's uid to a named user. Returns `None` if the
/// uid already has a name or no such user exists.
pub fn uid_map() -> Option<String> {
    let own = rustix::process::geteuid().as_raw();
    if Account::by_uid(own).is_ok() {
        return None;
    }
    let known = COMMON_USERS.into_iter().find_map(|name| Account::by_name(name).ok())?;
    Some(format!("{} {own} 1", known.uid))
}

/// Enters a new user namespace, or does nothing if the kernel refuses. Call it in a forked child
/// before exec; it uses only async-signal-safe calls.
pub fn enter(uid_map: &str) {
    // SAFETY: a plain system call.
    if unsafe { libc::unshare(libc::CLONE_NEWUSER) } != 0 {
        return;
    }
    let flags = OFlags::WRONLY | OFlags::CLOEXEC;
    if let Ok(file) = open(c"/proc/self/uid_map", flags, Mode::empty()) {
        // If the write fails, every uid is mapped to `nobody`, which also has a name.
        let _ = rustix::io::write(file, uid_map.as_bytes());
    }
}
