//! The proposals that a holder makes about its lease. Each is repeated until it is committed.
use super::Holder;
use crate::cluster::Millis;
use crate::cluster::failover::cause::Cause;
use crate::cluster::state::command::Command;
use crate::cluster::state::{FailoverRequest, Lease, Purpose};
use crate::consensus::context::Context;

/// The interval in ms after which a proposal that was not applied is repeated.
const REPEAT_MS: Millis = 1000;
/// The maximum time in ms for which a resumed flow proposes its release.
const RELEASE_MS_MAX: Millis = 12_000;

/// A release that a flow has proposed, and the operator's request at that time.
pub(crate) struct ProposedRelease {
    command: Command,
    request: Option<FailoverRequest>,
}

impl Holder {
    /// Returns a proposal to apply the configured ttl to the lease, if one is due.
    ///
    /// A shorter ttl is proposed only while the guard enforces it and the deadline is still in the
    /// future. Once it is committed, an arbiter may honor the lease for only that long, and a guard
    /// that receives an expired deadline still needs time to stop PostgreSQL.
    pub fn retime(&mut self, ctx: &Context) -> Option<Command> {
        let lease = ctx.cluster.lease.as_ref()?;
        // A longer ttl would delay the failover for which the holder withholds its renewals.
        let held = self.held.as_ref().filter(|held| !held.is_yielding)?;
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

    /// Schedules the repetition of `command` if it is a release, because its flow can end before
    /// the release has reached a majority.
    pub(crate) fn track_release(
        &mut self,
        ctx: &Context,
        command: &Command,
    ) -> Option<ProposedRelease> {
        matches!(command, Command::Release { .. }).then(|| {
            self.retry_release_at = Some(ctx.now + REPEAT_MS);
            ProposedRelease { command: command.clone(), request: ctx.cluster.failover.clone() }
        })
    }

    /// Repeats a lost release, if that is due. Writes would otherwise wait for the expiry of the
    /// lease (P10), which a pause prevents.
    pub(crate) fn repeat_release(
        &mut self,
        ctx: &Context,
        proposed: Option<&ProposedRelease>,
    ) -> Option<Command> {
        let (is_paused, request) = (ctx.cluster.is_paused(), &ctx.cluster.failover);
        let is_relinquished = |lease: &&Lease| {
            lease.holder == ctx.own.id && Some(lease.epoch) <= self.relinquished_epoch
        };
        let lease = ctx.cluster.lease.as_ref().filter(is_relinquished);
        // A release would take the place of the entry that records a failed initialization.
        let Some(lease) = lease.filter(|it| is_paused || it.purpose == Purpose::Lead) else {
            self.retry_release_at = None;
            return None;
        };
        let due_at = self.retry_release_at.get_or_insert(ctx.now + RELEASE_MS_MAX);
        if ctx.now < *due_at || ctx.role.arbiter == 0 {
            return None;
        }
        *due_at = ctx.now + REPEAT_MS;
        let (reason, shutdown) = match proposed.map(|it| (&it.command, it.request == *request)) {
            Some((command @ Command::Release { epoch, reason, shutdown, .. }, is_current))
                if *epoch == lease.epoch =>
            {
                if is_current {
                    return Some(command.clone());
                }
                (reason.clone(), shutdown.clone())
            }
            _ => (Cause::NotRenewed.release_reason(""), None),
        };
        // This candidate may lack WAL, but no member is elected in a pause without a handover.
        let hand_over_to =
            request.as_ref().filter(|_| is_paused).and_then(|it| it.candidate.clone());
        let epoch = lease.epoch;
        Some(Command::Release { epoch, reason, shutdown, hand_over_to, carried_out: false })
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
