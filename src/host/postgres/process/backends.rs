//! Finds the PostgreSQL processes that use a data directory, even after it has been renamed or
//! unmounted.
//!
//! The postmaster changes to its data directory, and all of its children inherit that working
//! directory. Comparing paths is not enough, because the directory can be renamed or its file
//! system detached while the server keeps writing. A working directory therefore matches by path
//! *or* by device and inode.
use std::collections::BTreeSet;
use std::ffi::CString;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

use crate::os::procfs::{interpret_read, pids, read};
use surus_pure::config::is_server_name;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Suffix that the kernel appends to the path of a removed directory.
const DELETED: &str = " (deleted)";

/// Identity of a directory, independent of its name: device and inode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirId {
    device: (u32, u32),
    inode: u64,
}

impl DirId {
    /// Returns the identity of `name` relative to an open directory. Uses the kernel's cache
    /// without contacting a file server, and needs no allocation or file descriptor.
    ///
    /// # Errors
    /// Returns the error of the system call.
    pub fn at(dir: impl AsFd, name: &std::ffi::CStr) -> rustix::io::Result<DirId> {
        let found = statx(dir, name, AtFlags::STATX_DONT_SYNC, StatxFlags::INO)?;
        Ok(DirId { device: (found.stx_dev_major, found.stx_dev_minor), inode: found.stx_ino })
    }

    /// Returns the identity of a process's working directory. Returns `None` if it has exited or is
    /// in `/`, like a server that has not yet changed to its data directory.
    ///
    /// # Errors
    /// Returns an error if the working directory cannot be read.
    pub fn of_process(pid: i32) -> Result<Option<DirId>, Problem> {
        let root = DirId::of(Path::new("/")).context("could not stat /")?;
        let found = interpret_read(pid, "cwd", DirId::of(Path::new(&format!("/proc/{pid}/cwd"))))?;
        Ok(found.filter(|found| *found != root))
    }

    /// Returns the identity of the directory at `path`, following symlinks.
    ///
    /// # Errors
    /// Returns the error of the system call.
    pub fn of(path: &Path) -> io::Result<DirId> {
        Ok(DirId::at(CWD, &CString::new(path.as_os_str().as_bytes())?)?)
    }
}

/// A `postgres` process whose working directory is a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerProcess {
    pub pid: i32,
    /// Whether this is a child of a postmaster (recognized by its title) or a single-user server,
    /// as opposed to a postmaster.
    pub backend: bool,
    /// Process title (/proc/PID/cmdline).
    pub title: String,
}

impl ServerProcess {
    fn new(pid: i32, title: String) -> ServerProcess {
        let backend = title.starts_with("postgres:") || is_single_user(&title);
        ServerProcess { pid, backend, title }
    }

    /// Returns true for `postgres --single`, which has no postmaster and accepts no clients. It may
    /// be the crash recovery before pg_rewind, a step of initdb, or an operator's session.
    pub fn is_single_user(&self) -> bool {
        is_single_user(&self.title)
    }
}

/// Returns true for a single-user or bootstrap command line. PostgreSQL requires that option first.
fn is_single_user(title: &str) -> bool {
    matches!(title.split('\0').nth(1), Some("--single" | "--boot"))
}

/// Matches the working directories of a server: the configured path and the tracked directories.
#[derive(Clone, Debug)]
pub struct DirMatcher {
    path: PathBuf,
    dirs: Vec<DirId>,
}

impl DirMatcher {
    /// Matches the directory at `data_dir`, and `also`, which was at that path earlier.
    ///
    /// # Errors
    /// Returns an error if the path cannot be resolved. A missing directory is not an error.
    pub fn new(data_dir: &Path, also: Option<DirId>) -> Result<DirMatcher, Problem> {
        Ok(DirMatcher { path: real_path(data_dir)?, dirs: also.into_iter().collect() })
    }

    /// Returns all `postgres` processes whose working directory matches. This call blocks.
    ///
    /// # Errors
    /// Returns an error if a process could not be inspected, because it might be a match.
    pub fn processes(&self) -> Result<Vec<ServerProcess>, Problem> {
        let mut found = Vec::new();
        for pid in pids()? {
            if self.matches(pid)? {
                let title = read(pid, "cmdline")?.unwrap_or_default();
                found.push(ServerProcess::new(pid, String::from_utf8_lossy(&title).into_owned()));
            }
        }
        Ok(found)
    }

    /// Returns true if the process is alive, is PostgreSQL, and has a matching working directory.
    ///
    /// # Errors
    /// Returns an error if the process cannot be inspected.
    pub fn matches(&self, pid: i32) -> Result<bool, Problem> {
        if !is_server(pid)? {
            return Ok(false);
        }
        let Some(link) = working_directory(pid)? else { return Ok(false) };
        if link == self.path || link == removed(&self.path) {
            return Ok(true);
        }
        let dir = if self.dirs.is_empty() { None } else { DirId::of_process(pid)? };
        Ok(dir.is_some_and(|dir| self.dirs.contains(&dir)))
    }
}

