//! WAL that only this server could archive: handed over before anything removes it, or kept beside
//! the data.
//!
//! A primary keeps a finished segment until archive_command took it (`.ready`). Once it is a
//! standby, PostgreSQL leaves archiving to the new leader and removes the segment; the new leader
//! counts what it received as archived. So before a stopped primary becomes anything else, its
//! archive_command is run for all that waits, as PostgreSQL would; what it does not take is copied
//! to `<data_dir>.unarchived` and offered again later. An archive that was away for long leaves more
//! than a disk can hold twice: then nothing is copied, and a cluster that goes gives its files away.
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

/// Limit for one run of archive_command, within the whole time.
const ONE_MAX: Duration = Duration::from_secs(30);
/// Least limit for one run where the files can be kept: an archive that hangs does not hold up the node.
const ONE_MIN: Duration = Duration::from_secs(3);
/// Refusals in a row after which the archive counts as failed.
const REFUSALS_MAX: u32 = 2;
/// Limit for copying one file aside.
const COPY_MAX: Duration = Duration::from_secs(120);

/// Copies under another name first: a file with the right name is complete and on disk.
const KEEP: &str = r#"set -e
rm -f -- "$2"/*.part
cp -p -- "$1" "$2/$3.part"
sync -- "$2/$3.part" 2>/dev/null || sync
mv -- "$2/$3.part" "$2/$3""#;

/// Outcome of handing waiting files to the archive.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Handed {
    /// Names of files that the archive took, in the order of their runs.
    pub archived: Vec<String>,
    /// Names of files that the archive did not take, in the order of their turns.
    pub left: Vec<String>,
    /// Reason why the first of `left` was not taken; empty where none is left or time ran out.
    pub problem: String,
}

/// The files in pg_wal that are kept elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Originals {
    /// They are needed still: they are copied.
    Stay,
    /// The cluster is removed next: they are moved where that is possible, which takes no room.
    Go,
}

/// Sorts into PostgreSQL's order: histories first, then the oldest. No other name than those of
/// PostgreSQL's own files reaches a shell.
fn in_order(mut names: Vec<String>) -> Vec<String> {
    names.retain(|name| wal::is_file_name(name));
    names.sort_by_key(|name| (!name.ends_with(".history"), name.clone()));
    names
}

/// True when two files have the same content.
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
    /// Names of files that wait for archive_command. Blocks.
    pub fn waiting_for_archive(&self) -> Result<Vec<String>, Problem> {
        names_in(self.files(), &self.status_dir(), ".ready")
    }

    /// Directory of files that the archive did not take.
    pub fn unarchived_dir(&self) -> PathBuf {
        procfs::beside(&self.data_dir, ".unarchived")
    }

    /// Names of files kept in [`Server::unarchived_dir`]. Blocks.
    pub fn kept_for_archive(&self) -> Result<Vec<String>, Problem> {
        names_in(self.files(), &self.unarchived_dir(), "")
    }

    /// Directory of PostgreSQL's notes on what waits for the archive, and what it has.
    pub(crate) fn status_dir(&self) -> PathBuf {
        self.data_dir.join("pg_wal/archive_status")
    }

    /// Runs archive_command for the `waiting` files of a stopped server, and marks those that it
    /// took as archived. Stops after two refusals in a row, after one run that hangs, and after `at_most`.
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

    /// Notes that the archiver has nothing more to do with this file, if it waits. Blocks.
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

    /// Copies or moves files from pg_wal to [`Server::unarchived_dir`] and marks them as archived: from
    /// then on Surus offers them to the archive. Files that are gone from pg_wal are only marked.
    /// Before the first one is moved the data directory counts as one that is being emptied.
    ///
    /// # Errors
    /// No room for all of them, where nothing is changed, or no permission: the file that is named stays
    /// as it was.
    pub async fn keep_unarchived(
        &self,
        files: &[String],
        originals: Originals,
    ) -> Result<PathBuf, Problem> {
        let dir = self.unarchived_dir();
        let server = self.clone();
        // The mark of a move that was begun says what is to be kept: it stays, and so do the files.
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
                    "{name}, which is not in the archive, could not be kept in {}",
                    dir.display()
                ))?;
            }
            let (server, to) = (self.clone(), dir.clone());
            blocking(move || server.files().sync_dir(&to)).await??;
            self.mark_archived(name).await?;
        }
        Ok(dir)
    }

    /// Renames a file that was kept under this name before and is not the same: an earlier cluster in this place had
    /// its own, and no archive may have that. Blocks.
    fn spare_kept(&self, source: &Path, kept: &Path) -> Result<(), Problem> {
        let files = self.files();
        if !files.is_there(kept)? || self.are_equal(source, kept)? {
            return Ok(());
        }
        let mut number = 1;
        let spared = loop {
            // No name of PostgreSQL's: the archive is not offered it.
            let free = procfs::beside(kept, &format!(".{number}"));
            if !files.is_there(&free)? {
                break free;
            }
            number += 1;
        };
        files.at(kept, || fs::rename(kept, &spared)).context(kept.display())?;
        let spared = spared.display();
        tracing::warn!("{spared} is WAL of an earlier cluster: remove it if it is not needed");
        Ok(())
    }

    /// True when these files have the same content. Blocks.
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

    /// True when files of pg_wal can be renamed into the directory `dir`, which may be absent.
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
            "{} WAL files are not in the archive, and cannot be kept: mend archive_command",
            names.len()
        ))
    }

    /// Creates a directory beside the data, as PostgreSQL's account where that one may write.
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

    /// The directory of kept files, seen from the data directory as PostgreSQL's own files are: commands write that
    /// before the path. The whole path where a symbolic link stands between the two.
    fn way_to_kept(&self) -> PathBuf {
        let dir = self.unarchived_dir();
        let way = Path::new("..").join(dir.file_name().unwrap_or_default());
        let real = |path: &Path| self.files().at(path, || fs::canonicalize(path)).ok();
        let there = real(&dir);
        if there.is_some() && real(&self.data_dir.join(&way)) == there { way } else { dir }
    }

    /// Name of the note that a kept file waits, as PostgreSQL has it for its own: an archiver that works ahead
    /// (pgBackRest's archive-async) looks for it beside the file.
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

    /// Offers the kept files to the archive, oldest first; removes those that it took. A server that crashed may have
    /// archived one without noting it, which many a command refuses for ever: the next ones are offered all the same,
    /// until refusals have taken `refused_max`. Then `last` names the file at which that was so, and the next offer
    /// begins behind it. Without a command the running server takes them, which has to be a primary.
    pub async fn offer_kept(
        &self,
        archiving: &Archiving,
        refused_max: Duration,
        last: &mut String,
    ) -> Result<Handed, Problem> {
        let (server, mut handed) = (self.clone(), Handed::default());
        let look = move || {
            let kept = server.kept_for_archive()?;
            server.note_kept(&kept).ok(); // most archivers do without it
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
                    // A note without its file would have the archiver fail at it for ever.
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
                self.files().at(&dir, || fs::remove_dir(&dir)).ok(); // whatever else lies there stays
            }
        }
        Ok(handed)
    }
}

#[cfg(test)]
mod tests;
