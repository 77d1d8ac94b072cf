//! Stores diverged WAL in `<data_dir>.saved-wal`, with one directory for each save (P4).
//!
//! A save has the segments, the timeline history files and a record. Nothing archives its files.
mod commits;
mod staging;

use std::fs::{self, File, Metadata};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::position::open;
use crate::log::warn_once::OrUnknown;
use crate::os::fs::is_absent;
use crate::os::procfs::{blocking, with_suffix};
use crate::postgres::Server;
use crate::postgres::datadir::remove::{make_data_dir, remove_durably};
use surus_pure::cluster::diverged_wal::saved::{SavedWal, expire};
use surus_pure::postgres::wal::{Segment, file_name, is_file_name, timeline_history};
use surus_pure::problem::{Problem, ResultExt, problem};

const DIRECTORY: &str = "saved-wal";
const RECORD: &str = "saved.json";
/// The name of a file that is not yet complete and durable.
const TEMPORARY: &str = "xlogtemp.surus";
/// The most bytes that [`Server::read_saved_wal`] returns.
pub(crate) const CHUNK_BYTES: u64 = 4 << 20;

/// A file of pg_wal to save.
#[derive(Clone, Debug)]
pub(crate) struct Original {
    pub(crate) name: String,
    /// Whether a hard link suffices, because nothing will overwrite the file in place.
    pub(crate) may_link: bool,
}

pub(crate) fn name_of(segment: Segment) -> String {
    file_name(segment.timeline, segment.begin, segment.bytes())
}

