//! Access to files and directories that another account could have created or replaced.
//!
//! A daemon that runs as root would follow a symbolic link of PostgreSQL's account to places where
//! that account itself may not go. So root's rights are used only where every directory on the way
//! is root's alone; everywhere else the thread takes the file-system identity of PostgreSQL's
//! account (setfsuid(2)) while it works. The kernel judges each access: there is no moment between
//! a look and its use, and links that are legitimate (pg_wal, tablespaces, a data directory on
//! another disk) go on working.
//!
//! Invariant: outside of this file nothing below a data directory, its configuration directory or
//! a passfile's directory is opened, created, renamed, removed or given away.
mod readers;

use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use super::account::Account;
use super::privileges::{Acting, is_roots};
use crate::postgres::Server;
use readers::{Readers, holds_secret, mode_of};
use surus_pure::problem::{Problem, ResultExt, problem};

/// Longest file that is read whole, in bytes: PostgreSQL's account can make one larger than the memory.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// File accesses with the rights that are due at each path. All of them block.
#[derive(Clone, Copy, Debug)]
pub struct Files<'a>(Option<&'a Account>);

impl Server {
    /// Accesses to this server's files.
    pub fn files(&self) -> Files<'_> {
        Files::of(self.run_as.as_ref())
    }
}

impl<'a> Files<'a> {
    /// Accesses for a server that runs as `account`; `None` unless the daemon is root.
    pub fn of(account: Option<&'a Account>) -> Files<'a> {
        Files(account)
    }

    /// Does `work` on the name `path` with the rights that are due there.
    ///
    /// # Errors
    /// Those of `work`, and where the rights cannot be taken.
    pub fn at<T>(self, path: &Path, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.with(path, false, work)
    }

    /// The same for work below the directory `dir`.
    pub fn below<T>(self, dir: &Path, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.with(dir, true, work)
    }

    /// Does `work` with the rights of PostgreSQL's account wherever it leads: for a path that this account names.
    ///
    /// # Errors
    /// As [`Files::at`].
    pub fn by_account<T>(self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let _acting = self.0.map(Acting::begin).transpose()?;
        work()
    }

    fn with<T>(
        self,
        path: &Path,
        below: bool,
        work: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let _acting = match self.0 {
            Some(account) if !is_roots(path, below) => Some(Acting::begin(account)?),
            _ => None,
        };
        work()
    }

    /// True when root alone can change what lies at `path`; always true unless the daemon is root.
    pub fn may_give_away(self, path: &Path) -> bool {
        self.0.is_none() || is_roots(path, false)
    }

    /// Text of a file; `None` where there is none. A path that is no regular file is an error.
    pub fn read(self, path: &Path) -> Result<Option<String>, Problem> {
        let bytes = self.read_bytes(path)?;
        Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }

    /// Content of a file; `None` where there is none. A path that is no regular file is an error.
    pub fn read_bytes(self, path: &Path) -> Result<Option<Vec<u8>>, Problem> {
        match self.at(path, || read_regular(path)) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if is_absent(&error) => Ok(None),
            Err(error) => Err(problem!("could not read {}: {error}", path.display())),
        }
    }

    /// Removes a file that may be absent.
    pub fn remove(self, path: &Path) -> Result<(), Problem> {
        self.removes(path).map(drop)
    }

    /// As [`Files::remove`], durable before this returns.
    pub fn remove_for_good(self, path: &Path) -> Result<(), Problem> {
        match (self.removes(path)?, path.parent()) {
            (true, Some(dir)) => self.sync_dir(dir),
            _ => Ok(()),
        }
    }

    /// Removes a file; false where there is none.
    fn removes(self, path: &Path) -> Result<bool, Problem> {
        match self.at(path, || fs::remove_file(path)) {
            Ok(()) => Ok(true),
            Err(error) if is_absent(&error) => Ok(false),
            // The kernel refuses that before it looks, and `/` of a container may be such a one.
            Err(error)
                if error.kind() == io::ErrorKind::ReadOnlyFilesystem && !self.is_there(path)? =>
            {
                Ok(false)
            }
            Err(error) => Err(problem!("could not remove {}: {error}", path.display())),
        }
    }

    /// True when the path exists, links followed.
    ///
    /// # Errors
    /// It cannot be determined.
    pub fn is_there(self, path: &Path) -> Result<bool, Problem> {
        self.at(path, || path.try_exists())
            .context(format_args!("could not look at {}", path.display()))
    }

