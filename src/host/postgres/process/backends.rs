//! PostgreSQL's processes that work in a data directory, also after it was renamed or unmounted.
//!
//! The postmaster changes into its data directory, and everything it forks stays there. A path says
//! too little: a directory can be renamed, and its file system taken off the tree, under a server
//! that goes on writing. So a working directory counts by its path *or* by the file that it is.
use std::collections::BTreeSet;
use std::ffi::CString;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

use crate::os::procfs::{looked, pids, read};
use surus_pure::config::is_server_name;
use surus_pure::problem::{Problem, ResultExt, problem};

/// The kernel appends this to the path of a directory that was removed.
const DELETED: &str = " (deleted)";

/// Identity of a directory, independent of its name: device and inode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirId {
    device: (u32, u32),
    inode: u64,
}

impl DirId {
    /// Identity of `name` below an open directory, from the kernel's cache without asking a file
    /// server; no allocation, no file descriptor.
    ///
    /// # Errors
    /// The kernel's.
    pub fn at(dir: impl AsFd, name: &std::ffi::CStr) -> rustix::io::Result<DirId> {
        let found = statx(dir, name, AtFlags::STATX_DONT_SYNC, StatxFlags::INO)?;
        Ok(DirId { device: (found.stx_dev_major, found.stx_dev_minor), inode: found.stx_ino })
    }

    /// Identity of the working directory of a process; `None` when the process ended, or works at
    /// `/` as a server does before it changes to its data directory.
    ///
    /// # Errors
    /// It could not be read.
    pub fn of_process(pid: i32) -> Result<Option<DirId>, Problem> {
        let root = DirId::of(Path::new("/")).context("could not see /")?;
        let found = looked(pid, "cwd", DirId::of(Path::new(&format!("/proc/{pid}/cwd"))))?;
        Ok(found.filter(|found| *found != root))
    }

    /// Identity of the directory at a path, links followed.
    ///
    /// # Errors
    /// The kernel's.
    pub fn of(path: &Path) -> io::Result<DirId> {
        Ok(DirId::at(CWD, &CString::new(path.as_os_str().as_bytes())?)?)
    }
}

/// A process of PostgreSQL's server program that lives in a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inhabitant {
    /// Process id.
    pub pid: i32,
    /// A child of a postmaster (its title says what it does), or a server of one session, not a postmaster.
    pub backend: bool,
    /// Process title (/proc/PID/cmdline).
    pub title: String,
}

impl Inhabitant {
    fn new(pid: i32, title: String) -> Inhabitant {
        let backend = title.starts_with("postgres:") || is_alone(&title);
        Inhabitant { pid, backend, title }
    }

    /// True for `postgres --single`, which has no postmaster: the crash recovery before pg_rewind, a step of initdb,
    /// or an operator's session. No client reaches it.
    pub fn is_alone(&self) -> bool {
        is_alone(&self.title)
    }
}

/// PostgreSQL knows these words in the first place only.
fn is_alone(title: &str) -> bool {
    matches!(title.split('\0').nth(1), Some("--single" | "--boot"))
}

/// The working directories that count: the one at the configured path, and those held.
#[derive(Clone, Debug)]
pub struct Place {
    path: PathBuf,
    dirs: Vec<DirId>,
}

impl Place {
    /// Counts the directory at the path, and `also`: one that was once there.
    ///
    /// # Errors
    /// The path cannot be resolved; an absent directory is no error.
    pub fn new(data_dir: &Path, also: Option<DirId>) -> Result<Place, Problem> {
        Ok(Place { path: real_path(data_dir)?, dirs: also.into_iter().collect() })
    }

    /// Every process of PostgreSQL's server program that works here. Blocks.
    ///
    /// # Errors
    /// A process could not be read: it may be one of them.
    pub fn inhabitants(&self) -> Result<Vec<Inhabitant>, Problem> {
        let mut found = Vec::new();
        for pid in pids()? {
            if self.holds(pid)? {
                let title = read(pid, "cmdline")?.unwrap_or_default();
                found.push(Inhabitant::new(pid, String::from_utf8_lossy(&title).into_owned()));
            }
        }
        Ok(found)
    }

