//! Archives or preserves the WAL that only this server can archive, before anything removes it.
//!
//! A primary keeps a completed segment until archive_command has succeeded for it (`.ready`). Once
//! the server is a standby, PostgreSQL leaves archiving to the new leader and removes the segment,
//! while the new leader treats the WAL that it received as already archived.
//!
//! Before a stopped primary changes its role, its archive_command is therefore run for all waiting
//! files, as PostgreSQL would do. Files that fail are copied to `<data_dir>.unarchived` and retried
//! later. After a long archive outage, the disk may not have space for a second copy. In that case
//! nothing is copied, and a cluster that is about to be removed has its files moved instead.
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::archive_history::Archiving;
use crate::os::fs::Files;
use crate::os::procfs::{self, blocking};
use crate::postgres::datadir::inspect::CLEARING;
use crate::postgres::datadir::remove::make_data_dir;
use crate::postgres::process::command::Program;
use crate::postgres::{Server, Wal};
use surus_pure::postgres::wal;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Timeout for one run of archive_command, within the overall timeout.
const COMMAND_TIMEOUT_MAX: Duration = Duration::from_secs(30);
/// Minimum timeout for one run if the files can be preserved instead. A short timeout keeps a hung
/// archive from blocking the node.
const COMMAND_TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// Number of consecutive failures after which the archive is treated as unavailable.
const FAILURES_MAX: u32 = 2;
/// Timeout for preserving one file.
const COPY_TIMEOUT: Duration = Duration::from_secs(120);

/// Script that copies through a temporary name, so that the final file is complete and durable.
const COPY_SCRIPT: &str = r#"set -e
rm -f -- "$2"/*.part
cp -p -- "$1" "$2/$3.part"
sync -- "$2/$3.part" 2>/dev/null || sync
mv -- "$2/$3.part" "$2/$3""#;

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
        let started = Instant::now();
        let (server, names) = (self.clone(), waiting.clone());
        let can_preserve = blocking(move || server.check_space_for_wal(&names)).await?.is_ok();
        let command_timeout =
            if can_preserve { COMMAND_TIMEOUT_MIN.max(timeout / 6) } else { COMMAND_TIMEOUT_MAX };
        let (mut outcome, mut refused) = (ArchiveOutcome::default(), 0);
        for name in waiting {
            let left = timeout.saturating_sub(started.elapsed());
            if refused >= FAILURES_MAX || left.is_zero() {
                outcome.left.push(name);
                continue;
            }
            let (limit, attempt_started) = (command_timeout.min(left), Instant::now());
            match self.archive(command, &name, limit).await {
                Ok(()) => {
                    self.mark_archived(&name).await?;
                    outcome.archived.push(name);
                    refused = 0;
                }
                Err(problem) => {
                    if outcome.left.is_empty() {
                        outcome.problem = problem.into();
                    }
                    outcome.left.push(name);
                    refused += if attempt_started.elapsed() < limit { 1 } else { FAILURES_MAX };
                }
            }
        }
        Ok(outcome)
    }

    async fn mark_archived(&self, name: &str) -> Result<(), Problem> {
        let (server, name) = (self.clone(), name.to_owned());
        self.held.changing(move || server.wal().mark_archived_blocking(&name)).await?
    }

    /// Copies or moves files from pg_wal to [`Server::unarchived_dir`] and marks them as archived,
    /// after which Surus is responsible for archiving them. Files that are missing from pg_wal are
    /// only marked. Before the first file is moved, the data directory is marked as being removed.
    ///
    /// # Errors
    /// Returns an error without changing anything if there is not enough space for all files. On a
    /// permission error, the file named in the error is left unchanged.
    pub async fn preserve_unarchived(
        &self,
        files: &[String],
        originals: Originals,
    ) -> Result<PathBuf, Problem> {
        let dir = self.wal().unarchived_dir();
        let server = self.clone();
        // The marker of an interrupted move records that the cluster must be preserved, so leave
        // both the marker and the files in place.
        let is_moving = blocking(move || server.data().interrupted_move()).await??.is_some();
        let moves = originals == Originals::Go && !is_moving && self.wal().shares_disk_with(&dir);
        if !moves {
            let (server, files) = (self.clone(), files.to_vec());
            blocking(move || server.check_space_for_wal(&files)).await??;
        }
        self.create_sibling_dir(&dir).await?;
        if moves {
            let server = self.clone();
            self.held.changing(move || server.data().mark_unfinished(CLEARING)).await??;
        }
        for name in files {
            let source = self.data_dir.join("pg_wal").join(name);
            if self.files().exists(&source)? {
                let (server, from, to) = (self.clone(), source.clone(), dir.join(name));
                self.held.changing(move || server.wal().rename_conflicting(&from, &to)).await??;
                let preserved = match moves {
                    true => self.move_wal(&source, dir.join(name)).await,
                    false => self.copy_wal(&source, &dir, name).await,
                };
                preserved.context(format_args!(
                    "could not preserve the unarchived file {name} in {}",
                    dir.display()
                ))?;
            }
            let (server, to) = (self.clone(), dir.clone());
            blocking(move || server.files().sync_dir(&to)).await??;
            self.mark_archived(name).await?;
        }
        Ok(dir)
    }

    async fn move_wal(&self, source: &Path, to: PathBuf) -> Result<(), Problem> {
        let (server, source) = (self.clone(), source.to_owned());
        let rename = move || server.files().at(&source, || fs::rename(&source, &to));
        Ok(self.held.changing(rename).await?.map_err(|error| error.to_string())?)
    }

    async fn copy_wal(&self, source: &Path, dir: &Path, name: &str) -> Result<(), Problem> {
        let program = Program::new("/bin/sh", &self.state_dir, self.run_as.as_ref());
        let (source, dir) = (source.display().to_string(), dir.display().to_string());
        let args = ["-c", COPY_SCRIPT, "keep", &source, &dir, name];
        program.args(args).timeout(COPY_TIMEOUT).run().await.map(drop)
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
            return program.args(["-m", "0700", "--"]).arg(dir).run().await.map(|_| ());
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
        let (mut preserved, mut refused) = (preserved.into_iter(), Duration::ZERO);
        for name in preserved.by_ref() {
            let (path, started) = (relative.join(&name).display().to_string(), Instant::now());
            let archived = match archiving {
                Archiving::Command(command) => {
                    self.archive_from(command, &path, &name, COMMAND_TIMEOUT_MAX).await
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
                    let remove =
                        move || paths.iter().try_for_each(|path| server.files().remove(path));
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
