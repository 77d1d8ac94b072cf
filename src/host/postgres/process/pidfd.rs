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

use super::backends::{DirId, is_alive, is_server};
use super::written_files::WrittenFiles;
use crate::os::private_file;
use crate::os::procfs::{blocking, identity, is_gone, parent};
use crate::state_files::POSTMASTER;
use crate::state_files::PROMOTED;
use surus_pure::problem::{Problem, ResultExt};

/// Polling interval that is used if the reactor cannot report the exit.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A pidfd handle that always refers to the same process, even if its PID is reused.
#[derive(Debug)]
pub struct ProcessHandle {
    /// Process ID. It may be reused after the process exits.
    pub pid: i32,
    fd: AsyncFd<OwnedFd>,
}

impl ProcessHandle {
    /// Opens a handle, or returns `None` if the process does not exist. Requires a tokio reactor.
    ///
    /// # Errors
    /// Returns an error on any other failure, in which case the process may exist.
    pub fn open(pid: i32) -> io::Result<Option<ProcessHandle>> {
        let Some(target) = Pid::from_raw(pid) else { return Ok(None) };
        // The descriptor is only polled, so it does not need PIDFD_NONBLOCK from Linux 5.10.
        match rustix::process::pidfd_open(target, PidfdFlags::empty()) {
            Ok(fd) => ProcessHandle::of(pid, fd).map(Some),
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
    pub fn of(pid: i32, fd: OwnedFd) -> io::Result<ProcessHandle> {
        // SAFETY: the descriptor is owned by the AsyncFd from here on and closed only with it.
        let fd = unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE)? };
        Ok(ProcessHandle { pid, fd })
    }

    /// Opens a handle for this process's child, or `None` if it has exited or its PID was reused.
    ///
    /// # Errors
    /// Returns an error if this cannot be determined.
    pub fn child(&self, pid: i32) -> Result<Option<ProcessHandle>, Problem> {
        let opened = ProcessHandle::open(pid)
            .context(format_args!("could not open a pidfd for process {pid}"))?;
        // Check the parent after opening the pidfd, so that PID reuse cannot go unnoticed.
        Ok(if parent(pid)? == Some(self.pid) { opened } else { None })
    }

    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(rustix::process::pidfd_send_signal(self.fd.get_ref(), signal)?)
    }

    /// Returns true if the process has exited. Needs no new file descriptor. If the poll fails, the
    /// process is treated as running.
    pub fn has_exited(&self) -> bool {
        let now = Timespec { tv_sec: 0, tv_nsec: 0 };
        let mut polled = [PollFd::new(self.fd.get_ref(), PollFlags::IN)];
        poll(&mut polled, Some(&now)).is_ok_and(|ready| ready > 0)
    }

    pub async fn exited(&self) {
        // An error means that the reactor is shutting down, not that the process has exited.
        if self.fd.readable().await.is_ok() {
            return;
        }
        while !self.has_exited() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns true if the process exits within `limit`.
    pub async fn exited_within(&self, limit: Duration) -> bool {
        tokio::time::timeout(limit, self.exited()).await.is_ok()
    }
}

/// A postmaster and its working directory.
#[derive(Clone, Debug)]
struct TrackedPostmaster {
    handle: Arc<ProcessHandle>,
    dir: Option<DirId>,
}

/// The postmaster handle and related state, shared by all clones of a
/// [`Server`](crate::postgres::Server).
#[derive(Clone, Debug, Default)]
pub struct PostmasterTracker {
    tracked: Arc<watch::Sender<Option<TrackedPostmaster>>>,
    state_dir: Option<PathBuf>,
    /// Lock that is held while a thread modifies the data directory.
    changing: Arc<tokio::sync::Mutex<()>>,
    /// Lock that is held during each run of archive_command that has no time limit.
    pub(crate) archiving: Arc<tokio::sync::Mutex<()>>,
    /// The file through which this daemon has locked the data directory.
    lock: Arc<OnceLock<File>>,
    /// Generation numbers of the configuration files: the latest allocated and the latest written.
    files: Arc<(AtomicU64, AtomicU64)>,
    pub(crate) written: WrittenFiles,
    /// Whether this run of the daemon has marked the data directory as unfinished.
    marked: Arc<AtomicBool>,
}

impl PostmasterTracker {
    /// Returns an instance that records the postmaster in `state_dir` for the next run of the
    /// daemon. That directory is owned by the daemon's OS user, not by PostgreSQL's.
    pub fn with_state_dir(state_dir: &Path) -> PostmasterTracker {
        PostmasterTracker { state_dir: Some(state_dir.to_owned()), ..PostmasterTracker::default() }
    }

