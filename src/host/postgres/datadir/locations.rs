//! Where the cluster lies on the disks of this host, noted when it is given a number, with each start, and when it is
//! removed or moved.
//!
//! An empty data directory alone says too little. Its disk may not be mounted: a new copy would fill another
//! one, and be hidden by the mount. Or a person has emptied it: then WAL and tablespaces that lie elsewhere are
//! left, and no tool copies into their directories.
//!
//! Invariant: what is left there is moved aside, never removed.
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::process::geteuid;

use super::external_dirs::{is_in_tablespace, outside, wal_in};
use crate::os::fs::Files;
use crate::postgres::Server;
use crate::postgres::process::backends::real_path;
use surus_pure::problem::{Problem, ResultExt};

/// File in the state directory: in each line one of these words, and a path.
const NOTE: &str = "locations";
/// The data directory that the others belong to.
const DATA: &str = "data";
/// The directory at which its disk is mounted.
const MOUNT: &str = "mount";
/// A directory elsewhere with its WAL.
const WAL: &str = "wal";
/// A directory of the cluster in a tablespace.
const TABLESPACE: &str = "tablespace";

impl Server {
    /// Notes where the cluster lies. Where it was just removed or moved, nothing elsewhere is its own any more, and the
    /// next copy belongs on the same disk. Blocks. A failure is logged.
    pub(crate) fn note_locations(&self) {
        let noted = self.locations().and_then(|text| {
            let (files, note) = (self.files(), self.locations_note());
            let is_known = files.read(&note)?.as_ref() == Some(&text);
            if is_known { Ok(()) } else { files.write_note(&note, &text) }
        });
        if let Err(problem) = noted {
            tracing::warn!(%problem, "it is not noted where the cluster lies");
        }
    }

    fn locations(&self) -> Result<String, Problem> {
        let (files, dir) = (self.files(), &self.data_dir);
        let mount = files.at(dir, || fs::canonicalize(dir)).and_then(|dir| mount_of(files, &dir));
        let mount = mount.context(format_args!("could not look at {}", dir.display()))?;
        let mut found = vec![(DATA, dir.clone()), (MOUNT, mount)];
        for one in outside(files, dir, None)? {
            match one.wal {
                true => found.push((WAL, one.target)),
                false => found.extend(one.ours.into_iter().map(|path| (TABLESPACE, path))),
            }
        }
        Ok(found.iter().map(|(what, path)| format!("{what} {}\n", path.display())).collect())
    }

    /// Forgets the disk: the operator wants a copy where the data directory is now. Blocks.
    pub(crate) fn forget_disk(&self) -> Result<(), Problem> {
        let (files, note) = (self.files(), self.locations_note());
        let Some(text) = files.read(&note)? else { return Ok(()) };
        let stays = |line: &&str| line.split(' ').next() != Some(MOUNT);
        let left: String = text.lines().filter(stays).map(|line| format!("{line}\n")).collect();
        files.write_note(&note, &left)
    }

    /// The reason for which an empty data directory says nothing of the cluster: its disk is not mounted. `None`:
    /// it is, or none was noted. Blocks.
    pub(crate) fn missing_disk(&self) -> Result<Option<String>, Problem> {
        let Some(mount) = self.noted(MOUNT)?.pop() else { return Ok(None) };
        if self.state_dir.starts_with(&mount) {
            // The note was there as well: all of that disk has moved.
            return Ok(None);
        }
        let (at, is_there) = (mount.display(), is_mounted(self.files(), &mount));
        if is_there.context(format_args!("could not look at {at}"))? {
            return Ok(None);
        }
        Ok(Some(format!("nothing is mounted at {at}, where its disk was: mount that disk again")))
    }

    /// Refuses to go on in an empty data directory whose disk is not mounted: what was begun goes on after a boot, and
    /// would fill the disk below. Blocks.
    ///
    /// # Errors
    /// That disk is away, or this cannot be determined.
    pub fn refuse_missing_disk(&self) -> Result<(), Problem> {
        let is_empty = self.files().is_empty(&self.data_dir)?;
        let missing = if is_empty { self.missing_disk()? } else { None };
        missing.map_or(Ok(()), |problem| Err(problem.into()))
    }

    /// The directory elsewhere that had the WAL of the cluster that was here last. Blocks.
    pub(crate) fn noted_waldir(&self) -> Result<Option<PathBuf>, Problem> {
        Ok(self.noted(WAL)?.pop())
    }

