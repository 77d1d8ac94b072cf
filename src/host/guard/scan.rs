//! Finds and signals all PostgreSQL processes of one data directory without allocating.
//!
//! Backends call setsid, so a signal to a process group does not reach them. However, the
//! postmaster changes into its data directory, and every process that it forks stays there, even if
//! the directory is renamed or its file system is lazily unmounted. The directory is therefore
//! matched both by path and by file identity. Reading `/proc/PID/cwd` involves only the kernel, so
//! a hung disk cannot block the guard. A process that cannot be read is not assumed to be absent:
//! see [`Found::sure`].
use std::cell::Cell;
use std::ffi::CStr;
use std::io::{self, Write};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::str::FromStr;

use rustix::fs::{
    AtFlags, CWD, Mode, OFlags, RawDir, SeekFrom, StatxFlags, openat, readlinkat_raw, seek, statx,
};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, pidfd_send_signal};

use super::shared_page::PATH_BYTES_MAX;
use crate::postgres::process::backends::DirId;
use surus_pure::config::is_server_name;

/// Suffix that the kernel appends to the path of a removed directory.
const DELETED: &[u8] = b" (deleted)";

/// An open `/proc` and the data directory to search for.
pub struct Scan {
    proc: OwnedFd,
    root: Option<DirId>,
    /// Identity of the watched postmaster's working directory, whatever the path refers to now.
    dir: Cell<Option<DirId>>,
    path: [u8; PATH_BYTES_MAX],
    path_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found {
    pub count: usize,
    /// False if a process could not be read and may therefore belong to the data directory.
    pub sure: bool,
}

/// Result of checking one process.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Match {
    Yes,
    No,
    Unknown,
}

impl Scan {
    pub fn new(path: [u8; PATH_BYTES_MAX], path_bytes: usize) -> io::Result<Scan> {
        let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
        let proc = openat(CWD, c"/proc", flags, Mode::empty())?;
        let root = DirId::at(CWD, c"/").ok();
        Ok(Scan { proc, root, dir: Cell::new(None), path, path_bytes })
    }

    /// Also matches the working directory of process `pid` from now on. Ignores `/`, which is the
    /// working directory of a server that has only just started.
    pub fn follow(&self, pid: Pid) {
        let mut name = [0; 32];
        let Some(name) = file_name(&mut name, pid, "cwd") else { return };
        if let Ok(dir) = DirId::at(&self.proc, name)
            && Some(dir) != self.root
        {
            self.dir.set(Some(dir));
        }
    }

    /// Calls `each` for every process of the data directory.
    pub fn visit(&self, mut each: impl FnMut(&Scan, Pid)) -> Found {
        let mut found = Found { count: 0, sure: seek(&self.proc, SeekFrom::Start(0)).is_ok() };
        let mut buffer = [MaybeUninit::uninit(); 8192];
        let mut entries = RawDir::new(&self.proc, &mut buffer);
        while let Some(entry) = entries.next() {
            let Ok(entry) = entry else { return Found { sure: false, ..found } };
            let Some(pid) = parse(entry.file_name().to_bytes()) else { continue };
            match self.is_target(pid) {
                Match::No => {}
                Match::Unknown => found.sure = false,
                Match::Yes => {
                    found.count += 1;
                    each(self, pid);
                }
            }
        }
        found
    }

