//! The lease deadline. Consensus advances it, and the node's guard is bound to it.
use std::sync::{Arc, Mutex};

use crate::guard::GuardHandle;
use crate::guard::watchdog_device::Watchdog;
use surus_pure::cluster::Millis;
use surus_pure::watchdog::{Step, step};

/// The current deadline, with the guard and the watchdog that enforce it.
#[derive(Default)]
pub struct Deadline {
    /// Epoch of the lease that `deadline` belongs to; 0 before the first lease.
    pub epoch: u64,
    /// Time until which PostgreSQL may accept writes (CLOCK_BOOTTIME, ms); `None` if it may not.
    pub deadline: Option<Millis>,
    /// Consensus's handle for updating the guard's deadline; `None` if the guard is not armed.
    pub guard: Option<GuardHandle>,
    /// True once the search for a previous run's guard is complete, so every armed guard is known.
    pub knows_guard: bool,
    /// The kernel watchdog, fed on every acknowledged renewal; `None` if none is open.
    pub watchdog: Option<Watchdog>,
    /// Why the last attempt to open the watchdog failed; `None` if it succeeded or none was made.
    pub watchdog_problem: Option<String>,
}

impl Deadline {
    /// Returns the deadline if it belongs to `epoch`.
    pub fn deadline_of(&self, epoch: u64) -> Option<Millis> {
        self.deadline.filter(|_| self.epoch == epoch)
    }

    /// Updates the guard's deadline. Returns true if no guard lets PostgreSQL write beyond it. A
    /// guard that is armed for another epoch, or not yet found, keeps its previous deadline.
    pub fn binds_guard(&self, epoch: u64, deadline: Millis) -> bool {
        let follows = self.guard.as_ref().is_none_or(|guard| guard.set_deadline(epoch, deadline));
        follows && self.knows_guard
    }

    /// Returns true if the deadline has passed and the guard of a previous daemon run, which has
    /// not been found yet, may be unaware of that.
    pub fn awaits_guard(&self, now: Millis) -> bool {
        !self.knows_guard && self.deadline.is_some_and(|at| at <= now)
    }

    /// Closes the watchdog during a pause, in which nothing may reset the host.
    pub fn close_watchdog_in_pause(&mut self) {
        if step(self.deadline) == Step::Close {
            self.watchdog.take().into_iter().for_each(Watchdog::disarm);
        }
    }
}

/// The deadline shared by consensus and the node. The node installs its guard's handle here.
pub type SharedDeadline = Arc<Mutex<Deadline>>;

/// Locks the deadline. Never hold the lock across an await, because every renewal needs it.
pub fn lock(deadline: &SharedDeadline) -> std::sync::MutexGuard<'_, Deadline> {
    deadline.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}

#[cfg(test)]
mod tests {
    use std::fs::OpenOptions;
    use std::os::unix::fs::OpenOptionsExt;

    use super::*;
    use crate::guard::Guard;
    use surus_pure::cluster::NEVER;
    use surus_pure::config;

    /// Otherwise the guard would be armed for one lease with the deadline of another.
    #[test]
    fn deadline_applies_only_to_its_epoch() {
        let shared = Deadline { epoch: 5, deadline: Some(7), ..Deadline::default() };
        assert_eq!((shared.deadline_of(5), shared.deadline_of(4)), (Some(7), None));
    }

    /// Otherwise the arbiter would rely on a shorter ttl than the guard enforces (P1).
    #[test]
    fn guard_is_bound_only_if_it_accepted_deadline() {
        let is_bound = |guard: Option<GuardHandle>, knows_guard: bool| {
            Deadline { guard, knows_guard, ..Deadline::default() }.binds_guard(5, 7)
        };
        assert!(is_bound(None, true), "no guard is armed");
        assert!(!is_bound(None, false), "an armed guard may not have been found yet");
        assert!(
            !is_bound(Some(GuardHandle::without_process()), true),
            "the guard is not armed for this epoch"
        );
    }

    #[test]
    fn unknown_guard_is_awaited_only_after_deadline() {
        let awaits = |knows_guard: bool, deadline: Option<Millis>| {
            Deadline { knows_guard, deadline, ..Deadline::default() }.awaits_guard(7)
        };
        assert!(awaits(false, Some(0)) && awaits(false, Some(7)) && !awaits(true, Some(0)));
        assert!(!awaits(false, Some(8)) && !awaits(false, Some(NEVER)) && !awaits(false, None));
    }

    /// Otherwise a hung guard would resume and fence a healthy PostgreSQL at the old deadline.
    #[test]
    fn known_guard_is_updated_during_search_for_earlier_guard() {
        let guard = Guard::without_process(5, 7);
        let shared = Deadline { guard: Some(guard.handle()), ..Deadline::default() };
        assert!(!shared.binds_guard(5, 9), "the earlier guard may be armed");
        assert_eq!(guard.armed(), Some((5, 9)));
    }

    /// Spec: WD-12.
    #[test]
    fn watchdog_is_closed_when_pause_suspends_deadline() {
        let dir = tempfile::tempdir().expect("a directory");
        let device = dir.path().join("pipe");
        rustix::fs::mkfifoat(rustix::fs::CWD, &device, 0o600.into()).expect("a pipe");
        let reader = OpenOptions::new().read(true).custom_flags(libc::O_NONBLOCK).open(&device);
        let driver = String::from("testing");
        let config = config::Watchdog { driver, device, ..config::Watchdog::default() };
        let watchdog = Watchdog::activate(&config, 30_000).expect("the device has a reader");
        let mut shared = Deadline { watchdog: Some(watchdog), ..Deadline::default() };
        shared.deadline = Some(7);
        shared.close_watchdog_in_pause();
        assert!(shared.watchdog.is_some(), "the lease has a deadline");
        shared.deadline = Some(NEVER);
        shared.close_watchdog_in_pause();
        assert!(shared.watchdog.is_none());
        let written =
            std::io::read_to_string(reader.expect("the FIFO opens")).expect("the FIFO is readable");
        assert_eq!(written, "Ctimeout=25\nV");
    }
}
