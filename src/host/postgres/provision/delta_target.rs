//! Prepares the data directory for a delta copy, and stores what the next attempt needs to know.
//!
//! Invariant: the stored record applies only while the directory's marker is [`MARKER`]. Every
//! other operation that changes the directory replaces that marker first, which voids the baseline.
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::os::procfs::blocking;
use crate::postgres::datadir::external_dirs::external_dirs;
use crate::postgres::datadir::inspect::COPIED;
use crate::postgres::datadir::remove::{STAGING, make_data_dir, remove};
use crate::postgres::datadir::size::bytes_in;
use crate::postgres::datadir::staging::move_up;
use crate::postgres::{DataDir, Server};
use crate::state_files::DELTA_PREVIEW;
use crate::state_files::DELTA_RECORD;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::flow::replica_build::{Attempts, BASEBACKUP, RESUMED_BYTES_MIN};
use surus_pure::operation::BUILT_IN_DELTA;
use surus_pure::postgres::delta::baseline::Baseline;
use surus_pure::postgres::wal::timeline_history;
use surus_pure::problem::{Problem, ResultExt};

/// The marker of an unfinished delta copy. It differs from that of a custom method named `delta`.
const MARKER: &str = BUILT_IN_DELTA;
const RECORD_VERSION: u32 = 1;
const BOOT_ID_FILE: &str = "/proc/sys/kernel/random/boot_id";

/// The state of a delta copy that outlasts an attempt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeltaRecord {
    version: u32,
    data_dir: PathBuf,
    /// The kernel's boot ID at the time when the baseline was computed.
    boot_id: String,
    pub(crate) baseline: Option<Baseline>,
    pub(crate) attempts: Attempts,
}

impl Server {
    /// Returns true if the directory holds an interrupted copy that is worth finishing.
    pub(crate) async fn has_resumable_copy(&self) -> Result<bool, Problem> {
        let server = self.clone();
        blocking(move || match server.data().unfinished()?.as_deref() {
            Some(MARKER) if server.files().is_empty(&server.data_dir)? => Ok(false),
            Some(MARKER) => Ok(server.data().read_delta_record()?.attempts.are_promising()),
            Some(BASEBACKUP) => {
                let mut dirs = server.data().recorded_tablespaces()?;
                dirs.push(server.data_dir.clone());
                let bytes: u64 = dirs.iter().map(|dir| bytes_in(server.files(), dir)).sum();
                Ok(bytes >= RESUMED_BYTES_MIN)
            }
            _ => Ok(false),
        })
        .await?
    }

    /// Returns the directory that the copier's check should examine before the copy has begun.
    ///
    /// The copier rejects a missing data directory, and symlinks that Surus replaces before a copy.
    /// In these cases it gets a directory with only the symlinks to the WAL and the tablespaces.
    pub(crate) async fn dir_for_delta_check(&self) -> Result<PathBuf, Problem> {
        let server = self.clone();
        self.held.changing(move || server.data().dir_for_delta_check_blocking()).await?
    }

    /// Gives the contents of the directory to a delta copy. The baseline and then the marker are
    /// durable before anything in the directory changes (P6).
    pub(crate) async fn reuse_for_delta(&self) -> Result<(), Problem> {
        self.save_local_files().await;
        let record = match self.data().has_delta_copy()? {
            true => self.delta_record().await?,
            false => {
                let is_complete =
                    matches!(self.inspect().await?.data, DataDirectory::Present { .. });
                let baseline = if is_complete { self.read_baseline().await? } else { None };
                DeltaRecord { baseline, ..self.data().new_delta_record()? }
            }
        };
        let server = self.clone();
        let reuse = move || {
            server.data().refuse_in_use()?;
            server.data().write_delta_record(&record)?;
            server.data().mark_unfinished(MARKER)?;
            server.data().unstage_base_backup()?;
            server.data().make_writable()
        };
        self.held.changing(reuse).await?
    }

    /// Begins a delta copy into the empty directory.
    pub(crate) async fn begin_empty_delta(&self) -> Result<(), Problem> {
        self.save_delta_record(&self.data().new_delta_record()?).await?;
        self.begin_restore(MARKER).await?;
        let server = self.clone();
        self.held.changing(move || make_data_dir(&server.data_dir, server.run_as.as_ref())).await?
    }

    /// Marks the copy as complete. The copier has already flushed it.
    pub(crate) async fn finish_delta(&self) -> Result<(), Problem> {
        let server = self.clone();
        let finish = move || {
            server.data().mark_unfinished(COPIED)?;
            server.data().forget_tablespaces()?;
            remove(server.files(), &server.state_dir.join(DELTA_PREVIEW))?;
            server.files().remove_durably(&server.state_dir.join(DELTA_RECORD))
        };
        self.held.changing(finish).await?
    }

    /// Returns the record of the unfinished delta copy, without a baseline that no longer applies.
    pub(crate) async fn delta_record(&self) -> Result<DeltaRecord, Problem> {
        let mut record = self.data().read_delta_record()?;
        // After a power failure, only a checksum reveals a page that was written partially.
        let has_rebooted = record.boot_id != boot_id()?;
        record.baseline.take_if(|baseline| has_rebooted && !baseline.checksums);
        // The copier removes the control file first. If there is one, the data is either unchanged
        // or has been replaced since.
        if self.files().exists(&self.data_dir.join("global/pg_control"))? {
            let current = self.read_baseline().await?;
            record.baseline.take_if(|stored| current.as_ref() != Some(stored));
        }
        Ok(record)
    }