    /// Makes an empty file that a running server looks for. It is not flushed, as clients wait for that server: the
    /// next one removes it unread.
    ///
    /// # Errors
    /// It cannot be made.
    pub fn signal(self, path: &Path) -> Result<(), Problem> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600).custom_flags(libc::O_NOFOLLOW);
        let made = self.at(path, || options.open(path));
        made.map(drop).context(format_args!("could not write {}", path.display()))
    }

    /// Replaces a file of PostgreSQL's atomically, durable before this returns. Who could read it may read
    /// it again, unless it holds a secret.
    pub fn write(self, path: &Path, text: &str) -> Result<(), Problem> {
        if holds_secret(text) {
            return self.write_private(path, text);
        }
        self.write_bytes(path, text.as_bytes())
    }

    /// As [`Files::write`], for any content.
    pub fn write_bytes(self, path: &Path, content: &[u8]) -> Result<(), Problem> {
        self.put(path, content, Readers::AsBefore, true)
    }

    /// As [`Files::write`], readable by PostgreSQL's account only (0600).
    pub fn write_private(self, path: &Path, text: &str) -> Result<(), Problem> {
        self.write_private_bytes(path, text.as_bytes())
    }

    /// As [`Files::write_private`], for any content.
    pub fn write_private_bytes(self, path: &Path, content: &[u8]) -> Result<(), Problem> {
        self.put(path, content, Readers::Owner, true)
    }

    /// As [`Files::write_private`], but in a directory that only root can change the file stays
    /// root's.
    pub fn write_note(self, path: &Path, text: &str) -> Result<(), Problem> {
        self.put(path, text.as_bytes(), Readers::Owner, false)
    }

    /// As [`Files::write`], where the text differs; false where it is the same.
    pub fn write_if_changed(self, path: &Path, text: &str) -> Result<bool, Problem> {
        match self.read(path) {
            Ok(Some(present)) if present == text => Ok(false),
            _ => self.write(path, text).map(|()| true),
        }
    }

    /// As [`Files::write_if_changed`], for rules that an operator may keep elsewhere: a symbolic link stays, and the
    /// file that it leads to is replaced. Where that cannot be, as in a mount that is read-only, the link is replaced:
    /// PostgreSQL would not start without its rules.
    pub fn write_behind_link(self, path: &Path, text: &str) -> Result<bool, Problem> {
        if self.read(path).is_ok_and(|present| present.as_deref() == Some(text)) {
            return Ok(false);
        }
        let readers = match holds_secret(text) {
            true => Readers::Owner,
            false => Readers::AsBefore,
        };
        match self.put_at(path, behind_link, text.as_bytes(), (readers, true)) {
            Err(problem) if path.is_symlink() => {
                tracing::warn!(%problem, "a file takes the place of this link");
                self.write(path, text)?;
            }
            written => written?,
        }
        Ok(true)
    }

    fn put(self, path: &Path, content: &[u8], readers: Readers, give: bool) -> Result<(), Problem> {
        self.put_at(path, |path| Ok(path.to_owned()), content, (readers, give))
    }

    /// `place` finds the file that is written for `path`, with the rights that are due there.
    fn put_at(
        self,
        path: &Path,
        place: impl Fn(&Path) -> io::Result<PathBuf>,
        content: &[u8],
        (readers, give): (Readers, bool),
    ) -> Result<(), Problem> {
        let give = self.0.filter(|_| give && is_roots(path, false));
        let put = || put(&place(path)?, content, readers, give);
        let done = match self.at(path, put) {
            // The draft was removed from the directory: once again, under another name.
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.at(path, put),
            done => done,
        };
        done.context(format_args!("could not write {}", path.display()))
    }

    /// Creates a missing directory with those above it; root gives it to PostgreSQL's account.
    pub fn make_dir(self, dir: &Path) -> io::Result<()> {
        self.make_dir_with(dir, 0o777)
    }

    /// As [`Files::make_dir`]; a new one never has more than this mode. Those above it are as any others.
    fn make_dir_with(self, dir: &Path, mode: u32) -> io::Result<()> {
        if self.at(dir, || dir.try_exists())? {
            return Ok(());
        }
        self.at(dir, || {
            dir.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::DirBuilder::new().recursive(true).mode(mode).create(dir)
        })?;
        match self.0.filter(|_| self.may_give_away(dir)) {
            Some(account) => account.own(dir),
            None => Ok(()),
        }
    }

    /// As [`Files::make_dir`]; a new one gets the mode of the directory `like`, which keeps the same accounts out.
    pub fn make_dir_like(self, dir: &Path, like: &Path) -> io::Result<()> {
        if self.at(dir, || dir.try_exists())? {
            return Ok(());
        }
        let mode = self.at(like, || fs::metadata(like))?.permissions();
        self.make_dir_with(dir, mode.mode() & 0o777)?;
        // The umask may keep out more of them.
        self.at(dir, || fs::set_permissions(dir, mode))
    }

    /// Makes renames in a directory durable.
    pub fn sync_dir(self, dir: &Path) -> Result<(), Problem> {
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        self.below(dir, || fs::File::open(dir)?.sync_all())
            .context(format_args!("could not flush {}", dir.display()))
    }

    /// Entries of a directory, sorted, without dot-names and `lost+found`; empty where it is
    /// absent.
    pub fn entries(self, dir: &Path) -> Result<Vec<PathBuf>, Problem> {
        let named = |error: io::Error| format!("could not read {}: {error}", dir.display());
        let all = match self.below(dir, || fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            all => all.map_err(named)?,
        };
        let counts = |path: &PathBuf| !is_not_data(path);
        let mut found: Vec<PathBuf> =
            all.into_iter().map(|entry| entry.path()).filter(counts).collect();
        found.sort();
        Ok(found)
    }

    /// True without a control file and without entries other than dot-names and `lost+found` (rule
    /// E-1).
    pub fn is_empty(self, data_dir: &Path) -> Result<bool, Problem> {
        if self.is_there(&data_dir.join("global/pg_control"))? {
            return Ok(false);
        }
        Ok(self.entries(data_dir)?.is_empty())
    }
}

