//! Offers saved WAL to the recovery of a restore, without putting it into the archive.
use std::fs;
use std::path::PathBuf;

use super::super::own_timeline::timeline_of;
use crate::postgres::Server;
use crate::postgres::datadir::remove::{make_data_dir, remove_durably};
use surus_pure::problem::{Problem, ResultExt};

/// The directory in the restored data. Backups and copies skip names with this prefix.
const STAGING: &str = "pgsql_tmp.saved_wal";

/// The methods block.
impl Server {
    fn staging_dir(&self) -> PathBuf {
        self.data_dir.join(STAGING)
    }

    /// Stores a saved file for the recovery. If it `precedes_archive`, it replaces the archive's
    /// file, which may end at the fork. Otherwise PostgreSQL reads it if the archive has none.
    pub(crate) fn stage_wal(
        &self,
        name: &str,
        contents: &[u8],
        precedes_archive: bool,
    ) -> Result<(), Problem> {
        make_data_dir(&self.staging_dir(), self.run_as.as_ref())?;
        let dir = if precedes_archive { self.staging_dir() } else { self.wal().wal_dir() };
        let path = dir.join(name);
        match self.files().exists(&path)? {
            true => Ok(()),
            false => self.files().write_private_bytes(&path, contents),
        }
    }

    /// Makes a restore_command read the staged files first, if there are any.
    pub(crate) fn prefer_staged_wal(&self, command: &mut String) -> Result<(), Problem> {
        let prefix = format!("test -f {STAGING}/%f && exec cp {STAGING}/%f %p; ");
        if !command.starts_with(&prefix) && self.files().exists(&self.staging_dir())? {
            command.insert_str(0, &prefix);
        }
        Ok(())
    }

    /// Removes the staged files once the recovery to `timeline` has ended.
    ///
    /// PostgreSQL may have requested the archiving of the incomplete segment, under its own name
    /// or as a partial one. After a switch, that file could lead another recovery past the fork.
    pub(crate) fn unstage_wal(&self, timeline: u32) -> Result<(), Problem> {
        let (files, status) = (self.files(), self.wal().wal_dir().join("archive_status"));
        if !files.exists(&self.staging_dir())? {
            return Ok(());
        }
        for path in files.entries(&status)? {
            let name = super::last_component(&path).strip_suffix(".ready").unwrap_or_default();
            if timeline_of(name.trim_end_matches(".partial").as_ref()) == Some(timeline) {
                let renamed = files.at(&path, || fs::rename(&path, path.with_extension("done")));
                renamed.context(format_args!("could not rename {}", path.display()))?;
            }
        }
        files.sync_dir(&status)?;
        remove_durably(files, &[self.staging_dir()])
    }
}