fn last_component(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

fn is_same_file(one: &Metadata, other: &Metadata) -> bool {
    (one.dev(), one.ino()) == (other.dev(), other.ino())
}

impl Server {
    /// Returns the written segments in pg_wal, ordered by timeline and LSN.
    pub(crate) async fn written_segments(&self) -> Result<Vec<Segment>, Problem> {
        let server = self.clone();
        blocking(move || {
            let paths = server.files().entries(&server.wal().wal_dir())?;
            paths.iter().filter_map(|path| server.wal().segment(path).transpose()).collect()
        })
        .await?
    }

    /// Saves `segments` and the history files durably. Returns `record` with its path.
    ///
    /// The WAL of one `copy` of the data only grows on a timeline, so a repetition extends the
    /// earlier save.
    ///
    /// # Errors
    /// Returns an error if disk space is lacking, or a file cannot be read or written.
    pub(crate) async fn save_wal(
        &self,
        copy: u64,
        record: SavedWal,
        segments: Vec<Original>,
    ) -> Result<SavedWal, Problem> {
        let server = self.clone();
        let begin = move || server.begin_save(copy, record, segments);
        let (record, originals) = self.held.changing(begin).await??;
        for original in originals {
            let (server, dir) = (self.clone(), PathBuf::from(&record.path));
            self.held.changing(move || server.store(&dir, &original)).await??;
        }
        let (server, record) = (self.clone(), SavedWal { is_complete: true, ..record });
        self.held.changing(move || server.write_record(&record).map(|()| record)).await?
    }

    /// Deletes the expired saves, and returns those to report.
    pub(crate) async fn expire_saved_wal(&self, now: u64) -> Result<Vec<SavedWal>, Problem> {
        let server = self.clone();
        let (expired, reported) = expire(blocking(move || server.saves()).await??, now);
        if !expired.is_empty() {
            let server = self.clone();
            // A save may have been completed while this call waited for the lock.
            let remove = move || {
                expire(server.saves()?, now).0.iter().try_for_each(|it| server.remove_save(it))
            };
            self.held.changing(remove).await??;
        }
        Ok(reported)
    }

    /// Replaces the hard links to files that are still in pg_wal with copies. PostgreSQL must not
    /// start before that, because it recycles segments in place.
    pub(crate) async fn unlink_saved_wal(&self) -> Result<(), Problem> {
        let server = self.clone();
        for (dir, name) in blocking(move || server.shared_files()).await?? {
            let (server, original) = (self.clone(), Original { name, may_link: false });
            self.held.changing(move || server.store(&dir, &original)).await??;
        }
        Ok(())
    }

    /// Returns the names of the WAL files in the save `name`. This call blocks.
    pub(crate) fn saved_files(&self, name: &str) -> Result<Vec<String>, Problem> {
        self.wal_files_in(&self.dir_of_save(name)?)
    }

    /// Returns up to [`CHUNK_BYTES`] of a file in the save `name`. This call blocks.
    pub(crate) fn read_saved_wal(
        &self,
        name: &str,
        file: &str,
        offset: u64,
    ) -> Result<Vec<u8>, Problem> {
        if !is_file_name(file) {
            return Err("the name is not that of a WAL file".into());
        }
        let (path, mut bytes) = (self.dir_of_save(name)?.join(file), Vec::new());
        let read = self.files().as_postgres_user(|| {
            let mut file = open(&path)?;
            file.seek(SeekFrom::Start(offset))?;
            file.take(CHUNK_BYTES).read_to_end(&mut bytes)
        });
        read.context(format_args!("could not read {}", path.display())).map(|_| bytes)
    }

    /// Creates a private directory for exported rows next to the saved WAL. Surus never deletes
    /// that directory. This call blocks.
    pub(crate) fn create_export_dir(&self, name: &str) -> Result<PathBuf, Problem> {
        let dir = self.create_place()?.join(name);
        make_data_dir(&dir, self.run_as.as_ref()).map(|()| dir)
    }

    fn dir_of_save(&self, name: &str) -> Result<PathBuf, Problem> {
        let save = self.saves()?.into_iter().find(|it| it.is_complete && it.name() == name);
        save.map(|it| it.path.into()).ok_or_else(|| "the saved WAL no longer exists".into())
    }

    fn wal_files_in(&self, dir: &Path) -> Result<Vec<String>, Problem> {
        let paths = self.files().entries(dir)?;
        let names = paths.iter().map(|path| last_component(path));
        Ok(names.filter(|name| is_file_name(name)).map(String::from).collect())
    }

    /// Returns the real data directory, and the two directories that can contain saves.
    fn places(&self) -> (PathBuf, [PathBuf; 2]) {
        let real = self.files().at(&self.data_dir, || fs::canonicalize(&self.data_dir));
        let real = real.unwrap_or_else(|_| self.data_dir.clone());
        let beside = with_suffix(&real, &format!(".{DIRECTORY}"));
        (real, [beside, self.state_dir.join(DIRECTORY)])
    }

    /// Creates the directory for new saves. The parent of a mount point may not be persistent, as
    /// in a container, so the state directory is used instead.
    fn create_place(&self) -> Result<PathBuf, Problem> {
        let (real, [beside, in_state]) = self.places();
        let device = |path: &Path| self.metadata(path).ok().flatten().map(|meta| meta.dev());
        let is_plain = real.parent().is_some_and(|parent| device(parent) == device(&real));
        let create = |dir: &Path| make_data_dir(dir, self.run_as.as_ref());
        match is_plain.then(|| create(&beside)) {
            Some(Ok(())) => Ok(beside),
            // The disk of the Raft log must not take over from a full data disk.
            Some(Err(problem)) if !self.has_space_for_segment() => Err(problem),
            _ => create(&in_state).map(|()| in_state),
        }
    }

    fn metadata(&self, path: &Path) -> Result<Option<Metadata>, Problem> {
        match self.files().at(path, || fs::metadata(path)) {
            Err(error) if is_absent(&error) => Ok(None),
            found => found.map(Some).context(format_args!("could not stat {}", path.display())),
        }
    }

    /// Returns all saves. A directory without a valid record is neither reported nor deleted.
    fn saves(&self) -> Result<Vec<SavedWal>, Problem> {
        let mut saves = Vec::new();
        for place in self.places().1 {
            if self.metadata(&place)?.is_some_and(|meta| meta.is_dir()) {
                let dirs = self.files().entries(&place)?;
                let read = |dir: &PathBuf| self.read_record(dir).or_unknown("list saved WAL")?;
                saves.extend(dirs.iter().filter_map(read));
            }
        }
        Ok(saves)
    }

    fn read_record(&self, dir: &Path) -> Result<Option<SavedWal>, Problem> {
        let path = dir.join(RECORD);
        let Some(text) = self.files().read(&path)? else { return Ok(None) };
        let record = serde_json::from_str::<SavedWal>(&text).context(path.display())?;
        Ok(Some(SavedWal { path: dir.display().to_string(), ..record }))
    }

    fn write_record(&self, record: &SavedWal) -> Result<(), Problem> {
        let text = serde_json::to_string_pretty(record).context("could not encode the record")?;
        self.files().write_private(&Path::new(&record.path).join(RECORD), &text)
    }

    /// Checks the free space and creates the directory. Returns the record and the files to store.
    fn begin_save(
        &self,
        copy: u64,
        mut record: SavedWal,
        mut originals: Vec<Original>,
    ) -> Result<(SavedWal, Vec<Original>), Problem> {
        self.postmaster().refuse_running()?;
        let place = self.create_place()?;
        let dir = place.join(format!("timeline-{}-{copy:016x}", record.timeline));
        let is_ancestor = |name: &String| {
            timeline_history::file_number(name).is_some_and(|it| it <= record.timeline)
        };
        let histories = self.wal_files_in(&self.wal().wal_dir())?.into_iter().filter(is_ancestor);
        originals.extend(histories.map(|name| Original { name, may_link: false }));
        let device = self.metadata(&place)?.map(|meta| meta.dev());
        let (mut pending, mut bytes) = (Vec::new(), 0);
        for original in originals {
            let from = self.wal().wal_dir().join(&original.name);
            let meta =
                self.metadata(&from)?.ok_or_else(|| problem!("{} is gone", original.name))?;
            let is_stored = match self.metadata(&dir.join(&original.name))? {
                Some(stored) if is_same_file(&stored, &meta) => original.may_link,
                Some(_) => self.wal().are_equal(&from, &dir.join(&original.name))?,
                None => false,
            };
            let is_linked = original.may_link && device == Some(meta.dev());
            // The margin of the check covers the history files.
            let is_segment = timeline_history::file_number(&original.name).is_none();
            bytes += if is_stored || is_linked || !is_segment { 0 } else { meta.len() };
            pending.extend((!is_stored).then_some(original));
        }
        if bytes > 0 {
            self.data().check_free_space_in(&place, bytes, !place.starts_with(&self.state_dir))?;
        }
        make_data_dir(&dir, self.run_as.as_ref())?;
        record.path = dir.display().to_string();
        match self.read_record(&dir) {
            Ok(Some(earlier)) => record.may_be_acknowledged |= earlier.is_permanent(),
            Ok(None) | Err(_) => self.write_record(&record)?,
        }
        Ok((record, pending))
    }

    /// Links or copies a file of pg_wal into `dir`, atomically and durably.
    fn store(&self, dir: &Path, original: &Original) -> Result<(), Problem> {
        let (from, to) = (self.wal().wal_dir().join(&original.name), dir.join(&original.name));
        let (files, temporary) = (self.files(), dir.join(TEMPORARY));
        // The leftover of an interrupted attempt may be a link, which a copy would write through.
        files.remove(&temporary)?;
        let stored = files.as_postgres_user(|| {
            if !original.may_link || fs::hard_link(&from, &temporary).is_err() {
                io::copy(&mut open(&from)?, &mut File::create_new(&temporary)?)?;
                fs::set_permissions(&temporary, fs::metadata(&from)?.permissions())?;
            }
            File::open(&temporary)?.sync_all()?;
            fs::rename(&temporary, &to)
        });
        if stored.is_err() {
            files.remove(&temporary).ok();
        }
        stored.context(format_args!("could not write {}", to.display()))?;
        files.sync_dir(dir)
    }

    /// Returns the directory and the name of each saved file that is a link to one in pg_wal.
    fn shared_files(&self) -> Result<Vec<(PathBuf, String)>, Problem> {
        let mut shared = Vec::new();
        for dir in self.saves()?.into_iter().map(|save| PathBuf::from(save.path)) {
            for name in self.wal_files_in(&dir)? {
                let original = self.metadata(&self.wal().wal_dir().join(&name))?;
                let both = original.zip(self.metadata(&dir.join(&name))?);
                if both.is_some_and(|(one, other)| is_same_file(&one, &other)) {
                    shared.push((dir.clone(), name));
                }
            }
        }
        Ok(shared)
    }

    /// The record is removed last, so that an interrupted removal is repeated.
    fn remove_save(&self, save: &SavedWal) -> Result<(), Problem> {
        let dir = PathBuf::from(&save.path);
        let names = self.wal_files_in(&dir)?;
        remove_durably(self.files(), &Vec::from_iter(names.iter().map(|name| dir.join(name))))?;
        remove_durably(self.files(), &[dir])?;
        tracing::info!("removed the expired WAL in {}", save.path);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