    /// Runs `work`, which modifies the data directory, on a blocking thread after all earlier calls
    /// have finished. The thread of a canceled operation keeps running and must not overlap with
    /// that of its successor.
    pub async fn changing<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let permit = self.changing.clone().lock_owned().await;
        let (done, _permit) = blocking(move || (work(), permit)).await?;
        Ok(done)
    }

    /// Returns true while a call of [`Self::changing`] would have to wait.
    pub(crate) fn is_changing(&self) -> bool {
        self.changing.try_lock().is_err()
    }

    /// Returns true while this daemon runs an archive_command that the archiver must wait for.
    pub(crate) fn is_archiving(&self) -> bool {
        self.archiving.try_lock().is_err()
    }

    /// Keeps the locked file open for as long as a clone of this value exists.
    pub(crate) fn keep_lock(&self, locked: File) {
        self.lock.set(locked).ok();
    }

    /// Records that this daemon has marked the data directory as unfinished.
    pub(crate) fn record_marked(&self) {
        self.marked.store(true, Ordering::SeqCst);
    }

    /// Returns true if this daemon run marked the data directory, and thus created its contents.
    pub(crate) fn has_marked(&self) -> bool {
        self.marked.load(Ordering::SeqCst)
    }

    /// Allocates a generation number. Call it before assembling the configuration files.
    pub fn next_conf_generation(&self) -> u64 {
        self.files.0.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Returns true if configuration files of a later generation than `number` have been written.
    /// The number 0 means no generation and is never obsolete.
    pub fn has_newer_conf(&self, number: u64) -> bool {
        number != 0 && number < self.files.1.load(Ordering::SeqCst)
    }

    /// Records that the configuration files of generation `number` are being written.
    pub fn record_conf_generation(&self, number: u64) {
        self.files.1.fetch_max(number, Ordering::SeqCst);
    }

    /// Returns the directory of the process state files, or `None` if none are kept.
    pub fn state_dir(&self) -> Option<&Path> {
        self.state_dir.as_deref()
    }

    /// Starts tracking this postmaster, replacing any earlier one.
    pub fn set(&self, handle: Arc<ProcessHandle>) {
        let pid = handle.pid;
        self.tracked.send_replace(Some(TrackedPostmaster { handle, dir: None }));
        self.record_dir();
        if let Err(problem) = self.record_postmaster(pid) {
            tracing::warn!(%problem, "could not record the postmaster's PID for the next daemon start");
        }
    }

    /// Returns the tracked postmaster if it is still running.
    pub fn alive(&self) -> Option<Arc<ProcessHandle>> {
        let tracked = self.tracked.borrow();
        tracked.as_ref().map(|tracked| tracked.handle.clone()).filter(|handle| !handle.has_exited())
    }

    /// Returns the working directory of the most recently tracked postmaster. Its children remain
    /// there after it exits.
    pub fn dir(&self) -> Option<DirId> {
        self.record_dir();
        self.tracked.borrow().as_ref().and_then(|tracked| tracked.dir)
    }

    /// Waits until a different postmaster is tracked.
    pub async fn changed(&self) {
        self.tracked.subscribe().changed().await.ok();
    }

    /// Waits until a running postmaster is tracked.
    pub(crate) async fn until_alive(&self) {
        let mut tracked = self.tracked.subscribe();
        tracked.wait_for(|it| it.as_ref().is_some_and(|it| !it.handle.has_exited())).await.ok();
    }

    /// Stops tracking a postmaster that has exited. Call it after a complete process scan has found
    /// none of its children.
    pub fn forget_exited(&self) {
        let take_exited = |tracked: &mut Option<TrackedPostmaster>| {
            tracked.take_if(|tracked| tracked.handle.has_exited()).is_some()
        };
        self.tracked.send_if_modified(take_exited);
    }

    /// Records the postmaster's current working directory. A postmaster that has just started has
    /// not changed to its data directory yet.
    fn record_dir(&self) {
        let Some(handle) = self.alive() else { return };
        let Ok(Some(dir)) = DirId::of_process(handle.pid) else { return };
        self.tracked.send_if_modified(|tracked| {
            if let Some(tracked) =
                tracked.as_mut().filter(|tracked| tracked.handle.pid == handle.pid)
            {
                tracked.dir = Some(dir);
            }
            false
        });
    }

    /// Returns the PID that an earlier run of the daemon recorded, if that process is still running
    /// and is PostgreSQL. This call blocks.
    ///
    /// # Errors
    /// Returns an error if this cannot be determined.
    pub fn recorded_pid(&self) -> Result<Option<i32>, Problem> {
        let Some(state_dir) = &self.state_dir else { return Ok(None) };
        let record = state_dir.join(POSTMASTER);
        let read = private_file::read(&record);
        let Some(text) = read.context(format_args!("could not read {}", record.display()))? else {
            return Ok(None);
        };
        let pid = text.split_whitespace().next().and_then(|pid| pid.parse().ok());
        match pid {
            Some(pid) if identity(pid)?.as_deref() == Some(text.trim()) => {
                Ok((is_server(pid)? && is_alive(pid)?).then_some(pid))
            }
            _ => Ok(None),
        }
    }

    fn record_postmaster(&self, pid: i32) -> Result<(), Problem> {
        self.record(POSTMASTER, pid)
    }

    fn record(&self, name: &str, pid: i32) -> Result<(), Problem> {
        let (Some(state_dir), Some(text)) = (&self.state_dir, identity(pid)?) else {
            return Ok(());
        };
        let record = state_dir.join(name);
        private_file::write(&record, &text)
            .context(format_args!("could not write {}", record.display()))
    }

    /// Records that the postmaster `pid` is about to be asked to promote. This call blocks.
    ///
    /// # Errors
    /// Returns an error if the state file cannot be written. The promotion must then not be
    /// requested.
    pub fn record_promotion(&self, pid: i32) -> Result<(), Problem> {
        self.record(PROMOTED, pid)
    }

    /// Returns true if this or an earlier run of the daemon asked the postmaster `pid` to promote.
    /// From then on it may accept writes at any moment, regardless of its signal files. This call
    /// blocks.
    ///
    /// # Errors
    /// Returns an error if this cannot be determined.
    pub fn is_promoted(&self, pid: i32) -> Result<bool, Problem> {
        let Some(state_dir) = &self.state_dir else { return Ok(false) };
        let record = state_dir.join(PROMOTED);
        let text = private_file::read(&record)
            .context(format_args!("could not read {}", record.display()))?;
        Ok(text.is_some() && text == identity(pid)?)
    }
}

#[cfg(test)]
mod tests;
