//! Connects a host's PostgreSQL with its guard: applies lease deadlines and terminates the server.
use super::Host;
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::model::guard::KILL_MS_MAX;
use crate::model::watchdog::Watchdog;
use surus_pure::cluster::Millis;
use surus_pure::suspension::lead::{lead_ms, lead_ms_max, max_connections};
use surus_pure::watchdog::{Step, step};

/// The number of CPUs of a host.
const CPUS: u64 = 2;
/// The time in ms by which each session on the guard's CPU delays the guard.
const SESSION_MS: Millis = 7;

impl Host {
    /// Terminates all PostgreSQL processes, for any reason.
    pub fn end_postgres(&mut self, clean: bool, ctx: &mut Context) {
        if !self.postgres.runs() {
            return;
        }
        self.terminate_postgres(clean, ctx.now);
        (self.guard.right_until, self.guard.incomplete) = (None, None);
        let wait = ctx.rng.between(1, 20);
        ctx.for_daemon(self.at, wait, DaemonEvent::PostgresDied);
    }

    /// Passes the current deadline to a newly found guard of an earlier incarnation.
    pub fn find_guard(&mut self, ctx: &mut Context) {
        let local = self.local(ctx);
        let core = self.daemon.as_ref().map(|daemon| &daemon.core);
        if let Some((epoch, deadline)) = core.and_then(|core| core.write_deadline(local)) {
            self.guard.move_deadline(self.postgres.is_active(), epoch, deadline, ctx);
        }
    }

    /// Notifies the consensus machine that the guard is bound to this deadline, unless an unknown
    /// guard is left over.
    pub fn notify_bound(&mut self, epoch: u64, deadline: Millis, ctx: &Context) {
        if let Some(daemon) = self.daemon.as_mut().filter(|_| self.guard.is_bound(ctx.now)) {
            daemon.core.guard_is_bound(epoch, deadline);
        }
    }

    /// Applies a new lease deadline. Binds the guard to it and feeds an open watchdog device, or
    /// closes the device if it cannot be used with this deadline. The time that the device or the guard
    /// needs is subtracted from the deadline.
    pub fn follow_deadline(&mut self, epoch: u64, deadline: Millis, ctx: &mut Context) {
        let local = self.local(ctx);
        let Some(daemon) = &mut self.daemon else { return };
        let (device, ttl_ms) = (&mut self.guard.watchdog, daemon.core.renewal_ttl_ms());
        let next = step(Some(deadline));
        device.take_if(|device| next == Step::Close || !device.follow_ttl(ttl_ms));
        let watchdog_ms = device.as_ref().map_or(0, |device| device.countdown.reserve_ms());
        let sessions = max_connections(daemon.core.dynamic());
        self.guard.lead_ms = lead_ms(sessions, CPUS, ttl_ms);
        // A longer delay is beyond the documented limit. An unknown guard keeps its deadline.
        let delay_ms = (sessions / CPUS).saturating_mul(SESSION_MS).saturating_sub(KILL_MS_MAX);
        let limit_ms = if self.guard.is_bound(ctx.now) { lead_ms_max(ttl_ms) } else { 0 };
        self.guard.delay_ms = delay_ms.min(limit_ms);
        let reserve_ms = watchdog_ms.max(self.guard.lead_ms);
        let deadline = daemon.core.reserve(reserve_ms).unwrap_or(deadline);
        self.guard.move_deadline(self.postgres.is_active(), epoch, deadline, ctx);
        self.notify_bound(epoch, deadline, ctx);
        let fed = self.guard.watchdog.as_mut().filter(|_| next == Step::Feed);
        fed.into_iter()
            .for_each(|device| device.feed(deadline + reserve_ms - watchdog_ms, local, ctx));
    }

    /// Opens the watchdog device on a leader that has none open.
    pub fn open_watchdog(&mut self, ctx: &mut Context) {
        let Some(daemon) = self.daemon.as_ref().filter(|_| ctx.plan.watchdog) else { return };
        let is_wanted = self.guard.process.is_some() && self.guard.watchdog.is_none();
        if !is_wanted || daemon.core.cluster().lease_expiry_is_suspended() {
            return;
        }
        let current_deadline = daemon.core.write_deadline(self.local(ctx));
        self.guard.watchdog = Watchdog::open(self.at, daemon.core.ttl_ms(), ctx);
        if self.guard.watchdog.is_some()
            && let Some((epoch, deadline)) = current_deadline
        {
            self.follow_deadline(epoch, deadline, ctx);
        }
    }

    /// Completes the guard's kill of PostgreSQL.
    pub fn guard_kills(&mut self, guard: u64, ctx: &mut Context) {
        if self.guard.has_killed(guard) {
            ctx.log(self.at, "the guard has stopped PostgreSQL");
            let allowance = self.guard.right_until;
            self.end_postgres(false, ctx);
            self.guard.right_until = allowance; // the checks assume the slowest kill
        }
    }
}
