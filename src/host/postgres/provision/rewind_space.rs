//! Calculates the disk space that pg_rewind needs on each file system.
//!
//! pg_rewind copies the source's new files, including all of its WAL, and extends files that have
//! grown. It overwrites changed blocks in place. It removes and truncates files last, so the space
//! that this frees is not treated as available.
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::os::fs::is_absent;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::client::session::Session;
use surus_pure::problem::{Problem, ResultExt};

/// Allocation unit of the common file systems, in bytes.
const BLOCK_BYTES: u64 = 4096;

/// Lists the source's files with the two functions that the rewind user must be able to execute.
/// The query skips the directories that pg_rewind omits, as listed in its manual.
const FILES_QUERY: &str = "SET statement_timeout = '10min';
WITH RECURSIVE entry(path, size, is_dir) AS (
    SELECT '.'::text, 0::bigint, true
    UNION ALL
    SELECT entry.path || '/' || name, stat.size, stat.isdir
    FROM entry, pg_catalog.pg_ls_dir(entry.path, true, false) name,
        pg_catalog.pg_stat_file(entry.path || '/' || name, true) stat
    WHERE entry.is_dir AND name !~ '^pgsql_tmp' AND name NOT IN ('pg_dynshmem', 'pg_notify',
        'pg_replslot', 'pg_serial', 'pg_snapshots', 'pg_stat_tmp', 'pg_subtrans')),
tablespace AS MATERIALIZED (
    SELECT oid::text AS id, pg_catalog.pg_tablespace_location(oid) AS location
    FROM pg_catalog.pg_tablespace)
SELECT pg_catalog.substr(path, 3), size, location
FROM entry LEFT JOIN tablespace
    ON path LIKE './pg_tblspc/%' AND id = pg_catalog.split_part(path, '/', 3)
WHERE NOT is_dir";

#[derive(Clone, Debug)]
pub(crate) struct SourceFile {
    /// Path relative to the data directory.
    path: PathBuf,
    bytes: u64,
    /// Location of the file's tablespace, if that is outside the data directory.
    tablespace: Option<PathBuf>,
}

/// Lists the files that pg_rewind would compare with the local ones.
pub(crate) async fn source_files(session: &Session) -> Result<Vec<SourceFile>, Problem> {
    let mut files = Vec::new();
    for row in session.rows(FILES_QUERY).await? {
        let column = |index: usize| row.try_get(index).ok().flatten().unwrap_or_default();
        files.push(SourceFile {
            path: column(0).into(),
            bytes: column(1).parse::<u64>().context("the source reported an invalid file size")?,
            tablespace: Some(PathBuf::from(column(2))).filter(|path| path.is_absolute()),
        });
    }
    Ok(files)
}

/// The space that pg_rewind will allocate on one file system.
#[derive(Clone, Debug)]
pub(crate) struct Growth {
    /// An existing directory on the file system.
    dir: PathBuf,
    /// Number of additional bytes.
    pub(crate) bytes: u64,
    /// True for the file system of `pg_wal`.
    pub(crate) holds_wal: bool,
}

impl Server {
    /// Returns the growth of each file system in a rewind to a source with these files.
    pub(crate) async fn rewind_growth(
        &self,
        source: Vec<SourceFile>,
    ) -> Result<Vec<Growth>, Problem> {
        let server = self.clone();
        blocking(move || {
            let dir = &server.data_dir;
            let measured = server.files().below(dir, || growth(dir, &source));
            measured.context(format_args!("could not read the file sizes in {}", dir.display()))
        })
        .await?
    }

    /// Fails unless every file system has space for its growth and a safety margin.
    pub(crate) async fn check_growth(&self, growth: Vec<Growth>) -> Result<(), Problem> {
        let server = self.clone();
        let fits = move |one: &Growth| server.data().check_free_space_in(&one.dir, one.bytes, true);
        let checked = blocking(move || growth.iter().try_for_each(fits)).await?;
        checked.context("not enough disk space to start pg_rewind")
    }
}