/// True for dot-names and `lost+found`, which a directory that counts as empty may have.
pub fn is_not_data(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with('.') || name == "lost+found"
}

pub(crate) fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Reads a regular file; opened without blocking, as a pipe in its place would never answer. /dev/null counts as an
/// empty one: Stolon links postgresql.auto.conf to it.
fn read_regular(path: &Path) -> io::Result<Vec<u8>> {
    let file = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
    let meta = file.metadata()?;
    if meta.file_type().is_char_device() && meta.rdev() == rustix::fs::makedev(1, 3) {
        return Ok(Vec::new());
    }
    if !meta.is_file() {
        return Err(io::Error::other("it is no regular file"));
    }
    let mut bytes = Vec::new();
    // It may grow meanwhile.
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other("it is larger than any file that belongs there"));
    }
    Ok(bytes)
}

/// The file that a symbolic link leads to; `path` itself where it is no link, or leads to nothing.
fn behind_link(path: &Path) -> io::Result<PathBuf> {
    if !path.is_symlink() {
        return Ok(path.to_owned());
    }
    match fs::canonicalize(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(path.to_owned()),
        Ok(target) if !target.is_file() => {
            Err(io::Error::other(format!("{} is no regular file", target.display())))
        }
        target => target,
    }
}

fn put(path: &Path, content: &[u8], readers: Readers, give: Option<&Account>) -> io::Result<()> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let draft = dir.join(draft_name(path));
    let written = write_new(&draft, content, mode_of(path, dir, readers)?, give)
        .and_then(|()| fs::rename(&draft, path));
    if written.is_err() {
        let _ = fs::remove_file(&draft);
    }
    written?;
    fs::File::open(dir)?.sync_all()
}

/// Name of a draft that no other process uses: two daemons may write one passfile.
fn draft_name(path: &Path) -> String {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    format!(".{name}.surus-{}-{number}", std::process::id())
}

fn write_new(path: &Path, content: &[u8], mode: u32, give: Option<&Account>) -> io::Result<()> {
    // An earlier process with the same pid may have left this file.
    let _ = fs::remove_file(path);
    let mut options = OpenOptions::new();
    options.write(true).create_new(true).mode(0o600).custom_flags(libc::O_NOFOLLOW);
    let mut file = options.open(path)?;
    file.write_all(content)?;
    if let Some(account) = give {
        std::os::unix::fs::fchown(&file, Some(account.uid), Some(account.gid))?;
    }
    file.set_permissions(Permissions::from_mode(mode))?;
    file.sync_all()
}

#[cfg(test)]
mod tests;
