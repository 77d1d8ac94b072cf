//! The guard as `safety.md` has it: beside a PostgreSQL that may write, with a deadline on the
//! host's own clock. It outlives the daemon, and it needs up to half a second to kill.
use super::watchdog::Watchdog;
use crate::engine::context::Context;
use crate::engine::event::HostEvent;
use crate::engine::rng::Clock;
use surus_pure::cluster::Millis;
use surus_pure::guard::Grant;

/// The longest time that the kill takes after the deadline, in ms (SIGQUIT, 300 ms, SIGKILL, and load).
pub const KILL_MS_MAX: Millis = 500;
/// The time within which a guard that has slept past its deadline is scheduled, and kills, in ms.
const WAKING_MS: Millis = KILL_MS_MAX + 50;

/// A guard process.
#[derive(Clone, Debug, PartialEq)]
pub struct GuardProcess {
    /// The page that it shares with the daemon; the deadline is on the host's own clock.
    pub page: Grant,
    /// The full epoch for which it was armed.
    pub epoch: u64,
    /// The deadline has passed and the kill is under way: nothing calls it back.
    pub fires: bool,
    /// It has killed, and kills every new server, until it is disarmed or its deadline moves on.
    pub spent: bool,
    /// Its state directory was lost: no daemon knows of it.
    pub stray: bool,
    /// Tells this process's timers from those of an earlier one.
    pub life: u64,
}

impl GuardProcess {
    /// A guard that is armed for this epoch until `deadline` (the host's own clock, in ms).
    pub fn new(epoch: u64, deadline: Millis, life: u64) -> GuardProcess {
        let page = Grant::new(epoch, deadline);
        GuardProcess { page, epoch, fires: false, spent: false, stray: false, life }
    }

    /// The deadline on the host's own clock, in ms.
    pub fn deadline(&self) -> Millis {
        self.page.deadline()
    }
}

/// The guard of one host's PostgreSQL, and the time until which it might let it write.
pub struct Guard {
    at: usize,
    clock: Clock,
    /// The process; `None` while the guard is not armed.
    pub process: Option<GuardProcess>,
    /// The epoch of the last lease, and the real time until which a slow guard might have let
    /// PostgreSQL write under it; `None` when nothing runs.
    pub right_until: Option<(u64, Millis)>,
    /// The real time from which on the daemon knows the guard that an earlier life left armed.
    pub found_at: Millis,
    /// The real time until which a host that was suspended past the deadline may not have scheduled
    /// its guard yet.
    pub waking_until: Millis,
    /// The open watchdog device behind it; `None` where the plan has none, or no leader needs it.
    pub watchdog: Option<Watchdog>,
}

impl Guard {
    /// No guard, on the host with this number and this clock.
    pub fn new(at: usize, clock: Clock) -> Guard {
        let (process, right_until, watchdog) = (None, None, None);
        Guard { at, clock, process, right_until, found_at: 0, waking_until: 0, watchdog }
    }

    /// The epoch for which a guard stands there, whatever its deadline says.
    pub fn epoch(&self) -> Option<u64> {
        self.process.as_ref().map(|process| process.epoch)
    }

    /// The epoch and the deadline (the host's own clock, in ms) for which the guard is armed, unless it kills already.
    pub fn armed(&self) -> Option<(u64, Millis)> {
        let process = self.process.as_ref().filter(|process| !process.fires);
        process.map(|process| (process.epoch, process.deadline()))
    }

    /// The epoch for which the guard is armed, if its deadline is ahead: the operations that lead to
    /// writes refuse to begin without, whatever a resumed flow believes.
    pub fn armed_epoch(&self, now: Millis) -> Option<u64> {
        let (epoch, deadline) = self.armed()?;
        (self.clock.at(now) < deadline).then_some(epoch)
    }