fn growth(data_dir: &Path, source: &[SourceFile]) -> io::Result<Vec<Growth>> {
    let (_, wal_device) = nearest_directory(&data_dir.join("pg_wal"))?;
    let mut by_device = BTreeMap::<u64, Growth>::new();
    for file in source {
        let (parent, present) = destination(data_dir, file)?;
        let added = blocks(file.bytes).saturating_sub(blocks(present)).saturating_mul(BLOCK_BYTES);
        if added == 0 {
            continue;
        }
        let (dir, device) = nearest_directory(&parent)?;
        let empty = || Growth { dir: dir.to_owned(), bytes: 0, holds_wal: device == wal_device };
        let total = by_device.entry(device).or_insert_with(empty);
        total.bytes = total.bytes.saturating_add(added);
        // The shortest path is the most useful one in an error message.
        if dir.as_os_str().len() < total.dir.as_os_str().len() {
            dir.clone_into(&mut total.dir);
        }
    }
    Ok(by_device.into_values().collect())
}

fn blocks(bytes: u64) -> u64 {
    bytes.div_ceil(BLOCK_BYTES)
}

/// Returns the directory into which pg_rewind writes `file`, and the current size of the file.
fn destination(data_dir: &Path, file: &SourceFile) -> io::Result<(PathBuf, u64)> {
    let prefix = |depth: usize| data_dir.join(file.path.iter().take(depth).collect::<PathBuf>());
    // Other top-level symlinks, such as `log`, are removed for the duration of the rewind.
    if !file.path.starts_with("pg_wal") && prefix(1).is_symlink() {
        return Ok((data_dir.to_owned(), 0));
    }
    // pg_rewind links a new tablespace to the location that it has on the source.
    if let Some(location) = &file.tablespace
        && !prefix(2).try_exists()?
    {
        return Ok((location.clone(), 0));
    }
    let path = data_dir.join(&file.path);
    let present = match fs::metadata(&path) {
        Err(error) if is_absent(&error) => 0,
        found => found?.len(),
    };
    Ok((path.parent().unwrap_or(data_dir).to_owned(), present))
}

/// Returns `dir` or its nearest existing ancestor, with its device number.
fn nearest_directory(dir: &Path) -> io::Result<(&Path, u64)> {
    for ancestor in dir.ancestors() {
        match fs::metadata(ancestor) {
            Err(error) if is_absent(&error) => {}
            found => return Ok((ancestor, found?.dev())),
        }
    }
    Err(io::ErrorKind::NotFound.into())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// `/proc` and `/dev` serve as other file systems; nothing is written to them.
    #[test]
    fn growth_counts_new_and_extended_files_per_file_system() {
        let home = tempfile::tempdir().expect("a directory");
        let data = home.path();
        fs::create_dir(data.join("base")).expect("mkdir");
        for name in ["grown", "shrunk", "dropped"] {
            fs::write(data.join("base").join(name), [0; 8192]).expect("write");
        }
        for name in ["pg_wal", "log"] {
            symlink("/proc", data.join(name)).expect("symlink");
        }
        let file = |path: &str, blocks: u64, tablespace: Option<&str>| SourceFile {
            path: path.into(),
            bytes: blocks * BLOCK_BYTES,
            tablespace: tablespace.map(PathBuf::from),
        };
        let source = [
            file("base/grown", 3, None),
            file("base/shrunk", 1, None),
            file("base/5/new", 10, None),
            file("log/postgresql.log", 100, None),
            file("pg_wal/000000020000000000000003", 4096, None),
            file("pg_tblspc/16384/PG_15_1/5/new", 7, Some("/dev/absent")),
        ];
        let found = growth(data, &source).expect("readable");
        let of = |dir: &Path| {
            let one = found.iter().find(|one| one.dir == dir).expect("a file system");
            (one.bytes / BLOCK_BYTES, one.holds_wal)
        };
        assert_eq!(of(data), (111, false));
        assert_eq!(of(&data.join("pg_wal")), (4096, true));
        assert_eq!(of(Path::new("/dev")), (7, false));
    }
}
