//! The guard: a process that suspends or stops PostgreSQL when its permission to write expires.
//!
//! The guard depends on as little as possible. It uses no network or disk, does not allocate once
//! it is running, locks its memory, runs in its own session and ignores termination signals where
//! it can. Its only input is one shared page, and [`surus_pure::suspension`] chooses its action. A
//! disarmed guard exits when the daemon exits or requests it.
use std::ffi::OsString;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{Pid, Signal, getpid, kill_process, setpriority_process, setsid};

use super::activity::Activity;
use super::exit_signal::ExitSignal;
use super::pidfd::Watched;
use super::resume_timer::ResumeTimer;
use super::scan::Scan;
use super::shared_page::{Memory, PATH_BYTES_MAX};
use super::suspender::{SUSPENDED_INTERVAL, Suspender};
use super::suspension_record::State;
use super::{GUARD_FD, PIPE_FD};
use crate::os::clock;
use surus_pure::cluster::Millis;
use surus_pure::guard::Grant;
use surus_pure::suspension::{Action, StopReason};

/// Grace period for an immediate shutdown of PostgreSQL before SIGKILL is sent, in ms.
const QUIT_MS: Millis = 300;
/// Poll interval while processes are being stopped.
const FENCING_INTERVAL: Duration = Duration::from_millis(20);
/// Poll interval once everything is stopped and no daemon is left that could start a server.
const FENCED_INTERVAL: Duration = Duration::from_millis(100);
/// Poll interval while armed without a resume timer. A sleep does not count the time during which
/// the host is suspended, so this bounds the delay after the host resumes.
const ARMED_INTERVAL_MS: Millis = 100;
/// Poll interval otherwise. The guard also wakes up at its deadline and when the page changes.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between searches for a postmaster to watch, in ms.
const SEARCH_MS: Millis = 1_000;

/// Entry point of `surus guard`. The daemon starts it with the shared page as file descriptor 3.
pub fn main(_arguments: impl Iterator<Item = OsString>) -> ! {
    let code = match Guard::new() {
        Ok(mut guard) => {
            detach_and_harden();
            guard.run();
            guard.suspender.clean_up();
            0
        }
        Err(e) => {
            eprintln!("surus guard is started by the daemon and cannot be run manually: {e}");
            2
        }
    };
    std::process::exit(code)
}

/// Leaves the daemon's session, ignores signals and locks memory. Each step is best effort.
fn detach_and_harden() {
    // With autogroup scheduling, a nice value applies only within a session, and each PostgreSQL
    // process has its own session. Source: sched(7), "The autogroup feature".
    if setsid().is_ok() {
        std::fs::write("/proc/self/autogroup", "-20").ok();
    }
    for signal in [libc::SIGTERM, libc::SIGHUP, libc::SIGINT, libc::SIGPIPE, libc::SIGQUIT] {
        // SAFETY: ignoring a signal installs no handler.
        unsafe { libc::signal(signal, libc::SIG_IGN) };
    }
    std::env::set_current_dir("/").ok();
    std::fs::write("/proc/self/oom_score_adj", "-1000").ok();
    rustix::thread::set_name(c"surus-guard").ok();
    setpriority_process(None, -20).ok();
    mlockall(MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT).ok();
}

/// Progress of stopping PostgreSQL.
struct Fence {
    deadline: Millis,
    started: Millis,
    /// Whether a process has been found since the last complete scan that found none.
    found: bool,
    /// Whether the first stop is complete. After that, new processes are killed immediately.
    finished: bool,
    /// The last complete scan, if it came after the first stop and found nothing.
    quiet: Option<EmptyScan>,
}

impl Fence {
    fn new(deadline: Millis, now: Millis) -> Fence {
        Fence { deadline, started: now, found: false, finished: false, quiet: None }
    }

    /// Returns true during the grace period in which PostgreSQL may shut down by itself. A server
    /// that appears after the first stop gets no grace period.
    fn in_grace_period(&self, now: Millis) -> bool {
        !self.finished && now < self.started + QUIT_MS
    }
}

/// A complete scan that found no process to stop.
#[derive(Clone, Copy)]
struct EmptyScan {
    started: Millis,
    /// PID of the newest process at the time of the scan.
    newest: u64,
}

impl EmptyScan {
    /// Returns true while no new server can be writing. A postmaster forks child processes before
    /// it accepts a client, which changes the newest PID. The result is valid for at most one
    /// second, because a process restored from a checkpoint image may have any PID.
    fn is_still_valid(self, newest: Option<u64>, now: Millis) -> bool {
        newest == Some(self.newest) && now < self.started + SEARCH_MS
    }
}

struct Guard {
    page: Memory,
    exit_signal: ExitSignal,
    scan: Scan,
    activity: Activity,
    daemon: Watched,
    postmaster: Watched,
    search_at: Millis,
    fence: Option<Fence>,
    suspender: Suspender,
}