    /// True when the daemon knows of every guard here: none of an earlier life is left over.
    pub fn is_bound(&self, now: Millis) -> bool {
        now >= self.found_at && !self.process.as_ref().is_some_and(|process| process.stray)
    }

    /// Moves the deadline, as the daemon does when its lease is renewed. A lease that is gone moves nothing.
    pub fn move_deadline(&mut self, runs: bool, epoch: u64, deadline: Millis, ctx: &mut Context) {
        let (local, known) = (self.clock.at(ctx.now), ctx.now >= self.found_at);
        let Some(process) = self.process.as_mut().filter(|_| known) else { return };
        let page = process.page.moved(epoch, deadline).filter(|_| !process.stray);
        let Some(page) = page else { return };
        let earlier = page.deadline() < process.deadline();
        process.page = page;
        if process.spent && !page.is_over(local) {
            (process.fires, process.spent) = (false, false);
            return self.set_timer(runs, ctx);
        }
        self.note_right(runs, ctx);
        if earlier {
            self.set_timer(runs, ctx);
        }
    }

    /// Notes until when this guard may let its PostgreSQL write, in real time, its kill included.
    pub fn note_right(&mut self, runs: bool, ctx: &Context) {
        let Some(process) = self.process.as_ref().filter(|p| !p.fires && runs) else { return };
        // Of a host that has just gone on nothing is expected any more.
        let now = if ctx.now < self.waking_until { 0 } else { ctx.now };
        let until = self.clock.when(process.deadline()).max(now) + KILL_MS_MAX;
        self.right_until = Some((process.epoch, until));
    }

    /// Sets the guard's timer to its deadline.
    pub fn set_timer(&mut self, runs: bool, ctx: &mut Context) {
        self.note_right(runs, ctx);
        let Some(process) = &self.process else { return };
        let wait = process.deadline().saturating_sub(self.clock.at(ctx.now));
        let wait = ctx.until_local(self.clock, wait);
        ctx.on_host(self.at, wait, HostEvent::GuardWake { guard: process.life });
    }

    /// The timer of this guard process ended: it kills, or waits for a deadline that has moved.
    pub fn wake(&mut self, life: u64, runs: bool, ctx: &mut Context) {
        let local = self.clock.at(ctx.now);
        let Some(process) = self.process.as_mut().filter(|p| p.life == life) else { return };
        if process.fires {
            return;
        }
        if !process.page.is_over(local) {
            return self.set_timer(runs, ctx);
        }
        process.fires = true;
        ctx.log(self.at, "the guard's deadline has passed");
        let took = ctx.rng.between(KILL_MS_MAX / 2, KILL_MS_MAX);
        ctx.on_host(self.at, took, HostEvent::GuardKill { guard: life });
    }

    /// The kill of this guard process succeeds; false when it was called off.
    pub fn has_killed(&mut self, life: u64) -> bool {
        let process = self.process.as_mut().filter(|p| p.life == life && p.fires);
        let kills = process.is_some();
        process.into_iter().for_each(|process| process.spent = true);
        kills
    }

    /// A server has just been started: a guard whose deadline has passed kills it.
    pub fn notice_server(&mut self, ctx: &mut Context) {
        let spent = self.process.as_ref().filter(|process| process.spent);
        if let Some(guard) = spent.map(|process| process.life) {
            let takes = ctx.rng.between(5, 60);
            ctx.on_host(self.at, takes, HostEvent::GuardKill { guard });
        }
    }

    /// The suspended host goes on: a guard whose deadline has passed meanwhile is not scheduled yet.
    pub fn go_on(&mut self, now: Millis) {
        let local = self.clock.at(now);
        if self.process.as_ref().is_some_and(|p| p.fires || p.page.is_over(local)) {
            self.waking_until = now + WAKING_MS;
        }
    }

    /// Ends the guard, and closes the device behind it: nothing here can write any more.
    pub fn disarm(&mut self) {
        (self.process, self.right_until, self.watchdog) = (None, None, None);
    }
}
