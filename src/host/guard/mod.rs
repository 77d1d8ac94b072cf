//! The daemon's interface to the guard: finds or starts the guard, arms it and moves its deadline.
//!
//! A server is never promoted without an armed guard. A guard that is not alive is replaced (by
//! calling [`Guard::ensure`] again) before the next HA loop iteration, or else the lease is
//! released. The guard outlives the daemon, so a daemon that restarts in time finds PostgreSQL
//! untouched and continues to extend the deadline.
mod activity;
pub mod deadline;
mod exit_signal;
mod freezer;
mod launch;
pub(crate) mod lead;
pub mod orphans;
mod pidfd;
pub mod process;
mod resume_timer;
mod scan;
mod shared_page;
mod suspender;
pub mod suspension;
mod suspension_record;
pub mod watchdog_device;

use std::fs;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Signal, pidfd_send_signal};

use self::exit_signal::ExitSignal;
use self::launch::{find, resolve, start};
use self::shared_page::Memory;
use super::os::clock;
use super::os::procfs::start_ticks;
use crate::state_files;
use surus_pure::cluster::Millis;
use surus_pure::doctor::GuardFacts;
use surus_pure::guard::Grant;
use surus_pure::problem::{Problem, problem};
use surus_pure::view::GuardView;

/// File descriptor of the shared page in the guard process.
const GUARD_FD: i32 = 3;
/// File descriptor through which the guard process opens the [`ExitSignal`] pipe.
const PIPE_FD: i32 = 4;
/// Heartbeat age at which a guard is considered hung. The guard polls at least twice a second. The
/// [`lead`] is added, because active backends can delay the guard for that long.
const HEARTBEAT_MAX_MS: Millis = 2_000;
const ACKNOWLEDGE_MAX: Duration = Duration::from_secs(1);
/// Maximum time for which an asynchronous wait for an acknowledgment blocks its thread.
const PROMPT_ACK_MAX: Duration = Duration::from_micros(500);
/// Interval between asynchronous checks for an acknowledgment.
const ACK_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Maximum number of asynchronous checks, equal to three seconds of daemon run time. No checks are
/// used up while the whole machine is stalled.
const ACK_POLLS_MAX: u32 = 1_500;

/// The guard of one data directory. Dropping this value does not affect the guard process.
pub struct Guard {
    page: Arc<Memory>,
    exit_signal: Arc<ExitSignal>,
    pid: u32,
    pidfd: Arc<OwnedFd>,
    /// The child process to reap, if this daemon started the guard.
    child: Mutex<Option<Child>>,
    pid_file: PathBuf,
    /// Whether the guard is recorded in the PID file, where the next daemon start will find it.
    is_in_pid_file: AtomicBool,
}

/// A handle for moving the deadline from any thread. It makes a system call only if the deadline
/// moves earlier or a pause begins.
#[derive(Clone)]
pub struct GuardHandle {
    page: Arc<Memory>,
    exit_signal: Arc<ExitSignal>,
    /// `None` only in tests without a guard process.
    pidfd: Option<Arc<OwnedFd>>,
}

impl GuardHandle {
    /// Moves the deadline (CLOCK_BOOTTIME, ms) of `epoch` earlier or later. Does nothing and
    /// returns `false` if the guard is not armed for that epoch.
    pub fn set_deadline(&self, epoch: u64, deadline: Millis) -> bool {
        let is_earlier = self.deadline().is_some_and(|before| deadline < before);
        let is_moved = self.page.move_deadline(epoch, deadline);
        if self.exit_signal.sync_with_grant(&self.page) {
            self.page.notify();
        }
        // The resume timer of a stopped guard is still set for the previous deadline.
        if let Some(pidfd) = self.pidfd.as_ref().filter(|_| is_moved && is_earlier) {
            pidfd_send_signal(pidfd, Signal::CONT).ok();
        }
        is_moved
    }

