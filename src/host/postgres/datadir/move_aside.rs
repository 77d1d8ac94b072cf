//! Moving a cluster aside, with its WAL directory and tablespaces.
//!
//! The move is noted before it begins, with the places that it goes to. So a move that was
//! interrupted is neither started as a cluster nor begun again elsewhere: the next attempt finishes
//! it. Nothing that was moved aside earlier is overwritten.
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::external_dirs::{Outside, outside};
use crate::os::fs::Files;
use crate::os::procfs::beside;
use crate::postgres::Server;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Mark of a move that was begun, followed by its [`Move`].
const MOVING: &str = "move-aside ";
/// Name of the directory inside that receives moved entries when none can be created beside; a
/// dot-name, so that it does not count as content.
const INSIDE: &str = ".surus-aside";
/// Beginning of the names in there. pg_basebackup and pg_rewind leave out what is named so: no
/// replica gets a copy of it.
const LEFT_OUT: &str = "pgsql_tmp.data";

/// A move that was begun.
#[derive(Debug, PartialEq)]
pub(crate) struct Move {
    /// End of the new names: `failed`, `failed.2`. No place had such a name before the move.
    tail: String,
    /// The data directory, links followed.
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
    /// Moves the cluster to `<data_dir>.<suffix>` (or a numbered one), with its WAL directory and
    /// tablespaces; answers where it is now. The data directory is then there and empty.
    pub async fn move_aside(&self, suffix: &str) -> Result<PathBuf, Problem> {
        self.keep_own().await;
        let catalog = self.catalog_version().await;
        let (server, suffix) = (self.clone(), suffix.to_owned());
        self.held.changing(move || server.set_aside(&suffix, catalog.as_deref())).await?
    }

    /// Number of directories that were moved aside under this suffix and still exist; 0 also where
    /// that cannot be read.
    pub fn kept_aside(&self, suffix: &str) -> usize {
        let is_of = |end: &str| {
            let number = end.strip_prefix('.').and_then(|end| end.strip_prefix(suffix));
            number.is_some_and(|number| number.is_empty() || number.starts_with('.'))
        };
        self.moved_aside(is_of).len()
    }

    /// Refuses work that removes what lies inside the cluster's directories and is not the
    /// cluster's, while something is set aside there. Blocks.
    pub(crate) fn keeps_nothing_inside(&self) -> Result<(), Problem> {
        let files = self.files();
        let spaces = files.entries(&self.data_dir.join("pg_tblspc"))?;
        let own = [self.data_dir.clone(), self.data_dir.join("pg_wal")];
        for dir in own.into_iter().chain(spaces) {
            if let Some(kept) = files.entries(&dir.join(INSIDE))?.first() {
                return Err(problem!(
                    "{} was set aside, and pg_rewind or a restore in place would remove it: move \
                     it to another disk, or remove it",
                    kept.display()
                ));
            }
        }
        Ok(())
    }

    /// Moves entries of a directory elsewhere to `<directory>.left`, or to a numbered one; answers to which. Blocks.
    ///
    /// # Errors
    /// Nothing can be moved beside that directory.
    pub(crate) fn set_entries_aside(
        &self,
        dir: &Path,
        entries: &[PathBuf],
    ) -> Result<PathBuf, Problem> {
        let files = self.files();
        let [beside, _] = places(dir, &free_tail(files, &[dir.to_owned()], "left")?);
        if !makes_beside(files, dir, &beside) {
            return Err(problem!("nothing can be moved beside {}: empty it", dir.display()));
        }
        move_entries(files, entries, &beside)?;
        files.sync_dir(&beside)?;
        Ok(beside)
    }

    /// The move that was begun here and never finished. Blocks.
    ///
    /// # Errors
    /// The mark cannot be read, or another version wrote it: half of a cluster may lie here.
    pub(crate) fn begun_move(&self) -> Result<Option<Move>, Problem> {
        let mark = self.unfinished()?.filter(|mark| mark.starts_with(MOVING));
        let Some(mark) = mark else { return Ok(None) };
        Move::parse(&mark).map(Some).ok_or_else(|| {
            problem!(
                "{}: another version began to move it aside (`{mark}`): move the rest there by hand",
                self.data_dir.display()
            )
        })
    }