    /// Calls `each` for every child of the postmaster, and returns false if some may be missing. The
    /// cost does not depend on the other processes of the host.
    ///
    /// The list is exact only while the postmaster is stopped. A stopped postmaster cannot fork or
    /// reap a child, so no listed PID is reused.
    pub fn visit_children(&self, postmaster: Pid, mut each: impl FnMut(Pid)) -> bool {
        let (mut name, pid) = ([0; 48], postmaster.as_raw_nonzero());
        let name = write!(&mut name[..], "{pid}/task/{pid}/children\0").ok().map(|()| &name);
        let name = name.and_then(|name| CStr::from_bytes_until_nul(name).ok());
        let open = |name| openat(&self.proc, name, OFlags::CLOEXEC, Mode::empty()).ok();
        let Some(file) = name.and_then(open) else {
            // The kernel was built without CONFIG_PROC_CHILDREN.
            let is_child = |scan: &Scan, pid| scan.parent(pid) == Some(postmaster);
            return self.visit(|scan, pid| _ = is_child(scan, pid).then(|| each(pid))).sure;
        };
        // A space follows each number.
        let (mut buffer, mut number) = ([0_u8; 4096], 0_i32);
        loop {
            let Ok(length) = rustix::io::read(&file, &mut buffer[..]) else { return false };
            if length == 0 {
                return true;
            }
            for byte in &buffer[..length] {
                if byte.is_ascii_digit() {
                    number = number * 10 + i32::from(byte - b'0');
                } else if let Some(child) = Pid::from_raw(std::mem::take(&mut number)) {
                    each(child);
                }
            }
        }
    }

    /// Returns true if every process of the data directory descends from this postmaster.
    pub fn finds_only_family_of(&self, postmaster: Pid) -> bool {
        let mut is_alone = true;
        let seen = self.visit(|scan, pid| {
            let has_parent = |parent| parent == postmaster || scan.contains(parent);
            is_alone &=
                pid == postmaster || scan.parent(pid).is_some_and(has_parent) || scan.has_left(pid);
        });
        is_alone && seen.sure
    }

    /// Returns the last allocated PID, which changes whenever a process starts, or `None` if the
    /// kernel does not expose it.
    pub fn newest_process(&self) -> Option<u64> {
        let name = c"sys/kernel/ns_last_pid";
        let file = openat(&self.proc, name, OFlags::CLOEXEC, Mode::empty()).ok()?;
        let mut buffer = [0_u8; 32];
        let length = rustix::io::read(file, &mut buffer[..]).ok()?;
        std::str::from_utf8(&buffer[..length]).ok()?.trim().parse().ok()
    }

    /// Signals every process of the data directory.
    pub fn signal_all(&self, signal: Signal) -> Found {
        self.visit(|scan, pid| scan.signal(pid, signal))
    }

    /// Returns the postmaster: the data directory's process whose parent does not belong to it.
    pub fn postmaster(&self) -> Option<Pid> {
        let mut postmaster = None;
        self.visit(|scan, pid| {
            if scan.parent(pid).is_some_and(|parent| scan.is_target(parent) == Match::No) {
                postmaster = Some(pid);
            }
        });
        postmaster
    }

    /// Returns true if the process may be PostgreSQL and started at `start` (clock ticks since
    /// boot). Unreadable attributes are assumed to match.
    pub fn is_server_since(&self, pid: Pid, start: u64) -> bool {
        let started: Option<u64> = self.field_in_stat(pid, START_FIELD);
        self.is_server(pid) != Match::No && started.is_none_or(|at| at == start)
    }

    /// Returns true if the process certainly belongs to the data directory.
    fn contains(&self, pid: Pid) -> bool {
        self.is_target(pid) == Match::Yes
    }

    /// Returns true if the process has exited or runs another program.
    pub fn has_left(&self, pid: Pid) -> bool {
        self.is_target(pid) == Match::No
    }

    pub fn is_stopped_by_tracer(&self, pid: Pid) -> bool {
        self.field_in_stat(pid, STATE_FIELD) == Some('t')
    }

    /// Opens a pidfd, checks the process again and then signals it, because its PID may have been
    /// reused since the scan. Falls back to signaling by PID if no descriptor is available.
    fn signal(&self, pid: Pid, signal: Signal) {
        match pidfd_open(pid, PidfdFlags::empty()) {
            Ok(pidfd) if self.is_target(pid) == Match::Yes => {
                pidfd_send_signal(pidfd, signal).ok();
            }
            Ok(_) | Err(Errno::SRCH) => {}
            Err(_) if self.is_target(pid) == Match::Yes => {
                kill_process(pid, signal).ok();
            }
            Err(_) => {}
        }
    }

