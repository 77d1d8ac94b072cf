//! Moves a cluster from `<data_dir>.<suffix>` into the data directory, or deletes it there.
use std::fs;
use std::path::{Path, PathBuf};

use surus_pure::problem::Problem;

use super::{INSIDE, destination_in_use, ends_with, move_entries, places, retarget_symlink};
use crate::os::fs::Files;
use crate::postgres::DataDir;
use crate::postgres::datadir::external_dirs::external_dirs;
use crate::postgres::datadir::remove::{make_data_dir, remove, remove_durably};
use crate::postgres::process::backends::real_path;

/// Marker file prefix for a move into the data directory, followed by the suffix.
const MOVING_BACK: &str = "move-back ";

impl DataDir<'_> {
    /// Returns the data directory with symlinks resolved. This call blocks.
    pub(crate) fn real_dir(&self) -> Result<PathBuf, Problem> {
        real_path(self.data_dir)
    }

    /// Returns the directory with this suffix, unless it is missing or empty. This call blocks.
    pub(crate) fn aside(&self, suffix: &str) -> Result<Option<PathBuf>, Problem> {
        destination_in_use(self.files(), &self.real_dir()?, suffix)
    }

    /// Returns true if [`DataDir::move_back`] was interrupted. This call blocks.
    pub(crate) fn is_moving_back(&self) -> Result<bool, Problem> {
        Ok(self.unfinished()?.is_some_and(|mark| mark.starts_with(MOVING_BACK)))
    }

    /// Moves the cluster with this suffix into the data directory, together with the WAL and the
    /// tablespaces that have the same suffix. The data directory must be empty, unless an earlier
    /// call was interrupted. This call blocks.
    pub(crate) fn move_back(&self, suffix: &str) -> Result<(), Problem> {
        let (files, real) = (self.files(), self.real_dir()?);
        if let Some(aside) = self.aside(suffix)? {
            self.mark_unfinished(&format!("{MOVING_BACK}{suffix}"))?;
            if !files.exists(&real)? {
                make_data_dir(&real, self.run_as)?;
            }
            for outside in external_dirs(files, &aside, None)? {
                let Some(original) = original_of(&outside.target, suffix) else { continue };
                replace_entries(files, &outside.target, &original)?;
                retarget_symlink(files, &outside.link, &original)?;
                remove_if_empty(files, &outside.target);
            }
            replace_entries(files, &aside, &real)?;
        }
        for dir in places(&real, suffix) {
            move_hidden_entries(files, &dir, &real);
            remove_if_empty(files, &dir);
        }
        self.record_locations();
        if self.is_moving_back()? { self.mark_finished() } else { Ok(()) }
    }

    /// Deletes the cluster with this suffix, and returns its former location. `shares_tablespaces`
    /// is true for the result of pg_upgrade, whose tablespaces were not moved. This call blocks.
    pub(crate) fn delete_aside(
        &self,
        suffix: &str,
        shares_tablespaces: bool,
    ) -> Result<Option<PathBuf>, Problem> {
        let files = self.files();
        let Some(aside) = self.aside(suffix)? else { return Ok(None) };
        let has_version = files.exists(&aside.join("PG_VERSION"))?;
        for outside in external_dirs(files, &aside, None)? {
            if ends_with(&outside.target, suffix) {
                remove_durably(files, std::slice::from_ref(&outside.target))?;
                remove_if_empty(files, &outside.target);
            } else if shares_tablespaces && has_version && !outside.wal {
                remove_durably(files, &outside.ours)?;
            }
        }
        remove_durably(files, std::slice::from_ref(&aside))?;
        remove_if_empty(files, &aside);
        Ok(Some(aside))
    }
}

/// Returns the directory from which the entries of `dir` were moved under this suffix.
fn original_of(dir: &Path, suffix: &str) -> Option<PathBuf> {
    let beside = dir.to_str()?.strip_suffix(suffix)?.strip_suffix('.')?;
    let holder = dir.parent().filter(|parent| parent.ends_with(INSIDE));
    Some(holder.and_then(Path::parent).unwrap_or(Path::new(beside)).to_owned())
}

/// Moves the entries of `from`. An entry of the same name in `to` was created after this one had
/// been moved away, by a restore whose data directory no longer refers to it.
fn replace_entries(files: Files<'_>, from: &Path, to: &Path) -> Result<(), Problem> {
    let entries = files.entries(from)?;
    for name in entries.iter().filter_map(|path| path.file_name()) {
        remove(files, &to.join(name))?;
    }
    move_entries(files, &entries, (from, to))
}

/// Moves the dot files that were renamed together with their directory. A failure is ignored,
/// because they are not part of the cluster.
fn move_hidden_entries(files: Files<'_>, from: &Path, to: &Path) {
    let list = || Ok(fs::read_dir(from)?.flatten().map(|entry| entry.path()).collect::<Vec<_>>());
    for path in files.below(from, list).unwrap_or_default() {
        move_entries(files, &[path], (from, to)).ok();
    }
}

/// Removes an empty `dir`, and the `.surus-aside` around it if that is empty then.
fn remove_if_empty(files: Files<'_>, dir: &Path) {
    let holder = dir.parent().filter(|parent| parent.ends_with(INSIDE));
    for dir in std::iter::once(dir).chain(holder) {
        files.at(dir, || fs::remove_dir(dir)).ok();
    }
}
