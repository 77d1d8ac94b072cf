//! Archives or preserves the WAL that only this server can archive, before anything removes it.
//!
//! A primary keeps a completed segment until archive_command has succeeded for it (`.ready`). Once
//! the server is a standby, PostgreSQL leaves archiving to the new leader and removes the segment,
//! while the new leader treats the WAL that it received as already archived.
//!
//! Before a stopped primary changes its role, its archive_command is therefore run for all waiting
//! files, as PostgreSQL would do. Files that fail or would take too long are preserved in
//! `<data_dir>.unarchived`, and archived while the server runs. They are moved there if the server
//! no longer needs them, and otherwise copied if the disk has space for all copies.
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::archive_history::Archiving;
use super::prune::is_segment;
use crate::os::fs::Files;
use crate::os::procfs::{self, blocking};
use crate::postgres::datadir::inspect::CLEARING;
use crate::postgres::datadir::remove::make_data_dir;
use crate::postgres::process::command::Program;
use crate::postgres::{Server, Wal};
use crate::progress::{INTERVAL, RunningStep};
use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::postgres::wal;
use surus_pure::problem::{Problem, ResultExt, problem};

/// The permitted standstill of archive_command if the files cannot be preserved or already are.
const COMMAND_TIMEOUT_MAX: Duration = Duration::from_secs(30);
/// Minimum timeout for one run if the files can be preserved instead. A short timeout keeps a hung
/// archive from blocking the node.
const COMMAND_TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// Number of consecutive failures after which the archive is treated as unavailable.
const FAILURES_MAX: u32 = 2;
/// The permitted standstill while files are copied.
const COPY_STANDSTILL: Duration = Duration::from_secs(120);
/// Number of files that are preserved with one sync of their directory.
const BATCH_SIZE: usize = 16;
/// Extension of a copy that is not yet complete and durable.
const PARTIAL: &str = "part";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveOutcome {
    /// Names of the files that were archived, in processing order.
    pub archived: Vec<String>,
    /// Names of the files that were not archived, in processing order.
    pub left: Vec<String>,
    /// Error for the first file in `left`. Empty if no file is left or time ran out.
    pub problem: String,
}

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
    fn of(originals: Originals) -> Preservation {
        Preservation { originals, first_needed: None }
    }

    fn moves(&self, name: &str) -> bool {
        // The segment number follows the timeline ID.
        let is_before = |first: &String| is_segment(name) && name.get(8..) < first.get(8..);
        self.originals == Originals::Go || self.first_needed.as_ref().is_some_and(is_before)
    }
}

