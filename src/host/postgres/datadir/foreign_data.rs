//! Detects foreign data in the data directory or behind its symlinks, so that removal, move and
//! pg_rewind do not destroy it (P4).
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use super::bootstrap_marker::BootstrapMarker;
use super::remove::STAGING;
use crate::os::fs::{Files, is_absent, is_not_data};
use crate::os::procfs::blocking;
use crate::postgres::process::backends::{real_path, server_directories};
use crate::postgres::{DataDir, Server};
use surus_pure::postgres::restore::manual_backup::{BackupFiles, is_manual_backup};
use surus_pure::problem::{Problem, ResultExt, problem};

const MOUNT_TABLE: &str = "/proc/self/mountinfo";

impl Server {
    /// Returns true if the data directory contains a complete cluster that the unfinished-operation
    /// marker does not refer to, because the operator put it there while no daemon was running.
    /// This call blocks.
    ///
    /// # Errors
    /// Returns an error if this cannot be determined.
    pub fn has_foreign_data(&self) -> Result<bool, Problem> {
        if self.data().has_marked_manual_backup()? {
            return Ok(true);
        }
        let Some(mark) = self.data().mark()? else { return Ok(false) };
        let control = self.data().control_file_identity()?;
        let is_known = control.is_empty() || mark.lines().nth(1) == Some(control.as_str());
        if is_known || self.held.has_marked() {
            return Ok(false);
        }
        let exists = |name: &str| self.files().exists(&self.data_dir.join(name));
        // pg_basebackup renames its manifest last, and may have outlived the daemon.
        let is_copy = exists("backup_manifest.tmp")?
            || mark.starts_with("basebackup\n") && exists("backup_manifest")?;
        // An interrupted initdb leaves neither file, so a server ran or a backup was restored.
        Ok(exists("postmaster.opts")? || !is_copy && exists("backup_label")?)
    }

    /// Removes the marker of an interrupted base backup that the operator has replaced with a
    /// complete one, which is then treated like any existing data.
    pub(crate) async fn accept_manual_backup(&self) -> Result<(), Problem> {
        let server = self.clone();
        if !blocking(move || server.data().has_marked_manual_backup()).await?? {
            return Ok(());
        }
        // The operator may have used --no-sync.
        self.flush().await?;
        let server = self.clone();
        let unmark = move || {
            if server.data().has_marked_manual_backup()? {
                server.data().forget_tablespaces()?;
                server.data().mark_finished()?;
                tracing::info!("using the base backup that was put into the data directory");
            }
            Ok(())
        };
        self.held.changing(unmark).await?
    }

    /// Removes the marker of an interrupted initdb if the directory now contains foreign data,
    /// which is then treated like any existing data. Returns false if there is no such marker or it
    /// refers to the current contents. This call blocks.
    ///
    /// # Errors
    /// Returns an error if this cannot be determined or the marker cannot be removed.
    pub fn forget_initdb(&self) -> Result<bool, Problem> {
        let is_initdb_marker =
            self.data().bootstrap_marker()? == Some(BootstrapMarker::of_initdb());
        let is_obsolete = is_initdb_marker && self.has_foreign_data()?;
        if is_obsolete {
            self.data().mark_finished()?;
        }
        Ok(is_obsolete)
    }
}

