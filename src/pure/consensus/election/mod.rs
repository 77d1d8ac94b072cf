//! Elects the next lease holder. The arbiter collects current WAL positions, and then decides with
//! a single entry that contains the grant, its epoch and a verdict for each member.
//!
//! `decide` ranks the collected positions, `leader_seen` tracks the last leader's position,
//! `shortfall` finds WAL that the best candidate lacks, `starting` waits for a member that has it,
//! `failed_promotions` delays the retries of failing promotions, and `initializer` chooses a member
//! while the cluster does not exist yet. `ending` records how the previous lease ended, as a
//! `LeaseEnd`, and `handover` lets a switchover collect the positions early.
mod decide;
pub mod ending;
mod failed_promotions;
pub(super) mod handover;
mod holder_reports;
mod initializer;
mod leader_seen;
pub(super) mod peer_check;
mod shortfall;
mod starting;
pub(crate) mod stopwatch;

use std::collections::BTreeSet;

pub(crate) use decide::has_successor;
pub use decide::{another_can_lead, next_leader};
pub use initializer::{Choice, Creation};
pub use leader_seen::LeaderSeen;

use self::failed_promotions::FailedPromotions;
use self::starting::StartWait;
use super::context::Context;
use super::io::Outbox;
use super::message::PeerMessage;
use super::peers::gossip::Gossip;
use crate::cluster::failover::eligibility::may_lead;
use crate::cluster::standby_cluster::peer::PEER_WRITES;
use crate::cluster::state::command::Command;
use crate::cluster::state::{Decision, Member};
use crate::cluster::{Millis, RaftId};

/// Initial time to wait for current positions. It doubles, up to the maximum, while a member does
/// not respond, because PostgreSQL may respond slowly under load.
const POLL_WAIT_MS: Millis = 400;
const POLL_WAIT_MS_MAX: Millis = 6400;
/// Maximum wait for a standby that was at least as far ahead as any other at its last report.
/// Measured both from its last message and from the request.
const FURTHEST_STANDBY_WAIT_MS: Millis = 2000;
/// Time to wait for the candidate that an operator named, if it is not connected (it may have just
/// restarted) or is alive but slow to report its position.
const NAMED_CANDIDATE_WAIT_MS: Millis = 2000;
/// Maximum wait for synchronous standbys that have responded but still stream from the last leader.
const DETACH_MS: Millis = 1000;
/// Interval after which a decision without a winner is repeated, unless a fact changes earlier.
const RETRY_DECISION_MS: Millis = 1000;
/// The same interval once the server on the data of a cutover runs. All clients wait for it.
const RETRY_AFTER_CUTOVER_MS: Millis = 100;
/// Interval after which a proposal that was not applied is repeated.
const REPEAT_MS: Millis = 1000;

/// The state of a lease holder election while this node is the arbiter.
pub struct Election {
    round: u64,
    asking: Option<PositionRound>,
    ask_ms: Millis,
    proposed_at: Option<Millis>,
    /// The time at which the positions for the last decision were complete.
    collected_at: Option<Millis>,
    /// The verdicts of the last decision without a winner, and its time.
    last_outcome: Option<(String, Millis)>,
    start_wait: StartWait,
    /// Unlike the other fields, this one outlasts a lease.
    failed_promotions: FailedPromotions,
}

/// One round of requests for current positions.
struct PositionRound {
    round: u64,
    since: Millis,
    until: Millis,
    waits_for: BTreeSet<RaftId>,
    /// Members that have responded. Any facts that they sent later are even newer.
    answered: BTreeSet<RaftId>,
    /// True until the release that this round overlaps has been applied.
    is_early: bool,
}

impl PositionRound {
    /// Records the responses. This must follow every input, because later facts replace them.
    fn record_answers(&mut self, gossip: &Gossip) {
        let round = self.round;
        let answers = gossip.received().iter().filter(|(_, report)| report.facts.round == round);
        self.answered.extend(answers.map(|(id, _)| *id));
    }

