//! Data of others in the place of this cluster's, below it, and behind its links: a removal, a move or a rewind would
//! take them along (promise P4).
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use super::bootstrap_marker::BootstrapMarker;
use crate::os::fs::{Files, is_absent};
use crate::postgres::Server;
use crate::postgres::process::backends::{real_path, servers};
use surus_pure::problem::{Problem, ResultExt, problem};

impl Server {
    /// The control file by its inode and the time it was made, as PostgreSQL changes it in place; empty where there is
    /// none. Blocks.
    ///
    /// # Errors
    /// It cannot be looked at: taken for none, another's data would count as our own leftovers.
    pub(crate) fn control_file(&self) -> Result<String, Problem> {
        let path = self.data_dir.join("global/pg_control");
        let seen = match self.files().at(&path, || fs::metadata(&path)) {
            Err(error) if is_absent(&error) => return Ok(String::new()),
            seen => seen.context(format_args!("could not look at {}", path.display()))?,
        };
        let made = seen.created().ok().and_then(|made| made.duration_since(UNIX_EPOCH).ok());
        Ok(format!("{} {}", seen.ino(), made.unwrap_or_default().as_nanos()))
    }

    /// True where a whole cluster lies here that the mark of unfinished work is not about: a person has put it there
    /// while no daemon ran. Blocks.
    ///
    /// # Errors
    /// It cannot be determined.
    pub fn holds_other_data(&self) -> Result<bool, Problem> {
        let Some(mark) = self.mark()? else { return Ok(false) };
        let control = self.control_file()?;
        let is_known = control.is_empty() || mark.lines().nth(1) == Some(control.as_str());
        if is_known || self.held.has_marked() {
            return Ok(false);
        }
        let is_there = |name: &str| self.files().is_there(&self.data_dir.join(name));
        // pg_basebackup gives its manifest the final name last, and may have outlived the daemon.
        let is_copy = is_there("backup_manifest.tmp")?
            || mark.starts_with("basebackup\n") && is_there("backup_manifest")?;
        // An initdb that was interrupted has left none of them: a server has run here, or a backup was restored.
        Ok(is_there("postmaster.opts")? || !is_copy && is_there("backup_label")?)
    }

    /// Removes the mark of an initdb that was interrupted where other data lie here by now: they count as any others.
    /// False: there is no such mark, or it is about what lies here. Blocks.
    ///
    /// # Errors
    /// It cannot be determined, or the mark not be removed.
    pub fn forget_initdb(&self) -> Result<bool, Problem> {
        let is_initdbs = self.bootstrap_marker()? == Some(BootstrapMarker::of_initdb());
        let is_void = is_initdbs && self.holds_other_data()?;
        if is_void {
            self.mark_finished()?;
        }
        Ok(is_void)
    }

    /// Refuses work that takes along whatever lies in the data directory, while a cluster of its own or another disk
    /// does. Blocks.
    pub(crate) fn refuse_others_inside(&self) -> Result<(), Problem> {
        match others_inside(self.files(), &self.data_dir)? {
            None => Ok(()),
            Some(other) => Err(problem!(
                "{} is another cluster's, or another disk, and would go with {}: move it elsewhere",
                other.display(),
                self.data_dir.display()
            )),
        }
    }

    /// Directories that may be those of clusters: beside `real`, that of this one, and those of all servers that run on
    /// this host. Links are followed.
    ///
    /// # Errors
    /// One beside that may be a cluster cannot be looked at.
    pub(crate) fn clusters_elsewhere(&self, real: &Path) -> Result<Vec<PathBuf>, Problem> {
        let mut found = self.clusters_beside(real)?;
        // Those of other accounts often cannot be seen, and share nothing with ours.
        found.extend(servers()?.into_iter().filter(|dir| self.may_be_cluster(dir) == Ok(true)));
        Ok(found)
    }

    /// Returns the siblings of `real` that may be data directories, with links resolved.
    pub(crate) fn clusters_beside(&self, real: &Path) -> Result<Vec<PathBuf>, Problem> {
        let mut found = Vec::new();
        for dir in self.beside(real)? {
            if self.may_be_cluster(&dir)? {
                found.push(real_path(&dir)?);
            }
        }
        Ok(found)
    }

    /// The entries of the directory above; none where PostgreSQL's account may pass it, and not list it.
    fn beside(&self, real: &Path) -> Result<Vec<PathBuf>, Problem> {
        let Some(parent) = real.parent() else { return Ok(Vec::new()) };
        match self.files().below(parent, || fs::read_dir(parent)) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(Vec::new()),
            _ => self.files().entries(parent),
        }
    }
}

/// A directory in this one that PostgreSQL has not made, and that is another disk or holds a cluster.
fn others_inside(files: Files<'_>, data_dir: &Path) -> Result<Option<PathBuf>, Problem> {
    for path in files.entries(data_dir)?.into_iter().filter(|path| !is_postgresqls(path)) {
        let look = || Ok((fs::symlink_metadata(&path)?, fs::metadata(data_dir)?.dev()));
        let seen = files.at(&path, look);
        let (seen, disk) = seen.context(format_args!("could not look at {}", path.display()))?;
        if !seen.is_dir() {
            continue;
        }
        if seen.dev() != disk || is_cluster(files, &path)? {
            return Ok(Some(path));
        }
        for below in files.entries(&path)? {
            if is_cluster(files, &below)? {
                return Ok(Some(below));
            }
        }
    }
    Ok(None)
}

/// Logs may have a disk of their own: a former leader would never be rewound.
fn is_postgresqls(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    ["base", "global", "log"].contains(&&*name) || name.starts_with("pg_")
}

pub(crate) fn is_cluster(files: Files<'_>, dir: &Path) -> Result<bool, Problem> {
    let control = dir.join("global/pg_control");
    match files.at(&control, || fs::symlink_metadata(&control)) {
        Err(error) if is_absent(&error) => Ok(false),
        seen => seen.map(|_| true).context(format_args!("could not look at {}", control.display())),
    }
}

#[cfg(test)]
mod tests;
