//! Tracks this node's postmaster through a pidfd, from its start or from the first inspection.
//!
//! A tracked process is considered to have exited only when the kernel reports it. No change to its
//! directory, to /proc or to the daemon's file descriptors can make it appear absent. A file in the
//! state directory identifies the process to the next run of the daemon.
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;

use super::backends::{DirId, is_server, is_working};
use crate::os::private_file;
use crate::os::procfs::{blocking, identity, is_gone, parent};
use surus_pure::problem::{Problem, ResultExt};

/// Polling interval that is used if the reactor cannot report the exit.
const STEP: Duration = Duration::from_millis(20);

/// A pidfd handle that always refers to the same process, even if its PID is reused.
#[derive(Debug)]
pub struct Hold {
    /// Process ID. It may be reused after the process exits.
    pub pid: i32,
    fd: AsyncFd<OwnedFd>,
}

impl Hold {
    /// Opens a handle, or returns `None` if the process does not exist. Requires a running tokio
    /// reactor.
    ///
    /// # Errors
    /// Returns an error on any other failure, in which case the process may exist.
    pub fn open(pid: i32) -> io::Result<Option<Hold>> {
        let Some(target) = Pid::from_raw(pid) else { return Ok(None) };
        match rustix::process::pidfd_open(target, PidfdFlags::NONBLOCK) {
            Ok(fd) => Hold::of(pid, fd).map(Some),
            Err(error) => {
                let error = io::Error::from(error);
                if is_gone(&error) { Ok(None) } else { Err(error) }
            }
        }
    }

    /// Creates a handle for the process `pid` from its pidfd `fd`.
    ///
    /// # Errors
    /// Returns an error if the descriptor cannot be registered with the reactor.
    pub fn of(pid: i32, fd: OwnedFd) -> io::Result<Hold> {
        // SAFETY: the descriptor is owned by the AsyncFd from here on and closed only with it.
        let fd = unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE)? };
        Ok(Hold { pid, fd })
    }

    /// Opens a handle for a child of this process. Returns `None` if the child has exited or its
    /// PID has been reused.
    ///
    /// # Errors
    /// Returns an error if this cannot be determined.
    pub fn child(&self, pid: i32) -> Result<Option<Hold>, Problem> {
        let held =
            Hold::open(pid).context(format_args!("could not open a pidfd for process {pid}"))?;
        // Check the parent after opening the pidfd, so that PID reuse cannot go unnoticed.
        Ok(if parent(pid)? == Some(self.pid) { held } else { None })
    }

    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(rustix::process::pidfd_send_signal(self.fd.get_ref(), signal)?)
    }

    /// Returns true if the process has exited. Needs no new file descriptor. If the poll fails, the
    /// process is treated as running.
    pub fn is_ended(&self) -> bool {
        let now = Timespec { tv_sec: 0, tv_nsec: 0 };
        let mut polled = [PollFd::new(self.fd.get_ref(), PollFlags::IN)];
        poll(&mut polled, Some(&now)).is_ok_and(|ready| ready > 0)
    }

    /// Waits until the process has exited.
    pub async fn ended(&self) {
        // An error means that the reactor is shutting down, not that the process has exited.
        if self.fd.readable().await.is_ok() {
            return;
        }
        while !self.is_ended() {
            tokio::time::sleep(STEP).await;
        }
    }

    /// Returns true if the process exits within `limit`.
    pub async fn ended_within(&self, limit: Duration) -> bool {
        tokio::time::timeout(limit, self.ended()).await.is_ok()
    }
}

/// A postmaster and its working directory.
#[derive(Clone, Debug)]
struct Known {
    hold: Arc<Hold>,
    dir: Option<DirId>,
}

/// The postmaster handle and related state, shared by all clones of a [`Server`](super::Server).
#[derive(Clone, Debug, Default)]
pub struct Held {
    known: Arc<watch::Sender<Option<Known>>>,
    home: Option<PathBuf>,
    /// Lock that is held while a thread modifies the data directory.
    changing: Arc<tokio::sync::Mutex<()>>,
    /// The file through which this daemon has locked the data directory.
    lock: Arc<OnceLock<File>>,
    /// Generation numbers of the configuration files: the latest allocated and the latest written.
    files: Arc<(AtomicU64, AtomicU64)>,
    /// Whether this run of the daemon has marked the data directory as unfinished.
    marked: Arc<AtomicBool>,
}

/// State file that identifies the postmaster to the next run of the daemon.
const NOTE: &str = "postmaster.held";
/// State file that identifies the postmaster that was asked to promote.
const PROMOTED: &str = "postmaster.promoted";

impl Held {
    /// Returns an instance that records the postmaster in `state_dir` for the next run of the
    /// daemon. That directory is owned by the daemon's OS user, not by PostgreSQL's.
    pub fn noted_in(home: &Path) -> Held {
        Held { home: Some(home.to_owned()), ..Held::default() }
    }

