//! The simulated guard. It runs next to a PostgreSQL that may accept writes and has a deadline on
//! the host's clock. It outlives the daemon and takes up to half a second to kill PostgreSQL.
use super::watchdog::Watchdog;
use crate::engine::context::Context;
use crate::engine::event::HostEvent;
use crate::engine::rng::Clock;
use surus_pure::cluster::Millis;
use surus_pure::guard::Grant;
use surus_pure::suspension::{GuardOrder, Suspension};

/// The longest time that the kill takes after the deadline, in ms (SIGQUIT, 300 ms, SIGKILL, and
/// load).
pub const KILL_MS_MAX: Millis = 500;
/// The time in ms within which a guard that was suspended past its deadline is scheduled and kills
/// PostgreSQL.
const WAKING_MS: Millis = KILL_MS_MAX + 50;

#[derive(Clone, Debug, PartialEq)]
pub struct GuardProcess {
    /// The page that the guard shares with the daemon. Its deadline is on the host's clock.
    pub page: Grant,
    /// The full epoch for which the guard was armed.
    pub epoch: u64,
    /// Whether the deadline has passed and the kill is in progress. The kill cannot be canceled.
    pub fires: bool,
    /// Whether the guard has killed PostgreSQL. It then kills every new server until it is disarmed
    /// or its deadline is extended.
    pub spent: bool,
    /// Whether the guard's state directory was lost, so that no daemon knows about it.
    pub stray: bool,
    /// Incarnation number that distinguishes this process's timers from an earlier guard's timers.
    pub life: u64,
}

impl GuardProcess {
    /// Creates a guard that is armed for this epoch until `deadline`, in ms on the host's clock.
    pub fn new(epoch: u64, deadline: Millis, life: u64) -> GuardProcess {
        let page = Grant::new(epoch, deadline);
        GuardProcess { page, epoch, fires: false, spent: false, stray: false, life }
    }

    /// Returns the deadline in ms on the host's clock.
    pub fn deadline(&self) -> Millis {
        self.page.deadline()
    }
}

/// The guard of one host's PostgreSQL, and the time until which it might allow writes.
pub struct Guard {
    at: usize,
    clock: Clock,
    /// The guard process, or `None` while the guard is not armed.
    pub process: Option<GuardProcess>,
    /// The epoch of the last lease and the real time until which a slow guard might have allowed
    /// writes under it, or `None` if nothing is running.
    pub right_until: Option<(u64, Millis)>,
    /// The real time at which the daemon discovers a guard that an earlier incarnation left armed.
    pub found_at: Millis,
    /// The real time until which a host suspended past the deadline may not have run its guard yet.
    pub waking_until: Millis,
    /// The open watchdog device that backs up the guard, if the plan has one and a leader needs it.
    pub watchdog: Option<Watchdog>,
    /// What the guard does once its deadline has passed.
    pub(crate) order: GuardOrder,
    /// Whether the daemon has given an order since the guard was armed.
    pub(crate) is_instructed: bool,
    /// The time on the host's clock at which a daemon last attended to the guard.
    pub(crate) instructed_at: Millis,
    /// The time on the host's clock at which the watchdog was last fed during a suspension.
    pub(crate) kept_alive_at: Millis,
    /// The lead that the daemon has given to the guard, in ms.
    pub(crate) lead_ms: Millis,
    /// The time in ms by which the server's sessions can delay the guard, beyond [`KILL_MS_MAX`].
    pub(crate) delay_ms: Millis,
    /// A suspension that has not reached every process, and its end on the host's clock.
    pub(crate) incomplete: Option<(Suspension, Millis)>,
}

impl Guard {
    /// Creates the unarmed guard state of host `at`.
    pub fn new(at: usize, clock: Clock) -> Guard {
        let (process, right_until, watchdog) = (None, None, None);
        Guard {
            at,
            clock,
            process,
            right_until,
            found_at: 0,
            waking_until: 0,
            watchdog,
            order: GuardOrder::INITIAL,
            is_instructed: false,
            instructed_at: 0,
            kept_alive_at: 0,
            lead_ms: 0,
            delay_ms: 0,
            incomplete: None,
        }
    }

    /// Returns the epoch of the guard process, regardless of its deadline.
    pub fn epoch(&self) -> Option<u64> {
        self.process.as_ref().map(|process| process.epoch)
    }

    /// Returns the epoch and the deadline (in ms on the host's clock) of an armed guard, unless it
    /// has already fired.
    pub fn armed(&self) -> Option<(u64, Millis)> {
        let process = self.process.as_ref().filter(|process| !process.fires);
        process.map(|process| (process.epoch, process.deadline()))
    }

    /// Returns the epoch for which the guard is armed, if its deadline has not passed. Operations
    /// that enable writes refuse to start without it, regardless of what a resumed flow assumes.
    pub fn armed_epoch(&self, now: Millis) -> Option<u64> {
        let (epoch, deadline) = self.armed()?;
        (self.clock.at(now) < deadline).then_some(epoch)
    }

