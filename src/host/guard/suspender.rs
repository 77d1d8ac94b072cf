//! Carries out the suspensions in the guard process, and records every episode with its cause.
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};

use super::activity::Activity;
use super::freezer::{Freezer, Method};
use super::scan::Scan;
use super::suspension_record::{State, SuspensionRecord};
use surus_pure::cluster::{Millis, NEVER};
use surus_pure::guard::Grant;
use surus_pure::suspension::episode::{Cause, Episode, Evidence};
use surus_pure::suspension::{GuardOrder, Poll, StopReason, Suspension};

/// Poll interval until the suspension is complete.
const INCOMPLETE_INTERVAL: Duration = Duration::from_millis(1);
/// Poll interval during a suspension, and until every process is released.
pub(super) const SUSPENDED_INTERVAL: Duration = Duration::from_millis(20);
/// A poll that is late by more than this many milliseconds indicates a stall of the host.
const STALL_MS_MIN: Millis = 500;

pub(super) struct Suspender {
    freezer: Freezer,
    suspension: Option<Suspension>,
    episode: Option<Episode>,
    /// Whether the freezer still holds a process that should run or exit.
    is_releasing: bool,
    /// The order at the current poll.
    order: GuardOrder,
    /// The grant at the previous poll, and the time at which the current poll was due.
    expected: Option<(Grant, Millis)>,
    /// The time for which the guard could not run since the deadline last moved.
    stall_ms: Millis,
    /// The time of the first poll that found no daemon, or `None` while a daemon is running.
    daemon_exited_at: Option<Millis>,
}

impl Suspender {
    pub(super) fn new(data_dir: &[u8]) -> Suspender {
        Suspender {
            freezer: Freezer::new(data_dir),
            suspension: None,
            episode: None,
            is_releasing: false,
            order: GuardOrder::INITIAL,
            expected: None,
            stall_ms: 0,
            daemon_exited_at: None,
        }
    }

    /// Takes the observations of one poll.
    pub(super) fn observe(
        &mut self,
        order: GuardOrder,
        grant: Grant,
        has_daemon: bool,
        now: Millis,
    ) {
        self.order = order;
        let exited_at = self.daemon_exited_at.unwrap_or(now);
        self.daemon_exited_at = (!has_daemon).then_some(exited_at);
        let Some((before, due)) = self.expected else { return };
        if grant != before {
            self.stall_ms = 0;
        }
        if now > due + STALL_MS_MIN {
            self.stall_ms += now - due;
        }
    }

    pub(super) fn expect_poll(&mut self, grant: Grant, due: Millis) {
        self.expected = Some((grant, due));
    }

    pub(super) fn poll(&self, grant: Grant, lead_ms: Millis, now: Millis) -> Poll {
        let daemon_absent_ms = self.daemon_exited_at.map(|at| now.saturating_sub(at));
        Poll {
            now,
            grant,
            order: self.order,
            lead_ms,
            daemon_absent_ms,
            suspension: self.suspension,
        }
    }

    pub(super) fn is_suspending(&self) -> bool {
        self.suspension.is_some()
    }

    /// Prepares the suspension of this postmaster, if the daemon has ordered one. Returns false if
    /// there was nothing to do.
    pub(super) fn prepare(
        &mut self,
        record: &SuspensionRecord,
        scan: &Scan,
        postmaster: Pid,
    ) -> bool {
        let is_ordered = matches!(self.order, GuardOrder::Suspend { .. }) && !self.is_releasing;
        let is_due = is_ordered && !self.freezer.is_prepared_for(postmaster);
        if is_due {
            self.freezer.prepare(scan, postmaster);
            record.method.store(self.freezer.method() as u64, SeqCst);
        }
        is_due
    }

