//! Records where the cluster is stored on this host. The record is updated when the copy ID is
//! assigned, at each start, and when the cluster is removed or moved.
//!
//! An empty data directory is ambiguous. Its disk may not be mounted, in which case a new base
//! backup would fill another disk and later be hidden by the mount. Or the operator may have
//! emptied it, in which case external WAL and tablespace directories still contain files, and the
//! tools refuse to copy into them.
//!
//! Invariant: such remaining files are moved aside, never removed.
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::process::geteuid;

use super::external_dirs::{external_dirs, is_in_tablespace, wal_in};
use crate::os::fs::Files;
use crate::postgres::DataDir;
use crate::postgres::process::backends::real_path;
use crate::state_files::LOCATIONS;
use surus_pure::problem::{Problem, ResultExt};

/// Key of the data directory that the other entries belong to.
const DATA: &str = "data";
/// Key of the mount point of the data directory's file system.
const MOUNT: &str = "mount";
/// Key of an external WAL directory.
const WAL: &str = "wal";
/// Key of the cluster's directory in a tablespace.
const TABLESPACE: &str = "tablespace";

impl DataDir<'_> {
    /// Records the cluster's locations. After a removal or a move it owns no external directory,
    /// but the next copy belongs on the same disk. A failure is only logged. This call blocks.
    pub(crate) fn record_locations(&self) {
        let recorded = self.locations().and_then(|text| {
            let (files, state_file) = (self.files(), self.locations_file());
            let is_known = files.read(&state_file)?.as_ref() == Some(&text);
            if is_known { Ok(()) } else { files.write_state_file(&state_file, &text) }
        });
        if let Err(problem) = recorded {
            tracing::warn!(%problem, "could not record the locations of the cluster's directories");
        }
    }

    fn locations(&self) -> Result<String, Problem> {
        let (files, dir) = (self.files(), self.data_dir);
        let mount = files.at(dir, || fs::canonicalize(dir)).and_then(|dir| mount_of(files, &dir));
        let mount = mount
            .context(format_args!("could not determine the mount point of {}", dir.display()))?;
        let mut found = vec![(DATA, dir.to_owned()), (MOUNT, mount)];
        for one in external_dirs(files, dir, None)? {
            match one.wal {
                true => found.push((WAL, one.target)),
                false => found.extend(one.ours.into_iter().map(|path| (TABLESPACE, path))),
            }
        }
        Ok(found.iter().map(|(what, path)| format!("{what} {}\n", path.display())).collect())
    }

    /// Forgets the recorded mount point, because the operator has requested a new copy at the
    /// current location of the data directory. This call blocks.
    pub(crate) fn forget_disk(&self) -> Result<(), Problem> {
        let (files, state_file) = (self.files(), self.locations_file());
        let Some(text) = files.read(&state_file)? else { return Ok(()) };
        let stays = |line: &&str| line.split(' ').next() != Some(MOUNT);
        let left: String = text.lines().filter(stays).map(|line| format!("{line}\n")).collect();
        files.write_state_file(&state_file, &left)
    }

    /// Returns a message if the recorded file system is not mounted, in which case an empty data
    /// directory does not mean that the cluster is gone. Returns `None` if it is mounted or none
    /// was recorded. This call blocks.
    pub(crate) fn missing_disk(&self) -> Result<Option<String>, Problem> {
        let Some(mount) = self.recorded(MOUNT)?.pop() else { return Ok(None) };
        if self.state_dir.starts_with(&mount) {
            // The state file was on the same file system, so all of its contents have been moved.
            return Ok(None);
        }
        let (at, is_there) = (mount.display(), is_mounted(self.files(), &mount));
        if is_there.context(format_args!("could not stat {at}"))? {
            return Ok(None);
        }
        Ok(Some(format!(
            "nothing is mounted at {at}, where the data directory's file system used to be; mount \
             it again"
        )))
    }

    /// Fails if the data directory is empty and its file system is not mounted. An operation that
    /// resumes after a reboot would otherwise fill the underlying disk. This call blocks.
    ///
    /// # Errors
    /// Returns an error if the file system is not mounted or this cannot be determined.
    pub(crate) fn refuse_missing_disk(&self) -> Result<(), Problem> {
        let is_empty = self.files().is_empty(self.data_dir)?;
        let missing = if is_empty { self.missing_disk()? } else { None };
        missing.map_or(Ok(()), |problem| Err(problem.into()))
    }

    /// Returns the external WAL directory of this data directory's last cluster. This call blocks.
    pub(crate) fn recorded_waldir(&self) -> Result<Option<PathBuf>, Problem> {
        Ok(self.recorded(WAL)?.pop())
    }

    /// Returns the external files of a cluster whose data directory was emptied manually. The
    /// result is empty if the file system is not mounted or the cluster was only moved, because the
    /// cluster then still needs these files. This call blocks.
    pub(crate) fn left_behind(&self) -> Result<Vec<PathBuf>, Problem> {
        let files = self.files();
        if !files.is_empty(self.data_dir)? || self.missing_disk()?.is_some() {
            return Ok(Vec::new());
        }
        let mut left = Vec::new();
        for dir in self.recorded(WAL)? {
            left.extend(wal_in(files, &dir)?);
        }
        for dir in self.recorded(TABLESPACE)? {
            // Validate the path, because the PostgreSQL OS user can write to the state file.
            if is_in_tablespace(&dir) && files.exists(&dir)? {
                left.push(dir);
            }
        }
        Ok(if self.is_still_referenced(&left)? { Vec::new() } else { left })
    }

    /// Returns true if a sibling directory, or the data directory of a server running on this host,
    /// has symlinks to the remaining files.
    ///
    /// # Errors
    /// Returns an error if a directory that might be the cluster cannot be inspected.
    fn is_still_referenced(&self, left: &[PathBuf]) -> Result<bool, Problem> {
        if left.is_empty() {
            return Ok(false);
        }
        let real = real_path(self.data_dir)?;
        // Fail if the parent directory cannot be listed, because the cluster might be in it.
        real.parent().map(|parent| self.files().entries(parent)).transpose()?;
        for dir in self.clusters_elsewhere(&real)? {
            let found = external_dirs(self.files(), &dir, None)?;
            if found.iter().any(|one| left.iter().any(|path| path.starts_with(&one.target))) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns true for a directory owned by the PostgreSQL OS user, because PostgreSQL starts in
    /// no other. Sibling directories of other users are often unreadable.
    pub(crate) fn may_be_cluster(&self, path: &Path) -> Result<bool, Problem> {
        let own = self.run_as.map_or_else(|| geteuid().as_raw(), |account| account.uid);
        match self.files().at(path, || fs::metadata(path)) {
            // A symlink may point to a path that this user cannot access.
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) =>
            {
                Ok(false)
            }
            metadata => {
                let metadata =
                    metadata.context(format_args!("could not stat {}", path.display()))?;
                Ok(metadata.is_dir() && metadata.uid() == own)
            }
        }
    }

    /// Moves the remaining external files aside, so that a new base backup finds its directories
    /// empty. A failure is only logged, because the WAL can be stored elsewhere and pg_basebackup
    /// itself reports a non-empty tablespace. This call blocks.
    pub(crate) fn move_leftovers_aside(&self) {
        let mut by_dir = BTreeMap::<PathBuf, Vec<PathBuf>>::new();
        let left = self.left_behind().unwrap_or_else(|problem| {
            tracing::warn!(%problem, "could not determine the external files of the emptied data directory");
            Vec::new()
        });
        for path in left {
            let dir = path.parent().unwrap_or(Path::new("/")).to_owned();
            by_dir.entry(dir).or_default().push(path);
        }
        for (dir, entries) in by_dir {
            match self.move_entries_aside(&dir, &entries) {
                Ok(to) => tracing::warn!(
                    ?to,
                    "moved aside the external files of the emptied data directory"
                ),
                Err(problem) => {
                    tracing::warn!(%problem, "could not move aside the external files of the emptied data directory")
                }
            }
        }
    }

    /// Returns the recorded paths for a key, or none if the record is for another data directory.
    fn recorded(&self, key: &str) -> Result<Vec<PathBuf>, Problem> {
        let text = self.files().read(&self.locations_file())?.unwrap_or_default();
        let of = |key: &str| -> Vec<PathBuf> {
            let lines = text.lines().filter_map(|line| line.split_once(' '));
            lines.filter(|(what, _)| *what == key).map(|(_, path)| path.into()).collect()
        };
        let is_ours = of(DATA).iter().any(|dir| dir == self.data_dir);
        Ok(if is_ours { of(key) } else { Vec::new() })
    }

    fn locations_file(&self) -> PathBuf {
        self.state_dir.join(LOCATIONS)
    }
}

fn device(files: Files<'_>, dir: &Path) -> io::Result<u64> {
    files.at(dir, || Ok(fs::metadata(dir)?.dev()))
}

/// Returns the mount point of the file system that contains `dir`.
fn mount_of(files: Files<'_>, dir: &Path) -> io::Result<PathBuf> {
    let (own, mut mount) = (device(files, dir)?, dir);
    for ancestor in dir.ancestors().skip(1) {
        if device(files, ancestor)? != own {
            break;
        }
        mount = ancestor;
    }
    Ok(mount.to_owned())
}

fn is_mounted(files: Files<'_>, dir: &Path) -> io::Result<bool> {
    let Some(ancestor) = dir.parent() else { return Ok(true) };
    match device(files, dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        found => Ok(found? != device(files, ancestor)?),
    }
}

#[cfg(test)]
mod tests;