    fn is_target(&self, pid: Pid) -> Match {
        let is_server = self.is_server(pid);
        if is_server == Match::No {
            return Match::No;
        }
        match (is_server, self.cwd_is_data_dir(pid)) {
            (_, Match::No) => Match::No,
            (Match::Yes, Match::Yes) => Match::Yes,
            _ => Match::Unknown,
        }
    }

    /// Checks the process name, or the executable if no descriptor is available to read the name.
    fn is_server(&self, pid: Pid) -> Match {
        let mut buffer = [0; 64];
        match self.read(pid, "comm", &mut buffer) {
            Ok(name) => match_if(is_server_name(name.trim_ascii_end())),
            Err(error) if is_gone(error) => Match::No,
            Err(_) => self.runs_server(pid),
        }
    }

    fn runs_server(&self, pid: Pid) -> Match {
        self.link(pid, "exe", |link| {
            let link = link.strip_suffix(DELETED).unwrap_or(link);
            let name = link.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
            match_if(is_server_name(name))
        })
    }

    fn cwd_is_data_dir(&self, pid: Pid) -> Match {
        let path = &self.path[..self.path_bytes];
        let by_path = self.link(pid, "cwd", |link| {
            match_if(*link == *path || link.strip_suffix(DELETED) == Some(path))
        });
        let Some(dir) = self.dir.get() else { return by_path };
        let mut name = [0; 32];
        let Some(name) = file_name(&mut name, pid, "cwd") else { return Match::Unknown };
        match (by_path, DirId::at(&self.proc, name)) {
            (Match::Yes, _) => Match::Yes,
            (_, Ok(found)) if found == dir => Match::Yes,
            (Match::Unknown, _) => self.classify_unreadable(pid),
            (Match::No, Ok(_)) => Match::No,
            (Match::No, Err(error)) if is_gone(error) => Match::No,
            (Match::No, Err(_)) => self.classify_unreadable(pid),
        }
    }

    fn link(&self, pid: Pid, file: &str, check: impl Fn(&[u8]) -> Match) -> Match {
        let mut name = [0; 32];
        let mut buffer = [MaybeUninit::uninit(); PATH_BYTES_MAX + 16];
        let Some(name) = file_name(&mut name, pid, file) else { return Match::Unknown };
        match readlinkat_raw(&self.proc, name, &mut buffer[..]) {
            Ok((link, _)) => check(link),
            Err(error) if is_gone(error) => Match::No,
            Err(_) => self.classify_unreadable(pid),
        }
    }

    /// Classifies an unreadable process. It is not a match if it belongs to another OS user and the
    /// guard is not root. Otherwise the result is unknown.
    fn classify_unreadable(&self, pid: Pid) -> Match {
        let own = rustix::process::geteuid();
        let mut name = [0; 32];
        let Some(name) = file_name(&mut name, pid, "") else { return Match::Unknown };
        match statx(&self.proc, name, AtFlags::empty(), StatxFlags::UID) {
            Ok(found) if !own.is_root() && found.stx_uid != own.as_raw() => Match::No,
            Err(error) if is_gone(error) => Match::No,
            _ => Match::Unknown,
        }
    }

    pub fn parent(&self, pid: Pid) -> Option<Pid> {
        let number: u32 = self.field_in_stat(pid, PARENT_FIELD)?;
        i32::try_from(number).ok().and_then(Pid::from_raw)
    }

    fn field_in_stat<T: FromStr>(&self, pid: Pid, field: usize) -> Option<T> {
        let mut buffer = [0; 512];
        let stat = self.read(pid, "stat", &mut buffer).ok()?;
        // The name in parentheses may contain any character, so the fields follow the last `)`.
        let close = stat.iter().rposition(|byte| *byte == b')')?;
        let field = stat.get(close + 1..)?.split(|byte| *byte == b' ').nth(field)?;
        std::str::from_utf8(field).ok()?.parse().ok()
    }

    /// Reads the beginning of `/proc/PID/FILE`.
    pub fn read<'a>(&self, pid: Pid, file: &str, to: &'a mut [u8]) -> rustix::io::Result<&'a [u8]> {
        let mut name = [0; 32];
        let name = file_name(&mut name, pid, file).ok_or(Errno::NAMETOOLONG)?;
        let file = openat(&self.proc, name, OFlags::CLOEXEC, Mode::empty())?;
        let length = rustix::io::read(file, &mut *to)?;
        Ok(&to[..length])
    }
}

