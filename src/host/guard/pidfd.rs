//! A process that the guard tracks by pidfd, so that a later process with the same PID is not
//! mistaken for it.
use std::os::fd::OwnedFd;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};

/// A tracked process, or none. A process for which no pidfd could be opened is not considered to
/// have exited.
#[derive(Default)]
pub struct Watched {
    /// PID of the process, or 0 if there is none.
    pub pid: u32,
    held: Option<OwnedFd>,
    gone: bool,
}

impl Watched {
    pub fn new(pid: u32) -> Watched {
        let mut watched = Watched { pid, ..Watched::default() };
        watched.hold();
        watched
    }

    pub fn named(&self) -> Option<Pid> {
        i32::try_from(self.pid).ok().and_then(Pid::from_raw)
    }

    /// Returns true only if the kernel reports that the process has exited.
    pub fn is_gone(&mut self) -> bool {
        if !self.gone && self.held.is_none() {
            self.hold();
        }
        self.gone || self.held.as_ref().is_some_and(has_ended)
    }

    /// Signals the process if its pidfd is open.
    pub fn signal(&self, signal: Signal) {
        if let Some(held) = &self.held {
            pidfd_send_signal(held, signal).ok();
        }
    }

    fn hold(&mut self) {
        let Some(pid) = self.named() else {
            self.gone = true;
            return;
        };
        match pidfd_open(pid, PidfdFlags::empty()) {
            Ok(held) => self.held = Some(held),
            Err(Errno::SRCH) => self.gone = true,
            Err(_) => {}
        }
    }
}

fn has_ended(held: &OwnedFd) -> bool {
    let now = Timespec { tv_sec: 0, tv_nsec: 0 };
    let mut polled = [PollFd::new(held, PollFlags::IN)];
    poll(&mut polled, Some(&now)).is_ok_and(|ready| ready > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise a server would be considered stopped while it continues to write. Promise P1.
    #[test]
    fn process_without_pidfd_is_not_considered_exited() {
        let looks = || {
            // The kernel refuses to open a pidfd for a thread other than the main thread.
            let thread = rustix::thread::gettid().as_raw_nonzero().get().unsigned_abs();
            Watched::new(thread).is_gone()
        };
        assert!(!std::thread::spawn(looks).join().expect("the thread does not panic"));
    }
}