    /// Stores the record durably.
    pub(crate) async fn save_delta_record(&self, record: &DeltaRecord) -> Result<(), Problem> {
        let (server, record) = (self.clone(), record.clone());
        self.held.changing(move || server.data().write_delta_record(&record)).await?
    }

    /// Computes the baseline of the stopped cluster. Returns `None` for a backup that has not been
    /// recovered, and if the control file or the history file is unusable.
    async fn read_baseline(&self) -> Result<Option<Baseline>, Problem> {
        if self.files().exists(&self.data_dir.join("backup_label"))? {
            return Ok(None);
        }
        let Ok(control) = self.read_control().await? else { return Ok(None) };
        let file = self.data_dir.join(format!("pg_wal/{:08X}.history", control.position().0));
        let history = timeline_history::parse(&self.files().read(&file)?.unwrap_or_default());
        Ok(history.ok().and_then(|history| Baseline::of(&control, history)))
    }
}

impl DataDir<'_> {
    /// Returns true if the directory contains a cluster or a part of one. This call blocks.
    pub(crate) fn has_reusable_contents(&self) -> Result<bool, Problem> {
        let exists = |name: &str| self.files().exists(&self.data_dir.join(name));
        let is_marked = self.unfinished()?.is_some();
        let is_partial =
            is_marked && (exists(STAGING)? || !self.files().is_empty(self.data_dir)?);
        Ok(is_partial || exists("PG_VERSION")? || exists("global/pg_control")?)
    }

    /// Returns true if a delta copy has begun in the directory. This call blocks.
    pub(crate) fn has_delta_copy(&self) -> Result<bool, Problem> {
        Ok(self.unfinished()?.as_deref() == Some(MARKER) && self.has_reusable_contents()?)
    }

    fn dir_for_delta_check_blocking(&self) -> Result<PathBuf, Problem> {
        let (files, staging) = (self.files(), self.data_dir.join(STAGING));
        let dir = if files.exists(&staging)? { staging } else { self.data_dir.to_owned() };
        let is_link = |path: &Path| files.at(path, || Ok(path.is_symlink())).unwrap_or(false);
        let has_links =
            files.entries(&dir)?.iter().any(|it| !it.ends_with("pg_wal") && is_link(it));
        if files.exists(&dir)? && !has_links {
            return Ok(dir);
        }
        let preview = self.state_dir.join(DELTA_PREVIEW);
        remove(files, &preview)?;
        make_data_dir(&preview, self.run_as)?;
        make_data_dir(&preview.join("pg_tblspc"), self.run_as)?;
        for external in external_dirs(files, &dir, None)? {
            let Ok(relative) = external.link.strip_prefix(&dir) else { continue };
            let link = preview.join(relative);
            let linked = files.at(&link, || symlink(&external.target, &link));
            linked.context(format_args!("could not create {}", link.display()))?;
        }
        Ok(preview)
    }

    /// Moves the files of an interrupted base backup out of its staging directories. Symlinks into
    /// these directories are removed, and the copier recreates them. This call blocks.
    fn unstage_base_backup(&self) -> Result<(), Problem> {
        let files = self.files();
        for dir in self.recorded_tablespaces()?.iter().chain([&self.data_dir.to_owned()]) {
            if files.exists(&dir.join(STAGING))? {
                move_up(files, &dir.join(STAGING), dir)?;
            }
        }
        for link in files.entries(&self.data_dir.join("pg_tblspc"))? {
            let target = files.at(&link, || match link.symlink_metadata()?.is_symlink() {
                true => link.read_link(),
                false => Ok(PathBuf::new()),
            });
            let target = target.context(format_args!("could not read {}", link.display()))?;
            if target.iter().any(|name| name == STAGING) {
                files.remove_durably(&link)?;
            }
        }
        Ok(())
    }

    fn write_delta_record(&self, record: &DeltaRecord) -> Result<(), Problem> {
        let text = serde_json::to_string(record).context("could not encode the delta baseline")?;
        self.files().write_state_file(&self.state_dir.join(DELTA_RECORD), &text)
    }

    /// Reads the record. An unusable record counts as empty, so that pages are compared by hash.
    fn read_delta_record(&self) -> Result<DeltaRecord, Problem> {
        let text = self.files().read(&self.state_dir.join(DELTA_RECORD))?.unwrap_or_default();
        match serde_json::from_str::<DeltaRecord>(&text) {
            Ok(it) if it.version == RECORD_VERSION && it.data_dir == self.data_dir => Ok(it),
            _ => self.new_delta_record(),
        }
    }

    fn new_delta_record(&self) -> Result<DeltaRecord, Problem> {
        let (data_dir, boot_id) = (self.data_dir.to_owned(), boot_id()?);
        Ok(DeltaRecord { version: RECORD_VERSION, data_dir, boot_id, ..DeltaRecord::default() })
    }
}

pub(super) fn boot_id() -> Result<String, Problem> {
    std::fs::read_to_string(BOOT_ID_FILE).context("could not read the kernel's boot_id")
}

#[cfg(test)]
mod tests;
