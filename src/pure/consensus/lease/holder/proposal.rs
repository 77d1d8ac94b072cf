//! Proposals that a holder makes about its own lease, each repeated until the log has it.
use super::Holder;
use crate::cluster::Millis;
use crate::cluster::state::Lease;
use crate::cluster::state::command::Command;
use crate::consensus::context::Context;

/// A proposal that was not applied is made again after this long.
const REPEAT_MS: Millis = 1000;
/// A flow waits no longer for the answer to its own release, in ms.
const RELEASE_MS_MAX: Millis = 12_000;

impl Holder {
    /// The proposal that the configuration's ttl counts, when it is due. A shorter one only while
    /// our guard is bound to it and its deadline is ahead: from then on an arbiter may respect the
    /// lease for no longer, and a guard that learns of a deadline that has passed still needs its
    /// time to stop PostgreSQL.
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

    /// The proposal that a pause is over, when it is due: the operator has resumed, and our guard is bound to a
    /// deadline again.
    pub fn end_pause(&mut self, ctx: &Context) -> Option<Command> {
        let resumed = ctx.cluster.pause.as_ref()?.resumed?;
        let (lease, held) = (ctx.cluster.lease.as_ref()?, self.held.as_ref()?);
        if !held.is_bound_to_a_renewal(lease.ttl_ms) || !held.is_live(ctx.now) {
            return None;
        }
        let is_due = is_due(&mut self.proposed_end, resumed, ctx.now);
        is_due.then_some(Command::EndPause { epoch: held.epoch, resumed })
    }

    /// The release of a lease that this node gave back before, when it got lost: else it runs out by itself, but in a
    /// pause no lease does.
    pub fn give_back_again(&mut self, ctx: &Context) -> Option<Command> {
        let counts_no_more = |lease: &&Lease| {
            lease.holder == ctx.own.id && Some(lease.epoch) <= self.relinquished_epoch
        };
        let lease = ctx.cluster.lease.as_ref().filter(counts_no_more);
        let Some(epoch) = lease.filter(|_| ctx.cluster.is_paused()).map(|lease| lease.epoch) else {
            self.give_back_at = None;
            return None;
        };
        let next = ctx.now + RELEASE_MS_MAX;
        if ctx.now < *self.give_back_at.get_or_insert(next) {
            return None;
        }
        self.give_back_at = Some(next);
        let hand_over_to =
            ctx.cluster.failover.as_ref().and_then(|request| request.candidate.clone());
        let reason = String::from("it was given back before");
        Some(Command::Release { epoch, reason, shutdown: None, hand_over_to, carried_out: false })
    }

    /// The proposal that names the members that may lead next, when it is due. Not while our lease rests on
    /// promises: a member that is named then has given none, and an arbiter may respect the lease
    /// for less long.
    pub fn name_members(&mut self, ctx: &Context) -> Option<Command> {
        let held = self.held.as_ref().filter(|held| held.is_live(ctx.now))?;
        let counts = !self.promised.bars(held.epoch, ctx.now) && !self.failsafe.is_active();
        counts.then(|| self.failsafe.propose(ctx))?
    }
}

/// True when this proposal was not made within [`REPEAT_MS`]; then it counts as made.
fn is_due<P: PartialEq>(made: &mut Option<(P, Millis)>, proposal: P, now: Millis) -> bool {
    let rests = made.as_ref().is_some_and(|(known, at)| *known == proposal && now < at + REPEAT_MS);
    if !rests {
        *made = Some((proposal, now));
    }
    !rests
}
