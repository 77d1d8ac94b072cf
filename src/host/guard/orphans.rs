//! Kills orphaned guards. A guard is orphaned when its state directory was wiped while it still
//! guards the data directory.
//!
//! After its deadline, such a guard stops every server that is started there. It is killed once
//! nothing is left to guard: no process is using the data directory, and the postmaster that the
//! guard tracks has exited.
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::SeqCst;

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

use super::launch::{exe_of, is_ours, page_of};
use super::pidfd::Watched;
use crate::postgres::process::backends::DirMatcher;

/// Kills the orphaned guards of this data directory and returns their number. `known` is the PID of
/// this daemon's guard, and `binary` is the guard executable (by default the running binary).
pub fn kill_orphaned_guards(data_dir: &Path, known: Option<u32>, binary: Option<&Path>) -> usize {
    let Some(data_dir) = real_path(data_dir) else { return 0 };
    let looked = DirMatcher::new(&data_dir, None).and_then(|place| place.processes());
    if !looked.is_ok_and(|found| found.is_empty()) {
        return 0;
    }
    let Ok(exe) = binary.map_or_else(own_exe, |path| Ok(path.display().to_string())) else {
        return 0;
    };
    let strays = processes().filter(|pid| Some(pid.unsigned_abs()) != known);
    strays.filter(|pid| kill_if_orphaned(*pid, &data_dir, &exe)).count()
}

/// Kills the guards of this data directory that a pause left without a deadline, and returns their
/// number. Call this after the node's state was moved aside. Such a guard never stops PostgreSQL,
/// not even by exiting, and no daemon can give it a deadline again.
pub fn kill_suspended_guards(data_dir: &Path) -> usize {
    let Some(data_dir) = real_path(data_dir) else { return 0 };
    let kill = |pid: i32| {
        // Open the pidfd first, so that a reused PID is never signaled.
        let pidfd = pidfd_open(Pid::from_raw(pid)?, PidfdFlags::empty()).ok()?;
        let page = page_of(pid).ok()??;
        let is_suspended = page.grant().is_armed() && !page.grant().can_expire();
        let is_here = page.path() == data_dir.as_os_str().as_encoded_bytes();
        (is_here && is_suspended).then(|| pidfd_send_signal(pidfd, Signal::KILL).ok())?
    };
    processes().filter(|pid| is_called_guard(*pid)).filter_map(kill).count()
}

fn processes() -> impl Iterator<Item = i32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

fn own_exe() -> io::Result<String> {
    exe_of(std::process::id().cast_signed())
}

/// Returns the path without symlinks, even if the directory itself does not exist.
fn real_path(data_dir: &Path) -> Option<PathBuf> {
    let via_parent =
        || Some(fs::canonicalize(data_dir.parent()?).ok()?.join(data_dir.file_name()?));
    fs::canonicalize(data_dir).ok().or_else(via_parent)
}

/// Kills the process if it is an orphaned guard. A process that cannot be read is left alone.
fn kill_if_orphaned(pid: i32, data_dir: &Path, exe: &str) -> bool {
    let Some(target) = Pid::from_raw(pid).filter(|_| is_called_guard(pid)) else { return false };
    // Open the pidfd first, so that a reused PID is never signaled.
    let Ok(pidfd) = pidfd_open(target, PidfdFlags::empty()) else { return false };
    let is_stray = is_ours(pid, exe).is_ok_and(|ours| ours) && has_no_server(pid, data_dir);
    is_stray && pidfd_send_signal(pidfd, Signal::KILL).is_ok()
}

/// Returns true if the first argument of the process is `guard`. This is only a cheap first filter.
pub(crate) fn is_called_guard(pid: i32) -> bool {
    let arguments = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    arguments.split(|byte| *byte == 0).nth(1) == Some(b"guard")
}

fn has_no_server(pid: i32, data_dir: &Path) -> bool {
    let Ok(Some(page)) = page_of(pid) else { return false };
    if page.path() != data_dir.as_os_str().as_encoded_bytes() {
        return false;
    }
    let mut server = Watched::new(page.postmaster_pid.load(SeqCst));
    page.postmaster_dead.load(SeqCst) != 0 || server.is_gone()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    /// A guard is identified by the path that the kernel reports and by its executable.
    #[test]
    fn real_path_resolves_missing_data_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let real = dir.path().canonicalize().expect("the directory exists");
        let (data, link) = (real.join("data"), real.join("link"));
        fs::create_dir(&data).and_then(|()| symlink(&data, &link)).expect("a link");
        assert_eq!(real_path(&link), Some(data.clone()));
        assert_eq!(real_path(&link.join("gone")), Some(data.join("gone")));
        assert_eq!(real_path(&data.join("far/away")), None);
        let own =
            std::env::current_exe().expect("the test binary has a path").display().to_string();
        assert_eq!(own_exe().ok(), Some(own));
    }
}
