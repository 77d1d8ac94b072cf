//! Safe access to files and directories that another OS user could have created or replaced.
//!
//! A daemon that runs as root could follow a symlink created by the PostgreSQL OS user to a path
//! that this user cannot access. Root privileges are therefore used only if every directory in the
//! path is writable by root alone. For all other paths, the thread assumes the file system identity
//! of the PostgreSQL OS user (setfsuid(2)). The kernel checks each access, so there is no race
//! between check and use, and legitimate symlinks (pg_wal, tablespaces, a data directory on another
//! disk) keep working.
//!
//! Invariant: only this module opens, creates, renames, removes or changes the owner of anything
//! under a data directory, its configuration directory or the directory of a password file.
pub(crate) mod raw_text;
mod readers;

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};

use super::account::Account;
use super::disk_space::DiskSpace;
use super::privileges::{Impersonation, is_root_controlled};
use super::rng::random_id;
use readers::{Readers, holds_secret, mode_of};
use surus_pure::problem::{Problem, ResultExt, problem};

/// Maximum size in bytes of a file that is read into memory. The PostgreSQL OS user could create a
/// file that is larger than the memory.
pub(crate) const FILE_BYTES_MAX: u64 = 64 << 20;

/// File operations that use the appropriate privileges for each path. All of them block.
#[derive(Clone, Copy, Debug)]
pub struct Files<'a>(Option<&'a Account>);

impl<'a> Files<'a> {
    /// Returns the accessor for a server that runs as `account` (`None` unless the daemon is root).
    pub fn of(account: Option<&'a Account>) -> Files<'a> {
        Files(account)
    }

    /// Runs `work` on `path` with the privileges that are appropriate for that path.
    ///
    /// # Errors
    /// Returns the error of `work`, or an error if the identity cannot be switched.
    pub fn at<T>(self, path: &Path, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.with(path, false, work)
    }

    /// Like [`Files::at`], for operations inside the directory `dir`.
    pub fn below<T>(self, dir: &Path, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.with(dir, true, work)
    }

    /// Runs `work` as the PostgreSQL OS user, regardless of the path. Use it for paths that this
    /// user controls.
    ///
    /// # Errors
    /// See [`Files::at`].
    pub fn as_postgres_user<T>(self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let _acting = self.0.map(Impersonation::begin).transpose()?;
        work()
    }

    fn with<T>(
        self,
        path: &Path,
        below: bool,
        work: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let _acting = match self.0 {
            Some(account) if !is_root_controlled(path, below) => {
                Some(Impersonation::begin(account)?)
            }
            _ => None,
        };
        work()
    }

    /// Returns true if only root can replace `path`. Always true unless the daemon runs as root.
    pub fn may_chown(self, path: &Path) -> bool {
        self.0.is_none() || is_root_controlled(path, false)
    }

    /// Returns the text of a file, or `None` if it is missing. Fails unless it is a regular file.
    /// The functions that write text restore any bytes that are invalid in UTF-8.
    pub fn read(self, path: &Path) -> Result<Option<String>, Problem> {
        let bytes = self.read_bytes(path)?;
        Ok(bytes.map(|bytes| raw_text::decode(&bytes)))
    }

    /// Returns a file's contents, or `None` if it is missing. Fails unless it is a regular file.
    pub fn read_bytes(self, path: &Path) -> Result<Option<Vec<u8>>, Problem> {
        match self.at(path, || read_regular(path)) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if is_absent(&error) => Ok(None),
            Err(error) => Err(problem!("could not read {}: {error}", path.display())),
        }
    }

    /// Removes a file if it exists.
    pub fn remove(self, path: &Path) -> Result<(), Problem> {
        self.try_remove(path).map(drop)
    }

    /// Like [`Files::remove`], but the removal is durable when this returns.
    pub fn remove_durably(self, path: &Path) -> Result<(), Problem> {
        match (self.try_remove(path)?, path.parent()) {
            (true, Some(dir)) => self.sync_dir(dir),
            _ => Ok(()),
        }
    }

