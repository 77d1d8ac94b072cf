//! PostgreSQL of one host under its guard: the deadline that both follow, and how the server ends.
use super::Host;
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::model::watchdog::Watchdog;
use surus_pure::cluster::Millis;
use surus_pure::watchdog::{Step, step};

impl Host {
    /// Ends every process of PostgreSQL, for whatever reason.
    pub fn end_postgres(&mut self, clean: bool, ctx: &mut Context) {
        if !self.postgres.runs() {
            return;
        }
        self.postgres.end(clean);
        self.guard.right_until = None;
        let wait = ctx.rng.between(1, 20);
        ctx.for_daemon(self.at, wait, DaemonEvent::PostgresDied);
    }

    /// Gives the guard of an earlier life, which the daemon has just found, the deadline in force.
    pub fn find_guard(&mut self, ctx: &mut Context) {
        let local = self.local(ctx);
        let core = self.daemon.as_ref().map(|daemon| &daemon.core);
        if let Some((epoch, deadline)) = core.and_then(|core| core.write_deadline(local)) {
            self.guard.move_deadline(self.postgres.runs(), epoch, deadline, ctx);
        }
    }

    /// Notifies the consensus of a guard that is bound to this deadline, if none is left over.
    pub fn notify_bound(&mut self, epoch: u64, deadline: Millis, ctx: &Context) {
        if let Some(daemon) = self.daemon.as_mut().filter(|_| self.guard.is_bound(ctx.now)) {
            daemon.core.guard_is_bound(epoch, deadline);
        }
    }

    /// The lease has this deadline now: the guard is bound to it, and an open watchdog device fed, or closed where
    /// it has no time. The time that the device needs is taken off the deadline.
    pub fn follow_deadline(&mut self, epoch: u64, deadline: Millis, ctx: &mut Context) {
        let local = self.local(ctx);
        let Some(daemon) = &mut self.daemon else { return };
        let (device, ttl_ms) = (&mut self.guard.watchdog, daemon.core.counted_ms());
        let next = step(Some(deadline));
        device.take_if(|device| next == Step::Close || !device.follow_ttl(ttl_ms));
        let reserve_ms = device.as_ref().map_or(0, |device| device.countdown.reserve_ms());
        let deadline = daemon.core.reserve(reserve_ms).unwrap_or(deadline);
        self.guard.move_deadline(self.postgres.runs(), epoch, deadline, ctx);
        self.notify_bound(epoch, deadline, ctx);
        let fed = self.guard.watchdog.as_mut().filter(|_| next == Step::Feed);
        fed.into_iter().for_each(|device| device.feed(deadline, local, ctx));
    }

    /// Opens the watchdog device of a leader that has none.
    pub fn open_watchdog(&mut self, ctx: &mut Context) {
        let Some(daemon) = self.daemon.as_ref().filter(|_| ctx.plan.watchdog) else { return };
        let is_wanted = self.guard.process.is_some() && self.guard.watchdog.is_none();
        if !is_wanted || daemon.core.cluster().no_lease_ends() {
            return;
        }
        let in_force = daemon.core.write_deadline(self.local(ctx));
        self.guard.watchdog = Watchdog::open(self.at, daemon.core.ttl_ms(), ctx);
        if self.guard.watchdog.is_some()
            && let Some((epoch, deadline)) = in_force
        {
            self.follow_deadline(epoch, deadline, ctx);
        }
    }

    /// The guard's kill succeeds.
    pub fn guard_kills(&mut self, guard: u64, ctx: &mut Context) {
        if self.guard.has_killed(guard) {
            ctx.log(self.at, "the guard has stopped PostgreSQL");
            let right = self.guard.right_until;
            self.end_postgres(false, ctx);
            self.guard.right_until = right; // it ended sooner than it might have
        }
    }
}
