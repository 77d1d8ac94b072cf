//! The accounts that may read a file once it is written anew.
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use surus_pure::config::redact::redacted_text;

/// Accounts that may read a written file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readers {
    /// Its owner (0600).
    Owner,
    /// Those who could read it before; the group, too, where the directory lets it in as
    /// `initdb --allow-group-access` does.
    AsBefore,
}

/// Samples name passwords in comments.
pub fn holds_secret(text: &str) -> bool {
    text.lines().any(|line| !line.trim_start().starts_with('#') && redacted_text(line) != line)
}

/// Who may read the file that lies there, or else (settings only) the postgresql.conf beside it, may read the new one:
/// where the directory lets them in: in a distribution's everybody looks up the port.
pub fn mode_of(path: &Path, dir: &Path, readers: Readers) -> io::Result<u32> {
    if readers == Readers::Owner {
        return Ok(0o600);
    }
    let mode = |path: &Path| {
        let meta = fs::symlink_metadata(path).ok().filter(fs::Metadata::is_file)?;
        Some(meta.mode() & 0o044)
    };
    let is_setting =
        path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"postgresql"));
    let beside = || mode(&dir.join("postgresql.conf")).filter(|_| is_setting);
    let kept = mode(path).or_else(beside).unwrap_or(0);
    let entered_by = fs::metadata(dir)?.mode() & 0o077;
    let group = if entered_by & 0o050 == 0o050 { 0o040 } else { 0 };
    let others = if entered_by & 0o005 == 0o005 { 0o004 } else { 0 };
    let shared = if entered_by == 0o050 { 0o040 } else { 0 };
    Ok(0o600 | shared | kept & (group | others))
}
