//! Preserves unarchived WAL in `<data_dir>.unarchived`. A file is moved there if the server no longer
//! needs it, and is otherwise copied if the disk has space for all copies.
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::os::procfs::{self, blocking};
use crate::postgres::datadir::inspect::CLEARING;
use crate::postgres::datadir::remove::make_data_dir;
use crate::postgres::process::command::Program;
use crate::postgres::wal::prune::is_segment;
use crate::postgres::{Server, Wal};
use crate::progress::{INTERVAL, RunningStep};
use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::problem::{Problem, ResultExt, problem};

/// The permitted standstill while files are copied.
const COPY_STANDSTILL: Duration = Duration::from_secs(120);
/// Number of files that are preserved with one sync of their directory.
const BATCH_SIZE: usize = 16;
/// Extension of a copy that is not yet complete and durable.
const PARTIAL: &str = "part";

/// What happens to the files in pg_wal when they are preserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Originals {
    /// The files are still needed, so they are copied.
    Stay,
    /// The cluster is about to be removed, so the files are moved if possible, which needs no free
    /// space.
    Go,
}

/// Which files may be moved instead of copied when they are preserved.
#[derive(Clone, Debug)]
pub(crate) struct Preservation {
    pub(crate) originals: Originals,
    /// With [`Originals::Stay`], the oldest segment that must stay. `None` if all must.
    pub(crate) first_needed: Option<String>,
}

impl Preservation {
    pub(super) fn of(originals: Originals) -> Preservation {
        Preservation { originals, first_needed: None }
    }

    fn moves(&self, name: &str) -> bool {
        // The segment number follows the timeline ID.
        let is_before = |first: &String| is_segment(name) && name.get(8..) < first.get(8..);
        self.originals == Originals::Go || self.first_needed.as_ref().is_some_and(is_before)
    }
}

/// Returns true if two files have the same contents.
fn is_same(one: &Path, other: &Path) -> io::Result<bool> {
    let mut one = BufReader::new(File::open(one)?);
    let mut other = BufReader::new(File::open(other)?);
    loop {
        let (left, right) = (one.fill_buf()?, other.fill_buf()?);
        let common = left.len().min(right.len());
        if common == 0 {
            return Ok(left.len() == right.len());
        }
        if left[..common] != right[..common] {
            return Ok(false);
        }
        one.consume(common);
        other.consume(common);
    }
}

impl Server {
    /// Copies or moves files from pg_wal to [`Server::unarchived_dir`] and marks them as archived,
    /// after which Surus is responsible for archiving them. Files that are missing from pg_wal are
    /// skipped. Before the first file is moved, the data directory is marked as being removed.
    ///
    /// # Errors
    /// Returns an error without changing anything if there is not enough space for all files. On a
    /// permission error, the file named in the error is left unchanged.
    pub async fn preserve_unarchived(
        &self,
        files: &[String],
        originals: Originals,
    ) -> Result<PathBuf, Problem> {
        self.preserve_backlog(files, &Preservation::of(originals)).await
    }

    /// Like [`Server::preserve_unarchived`], but may also move the segments that are not needed.
    pub(crate) async fn preserve_backlog(
        &self,
        files: &[String],
        how: &Preservation,
    ) -> Result<PathBuf, Problem> {
        let (dir, how) = (self.wal().unarchived_dir(), self.plan_preservation(files, how).await?);
        self.create_sibling_dir(&dir).await?;
        let (server, originals) = (self.clone(), how.originals);
        let begin = move || {
            server.wal().remove_partial_copies()?;
            match originals {
                Originals::Go => server.data().mark_unfinished(CLEARING),
                Originals::Stay => Ok(()),
            }
        };
        self.held.changing(begin).await??;
        let step = RunningStep::begin(Step::Archiving);
        let preserving = async {
            for (number, batch) in files.chunks(BATCH_SIZE).enumerate() {
                step.observe(Measure::of_share((number * BATCH_SIZE) as u64, files.len() as u64));
                self.preserve_batch(batch, &how, &step).await?;
            }
            Ok(())
        };
        let preserved = tokio::select! {
            preserved = preserving => preserved,
            problem = step.until_stalled(INTERVAL, || COPY_STANDSTILL) => Err(problem),
        };
        preserved
            .context(format_args!("could not preserve unarchived WAL in {}", dir.display()))?;
        Ok(dir)
    }

