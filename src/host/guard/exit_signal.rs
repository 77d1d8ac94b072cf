//! The kernel's part in the guard's work: it shuts PostgreSQL down when both the daemon and the guard have ended, as
//! after `pkill -9 surus`. Nothing else would be left to do that at the deadline.
//!
//! Each of the two has both ends of one pipe open, into which nothing is ever written. When the last reader or the last
//! writer of a pipe goes, the kernel signals the owner of each end that is still open and has `O_ASYNC`. The last of
//! the two processes closes its ends one after the other, and their owner is the postmaster.
//! Source: fcntl(2), "Managing signals"; pipe(7).
//!
//! Invariant: in each process the reading ends have lower descriptors than the writing end. So two that end at once
//! close them in the same order, and one end is still open when the other kind has gone.
use std::fs::{self, OpenOptions};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Mutex, PoisonError};

use libc::c_int;
use rustix::io::fcntl_dupfd_cloexec;

use super::shared_page::Page;

/// The command of fcntl(2) that chooses the signal; the crate libc has no name for it.
const F_SETSIG: c_int = 10;
/// Older kernels signal whenever any end is closed: the end of one process would stop a healthy server.
const KERNEL_MIN: (u32, u32) = (5, 6);

/// This process's ends of the pipe. Dropping them signals nothing.
#[derive(Default)]
pub struct ExitSignal {
    /// Reader and writer; `None`: there is no pipe, and nothing is signalled.
    ends: Option<[OwnedFd; 2]>,
    is_on: Mutex<bool>,
    /// The kernel has refused a setting, as a filter of system calls may.
    is_refused: AtomicBool,
}

impl ExitSignal {
    /// The ends of a new pipe.
    pub fn new() -> io::Result<ExitSignal> {
        let (reader, _writer) = io::pipe()?;
        ExitSignal::open(&path_of(&reader))
    }

    /// Ends of its own of the pipe at this link below /proc. None where that is anything else, as with a guard of an
    /// earlier version.
    pub fn open(link: &str) -> io::Result<ExitSignal> {
        let is_pipe = match fs::read_link(link) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => false,
            shown => shown?.as_os_str().as_bytes().starts_with(b"pipe:"),
        };
        let kernel = rustix::system::uname();
        if !is_pipe || !signals_at_last_close(&kernel.release().to_string_lossy()) {
            return Ok(ExitSignal::default());
        }
        let reader = open_end(link, false)?;
        let writer = fcntl_dupfd_cloexec(open_end(link, true)?, reader.as_raw_fd() + 1)?;
        let (is_on, is_refused) = Default::default();
        let opened = ExitSignal { ends: Some([reader, writer]), is_on, is_refused };
        opened.set(F_SETSIG, libc::SIGQUIT);
        Ok(opened)
    }

    /// Further ends of the same pipe, for the guard that replaces a hung one: however late that ends, it is not the last.
    pub fn share(&self) -> io::Result<ExitSignal> {
        match &self.ends {
            Some([reader, _]) => ExitSignal::open(&path_of(reader)),
            None => ExitSignal::new(),
        }
    }

    /// A descriptor by which a guard that inherits it opens its own ends.
    pub fn for_guard(&self) -> io::Result<OwnedFd> {
        match &self.ends {
            Some([reader, _]) => open_end(&path_of(reader), false),
            None => open_end("/dev/null", false),
        }
    }

    /// Names the postmaster. The kernel keeps the process, not its number: no later one gets the signal.
    pub fn address(&self, pid: u32) {
        self.set(libc::F_SETOWN, pid.cast_signed());
    }

    /// Turns the signal on while the page has a deadline, and off otherwise; true when that was a change. No
    /// allocation.
    pub fn follow(&self, page: &Page) -> bool {
        let mut is_on = self.is_on.lock().unwrap_or_else(PoisonError::into_inner);
        let is_wanted = page.grant().can_end();
        let changes = std::mem::replace(&mut *is_on, is_wanted) != is_wanted;
        if changes {
            self.set(libc::F_SETFL, if is_wanted { libc::O_ASYNC } else { 0 });
        }
        changes
    }

    /// False where this process may end as the last without a signal. No allocation.
    pub fn works(&self) -> bool {
        self.ends.is_some() && !self.is_refused.load(SeqCst)
    }

    /// A process that has ended needs no signal.
    fn set(&self, command: c_int, value: c_int) {
        for end in self.ends.iter().flatten() {
            // SAFETY: a plain system call on a descriptor of ours; these commands take a number.
            let fails = unsafe { libc::fcntl(end.as_raw_fd(), command, value) } == -1;
            if fails && io::Error::last_os_error().raw_os_error() != Some(libc::ESRCH) {
                self.is_refused.store(true, SeqCst);
            }
        }
    }
}

impl Drop for ExitSignal {
    /// The daemon lets go of a guard that has ended, and lives on.
    fn drop(&mut self) {
        self.set(libc::F_SETFL, 0);
    }
}

fn path_of(end: &impl AsRawFd) -> String {
    format!("/proc/self/fd/{}", end.as_raw_fd())
}

fn open_end(path: &str, writes: bool) -> io::Result<OwnedFd> {
    let mut options = OpenOptions::new();
    options.read(!writes).write(writes).custom_flags(libc::O_NONBLOCK);
    Ok(options.open(path)?.into())
}

/// By the kernel's release, as `uname -r` prints it.
fn signals_at_last_close(release: &str) -> bool {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(str::parse::<u32>);
    let mut next = || numbers.next().and_then(Result::ok).unwrap_or(0);
    (next(), next()) >= KERNEL_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_that_signals_too_often_is_not_used() {
        let releases = ["4.18.0-553.el8", "5.4.0", "", "5.6-rc3", "5.14.0", "6.1.0-28-amd64"];
        assert_eq!(releases.map(signals_at_last_close), [false, false, false, true, true, true]);
    }

    #[test]
    fn a_setting_that_is_refused_is_remembered() {
        let signal = ExitSignal::new().expect("a pipe");
        signal.address(i32::MAX.cast_unsigned());
        assert!(signal.works(), "no process has that number");
        signal.set(F_SETSIG, -1);
        assert!(!signal.works());
    }

    /// A guard of an earlier version has a directory or a process under that number, or nothing.
    #[test]
    fn only_a_pipe_is_opened() {
        let other = fs::File::open("/proc").expect("it is there");
        for link in [path_of(&other), String::from("/proc/self/fd/999999")] {
            let opened = ExitSignal::open(&link).expect("no fault");
            assert!(opened.ends.is_none() && opened.share().is_ok_and(|new| new.ends.is_some()));
        }
    }
}
