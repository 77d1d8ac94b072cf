//! Prepares the local directories for a transfer and completes the copy, in a crash-safe order.
use std::collections::BTreeSet;
use std::fs::{File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{Advice, FallocateFlags, Mode};

use super::links::{Link, WAL};
use super::local::{AtPath, entries, is_absent, metadata, open};
use super::source::ServerFacts;
use super::survey::Survey;
use crate::postgres::datadir::staging::syncfs_reports_errors;
use surus_pure::postgres::delta::{control_file, files};
use surus_pure::problem::Problem;

const ARCHIVE_STATUS: &str = "pg_wal/archive_status";

/// A data directory without `pg_control`, which the transfer may write to.
pub(super) struct Target {
    pub data_dir: PathBuf,
    pub file_mode: u32,
    dirs: BTreeSet<String>,
    /// One open directory on each file system. syncfs reports only the write errors that occur
    /// after its file descriptor was opened.
    file_systems: Vec<(u64, PathBuf, File)>,
}

impl Target {
    /// Makes the directory unstartable, removes what is obsolete, and creates `dirs` and the links.
    pub fn prepare(
        Survey { data_dir, links, obsolete }: Survey,
        mut dirs: BTreeSet<String>,
        server: &ServerFacts,
    ) -> Result<Target, Problem> {
        let (dir_mode, file_mode) =
            if server.has_group_access { (0o750, 0o640) } else { (0o700, 0o600) };
        rustix::process::umask(Mode::from_raw_mode(0o777 & !dir_mode));
        // `pg_control` is removed first: PostgreSQL would start on a backup without its label.
        for name in [control_file::PATH, "backup_label", "surus.copy"] {
            let path = data_dir.join(name);
            remove(&path)?;
            if let Some(parent) = path.parent().filter(|parent| parent.exists()) {
                flush(parent)?;
            }
        }
        // A new tablespace may reuse the location of a dropped one. Its link is created before the
        // old link is removed, so that a later attempt always recognizes the location as its own.
        let new_links = || links.used.iter().filter(|link| !link.exists);
        new_links().filter(|link| link.path != WAL).try_for_each(|new| link(&data_dir, new))?;
        obsolete.iter().try_for_each(|path| remove(path))?;
        new_links().filter(|link| link.path == WAL).try_for_each(|new| link(&data_dir, new))?;
        links.used.iter().try_for_each(|link| create_dir(&link.location))?;

        dirs.extend([WAL, ARCHIVE_STATUS].map(String::from));
        let mut file_systems: Vec<(u64, PathBuf, File)> = Vec::new();
        for dir in dirs.iter().map(|dir| data_dir.join(dir)) {
            create_dir(&dir)?;
            let open = File::open(&dir).at("open", &dir)?;
            let found = open.metadata().at("examine", &dir)?;
            if found.mode() & 0o777 != dir_mode {
                match open.set_permissions(Permissions::from_mode(dir_mode)) {
                    // The top of a mounted file system may belong to root.
                    Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
                    changed => changed.at("set the mode of", &dir)?,
                }
            }
            if file_systems.iter().all(|(device, ..)| *device != found.dev()) {
                file_systems.push((found.dev(), dir, open));
            }
        }
        Ok(Target { data_dir, file_mode, dirs, file_systems })
    }

    pub fn remove(&self, path: &str) -> Result<(), Problem> {
        remove(&self.data_dir.join(path))
    }

    /// Creates a file that consists of `size` zeros.
    pub fn allocate(&self, path: &str, size: u64) -> Result<(), Problem> {
        let path = self.data_dir.join(path);
        let file = open(&path)?;
        let allocated = match rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, size) {
            Err(rustix::io::Errno::OPNOTSUPP) => file.set_len(size),
            allocated => allocated.map_err(io::Error::from),
        };
        allocated.at("write", &path)
    }

    /// Flushes all files, and then writes the two that make the directory a startable backup.
    pub fn finish(self, label: &[u8], control: &[u8]) -> Result<(), Problem> {
        // Linux keeps a page that it failed to write in its cache. The next attempt would read the
        // page from there and find nothing to fetch.
        self.flush_all().inspect_err(|_| drop(self.for_each_file(evict)))?;
        write(&self.data_dir.join("backup_label"), label)?;
        flush(&self.data_dir)?;
        let path = self.data_dir.join(control_file::PATH);
        let temporary = path.with_extension("tmp");
        write(&temporary, control)?;
        std::fs::rename(&temporary, &path).at("create", &path)?;
        flush(&self.data_dir.join("global"))
    }

    fn flush_all(&self) -> Result<(), Problem> {
        for (_, dir, open) in &self.file_systems {
            rustix::fs::syncfs(open).map_err(io::Error::from).at("flush", dir)?;
        }
        if syncfs_reports_errors() { Ok(()) } else { self.for_each_file(flush) }
    }

    fn for_each_file(&self, action: fn(&Path) -> Result<(), Problem>) -> Result<(), Problem> {
        for dir in self.dirs.iter().map(|dir| self.data_dir.join(dir)) {
            for name in entries(&dir)? {
                if !files::is_preserved(&name.to_string_lossy()) {
                    action(&dir.join(name))?;
                }
            }
        }
        Ok(())
    }
}

fn write(path: &Path, contents: &[u8]) -> Result<(), Problem> {
    let mut file = open(path)?;
    file.write_all(contents).and_then(|()| file.sync_all()).at("write", path)
}

fn flush(path: &Path) -> Result<(), Problem> {
    File::open(path).and_then(|file| file.sync_all()).at("flush", path)
}

/// Removes a file from the page cache.
fn evict(path: &Path) -> Result<(), Problem> {
    let file = File::open(path).at("open", path)?;
    rustix::fs::fadvise(file, 0, None, Advice::DontNeed).map_err(io::Error::from).at("evict", path)
}

fn create_dir(path: &Path) -> Result<(), Problem> {
    std::fs::create_dir_all(path).at("create", path)
}

/// Removes a file, a link or an empty directory. A directory with preserved contents remains.
fn remove(path: &Path) -> Result<(), Problem> {
    let is_dir = metadata(path)?.is_some_and(|found| found.is_dir());
    match if is_dir { std::fs::remove_dir(path) } else { std::fs::remove_file(path) } {
        Err(error) if is_absent(&error) || error.kind() == ErrorKind::DirectoryNotEmpty => Ok(()),
        removed => removed.at("remove", path),
    }
}

/// Creates a link durably, before any data is stored in its location.
fn link(data_dir: &Path, link: &Link) -> Result<(), Problem> {
    let path = data_dir.join(&link.path);
    let parent = path.with_file_name("");
    create_dir(&parent)?;
    remove(&path)?;
    symlink(&link.location, &path).at("create", &path)?;
    flush(&parent)?;
    flush(data_dir)
}
