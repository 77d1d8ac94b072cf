//! Finds a cluster's files outside its data directory: the target of pg_wal, and tablespaces.
//!
//! Only names that PostgreSQL itself creates are treated as part of the cluster. All other files
//! are left untouched.
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::os::fs::Files;
use surus_pure::postgres::wal;
use surus_pure::problem::{Problem, ResultExt};

/// Name of the file in pg_wal that is used to probe the disk.
pub const DISK_PROBE: &str = "surus.disk";

/// A symlink out of the data directory, and the entries of its target that belong to this cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExternalDir {
    /// Path of the symlink inside the data directory.
    pub link: PathBuf,
    /// Canonical path of the target directory.
    pub target: PathBuf,
    /// The entries of `target` that belong to this cluster.
    pub ours: Vec<PathBuf>,
    /// True for pg_wal, false for a tablespace.
    pub wal: bool,
}

/// Returns the pg_wal and tablespace symlinks of a data directory whose targets exist.
/// `catalog_version` comes from pg_control; without it, all tablespace directories of this major
/// version are included. This call blocks.
pub fn external_dirs(
    files: Files<'_>,
    data_dir: &Path,
    catalog_version: Option<&str>,
) -> Result<Vec<ExternalDir>, Problem> {
    let mut found = Vec::new();
    let link = data_dir.join("pg_wal");
    if let Some(target) = link_target(files, &link)? {
        let ours = entries_where(files, &target, is_wal_name)?;
        found.push(ExternalDir { link, target, ours, wal: true });
    }
    let major = files.read(&data_dir.join("PG_VERSION"))?.unwrap_or_default();
    let prefix = format!("PG_{}_{}", major.trim(), catalog_version.unwrap_or_default());
    let is_version_dir = |name: &str| match catalog_version {
        Some(_) => name == prefix,
        None => name.strip_prefix(&prefix).is_some_and(all_digits),
    };
    for link in entries_where(files, &data_dir.join("pg_tblspc"), all_digits)? {
        if let Some(target) = link_target(files, &link)? {
            let ours = entries_where(files, &target, is_version_dir)?;
            found.push(ExternalDir { link, target, ours, wal: false });
        }
    }
    Ok(found)
}

/// Returns the WAL files and PostgreSQL's related files in a directory. This call blocks.
pub fn wal_in(files: Files<'_>, dir: &Path) -> Result<Vec<PathBuf>, Problem> {
    entries_where(files, dir, is_wal_name)
}

/// Returns true for the name of a cluster's directory in a tablespace, such as `PG_15_202209061`.
pub fn is_in_tablespace(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let numbers = name.strip_prefix("PG_").and_then(|numbers| numbers.split_once('_'));
    numbers.is_some_and(|(major, catalog)| all_digits(major) && all_digits(catalog))
}

/// Returns the target directory of `link`, or `None` if it is not a symlink or is dangling.
fn link_target(files: Files<'_>, link: &Path) -> Result<Option<PathBuf>, Problem> {
    let target = files.at(link, || {
        let is_link = fs::symlink_metadata(link)?.is_symlink();
        let target = fs::canonicalize(link)?;
        Ok(Some(target).filter(|target| is_link && target.is_dir()))
    });
    match target {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        target => target.context(format_args!("could not resolve symlink {}", link.display())),
    }
}

fn entries_where(
    files: Files<'_>,
    dir: &Path,
    wanted: impl Fn(&str) -> bool,
) -> Result<Vec<PathBuf>, Problem> {
    let all = files.entries(dir)?;
    let name = |path: &PathBuf| path.file_name().map(|n| n.to_string_lossy().into_owned());
    Ok(all.into_iter().filter(|path| name(path).is_some_and(|name| wanted(&name))).collect())
}

fn all_digits(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns true for the names that belong in pg_wal: WAL files, PostgreSQL's directories and
/// temporary files, and the disk probe.
fn is_wal_name(name: &str) -> bool {
    const OTHER_NAMES: [&str; 3] = ["archive_status", "summaries", DISK_PROBE];
    // A restore_command may add a suffix to the name of its destination while it writes.
    const PREFIXES: [&str; 3] = ["xlogtemp.", "RECOVERYXLOG", "RECOVERYHISTORY"];
    let is_temporary = PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    OTHER_NAMES.contains(&name) || is_temporary || wal::is_file_name(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_files_in_wal_directory_are_excluded() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let wal = dir.path().canonicalize().expect("the directory exists").join("wal");
        let [own, foreign] = ["00000002.history", "notes.txt"].map(|name| wal.join(name));
        fs::create_dir(&wal).expect("mkdir");
        [&own, &foreign].iter().for_each(|path| fs::write(path, "").expect("write"));
        std::os::unix::fs::symlink(&wal, dir.path().join("pg_wal")).expect("symlink");
        let found = external_dirs(Files::of(None), dir.path(), None).expect("readable");
        assert_eq!(found[0].ours, [own]);
    }

    #[test]
    fn wal_directory_names_are_recognized() {
        for name in [
            "000000010000000000000002",
            "00000002.history",
            "000000010000000000000003.partial",
            "000000010000000000000002.00000028.backup",
            "archive_status",
            "RECOVERYXLOG",
            "RECOVERYXLOG.pgbackrest.tmp",
            "surus.disk",
        ] {
            assert!(is_wal_name(name), "{name}");
        }
        for name in ["000000010000000000000002.gz", "notes.txt", "0000000", "PG_VERSION"] {
            assert!(!is_wal_name(name), "{name}");
        }
    }

    #[test]
    fn tablespace_directory_of_another_version_is_excluded() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (data, space) = (dir.path().join("data"), dir.path().join("space"));
        fs::create_dir_all(data.join("pg_tblspc")).expect("mkdir");
        fs::write(data.join("PG_VERSION"), "15\n").expect("write");
        for name in ["PG_15_202209061", "PG_14_202107181", "PG_15_", "PG_15_mine", "mine"] {
            fs::create_dir_all(space.join(name)).expect("mkdir");
        }
        std::os::unix::fs::symlink(&space, data.join("pg_tblspc/16400")).expect("symlink");
        for catalog in [Some("202209061"), None] {
            let found = external_dirs(Files::of(None), &data, catalog).expect("readable");
            assert_eq!(found.len(), 1);
            assert_eq!(found[0].ours.len(), 1);
            assert!(found[0].ours[0].ends_with("PG_15_202209061"));
            fs::create_dir_all(data.join("pg_wal"))
                .expect("a real pg_wal directory is not external");
        }
        let (symlink_loop, files) = (data.join("pg_tblspc/7"), Files::of(None));
        std::os::unix::fs::symlink(&symlink_loop, &symlink_loop).expect("symlink");
        assert!(external_dirs(files, &data, None).is_err(), "the symlink cannot be resolved");
    }
}