    /// Returns the moves that are possible.
    ///
    /// # Errors
    /// Returns an error if there is no space for copies of the other files.
    pub(super) async fn plan_preservation(
        &self,
        names: &[String],
        wanted: &Preservation,
    ) -> Result<Preservation, Problem> {
        let (server, mut names, wanted) = (self.clone(), names.to_vec(), wanted.clone());
        blocking(move || {
            // The marker of an interrupted move records that the cluster must be preserved, so
            // leave both the marker and the files in place.
            let can_move = server.data().interrupted_move()?.is_none()
                && server.wal().shares_disk_with(&server.wal().unarchived_dir());
            let how = if can_move { wanted } else { Preservation::of(Originals::Stay) };
            names.retain(|name| !how.moves(name));
            if !names.is_empty() {
                server.check_space_for_wal(&names)?;
            }
            Ok(how)
        })
        .await?
    }

    /// The copies are written without the data lock, which a hung destination would never release.
    pub(super) async fn preserve_batch(
        &self,
        names: &[String],
        how: &Preservation,
        step: &RunningStep,
    ) -> Result<(), Problem> {
        let (server, all, how) = (self.clone(), names.to_vec(), how.clone());
        let to_copy = self.held.changing(move || server.wal().move_out(&all, &how)).await??;
        let (server, copies, step) = (self.clone(), to_copy.clone(), step.clone());
        let attempt = crate::os::rng::random_id();
        let copy = move || {
            copies.iter().zip(0..).try_for_each(|(name, number)| {
                step.observe(Measure::of_work(number));
                server.wal().copy_out(name, attempt).context(name)
            })
        };
        blocking(copy).await??;
        let (server, all) = (self.clone(), names.to_vec());
        self.held.changing(move || server.wal().finish_preserving(&all, &to_copy, attempt)).await?
    }

    fn check_space_for_wal(&self, names: &[String]) -> Result<(), Problem> {
        let bytes = |name: &String| {
            let path = self.data_dir.join("pg_wal").join(name);
            self.files().at(&path, || fs::metadata(&path)).map_or(0, |meta| meta.len())
        };
        let dir = self.wal().unarchived_dir();
        let parent = dir.parent().unwrap_or(Path::new("/"));
        let is_own = self.wal().shares_disk_with(&dir);
        self.data().check_free_space_in(parent, names.iter().map(bytes).sum(), is_own).context(
            format_args!(
                "could not preserve {} unarchived WAL files; fix archive_command",
                names.len()
            ),
        )
    }

    /// Creates a directory next to the data directory, as the PostgreSQL OS user if permitted.
    async fn create_sibling_dir(&self, dir: &Path) -> Result<(), Problem> {
        let metadata = self.files().at(dir, || fs::symlink_metadata(dir));
        if metadata.is_ok_and(|meta| meta.is_dir()) {
            return Ok(());
        }
        let parent = dir.parent().unwrap_or(Path::new("/"));
        if self.may_write(parent).await {
            let program = Program::new("/bin/mkdir", &self.state_dir, self.run_as.as_ref());
            program.args(["-m", "0700", "--"]).arg(dir).run().await?;
            let (server, parent) = (self.clone(), parent.to_owned());
            return blocking(move || server.files().sync_dir(&parent)).await?;
        }
        make_data_dir(dir, self.run_as.as_ref())
    }
}