    /// Removes a file. Returns false if it did not exist.
    fn try_remove(self, path: &Path) -> Result<bool, Problem> {
        match self.at(path, || fs::remove_file(path)) {
            Ok(()) => Ok(true),
            Err(error) if is_absent(&error) => Ok(false),
            // The kernel reports a read-only file system before it checks whether the file exists,
            // and a container's `/` may be read-only.
            Err(error)
                if error.kind() == io::ErrorKind::ReadOnlyFilesystem && !self.exists(path)? =>
            {
                Ok(false)
            }
            Err(error) => Err(problem!("could not remove {}: {error}", path.display())),
        }
    }

    /// Returns true if the path exists, following symlinks.
    ///
    /// # Errors
    /// Returns an error if existence cannot be determined.
    pub fn exists(self, path: &Path) -> Result<bool, Problem> {
        self.at(path, || path.try_exists())
            .context(format_args!("could not stat {}", path.display()))
    }

    /// Returns the usage of the file system of `path`.
    pub(crate) fn disk_space(self, path: &Path) -> io::Result<DiskSpace> {
        self.at(path, || DiskSpace::of(path))
    }

    /// Creates an empty signal file for a running server. The file is not synced, because clients
    /// are waiting for that server and the next server would remove the file without reading it.
    ///
    /// # Errors
    /// Returns an error if the file cannot be created.
    pub fn signal(self, path: &Path) -> Result<(), Problem> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600).custom_flags(libc::O_NOFOLLOW);
        let make = || {
            let mode = mode_of(path, parent_dir(path), Readers::Cluster)?;
            options.open(path)?.set_permissions(Permissions::from_mode(mode))
        };
        self.at(path, make).context(format_args!("could not write {}", path.display()))
    }

    /// Replaces a PostgreSQL file atomically and durably. Read permissions are preserved unless the
    /// text contains a secret.
    pub fn write(self, path: &Path, text: &str) -> Result<(), Problem> {
        if holds_secret(text) {
            return self.write_secret(path, text);
        }
        self.write_bytes(path, &raw_text::encode(text))
    }

    /// Like [`Files::write`], for arbitrary bytes.
    pub fn write_bytes(self, path: &Path, content: &[u8]) -> Result<(), Problem> {
        self.write_atomically(path, content, Readers::AsBefore, true)
    }

    /// Like [`Files::write_private`], but a data directory's group access applies to the file.
    pub(crate) fn write_secret(self, path: &Path, text: &str) -> Result<(), Problem> {
        self.write_atomically(path, &raw_text::encode(text), Readers::Cluster, true)
    }

    /// Like [`Files::write`], but only the PostgreSQL OS user can read the file (mode 0600).
    pub fn write_private(self, path: &Path, text: &str) -> Result<(), Problem> {
        self.write_private_bytes(path, &raw_text::encode(text))
    }

    /// Returns true if the PostgreSQL OS user owns the file and no other user has access to it.
    pub(crate) fn is_private(self, path: &Path) -> bool {
        let uid = self.0.map_or_else(|| rustix::process::geteuid().as_raw(), |it| it.uid);
        let meta = self.at(path, || fs::metadata(path));
        meta.is_ok_and(|meta| meta.uid() == uid && meta.mode() & 0o077 == 0)
    }

    /// Like [`Files::write_private`], for arbitrary bytes.
    pub fn write_private_bytes(self, path: &Path, content: &[u8]) -> Result<(), Problem> {
        self.write_atomically(path, content, Readers::Owner, true)
    }

    /// Like [`Files::write_private`], but the file remains owned by root if only root can modify
    /// its directory.
    pub fn write_state_file(self, path: &Path, text: &str) -> Result<(), Problem> {
        self.write_atomically(path, &raw_text::encode(text), Readers::Owner, false)
    }

    /// Like [`Files::write`], but only if the text differs. Returns false if nothing was written.
    pub fn write_if_changed(self, path: &Path, text: &str) -> Result<bool, Problem> {
        match self.read(path) {
            Ok(Some(present)) if present == text => Ok(false),
            _ => self.write(path, text).map(|()| true),
        }
    }

    /// Like [`Files::write_if_changed`], for rule files that the operator may store elsewhere. A
    /// symlink is kept and its target is replaced. If that fails, for example on a read-only mount,
    /// the symlink itself is replaced, because PostgreSQL would not start without its rules.
    pub fn write_through_symlink(self, path: &Path, text: &str) -> Result<bool, Problem> {
        if self.read(path).is_ok_and(|present| present.as_deref() == Some(text)) {
            return Ok(false);
        }
        let readers = match holds_secret(text) {
            true => Readers::Cluster,
            false => Readers::AsBefore,
        };
        match self.write_resolved(path, symlink_target, &raw_text::encode(text), (readers, true)) {
            Err(problem) if path.is_symlink() => {
                tracing::warn!(%problem, "could not write the target of a symlink; replacing the symlink with a \
                     regular file");
                self.write(path, text)?;
            }
            written => written?,
        }
        Ok(true)
    }

    fn write_atomically(
        self,
        path: &Path,
        content: &[u8],
        readers: Readers,
        chown: bool,
    ) -> Result<(), Problem> {
        self.write_resolved(path, |path| Ok(path.to_owned()), content, (readers, chown))
    }

    /// Writes the file that `resolve` resolves `path` to, with the privileges that suit `path`.
    fn write_resolved(
        self,
        path: &Path,
        resolve: impl Fn(&Path) -> io::Result<PathBuf>,
        content: &[u8],
        (readers, chown): (Readers, bool),
    ) -> Result<(), Problem> {
        let chown = self.0.filter(|_| chown && is_root_controlled(path, false));
        let put = || {
            let target = resolve(path)?;
            let mode = mode_of(&target, parent_dir(&target), readers)?;
            replace(&target, content, Durability::Synced, |file| {
                if let Some(account) = chown {
                    std::os::unix::fs::fchown(file, Some(account.uid), Some(account.gid))?;
                }
                file.set_permissions(Permissions::from_mode(mode))
            })
        };
        let done = match self.at(path, put) {
            // The temporary file was removed from the directory, so retry once under a new name.
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.at(path, put),
            done => done,
        };
        done.context(format_args!("could not write {}", path.display()))
    }

    /// Creates a directory and its parents durably if it is missing. A daemon that runs as root
    /// makes the PostgreSQL OS user its owner.
    pub fn make_dir(self, dir: &Path) -> io::Result<()> {
        self.make_dir_with(dir, 0o777)
    }

    /// Like [`Files::make_dir`], but a new directory never has more permissions than `mode`. Its
    /// parents get the default mode.
    pub(crate) fn make_dir_with(self, dir: &Path, mode: u32) -> io::Result<()> {
        self.make_dir_by(dir, || {
            create_dirs(parent_dir(dir), 0o777)?;
            create_dirs(dir, mode)
        })
    }

    /// Like [`Files::make_dir`], for a directory that need not survive a power failure.
    pub(crate) fn make_scratch_dir(self, dir: &Path) -> io::Result<()> {
        self.make_dir_by(dir, || fs::create_dir_all(dir))
    }

    fn make_dir_by(self, dir: &Path, create: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        if self.at(dir, || dir.try_exists())? {
            return Ok(());
        }
        self.at(dir, create)?;
        match self.0.filter(|_| self.may_chown(dir)) {
            Some(account) => account.own(dir),
            None => Ok(()),
        }
    }

    /// Like [`Files::make_dir`], but a new directory gets the mode of `like`, so that it excludes
    /// the same users.
    pub fn make_dir_like(self, dir: &Path, like: &Path) -> io::Result<()> {
        if self.at(dir, || dir.try_exists())? {
            return Ok(());
        }
        let mode = self.at(like, || fs::metadata(like))?.permissions();
        self.make_dir_with(dir, mode.mode() & 0o777)?;
        // The umask may have removed some of the permissions.
        self.at(dir, || fs::set_permissions(dir, mode))
    }

    /// Makes renames in a directory durable.
    pub fn sync_dir(self, dir: &Path) -> Result<(), Problem> {
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        self.below(dir, || File::open(dir)?.sync_all())
            .context(format_args!("could not fsync directory {}", dir.display()))
    }

    /// Returns the sorted entries of a directory, without dot files and `lost+found`. The result is
    /// empty if the directory does not exist.
    pub fn entries(self, dir: &Path) -> Result<Vec<PathBuf>, Problem> {
        let read_error = |error: io::Error| format!("could not read {}: {error}", dir.display());
        let all = match self.below(dir, || fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            all => all.map_err(read_error)?,
        };
        let is_data = |path: &PathBuf| !is_not_data(path);
        let mut found: Vec<PathBuf> =
            all.into_iter().map(|entry| entry.path()).filter(is_data).collect();
        found.sort();
        Ok(found)
    }

    /// Returns true if there is no control file and nothing but dot files and `lost+found` (E-1).
    pub fn is_empty(self, data_dir: &Path) -> Result<bool, Problem> {
        if self.exists(&data_dir.join("global/pg_control"))? {
            return Ok(false);
        }
        Ok(self.entries(data_dir)?.is_empty())
    }
}

