//! The postmaster of this node, held by a pidfd from its start, or from the first inspection, on.
//!
//! A process that is held has ended only when the kernel says so: no change of its directory, of
//! /proc or of our own descriptors can make it seem absent. A note beside the log names it to the
//! next life of the daemon.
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

/// Pause between two polls where the reactor reports nothing.
const STEP: Duration = Duration::from_millis(20);

/// A hold on one process that cannot slip to another when its pid is used again.
#[derive(Debug)]
pub struct Hold {
    /// Process id; after the end of the process it may belong to another one.
    pub pid: i32,
    fd: AsyncFd<OwnedFd>,
}

impl Hold {
    /// Holds a process; `None` when there is no such process. Needs a running tokio reactor.
    ///
    /// # Errors
    /// Any other failure: the process may exist.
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

    /// Holds the process `pid` by its pidfd `fd`.
    ///
    /// # Errors
    /// The reactor's.
    pub fn of(pid: i32, fd: OwnedFd) -> io::Result<Hold> {
        // SAFETY: the descriptor is owned by the AsyncFd from here on and closed only with it.
        let fd = unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE)? };
        Ok(Hold { pid, fd })
    }

    /// Holds a process that this one has started; `None`: it has ended, or its pid is another's by now.
    ///
    /// # Errors
    /// It cannot be determined.
    pub fn child(&self, pid: i32) -> Result<Option<Hold>, Problem> {
        let held = Hold::open(pid).context(format_args!("could not hold process {pid}"))?;
        // Only now: from here on the pid cannot pass to another process unnoticed.
        Ok(if parent(pid)? == Some(self.pid) { held } else { None })
    }

    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(rustix::process::pidfd_send_signal(self.fd.get_ref(), signal)?)
    }

    /// True once the process has ended. Needs no new file descriptor; a failed poll counts as not
    /// ended.
    pub fn is_ended(&self) -> bool {
        let now = Timespec { tv_sec: 0, tv_nsec: 0 };
        let mut polled = [PollFd::new(self.fd.get_ref(), PollFlags::IN)];
        poll(&mut polled, Some(&now)).is_ok_and(|ready| ready > 0)
    }

    /// Resolves as soon as the process has ended.
    pub async fn ended(&self) {
        // An error says that the reactor ends, not the process.
        if self.fd.readable().await.is_ok() {
            return;
        }
        while !self.is_ended() {
            tokio::time::sleep(STEP).await;
        }
    }

    /// True when the process ended within `limit`.
    pub async fn ended_within(&self, limit: Duration) -> bool {
        tokio::time::timeout(limit, self.ended()).await.is_ok()
    }
}

/// A postmaster, and the directory that it works in.
#[derive(Clone, Debug)]
struct Known {
    hold: Arc<Hold>,
    dir: Option<DirId>,
}

/// The hold that all copies of one [`Server`](super::Server) share.
#[derive(Clone, Debug, Default)]
pub struct Held {
    known: Arc<watch::Sender<Option<Known>>>,
    home: Option<PathBuf>,
    /// Held while a thread changes the data directory.
    changing: Arc<tokio::sync::Mutex<()>>,
    /// The file by which this daemon has locked the data directory.
    lock: Arc<OnceLock<File>>,
    /// Configuration files that were begun, and the newest that were written, by their numbers.
    files: Arc<(AtomicU64, AtomicU64)>,
    /// This life of the daemon has marked the data directory as unfinished.
    marked: Arc<AtomicBool>,
}

/// File that names the postmaster to the next life of the daemon.
const NOTE: &str = "postmaster.held";
/// File that names the postmaster that was ordered to leave recovery.
const PROMOTED: &str = "postmaster.promoted";

impl Held {
    /// Notes the postmaster in `home`, where the next life of the daemon finds it. The directory
    /// belongs to the daemon's account, not to PostgreSQL's.
    pub fn noted_in(home: &Path) -> Held {
        Held { home: Some(home.to_owned()), ..Held::default() }
    }

    /// Runs `work`, which changes the data directory, off the reactor and after every earlier one has
    /// ended: the thread of a cancelled operation goes on, and must not meet its successor's.
    pub async fn changing<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let turn = self.changing.clone().lock_owned().await;
        let (done, _turn) = blocking(move || (work(), turn)).await?;
        Ok(done)
    }

    /// Keeps the locked file open for as long as a copy of this value exists.
    pub(crate) fn keep_lock(&self, locked: File) {
        self.lock.set(locked).ok();
    }

    /// Notes that the data directory is marked as unfinished.
    pub(crate) fn note_mark(&self) {
        self.marked.store(true, Ordering::SeqCst);
    }

    /// True when this life of the daemon has marked it: what lies there is its own work.
    pub(crate) fn has_marked(&self) -> bool {
        self.marked.load(Ordering::SeqCst)
    }

    /// The number for configuration files whose texts are put together from now on.
    pub fn begin_files(&self) -> u64 {
        self.files.0.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// True when files were written that were begun after these; 0 is without a number, and never old.
    pub fn has_newer_files(&self, number: u64) -> bool {
        number != 0 && number < self.files.1.load(Ordering::SeqCst)
    }

    /// Notes that files of this number are being written.
    pub fn note_files(&self, number: u64) {
        self.files.1.fetch_max(number, Ordering::SeqCst);
    }

    /// Directory of the notes about processes; `None`: none are kept.
    pub fn home(&self) -> Option<&Path> {
        self.home.as_deref()
    }

    /// Holds this postmaster from now on, in place of any earlier one.
    pub fn set(&self, hold: Arc<Hold>) {
        let pid = hold.pid;
        self.known.send_replace(Some(Known { hold, dir: None }));
        self.note_dir();
        if let Err(problem) = self.write_note(pid) {
            tracing::warn!(%problem, "the next life of this daemon is not told of the postmaster");
        }
    }

    /// The postmaster that is held, while it lives.
    pub fn alive(&self) -> Option<Arc<Hold>> {
        let known = self.known.borrow();
        known.as_ref().map(|known| known.hold.clone()).filter(|hold| !hold.is_ended())
    }

    /// The directory of the postmaster that was held last; its children stay there after its end.
    pub fn dir(&self) -> Option<DirId> {
        self.note_dir();
        self.known.borrow().as_ref().and_then(|known| known.dir)
    }

    /// Resolves when another postmaster is held.
    pub async fn changed(&self) {
        self.known.subscribe().changed().await.ok();
    }

    /// Forgets a postmaster that has ended. Call it after a complete search that found none of its
    /// children.
    pub fn forget_ended(&self) {
        let is_over =
            |known: &mut Option<Known>| known.take_if(|known| known.hold.is_ended()).is_some();
        self.known.send_if_modified(is_over);
    }

    /// Notes the directory that the postmaster works in now; one that has just started is not there
    /// yet.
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

    /// The process that an earlier life of the daemon held, if it still runs and is PostgreSQL.
    /// Blocks.
    ///
    /// # Errors
    /// It cannot be determined.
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

    /// Notes that the postmaster `pid` is about to be ordered to leave recovery. Blocks.
    ///
    /// # Errors
    /// The note cannot be written: the order must not be given.
    pub fn note_promotion(&self, pid: i32) -> Result<(), Problem> {
        self.note(PROMOTED, pid)
    }

    /// True when the postmaster `pid` was ordered to leave recovery, in this life of the daemon or
    /// an earlier one: from then on it may accept writes at any moment, whatever its signal files
    /// say. Blocks.
    ///
    /// # Errors
    /// It cannot be determined.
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