    /// Runs `work`, which modifies the data directory, on a blocking thread after all earlier calls
    /// have finished. The thread of a canceled operation keeps running and must not overlap with
    /// that of its successor.
    pub async fn changing<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let turn = self.changing.clone().lock_owned().await;
        let (done, _turn) = blocking(move || (work(), turn)).await?;
        Ok(done)
    }

    /// Keeps the locked file open for as long as a clone of this value exists.
    pub(crate) fn keep_lock(&self, locked: File) {
        self.lock.set(locked).ok();
    }

    /// Records that this daemon has marked the data directory as unfinished.
    pub(crate) fn note_mark(&self) {
        self.marked.store(true, Ordering::SeqCst);
    }

    /// Returns true if this run of the daemon has marked the data directory, and therefore created
    /// its contents.
    pub(crate) fn has_marked(&self) -> bool {
        self.marked.load(Ordering::SeqCst)
    }

    /// Allocates a generation number. Call it before assembling the contents of the configuration
    /// files.
    pub fn begin_files(&self) -> u64 {
        self.files.0.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Returns true if configuration files of a later generation than `number` have been written.
    /// The number 0 means no generation and is never obsolete.
    pub fn has_newer_files(&self, number: u64) -> bool {
        number != 0 && number < self.files.1.load(Ordering::SeqCst)
    }

    /// Records that the configuration files of generation `number` are being written.
    pub fn note_files(&self, number: u64) {
        self.files.1.fetch_max(number, Ordering::SeqCst);
    }

    /// Returns the directory of the process state files, or `None` if none are kept.
    pub fn home(&self) -> Option<&Path> {
        self.home.as_deref()
    }

    /// Starts tracking this postmaster, replacing any earlier one.
    pub fn set(&self, hold: Arc<Hold>) {
        let pid = hold.pid;
        self.known.send_replace(Some(Known { hold, dir: None }));
        self.note_dir();
        if let Err(problem) = self.write_note(pid) {
            tracing::warn!(%problem, "could not record the postmaster's PID for the next daemon start");
        }
    }

    /// Returns the tracked postmaster if it is still running.
    pub fn alive(&self) -> Option<Arc<Hold>> {
        let known = self.known.borrow();
        known.as_ref().map(|known| known.hold.clone()).filter(|hold| !hold.is_ended())
    }

    /// Returns the working directory of the most recently tracked postmaster. Its children remain
    /// there after it exits.
    pub fn dir(&self) -> Option<DirId> {
        self.note_dir();
        self.known.borrow().as_ref().and_then(|known| known.dir)
    }

    /// Waits until a different postmaster is tracked.
    pub async fn changed(&self) {
        self.known.subscribe().changed().await.ok();
    }

    /// Stops tracking a postmaster that has exited. Call it after a complete process scan has found
    /// none of its children.
    pub fn forget_ended(&self) {
        let is_over =
            |known: &mut Option<Known>| known.take_if(|known| known.hold.is_ended()).is_some();
        self.known.send_if_modified(is_over);
    }

    /// Records the postmaster's current working directory. A postmaster that has just started has
    /// not changed to its data directory yet.
    fn note_dir(&self) {
        let Some(hold) = self.alive() else { return };
        let Ok(Some(dir)) = DirId::of_process(hold.pid) else { return };
        self.known.send_if_modified(|known| {
            if let Some(known) = known.as_mut().filter(|known| known.hold.pid == hold.pid) {
                known.dir = Some(dir);
            }
            false
        });
    }

    /// Returns the PID that an earlier run of the daemon recorded, if that process is still running
    /// and is PostgreSQL. This call blocks.
    ///
    /// # Errors
    /// Returns an error if this cannot be determined.
    pub fn noted(&self) -> Result<Option<i32>, Problem> {
        let Some(home) = &self.home else { return Ok(None) };
        let note = home.join(NOTE);
        let read = private_file::read(&note);
        let Some(text) = read.context(format_args!("could not read {}", note.display()))? else {
            return Ok(None);
        };
        let pid = text.split_whitespace().next().and_then(|pid| pid.parse().ok());
        match pid {
            Some(pid) if identity(pid)?.as_deref() == Some(text.trim()) => {
                Ok((is_server(pid)? && is_working(pid)?).then_some(pid))
            }
            _ => Ok(None),
        }
    }

    fn write_note(&self, pid: i32) -> Result<(), Problem> {
        self.note(NOTE, pid)
    }

    fn note(&self, name: &str, pid: i32) -> Result<(), Problem> {
        let (Some(home), Some(text)) = (&self.home, identity(pid)?) else { return Ok(()) };
        let note = home.join(name);
        private_file::write(&note, &text)
            .context(format_args!("could not write {}", note.display()))
    }

    /// Records that the postmaster `pid` is about to be asked to promote. This call blocks.
    ///
    /// # Errors
    /// Returns an error if the state file cannot be written. The promotion must then not be
    /// requested.
    pub fn note_promotion(&self, pid: i32) -> Result<(), Problem> {
        self.note(PROMOTED, pid)
    }

    /// Returns true if this or an earlier run of the daemon asked the postmaster `pid` to promote.
    /// From then on it may accept writes at any moment, regardless of its signal files. This call
    /// blocks.
    ///
    /// # Errors
    /// Returns an error if this cannot be determined.
    pub fn is_promoted(&self, pid: i32) -> Result<bool, Problem> {
        let Some(home) = &self.home else { return Ok(false) };
        let note = home.join(PROMOTED);
        let text =
            private_file::read(&note).context(format_args!("could not read {}", note.display()))?;
        Ok(text.is_some() && text == identity(pid)?)
    }
}

#[cfg(test)]
mod tests;