    /// Returns true while a live standby has not responded although its last report was at least as
    /// far ahead as all responders. Deciding without it could lose WAL that only it has received.
    fn awaits_furthest_standby(&self, ctx: &Context, gossip: &Gossip) -> bool {
        let position = |id: &RaftId| {
            let facts = may_lead(ctx.cluster.members.get(id)?, gossip.facts_of(*id)).ok()?;
            let sql = facts.sql.as_ref().filter(|sql| sql.in_recovery)?;
            Some((sql.timeline, sql.position()))
        };
        let is_alive = |id: &&RaftId| {
            let last = gossip.last_message_at(**id);
            **id == ctx.own.id || last.is_some_and(|at| ctx.now < at + FURTHEST_STANDBY_WAIT_MS)
        };
        let furthest = self.answered.iter().filter_map(position).max();
        let slow = self.waits_for.iter().filter(is_alive).filter_map(position).max();
        let may_wait = ctx.now < self.since + FURTHEST_STANDBY_WAIT_MS && named(ctx).is_none();
        may_wait && slow.is_some() && slow >= furthest
    }
}

fn retry_ms(ctx: &Context, gossip: &Gossip) -> Millis {
    let is_awaited = |(id, member): (&RaftId, &Member)| {
        let sql = gossip.facts_of(*id).and_then(|facts| facts.sql.as_ref());
        sql.is_some_and(|sql| ctx.cluster.awaits_first_promotion(&member.name, sql.timeline))
    };
    if ctx.cluster.members.iter().any(is_awaited) {
        RETRY_AFTER_CUTOVER_MS
    } else {
        RETRY_DECISION_MS
    }
}

impl Election {
    /// Creates the election state of a new arbiter. Round numbers start at the current time.
    pub fn new(now: Millis) -> Election {
        Election {
            round: now,
            asking: None,
            ask_ms: POLL_WAIT_MS,
            proposed_at: None,
            collected_at: None,
            last_outcome: None,
            start_wait: StartWait::default(),
            failed_promotions: FailedPromotions::default(),
        }
    }

    /// Resets the election because a lease is held.
    pub fn reset(&mut self) {
        self.asking = None;
        self.ask_ms = POLL_WAIT_MS;
        self.collected_at = None;
        self.last_outcome = None;
        self.start_wait = StartWait::default();
    }

    /// Returns when the last decision's positions were complete, or `None` outside an election.
    pub fn collected_at(&self) -> Option<Millis> {
        self.collected_at
    }

    /// Forgets the pending proposal, so that the next proposal need not wait.
    pub fn clear_proposal(&mut self) {
        self.proposed_at = None;
    }

    /// Returns true if a proposal is in flight and not yet overdue.
    pub fn has_proposed(&self, now: Millis) -> bool {
        self.proposed_at.is_some_and(|at| now < at + REPEAT_MS)
    }

    /// Returns true if a proposal may be made now, and in that case records it as made.
    pub fn may_propose(&mut self, now: Millis) -> bool {
        let may = !self.has_proposed(now);
        if may {
            self.proposed_at = Some(now);
        }
        may
    }

    pub fn stop_asking(&mut self) {
        self.asking = None;
    }

    /// Collects positions while the release of a switchover is being committed.
    pub(super) fn collect_early(&mut self, ctx: &Context, gossip: &mut Gossip, out: &mut Outbox) {
        if self.asking.is_none() {
            self.ask(ctx, gossip, out, reachable(ctx, gossip));
        }
        if let Some(asking) = &mut self.asking {
            asking.is_early = true;
            asking.record_answers(gossip);
        }
    }

    /// Returns true once the final positions of all connected members have arrived or the wait has
    /// timed out. Requests the positions if no round is in progress.
    pub fn has_collected(&mut self, ctx: &Context, gossip: &mut Gossip, out: &mut Outbox) -> bool {
        let reachable = reachable(ctx, gossip);
        // If the release took long to commit, the early responses are outdated.
        self.asking.take_if(|it| std::mem::take(&mut it.is_early) && ctx.now >= it.until);
        let Some(asking) = &mut self.asking else {
            let retry_ms = retry_ms(ctx, gossip);
            let is_backing_off =
                self.last_outcome.as_ref().is_some_and(|(_, at)| ctx.now < at + retry_ms);
            if !is_backing_off {
                self.ask(ctx, gossip, out, reachable);
            }
            return false;
        };
        let round = asking.round;
        asking.record_answers(gossip);
        asking.waits_for.retain(|id| reachable.contains(id) && !asking.answered.contains(id));
        let named = named(ctx).filter(|id| !asking.answered.contains(id));
        if let Some(id) = named.filter(|id| !asking.waits_for.contains(id)) {
            if reachable.contains(&id) {
                asking.waits_for.insert(id);
                asking.until = ctx.now + self.ask_ms;
                request_facts(ctx, gossip, out, (id, round));
            } else if ctx.now < asking.since + NAMED_CANDIDATE_WAIT_MS {
                return false;
            }
        }
        let streams = |id| gossip.facts_of(id).is_some_and(|facts| ctx.cluster.is_to_detach(facts));
        let mut present = asking.answered.intersection(&reachable);
        if ctx.now < asking.since + DETACH_MS && present.any(|id| streams(*id)) {
            return false;
        }
        let is_named_alive = named.is_some_and(|id| gossip.is_responsive(ctx, id));
        if is_named_alive && ctx.now < asking.since + NAMED_CANDIDATE_WAIT_MS {
            return false;
        }
        let late = ctx.now >= asking.until && !asking.awaits_furthest_standby(ctx, gossip);
        let all = asking.waits_for.is_empty();
        self.ask_ms = match (all, late) {
            (true, _) => POLL_WAIT_MS,
            (false, true) => (2 * self.ask_ms).min(POLL_WAIT_MS_MAX),
            (false, false) => self.ask_ms,
        };
        all || late
    }

