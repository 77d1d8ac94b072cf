//! A process that the guard tracks by pidfd, so that PID reuse cannot cause a mismatch.
use std::os::fd::OwnedFd;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

/// A tracked process, or none. A process whose pidfd could not be opened never counts as exited.
#[derive(Default)]
pub struct Watched {
    pub pid: u32,
    pidfd: Option<OwnedFd>,
    gone: bool,
}

impl Watched {
    pub fn new(pid: u32) -> Watched {
        let mut watched = Watched { pid, ..Watched::default() };
        watched.open_pidfd();
        watched
    }

    pub fn as_pid(&self) -> Option<Pid> {
        i32::try_from(self.pid).ok().and_then(Pid::from_raw)
    }

    /// Returns true only if the kernel reports that the process has exited.
    pub fn is_gone(&mut self) -> bool {
        if !self.gone && self.pidfd.is_none() {
            self.open_pidfd();
        }
        self.gone || self.pidfd.as_ref().is_some_and(has_exited)
    }

    /// Signals the process if its pidfd is open.
    pub fn signal(&self, signal: Signal) {
        if let Some(pidfd) = &self.pidfd {
            pidfd_send_signal(pidfd, signal).ok();
        }
    }

    fn open_pidfd(&mut self) {
        let Some(pid) = self.as_pid() else {
            self.gone = true;
            return;
        };
        match pidfd_open(pid, PidfdFlags::empty()) {
            Ok(pidfd) => self.pidfd = Some(pidfd),
            Err(Errno::SRCH) => self.gone = true,
            Err(_) => {}
        }
    }
}

fn has_exited(pidfd: &OwnedFd) -> bool {
    let now = Timespec { tv_sec: 0, tv_nsec: 0 };
    let mut polled = [PollFd::new(pidfd, PollFlags::IN)];
    poll(&mut polled, Some(&now)).is_ok_and(|ready| ready > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise a server would be considered stopped while it continues to write. Promise P1.
    #[test]
    fn process_without_pidfd_is_not_considered_exited() {
        let probe = || {
            // The kernel refuses to open a pidfd for a thread other than the main thread.
            let thread = rustix::thread::gettid().as_raw_nonzero().get().unsigned_abs();
            Watched::new(thread).is_gone()
        };
        assert!(!std::thread::spawn(probe).join().expect("the thread does not panic"));
    }
}