/// Sorts names in PostgreSQL's archiving order: histories first, then the oldest. Names that are
/// not WAL file names are dropped, so that they never reach a shell.
fn in_order(mut names: Vec<String>) -> Vec<String> {
    names.retain(|name| wal::is_file_name(name));
    names.sort_by_key(|name| (!name.ends_with(".history"), name.clone()));
    names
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

fn names_in(files: Files, dir: &Path, suffix: &str) -> Result<Vec<String>, Problem> {
    let paths = files.entries(dir)?;
    let names = paths.iter().filter_map(|path| path.file_name()?.to_str()?.strip_suffix(suffix));
    Ok(in_order(names.map(str::to_owned).collect()))
}

impl Server {
    /// Returns the names of the files preserved in [`Server::unarchived_dir`]. This call blocks.
    pub fn preserved_files(&self) -> Result<Vec<String>, Problem> {
        names_in(self.files(), &self.wal().unarchived_dir(), "")
    }

    /// Runs archive_command for the `waiting` files of a stopped server, and marks each success as
    /// archived. Gives up after two consecutive failures, one timed-out run, or `timeout`.
    pub async fn archive_waiting(
        &self,
        command: &str,
        waiting: Vec<String>,
        timeout: Duration,
    ) -> Result<ArchiveOutcome, Problem> {
        self.archive_backlog(command, waiting, timeout, &Preservation::of(Originals::Stay)).await
    }

    /// Like [`Server::archive_waiting`]. If the files can be preserved, gives up as soon as the rest
    /// would exceed `timeout`. Otherwise only a standstill ends it, unless `timeout` is shorter.
    pub(crate) async fn archive_backlog(
        &self,
        command: &str,
        waiting: Vec<String>,
        timeout: Duration,
        how: &Preservation,
    ) -> Result<ArchiveOutcome, Problem> {
        let (step, started) = (RunningStep::begin(Step::Archiving), Instant::now());
        let can_preserve = self.plan_preservation(&waiting, how).await.is_ok();
        let is_patient = !can_preserve && timeout >= COMMAND_TIMEOUT_MAX;
        let command_timeout =
            if can_preserve { COMMAND_TIMEOUT_MIN.max(timeout / 6) } else { COMMAND_TIMEOUT_MAX };
        let (mut outcome, mut refused, total) = (ArchiveOutcome::default(), 0, waiting.len());
        for (tried, name) in waiting.iter().enumerate() {
            let (elapsed, path) = (started.elapsed(), format!("pg_wal/{name}"));
            let left = if is_patient { Duration::MAX } else { timeout.saturating_sub(elapsed) };
            let expected = elapsed.mul_f64(total as f64 / tried.max(1) as f64);
            let is_slow = tried > 0 && elapsed > COMMAND_TIMEOUT_MIN && expected > timeout;
            if refused >= FAILURES_MAX || left.is_zero() || can_preserve && is_slow {
                outcome.left.extend_from_slice(&waiting[tried..]);
                break;
            }
            step.observe(Measure::of_share(outcome.archived.len() as u64, total as u64));
            let (limit, attempt_started) = (command_timeout.min(left), Instant::now());
            let archived = match is_patient {
                true => self.archive_patiently(command, (&path, name), &step).await,
                false => self.archive_from(command, &path, name, limit).await,
            };
            match archived {
                Ok(()) => {
                    self.mark_archived(name).await?;
                    outcome.archived.push(name.clone());
                    refused = 0;
                }
                Err(problem) => {
                    if outcome.left.is_empty() {
                        outcome.problem = problem.into();
                    }
                    outcome.left.push(name.clone());
                    refused += if attempt_started.elapsed() < limit { 1 } else { FAILURES_MAX };
                }
            }
        }
        Ok(outcome)
    }

    /// Runs archive_command for as long as its processes work.
    async fn archive_patiently(
        &self,
        command: &str,
        (path, name): (&str, &str),
        step: &RunningStep,
    ) -> Result<(), Problem> {
        tokio::select! {
            ran = self.archive_program(command, path, name)?.measured_by(step).run() => ran.map(drop),
            problem = step.until_stalled(INTERVAL, || COMMAND_TIMEOUT_MAX) => {
                Err(problem!("archive_command hangs for {name}: {problem}"))
            }
        }
    }

    async fn mark_archived(&self, name: &str) -> Result<(), Problem> {
        let (server, name) = (self.clone(), name.to_owned());
        self.held.changing(move || server.wal().mark_archived_blocking(&name)).await?
    }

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
    async fn plan_preservation(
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
    async fn preserve_batch(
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

    /// Archives the preserved files, oldest first, and removes each file that succeeds. Without an
    /// archive_command, the running server archives them and must be a primary.
    ///
    /// A crashed server may have archived a file without recording that, and many commands then
    /// reject the file forever. A failure therefore does not stop the later files until failures
    /// have taken `refused_max` in total. `last` is then set to the current file, and the next call
    /// resumes after it.
    pub async fn archive_preserved(
        &self,
        archiving: &Archiving,
        refused_max: Duration,
        last: &mut String,
    ) -> Result<ArchiveOutcome, Problem> {
        let (server, mut outcome) = (self.clone(), ArchiveOutcome::default());
        let list = move || {
            let preserved = server.preserved_files()?;
            server.wal().write_status_files(&preserved).ok(); // most archivers do not need these files
            Ok::<_, Problem>((preserved, server.wal().preserved_dir_path()))
        };
        let (mut preserved, relative) = blocking(list).await??;
        let resume_after = std::mem::take(last);
        let first = preserved.iter().position(|name| *name == resume_after).map_or(0, |at| at + 1);
        preserved.rotate_left(first);
        let (step, total) = (RunningStep::begin_in_background(Step::Archiving), preserved.len());
        let (mut preserved, mut refused) = (preserved.into_iter(), Duration::ZERO);
        for name in preserved.by_ref() {
            step.observe(Measure::of_share(outcome.archived.len() as u64, total as u64));
            let (path, started) = (relative.join(&name).display().to_string(), Instant::now());
            let archived = match archiving {
                Archiving::Command(command) => {
                    self.archive_patiently(command, (&path, &name), &step).await
                }
                _ => self.archive_preserved_by_server(&name, COMMAND_TIMEOUT_MAX).await,
            };
            match archived {
                Ok(()) => {
                    let server = self.clone();
                    // Remove the status file first, because the archiver would fail forever on a
                    // status file without its WAL file.
                    let paths = [
                        self.wal().preserved_status_path(&name),
                        self.wal().unarchived_dir().join(&name),
                    ];
                    let remove = move || {
                        paths.iter().try_for_each(|path| server.files().remove_durably(path))
                    };
                    blocking(remove).await??;
                    outcome.archived.push(name);
                }
                Err(problem) => {
                    if outcome.left.is_empty() {
                        outcome.problem = problem.into();
                    }
                    outcome.left.push(name.clone());
                    refused += started.elapsed();
                    if refused > refused_max {
                        *last = name;
                        break;
                    }
                }
            }
        }
        outcome.left.extend(preserved);
        if outcome.left.is_empty() {
            let dir = self.wal().unarchived_dir();
            for dir in [dir.join("archive_status"), dir] {
                // a directory with other files is kept
                self.files().at(&dir, || fs::remove_dir(&dir)).ok();
            }
        }
        Ok(outcome)
    }
}

impl Wal<'_> {
    /// Returns the names of the files that are waiting to be archived. This call blocks.
    pub(crate) fn waiting_for_archive(&self) -> Result<Vec<String>, Problem> {
        names_in(self.files(), &self.status_dir(), ".ready")
    }

    /// Returns the directory of the files that could not be archived.
    pub(crate) fn unarchived_dir(&self) -> PathBuf {
        procfs::with_suffix(self.data_dir, ".unarchived")
    }

    /// Returns the directory of PostgreSQL's archive status files.
    pub(crate) fn status_dir(&self) -> PathBuf {
        self.data_dir.join("pg_wal/archive_status")
    }

    /// Marks a waiting file as archived, so that the archiver ignores it. This call blocks.
    pub(crate) fn mark_archived_blocking(&self, name: &str) -> Result<(), Problem> {
        self.rename_status_file(name)?;
        self.files().sync_dir(&self.status_dir())
    }

    /// Like [`Wal::mark_archived_blocking`], but does not sync the directory.
    fn rename_status_file(&self, name: &str) -> Result<(), Problem> {
        let status = self.status_dir().join(name);
        let named = |end: &str| procfs::with_suffix(&status, end);
        let (ready, done) = (named(".ready"), named(".done"));
        match self.files().at(&ready, || fs::rename(&ready, &done)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(problem!("could not rename {}: {error}", ready.display()))
            }
            _ => Ok(()),
        }
    }

    /// Removes the incomplete copies of an earlier attempt. This call blocks.
    fn remove_partial_copies(&self) -> Result<(), Problem> {
        let mut paths = self.files().entries(&self.unarchived_dir())?;
        paths.retain(|path| path.extension().is_some_and(|it| it == PARTIAL));
        paths.iter().try_for_each(|path| self.files().remove(path))
    }

    /// Moves the files that may be moved, and returns those that must be copied. This call blocks.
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

    /// Returns the directory of the preserved files relative to the data directory, like the paths
    /// that PostgreSQL passes, because some commands prepend the data directory. Returns the
    /// absolute path if a symlink makes the relative path wrong.
    fn preserved_dir_path(&self) -> PathBuf {
        let dir = self.unarchived_dir();
        let relative = Path::new("..").join(dir.file_name().unwrap_or_default());
        let real = |path: &Path| self.files().at(path, || fs::canonicalize(path)).ok();
        let there = real(&dir);
        if there.is_some() && real(&self.data_dir.join(&relative)) == there {
            relative
        } else {
            dir
        }
    }

    /// Returns the path of the `.ready` file for a preserved file. An asynchronous archiver
    /// (pgBackRest's archive-async) expects it in `archive_status` next to the file, as in pg_wal.
    fn preserved_status_path(&self, name: &str) -> PathBuf {
        self.unarchived_dir().join(format!("archive_status/{name}.ready"))
    }

    fn write_status_files(&self, names: &[String]) -> Result<(), Problem> {
        for ready in names.iter().map(|name| self.preserved_status_path(name)) {
            if !self.files().exists(&ready)? {
                let dir = ready.parent().unwrap_or(Path::new("/"));
                self.files().make_dir(dir).context(dir.display())?;
                self.files().write(&ready, "")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
