//! The daemon's side of a suspension: gives the guard its order, and reads what the guard has done.
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::deadline::Deadline;
use super::freezer::Method;
use super::suspension_record::State;
use super::{Guard, wait_until};
use crate::os::clock;
use surus_pure::cluster::Millis;
use surus_pure::consensus::Consensus;
use surus_pure::consensus::lease::arithmetic::renew_every;
use surus_pure::suspension::episode::{Episode, Totals};
use surus_pure::suspension::order::order;
use surus_pure::suspension::{GuardOrder, StopReason, complete_by};

/// The time in ms for which the daemon still waits when the guard should have acted. After that, the
/// daemon stops PostgreSQL itself, in what remains of the lease's margin.
const OVERDUE_MS_MAX: Millis = 100;

static TOTALS: LazyLock<Mutex<Totals>> = LazyLock::new(Mutex::default);
/// The episodes that were read from a guard and are not reported yet.
static UNREPORTED: Mutex<Vec<Episode>> = Mutex::new(Vec::new());

/// Returns the episodes that have finished since the last call, and the current suspension. The
/// finished episodes may come from a guard that has been replaced.
pub(crate) fn take_episodes(guard: Option<&Guard>) -> (Vec<Episode>, Option<Episode>) {
    guard.into_iter().for_each(Guard::save_episodes);
    let finished = std::mem::take(&mut *UNREPORTED.lock().unwrap_or_else(PoisonError::into_inner));
    (finished, guard.and_then(|guard| guard.page.suspension.current(clock::now())))
}

/// Returns the episodes that this daemon has reported, for the REST API.
pub(crate) fn totals() -> MutexGuard<'static, Totals> {
    TOTALS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the wall-clock time at which the episode began.
pub(crate) fn wall_time(episode: &Episode) -> String {
    clock::wall_before(clock::now().saturating_sub(episode.began))
}

/// Updates the order of an armed guard. Consensus calls this after every input, so that no disk can
/// delay the stop of a server whose lease has ended.
///
/// Also feeds the watchdog during a suspension. A reset is unnecessary then, because the kernel
/// keeps the server suspended even if the guard hangs.
pub(crate) fn instruct_guard(shared: &mut Deadline, core: &Consensus) {
    let Some(guard) = &shared.guard else { return };
    let (page, now, ttl_ms) = (&guard.page, clock::now(), core.renewal_ttl_ms());
    page.suspension.daemon_due_by.store(now + 2 * renew_every(ttl_ms), SeqCst);
    if let Some(order) = order(core, page.epoch.load(SeqCst)) {
        page.suspension.give(order);
    }
    if page.suspension.state() == State::Suspended && page.grant().is_expired(now) {
        shared.watchdog.iter_mut().for_each(|watchdog| watchdog.keep_alive(now));
    }
}

impl Guard {
    /// Returns true if the guard has found no way to suspend the current primary.
    pub fn cannot_suspend(&self) -> bool {
        let method = self.page.suspension.method.load(SeqCst);
        self.armed().is_some() && method == Method::Unavailable as u64
    }

    /// Gives an order without consensus.
    #[cfg(feature = "testing")]
    pub fn give_order(&self, order: GuardOrder) {
        self.page.suspension.give(order);
        self.page.notify();
    }

    /// Returns true if every process is suspended. Does not wait for the guard.
    #[cfg(feature = "testing")]
    pub fn is_fully_suspended(&self) -> bool {
        self.page.suspension.state() == State::Suspended
    }

    /// Returns true if the guard has suspended PostgreSQL. If the deadline has just passed, this
    /// blocks until the guard has acted, which normally takes a few milliseconds.
    pub(crate) fn has_suspended(&self) -> bool {
        let record = &self.page.suspension;
        let is_undecided = || {
            let is_due = self.page.grant().is_expired(clock::now());
            is_due && record.state() == State::Running && !self.is_exited()
        };
        if matches!(record.order(), GuardOrder::Suspend { .. }) && is_undecided() {
            self.page.notify();
            let (now, lead_ms) = (clock::now(), self.page.lead_ms.load(SeqCst));
            let due = complete_by(self.page.grant().deadline(), lead_ms, now) + OVERDUE_MS_MAX;
            if !wait_until(Duration::from_millis(due - now), || !is_undecided()) {
                self.forbid_suspension();
            }
        }
        record.state() == State::Suspended && !self.is_exited()
    }

    /// Returns true if PostgreSQL was suspended at some time since `time` (CLOCK_BOOTTIME, ms).
    pub(crate) fn has_suspended_since(&self, time: Millis) -> bool {
        self.has_suspended() || self.page.suspension.resumed_at.load(SeqCst) >= time
    }

    /// Returns true if the guard has begun to stop PostgreSQL since it was last armed.
    pub(crate) fn is_stopping_server(&self) -> bool {
        self.page.suspension.state() == State::Stopping
    }

    /// Makes the guard stop PostgreSQL once the deadline has passed, until it is armed again.
    pub(crate) fn forbid_suspension(&self) {
        self.page.suspension.give(GuardOrder::Stop(StopReason::Requested));
    }

    /// Keeps the finished episodes for [`take_episodes`]. Call this before the guard is dropped.
    pub(crate) fn save_episodes(&self) {
        let (record, has_exited) = (&self.page.suspension, self.is_exited());
        if let Some(episode) = record.current(clock::now()).filter(|_| has_exited) {
            record.set_state(State::Stopping);
            record.finish(&Episode { stop: Some(StopReason::GuardExited), ..episode });
        }
        UNREPORTED.lock().unwrap_or_else(PoisonError::into_inner).extend(record.take_finished());
    }
}
