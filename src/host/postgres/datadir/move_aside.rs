//! Moves a cluster aside, together with its WAL directory and tablespaces.
//!
//! The move and its destination are recorded before it starts. A partly moved cluster is therefore
//! never started or moved to a different destination, and the next attempt completes the move.
//! Directories that were moved aside earlier are never overwritten.
mod back;

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::external_dirs::{ExternalDir, external_dirs};
use crate::os::fs::{Files, sync_name};
use crate::os::procfs::with_suffix;
use crate::postgres::{DataDir, Server};
use surus_pure::problem::{Problem, ResultExt, problem};

/// Marker file prefix for a move in progress, followed by the [`Move`].
const MOVING: &str = "move-aside ";
/// Subdirectory that receives the moved entries if no sibling directory can be created. The name
/// starts with a dot so that the parent directory is still treated as empty.
const INSIDE: &str = ".surus-aside";
/// Name prefix of the entries in that subdirectory. pg_basebackup and pg_rewind skip such names, so
/// the entries are never copied to a replica.
const EXCLUDED_PREFIX: &str = "pgsql_tmp.data";

/// A move in progress.
#[derive(Debug, PartialEq)]
pub(crate) struct Move {
    /// Suffix of the new names, such as `failed` or `failed.2`. It was unused before the move.
    tail: String,
    /// The data directory with symlinks resolved.
    real: PathBuf,
}

impl Move {
    fn text(&self) -> String {
        format!("{MOVING}{} {}", self.tail, self.real.display())
    }

    fn parse(mark: &str) -> Option<Move> {
        let (tail, real) = mark.strip_prefix(MOVING)?.split_once(' ')?;
        (!tail.contains('/') && real.starts_with('/'))
            .then(|| Move { tail: tail.to_owned(), real: real.into() })
    }
}

impl Server {
    /// Moves the cluster, including its WAL directory and tablespaces, to `<data_dir>.<suffix>` or
    /// a numbered variant, and returns the new location. Afterwards the data directory exists and
    /// is empty.
    pub async fn move_aside(&self, suffix: &str) -> Result<PathBuf, Problem> {
        self.save_local_files().await;
        let catalog = self.catalog_version().await;
        let (server, suffix) = (self.clone(), suffix.to_owned());
        self.held
            .changing(move || server.data().move_aside_blocking(&suffix, catalog.as_deref()))
            .await?
    }

    /// Returns the number of moved-aside directories with this suffix, or 0 if listing them fails.
    pub fn moved_aside_count(&self, suffix: &str) -> usize {
        let is_of = |end: &str| {
            let number = end.strip_prefix('.').and_then(|end| end.strip_prefix(suffix));
            number.is_some_and(|number| number.is_empty() || number.starts_with('.'))
        };
        self.data().moved_aside(is_of).len()
    }
}

impl DataDir<'_> {
    /// Fails if moved-aside data is stored inside one of the cluster's directories. Call it before
    /// an operation that removes unknown files from them. This call blocks.
    pub(crate) fn check_no_moved_aside_inside(&self) -> Result<(), Problem> {
        let files = self.files();
        let spaces = files.entries(&self.data_dir.join("pg_tblspc"))?;
        let own = [self.data_dir.to_owned(), self.data_dir.join("pg_wal")];
        for dir in own.into_iter().chain(spaces) {
            if let Some(kept) = files.entries(&dir.join(INSIDE))?.first() {
                return Err(problem!(
                    "{} was moved aside, and pg_rewind or an in-place restore would remove it; \
                     move it to another disk or remove it",
                    kept.display()
                ));
            }
        }
        Ok(())
    }

    /// Moves entries of an external directory to `<directory>.left` or a numbered variant, and
    /// returns the destination. This call blocks.
    ///
    /// # Errors
    /// Returns an error if the entries cannot be moved.
    pub(crate) fn move_entries_aside(
        &self,
        dir: &Path,
        entries: &[PathBuf],
    ) -> Result<PathBuf, Problem> {
        let files = self.files();
        let tail = unused_suffix(files, &[dir.to_owned()], "left")?;
        let target = create_destination(files, dir, &tail)?;
        move_entries(files, entries, (dir, &target))?;
        Ok(target)
    }

    /// Returns the interrupted move, if there is one. This call blocks.
    ///
    /// # Errors
    /// Returns an error if the marker file is unreadable or was written by another version. The
    /// directory may then contain a partial cluster.
    pub(crate) fn interrupted_move(&self) -> Result<Option<Move>, Problem> {
        let mark = self.unfinished()?.filter(|mark| mark.starts_with(MOVING));
        let Some(mark) = mark else { return Ok(None) };
        Move::parse(&mark).map(Some).ok_or_else(|| {
            problem!(
                "{}: another version of Surus started to move this directory aside (`{mark}`); \
                 move the remaining files there manually",
                self.data_dir.display()
            )
        })
    }

    /// Returns true if an interrupted move left part of the cluster here. This call blocks.
    pub(crate) fn is_partly_moved(&self) -> Result<bool, Problem> {
        Ok(self.interrupted_move()?.is_some())
    }

    fn move_aside_blocking(&self, suffix: &str, catalog: Option<&str>) -> Result<PathBuf, Problem> {
        self.refuse_in_use()?;
        let started = match self.interrupted_move()? {
            Some(started) => started,
            None => self.begin_move(suffix, catalog)?,
        };
        self.finish_move(&started, catalog)
    }

    fn begin_move(&self, suffix: &str, catalog: Option<&str>) -> Result<Move, Problem> {
        let files = self.files();
        let real = files
            .at(self.data_dir, || fs::canonicalize(self.data_dir))
            .context(format_args!("could not read {}", self.data_dir.display()))?;
        let elsewhere = external_dirs(files, self.data_dir, catalog)?;
        let mut places: Vec<PathBuf> = elsewhere.into_iter().map(|one| one.target).collect();
        places.push(real.clone());
        let started = Move { tail: unused_suffix(files, &places, suffix)?, real };
        self.mark_unfinished(&started.text())?;
        Ok(started)
    }

    /// Moves everything still in its old location, and returns the cluster's new location.
    pub(crate) fn finish_move(
        &self,
        started: &Move,
        catalog: Option<&str>,
    ) -> Result<PathBuf, Problem> {
        let files = self.files();
        for outside in external_dirs(files, self.data_dir, catalog)? {
            move_outside(files, &outside, &started.tail)?;
        }
        let target = move_data(files, started)?;
        self.record_locations();
        self.mark_finished()?;
        Ok(target)
    }
}