    /// Returns true if a move was interrupted, so that part of the cluster is still here. Blocks.
    pub(crate) fn is_partly_moved(&self) -> Result<bool, Problem> {
        Ok(self.begun_move()?.is_some())
    }

    fn set_aside(&self, suffix: &str, catalog: Option<&str>) -> Result<PathBuf, Problem> {
        self.refuse_inhabited()?;
        let begun = match self.begun_move()? {
            Some(begun) => begun,
            None => self.begin_move(suffix, catalog)?,
        };
        self.finish_move(&begun, catalog)
    }

    fn begin_move(&self, suffix: &str, catalog: Option<&str>) -> Result<Move, Problem> {
        let files = self.files();
        let real = files
            .at(&self.data_dir, || fs::canonicalize(&self.data_dir))
            .context(format_args!("could not read {}", self.data_dir.display()))?;
        let elsewhere = outside(files, &self.data_dir, catalog)?;
        let mut places: Vec<PathBuf> = elsewhere.into_iter().map(|one| one.target).collect();
        places.push(real.clone());
        let begun = Move { tail: free_tail(files, &places, suffix)?, real };
        self.mark_unfinished(&begun.text())?;
        Ok(begun)
    }

    /// Moves what is still in its old place; answers where the cluster is now.
    pub(crate) fn finish_move(
        &self,
        begun: &Move,
        catalog: Option<&str>,
    ) -> Result<PathBuf, Problem> {
        let files = self.files();
        for outside in outside(files, &self.data_dir, catalog)? {
            move_outside(files, &outside, &begun.tail)?;
        }
        let target = move_data(files, begun)?;
        self.note_locations();
        self.mark_finished()?;
        Ok(target)
    }
}

/// Moves the whole directory by one rename, or its entries where it is a mount point or nothing can
/// be made beside it.
fn move_data(files: Files<'_>, Move { tail, real }: &Move) -> Result<PathBuf, Problem> {
    let [beside, _] = places(real, tail);
    let is_first = files.is_there(real)? && begun_at(files, real, tail)?.is_none();
    let is_whole = is_first && files.at(real, || fs::rename(real, &beside)).is_ok();
    if is_whole || !files.is_there(real)? {
        make_like(files, &beside, real)
            .context(format_args!("could not make {}", real.display()))?;
        real.parent().map_or(Ok(()), |parent| files.sync_dir(parent))?;
        return Ok(beside);
    }
    let target = room_for(files, real, tail)?;
    move_entries(files, &files.entries(real)?, &target)?;
    files.sync_dir(&target)?;
    files.sync_dir(real)?;
    Ok(target)
}

fn move_outside(files: Files<'_>, outside: &Outside, tail: &str) -> Result<(), Problem> {
    let begun = begun_at(files, &outside.target, tail)?;
    if ends_with(&outside.target, tail) || outside.ours.is_empty() && begun.is_none() {
        return Ok(());
    }
    let target = room_for(files, &outside.target, tail)?;
    move_entries(files, &outside.ours, &target)?;
    files.sync_dir(&target)?;
    point(files, &outside.link, &target)
}

/// Path whose suffixed names are the places inside `dir`.
pub(crate) fn inside(dir: &Path) -> PathBuf {
    dir.join(INSIDE).join(LEFT_OUT)
}

/// Directories that entries of `dir` may be moved into: beside it, and inside.
fn places(dir: &Path, tail: &str) -> [PathBuf; 2] {
    [beside(dir, &format!(".{tail}")), beside(&inside(dir), &format!(".{tail}"))]
}

/// The one of them that has entries already.
fn begun_at(files: Files<'_>, dir: &Path, tail: &str) -> Result<Option<PathBuf>, Problem> {
    for place in places(dir, tail) {
        if !files.entries(&place)?.is_empty() {
            return Ok(Some(place));
        }
    }
    Ok(None)
}

