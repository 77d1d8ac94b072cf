//! Preserves the symlinks that the operator created in the data directory, such as those to a
//! separate WAL or log disk, or to external settings and certificates. A new base backup does not
//! contain them, and pg_rewind fails on a symlink where the source has a file or directory.
//!
//! The symlinks are recorded in the state directory and restored at the next start.
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use super::access::{LINKED_DIRECTORIES, Side};
use super::remove::remove;
use crate::os::fs::create_dirs;
use crate::os::procfs::blocking;
use crate::postgres::process::command::option_name;
use crate::postgres::{DataDir, Server};
use crate::state_files;
use surus_pure::problem::{Problem, ResultExt, problem};

/// The only symlink that survives a rewind and that pg_basebackup can create itself.
const WAL: &str = "pg_wal";
/// Temporary name of a symlink. It starts with a dot so that the directory still counts as empty.
const TEMPORARY_LINK: &str = ".surus-link";

impl Server {
    /// Saves the files that are specific to this server: its certificate and its symlinks. Call it
    /// before the data directory is rewound, emptied or moved aside.
    pub(crate) async fn save_local_files(&self) {
        self.save_tls_files().await;
        self.save_links().await;
    }

    /// Records the symlinks. An earlier record is kept until a server has run, because the
    /// directory may now contain a partial copy of another server. A failure is only logged.
    async fn save_links(&self) {
        let server = self.clone();
        // Take the lock, because the thread of a canceled rewind may still be removing symlinks.
        let recorded = self.held.changing(move || server.data().record_links()).await;
        if let Err(problem) = recorded.and_then(|recorded| recorded) {
            tracing::warn!(%problem, "could not record the symlinks in the data directory; they may be lost");
        }
    }

    /// Adds the previous cluster's WAL directory to pg_basebackup's options, unless they already
    /// specify `waldir`.
    pub(crate) async fn with_previous_waldir(
        &self,
        mut options: Vec<String>,
    ) -> Result<Vec<String>, Problem> {
        if options.iter().any(|option| option_name(option) == "waldir") {
            return Ok(options);
        }
        let server = self.clone();
        let Some((dir, free)) = blocking(move || server.data().previous_waldir()).await?? else {
            return Ok(options);
        };
        // If the WAL disk is not mounted, the path is an empty directory owned by root.
        let is_ours = match &free {
            Some(free) => self.may_write(free).await,
            None => false,
        };
        match free.filter(|_| is_ours) {
            Some(free) => options.push(format!("--waldir={}", free.display())),
            None => {
                let dir = dir.display();
                tracing::warn!("could not reuse {dir} for WAL; storing WAL in the data directory");
            }
        }
        Ok(options)
    }
}

