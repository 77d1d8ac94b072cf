//! The cgroup in which the guard freezes PostgreSQL. It is a child of the guard's own cgroup, which
//! systemd delegates with `Delegate=yes`. Source: the kernel's "Control Group v2", `cgroup.freeze`.
use std::ffi::CString;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;

use rustix::fs::{AtFlags, Mode, OFlags, mkdirat, openat, unlinkat};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, geteuid, kill_process};

use crate::guard::scan::Scan;

/// The mount points of cgroup v2, without and with a v1 hierarchy next to it.
const MOUNTS: [&str; 2] = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"];

pub(super) struct Cgroup {
    parent: OwnedFd,
    name: CString,
    /// The paths of `cgroup.procs` and `cgroup.freeze`, relative to `parent`.
    procs: CString,
    freeze: CString,
    /// The line in `/proc/PID/cgroup` of a member.
    line: String,
}

impl Cgroup {
    /// Returns the cgroup of this data directory, which need not exist yet. Returns `None` unless
    /// this OS user owns the guard's cgroup. Ownership by root does not indicate a delegation.
    pub(super) fn delegated(data_dir: &[u8]) -> Option<Cgroup> {
        let user = Some(geteuid()).filter(|user| !user.is_root())?;
        let lines = fs::read_to_string("/proc/self/cgroup").ok()?;
        let own = lines.lines().find_map(|line| line.strip_prefix("0::"))?.trim_end_matches('/');
        let is_delegated = |path: &String| {
            fs::metadata(format!("{path}/cgroup.subtree_control"))
                .is_ok_and(|file| file.uid() == user.as_raw())
        };
        let path = MOUNTS.map(|mount| format!("{mount}{own}")).into_iter().find(is_delegated)?;
        let name = format!("postgresql-{:08x}", crc32fast::hash(data_dir));
        Some(Cgroup {
            parent: File::open(path).ok()?.into(),
            procs: CString::new(format!("{name}/cgroup.procs")).ok()?,
            freeze: CString::new(format!("{name}/cgroup.freeze")).ok()?,
            line: format!("0::{own}/{name}"),
            name: CString::new(name).ok()?,
        })
    }

    /// Kills the members if the cgroup is frozen, and then thaws it. This guard does not know the
    /// lease under which they were suspended, so they must never run again.
    pub(super) fn kill_if_frozen(&self) {
        if self.read(&self.freeze).is_none_or(|state| state.trim() != "1") {
            return;
        }
        let Some(members) = self.read(&self.procs) else { return };
        let kill = |line: &str| {
            let pid = line.parse().ok().and_then(Pid::from_raw);
            matches!(
                pid.map(|pid| kill_process(pid, Signal::KILL)),
                Some(Ok(()) | Err(Errno::SRCH))
            )
        };
        if members.lines().all(kill) {
            self.set_frozen(false);
        }
    }

    /// Creates the cgroup if it is missing. Returns true if it has a freezer and is not frozen.
    pub(super) fn create(&self) -> bool {
        mkdirat(&self.parent, &*self.name, Mode::from_raw_mode(0o755)).ok();
        let mut state = [0];
        let file = self.open(&self.freeze, OFlags::RDONLY);
        file.is_some_and(|mut file| file.read_exact(&mut state).is_ok()) && state == *b"0"
    }

    /// Moves the process into the cgroup, unless it is a member. Returns true on success.
    pub(super) fn include(&self, scan: &Scan, pid: Pid) -> bool {
        let mut buffer = [0; 4096];
        let lines = scan.read(pid, "cgroup", &mut buffer).unwrap_or_default();
        if lines.split(|byte| *byte == b'\n').any(|line| line == self.line.as_bytes()) {
            return true;
        }
        // The kernel needs the whole number in one write.
        let mut digits = [b' '; 12];
        write!(&mut digits[..], "{}", pid.as_raw_nonzero()).is_ok()
            && self.write(&self.procs, digits.trim_ascii_end())
    }

    /// Freezes or thaws the members. A member that is in a system call freezes before it returns.
    pub(super) fn set_frozen(&self, is_frozen: bool) -> bool {
        self.write(&self.freeze, if is_frozen { b"1" } else { b"0" })
    }

    pub(super) fn remove(&self) {
        unlinkat(&self.parent, &*self.name, AtFlags::REMOVEDIR).ok();
    }

    fn open(&self, path: &CString, access: OFlags) -> Option<File> {
        openat(&self.parent, &**path, access | OFlags::CLOEXEC, Mode::empty()).ok().map(File::from)
    }

    fn read(&self, path: &CString) -> Option<String> {
        std::io::read_to_string(self.open(path, OFlags::RDONLY)?).ok()
    }

    fn write(&self, path: &CString, text: &[u8]) -> bool {
        self.open(path, OFlags::WRONLY).is_some_and(|mut file| file.write_all(text).is_ok())
    }
}