impl Guard {
    fn new() -> io::Result<Guard> {
        // SAFETY: the daemon passes the page as this descriptor. If it is anything else, it is only
        // read.
        let page = Memory::open(unsafe { BorrowedFd::borrow_raw(GUARD_FD) })?;
        let mut path = [0; PATH_BYTES_MAX];
        let path_bytes = page.read_path(&mut path);
        let scan = Scan::new(path, path_bytes)?;
        let (daemon, postmaster) = (Watched::default(), Watched::default());
        let exit_signal = ExitSignal::open(&format!("/proc/self/fd/{PIPE_FD}"))?;
        let (suspender, fence) = (Suspender::new(&path[..path_bytes]), None);
        Ok(Guard {
            page,
            exit_signal,
            scan,
            activity: Activity::new(),
            daemon,
            postmaster,
            search_at: 0,
            fence,
            suspender,
        })
    }

    fn run(&mut self) {
        // Run this code once, so that it is paged in before it is needed.
        self.scan.postmaster();
        Watched::new(number(getpid())).is_gone();
        let timer = ResumeTimer::new();
        timer.expect_within(Duration::ZERO);
        self.page.has_resume_timer.store(timer.works().into(), SeqCst);
        self.page.guard_pid.store(number(getpid()), SeqCst);
        loop {
            let sequence = self.page.sequence();
            // Arming resets the order after it has written the grant, so the order is read first.
            let order = self.page.suspension.order();
            let (now, grant) = self.time_and_grant(clock::now);
            self.page.heartbeat.store(now, SeqCst);
            self.follow_daemon();
            self.suspender.observe(order, grant, !self.daemon.is_gone(), now);
            self.follow_server();
            self.exit_signal.sync_with_grant(&self.page);
            self.page.has_exit_signal.store(self.exit_signal.works().into(), SeqCst);
            self.page.acknowledge(sequence);
            let fencing = self.fence.as_ref().is_some_and(|fence| !fence.finished);
            let is_busy = fencing || self.suspender.is_suspending();
            if !grant.is_armed() && !is_busy && self.may_exit() {
                return;
            }
            let mut pause = self.check_deadline(grant, now);
            if self.suspender.release(grant, now) {
                pause = pause.min(SUSPENDED_INTERVAL);
            }
            self.suspender.expect_poll(grant, now + pause.as_millis() as Millis);
            timer.expect_within(pause);
            self.page.sleep(sequence, pause);
        }
    }

    /// Reads the clock before the grant, so that a deadline that was extended while this process
    /// was not scheduled never appears expired.
    fn time_and_grant(&self, time: impl FnOnce() -> Millis) -> (Millis, Grant) {
        (time(), self.page.grant())
    }

    fn may_exit(&mut self) -> bool {
        self.page.end.load(SeqCst) != 0 || self.daemon.is_gone()
    }

    fn follow_daemon(&mut self) {
        let pid = self.page.daemon_pid.load(SeqCst);
        if pid != self.daemon.pid {
            self.daemon = Watched::new(pid);
        }
    }

    /// Tracks the daemon's postmaster from the first poll on, and follows its working directory.
    fn follow_server(&mut self) {
        let (server_pid, start) = self.page.server();
        let is_new =
            server_pid != 0 && (server_pid != self.postmaster.pid || self.postmaster.is_gone());
        if is_new {
            let mut server = Watched::new(server_pid);
            let is_same_process =
                server.as_pid().is_some_and(|pid| self.scan.is_server_since(pid, start));
            if is_same_process && !server.is_gone() {
                self.watch(server);
            }
        }
        if let (Some(pid), false) = (self.postmaster.as_pid(), self.postmaster.is_gone()) {
            self.scan.follow(pid);
        }
    }

    fn watch(&mut self, server: Watched) {
        self.postmaster = server;
        self.exit_signal.set_recipient(self.postmaster.pid);
        // This order ensures that the new postmaster is never reported as dead.
        self.page.postmaster_dead.store(0, SeqCst);
        self.page.postmaster_pid.store(self.postmaster.pid, SeqCst);
    }

    /// Checks the deadline once and returns the time to sleep. A started stop always completes.
    fn check_deadline(&mut self, grant: Grant, now: Millis) -> Duration {
        if let Some(Fence { deadline, finished: false, .. }) = self.fence {
            return self.fence(deadline, now);
        }
        let stop = match self.suspender.poll(grant, self.page.lead_ms.load(SeqCst), now).action() {
            Action::Run => return self.let_run(grant, now),
            _ if self.fence.is_some() => return self.fence(grant.deadline(), now),
            Action::Stop(reason) => reason,
            Action::Suspend => {
                let server =
                    (&self.scan, self.postmaster.as_pid().filter(|_| !self.postmaster.is_gone()));
                let record = &self.page.suspension;
                match self.suspender.suspend(record, server, &mut self.activity, (grant, now)) {
                    Ok(pause) => return pause,
                    Err(reason) => reason,
                }
            }
        };
        self.begin_stop(stop, grant, now)
    }

    fn begin_stop(&mut self, reason: StopReason, grant: Grant, now: Millis) -> Duration {
        let was_running = self.end_commits();
        self.suspender.begin_stop(&self.page.suspension, &self.scan, (reason, now));
        if was_running || self.suspender.is_suspending() {
            let deadline = if self.suspender.is_suspending() { now } else { grant.deadline() };
            // The processes may have exited before the first scan.
            self.fence = Some(Fence { found: true, ..Fence::new(deadline, now) });
        }
        self.fence(grant.deadline(), now)
    }

