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

use crate::os::fs::Files;
use crate::os::procfs::{self, blocking};
use crate::postgres::Server;
use crate::postgres::datadir::inspect::CLEARING;
use crate::postgres::datadir::remove::make_data_dir;
use crate::postgres::process::command::Program;
use crate::postgres::recovery::timelines::Archiving;
use surus_pure::postgres::wal;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Timeout for one run of archive_command, within the overall timeout.
const ONE_MAX: Duration = Duration::from_secs(30);
/// Minimum timeout for one run if the files can be preserved instead. A short timeout keeps a hung
/// archive from blocking the node.
const ONE_MIN: Duration = Duration::from_secs(3);
/// Number of consecutive failures after which the archive is treated as unavailable.
const REFUSALS_MAX: u32 = 2;
/// Timeout for preserving one file.
const COPY_MAX: Duration = Duration::from_secs(120);

/// Script that copies to a temporary name first, so that a file with the final name is always
/// complete and durable.
const KEEP: &str = r#"set -e
rm -f -- "$2"/*.part
cp -p -- "$1" "$2/$3.part"
sync -- "$2/$3.part" 2>/dev/null || sync
mv -- "$2/$3.part" "$2/$3""#;

/// The result of archiving the waiting files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Handed {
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
    /// Returns the names of the files that are waiting to be archived. This call blocks.
    pub fn waiting_for_archive(&self) -> Result<Vec<String>, Problem> {
        names_in(self.files(), &self.status_dir(), ".ready")
    }

    /// Returns the directory of the files that could not be archived.
    pub fn unarchived_dir(&self) -> PathBuf {
        procfs::beside(&self.data_dir, ".unarchived")
    }

    /// Returns the names of the files preserved in [`Server::unarchived_dir`]. This call blocks.
    pub fn kept_for_archive(&self) -> Result<Vec<String>, Problem> {
        names_in(self.files(), &self.unarchived_dir(), "")
    }

    /// Returns the directory of PostgreSQL's archive status files.
    pub(crate) fn status_dir(&self) -> PathBuf {
        self.data_dir.join("pg_wal/archive_status")
    }

    /// Runs archive_command for the `waiting` files of a stopped server, and marks each success as
    /// archived. Gives up after two consecutive failures, after one run that times out, or after
    /// `timeout`.
    pub async fn hand_to_archive(
        &self,
        command: &str,
        waiting: Vec<String>,
        at_most: Duration,
    ) -> Result<Handed, Problem> {
        let begun = Instant::now();
        let (server, names) = (self.clone(), waiting.clone());
        let can_be_kept = blocking(move || server.has_room_for_wal(&names)).await?.is_ok();
        let one_max = if can_be_kept { ONE_MIN.max(at_most / 6) } else { ONE_MAX };
        let (mut handed, mut refused) = (Handed::default(), 0);
        for name in waiting {
            let left = at_most.saturating_sub(begun.elapsed());
            if refused >= REFUSALS_MAX || left.is_zero() {
                handed.left.push(name);
                continue;
            }
            let (limit, asked) = (one_max.min(left), Instant::now());
            match self.archive(command, &name, limit).await {
                Ok(()) => {
                    self.mark_archived(&name).await?;
                    handed.archived.push(name);
                    refused = 0;
                }
                Err(problem) => {
                    if handed.left.is_empty() {
                        handed.problem = problem.into();
                    }
                    handed.left.push(name);
                    refused += if asked.elapsed() < limit { 1 } else { REFUSALS_MAX };
                }
            }
        }
        Ok(handed)
    }

    async fn mark_archived(&self, name: &str) -> Result<(), Problem> {
        let (server, name) = (self.clone(), name.to_owned());
        self.held.changing(move || server.note_archived(&name)).await?
    }

    /// Marks a waiting file as archived, so that the archiver ignores it. This call blocks.
    pub(crate) fn note_archived(&self, name: &str) -> Result<(), Problem> {
        let status = self.status_dir().join(name);
        let named = |end: &str| procfs::beside(&status, end);
        let (ready, done) = (named(".ready"), named(".done"));
        match self.files().at(&ready, || fs::rename(&ready, &done)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(problem!("could not rename {}: {error}", ready.display()))
            }
            _ => Ok(()),
        }
    }

    /// Copies or moves files from pg_wal to [`Server::unarchived_dir`] and marks them as archived,
    /// after which Surus is responsible for archiving them. Files that are missing from pg_wal are
    /// only marked. Before the first file is moved, the data directory is marked as being removed.
    ///
    /// # Errors
    /// Returns an error without changing anything if there is not enough space for all files. On a
    /// permission error, the file named in the error is left unchanged.
    pub async fn keep_unarchived(
        &self,
        files: &[String],
        originals: Originals,
    ) -> Result<PathBuf, Problem> {
        let dir = self.unarchived_dir();
        let server = self.clone();
        // The marker of an interrupted move records that the cluster must be preserved, so leave
        // both the marker and the files in place.
        let is_moving = blocking(move || server.begun_move()).await??.is_some();
        let moves = originals == Originals::Go && !is_moving && self.shares_disk_with(&dir);
        if !moves {
            let (server, files) = (self.clone(), files.to_vec());
            blocking(move || server.has_room_for_wal(&files)).await??;
        }
        self.make_beside(&dir).await?;
        if moves {
            let server = self.clone();
            self.held.changing(move || server.mark_unfinished(CLEARING)).await??;
        }
        for name in files {
            let source = self.data_dir.join("pg_wal").join(name);
            if self.files().is_there(&source)? {
                let (server, from, to) = (self.clone(), source.clone(), dir.join(name));
                self.held.changing(move || server.spare_kept(&from, &to)).await??;
                let kept = match moves {
                    true => self.move_wal(&source, dir.join(name)).await,
                    false => self.copy_wal(&source, &dir, name).await,
                };
                kept.context(format_args!(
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

    /// Renames a previously preserved file that has the same name but different contents. It
    /// belongs to an earlier cluster in this location, and may not be in any archive. This call
    /// blocks.
    fn spare_kept(&self, source: &Path, kept: &Path) -> Result<(), Problem> {
        let files = self.files();
        if !files.is_there(kept)? || self.are_equal(source, kept)? {
            return Ok(());
        }
        let mut number = 1;
        let spared = loop {
            // This is not a valid WAL file name, so the file is never archived.
            let free = procfs::beside(kept, &format!(".{number}"));
            if !files.is_there(&free)? {
                break free;
            }
            number += 1;
        };
        files.at(kept, || fs::rename(kept, &spared)).context(kept.display())?;
        let spared = spared.display();
        tracing::warn!("{spared} is WAL from an earlier cluster; remove it if it is not needed");
        Ok(())
    }

    /// Returns true if the two files have the same contents. This call blocks.
    pub(crate) fn are_equal(&self, one: &Path, other: &Path) -> Result<bool, Problem> {
        self.files().by_account(|| is_same(one, other)).context(other.display())
    }

    async fn move_wal(&self, source: &Path, to: PathBuf) -> Result<(), Problem> {
        let (server, source) = (self.clone(), source.to_owned());
        let rename = move || server.files().at(&source, || fs::rename(&source, &to));
        Ok(self.held.changing(rename).await?.map_err(|error| error.to_string())?)
    }

    async fn copy_wal(&self, source: &Path, dir: &Path, name: &str) -> Result<(), Problem> {
        let program = Program::new("/bin/sh", &self.state_dir, self.run_as.as_ref());
        let (source, dir) = (source.display().to_string(), dir.display().to_string());
        let words = ["-c", KEEP, "keep", &source, &dir, name];
        program.args(words).timeout(COPY_MAX).run().await.map(drop)
    }

    /// Returns true if files in pg_wal can be renamed into `dir`, which need not exist.
    fn shares_disk_with(&self, dir: &Path) -> bool {
        let device = |path: &Path| self.files().at(path, || Ok(fs::metadata(path)?.dev())).ok();
        let wal = device(&self.data_dir.join("pg_wal"));
        let there = device(dir).or_else(|| device(dir.parent().unwrap_or(Path::new("/"))));
        wal.is_some() && wal == there
    }

    fn has_room_for_wal(&self, names: &[String]) -> Result<(), Problem> {
        let bytes = |name: &String| {
            let path = self.data_dir.join("pg_wal").join(name);
            self.files().at(&path, || fs::metadata(&path)).map_or(0, |meta| meta.len())
        };
        let dir = self.unarchived_dir();
        let beside = dir.parent().unwrap_or(Path::new("/"));
        let is_own = self.shares_disk_with(&dir);
        self.has_room_beside(beside, names.iter().map(bytes).sum(), is_own).context(format_args!(
            "could not preserve {} unarchived WAL files; fix archive_command",
            names.len()
        ))
    }

    /// Creates a directory next to the data directory, as the PostgreSQL OS user if that user has
    /// write access.
    async fn make_beside(&self, dir: &Path) -> Result<(), Problem> {
        let seen = self.files().at(dir, || fs::symlink_metadata(dir));
        if seen.is_ok_and(|meta| meta.is_dir()) {
            return Ok(());
        }
        let parent = dir.parent().unwrap_or(Path::new("/"));
        if self.may_write(parent).await {
            let program = Program::new("/bin/mkdir", &self.state_dir, self.run_as.as_ref());
            return program.args(["-m", "0700", "--"]).arg(dir).run().await.map(|_| ());
        }
        make_data_dir(dir, self.run_as.as_ref())
    }

    /// Returns the directory of the preserved files relative to the data directory, like the paths
    /// that PostgreSQL passes, because some commands prepend the data directory. Returns the
    /// absolute path if a symlink makes the relative path wrong.
    fn way_to_kept(&self) -> PathBuf {
        let dir = self.unarchived_dir();
        let way = Path::new("..").join(dir.file_name().unwrap_or_default());
        let real = |path: &Path| self.files().at(path, || fs::canonicalize(path)).ok();
        let there = real(&dir);
        if there.is_some() && real(&self.data_dir.join(&way)) == there { way } else { dir }
    }

    /// Returns the path of the `.ready` file for a preserved file. An asynchronous archiver
    /// (pgBackRest's archive-async) expects it in `archive_status` next to the file, as in pg_wal.
    fn kept_status(&self, name: &str) -> PathBuf {
        self.unarchived_dir().join(format!("archive_status/{name}.ready"))
    }

    fn note_kept(&self, names: &[String]) -> Result<(), Problem> {
        for ready in names.iter().map(|name| self.kept_status(name)) {
            if !self.files().is_there(&ready)? {
                let dir = ready.parent().unwrap_or(Path::new("/"));
                self.files().make_dir(dir).context(dir.display())?;
                self.files().write(&ready, "")?;
            }
        }
        Ok(())
    }

    /// Archives the preserved files, oldest first, and removes each file that succeeds. Without an
    /// archive_command, the running server archives them and must be a primary.
    ///
    /// A crashed server may have archived a file without recording that, and many commands then
    /// reject the file forever. A failure therefore does not stop the later files until failures
    /// have taken `refused_max` in total. `last` is then set to the current file, and the next call
    /// resumes after it.
    pub async fn offer_kept(
        &self,
        archiving: &Archiving,
        refused_max: Duration,
        last: &mut String,
    ) -> Result<Handed, Problem> {
        let (server, mut handed) = (self.clone(), Handed::default());
        let look = move || {
            let kept = server.kept_for_archive()?;
            server.note_kept(&kept).ok(); // most archivers do not need these files
            Ok::<_, Problem>((kept, server.way_to_kept()))
        };
        let (mut kept, way) = blocking(look).await??;
        let behind = std::mem::take(last);
        let first = kept.iter().position(|name| *name == behind).map_or(0, |at| at + 1);
        kept.rotate_left(first);
        let (mut kept, mut refused) = (kept.into_iter(), Duration::ZERO);
        for name in kept.by_ref() {
            let (path, begun) = (way.join(&name).display().to_string(), Instant::now());
            let taken = match archiving {
                Archiving::Command(command) => {
                    self.archive_from(command, &path, &name, ONE_MAX).await
                }
                _ => self.archive_kept_by_server(&name, ONE_MAX).await,
            };
            match taken {
                Ok(()) => {
                    let server = self.clone();
                    // Remove the status file first, because the archiver would fail forever on a
                    // status file without its WAL file.
                    let gone = [self.kept_status(&name), self.unarchived_dir().join(&name)];
                    let remove =
                        move || gone.iter().try_for_each(|path| server.files().remove(path));
                    blocking(remove).await??;
                    handed.archived.push(name);
                }
                Err(problem) => {
                    if handed.left.is_empty() {
                        handed.problem = problem.into();
                    }
                    handed.left.push(name.clone());
                    refused += begun.elapsed();
                    if refused > refused_max {
                        *last = name;
                        break;
                    }
                }
            }
        }
        handed.left.extend(kept);
        if handed.left.is_empty() {
            let dir = self.unarchived_dir();
            for dir in [dir.join("archive_status"), dir] {
                // a directory with other files is kept
                self.files().at(&dir, || fs::remove_dir(&dir)).ok();
            }
        }
        Ok(handed)
    }
}

#[cfg(test)]
mod tests;