/// Returns true for dot files and `lost+found`, which may exist in a directory treated as empty.
pub fn is_not_data(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with('.') || name == "lost+found"
}

/// Returns the path relative to the data directory, or `None` if the file is outside of it and
/// therefore never replaced.
pub(crate) fn inside<'a>(data_dir: &Path, named: &'a str) -> Option<&'a Path> {
    let path = Path::new(named);
    let path = path.strip_prefix(data_dir).unwrap_or(path);
    let is_below = path.components().all(|part| matches!(part, Component::Normal(_)));
    (is_below && path != Path::new("")).then_some(path)
}

pub(crate) fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Reads a regular file. It is opened in non-blocking mode, because opening a FIFO would block
/// forever. /dev/null is treated as an empty file, because Stolon links postgresql.auto.conf to it.
fn read_regular(path: &Path) -> io::Result<Vec<u8>> {
    let file = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(path)?;
    let meta = file.metadata()?;
    if meta.file_type().is_char_device() && meta.rdev() == rustix::fs::makedev(1, 3) {
        return Ok(Vec::new());
    }
    if !meta.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    let mut bytes = Vec::new();
    // Limit the read itself, because the file may be growing.
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other("the file is implausibly large"));
    }
    Ok(bytes)
}

/// Returns the target of a symlink, or `path` itself if it is not a symlink or is dangling.
fn symlink_target(path: &Path) -> io::Result<PathBuf> {
    if !path.is_symlink() {
        return Ok(path.to_owned());
    }
    match fs::canonicalize(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(path.to_owned()),
        Ok(target) if !target.is_file() => {
            Err(io::Error::other(format!("{} is not a regular file", target.display())))
        }
        target => target,
    }
}

