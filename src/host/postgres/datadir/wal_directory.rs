//! Determines whether a separate WAL directory can be filled.
//!
//! initdb and pg_basebackup reject a directory with any entry, including a hidden one.
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use surus_pure::postgres::wal::is_tool_directory;
use surus_pure::problem::{Problem, problem};

use super::external_dirs::wal_in;
use super::remove::remove_durably;
use crate::os::fs::is_not_data;
use crate::postgres::DataDir;

impl DataDir<'_> {
    /// Returns the directory for the WAL if `waldir` is configured. That is its subdirectory
    /// `pg_wal` if it has entries such as `lost+found`, which the tools reject. This call blocks.
    pub(crate) fn usable_waldir(&self, waldir: &Path) -> Result<PathBuf, Problem> {
        let inside = waldir.join("pg_wal");
        let entries = self.waldir_entries(waldir)?;
        let is_nested = entries.iter().any(|path| is_not_data(path) || *path == inside);
        Ok(if is_nested { inside } else { waldir.to_owned() })
    }

    /// Returns all entries of a WAL directory, except those that [`DataDir::remove_tool_dirs`]
    /// removes. This call blocks.
    pub(crate) fn waldir_entries(&self, dir: &Path) -> Result<Vec<PathBuf>, Problem> {
        let mut entries = self.all_entries(dir)?;
        entries.retain(|path| !is_tool_dir(path));
        Ok(entries)
    }

    /// Removes the working directories of backup tools from a WAL directory that is about to be
    /// filled. They are kept if the directory contains WAL, because its server may still use them.
    /// This call blocks.
    pub(crate) fn remove_tool_dirs(&self, dir: &Path) -> Result<(), Problem> {
        if !wal_in(self.files(), dir)?.is_empty() {
            return Ok(());
        }
        let mut entries = self.all_entries(dir)?;
        entries.retain(|path| is_tool_dir(path));
        remove_durably(self.files(), &entries)
    }

    fn all_entries(&self, dir: &Path) -> Result<Vec<PathBuf>, Problem> {
        let list = || -> io::Result<Vec<PathBuf>> {
            fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect()
        };
        match self.files().below(dir, list) {
            Ok(mut entries) => {
                entries.sort();
                Ok(entries)
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(problem!("could not read {}: {error}", dir.display())),
        }
    }
}

fn is_tool_dir(path: &Path) -> bool {
    path.file_name().is_some_and(|name| is_tool_directory(&name.to_string_lossy()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::Server;

    #[test]
    fn tool_directories_are_removed_only_after_the_wal() {
        let dir = tempfile::tempdir().expect("a directory");
        let (server, wal) = (Server::example(dir.path()), dir.path().join("wal"));
        for name in [".wal-e/prefetch", ".wal-g", "walg_data", "archive_status", "mine"] {
            fs::create_dir_all(wal.join(name)).expect("mkdir");
        }
        assert_eq!(server.data().usable_waldir(&wal), Ok(wal.clone()));
        server.data().remove_tool_dirs(&wal).expect("readable");
        assert_eq!(server.data().entry_count(&wal), Ok(5));
        fs::remove_dir(wal.join("archive_status")).expect("rmdir");
        server.data().remove_tool_dirs(&wal).expect("removed");
        assert_eq!(server.data().all_entries(&wal), Ok(vec![wal.join("mine")]));
        fs::write(wal.join(".unknown"), "").expect("written");
        assert_eq!(server.data().usable_waldir(&wal), Ok(wal.join("pg_wal")));
    }
}