/// Returns true if `dir` may be renamed as a whole. A btrfs subvolume could be renamed, but would be
/// replaced by a plain directory. A cluster that [`create_destination`] has put inside `dir` must
/// stay where later steps look for it.
fn may_rename(files: Files<'_>, dir: &Path) -> Result<bool, Problem> {
    let is_plain = dir.parent().is_some_and(|parent| same_device(dir, parent));
    Ok(is_plain && files.entries(&dir.join(INSIDE))?.is_empty())
}

/// Moves the data directory with a single rename if possible, and otherwise moves its entries.
fn move_data(files: Files<'_>, Move { tail, real }: &Move) -> Result<PathBuf, Problem> {
    let [beside, _] = places(real, tail);
    let is_first = files.exists(real)? && destination_in_use(files, real, tail)?.is_none();
    let is_renamed = is_first
        && may_rename(files, real)?
        && files.at(real, || fs::rename(real, &beside)).is_ok();
    if is_renamed || !files.exists(real)? {
        create_dir_like(files, &beside, real)
            .context(format_args!("could not create {}", real.display()))?;
        return Ok(beside);
    }
    let target = create_destination(files, real, tail)?;
    move_entries(files, &files.entries(real)?, (real, &target))?;
    Ok(target)
}

fn move_outside(files: Files<'_>, outside: &ExternalDir, tail: &str) -> Result<(), Problem> {
    let started = destination_in_use(files, &outside.target, tail)?;
    if ends_with(&outside.target, tail) || outside.ours.is_empty() && started.is_none() {
        return Ok(());
    }
    let target = create_destination(files, &outside.target, tail)?;
    move_entries(files, &outside.ours, (&outside.target, &target))?;
    retarget_symlink(files, &outside.link, &target)
}

/// Returns the path to which a suffix is appended to form a destination inside `dir`.
pub(crate) fn inside(dir: &Path) -> PathBuf {
    dir.join(INSIDE).join(EXCLUDED_PREFIX)
}

/// Returns the two possible destinations for the entries of `dir`: next to it and inside it.
fn places(dir: &Path, tail: &str) -> [PathBuf; 2] {
    [with_suffix(dir, &format!(".{tail}")), with_suffix(&inside(dir), &format!(".{tail}"))]
}

/// Returns the destination that already contains entries, if any.
fn destination_in_use(
    files: Files<'_>,
    dir: &Path,
    tail: &str,
) -> Result<Option<PathBuf>, Problem> {
    for place in places(dir, tail) {
        if !files.entries(&place)?.is_empty() {
            return Ok(Some(place));
        }
    }
    Ok(None)
}

/// Creates a directory to rename the entries of `dir` into, next to `dir` or else inside it.
pub(crate) fn create_destination(
    files: Files<'_>,
    dir: &Path,
    tail: &str,
) -> Result<PathBuf, Problem> {
    if let Some(started) = destination_in_use(files, dir, tail)? {
        return Ok(started);
    }
    let [beside, inside] = places(dir, tail);
    if try_create_sibling(files, dir, &beside) {
        return Ok(beside);
    }
    create_dir_like(files, dir, &dir.join(INSIDE))
        .and_then(|()| create_dir_like(files, dir, &inside))
        .context(format_args!("could not create a move-aside directory in {}", dir.display()))?;
    Ok(inside)
}

