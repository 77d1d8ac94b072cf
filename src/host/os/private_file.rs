//! Reads and writes small trusted files, making sure that only this OS user can have written them.
//!
//! The directory may belong to another OS user, who can replace such a file with anything.
use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

use super::fs::{Durability, replace};

const BYTES_MAX: u64 = 64 << 10;

/// Replaces the file atomically, without following a symlink. Only its owner can read the file.
///
/// # Errors
/// Returns any file system error.
pub fn write(path: &Path, text: &str) -> io::Result<()> {
    replace(path, text.as_bytes(), Durability::Unsynced, |_| Ok(()))
}

/// Like [`write()`], but also syncs to disk, for data that must survive a reboot.
///
/// # Errors
/// Returns any file system error.
pub fn write_durably(path: &Path, text: &str) -> io::Result<()> {
    replace(path, text.as_bytes(), Durability::Synced, |_| Ok(()))
}

/// Returns the contents of a file that this OS user wrote. Returns `None` if the file does not
/// exist or another OS user could have written it.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub fn read(path: &Path) -> io::Result<Option<String>> {
    let Some(file) = open(path)? else { return Ok(None) };
    let meta = file.metadata()?;
    let is_ours = meta.is_file()
        && meta.uid() == rustix::process::geteuid().as_raw()
        && meta.mode() & 0o077 == 0
        && meta.len() <= BYTES_MAX;
    if !is_ours {
        return Ok(None);
    }
    let mut text = Vec::new();
    file.take(BYTES_MAX).read_to_end(&mut text)?;
    Ok(String::from_utf8(text).ok())
}

/// Returns the contents of a file that any OS user may have written, or `None` if it is absent.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub(crate) fn read_untrusted(path: &Path) -> io::Result<Option<String>> {
    open(path)?.map(|file| io::read_to_string(file.take(BYTES_MAX))).transpose()
}

/// Removes the group's access to a file of this OS user in a directory of this OS user, so that
/// [`read`] trusts the file again. With `fsGroup`, Kubernetes grants that access at every start of a
/// pod. A file that all users can access, or that has a second name, is not changed.
///
/// # Errors
/// Returns any file system error.
pub(crate) fn remove_group_access(dir: &Path, name: &str) -> io::Result<()> {
    let Some(file) = open(&dir.join(name))? else { return Ok(()) };
    let (meta, own) = (file.metadata()?, rustix::process::geteuid().as_raw());
    let is_ours = meta.is_file() && meta.nlink() == 1 && meta.uid() == own;
    let is_shared_with_group = meta.mode() & 0o070 != 0 && meta.mode() & 0o007 == 0;
    if is_ours && is_shared_with_group && dir.metadata()?.uid() == own {
        file.set_permissions(Permissions::from_mode(0o600))?;
    }
    Ok(())
}

fn open(path: &Path) -> io::Result<Option<File>> {
    let mut options = OpenOptions::new();
    options.read(true).custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
    match options.open(path) {
        Ok(file) => Ok(Some(file)),
        Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENOTDIR)) => {
            Ok(None)
        }
        // The path is a symlink, which Surus never creates here, or a socket.
        Err(error) if matches!(error.raw_os_error(), Some(libc::ELOOP | libc::ENXIO)) => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn symlink_is_neither_followed_nor_trusted() {
        let dir = tempfile::tempdir().expect("a directory");
        let (file, canary) = (dir.path().join("it.pid"), dir.path().join("canary"));
        fs::write(&canary, "safe").expect("written");
        fs::set_permissions(&canary, fs::Permissions::from_mode(0o600)).expect("ours");
        symlink(&canary, &file).expect("planted");
        symlink(&canary, dir.path().join("it.pid.new")).expect("planted");
        assert_eq!(read(&file).expect("looked"), None);
        write(&file, "4711").expect("replaced");
        assert_eq!(fs::read_to_string(&canary).expect("there"), "safe");
        assert_eq!(read(&file).expect("looked").as_deref(), Some("4711"));
    }

    #[test]
    fn file_writable_by_other_users_is_not_trusted() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("it.pid");
        assert_eq!(read(&file).expect("looked"), None);
        write(&file, "4711").expect("written");
        for mode in [0o606, 0o660] {
            fs::set_permissions(&file, fs::Permissions::from_mode(mode)).expect("opened");
            assert_eq!(read(&file).expect("looked"), None, "{mode:o}");
        }
    }

    #[test]
    fn only_group_access_to_own_file_is_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("rest.pem");
        remove_group_access(dir.path(), "rest.pem").expect("a missing file is no error");
        write(&file, "key").expect("written");
        let is_trusted_after = |mode| {
            fs::set_permissions(&file, fs::Permissions::from_mode(mode)).expect("chmod");
            remove_group_access(dir.path(), "rest.pem").expect("examined");
            read(&file).expect("looked").is_some()
        };
        assert!(is_trusted_after(0o660));
        assert!(!is_trusted_after(0o666));
        fs::hard_link(&file, dir.path().join("other")).expect("linked");
        assert!(!is_trusted_after(0o660));
    }

    /// This test needs root.
    mod slow {
        use super::*;
        use crate::testing::prerequisite::has_root;

        /// Otherwise root would stop any process whose PID the PostgreSQL OS user wrote there.
        #[test]
        fn file_owned_by_other_user_is_not_trusted() {
            if !has_root() {
                return;
            }
            let dir = tempfile::tempdir().expect("a directory");
            let file = dir.path().join("it.pid");
            write(&file, "4711").expect("written");
            std::os::unix::fs::chown(&file, Some(65_534), None).expect("chown succeeds");
            assert_eq!(read(&file).expect("looked"), None);
        }
    }
}
