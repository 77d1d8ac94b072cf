//! Makes the kernel shut PostgreSQL down when both the daemon and the guard have exited, for
//! example after `pkill -9 surus`. No process would be left to stop it at the deadline.
//!
//! Both processes keep both ends of one pipe open and never write to it. When the last reader or
//! the last writer of a pipe is closed, the kernel signals the owner of every end that is still
//! open and has `O_ASYNC` set. The last process to exit closes its ends one after the other, and
//! the owner of those ends is the postmaster. Source: fcntl(2), "Managing signals"; pipe(7).
//!
//! Invariant: in each process the read ends have lower descriptor numbers than the write end. Two
//! processes that exit simultaneously therefore close them in the same order, and one end is still
//! open when all ends of the other kind are closed.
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

/// The fcntl(2) command that selects the signal. The libc crate does not define it.
const F_SETSIG: c_int = 10;
/// Minimum kernel version. Older kernels signal whenever any end is closed, so the exit of just one
/// process would stop a healthy server.
const KERNEL_MIN: (u32, u32) = (5, 6);

/// This process's ends of the pipe. Dropping them sends no signal.
#[derive(Default)]
pub struct ExitSignal {
    /// The read and write ends, or `None` if there is no pipe and no signal will be sent.
    ends: Option<[OwnedFd; 2]>,
    is_on: Mutex<bool>,
    /// Whether the kernel has rejected a setting, for example because of a system call filter.
    is_refused: AtomicBool,
}

impl ExitSignal {
    /// Creates a new pipe and opens both ends.
    pub fn new() -> io::Result<ExitSignal> {
        let (reader, _writer) = io::pipe()?;
        ExitSignal::open(&path_of(&reader))
    }

    /// Opens separate ends of the pipe at `link` under /proc. Opens nothing if the link is not a
    /// pipe, as with a guard of an earlier version.
    pub fn open(link: &str) -> io::Result<ExitSignal> {
        let is_pipe = match fs::read_link(link) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => false,
            target => target?.as_os_str().as_bytes().starts_with(b"pipe:"),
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

    /// Opens additional ends of the same pipe for the guard that replaces a hung one. The hung
    /// guard is then never the last holder, however late it exits.
    pub fn share(&self) -> io::Result<ExitSignal> {
        match &self.ends {
            Some([reader, _]) => ExitSignal::open(&path_of(reader)),
            None => ExitSignal::new(),
        }
    }

    /// Returns a descriptor that a new guard inherits and uses to open its own ends.
    pub fn for_guard(&self) -> io::Result<OwnedFd> {
        match &self.ends {
            Some([reader, _]) => open_end(&path_of(reader), false),
            None => open_end("/dev/null", false),
        }
    }

    /// Sets the postmaster as the recipient of the signal. The kernel references the process
    /// itself, so a later process with the same PID is not signaled.
    pub fn set_recipient(&self, pid: u32) {
        self.set(libc::F_SETOWN, pid.cast_signed());
    }

    /// Enables the signal while the page has a deadline and disables it otherwise. Returns true if
    /// the setting changed. Does not allocate.
    pub fn sync_with_grant(&self, page: &Page) -> bool {
        let mut is_on = self.is_on.lock().unwrap_or_else(PoisonError::into_inner);
        let is_wanted = page.grant().can_expire();
        let changes = std::mem::replace(&mut *is_on, is_wanted) != is_wanted;
        if changes {
            self.set(libc::F_SETFL, if is_wanted { libc::O_ASYNC } else { 0 });
        }
        changes
    }

    /// Returns false if the kernel might not signal PostgreSQL when this process is the last to
    /// exit. Does not allocate.
    pub fn works(&self) -> bool {
        self.ends.is_some() && !self.is_refused.load(SeqCst)
    }

    /// Applies an fcntl command to both ends. Ignores ESRCH, as an exited process needs no signal.
    fn set(&self, command: c_int, value: c_int) {
        for end in self.ends.iter().flatten() {
            // SAFETY: a plain system call on a descriptor that this value owns. These commands take
            // an integer argument.
            let fails = unsafe { libc::fcntl(end.as_raw_fd(), command, value) } == -1;
            if fails && io::Error::last_os_error().raw_os_error() != Some(libc::ESRCH) {
                self.is_refused.store(true, SeqCst);
            }
        }
    }
}

impl Drop for ExitSignal {
    /// Disables the signal, because the daemon keeps running after it drops an exited guard.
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

/// Returns true if this kernel (`uname -r`) signals only when the last reader or writer closes.
fn signals_at_last_close(release: &str) -> bool {
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(str::parse::<u32>);
    let mut next = || numbers.next().and_then(Result::ok).unwrap_or(0);
    (next(), next()) >= KERNEL_MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_signal_requires_kernel_5_6() {
        let releases = ["4.18.0-553.el8", "5.4.0", "", "5.6-rc3", "5.14.0", "6.1.0-28-amd64"];
        assert_eq!(releases.map(signals_at_last_close), [false, false, false, true, true, true]);
    }

    #[test]
    fn rejected_fcntl_marks_signal_as_not_working() {
        let signal = ExitSignal::new().expect("a pipe");
        signal.set_recipient(i32::MAX.cast_unsigned());
        assert!(signal.works(), "an unused PID is not a failure");
        signal.set(F_SETSIG, -1);
        assert!(!signal.works());
    }

    /// In a guard of an earlier version, that descriptor is a directory or a pidfd, or is not open.
    #[test]
    fn open_ignores_descriptors_that_are_not_pipes() {
        let other = fs::File::open("/proc").expect("/proc exists");
        for link in [path_of(&other), String::from("/proc/self/fd/999999")] {
            let opened = ExitSignal::open(&link).expect("open succeeds");
            assert!(opened.ends.is_none() && opened.share().is_ok_and(|new| new.ends.is_some()));
        }
    }
}
