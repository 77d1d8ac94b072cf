//! Lets a host's guard suspend and resume PostgreSQL, by the rules of [`surus_pure::suspension`].
use super::Host;
use crate::engine::context::Context;
use crate::engine::event::HostEvent;
use crate::engine::rng::Rng;
use surus_pure::cluster::{Millis, NEVER};
use surus_pure::suspension::order::order;
use surus_pure::suspension::{Action, GuardOrder, Poll, StopReason, Suspension};

/// The interval at which the guard polls during a suspension, in ms.
const POLL_MS: Millis = 100;
/// The longest suspension of a server with few sessions takes this many ms.
const SUSPEND_MS_MAX: Millis = 50;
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
        let incomplete = self.guard.incomplete.map(|(suspension, _)| suspension);
        let poll = Poll {
            now,
            grant: process.page,
            order: self.guard.order,
            lead_ms: self.guard.lead_ms,
            daemon_absent_ms: (!self.daemon_knows_guard(ctx)).then_some(absent_ms),
            suspension: server.and_then(|server| server.suspension.or(incomplete)),
        };
        Some(match poll.action() {
            Action::Suspend if server.is_none() => Action::Stop(StopReason::ServerExited),
            action => action,
        })
    }

    /// Returns true if the guard has suspended PostgreSQL. A daemon that asks just after the
    /// deadline waits for the guard, so a suspension that is due counts as well. A stop that is
    /// due does not end the suspension, because its reason can disappear before the guard's poll.
    pub(crate) fn guard_has_suspended(&self, ctx: &Context) -> bool {
        match self.guard_action(ctx) {
            Some(Action::Suspend) => true,
            Some(Action::Run | Action::Stop(_)) => self.postgres.is_suspended(),
            None => false,
        }
    }

    /// Returns the time on the host's clock at which a suspension for this deadline is complete.
    /// On a server with many sessions, one suspension in eight fails to reach some process.
    fn end_of_suspension(&self, deadline: Millis, ctx: &Context) -> Millis {
        let mut rng = Rng::new(ctx.plan.seed ^ deadline);
        if self.guard.delay_ms > 0 && rng.below(8) == 0 {
            return NEVER;
        }
        deadline + rng.between(0, self.guard.delay_ms + SUSPEND_MS_MAX)
    }

    /// Completes a suspension whose time has come. The server can commit until then.
    fn complete_suspension(&mut self, ctx: &mut Context) {
        let now = self.local(ctx);
        let finished = self.guard.incomplete.take_if(|(_, end)| *end <= now);
        if let Some(((suspension, _), server)) = finished.zip(self.postgres.server.as_mut()) {
            server.suspension = Some(Suspension { is_complete: true, ..suspension });
            ctx.log(self.at, "the guard has suspended PostgreSQL");
        }
    }

    /// Handles the timer of the guard process `life`, and returns what that guard does.
    pub(crate) fn guard_wakes(&mut self, life: u64, ctx: &mut Context) -> Option<Action> {
        let grant = self.guard.process.as_ref().filter(|process| process.life == life)?.page;
        self.complete_suspension(ctx);
        let (action, now) = (self.guard_action(ctx)?, self.local(ctx));
        let server = self.postgres.server.as_mut();
        match action {
            Action::Suspend => {
                let mut wait = POLL_MS;
                if server.is_some_and(|server| server.suspension.is_none()) {
                    let suspension = Suspension { grant, since: now, is_complete: false };
                    let end = self.end_of_suspension(grant.deadline(), ctx).max(now);
                    let (_, end) = *self.guard.incomplete.get_or_insert((suspension, end));
                    wait = wait.min(ctx.until_local(self.clock, end - now));
                }
                ctx.on_host(self.at, wait, HostEvent::GuardWake { guard: life });
            }
            Action::Run => {
                self.guard.incomplete = None;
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
        self.guard.order = GuardOrder::Stop(StopReason::Requested);
    }
}
