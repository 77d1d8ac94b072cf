//! Implements the arbiter, which exists while this node is the Raft leader. It monitors the lease
//! and decides who holds it next.
mod timeline;

use raft::eraftpb::Entry;

use super::context::Context;
use super::election::ending::Ending;
use super::election::stopwatch::Timing;
use super::election::{Choice, Creation, Election, LeaderSeen, handover};
use super::io::Outbox;
use super::lease;
use super::membership::Membership;
use super::peers::gossip::Gossip;
use crate::cluster::failover::cause::Cause;
use crate::cluster::state::command::Command;
use crate::cluster::state::{Decision, Initialize, Lease, Purpose};
use crate::cluster::{Millis, RaftId};
use timeline::{manually_promoted_timeline, unused_timeline};

/// The arbiter of one term.
pub struct Arbiter {
    /// The arbiter's side of the lease, and the rounds that confirm it.
    pub(super) lease: lease::Arbiter,
    /// The election of the next holder.
    pub(super) election: Election,
    /// The maintenance of the Raft group's membership.
    pub(super) membership: Membership,
    /// The timing of leader changes.
    timing: Timing,
    /// Whether a renewal could be acknowledged at the last input.
    can_acknowledge: bool,
    /// Whether the next grant may reserve the timeline of the last one.
    reuses_timeline: bool,
}

/// The observations that every member retains for the next decision.
#[derive(Default)]
pub struct Evidence {
    /// The last leader's highest reported position.
    pub seen: LeaderSeen,
    /// The last failure to create the cluster.
    pub creation: Creation,
}

impl Arbiter {
    /// Creates the arbiter for a term that was won at `now`.
    pub fn new(term: u64, now: Millis) -> Arbiter {
        Arbiter {
            lease: lease::Arbiter::new(term, now),
            election: Election::new(now),
            membership: Membership::new(now),
            timing: Timing::default(),
            can_acknowledge: true,
            reuses_timeline: false,
        }
    }

    /// Determines whether a renewal could be acknowledged now, which requires a responding majority
    /// of `voters`. The lease expires only in such time (P8). Called after every input.
    pub(super) fn track_stalls(&mut self, ctx: &Context, voters: &[RaftId]) {
        self.can_acknowledge =
            self.membership.reach.has_majority(ctx, voters) && !self.lease.awaits_disk();
        if self.can_acknowledge {
            self.lease.detect_suspension(ctx.now, ctx.ttl_ms());
        }
    }

    /// Returns the lease command that is due now, if any. Called after every input.
    pub fn arbitrate(
        &mut self,
        ctx: &Context,
        (evidence, gossip): (&mut Evidence, &mut Gossip),
        out: &mut Outbox,
    ) -> Option<Command> {
        match (&ctx.cluster.lease, &ctx.cluster.initialize) {
            (Some(lease), _) => self.watch_lease(ctx, lease, &evidence.seen),
            (None, _) if !ctx.cluster.may_grant() => {
                self.election.reset();
                None
            }
            (None, Initialize::Absent) => self.choose_creator(ctx, evidence, gossip),
            (None, Initialize::Done { .. }) => self.choose_leader(ctx, &evidence.seen, gossip, out),
        }
    }

    /// Collects positions if one of the `unapplied` entries hands the lease over. Returns true in
    /// that case, in which nothing is due until the entry is applied.
    pub(super) fn prepare_handover(
        &mut self,
        ctx: &Context,
        unapplied: &[Entry],
        gossip: &mut Gossip,
        out: &mut Outbox,
    ) -> bool {
        // After an expiry, standbys may have to detach before their positions are final.
        let is_pending = handover::is_pending(ctx.cluster, unapplied)
            && !self.lease.is_ending(ctx.cluster.epoch);
        if is_pending {
            self.election.collect_early(ctx, gossip, out);
        }
        is_pending
    }

    /// Determines whether the next grant reuses a timeline, given the `ending` of the last lease.
    /// Returns true if that grant must wait, because an entry up to `last_index` that is not
    /// applied yet may reserve the following ID for a restore.
    pub(super) fn prepare_timeline(
        &mut self,
        ctx: &Context,
        ending: Option<&Ending>,
        last_index: u64,
    ) -> bool {
        self.reuses_timeline = timeline::is_returned(ctx.cluster, ending);
        self.reuses_timeline && last_index > ctx.cluster.applied
    }