    /// Returns until when PostgreSQL may write (CLOCK_BOOTTIME, ms), or `None` if disarmed.
    pub fn deadline(&self) -> Option<Millis> {
        let grant = self.page.grant();
        grant.is_armed().then(|| grant.deadline())
    }
}

#[cfg(test)]
impl GuardHandle {
    /// Returns a handle to a disarmed page that no guard process reads.
    pub fn without_process() -> GuardHandle {
        let page = Arc::new(Memory::create(b"/nowhere").expect("a page").0);
        GuardHandle { page, exit_signal: Arc::default(), pidfd: None }
    }
}

impl Guard {
    /// Finds the running guard of this state directory, or starts one from `binary` (by default the
    /// running binary). This can block for a second if an old guard hangs, so do not call it on a
    /// reactor thread.
    ///
    /// An existing guard keeps its grant. A guard that replaces a hung guard or a guard of another
    /// version inherits the grant. A guard that replaces a dead guard must be armed immediately.
    ///
    /// Only the daemon may have write access to `home`, because the PID file there is trusted.
    ///
    /// # Errors
    /// Also returns an error if it cannot be determined whether a guard is running, because two
    /// guards would be unaware of each other.
    pub fn ensure(data_dir: &Path, home: &Path, binary: Option<&Path>) -> io::Result<Guard> {
        let data_dir = resolve(data_dir)?;
        let pid_file = home.join(state_files::GUARD);
        let Some(old) = find(&pid_file)? else {
            return start(&data_dir, &pid_file, binary, None);
        };
        if old.page.path() != data_dir.as_os_str().as_bytes() && !old.is_exited() {
            old.refuse_if_armed_elsewhere(&data_dir)?;
            old.kill()?;
            return start(&data_dir, &pid_file, binary, None);
        }
        if old.page.is_current() && old.register_daemon() {
            return Ok(old);
        }
        // Start the new guard first, so that a writable PostgreSQL is never unguarded.
        let new = start(&data_dir, &pid_file, binary, Some(&old))?;
        old.kill()?;
        Ok(new)
    }

    /// Returns true if an earlier daemon with the state directory `home` may have left a guard.
    pub(crate) fn is_recorded(home: &Path) -> io::Result<bool> {
        home.join(state_files::GUARD).try_exists()
    }

    /// Allows `epoch` to write until `deadline` (CLOCK_BOOTTIME, ms). Returns once the guard has
    /// read the grant, normally after a few milliseconds.
    #[cfg(feature = "testing")]
    pub fn arm(&self, epoch: u64, deadline: Millis) -> io::Result<()> {
        self.write_grant(epoch, deadline)?;
        self.wait_for_ack()
    }

    /// Allows `epoch` to write until `deadline`, without waiting for the guard.
    pub fn write_grant(&self, epoch: u64, deadline: Millis) -> io::Result<()> {
        let (armed, current_epoch) = (self.page.grant(), self.page.epoch.load(SeqCst));
        let grant =
            armed.armed_for(current_epoch, epoch, deadline, clock::now()).map_err(invalid)?;
        self.page.epoch.store(epoch, SeqCst);
        self.set_grant(grant);
        // After the grant, so that a suspended server is not stopped for the previous deadline.
        self.page.suspension.reset_order();
        Ok(())
    }

    /// Waits until the guard has read the page.
    pub fn wait_for_ack(&self) -> io::Result<()> {
        if self.notify_and_wait(ACKNOWLEDGE_MAX) {
            return Ok(());
        }
        Err(self.not_responding())
    }

    /// Like [`wait_for_ack`](Guard::wait_for_ack), but asynchronous and with a longer timeout,
    /// because a busy machine may not schedule the guard for several seconds.
    ///
    /// # Errors
    /// Returns an error if the guard has exited or is hung.
    pub async fn wait_for_ack_async(&self) -> io::Result<()> {
        let sequence = self.page.notify();
        // The guard normally responds sooner than the runtime's timer can fire.
        wait_until(PROMPT_ACK_MAX, || self.page.has_acknowledged(sequence));
        for _ in 0..ACK_POLLS_MAX {
            if self.is_exited() {
                break;
            }
            if self.page.has_acknowledged(sequence) {
                return Ok(());
            }
            tokio::time::sleep(ACK_POLL_INTERVAL).await;
        }
        Err(self.not_responding())
    }