/// Creates the sibling `beside`. Returns false if the entries of `dir` cannot be renamed into it.
fn try_create_sibling(files: Files<'_>, dir: &Path, beside: &Path) -> bool {
    let is_made = create_dir_like(files, dir, beside).is_ok() && can_rename(files, dir, beside);
    if !is_made {
        let _ = files.at(beside, || fs::remove_dir(beside).and_then(|()| sync_name(beside)));
    }
    is_made
}

/// Returns true if entries can be renamed from one directory into the other. Equal device numbers
/// are not sufficient, because a rename also fails between two mounts of one file system. The kernel
/// reports that before it looks up the entry, so a name that does not exist serves as a probe.
pub(crate) fn can_rename(files: Files<'_>, from: &Path, to: &Path) -> bool {
    const ABSENT: &str = ".surus-probe";
    let probe = files.below(from, || fs::rename(from.join(ABSENT), to.join(ABSENT)));
    same_device(from, to) && !probe.is_err_and(|it| it.kind() == io::ErrorKind::CrossesDevices)
}

fn same_device(one: &Path, other: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).map(|meta| meta.dev()).ok();
    device(one).is_some() && device(one) == device(other)
}

fn ends_with(dir: &Path, tail: &str) -> bool {
    dir.to_string_lossy().ends_with(&format!(".{tail}"))
}

/// Returns `suffix`, numbered if one of `dirs` or their existing destinations already has it.
fn unused_suffix(files: Files<'_>, dirs: &[PathBuf], suffix: &str) -> Result<String, Problem> {
    let is_free = |path: &PathBuf| match files.at(path, || fs::symlink_metadata(path)) {
        Ok(_) => Ok(false),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(error) => Err(problem!("could not stat {}: {error}", path.display())),
    };
    let mut number = 1;
    loop {
        let tail = if number == 1 { suffix.to_owned() } else { format!("{suffix}.{number}") };
        let mut free = !dirs.iter().any(|dir| ends_with(dir, &tail));
        for place in dirs.iter().flat_map(|dir| places(dir, &tail)) {
            free = free && is_free(&place)?;
        }
        if free {
            return Ok(tail);
        }
        number += 1;
    }
}

/// Moves these entries of `source` durably into `target`, without replacing anything.
pub(crate) fn move_entries(
    files: Files<'_>,
    paths: &[PathBuf],
    (source, target): (&Path, &Path),
) -> Result<(), Problem> {
    for path in paths {
        let to = target.join(path.file_name().unwrap_or_default());
        let moved = files.at(path, || match fs::symlink_metadata(&to) {
            Ok(_) => Err(io::ErrorKind::AlreadyExists.into()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => fs::rename(path, &to),
            Err(error) => Err(error),
        });
        moved.context(format_args!("could not move {} to {}", path.display(), to.display()))?;
    }
    files.sync_dir(target)?;
    files.sync_dir(source)
}

/// Retargets a symlink durably with a single rename, so that the link always exists. The temporary
/// link has a fixed name, so that an interrupted attempt leaves no stale file behind.
pub(crate) fn retarget_symlink(
    files: Files<'_>,
    link: &Path,
    target: &Path,
) -> Result<(), Problem> {
    let temporary = with_suffix(link, ".surus");
    let result = files.at(link, || {
        let _ = fs::remove_file(&temporary);
        std::os::unix::fs::symlink(target, &temporary)?;
        let (had, has) = (fs::symlink_metadata(link)?, fs::symlink_metadata(&temporary)?);
        if (had.uid(), had.gid()) != (has.uid(), has.gid()) {
            std::os::unix::fs::lchown(&temporary, Some(had.uid()), Some(had.gid()))?;
        }
        fs::rename(&temporary, link)?;
        sync_name(link)
    });
    if result.is_err() {
        let _ = files.at(link, || fs::remove_file(&temporary));
    }
    result.context(format_args!("could not change the target of symlink {}", link.display()))
}

/// Creates a directory durably, unless it exists, and gives it the owner and mode of `model`.
fn create_dir_like(files: Files<'_>, model: &Path, new: &Path) -> io::Result<()> {
    let meta = files.at(model, || fs::metadata(model))?;
    files.at(new, || {
        match fs::create_dir(new) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            made => made?,
        }
        if fs::metadata(new)?.uid() != meta.uid() {
            std::os::unix::fs::chown(new, Some(meta.uid()), None)?;
        }
        // Ignore a failure, because the owner may not be in the group of a root-created directory.
        let _ = std::os::unix::fs::chown(new, None, Some(meta.gid()));
        fs::set_permissions(new, Permissions::from_mode(meta.mode() & 0o7777))?;
        sync_name(new)
    })
}

#[cfg(test)]
mod tests;
