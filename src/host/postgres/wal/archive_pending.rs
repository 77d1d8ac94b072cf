//! Archives a former primary's pending WAL, before anything removes it.
//!
//! A primary keeps a completed segment until archive_command has succeeded for it (`.ready`). Once
//! the server is a standby, PostgreSQL leaves archiving to the new leader and removes the segment.
//! The new leader may not have that segment.
//!
//! Before a stopped primary changes its role, its archive_command is therefore run for all waiting
//! files, as PostgreSQL would do. Files that fail or would take too long are preserved in
//! `<data_dir>.unarchived`, and archived while the server runs.
mod preserve;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::os::fs::Files;
use crate::os::procfs::{self, blocking};
use crate::postgres::{Server, Wal};
use crate::progress::{INTERVAL, RunningStep};
pub use preserve::Originals;
pub(crate) use preserve::Preservation;
use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::postgres::wal;
use surus_pure::problem::{Problem, ResultExt, problem};

/// The permitted standstill of archive_command if the files cannot be preserved or already are.
const COMMAND_TIMEOUT_MAX: Duration = Duration::from_secs(30);
/// Minimum timeout for one run if the files can be preserved instead. A short timeout keeps a hung
/// archive from blocking the node.
const COMMAND_TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// The permitted standstill of the server's archiver.
pub(crate) const ARCHIVER_TIMEOUT: Duration = Duration::from_secs(600);
/// Number of consecutive failures after which the archive is treated as unavailable.
const FAILURES_MAX: u32 = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveOutcome {
    /// Names of the files that were archived, in processing order.
    pub archived: Vec<String>,
    /// Names of the files that were not archived, in processing order.
    pub left: Vec<String>,
    /// Error for the first file in `left`. Empty if no file is left or time ran out.
    pub problem: String,
}

/// Sorts names in PostgreSQL's archiving order: histories first, then the oldest. Names that are
/// not WAL file names are dropped, so that they never reach a shell.
fn in_order(mut names: Vec<String>) -> Vec<String> {
    names.retain(|name| wal::is_file_name(name));
    names.sort_by_key(|name| (!name.ends_with(".history"), name.clone()));
    names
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
    ///
    /// If the files can be preserved, gives up as soon as the rest would exceed `timeout`.
    /// Otherwise only a standstill ends it, unless `timeout` is shorter.
    pub(crate) async fn archive_waiting(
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

    /// Archives the segment in which a stopped server's WAL ends. As with PostgreSQL's archiver, the
    /// segment has a `.ready` file until `command` has succeeded.
    ///
    /// # Errors
    /// Returns an error if the command fails or stands still. The segment then keeps waiting.
    pub(crate) async fn archive_last_segment(
        &self,
        command: &str,
        name: &str,
    ) -> Result<(), Problem> {
        self.request_archiving(name).await?;
        let (step, path) = (RunningStep::begin(Step::Archiving), format!("pg_wal/{name}"));
        self.archive_patiently(command, (&path, name), &step).await?;
        self.mark_archived(name).await
    }

    /// Runs archive_command for as long as its processes work.
    async fn archive_patiently(
        &self,
        command: &str,
        (path, name): (&str, &str),
        step: &RunningStep,
    ) -> Result<(), Problem> {
        let _running = self.held.archiving.lock().await;
        tokio::select! {
            ran = self.archive_program(command, path, name)?.measured_by(step).run() => ran.map(drop),
            problem = step.until_stalled(INTERVAL, || COMMAND_TIMEOUT_MAX) => {
                Err(problem!("archive_command hangs for {name}: {problem}"))
            }
        }
    }

    pub(crate) async fn mark_archived(&self, name: &str) -> Result<(), Problem> {
        let (server, name) = (self.clone(), name.to_owned());
        self.held.changing(move || server.wal().mark_archived_blocking(&name)).await?
    }

    /// Archives the preserved files, oldest first, and removes each file that succeeds. Without an
    /// archive_command, the running server's archiver archives them.
    ///
    /// A crashed server may have archived a file without recording that, and many commands then
    /// reject the file forever. A failure therefore does not stop the later files until the next
    /// file fails too, or failures have taken `refused_max` in total. `last` is then set to the
    /// current file, and the next call resumes after it.
    pub async fn archive_preserved(
        &self,
        command: Option<&str>,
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
        let (mut preserved, mut refused, mut failures) = (preserved.into_iter(), Duration::ZERO, 0);
        for name in preserved.by_ref() {
            step.observe(Measure::of_share(outcome.archived.len() as u64, total as u64));
            let (path, started) = (relative.join(&name).display().to_string(), Instant::now());
            let archived = match command {
                Some(command) => self.archive_patiently(command, (&path, &name), &step).await,
                None => self.archive_preserved_by_server(&name, ARCHIVER_TIMEOUT).await,
            };
            match archived {
                Ok(()) => {
                    self.remove_preserved(&name).await?;
                    failures = 0;
                    outcome.archived.push(name);
                }
                Err(problem) => {
                    if outcome.left.is_empty() {
                        outcome.problem = problem.into();
                    }
                    outcome.left.push(name.clone());
                    refused += started.elapsed();
                    failures += 1;
                    if failures >= FAILURES_MAX || refused > refused_max {
                        *last = name;
                        break;
                    }
                }
            }
        }
        outcome.left.extend(preserved);
        if outcome.left.is_empty() {
            self.remove_unarchived_dir_if_empty().await?;
        }
        Ok(outcome)
    }

    pub(crate) async fn remove_unarchived_dir_if_empty(&self) -> Result<(), Problem> {
        let (server, dir) = (self.clone(), self.wal().unarchived_dir());
        blocking(move || {
            for dir in [dir.join("archive_status"), dir] {
                server.files().at(&dir, || fs::remove_dir(&dir)).ok();
            }
        })
        .await
    }

    pub(crate) async fn remove_preserved(&self, name: &str) -> Result<(), Problem> {
        // Remove the status file first, because the archiver would fail forever on a status file
        // without its WAL file.
        let paths =
            [self.wal().preserved_status_path(name), self.wal().unarchived_dir().join(name)];
        let server = self.clone();
        blocking(move || paths.iter().try_for_each(|path| server.files().remove_durably(path)))
            .await?
    }
}

impl Wal<'_> {
    /// Returns the names of the files that are waiting to be archived. This call blocks.
    pub fn waiting_for_archive(&self) -> Result<Vec<String>, Problem> {
        names_in(self.files(), &self.status_dir(), ".ready")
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
    pub(super) fn rename_status_file(&self, name: &str) -> Result<(), Problem> {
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