impl DataDir<'_> {
    fn record_links(&self) -> Result<(), Problem> {
        let (files, record, mut text) = (self.files(), self.links_file(), String::new());
        if files.exists(&record)? {
            if !self.has_run_since(&record) {
                return Ok(());
            }
            files.remove_durably(&record)?;
        }
        for path in files.entries(self.data_dir)? {
            let target = files.at(&path, || target(&path)).ok().flatten();
            text.extend(target.and_then(|target| line(&path, &target)));
        }
        if text.is_empty() { Ok(()) } else { files.write_state_file(&record, &text) }
    }

    /// Replaces the files copied from another server with the recorded symlinks, unless a server
    /// has run since they were recorded. A failure is only logged. This call blocks.
    pub(crate) fn restore_links(&self) {
        if let Err(problem) = self.try_restore_links() {
            tracing::warn!(%problem, "could not restore a symlink in the data directory");
        }
    }

    fn try_restore_links(&self) -> Result<(), Problem> {
        let (files, record) = (self.files(), self.links_file());
        let recorded = self.recorded_links()?;
        if !recorded.is_empty() && !self.has_run_since(&record) {
            // A failure does not prevent the remaining symlinks from being restored.
            let mut restored = Ok(());
            for (path, target) in &recorded {
                restored = restored.and(self.restore_link(path, target));
            }
            restored?;
            // Sync before removing the record, so that a power failure cannot lose both.
            files.sync_dir(self.data_dir)?;
        }
        files.remove_durably(&record)
    }

    fn restore_link(&self, path: &Path, target: &Path) -> Result<(), Problem> {
        let files = self.files();
        let found = files.at(path, || fs::symlink_metadata(path)).ok();
        let is_dir = found.as_ref().is_some_and(fs::Metadata::is_dir);
        let is_link = found.is_some_and(|found| found.is_symlink());
        if path.ends_with(WAL) || is_link || is_dir && !may_be_symlink(path) {
            return Ok(());
        }
        // PostgreSQL would not start with a dangling symlink, but it starts with the current file.
        if !files.exists(&self.data_dir.join(target))? {
            return Err(problem!(
                "{} pointed to {}, which no longer exists",
                path.display(),
                target.display()
            ));
        }
        if is_dir {
            remove(files, path)?;
        }
        let temporary = self.data_dir.join(TEMPORARY_LINK);
        let linked = files.at(path, || {
            let _ = fs::remove_file(&temporary);
            symlink(target, &temporary)?;
            fs::rename(&temporary, path)
        });
        linked.context(format_args!("could not recreate symlink {}", path.display()))
    }

    /// Replaces the recorded symlinks and read-only files with writable files, because pg_rewind
    /// would fail on them midway. This call blocks.
    pub(crate) fn make_writable(&self) -> Result<(), Problem> {
        let (files, recorded) = (self.files(), self.recorded_links()?);
        let mut replaced = self.scan_access(Side::Target)?.read_only;
        replaced.retain(|path| self.add_write_permission(path).is_err());
        for path in files.entries(self.data_dir)?.into_iter().filter(|path| !path.ends_with(WAL)) {
            let stat = || Ok((path.is_symlink(), path.is_dir()));
            let (is_link, is_dir) = files.at(&path, stat).unwrap_or_default();
            let is_recorded = is_link && recorded.iter().any(|(link, _)| *link == path);
            if is_recorded && is_dir {
                files.remove(&path)?;
            } else if is_recorded {
                replaced.push(path);
            }
        }
        for path in &replaced {
            let content = files.read_bytes(path).map(Option::unwrap_or_default);
            if let Err(problem) = content.and_then(|bytes| files.write_private_bytes(path, &bytes))
            {
                tracing::warn!(%problem, "could not make a file writable; pg_rewind may fail on it");
            }
        }
        Ok(())
    }

    /// Removes the sockets that a killed server has left, because pg_rewind cannot overwrite them.
    /// Precondition: PostgreSQL is stopped. This call blocks.
    pub(crate) fn remove_stale_sockets(&self) -> Result<(), Problem> {
        let removed = self.files().below(self.data_dir, || {
            for entry in fs::read_dir(self.data_dir)? {
                let entry = entry?;
                let is_postgres = entry.file_name().to_string_lossy().starts_with(".s.PGSQL.");
                if is_postgres && entry.file_type()?.is_socket() {
                    fs::remove_file(entry.path())?;
                }
            }
            Ok(())
        });
        removed.context(format_args!("could not remove a socket in {}", self.data_dir.display()))
    }

    /// Adds write permission to a file owned by the PostgreSQL OS user. A file owned by another
    /// user has to be replaced instead.
    fn add_write_permission(&self, path: &Path) -> io::Result<()> {
        self.files().at(path, || {
            let mode = fs::symlink_metadata(path)?.mode() & 0o7777;
            fs::set_permissions(path, Permissions::from_mode(mode | 0o200))
        })
    }

    /// Returns the previous WAL directory and, if there is one, an empty directory at that location
    /// that can receive the WAL.
    fn previous_waldir(&self) -> Result<Option<(PathBuf, Option<PathBuf>)>, Problem> {
        let recorded = self.recorded_links()?.into_iter().find(|(path, _)| path.ends_with(WAL));
        let dir = match recorded {
            Some((_, dir)) => Some(dir),
            None => self.recorded_waldir()?,
        };
        Ok(dir.map(|dir| {
            let free = self.empty_dir_in(&dir).ok().flatten();
            (dir, free)
        }))
    }

    /// Returns `dir` if it is empty, or else an empty `pg_wal` subdirectory. pg_basebackup requires
    /// an empty directory, but a mount point contains `lost+found`.
    fn empty_dir_in(&self, dir: &Path) -> Result<Option<PathBuf>, Problem> {
        let files = self.files();
        if !files.exists(dir)? {
            return Ok(None);
        }
        if self.waldir_entries(dir)?.is_empty() {
            return Ok(Some(dir.to_owned()));
        }
        let inside = dir.join(WAL);
        let created = files.below(dir, || create_dirs(&inside, 0o777));
        created.context(format_args!("could not create {}", inside.display()))?;
        Ok(self.waldir_entries(&inside)?.is_empty().then_some(inside))
    }

    /// Returns the paths and targets of the recorded symlinks.
    fn recorded_links(&self) -> Result<Vec<(PathBuf, PathBuf)>, Problem> {
        let record = self.files().read(&self.links_file())?.unwrap_or_default();
        let links = record.lines().filter_map(|line| line.split_once(' '));
        // Validate the names, because the PostgreSQL OS user can write anything to the file.
        let links = links.filter(|(name, _)| !name.contains('/') && !name.starts_with('.'));
        Ok(links.map(|(name, target)| (self.data_dir.join(name), target.into())).collect())
    }

    fn links_file(&self) -> PathBuf {
        self.state_dir.join(state_files::LINKS)
    }
}

/// Returns the target of a data directory entry if it is a symlink that should be preserved.
fn target(path: &Path) -> io::Result<Option<PathBuf>> {
    if !path.is_symlink() {
        Ok(None)
    } else if path.ends_with(WAL) {
        fs::canonicalize(path).map(Some)
    } else if fs::metadata(path)?.is_dir() && !may_be_symlink(path) {
        Ok(None)
    } else {
        fs::read_link(path).map(Some)
    }
}

fn may_be_symlink(dir: &Path) -> bool {
    LINKED_DIRECTORIES.iter().any(|name| dir.ends_with(name))
}

/// Formats a symlink as a line of the state file. Returns `None` if it could not be parsed again.
fn line(link: &Path, target: &Path) -> Option<String> {
    let (name, target) = (link.file_name()?.to_str()?, target.to_str()?);
    let is_plain = !name.contains([' ', '\n']) && !target.contains('\n');
    is_plain.then(|| format!("{name} {target}\n"))
}

#[cfg(test)]
mod tests;