/// Whether a replaced file must survive a power failure.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Durability {
    Synced,
    Unsynced,
}

/// Replaces a file atomically, without following a symlink. The new file has mode 0600, unless
/// `prepare` changes that before the file is renamed into place.
pub(super) fn replace(
    path: &Path,
    content: &[u8],
    durability: Durability,
    prepare: impl FnOnce(&File) -> io::Result<()>,
) -> io::Result<()> {
    let is_synced = durability == Durability::Synced;
    // The name is random, because two daemons may write the same password file, and another OS user
    // could occupy a predictable name.
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let temporary = parent_dir(path).join(format!(".{name}.surus-{:x}", random_id()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    file.write_all(content)
        .and_then(|()| prepare(&file))
        .and_then(|()| if is_synced { file.sync_all() } else { Ok(()) })
        .and_then(|()| fs::rename(&temporary, path))
        .inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    drop(file);
    if is_synced { File::open(parent_dir(path))?.sync_all() } else { Ok(()) }
}

/// Creates a directory and its missing parents durably, all with this mode.
pub(crate) fn create_dirs(dir: &Path, mode: u32) -> io::Result<()> {
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
    let missing: Vec<&Path> = dir.ancestors().take_while(is_missing).collect();
    fs::DirBuilder::new().recursive(true).mode(mode).create(dir)?;
    missing.into_iter().try_for_each(sync_name)
}

/// Makes the name `path` durable. Like PostgreSQL, this skips a parent directory that this OS user
/// may not read, or whose file system does not support fsync on directories.
pub(crate) fn sync_name(path: &Path) -> io::Result<()> {
    use io::ErrorKind::{InvalidInput, PermissionDenied};
    match File::open(parent_dir(path)).and_then(|dir| dir.sync_all()) {
        Err(error) if matches!(error.kind(), PermissionDenied | InvalidInput) => Ok(()),
        synced => synced,
    }
}

/// Returns the directory that contains `path`, which may be a bare file name.
fn parent_dir(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests;
