//! Decides whether a file is accessed as root or as the PostgreSQL OS user, and switches the
//! thread's identity.
use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use rustix::process::{DumpableBehavior, Signal};

use super::account::Account;

/// Maximum number of symlinks in one path, the same as the kernel's limit.
const LINKS_MAX: usize = 40;
const STICKY: u32 = 0o1000;

/// Returns true if only root can change what `path` resolves to: every directory in the path,
/// following symlinks, is owned by root and not writable by any other user. With `below`, the
/// directory `path` itself is checked too.
pub fn is_root_controlled(path: &Path, below: bool) -> bool {
    let Ok(path) = std::path::absolute(path) else { return false };
    let mut remaining = names(&path);
    let mut at = PathBuf::from("/");
    let mut links = 0;
    let Ok(root) = fs::symlink_metadata(&at) else { return false };
    let Some(mut shared) = shared(&root) else { return false };
    while let Some(name) = remaining.pop() {
        if name == ".." {
            at.pop();
            // Root owns the parent, as checked on the way down, but it may be shared like /tmp.
            let parent = fs::symlink_metadata(&at).ok();
            let Some(sticky) = parent.and_then(|meta| self::shared(&meta)) else { return false };
            shared = sticky;
            continue;
        }
        let next = at.join(&name);
        let meta = match fs::symlink_metadata(&next) {
            // In a directory like /tmp, any user could create the entry first.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return !shared,
            Err(_) => return false,
            Ok(meta) => meta,
        };
        if shared && meta.uid() != 0 {
            return false;
        }
        if meta.is_symlink() {
            links += 1;
            let Ok(target) = fs::read_link(&next) else { return false };
            if links > LINKS_MAX {
                return false;
            }
            if target.is_absolute() {
                at = PathBuf::from("/");
                shared = false;
            }
            remaining.extend(names(&target));
        } else if remaining.is_empty() && !(below && meta.is_dir()) {
            return true;
        } else {
            let Some(sticky) = self::shared(&meta) else { return false };
            (at, shared) = (next, sticky);
        }
    }
    !shared
}

/// Returns the components of a path in reverse order.
fn names(path: &Path) -> Vec<OsString> {
    let name = |part: Component<'_>| match part {
        Component::Normal(name) => Some(name.to_owned()),
        Component::ParentDir => Some(OsString::from("..")),
        _ => None,
    };
    path.components().rev().filter_map(name).collect()
}

/// Returns `None` for a directory that users other than root can modify. Returns `Some(true)` for a
/// directory like /tmp, where other users can add entries but cannot change root's.
fn shared(meta: &fs::Metadata) -> Option<bool> {
    let (mode, ours) = (meta.mode(), meta.uid() == 0 && meta.is_dir());
    let group = mode & 0o020 != 0 && meta.gid() != 0;
    let open = group || mode & 0o002 != 0;
    (ours && (!open || mode & STICKY != 0)).then_some(open)
}

/// While this guard exists, the current thread accesses files as another OS user. Do not await or
/// spawn a process while holding it.
pub struct Impersonation {
    /// Identity to restore on drop, or `None` if this guard is nested in another.
    saved: Option<SavedIdentity>,
}

struct SavedIdentity {
    gid: u32,
    groups: Vec<libc::gid_t>,
    death_signal: Option<Signal>,
    dumpable: Option<DumpableBehavior>,
}

impl Impersonation {
    /// Switches the thread's file system identity to `account`.
    ///
    /// # Errors
    /// Returns an error if the daemon runs as root but lacks the privilege to change its identity.
    /// The access must then not be made.
    pub fn begin(account: &Account) -> io::Result<Impersonation> {
        if file_uid() != 0 {
            return Ok(Impersonation { saved: None });
        }
        let saved = SavedIdentity {
            gid: rustix::process::getegid().as_raw(),
            groups: rustix::process::getgroups()?.into_iter().map(|gid| gid.as_raw()).collect(),
            death_signal: rustix::process::parent_process_death_signal()?,
            dumpable: rustix::process::dumpable_behavior().ok(),
        };
        let impersonation = Impersonation { saved: Some(saved) };
        set_groups(&account.groups)?;
        // SAFETY: plain system calls, for this thread only.
        unsafe {
            libc::setfsgid(account.gid);
            libc::setfsuid(account.uid);
        }
        if file_uid() == account.uid {
            return Ok(impersonation);
        }
        Err(io::Error::other(format!("could not switch to OS user {}", account.name)))
    }
}

impl Drop for Impersonation {
    fn drop(&mut self) {
        let Some(saved) = &self.saved else { return };
        // SAFETY: plain system calls, for this thread only.
        unsafe {
            libc::setfsuid(0);
            libc::setfsgid(saved.gid);
        }
        set_groups(&saved.groups).expect("root can restore its groups");
        assert_eq!(file_uid(), 0, "root can restore its file system identity");
        // An identity change clears both settings, and demo daemons need the parent death signal.
        let _ = rustix::process::set_parent_process_death_signal(saved.death_signal);
        saved.dumpable.map(rustix::process::set_dumpable_behavior);
    }
}

/// Returns the file system user ID of this thread.
fn file_uid() -> u32 {
    // SAFETY: an invalid ID changes nothing, and the call returns the current ID.
    unsafe { libc::setfsuid(u32::MAX) as u32 }
}