    /// Signals the tracked server before the first scan, whose duration depends on the other
    /// processes of the host. Returns false if there is no such server.
    ///
    /// All backends get SIGSTOP before SIGQUIT, because exiting backends would take CPU time from
    /// the guard. After SIGCONT, each backend handles SIGQUIT before it runs other code.
    fn end_commits(&mut self) -> bool {
        let Some(pid) = self.postmaster.as_pid().filter(|_| !self.postmaster.is_gone()) else {
            return false;
        };
        let signal_children = |signal| {
            self.scan.visit_children(pid, |child| _ = kill_process(child, signal));
        };
        self.postmaster.signal(Signal::STOP);
        self.activity.visit_active(&self.scan, pid, |child| _ = kill_process(child, Signal::STOP));
        signal_children(Signal::STOP);
        // Suspended processes never run again, and the scan kills them with their commands.
        if !self.suspender.is_suspending() {
            signal_children(Signal::QUIT);
            self.postmaster.signal(Signal::QUIT);
            signal_children(Signal::CONT);
            self.postmaster.signal(Signal::CONT);
        }
        true
    }

    /// Lets PostgreSQL run, because the guard is disarmed or the deadline is ahead.
    fn let_run(&mut self, grant: Grant, now: Millis) -> Duration {
        if self.suspender.is_suspending() {
            self.suspender.resume(&self.page.suspension, now);
            return Duration::ZERO;
        }
        self.fence = None;
        self.page.suspension.set_state(State::Running);
        if !grant.is_armed() {
            return IDLE_INTERVAL;
        }
        self.watch_postmaster(now);
        let postmaster = self.postmaster.as_pid().filter(|_| !self.postmaster.is_gone());
        let remaining_ms = grant.deadline() - now;
        let prepare = |postmaster| {
            self.suspender.prepare(&self.page.suspension, &self.scan, postmaster)
                || self.activity.prepare(&self.scan, postmaster, remaining_ms)
        };
        if postmaster.is_some_and(prepare) {
            return Duration::ZERO; // the preparation has taken some time
        }
        let interval = match self.page.has_resume_timer.load(SeqCst) {
            0 => Duration::from_millis(ARMED_INTERVAL_MS),
            _ => IDLE_INTERVAL,
        };
        Duration::from_millis(remaining_ms).min(interval)
    }

    /// Stops PostgreSQL with an immediate shutdown, then SIGKILL. Suspended processes and those
    /// that appear later are killed at once. When everything is stopped, scans are skipped until a
    /// new process starts.
    fn fence(&mut self, deadline: Millis, now: Millis) -> Duration {
        let fence = self.fence.get_or_insert(Fence::new(deadline, now));
        let idle_interval = if self.daemon.is_gone() { FENCED_INTERVAL } else { FENCING_INTERVAL };
        // Read this before the scan, so that a process that starts during it triggers another scan.
        let newest = self.scan.newest_process();
        if fence.quiet.is_some_and(|quiet| quiet.is_still_valid(newest, now))
            && self.postmaster.is_gone()
        {
            return idle_interval;
        }
        let in_grace_period = fence.in_grace_period(now) && !self.suspender.is_suspending();
        let signal = if in_grace_period { Signal::QUIT } else { Signal::KILL };
        let seen = self.scan.signal_all(signal);
        // Signal the tracked postmaster even if the scan did not find it.
        let is_running = !self.postmaster.is_gone();
        if is_running {
            self.postmaster.signal(signal);
        }
        if seen.count > 0 || is_running {
            fence.found = true;
        } else if seen.sure {
            self.suspender.end_stop(&self.page.suspension, fence.found, now);
            if fence.found {
                self.page.fenced_count.fetch_add(1, SeqCst);
            }
            if fence.found && !fence.finished {
                let took = clock::now().saturating_sub(fence.deadline);
                self.page.fence_last_ms.store(took, SeqCst);
            }
            (fence.found, fence.finished) = (false, true);
        }
        let quiet = fence.finished && !fence.found;
        let newest = newest.filter(|_| quiet && seen.sure);
        fence.quiet = newest.map(|newest| EmptyScan { started: now, newest });
        self.record_postmaster_exit();
        if quiet { idle_interval } else { FENCING_INTERVAL }
    }

    fn watch_postmaster(&mut self, now: Millis) {
        self.record_postmaster_exit();
        if !self.postmaster.is_gone() || now < self.search_at {
            return;
        }
        self.search_at = now + SEARCH_MS;
        if let Some(pid) = self.scan.postmaster() {
            self.watch(Watched::new(number(pid)));
        }
    }

    fn record_postmaster_exit(&mut self) {
        if self.postmaster.pid != 0 && self.postmaster.is_gone() {
            self.page.postmaster_dead.store(1, SeqCst);
        }
    }
}

fn number(pid: Pid) -> u32 {
    pid.as_raw_nonzero().get().unsigned_abs()
}

#[cfg(test)]
mod tests;