    fn not_responding(&self) -> io::Error {
        io::Error::new(
            ErrorKind::TimedOut,
            format!("the guard (PID {}) is not responding", self.pid),
        )
    }

    /// See [`GuardHandle::set_deadline`].
    pub fn set_deadline(&self, epoch: u64, deadline: Millis) -> bool {
        self.handle().set_deadline(epoch, deadline)
    }

    /// Returns a handle for moving the deadline from any thread.
    pub fn handle(&self) -> GuardHandle {
        let (page, exit_signal) = (self.page.clone(), self.exit_signal.clone());
        GuardHandle { page, exit_signal, pidfd: Some(self.pidfd.clone()) }
    }

    /// Disarms the guard. Call this only when no local server can write any more. The guard still
    /// completes a stop that is in progress. Waits up to one second for the guard to read the
    /// change, so that it does not mistake a newly started server for the previous one.
    pub fn disarm(&self) {
        self.set_grant(Grant::NONE);
        if !self.notify_and_wait(ACKNOWLEDGE_MAX) {
            tracing::warn!(
                pid = self.pid,
                "the guard is not responding and may stop the next server that is started"
            );
        }
    }

    /// Passes the PID of the postmaster that the daemon is tracking to the guard, which tracks it
    /// as well from its next poll. Does nothing if the process has exited.
    ///
    /// # Errors
    /// Returns an error if the start time of the process cannot be read. The guard then relies on
    /// its own process scan.
    pub fn watch(&self, pid: i32) -> Result<(), Problem> {
        if let (Ok(number), Some(start)) = (u32::try_from(pid), start_ticks(pid)?) {
            self.exit_signal.set_recipient(number);
            self.page.set_server(number, start);
            self.page.notify();
        }
        Ok(())
    }

    /// Returns a pidfd that becomes readable when the guard exits.
    ///
    /// # Errors
    /// Returns an error if no file descriptor is available.
    pub fn clone_pidfd(&self) -> io::Result<OwnedFd> {
        Ok(rustix::io::fcntl_dupfd_cloexec(&self.pidfd, 0)?)
    }

    pub fn pid(&self) -> u32 {
        self.pid
    }

    /// Disarms the guard and tells it to exit.
    pub fn end(&self) {
        self.page.end.store(1, SeqCst);
        self.set_grant(Grant::NONE);
        self.page.notify();
        wait_until(ACKNOWLEDGE_MAX, || self.is_exited());
        fs::remove_file(&self.pid_file).ok();
    }

    /// Records the guard in the PID file for the next daemon start, unless it is already recorded.
    ///
    /// # Errors
    /// Returns an error if the PID file cannot be written.
    pub fn ensure_pid_file(&self) -> io::Result<()> {
        if !self.is_in_pid_file.load(SeqCst) {
            launch::write_pid_file(self)?;
            self.is_in_pid_file.store(true, SeqCst);
        }
        Ok(())
    }

    /// Returns true if the guard is running and has polled recently.
    pub fn is_alive(&self) -> bool {
        let heartbeat = self.page.heartbeat.load(SeqCst);
        let age_max_ms = HEARTBEAT_MAX_MS + self.page.lead_ms.load(SeqCst);
        !self.is_exited() && clock::now().saturating_sub(heartbeat) < age_max_ms
    }

    /// Returns the epoch and deadline that the guard is armed for, or `None` if it is disarmed.
    /// This state survives a daemon restart.
    pub fn armed(&self) -> Option<(u64, Millis)> {
        let grant = self.page.grant();
        grant.is_armed().then(|| (self.page.epoch.load(SeqCst), grant.deadline()))
    }

