//! Keeps a member's WAL in its separate directory when a method fills the data directory.
//!
//! Backup tools restore `pg_wal` as an ordinary directory, or omit it if it was a link.
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use surus_pure::problem::{Problem, ResultExt, problem};

use super::tablespaces::waldir_of;
use crate::os::fs::{create_dirs, sync_name};
use crate::os::procfs::blocking;
use crate::postgres::datadir::external_dirs::{external_dirs, wal_in};
use crate::postgres::datadir::move_aside::retarget_symlink;
use crate::postgres::datadir::remove::{STAGING, remove, remove_durably};
use crate::postgres::datadir::staging::move_up;
use crate::postgres::process::backends::real_path;
use crate::postgres::{DataDir, Server, local_files};

/// The location of the WAL before a method runs.
pub(super) enum WalLocation {
    /// `pg_wal` is a link to this directory.
    Linked(PathBuf),
    /// `pg_wal` is a directory of a complete cluster.
    Inside,
    /// The data directory is empty, or contains an unfinished copy without a link.
    Undecided,
}

impl Server {
    pub(super) async fn wal_location(&self) -> Result<WalLocation, Problem> {
        let server = self.clone();
        let locate = move || {
            if let Some(dir) = server.linked_waldir()? {
                return Ok(WalLocation::Linked(dir));
            }
            let is_empty = server.files().is_empty(&server.data_dir)?;
            if is_empty || server.data().unfinished()?.is_some() {
                return Ok(WalLocation::Undecided);
            }
            Ok(WalLocation::Inside)
        };
        blocking(locate).await?
    }

    /// Returns the separate directory for the WAL of a method, if the member has one. Without data,
    /// that is the directory which pg_basebackup would use with `options`.
    ///
    /// The directory is recorded, so that its WAL is still known to be this member's if the method
    /// removes the link and then fails.
    ///
    /// # Errors
    /// Returns an error if the directory contains the WAL of another data directory.
    pub(super) async fn reserve_waldir(
        &self,
        location: WalLocation,
        options: &[String],
    ) -> Result<Option<PathBuf>, Problem> {
        let waldir = match location {
            WalLocation::Linked(dir) => Some(dir),
            WalLocation::Inside => None,
            WalLocation::Undecided => {
                let options = self.with_previous_waldir(options.to_vec()).await?;
                waldir_of(&self.with_usable_waldir(options).await?)
            }
        };
        let Some(waldir) = waldir else { return Ok(None) };
        let server = self.clone();
        let reserve = move || {
            let waldir = real_path(&waldir)?;
            if server.linked_waldir()?.as_ref() != Some(&waldir)
                && let Some(path) = wal_in(server.files(), &waldir)?.first()
            {
                return Err(foreign_wal_error(path));
            }
            server.data().claim_waldir(&waldir)?;
            Ok(Some(waldir))
        };
        self.held.changing(reserve).await?
    }

    /// Removes that record after a failed method that has left the link in place. The next attempt
    /// then finds the WAL of the data that it reuses. A failure is only logged.
    pub(super) async fn release_linked_waldir(&self) {
        let server = self.clone();
        let release = move || match server.linked_waldir()? {
            Some(dir) if server.data().recorded_tablespaces()?.contains(&dir) => {
                server.data().forget_tablespaces()
            }
            _ => Ok(()),
        };
        if let Err(problem) = self.held.changing(release).await.and_then(|released| released) {
            tracing::warn!(%problem, "could not update the record of the WAL directory");
        }
    }

    /// Moves the WAL of a successful method to the reserved directory, and removes the record.
    pub(super) async fn fill_waldir(&self, waldir: PathBuf) -> Result<(), Problem> {
        let server = self.clone();
        let fill = move || {
            // The verification of the copy reports a method that has created no cluster.
            if server.files().exists(&server.data_dir.join("PG_VERSION"))? {
                server.place_wal(&waldir)?;
            }
            server.data().forget_tablespaces()
        };
        self.held.changing(fill).await?
    }

    /// Returns the target of `pg_wal` if that is a link. This call blocks.
    pub(crate) fn linked_waldir(&self) -> Result<Option<PathBuf>, Problem> {
        let found = external_dirs(self.files(), &self.data_dir, None)?;
        Ok(found.into_iter().find(|dir| dir.wal).map(|dir| dir.target))
    }

    /// Moves the restored WAL to the member's WAL directory `wal`. The link is created first, so
    /// that deleting an interrupted restore also deletes the WAL. This call blocks.
    pub(crate) fn place_wal(&self, wal: &Path) -> Result<(), Problem> {
        let (files, link) = (self.files(), self.data_dir.join("pg_wal"));
        match self.linked_waldir()? {
            Some(target) if target == wal => return Ok(()),
            Some(target) if target == wal.join(STAGING) => {
                retarget_symlink(files, &link, wal)?;
                return move_up(files, &target, wal);
            }
            Some(target) => {
                let (target, wal) = (target.display(), wal.display());
                tracing::warn!("the method has linked pg_wal to {target} instead of {wal}");
                return Ok(());
            }
            None => {}
        }
        let restored = self.data_dir.join("pg_wal.restored");
        remove(files, &restored)?;
        // A method that reused the data directory has replaced the link, and has orphaned this WAL.
        remove_durably(files, &wal_in(files, wal)?)?;
        self.data().remove_tool_dirs(wal)?;
        let linked = files.as_postgres_user(|| {
            create_dirs(wal, 0o777)?;
            if link.symlink_metadata().is_ok() {
                fs::rename(&link, &restored)?;
            }
            symlink(wal, &link)?;
            sync_name(&link)
        });
        linked.context(format_args!("could not link {} to {}", link.display(), wal.display()))?;
        let entries = files.entries(&restored)?;
        let names = entries.iter().filter_map(|path| Some(path.file_name()?.to_owned()));
        local_files::copy(files, (&restored, wal), &names.collect::<BTreeSet<_>>())?;
        remove(files, &restored)?;
        remove(files, &wal.join(STAGING))
    }
}

impl DataDir<'_> {
    /// Returns a WAL file in `dir` that belongs to another data directory. This call blocks.
    pub(super) fn foreign_wal_in(&self, dir: &Path) -> Result<Option<PathBuf>, Problem> {
        self.first_foreign(wal_in(self.files(), &real_path(dir)?)?)
    }
}

pub(crate) fn foreign_wal_error(path: &Path) -> Problem {
    problem!(
        "this member's WAL directory contains {}, which belongs to another data directory; move \
         those files away",
        path.display()
    )
}