/// Sets the supplementary groups of this thread only. libc would change them for all threads.
fn set_groups(groups: &[libc::gid_t]) -> io::Result<()> {
    // SAFETY: a system call with a pointer to a live slice of that length.
    match unsafe { libc::syscall(libc::SYS_setgroups, groups.len(), groups.as_ptr()) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, chown, lchown, symlink};

    use super::*;
    use crate::testing::prerequisite::has_root;

    /// Root privileges are not used if another user can modify the path.
    /// Spec: SEC-1.
    #[test]
    fn path_is_trusted_only_if_root_controls_every_directory() {
        if !has_root() {
            return;
        }
        let dir = tempfile::tempdir().expect("a temporary directory");
        let at = |name: &str| dir.path().join(name);
        fs::create_dir(at("own")).expect("mkdir");
        fs::create_dir(at("theirs")).expect("mkdir");
        fs::write(at("file"), "").expect("write");
        chown(at("theirs"), Some(65534), None).expect("chown");
        symlink(at("theirs"), at("link")).expect("symlink");
        symlink(at("own"), at("theirs/back")).expect("symlink");
        assert!(
            is_root_controlled(&at("own"), true)
                && is_root_controlled(&at("own/absent/more"), false)
        );
        assert!(is_root_controlled(&at("file"), true));
        assert!(is_root_controlled(&at("theirs"), false), "root controls the directory entry");
        assert!(
            !is_root_controlled(&at("theirs"), true) && !is_root_controlled(&at("theirs/x"), false)
        );
        assert!(
            !is_root_controlled(&at("link/x"), false),
            "root's symlink into a user's directory"
        );
        assert!(
            !is_root_controlled(&at("theirs/back/x"), false),
            "a user's symlink into root's directory"
        );
        fs::set_permissions(at("own"), fs::Permissions::from_mode(0o1777)).expect("chmod");
        fs::create_dir(at("own/inner")).expect("mkdir");
        for absent in ["own/absent", "own/inner/../absent"] {
            assert!(!is_root_controlled(&at(absent), false), "any user can create {absent}");
        }
        fs::write(at("own/made"), "").expect("write");
        assert!(is_root_controlled(&at("own/made"), false));
        symlink(at("file"), at("own/link")).expect("symlink");
        lchown(at("own/link"), Some(65534), None).expect("chown");
        assert!(!is_root_controlled(&at("own/link"), false), "a user's symlink to root's file");
        fs::set_permissions(at("own"), fs::Permissions::from_mode(0o777)).expect("chmod");
        assert!(!is_root_controlled(&at("own/made"), false));
    }

    /// The kernel follows symlinks and groups may have write access, so both must be checked.
    /// Spec: SEC-1.
    #[test]
    fn symlinks_and_group_permissions_in_path_are_checked() {
        if !has_root() {
            return;
        }
        let dir = tempfile::tempdir().expect("a temporary directory");
        let at = |name: &str| dir.path().join(name);
        for name in ["own", "theirs", "shared"] {
            fs::create_dir(at(name)).expect("mkdir");
        }
        chown(at("theirs"), Some(65534), None).expect("chown");
        let links =
            [("whole", at("own")), ("short", "own".into()), ("sly", "own/../theirs".into())];
        for (name, to) in links.into_iter().chain([("endless", at("endless"))]) {
            symlink(to, at(name)).expect("symlink");
        }
        assert!(
            is_root_controlled(&at("whole/x"), false) && is_root_controlled(&at("short/x"), false)
        );
        assert!(
            !is_root_controlled(&at("sly/x"), false)
                && !is_root_controlled(&at("endless/x"), false)
        );
        assert!(!is_root_controlled(&at(&"n".repeat(300)), false), "the name is too long to stat");
        for (group, mode, expected) in
            [(0, 0o775, true), (4321, 0o775, false), (4321, 0o755, true), (4321, 0o1775, false)]
        {
            chown(at("shared"), Some(0), Some(group)).expect("chown");
            fs::set_permissions(at("shared"), PermissionsExt::from_mode(mode)).expect("chmod");
            assert_eq!(is_root_controlled(&at("shared/x"), false), expected, "{group} {mode:o}");
        }
    }

    /// Returns this thread's user and group IDs, including the file system IDs.
    fn thread_ids() -> Vec<String> {
        let status =
            fs::read_to_string("/proc/thread-self/status").expect("the status file is readable");
        let is_id_line =
            |line: &&str| ["Uid", "Gid", "Groups"].iter().any(|it| line.starts_with(it));
        status.lines().filter(is_id_line).map(str::to_owned).collect()
    }

    /// The kernel denies any access that the user does not have. Afterwards the thread is root
    /// again.
    /// Spec: SEC-1.
    #[test]
    fn impersonation_has_only_the_users_access() {
        let account = Account::by_name("nobody").expect("the OS user exists");
        if !has_root() {
            return;
        }
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (secret, saved) = (dir.path().join("secret"), thread_ids());
        fs::write(&secret, "canary").expect("write");
        // The user does not have root's groups either.
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).expect("chmod");
        fs::set_permissions(&secret, fs::Permissions::from_mode(0o660)).expect("chmod");
        {
            let _impersonation = Impersonation::begin(&account).expect("we are root");
            let _nested = Impersonation::begin(&account).expect("nothing to do");
            assert!(fs::read(&secret).is_err() && fs::write(&secret, "changed").is_err());
        }
        assert_eq!(fs::read(&secret).expect("root again"), b"canary");
        assert_eq!(thread_ids(), saved, "none of the user's groups remain");
    }

    /// The kernel clears this signal on every identity change, so daemons would outlive the demo.
    #[test]
    fn parent_death_signal_is_restored_after_impersonation() {
        let account = Account::by_name("nobody").expect("the OS user exists");
        if !has_root() {
            return;
        }
        // Use a signal that does not terminate the test.
        let signal = Some(Signal::WINCH);
        rustix::process::set_parent_process_death_signal(signal).expect("the signal is valid");
        drop(Impersonation::begin(&account).expect("we are root"));
        assert_eq!(rustix::process::parent_process_death_signal(), Ok(signal));
    }
}