    /// Returns true if the guard has observed the exit of this postmaster. The guard watches only
    /// while it is armed, and notices a new postmaster within a second.
    #[cfg(feature = "testing")]
    pub fn is_postmaster_dead(&self, pid: u32) -> bool {
        self.page.postmaster_pid.load(SeqCst) == pid && self.page.postmaster_dead.load(SeqCst) != 0
    }

    /// Returns the state of the guard for the REST API.
    pub fn view(&self) -> GuardView {
        let fenced_count = self.page.fenced_count.load(SeqCst);
        let armed = self.armed();
        GuardView {
            pid: (!self.is_exited()).then_some(self.pid),
            armed: armed.is_some(),
            epoch: self.page.epoch.load(SeqCst),
            deadline: armed.map(|(_, deadline)| deadline),
            fenced_count,
            fence_last_ms: (fenced_count > 0).then(|| self.page.fence_last_ms.load(SeqCst)),
        }
    }

    /// Returns the kernel features that this guard lacks, for `doctor`.
    pub fn facts(&self) -> GuardFacts {
        let has_exit_signal = self.page.has_exit_signal.load(SeqCst) != 0;
        GuardFacts {
            lacks_resume_timer: self.page.has_resume_timer.load(SeqCst) == 0,
            lacks_exit_signal: !(has_exit_signal && self.exit_signal.works()),
        }
    }

    fn set_grant(&self, grant: Grant) {
        self.page.set_grant(grant);
        self.exit_signal.sync_with_grant(&self.page);
    }

    /// Writes this daemon's PID to the memory page shared with the guard. Returns `false` if the
    /// guard does not respond.
    fn register_daemon(&self) -> bool {
        self.page.daemon_pid.store(std::process::id(), SeqCst);
        self.notify_and_wait(ACKNOWLEDGE_MAX)
    }

    /// Wakes the guard and waits until it has read the page.
    fn notify_and_wait(&self, timeout: Duration) -> bool {
        let sequence = self.page.notify();
        wait_until(timeout, || self.page.has_acknowledged(sequence) || self.is_exited())
            && self.page.has_acknowledged(sequence)
            && !self.is_exited()
    }

    fn refuse_if_armed_elsewhere(&self, data_dir: &Path) -> io::Result<()> {
        if !self.page.grant().is_armed() {
            return Ok(());
        }
        Err(invalid(problem!(
            "the guard (PID {}) is still guarding {} instead of {}; stop PostgreSQL in the old \
             directory, then kill -9 the guard",
            self.pid,
            String::from_utf8_lossy(&self.page.path()),
            data_dir.display()
        )))
    }

    fn kill(&self) -> io::Result<()> {
        match pidfd_send_signal(&self.pidfd, Signal::KILL) {
            Ok(()) | Err(rustix::io::Errno::SRCH) => {}
            Err(e) => return Err(e.into()),
        }
        wait_until(ACKNOWLEDGE_MAX, || self.is_exited());
        Ok(())
    }

    fn is_exited(&self) -> bool {
        let mut polled = [PollFd::new(&self.pidfd, PollFlags::IN)];
        let now = Timespec { tv_sec: 0, tv_nsec: 0 };
        let exited = poll(&mut polled, Some(&now)).is_ok_and(|ready| ready > 0);
        if exited {
            let mut child = self.child.lock().expect("the mutex is not poisoned");
            if let Some(mut child) = child.take() {
                child.wait().ok();
            }
        }
        exited
    }
}

fn wait_until(timeout: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let started = Instant::now();
    while !condition() {
        if started.elapsed() > timeout {
            return false;
        }
        let pause = started.elapsed().clamp(Duration::from_micros(50), Duration::from_millis(1));
        std::thread::sleep(pause);
    }
    true
}

fn invalid(what: Problem) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, what)
}