    /// Returns the command that records a leader change, if one is due. Called after every input.
    pub fn time(&mut self, ctx: &Context, gossip: &Gossip) -> Option<Command> {
        self.timing.follow(ctx, gossip, self.election.collected_at())
    }

    /// Returns true while a new leader is being promoted and only this arbiter can time that.
    pub fn is_timing_promotion(&self, now: Millis) -> bool {
        self.timing.is_measuring(now)
    }

    fn watch_lease(&mut self, ctx: &Context, lease: &Lease, seen: &LeaderSeen) -> Option<Command> {
        self.election.reset();
        let is_kept = ctx.cluster.keeps_lease(lease.epoch);
        if is_kept {
            self.lease.cancel_expiry();
        }
        if is_kept || !self.lease.is_expired(ctx.now, lease) {
            self.election.clear_proposal();
            return None;
        }
        // An entry that cannot be committed now would end the lease when the stall is over.
        if !self.can_acknowledge || !self.election.may_propose(ctx.now) {
            return None;
        }
        self.lease.end(lease.epoch);
        let name = ctx.name_of(lease.holder).unwrap_or("the holder");
        let reason = Cause::Unreachable.expiry_reason(name, lease.ttl_ms, "");
        let last = Some(seen.last_leader(ctx.cluster))
            .filter(|last| last.epoch == lease.epoch && last.on > 0);
        let judged_at = (ctx.cluster.last_pause > 0).then_some(ctx.cluster.applied);
        Some(Command::LeaseOver { epoch: lease.epoch, reason, last, judged_at })
    }

    fn choose_creator(
        &mut self,
        ctx: &Context,
        evidence: &mut Evidence,
        gossip: &Gossip,
    ) -> Option<Command> {
        match evidence.creation.choose(ctx, gossip, self.lease.won_at()) {
            Choice::Wait => None,
            Choice::Nobody(decision) => self.election.no_eligible_member(ctx, decision),
            Choice::Creator(holder, ttl_ms, decision) => {
                let lease = (holder, ttl_ms, Purpose::Initialise);
                self.grant(ctx, (&evidence.seen, gossip), lease, decision)
            }
        }
    }

    /// Chooses a leader for an existing cluster that has none.
    fn choose_leader(
        &mut self,
        ctx: &Context,
        seen: &LeaderSeen,
        gossip: &mut Gossip,
        out: &mut Outbox,
    ) -> Option<Command> {
        let grants =
            self.election.has_proposed(ctx.now) && !self.lease.is_ending(ctx.cluster.epoch);
        if grants || !self.election.has_collected(ctx, gossip, out) {
            return None;
        }
        let (winner, decision) = self.election.decide(ctx, gossip, seen);
        match winner {
            None => self.election.no_eligible_member(ctx, decision),
            Some(holder) => {
                let lease = (holder, ctx.dynamic.ttl_ms, Purpose::Lead);
                self.grant(ctx, (seen, gossip), lease, decision)
            }
        }
    }

    /// Builds a grant, valid only under the configuration version used to evaluate the candidates.
    fn grant(
        &mut self,
        ctx: &Context,
        (seen, gossip): (&LeaderSeen, &Gossip),
        (holder, ttl_ms, purpose): (RaftId, Millis, Purpose),
        decision: Decision,
    ) -> Option<Command> {
        if !self.election.may_propose(ctx.now) {
            return None;
        }
        let epoch = ctx.cluster.epoch + 1;
        self.lease.granted(ctx.now, epoch);
        self.election.stop_asking();
        // A standby leader starts no timeline. One is reserved when the cluster is promoted.
        let follows = ctx.cluster.only_follows(ctx.dynamic);
        // No server is promoted under a lease for the creation of the cluster.
        let is_last_unused = self.reuses_timeline || purpose == Purpose::Initialise;
        let timeline = match manually_promoted_timeline(ctx, gossip, holder) {
            _ if follows => 0,
            Some(begun) => begun,
            None => unused_timeline(ctx, seen, gossip, is_last_unused),
        };
        let copy = gossip.facts_of(holder).map(|facts| facts.copy);
        let config_version = Some(ctx.cluster.config_version);
        Some(Command::Grant {
            epoch,
            holder,
            ttl_ms,
            purpose,
            decision,
            timeline,
            copy,
            config_version,
        })
    }

    /// Allows a new decision immediately after a grant was rejected because the state had changed.
    pub fn grant_refused(&mut self) {
        self.election.clear_proposal();
    }
}

#[cfg(test)]
mod tests;
