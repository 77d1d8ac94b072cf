//! Computes the size of a data directory on disk, and a fingerprint of its entries.
use std::fs::{self, DirEntry, Metadata};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::external_dirs::DISK_PROBE;
use crate::os::fs::{Files, is_not_data};
use surus_pure::problem::{Problem, ResultExt, problem};

/// The temporary files of the disk probe and of restore_command, which a fingerprint omits.
const SCRATCH_FILES: [&str; 2] = [DISK_PROBE, "RECOVERYXLOG"];

/// Returns the total size of all files under `dir`. Symlinks are followed only for pg_wal and
/// tablespaces. Unreadable entries are skipped, so the result is a lower bound. This call blocks.
pub fn bytes_in(files: Files<'_>, dir: &Path) -> u64 {
    files.below(dir, || Ok(measure(dir).bytes)).unwrap_or(0)
}

/// Like [`bytes_in`], for decisions that need the exact size. This call blocks.
///
/// # Errors
/// Returns an error if an entry cannot be read or a followed symlink is dangling.
pub fn exact_bytes_in(files: Files<'_>, dir: &Path) -> Result<u64, Problem> {
    Ok(measure_all(files, dir)?.bytes)
}

/// Returns a hash that changes when an entry under `dir` is created, written or removed. Another
/// build of the program may compute another hash. This call blocks.
pub(crate) fn fingerprint(files: Files<'_>, dir: &Path) -> Result<u64, Problem> {
    Ok(measure_all(files, dir)?.fingerprint)
}

fn measure_all(files: Files<'_>, dir: &Path) -> Result<Size, Problem> {
    let size = files.below(dir, || Ok(measure(dir)));
    let mut size = size.context(format_args!("could not read {}", dir.display()))?;
    size.first_error.take().map_or(Ok(size), |(path, error)| {
        Err(problem!("could not read {}: {error}", path.display()))
    })
}

/// State of a directory walk.
#[derive(Default)]
struct Size {
    bytes: u64,
    fingerprint: u64,
    /// The first entry that could not be measured, with its error.
    first_error: Option<(PathBuf, io::Error)>,
    /// Directories that have not been read yet.
    pending: Vec<PathBuf>,
}

fn measure(dir: &Path) -> Size {
    let mut size = Size { pending: vec![dir.to_owned()], ..Size::default() };
    while let Some(dir) = size.pending.pop() {
        let read = fs::read_dir(&dir).and_then(|mut all| {
            all.try_for_each(|entry| entry.map(|entry| size.add(&dir, &entry)))
        });
        // Ignore errors for the file system's special directories, which are owned by root.
        if let Some(error) = read.err().filter(|_| !is_not_data(&dir)) {
            size.first_error.get_or_insert((dir, error));
        }
    }
    size
}

impl Size {
    fn add_to_fingerprint(&mut self, path: &Path, meta: &Metadata) {
        if SCRATCH_FILES.iter().any(|name| path.ends_with(name)) {
            return;
        }
        let version = (meta.dev(), meta.ino(), meta.len(), meta.ctime(), meta.ctime_nsec());
        let mut hasher = DefaultHasher::new();
        (path, meta.is_file().then_some(version)).hash(&mut hasher);
        self.fingerprint = self.fingerprint.wrapping_add(hasher.finish());
    }

    fn add(&mut self, dir: &Path, entry: &DirEntry) {
        let path = entry.path();
        let outside = dir.ends_with("pg_tblspc") || entry.file_name() == "pg_wal";
        let found = if outside { fs::metadata(&path) } else { entry.metadata() };
        match found.inspect(|meta| self.add_to_fingerprint(&path, meta)) {
            Ok(meta) if meta.is_dir() => self.pending.push(path),
            Ok(meta) if meta.is_file() => self.bytes += meta.len(),
            Err(error) if outside || error.kind() != ErrorKind::NotFound => {
                self.first_error.get_or_insert((path, error));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{DirBuilderExt, PermissionsExt};

    use rustix::process::geteuid;

    use super::*;
    use crate::os::account::Account;

    #[test]
    fn only_wal_and_tablespace_symlinks_are_followed() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (data, wal, space) =
            (dir.path().join("data"), dir.path().join("wal"), dir.path().join("space"));
        for one in [&data.join("base"), &data.join("pg_tblspc"), &wal, &space] {
            fs::create_dir_all(one).expect("mkdir");
        }
        fs::write(data.join("base/1"), "12345").expect("write");
        fs::write(wal.join("1"), "123").expect("write");
        fs::write(space.join("1"), "1234567").expect("write");
        let link = |to: &Path, name: &str| {
            std::os::unix::fs::symlink(to, data.join(name)).expect("symlink");
        };
        link(&wal, "pg_wal");
        link(&space, "pg_tblspc/16400");
        assert_eq!(bytes_in(Files::of(None), &data), 15);
        link(dir.path(), "up");
        assert_eq!(measure(&data).bytes, 15, "other symlinks are not followed");
        assert_eq!(measure(&dir.path().join("absent")).bytes, 0);
        assert_eq!(exact_bytes_in(Files::of(None), &data), Ok(15));
        fs::remove_dir_all(&space).expect("removed");
        assert!(exact_bytes_in(Files::of(None), &data).is_err(), "a tablespace is missing");
    }

    /// When root runs `cp -a`, a directory gets its owner only after its contents are copied.
    #[test]
    fn exact_size_fails_on_unreadable_directory() {
        let account = Account::by_name("nobody").ok().filter(|_| geteuid().is_root());
        let dir = tempfile::tempdir().expect("a temporary directory");
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o777)).expect("chmod");
        let (files, data) = (Files::of(account.as_ref()), dir.path());
        let create_unreadable =
            |name: &str| fs::DirBuilder::new().mode(0o0).create(data.join(name));
        fs::write(data.join("PG_VERSION"), "15").expect("write");
        create_unreadable("lost+found")
            .and_then(|()| create_unreadable(".snapshot"))
            .expect("mkdir");
        assert_eq!(exact_bytes_in(files, data), Ok(2));
        create_unreadable("base").expect("mkdir");
        let problem = exact_bytes_in(files, data).expect_err("the directory is unreadable");
        assert!(problem.to_string().contains("base: Permission denied"), "{problem}");
        assert_eq!(bytes_in(files, data), 2);
    }
}