impl Wal<'_> {
    /// Returns the directory of the files that could not be archived.
    pub fn unarchived_dir(&self) -> PathBuf {
        procfs::with_suffix(self.data_dir, ".unarchived")
    }

    /// Removes the incomplete copies of an earlier attempt. This call blocks.
    fn remove_partial_copies(&self) -> Result<(), Problem> {
        let mut paths = self.files().entries(&self.unarchived_dir())?;
        paths.retain(|path| path.extension().is_some_and(|it| it == PARTIAL));
        paths.iter().try_for_each(|path| self.files().remove(path))
    }

    /// Moves the movable files, and returns the names of the files to copy. This call blocks.
    fn move_out(&self, names: &[String], how: &Preservation) -> Result<Vec<String>, Problem> {
        let (files, mut to_copy) = (self.files(), Vec::new());
        for name in names {
            let (from, to) = (self.wal_dir().join(name), self.unarchived_dir().join(name));
            if files.exists(&from)? {
                self.rename_conflicting(&from, &to)?;
                match how.moves(name).then(|| files.at(&from, || fs::rename(&from, &to))) {
                    Some(Ok(())) => {}
                    // Two mounts of one file system also count as different devices.
                    Some(Err(error)) if error.kind() != io::ErrorKind::CrossesDevices => {
                        return Err(problem!("could not move {name}: {error}"));
                    }
                    Some(Err(_)) | None => to_copy.push(name.clone()),
                }
            }
        }
        Ok(to_copy)
    }

    /// Writes a durable copy under a temporary name. This call blocks.
    fn copy_out(&self, name: &str, attempt: u64) -> io::Result<()> {
        let (from, to) = (self.wal_dir().join(name), self.partial_path(name, attempt));
        self.files().as_postgres_user(|| {
            fs::copy(&from, &to)?;
            File::open(&to)?.sync_all()
        })
    }

    /// Gives the copies their names, and then withdraws all files from the archiver. This call blocks.
    fn finish_preserving(
        &self,
        names: &[String],
        copied: &[String],
        attempt: u64,
    ) -> Result<(), Problem> {
        let (files, dir) = (self.files(), self.unarchived_dir());
        for name in copied {
            let from = self.partial_path(name, attempt);
            files.at(&from, || fs::rename(&from, dir.join(name))).context(name)?;
        }
        files.sync_dir(&dir)?;
        names.iter().try_for_each(|name| match copied.contains(name) {
            true => self.rename_status_file(name),
            // PostgreSQL never removes a `.done` file whose segment is missing.
            false => files.remove(&self.status_dir().join(format!("{name}.ready"))),
        })?;
        files.sync_dir(&self.status_dir())?;
        files.sync_dir(&self.wal_dir())
    }

    /// Returns a path that is unique to the attempt, because a canceled copy may still be running.
    fn partial_path(&self, name: &str, attempt: u64) -> PathBuf {
        self.unarchived_dir().join(format!("{name}.{attempt}.{PARTIAL}"))
    }

    /// Renames a preserved file that has the same name but different contents. It belongs to an
    /// earlier cluster in this location, and may not be in any archive. This call blocks.
    fn rename_conflicting(&self, source: &Path, preserved: &Path) -> Result<(), Problem> {
        let files = self.files();
        if !files.exists(preserved)? || self.are_equal(source, preserved)? {
            return Ok(());
        }
        let mut number = 1;
        let renamed = loop {
            // This is not a valid WAL file name, so the file is never archived.
            let free = procfs::with_suffix(preserved, &format!(".{number}"));
            if !files.exists(&free)? {
                break free;
            }
            number += 1;
        };
        files.at(preserved, || fs::rename(preserved, &renamed)).context(preserved.display())?;
        let renamed = renamed.display();
        tracing::warn!("{renamed} is WAL from an earlier cluster; remove it if it is not needed");
        Ok(())
    }

    /// Returns true if the two files have the same contents. This call blocks.
    pub(crate) fn are_equal(&self, one: &Path, other: &Path) -> Result<bool, Problem> {
        self.files().as_postgres_user(|| is_same(one, other)).context(other.display())
    }

    /// Returns true if files in pg_wal can be renamed into `dir`, which need not exist.
    fn shares_disk_with(&self, dir: &Path) -> bool {
        let device = |path: &Path| self.files().at(path, || Ok(fs::metadata(path)?.dev())).ok();
        let wal = device(&self.data_dir.join("pg_wal"));
        let there = device(dir).or_else(|| device(dir.parent().unwrap_or(Path::new("/"))));
        wal.is_some() && wal == there
    }
}