/// Returns true if the process name is that of the PostgreSQL server.
///
/// # Errors
/// Returns an error if the process cannot be inspected.
pub fn is_server(pid: i32) -> Result<bool, Problem> {
    let name = read(pid, "comm")?.unwrap_or_default();
    Ok(is_server_name(name.trim_ascii_end()))
}

/// Returns the working directories of this host's PostgreSQL server processes. This call blocks.
///
/// # Errors
/// Returns an error if a process could not be inspected, because it might be a server.
pub(crate) fn server_directories() -> Result<BTreeSet<PathBuf>, Problem> {
    let mut found = BTreeSet::new();
    for pid in pids()? {
        if is_server(pid)? {
            found.extend(working_directory(pid)?);
        }
    }
    Ok(found)
}

/// Returns true unless the process has exited. A zombie is treated as exited.
///
/// # Errors
/// Returns an error if the process cannot be inspected.
pub fn is_alive(pid: i32) -> Result<bool, Problem> {
    Ok(working_directory(pid)?.is_some())
}

/// Returns the working directory of a process, or `None` for a zombie, which has none.
fn working_directory(pid: i32) -> Result<Option<PathBuf>, Problem> {
    interpret_read(pid, "cwd", fs::read_link(format!("/proc/{pid}/cwd")))
}

/// Resolves the symlinks in `path`, even if its last components do not exist.
pub(crate) fn real_path(path: &Path) -> Result<PathBuf, Problem> {
    match (fs::canonicalize(path), path.parent(), path.file_name()) {
        (Ok(real), ..) => Ok(real),
        (Err(error), ..) if error.kind() != io::ErrorKind::NotFound => {
            Err(problem!("could not resolve path {}: {error}", path.display()))
        }
        (_, Some(parent), Some(name)) => Ok(real_path(parent)?.join(name)),
        _ => Ok(path.to_owned()),
    }
}

fn removed(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(DELETED);
    PathBuf::from(name)
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::process::Stdio;

    use super::*;
    use crate::postgres::Server;
    use crate::postgres::testing::Process;
    use surus_pure::config::SERVER_NAMES;

    #[test]
    fn single_user_server_and_children_are_not_postmasters() {
        let is_backend = |title: &str| ServerProcess::new(7, title.replace(' ', "\0")).backend;
        assert!(!is_backend("/usr/bin/postgres -D --single") && !is_backend("postgres"));
        assert!(is_backend("/usr/bin/postgres --single -D /data template1"));
        assert!(is_backend("postgres --boot -F") && is_backend("postgres: checkpointer"));
    }

    /// Such a server keeps writing to files that have been unlinked.
    #[test]
    fn server_in_removed_directory_is_still_matched() {
        let home = tempfile::tempdir().expect("a directory");
        let server = Server::example(home.path());
        let (running, data) = (Process::start(&server, "postgres", ""), &server.data_dir);
        let matches =
            |dir: &Path| DirMatcher::new(dir, None).and_then(|place| place.matches(running.pid()));
        let (before, elsewhere) = (matches(data), matches(home.path()));
        fs::remove_dir_all(data).expect("the directory exists");
        let after = matches(data);
        assert_eq!((before, elsewhere, after), (Ok(true), Ok(false), Ok(true)));
    }

    /// Many other programs run in `/`, as does a server before it enters its data directory.
    #[test]
    fn process_in_root_directory_has_no_dir_id() {
        let dir = tempfile::tempdir().expect("a directory");
        let dir_id_in = |place: &Path| {
            let mut process = std::process::Command::new("sleep");
            let mut process = process.arg("60").current_dir(place).spawn().expect("sleep starts");
            let observed = DirId::of_process(process.id().cast_signed());
            process.kill().and_then(|()| process.wait()).expect("sleep exits");
            observed
        };
        assert_eq!(dir_id_in(Path::new("/")), Ok(None));
        assert_eq!(dir_id_in(dir.path()), Ok(DirId::of(dir.path()).ok()));
        assert!(DirMatcher::new(&dir.path().join("not/yet/there"), None).is_ok());
    }

    /// A server that is not detected would be started a second time.
    #[test]
    fn server_is_recognized_by_each_process_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let is_recognized = |name: &str| {
            let program = dir.path().join(name);
            std::os::unix::fs::symlink("/bin/sh", &program).expect("a link");
            let mut shell = std::process::Command::new(program);
            shell.args(["-c", "echo; read line"]).stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut shell = shell.spawn().expect("the shell starts");
            // The kernel may report a different name until the process has produced output.
            shell
                .stdout
                .take()
                .expect("a pipe")
                .read_exact(&mut [0])
                .expect("the shell prints a line");
            let observed = is_server(shell.id().cast_signed());
            shell.wait().expect("the shell exits at the end of its input");
            observed
        };
        assert_eq!(SERVER_NAMES.map(is_recognized), [Ok(true), Ok(true), Ok(true)]);
        assert_eq!(is_recognized("postgresql"), Ok(false));
    }
}