    /// What a cluster whose data directory was emptied by hand has left elsewhere. Nothing while its disk is not
    /// mounted, or where it was moved to a directory beside: then it needs that still. Blocks.
    pub(crate) fn left_behind(&self) -> Result<Vec<PathBuf>, Problem> {
        let files = self.files();
        if !files.is_empty(&self.data_dir)? || self.missing_disk()?.is_some() {
            return Ok(Vec::new());
        }
        let mut left = Vec::new();
        for dir in self.noted(WAL)? {
            left.extend(wal_in(files, &dir)?);
        }
        for dir in self.noted(TABLESPACE)? {
            // PostgreSQL's account may have written anything there.
            if is_in_tablespace(&dir) && files.is_there(&dir)? {
                left.push(dir);
            }
        }
        Ok(if self.is_moved_beside(&left)? { Vec::new() } else { left })
    }

    /// True when a directory beside, or that of a server that runs on this host, has links to what is left.
    ///
    /// # Errors
    /// One that may be the cluster cannot be looked at.
    fn is_moved_beside(&self, left: &[PathBuf]) -> Result<bool, Problem> {
        if left.is_empty() {
            return Ok(false);
        }
        let real = real_path(&self.data_dir)?;
        // Where the directory above cannot be listed, the cluster may lie there.
        real.parent().map(|parent| self.files().entries(parent)).transpose()?;
        for dir in self.clusters_elsewhere(&real)? {
            let found = outside(self.files(), &dir, None)?;
            if found.iter().any(|one| left.iter().any(|path| path.starts_with(&one.target))) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// True for a directory of PostgreSQL's account: it starts in no other. Those of other accounts, beside which a
    /// data directory may lie, often cannot be read.
    pub(crate) fn may_be_cluster(&self, path: &Path) -> Result<bool, Problem> {
        let own = self.run_as.as_ref().map_or_else(|| geteuid().as_raw(), |account| account.uid);
        match self.files().at(path, || fs::metadata(path)) {
            // A link may lead to where that account cannot go.
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) =>
            {
                Ok(false)
            }
            seen => {
                let seen = seen.context(format_args!("could not look at {}", path.display()))?;
                Ok(seen.is_dir() && seen.uid() == own)
            }
        }
    }

    /// Moves that aside, so that a new copy finds its directories free. Blocks. A failure is logged: the WAL may go
    /// elsewhere, and pg_basebackup itself names a tablespace that is not empty.
    pub(crate) fn set_left_behind_aside(&self) {
        let mut by_dir = BTreeMap::<PathBuf, Vec<PathBuf>>::new();
        let left = self.left_behind().unwrap_or_else(|problem| {
            tracing::warn!(%problem, "it is not known what the emptied cluster had elsewhere");
            Vec::new()
        });
        for path in left {
            let dir = path.parent().unwrap_or(Path::new("/")).to_owned();
            by_dir.entry(dir).or_default().push(path);
        }
        for (dir, entries) in by_dir {
            match self.set_entries_aside(&dir, &entries) {
                Ok(to) => tracing::warn!(?to, "moved aside what the emptied cluster had elsewhere"),
                Err(problem) => tracing::warn!(%problem, "the emptied cluster has left files"),
            }
        }
    }

    /// The noted paths with this word; none where the note is about another data directory.
    fn noted(&self, word: &str) -> Result<Vec<PathBuf>, Problem> {
        let text = self.files().read(&self.locations_note())?.unwrap_or_default();
        let of = |word: &str| -> Vec<PathBuf> {
            let lines = text.lines().filter_map(|line| line.split_once(' '));
            lines.filter(|(what, _)| *what == word).map(|(_, path)| path.into()).collect()
        };
        let is_ours = of(DATA).contains(&self.data_dir);
        Ok(if is_ours { of(word) } else { Vec::new() })
    }

    fn locations_note(&self) -> PathBuf {
        self.state_dir.join(NOTE)
    }
}

fn device(files: Files<'_>, dir: &Path) -> io::Result<u64> {
    files.at(dir, || Ok(fs::metadata(dir)?.dev()))
}

/// The directory at which the file system of this one is mounted.
fn mount_of(files: Files<'_>, dir: &Path) -> io::Result<PathBuf> {
    let (own, mut mount) = (device(files, dir)?, dir);
    for above in dir.ancestors().skip(1) {
        if device(files, above)? != own {
            break;
        }
        mount = above;
    }
    Ok(mount.to_owned())
}

fn is_mounted(files: Files<'_>, dir: &Path) -> io::Result<bool> {
    let Some(above) = dir.parent() else { return Ok(true) };
    match device(files, dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        found => Ok(found? != device(files, above)?),
    }
}

#[cfg(test)]
mod tests;
