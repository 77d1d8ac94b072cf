//! Writes a file that another program reads, possibly as another OS user.
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use super::fs::{Durability, replace};

/// Replaces the file atomically, without following a symlink. It keeps the permissions and the
/// group of an existing file, and its owner if this process is privileged. A new file has mode 0640.
///
/// # Errors
/// Returns any file system error.
pub fn write(path: &Path, text: &str) -> io::Result<()> {
    let old = fs::symlink_metadata(path).ok().filter(fs::Metadata::is_file);
    let prepare = |file: &File| {
        if let Some(old) = &old {
            // Only root may change the owner, and only a member of the group may change the group.
            fchown(file, Some(old.uid()), Some(old.gid()))
                .or_else(|_| fchown(file, None, Some(old.gid())))
                .ok();
        }
        let mode = old.as_ref().map_or(0o640, |old| old.mode() & 0o666);
        file.set_permissions(Permissions::from_mode(mode))
    };
    replace(path, text.as_bytes(), Durability::Unsynced, prepare)
}