/// Makes a directory that entries of `dir` can be renamed into: beside it, else inside.
fn room_for(files: Files<'_>, dir: &Path, tail: &str) -> Result<PathBuf, Problem> {
    if let Some(begun) = begun_at(files, dir, tail)? {
        return Ok(begun);
    }
    let [beside, inside] = places(dir, tail);
    if makes_beside(files, dir, &beside) {
        return Ok(beside);
    }
    make_like(files, dir, &dir.join(INSIDE))
        .and_then(|()| make_like(files, dir, &inside))
        .context(format_args!("could not make room in {}", dir.display()))?;
    Ok(inside)
}

/// Makes `beside` for entries of `dir`; false where they cannot be renamed into it.
fn makes_beside(files: Files<'_>, dir: &Path, beside: &Path) -> bool {
    let is_made = make_like(files, dir, beside).is_ok() && same_device(dir, beside);
    if !is_made {
        let _ = files.at(beside, || fs::remove_dir(beside));
    }
    is_made
}

fn same_device(one: &Path, other: &Path) -> bool {
    let device = |path: &Path| fs::metadata(path).map(|meta| meta.dev()).ok();
    device(one).is_some() && device(one) == device(other)
}

fn ends_with(dir: &Path, tail: &str) -> bool {
    dir.to_string_lossy().ends_with(&format!(".{tail}"))
}

/// `suffix`, numbered where one of the places has or is something of that name.
fn free_tail(files: Files<'_>, dirs: &[PathBuf], suffix: &str) -> Result<String, Problem> {
    let is_free = |path: &PathBuf| match files.at(path, || fs::symlink_metadata(path)) {
        Ok(_) => Ok(false),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(error) => Err(problem!("could not look at {}: {error}", path.display())),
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

fn move_entries(files: Files<'_>, paths: &[PathBuf], target: &Path) -> Result<(), Problem> {
    for path in paths {
        let to = target.join(path.file_name().unwrap_or_default());
        let moved = files.at(path, || match fs::symlink_metadata(&to) {
            Ok(_) => Err(io::ErrorKind::AlreadyExists.into()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => fs::rename(path, &to),
            Err(error) => Err(error),
        });
        moved.context(format_args!("could not move {} to {}", path.display(), to.display()))?;
    }
    Ok(())
}

/// Points a link at another target by one rename: the link is never absent. The draft has the same
/// name every time, so that one of an interrupted attempt is not left behind.
fn point(files: Files<'_>, link: &Path, target: &Path) -> Result<(), Problem> {
    let draft = beside(link, ".surus");
    let pointed = files.at(link, || {
        let _ = fs::remove_file(&draft);
        std::os::unix::fs::symlink(target, &draft)?;
        let (had, has) = (fs::symlink_metadata(link)?, fs::symlink_metadata(&draft)?);
        if (had.uid(), had.gid()) != (has.uid(), has.gid()) {
            std::os::unix::fs::lchown(&draft, Some(had.uid()), Some(had.gid()))?;
        }
        fs::rename(&draft, link)
    });
    if pointed.is_err() {
        let _ = files.at(link, || fs::remove_file(&draft));
    }
    pointed.context(format_args!("could not point {} elsewhere", link.display()))
}

/// A directory with the owner and mode of `model`; it may be there already.
fn make_like(files: Files<'_>, model: &Path, new: &Path) -> io::Result<()> {
    let meta = files.at(model, || fs::metadata(model))?;
    files.at(new, || {
        match fs::create_dir(new) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            made => made?,
        }
        if fs::metadata(new)?.uid() != meta.uid() {
            std::os::unix::fs::chown(new, Some(meta.uid()), None)?;
        }
        // Its owner may not belong to the group of a directory that root prepared.
        let _ = std::os::unix::fs::chown(new, None, Some(meta.gid()));
        fs::set_permissions(new, Permissions::from_mode(meta.mode() & 0o7777))
    })
}

#[cfg(test)]
mod tests;