    /// Returns true if the daemon knows about every guard on this host, so that no guard of an
    /// earlier incarnation is unaccounted for.
    pub fn is_bound(&self, now: Millis) -> bool {
        now >= self.found_at && !self.process.as_ref().is_some_and(|process| process.stray)
    }

    /// Moves the deadline, as the daemon does on a lease renewal. An ended lease has no effect.
    pub fn move_deadline(&mut self, runs: bool, epoch: u64, deadline: Millis, ctx: &mut Context) {
        let (local, known) = (self.clock.at(ctx.now), ctx.now >= self.found_at);
        let Some(process) = self.process.as_mut().filter(|_| known) else { return };
        let page = process.page.moved(epoch, deadline).filter(|_| !process.stray);
        let Some(page) = page else { return };
        let earlier = page.deadline() < process.deadline();
        process.page = page;
        if process.spent && !page.is_expired(local) {
            (process.fires, process.spent) = (false, false);
            return self.set_timer(runs, ctx);
        }
        self.record_write_allowance(runs, ctx);
        if earlier {
            self.set_timer(runs, ctx);
        }
    }

    /// Records the real time until which this guard may allow writes, including the time that the
    /// kill takes.
    pub fn record_write_allowance(&mut self, runs: bool, ctx: &Context) {
        let Some(process) = self.process.as_ref().filter(|p| !p.fires && runs) else { return };
        // The allowance of a host that has just resumed is not extended.
        let now = if ctx.now < self.waking_until { 0 } else { ctx.now };
        // As in `fire`, the delay counts from the deadline.
        let until = (self.clock.when(process.deadline()) + self.delay_ms).max(now) + KILL_MS_MAX;
        self.right_until = Some((process.epoch, until));
    }

    /// Sets the guard's timer to its deadline.
    pub fn set_timer(&mut self, runs: bool, ctx: &mut Context) {
        self.record_write_allowance(runs, ctx);
        let Some(process) = &self.process else { return };
        let wait = process.deadline().saturating_sub(self.clock.at(ctx.now));
        let wait = ctx.until_local(self.clock, wait);
        ctx.on_host(self.at, wait, HostEvent::GuardWake { guard: process.life });
    }

    /// Handles the timer of a guard that cannot suspend. It kills PostgreSQL or waits for the
    /// extended deadline.
    pub fn wake(&mut self, life: u64, runs: bool, ctx: &mut Context) {
        let local = self.clock.at(ctx.now);
        let Some(process) = self.process.as_mut().filter(|p| p.life == life) else { return };
        if process.fires {
            return;
        }
        if !process.page.is_expired(local) {
            return self.set_timer(runs, ctx);
        }
        self.fire(ctx);
    }

    /// Begins to kill PostgreSQL.
    pub(crate) fn fire(&mut self, ctx: &mut Context) {
        let Some(process) = &mut self.process else { return };
        let life = process.life;
        process.fires = true;
        ctx.log(self.at, "the guard is stopping PostgreSQL");
        let took = ctx.rng.between(KILL_MS_MAX / 2, KILL_MS_MAX);
        // SIGKILL ends an incomplete suspension without a grace period. The delay of the guard
        // cannot add to the time for which the server has been allowed to write.
        let took = if self.incomplete.take().is_some() { took / 4 } else { took };
        let late_ms = self.clock.at(ctx.now).saturating_sub(process.deadline());
        let took = took + self.delay_ms.saturating_sub(late_ms);
        ctx.on_host(self.at, took, HostEvent::GuardKill { guard: life });
    }

    /// Completes this guard's kill. Returns false if the guard no longer exists or is not firing.
    pub fn has_killed(&mut self, life: u64) -> bool {
        let process = self.process.as_mut().filter(|p| p.life == life && p.fires);
        let kills = process.is_some();
        process.into_iter().for_each(|process| process.spent = true);
        kills
    }

    /// Handles a server start. A guard whose deadline has passed kills the new server.
    pub fn notice_server(&mut self, ctx: &mut Context) {
        let spent = self.process.as_ref().filter(|process| process.spent);
        if let Some(guard) = spent.map(|process| process.life) {
            let takes = ctx.rng.between(5, 60);
            ctx.on_host(self.at, takes, HostEvent::GuardKill { guard });
        }
    }

    /// Handles the resumption of a suspended host. A guard whose deadline has passed in the
    /// meantime is not scheduled immediately.
    pub fn resume(&mut self, now: Millis) {
        let local = self.clock.at(now);
        if self.process.as_ref().is_some_and(|p| p.fires || p.page.is_expired(local)) {
            self.waking_until = now + self.delay_ms + WAKING_MS;
        }
    }

    /// Terminates the guard and closes its watchdog, once nothing on this host can accept writes.
    pub fn disarm(&mut self) {
        (self.process, self.right_until, self.watchdog) = (None, None, None);
        self.incomplete = None;
    }
}