/// Field indexes in /proc/PID/stat, counted from the space after the name.
const STATE_FIELD: usize = 1;
const PARENT_FIELD: usize = 2;
const START_FIELD: usize = 20;

fn match_if(yes: bool) -> Match {
    if yes { Match::Yes } else { Match::No }
}

/// Returns true only for the errors that mean that the process has exited.
fn is_gone(error: Errno) -> bool {
    matches!(error, Errno::NOENT | Errno::SRCH)
}

fn file_name<'a>(buffer: &'a mut [u8; 32], pid: Pid, file: &str) -> Option<&'a CStr> {
    write!(&mut buffer[..], "{}/{file}\0", pid.as_raw_nonzero()).ok()?;
    CStr::from_bytes_until_nul(buffer).ok()
}

fn parse(digits: &[u8]) -> Option<Pid> {
    let number: i32 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    (number > 0).then(|| Pid::from_raw(number))?
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::os::unix::ffi::OsStrExt;
    use std::process::{Command, Stdio};

    use crate::os::procfs::start_ticks;
    use crate::postgres::Server;
    use crate::postgres::testing::Process;

    /// The list is longer than one read, so some PID is likely to span two of them.
    #[test]
    fn every_child_is_visited_once() {
        let script = "for (1..1500) { $pid = fork // die; exit unless $pid; syswrite STDOUT, qq($pid\\n) } \
                      close STDOUT; <STDIN>";
        let mut perl = Command::new("perl");
        perl.args(["-e", script]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut parent = perl.spawn().expect("perl runs");
        let output = io::read_to_string(parent.stdout.take().expect("the output is piped"));
        let (scan, mut found) = (Scan::new([0; PATH_BYTES_MAX], 0), String::new());
        let visit = |pid: Pid| found += &format!("{}\n", pid.as_raw_nonzero());
        assert!(scan.expect("/proc is mounted").visit_children(Pid::from_child(&parent), visit));
        parent.wait().expect("perl exits when its input is closed");
        assert_eq!((found.lines().count(), Some(found)), (1500, output.ok()));
    }

    /// The server of another cluster must keep running.
    #[test]
    fn scan_finds_only_servers_of_data_directory() {
        let home = tempfile::tempdir().expect("a directory");
        let real = home.path().canonicalize().expect("the directory exists");
        let [own, other] = ["own", "other"].map(|name| Server::example(&real.join(name)));
        let [server, _other] = [&own, &other].map(|it| Process::start(it, "postgres", ""));
        let (data, mut path) = (own.data_dir.as_os_str().as_bytes(), [0; PATH_BYTES_MAX]);
        path[..data.len()].copy_from_slice(data);
        let scan = Scan::new(path, data.len()).expect("/proc is mounted");
        let scan_pids = || {
            let mut found = Vec::new();
            let seen = scan.visit(|_, pid| found.push(pid.as_raw_nonzero().get().unsigned_abs()));
            assert_eq!(seen.count, found.len());
            found
        };
        let found = scan_pids();
        // Like unrelated processes, a server runs in `/` until it enters its data directory.
        let starting = Server { data_dir: "/".into(), ..Server::example(&real.join("third")) };
        let starting = Process::start(&starting, "postgres", "");
        scan.follow(Pid::from_raw(starting.pid()).expect("the PID is valid"));
        assert_eq!(scan_pids(), found, "a server that is starting in / does not match");
        fs::remove_dir_all(&own.data_dir).expect("the directory exists");
        assert_eq!(scan_pids(), found, "the server still matches after its directory is removed");
        let pid = Pid::from_raw(server.pid()).expect("the PID is valid");
        let start = start_ticks(server.pid())
            .expect("the start time is readable")
            .expect("the process is running");
        assert!(scan.is_server_since(pid, start) && !scan.is_server_since(pid, start + 1));
        assert_eq!(found, [server.pid().unsigned_abs()]);
    }
}