    fn ask(
        &mut self,
        ctx: &Context,
        gossip: &mut Gossip,
        out: &mut Outbox,
        members: BTreeSet<RaftId>,
    ) {
        self.round += 1;
        let (round, until) = (self.round, ctx.now + self.ask_ms);
        members.iter().for_each(|id| request_facts(ctx, gossip, out, (*id, round)));
        let (since, waits_for, answered, is_early) = (ctx.now, members, BTreeSet::new(), false);
        self.asking = Some(PositionRound { round, since, until, waits_for, answered, is_early });
    }

    /// Returns the best member among the responders, and the decision with its reasons. The next
    /// decision starts a new round.
    pub fn decide(
        &mut self,
        ctx: &Context,
        gossip: &Gossip,
        seen: &LeaderSeen,
    ) -> (Option<RaftId>, Decision) {
        let answered = self.asking.take().map(|asking| asking.answered).unwrap_or_default();
        self.proposed_at = None;
        self.collected_at = Some(ctx.now);
        let (winner, mut decision) = decide::decide(ctx, gossip, seen, &answered);
        let wait = &mut self.start_wait;
        let winner = winner.filter(|id| !wait.delays(ctx, (gossip, seen), *id, &mut decision));
        let mut waits = |facts| self.failed_promotions.delays(ctx, facts, &mut decision);
        let winner = winner.filter(|id| !gossip.facts_of(*id).is_some_and(&mut waits));
        (winner, decision)
    }

    /// Returns the command that records that no member is eligible, or `None` if the last such
    /// decision gave the same reasons.
    pub fn no_eligible_member(&mut self, ctx: &Context, decision: Decision) -> Option<Command> {
        let found = summary(&decision);
        let repeats = self.last_outcome.as_ref().is_some_and(|(old, _)| *old == found);
        let last = ctx.cluster.decisions.last();
        let known = last.is_some_and(|d| d.winner.is_none() && found == summary(d));
        self.last_outcome = Some((found, ctx.now));
        (!repeats && !known).then_some(Command::NobodyEligible { decision })
    }
}

/// Returns the reachable members that have a PostgreSQL server.
fn reachable(ctx: &Context, gossip: &Gossip) -> BTreeSet<RaftId> {
    let members = ctx.cluster.members.iter().filter(|(_, member)| !member.witness);
    members.map(|(id, _)| *id).filter(|id| gossip.is_reachable(ctx, *id)).collect()
}

/// Requests current facts from one member, which may be this node.
fn request_facts(ctx: &Context, gossip: &mut Gossip, out: &mut Outbox, (id, round): (RaftId, u64)) {
    if id == ctx.own.id {
        gossip.on_facts_request(out, None, round);
    } else {
        gossip.send(ctx, out, id, PeerMessage::Ask { round });
    }
}

/// Returns the candidate named by the active operator request.
fn named(ctx: &Context) -> Option<RaftId> {
    let name = ctx.cluster.active_request()?.candidate.as_deref()?;
    ctx.cluster.member_named(name).filter(|(_, member)| !member.witness).map(|(id, _)| id)
}

fn summary(decision: &Decision) -> String {
    let rules = decision.candidates().map(|v| format!("{} {}; ", v.member, v.rule));
    // A refusal for the peer must be recorded even if no member is eligible.
    rules.chain((decision.reason == PEER_WRITES).then(|| decision.reason.clone())).collect()
}

#[cfg(test)]
mod tests;
