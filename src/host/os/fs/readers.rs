//! Determines who may read a file after it is rewritten.
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use surus_pure::config::redact::redacted_text;

/// The OS users that may read a written file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readers {
    /// Only the owner (mode 0600).
    Owner,
    /// The owner, and the group if the file is in a data directory that permits group access. That
    /// group can read all of the cluster's data, and a backup fails on a file that it cannot read.
    Cluster,
    /// The users that could read the file before. This also includes the group if the directory
    /// permits group access, as with `initdb --allow-group-access`.
    AsBefore,
}

/// Returns true if the text has a secret outside comments, where sample files mention passwords.
pub fn holds_secret(text: &str) -> bool {
    text.lines().any(|line| !line.trim_start().starts_with('#') && redacted_text(line) != line)
}

/// Returns the mode for a new file. It keeps the existing file's read permissions as far as the
/// directory permits access. A new settings file inherits them from the postgresql.conf next to it,
/// because on some distributions every user reads the port from that file.
pub fn mode_of(path: &Path, dir: &Path, readers: Readers) -> io::Result<u32> {
    if readers != Readers::Owner && is_in_shared_data_dir(dir) {
        return Ok(0o640);
    }
    if readers != Readers::AsBefore {
        return Ok(0o600);
    }
    let mode = |path: &Path| {
        let meta = fs::symlink_metadata(path).ok().filter(fs::Metadata::is_file)?;
        Some(meta.mode() & 0o044)
    };
    let is_setting =
        path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"postgresql"));
    let sibling_mode = || mode(&dir.join("postgresql.conf")).filter(|_| is_setting);
    let kept = mode(path).or_else(sibling_mode).unwrap_or(0);
    let dir_mode = fs::metadata(dir)?.mode() & 0o077;
    let group = if dir_mode & 0o050 == 0o050 { 0o040 } else { 0 };
    let others = if dir_mode & 0o005 == 0o005 { 0o004 } else { 0 };
    let shared = if dir_mode == 0o050 { 0o040 } else { 0 };
    Ok(0o600 | shared | kept & (group | others))
}

/// Returns true if `dir` is a data directory with group access, or is inside one.
fn is_in_shared_data_dir(dir: &Path) -> bool {
    let data_dir = dir.ancestors().find(|dir| dir.join("PG_VERSION").exists());
    data_dir.and_then(|dir| fs::metadata(dir).ok()).is_some_and(|meta| meta.mode() & 0o077 == 0o050)
}
