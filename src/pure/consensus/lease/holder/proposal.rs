//! The proposals that a holder makes about its lease. Each is repeated until it is committed.
use super::Holder;
use crate::cluster::Millis;
use crate::cluster::state::Lease;
use crate::cluster::state::command::Command;
use crate::consensus::context::Context;

/// The interval in ms after which a proposal that was not applied is repeated.
const REPEAT_MS: Millis = 1000;
/// The maximum time in ms that a flow waits for the result of its release.
const RELEASE_MS_MAX: Millis = 12_000;

impl Holder {
    /// Returns a proposal to apply the configured ttl to the lease, if one is due.
    ///
    /// A shorter ttl is proposed only while the guard enforces it and the deadline is still in the
    /// future. Once it is committed, an arbiter may honor the lease for only that long, and a guard
    /// that receives an expired deadline still needs time to stop PostgreSQL.
    pub fn retime(&mut self, ctx: &Context) -> Option<Command> {
        let lease = ctx.cluster.lease.as_ref()?;
        let held = self.held.as_ref()?;
        let wanted = ctx.dynamic.ttl_ms;
        let settled = wanted == lease.ttl_ms && lease.lowest_ms.is_none();
        if ctx.cluster.config.is_none() || settled {
            return None;
        }
        let bound = held.is_bound_to(wanted) && held.is_live(ctx.now);
        if wanted < lease.ttl_ms && !bound {
            return None;
        }
        let (epoch, expected) = (lease.epoch, lease.retimes);
        let is_due = is_due(&mut self.proposed_ttl, (epoch, expected, wanted), ctx.now);
        is_due.then_some(Command::Retime { epoch, ttl_ms: wanted, expected })
    }

    /// Returns a proposal to end the pause, if one is due: the operator has resumed the cluster,
    /// and the guard enforces a deadline again.
    pub fn end_pause(&mut self, ctx: &Context) -> Option<Command> {
        let resumed = ctx.cluster.pause.as_ref()?.resumed?;
        let (lease, held) = (ctx.cluster.lease.as_ref()?, self.held.as_ref()?);
        if !held.is_bound_to_a_renewal(lease.ttl_ms) || !held.is_live(ctx.now) {
            return None;
        }
        let is_due = is_due(&mut self.proposed_end, resumed, ctx.now);
        is_due.then_some(Command::EndPause { epoch: held.epoch, resumed })
    }

    /// Repeats a lost lease release. This is needed only during a pause, when leases do not expire.
    pub fn retry_release(&mut self, ctx: &Context) -> Option<Command> {
        let is_relinquished = |lease: &&Lease| {
            lease.holder == ctx.own.id && Some(lease.epoch) <= self.relinquished_epoch
        };
        let lease = ctx.cluster.lease.as_ref().filter(is_relinquished);
        let Some(epoch) = lease.filter(|_| ctx.cluster.is_paused()).map(|lease| lease.epoch) else {
            self.retry_release_at = None;
            return None;
        };
        let next = ctx.now + RELEASE_MS_MAX;
        if ctx.now < *self.retry_release_at.get_or_insert(next) {
            return None;
        }
        self.retry_release_at = Some(next);
        let hand_over_to =
            ctx.cluster.failover.as_ref().and_then(|request| request.candidate.clone());
        let reason = String::from("the lease had already been released");
        Some(Command::Release { epoch, reason, shutdown: None, hand_over_to, carried_out: false })
    }

    /// Returns a proposal that updates the failsafe members, if one is due. Nothing is proposed
    /// while the lease depends on promises, because a newly added member has not promised anything
    /// and an arbiter may let the lease expire sooner.
    pub fn propose_failsafe_members(&mut self, ctx: &Context) -> Option<Command> {
        let held = self.held.as_ref().filter(|held| held.is_live(ctx.now))?;
        let may_propose = !self.promised.blocks(held.epoch, ctx.now) && !self.failsafe.is_active();
        may_propose.then(|| self.failsafe.propose(ctx))?
    }
}

/// Returns true if `proposal` was not made within the last [`REPEAT_MS`], and then records it.
fn is_due<P: PartialEq>(last_proposal: &mut Option<(P, Millis)>, proposal: P, now: Millis) -> bool {
    let is_recent = last_proposal
        .as_ref()
        .is_some_and(|(known, at)| *known == proposal && now < at + REPEAT_MS);
    if !is_recent {
        *last_proposal = Some((proposal, now));
    }
    !is_recent
}