    /// Begins or continues a suspension, and returns the time to sleep.
    ///
    /// # Errors
    /// Returns the reason if the server must be stopped instead.
    pub(super) fn suspend(
        &mut self,
        record: &SuspensionRecord,
        (scan, postmaster): (&Scan, Option<Pid>),
        activity: &mut Activity,
        (grant, now): (Grant, Millis),
    ) -> Result<Duration, StopReason> {
        let postmaster = postmaster.ok_or(StopReason::ServerExited)?;
        if record.state() == State::Suspended {
            return Ok(SUSPENDED_INTERVAL);
        }
        self.is_releasing = false;
        self.prepare(record, scan, postmaster);
        if self.freezer.method() == Method::Unavailable {
            return Err(StopReason::Unsupported);
        }
        let episode = *self.episode(record, now);
        record.update(&episode);
        // The postmaster rarely stops before the first pass, so a slow pass is not yet a failure.
        let is_complete = (0..2).any(|_| self.freezer.suspend(scan, activity, postmaster));
        let suspension = self.suspension.unwrap_or(Suspension { grant, since: now, is_complete });
        self.suspension = Some(Suspension { is_complete, ..suspension });
        if !is_complete {
            return Ok(INCOMPLETE_INTERVAL);
        }
        record.set_state(State::Suspended);
        // This reads every process of the host, so it comes after the suspension.
        if !scan.finds_only_family_of(postmaster) {
            record.set_state(State::Running);
            return Err(StopReason::Unsupported);
        }
        Ok(SUSPENDED_INTERVAL)
    }

    /// Ends the suspension and lets the server run.
    pub(super) fn resume(&mut self, record: &SuspensionRecord, now: Millis) {
        record.resumed_at.store(now, SeqCst);
        record.set_state(State::Running);
        let suspended_ms = self.suspension.take().map(|it| now.saturating_sub(it.since));
        self.episode.take().iter().for_each(|it| record.finish(&Episode { suspended_ms, ..*it }));
        self.is_releasing = true;
    }

    /// Records that a stop begins. A suspended server cannot terminate its commands, such as
    /// archive_command, so its process groups are killed here. It stays suspended until it is dead.
    pub(super) fn begin_stop(
        &mut self,
        record: &SuspensionRecord,
        scan: &Scan,
        (reason, now): (StopReason, Millis),
    ) {
        let was_complete = record.state() == State::Suspended;
        record.set_state(State::Stopping);
        let episode = self.episode(record, now);
        episode.suspended_ms = was_complete.then(|| now.saturating_sub(episode.began));
        episode.stop = Some(reason);
        if self.is_suspending() {
            scan.visit(|_, pid| _ = kill_process_group(pid, Signal::KILL));
        }
    }

    /// Records that no process is left. `has_killed` is false if there was none to stop.
    pub(super) fn end_stop(&mut self, record: &SuspensionRecord, has_killed: bool, now: Millis) {
        let episode = *self.episode(record, now);
        if has_killed {
            record.finish(&Episode {
                stop: episode.stop.or(Some(StopReason::NotServing)),
                ..episode
            });
        }
        self.episode = None;
        self.is_releasing |= self.suspension.take().is_some();
    }

    /// Continues to release the processes, but not beyond the deadline of a server that may run.
    /// Returns true while some are left.
    pub(super) fn release(&mut self, grant: Grant, now: Millis) -> bool {
        let until =
            if grant.is_armed() && !grant.is_expired(now) { grant.deadline() } else { NEVER };
        self.is_releasing = self.is_releasing && !self.freezer.release(until);
        self.is_releasing
    }

    pub(super) fn clean_up(&self) {
        self.freezer.clean_up();
    }

    /// Returns the episode in progress, which begins now if there is none.
    fn episode(&mut self, record: &SuspensionRecord, now: Millis) -> &mut Episode {
        let stall_ms = self.stall_ms;
        let cause = Cause::of(Evidence {
            order: self.order,
            stall_ms,
            daemon_has_exited: self.daemon_exited_at.is_some(),
            daemon_is_late: now > record.daemon_due_by.load(SeqCst),
        });
        let episode = Episode { began: now, cause, stall_ms, suspended_ms: None, stop: None };
        self.episode.get_or_insert(episode)
    }
}