impl DataDir<'_> {
    fn has_marked_manual_backup(&self) -> Result<bool, Problem> {
        Ok(self.unfinished()?.as_deref() == Some("basebackup") && self.has_manual_backup()?)
    }

    /// Returns true if the directory holds a complete base backup that Surus has not taken. This
    /// call blocks.
    pub(crate) fn has_manual_backup(&self) -> Result<bool, Problem> {
        is_manual_backup(&Backup { files: self.files(), dir: self.data_dir })
    }

    /// Returns the identity of the control file, or an empty string if there is none. PostgreSQL
    /// updates the file in place, so the identity is its inode and creation time. This call blocks.
    ///
    /// # Errors
    /// Returns an error if the file cannot be checked. If it were treated as absent, foreign data
    /// would be mistaken for this node's unfinished work.
    pub(crate) fn control_file_identity(&self) -> Result<String, Problem> {
        let path = self.data_dir.join("global/pg_control");
        let metadata = match self.files().at(&path, || fs::metadata(&path)) {
            Err(error) if is_absent(&error) => return Ok(String::new()),
            metadata => metadata.context(format_args!("could not stat {}", path.display()))?,
        };
        let created =
            metadata.created().ok().and_then(|created| created.duration_since(UNIX_EPOCH).ok());
        Ok(format!("{} {}", metadata.ino(), created.unwrap_or_default().as_nanos()))
    }

    /// Fails if the data directory contains another cluster or a mounted file system. Call it
    /// before an operation that affects all contents of the directory. This call blocks.
    pub(crate) fn refuse_foreign_data_inside(&self) -> Result<(), Problem> {
        match foreign_data_inside(self.files(), self.data_dir)? {
            None => Ok(()),
            Some(other) => Err(problem!(
                "{} is another cluster or a mount point and would be removed or moved with {}; \
                 move it elsewhere",
                other.display(),
                self.data_dir.display()
            )),
        }
    }

    /// Returns the mount points that emptying the data directory would have to remove. Unlike a
    /// comparison of device numbers, the mount table also shows bind mounts. This call blocks.
    pub(crate) fn mounts_inside(&self) -> Result<Vec<PathBuf>, Problem> {
        let table = fs::read(MOUNT_TABLE).context(format_args!("could not read {MOUNT_TABLE}"))?;
        let mut found = mounts_below(&String::from_utf8_lossy(&table), &real_path(self.data_dir)?);
        // A mount remains in the table when a later one hides it.
        found.retain(|path| self.files().exists(path) != Ok(false));
        Ok(found)
    }

    /// Returns the directories that may contain clusters: the siblings of this cluster's directory
    /// `real`, and the data directories of all servers running on this host. Symlinks are resolved.
    ///
    /// # Errors
    /// Returns an error if a sibling that may be a cluster cannot be inspected.
    pub(crate) fn clusters_elsewhere(&self, real: &Path) -> Result<Vec<PathBuf>, Problem> {
        let mut found = self.sibling_clusters(real)?;
        // Other OS users' directories are often inaccessible, and share nothing with this one.
        found.extend(
            server_directories()?.into_iter().filter(|dir| self.may_be_cluster(dir) == Ok(true)),
        );
        Ok(found)
    }

    /// Returns the siblings of `real` that may be data directories, with symlinks resolved.
    pub(crate) fn sibling_clusters(&self, real: &Path) -> Result<Vec<PathBuf>, Problem> {
        let mut found = Vec::new();
        for dir in self.siblings(real)? {
            if self.may_be_cluster(&dir)? {
                found.push(real_path(&dir)?);
            }
        }
        Ok(found)
    }

    /// Returns the entries of the parent directory. The result is empty if the PostgreSQL OS user
    /// can traverse that directory but not list it.
    fn siblings(&self, real: &Path) -> Result<Vec<PathBuf>, Problem> {
        let Some(parent) = real.parent() else { return Ok(Vec::new()) };
        match self.files().below(parent, || fs::read_dir(parent)) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(Vec::new()),
            _ => self.files().entries(parent),
        }
    }
}

/// A directory that may hold a base backup.
struct Backup<'a> {
    files: Files<'a>,
    dir: &'a Path,
}

impl BackupFiles for Backup<'_> {
    fn exists(&self, name: &str) -> Result<bool, Problem> {
        self.files.exists(&self.dir.join(name))
    }

    fn backup_label(&self) -> Result<Option<String>, Problem> {
        self.files.read(&self.dir.join("backup_label"))
    }

    fn has_staged_files(&self) -> Result<bool, Problem> {
        let is_staged = |link: &PathBuf| {
            let target = self.files.at(link, || link.read_link());
            target.is_ok_and(|target| target.iter().any(|name| name == STAGING))
        };
        Ok(self.exists(STAGING)?
            || self.files.entries(&self.dir.join("pg_tblspc"))?.iter().any(is_staged))
    }
}

/// Returns the mount points in `table` that are below `dir`, except below entries that are never
/// removed. Source: proc_pid_mountinfo(5).
fn mounts_below(table: &str, dir: &Path) -> Vec<PathBuf> {
    let escaped = table.lines().filter_map(|line| line.split(' ').nth(4));
    let points = escaped.map(|text| {
        let text = text.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n");
        PathBuf::from(text.replace("\\134", "\\"))
    });
    let is_inside = |point: &PathBuf| {
        let first = point.strip_prefix(dir).ok().and_then(|rest| rest.iter().next());
        first.is_some_and(|name| !is_not_data(Path::new(name)))
    };
    points.filter(is_inside).collect()
}

/// Returns a subdirectory not created by PostgreSQL that is a mount point or contains a cluster.
fn foreign_data_inside(files: Files<'_>, data_dir: &Path) -> Result<Option<PathBuf>, Problem> {
    for path in files.entries(data_dir)?.into_iter().filter(|path| !is_postgres_directory(path)) {
        let stat = || Ok((fs::symlink_metadata(&path)?, fs::metadata(data_dir)?.dev()));
        let metadata = files.at(&path, stat);
        let (metadata, disk) =
            metadata.context(format_args!("could not stat {}", path.display()))?;
        if !metadata.is_dir() {
            continue;
        }
        if metadata.dev() != disk || is_cluster(files, &path)? {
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

/// Returns true for PostgreSQL's own subdirectories. This includes `log`, because a former leader
/// with logs on a separate disk could otherwise never be rewound.
fn is_postgres_directory(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    ["base", "global", "log"].contains(&&*name) || name.starts_with("pg_")
}

pub(crate) fn is_cluster(files: Files<'_>, dir: &Path) -> Result<bool, Problem> {
    let control = dir.join("global/pg_control");
    match files.at(&control, || fs::symlink_metadata(&control)) {
        Err(error) if is_absent(&error) => Ok(false),
        metadata => {
            metadata.map(|_| true).context(format_args!("could not stat {}", control.display()))
        }
    }
}

#[cfg(test)]
mod tests;
