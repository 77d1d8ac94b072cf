//! The copier's basic operations on local files, with errors that name the path.
use std::ffi::OsString;
use std::fs::{File, Metadata, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use surus_pure::problem::{Problem, ResultExt, problem};

/// Adds the action and the path to a file system error.
pub(super) trait AtPath<T> {
    fn at(self, action: &str, path: &Path) -> Result<T, Problem>;
}

impl<T> AtPath<T> for io::Result<T> {
    fn at(self, action: &str, path: &Path) -> Result<T, Problem> {
        self.map_err(|error| {
            let advice = match error.kind() {
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
                    "; the disk is full, so free some space, and the next attempt resumes the copy"
                }
                _ => "",
            };
            problem!("could not {action} {}: {error}{advice}", path.display())
        })
    }
}

/// Opens or creates a file for reading and writing, but never through a symbolic link.
pub(super) fn open(path: &Path) -> Result<File, Problem> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false).custom_flags(libc::O_NOFOLLOW);
    options.open(path).at("open", path)
}

/// Returns the metadata of `path` without following a link, or `None` if it does not exist.
pub(super) fn metadata(path: &Path) -> Result<Option<Metadata>, Problem> {
    match path.symlink_metadata() {
        Err(error) if is_absent(&error) => Ok(None),
        found => found.map(Some).context(format_args!("could not examine {}", path.display())),
    }
}

/// Returns the names in `dir`, or none if it does not exist.
pub(super) fn entries(dir: &Path) -> Result<Vec<OsString>, Problem> {
    let names = dir.read_dir().and_then(|dir| dir.map(|entry| Ok(entry?.file_name())).collect());
    match names {
        Err(error) if is_absent(&error) => Ok(Vec::new()),
        names => names.context(format_args!("could not list {}", dir.display())),
    }
}

pub(super) fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}