    /// True when the process is alive, is PostgreSQL, and works here.
    ///
    /// # Errors
    /// Where that cannot be seen.
    pub fn holds(&self, pid: i32) -> Result<bool, Problem> {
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

/// True when the process runs PostgreSQL's server program, by its name.
///
/// # Errors
/// Where that cannot be seen.
pub fn is_server(pid: i32) -> Result<bool, Problem> {
    let name = read(pid, "comm")?.unwrap_or_default();
    Ok(is_server_name(name.trim_ascii_end()))
}

/// The directories in which PostgreSQL's server programs work on this host. Blocks.
///
/// # Errors
/// A process could not be read: it may be one of them.
pub(crate) fn servers() -> Result<BTreeSet<PathBuf>, Problem> {
    let mut found = BTreeSet::new();
    for pid in pids()? {
        if is_server(pid)? {
            found.extend(working_directory(pid)?);
        }
    }
    Ok(found)
}

/// True unless the process has ended; a zombie counts as ended.
///
/// # Errors
/// Where that cannot be seen.
pub fn is_working(pid: i32) -> Result<bool, Problem> {
    Ok(working_directory(pid)?.is_some())
}

/// Working directory of a process; `None` for zombies, which have none.
fn working_directory(pid: i32) -> Result<Option<PathBuf>, Problem> {
    looked(pid, "cwd", fs::read_link(format!("/proc/{pid}/cwd")))
}

/// The path without symbolic links, also where its last directories are absent.
pub(crate) fn real_path(path: &Path) -> Result<PathBuf, Problem> {
    match (fs::canonicalize(path), path.parent(), path.file_name()) {
        (Ok(real), ..) => Ok(real),
        (Err(error), ..) if error.kind() != io::ErrorKind::NotFound => {
            Err(problem!("could not look at {}: {error}", path.display()))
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
    fn only_a_server_for_clients_is_a_postmaster() {
        let is_backend = |title: &str| Inhabitant::new(7, title.replace(' ', "\0")).backend;
        assert!(!is_backend("/usr/bin/postgres -D --single") && !is_backend("postgres"));
        assert!(is_backend("/usr/bin/postgres --single -D /data template1"));
        assert!(is_backend("postgres --boot -F") && is_backend("postgres: checkpointer"));
    }

    /// It goes on writing to files that have no name any more.
    #[test]
    fn a_server_in_a_removed_directory_lives_there() {
        let home = tempfile::tempdir().expect("a directory");
        let server = Server::example(home.path());
        let (running, data) = (Process::start(&server, "postgres", ""), &server.data_dir);
        let holds = |dir: &Path| Place::new(dir, None).and_then(|place| place.holds(running.pid()));
        let (before, elsewhere) = (holds(data), holds(home.path()));
        fs::remove_dir_all(data).expect("it was made");
        let after = holds(data);
        assert_eq!((before, elsewhere, after), (Ok(true), Ok(false), Ok(true)));
    }

    /// There a server works before it changes to its data directory, and many another program.
    #[test]
    fn a_process_at_the_root_lives_nowhere() {
        let dir = tempfile::tempdir().expect("a directory");
        let lives_in = |place: &Path| {
            let mut process = std::process::Command::new("sleep");
            let mut process = process.arg("60").current_dir(place).spawn().expect("it starts");
            let seen = DirId::of_process(process.id().cast_signed());
            process.kill().and_then(|()| process.wait()).expect("it ends");
            seen
        };
        assert_eq!(lives_in(Path::new("/")), Ok(None));
        assert_eq!(lives_in(dir.path()), Ok(DirId::of(dir.path()).ok()));
        assert!(Place::new(&dir.path().join("not/yet/there"), None).is_ok());
    }

    /// A server that is not seen is started a second time.
    #[test]
    fn a_server_is_known_by_each_of_its_names() {
        let dir = tempfile::tempdir().expect("a directory");
        let counts = |name: &str| {
            let program = dir.path().join(name);
            std::os::unix::fs::symlink("/bin/sh", &program).expect("a link");
            let mut shell = std::process::Command::new(program);
            shell.args(["-c", "echo; read line"]).stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut shell = shell.spawn().expect("it runs");
            // Until it says something the kernel may show another name.
            shell.stdout.take().expect("a pipe").read_exact(&mut [0]).expect("it begins");
            let seen = is_server(shell.id().cast_signed());
            shell.wait().expect("it ends with its input");
            seen
        };
        assert_eq!(SERVER_NAMES.map(counts), [Ok(true), Ok(true), Ok(true)]);
        assert_eq!(counts("postgresql"), Ok(false));
    }
}
