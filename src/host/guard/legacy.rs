//! Replaces a guard that Surus 0.1.0 started. Its page has layout 1, and its PID file is elsewhere.
//!
//! Such a guard outlives its daemon, and after its deadline it kills every PostgreSQL that is
//! started. It is killed only when another guard enforces the same deadline, or when no server is
//! left to guard (promise P1).
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, geteuid, pidfd_open, pidfd_send_signal};

use super::GUARD_FD;
use super::launch::is_gone;
use super::pidfd::Watched;
use super::shared_page::{LINK_PREFIX, SIZE};
use surus_pure::guard::Grant;

/// Path of the PID file below `raft.data_dir`.
const PID_FILE: &str = "postgresql/guard.pid";

/// Byte offsets of the fields in layout 1.
const MAGIC_AT: usize = 0;
const VERSION_AT: usize = 8;
const GRANT_AT: usize = 24;
const EPOCH_AT: usize = 32;
const POSTMASTER_PID_AT: usize = 72;
const POSTMASTER_DEAD_AT: usize = 76;
const PATH_LENGTH_AT: usize = 80;
const PATH_AT: usize = 84;

/// A running guard of 0.1.0, and a copy of its page.
pub(super) struct LegacyGuard {
    pub(super) pid: u32,
    pidfd: OwnedFd,
    page: Box<[u8; SIZE]>,
}

impl LegacyGuard {
    /// Returns the guard that the PID file in the state directory `home` names.
    pub(super) fn find(home: &Path) -> io::Result<Option<LegacyGuard>> {
        let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
        let file = match File::options().read(true).custom_flags(flags).open(home.join(PID_FILE)) {
            Ok(file) if file.metadata()?.is_file() => file,
            Ok(_) => return Ok(None),
            // In the last three cases a daemon of this OS user did not write the file.
            Err(error) => match error.raw_os_error() {
                Some(libc::ENOENT | libc::ENOTDIR | libc::ELOOP | libc::ENXIO | libc::EACCES) => {
                    return Ok(None);
                }
                _ => return Err(error),
            },
        };
        let mut text = Vec::new();
        file.take(32).read_to_end(&mut text)?;
        String::from_utf8_lossy(&text).trim().parse().map_or(Ok(None), LegacyGuard::open)
    }

    /// Returns the process `pid` if it is a guard of 0.1.0 that this OS user started.
    pub(super) fn open(pid: i32) -> io::Result<Option<LegacyGuard>> {
        let Some(target) = Pid::from_raw(pid.max(0)) else { return Ok(None) };
        // Open the pidfd first, so that a reused PID is never signalled.
        let pidfd = match pidfd_open(target, PidfdFlags::empty()) {
            Ok(pidfd) => pidfd,
            // The PID is unused, or belongs to a thread.
            Err(Errno::SRCH | Errno::INVAL | Errno::NOENT) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let page = match read_page(pid) {
            Err(error) if is_gone(&error) => None,
            page => page?,
        };
        let guard = page.map(|page| LegacyGuard { pid: pid.unsigned_abs(), pidfd, page });
        Ok(guard.filter(|guard| {
            u64::from_ne_bytes(guard.field(MAGIC_AT)) == u64::from_be_bytes(*b"surusgrd")
                && u32::from_ne_bytes(guard.field(VERSION_AT)) == 1
        }))
    }

    /// Returns true if the guard watches `data_dir`, which must be a path without symlinks.
    pub(super) fn guards(&self, data_dir: &Path) -> bool {
        let length = u32::from_ne_bytes(self.field(PATH_LENGTH_AT)) as usize;
        self.page[PATH_AT..].get(..length) == Some(data_dir.as_os_str().as_bytes())
    }

    pub(super) fn grant(&self) -> Grant {
        Grant::of_word(u64::from_ne_bytes(self.field(GRANT_AT)))
    }

    pub(super) fn epoch(&self) -> u64 {
        u64::from_ne_bytes(self.field(EPOCH_AT))
    }

    /// Returns false only if the postmaster that the guard watched is known to have exited.
    pub(super) fn has_postmaster(&self) -> bool {
        let pid = u32::from_ne_bytes(self.field(POSTMASTER_PID_AT));
        u32::from_ne_bytes(self.field(POSTMASTER_DEAD_AT)) == 0 && !Watched::new(pid).is_gone()
    }

    pub(super) fn kill(&self) -> io::Result<()> {
        match pidfd_send_signal(&self.pidfd, Signal::KILL) {
            Ok(()) | Err(Errno::SRCH) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn field<const N: usize>(&self, offset: usize) -> [u8; N] {
        std::array::from_fn(|byte| self.page[offset + byte])
    }
}

/// Reads the page of a guard of this OS user; returns `None` for any other process.
fn read_page(pid: i32) -> io::Result<Option<Box<[u8; SIZE]>>> {
    let own_uid = geteuid().as_raw();
    let arguments = fs::read(format!("/proc/{pid}/cmdline"))?;
    let is_guard = arguments.split(|byte| *byte == 0).nth(1) == Some(b"guard");
    if !is_guard || fs::metadata(format!("/proc/{pid}"))?.uid() != own_uid {
        return Ok(None);
    }
    let link = format!("/proc/{pid}/fd/{GUARD_FD}");
    if !fs::read_link(&link)?.as_os_str().as_bytes().starts_with(LINK_PREFIX) {
        return Ok(None);
    }
    let file = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(link)?;
    // Any process can make its /proc entry appear as root's, but a memfd belongs to its creator.
    if file.metadata()?.uid() != own_uid {
        return Ok(None);
    }
    let mut page = Box::new([0; SIZE]);
    match file.read_exact_at(&mut page[..], 0) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
        read => read.map(|()| Some(page)),
    }
}
