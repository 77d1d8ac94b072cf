//! Lists the directories, files and tablespaces of the source.
use std::collections::BTreeSet;
use std::path::PathBuf;

use futures_util::TryStreamExt;
use tokio_postgres::types::Type;

use super::source::{Source, column, failed};
use surus_pure::postgres::delta::files::{self, Entry, File};
use surus_pure::problem::{Problem, problem};

/// Lists one directory. A file or directory that vanishes meanwhile is left out.
const ENTRIES: &str = "SELECT textsend(name), size, isdir \
    FROM pg_ls_dir($1, true, false) AS name, pg_stat_file($1 || '/' || name, true) \
    WHERE size IS NOT NULL";

/// Lists the tablespaces. The location of an in-place tablespace is a relative path.
const TABLESPACES: &str = "SELECT name::oid, pg_tablespace_location(name::oid) \
    FROM pg_ls_dir('pg_tblspc') AS name WHERE name ~ '^[1-9][0-9]*$'";

/// The contents of a copy. Paths are relative to the data directory.
#[derive(Default)]
pub(super) struct Listing {
    pub dirs: BTreeSet<String>,
    /// The files, sorted by path.
    pub files: Vec<File>,
    /// The path of each tablespace's link, and its location on the source.
    pub tablespaces: Vec<(String, PathBuf)>,
}

impl Listing {
    pub async fn read(source: &Source) -> Result<Listing, Problem> {
        let mut listing = Listing::default();
        let mut pending = vec![String::new()];
        // A tablespace inside the data directory must be listed only once, through its link.
        let mut skipped = BTreeSet::from([PathBuf::from("pg_tblspc")]);
        let version_dir = source.server.tablespace_dir();
        let rows = source.session.client().query(TABLESPACES, &[]).await;
        for row in rows.map_err(|error| failed(&error))? {
            let link = format!("pg_tblspc/{}", column::<u32>(&row, 0)?);
            let location = PathBuf::from(column::<String>(&row, 1)?);
            if let Ok(inside) = location.strip_prefix(&source.server.data_dir) {
                skipped.insert(inside.join(&version_dir));
            }
            // Other versions' directories in the same location belong to other clusters.
            pending.push(files::join(&link, &version_dir));
            listing.dirs.insert(link.clone());
            listing.tablespaces.push((link, location));
        }
        listing.dirs.insert("pg_tblspc".into());
        while let Some(dir) = pending.pop() {
            if skipped.contains(std::path::Path::new(&dir)) {
                continue;
            }
            let is_emptied = files::is_emptied(&dir);
            let mut entries = if is_emptied { Vec::new() } else { entries(source, &dir).await? };
            files::select(&dir, &mut entries)?;
            for Entry { name, size, is_dir } in entries {
                let path = files::join(&dir, &name);
                if is_dir {
                    pending.push(path);
                } else {
                    listing.files.push(File { path: path.into(), size, local_size: 0 });
                }
            }
            listing.dirs.insert(dir);
        }
        listing.files.sort_unstable_by(|one, other| one.path.cmp(&other.path));
        listing.files.dedup_by(|one, other| one.path == other.path);
        Ok(listing)
    }

    pub fn file_mut(&mut self, path: &str) -> Option<&mut File> {
        let index = self.files.binary_search_by(|file| (*file.path).cmp(path)).ok()?;
        self.files.get_mut(index)
    }
}

/// Returns the entries of one directory of the source.
pub(super) async fn entries(source: &Source, dir: &str) -> Result<Vec<Entry>, Problem> {
    let dir = if dir.is_empty() { "." } else { dir };
    let rows = source.session.client().query_typed_raw(ENTRIES, [(dir, Type::TEXT)]).await;
    let mut rows = std::pin::pin!(rows.map_err(|error| failed(&error))?);
    let mut entries = Vec::new();
    while let Some(row) = rows.try_next().await.map_err(|error| failed(&error))? {
        let name = String::from_utf8(column(&row, 0)?).map_err(|error| {
            let name = error.as_bytes().escape_ascii();
            problem!("the source's file name {dir}/{name} is not UTF-8; rename or remove the file")
        })?;
        let size = column::<i64>(&row, 1)?.try_into().unwrap_or(0);
        entries.push(Entry { name, size, is_dir: column(&row, 2)? });
    }
    Ok(entries)
}
