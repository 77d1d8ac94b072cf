//! Lets a host's guard suspend and resume PostgreSQL, by the rules of [`surus_pure::suspension`].
use super::Host;
use crate::engine::context::Context;
use crate::engine::event::HostEvent;
use surus_pure::cluster::Millis;
use surus_pure::suspension::order::order;
use surus_pure::suspension::{Action, Order, Poll, StopReason, Suspension};

/// The interval at which the guard polls during a suspension, in ms.
const POLL_MS: Millis = 100;
/// The interval at which the daemon feeds the watchdog during a suspension, in ms.
const KEEP_ALIVE_MS: Millis = 500;

impl Host {
    /// Returns true if a running daemon knows this host's guard.
    fn daemon_knows_guard(&self, ctx: &Context) -> bool {
        self.daemon.is_some() && self.guard.is_bound(ctx.now)
    }

    /// Returns what the guard would do now, or `None` if it is disarmed or already stopping.
    pub(crate) fn guard_action(&self, ctx: &Context) -> Option<Action> {
        let process = self.guard.process.as_ref().filter(|process| !process.fires)?;
        let (now, server) = (self.local(ctx), self.postgres.server.as_ref());
        let absent_ms = now.saturating_sub(self.guard.instructed_at);
        let poll = Poll {
            now,
            grant: process.page,
            order: self.guard.order,
            daemon_absent_ms: (!self.daemon_knows_guard(ctx)).then_some(absent_ms),
            suspension: server.and_then(|server| server.suspension),
        };
        Some(match poll.action() {
            Action::Suspend if server.is_none() => Action::Stop(StopReason::ServerExited),
            action => action,
        })
    }

    /// Returns true if the guard has suspended PostgreSQL. A daemon that asks just after the
    /// deadline waits for the guard, so a suspension that is due counts as well.
    pub(crate) fn guard_has_suspended(&self, ctx: &Context) -> bool {
        match self.guard_action(ctx) {
            Some(Action::Suspend) => true,
            Some(Action::Run) => self.postgres.is_suspended(),
            Some(Action::Stop(_)) | None => false,
        }
    }

    /// Handles the timer of the guard process `life`, and returns what that guard does.
    pub(crate) fn guard_wakes(&mut self, life: u64, ctx: &mut Context) -> Option<Action> {
        let grant = self.guard.process.as_ref().filter(|process| process.life == life)?.page;
        let (action, since) = (self.guard_action(ctx)?, self.local(ctx));
        let server = self.postgres.server.as_mut();
        match action {
            Action::Suspend => {
                if let Some(server) = server.filter(|server| server.suspension.is_none()) {
                    server.suspension = Some(Suspension { grant, since });
                    ctx.log(self.at, "the guard has suspended PostgreSQL");
                }
                ctx.on_host(self.at, POLL_MS, HostEvent::GuardWake { guard: life });
            }
            Action::Run => {
                if server.and_then(|server| server.suspension.take()).is_some() {
                    ctx.log(self.at, "the guard has resumed PostgreSQL");
                }
                self.guard.set_timer(self.postgres.runs(), ctx);
            }
            Action::Stop(_) => self.guard.fire(ctx),
        }
        Some(action)
    }

    /// Updates the guard's order and keeps the watchdog alive, as the daemon does after each input.
    pub(crate) fn instruct_guard(&mut self, ctx: &mut Context) {
        let Some(epoch) = self.guard.epoch().filter(|_| self.daemon_knows_guard(ctx)) else {
            return;
        };
        let (Some(daemon), local) = (&self.daemon, self.local(ctx)) else { return };
        let guard = &mut self.guard;
        if let Some(order) = order(&daemon.core, epoch) {
            (guard.order, guard.is_instructed) = (guard.order.followed_by(order), true);
        }
        guard.instructed_at = local;
        let is_due = self.postgres.is_suspended() && local >= guard.kept_alive_at + KEEP_ALIVE_MS;
        if is_due && self.guard_action(ctx) == Some(Action::Suspend) {
            self.guard.kept_alive_at = local;
            let device = self.guard.watchdog.iter_mut();
            device.for_each(|device| device.feed(local + device.countdown.ttl_ms, local, ctx));
        }
    }

    /// Makes the guard stop PostgreSQL once the deadline has passed, until it is armed again.
    pub(crate) fn forbid_suspension(&mut self) {
        self.guard.order = Order::Stop(StopReason::Requested);
    }
}
