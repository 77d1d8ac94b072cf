//! Manages Raft membership. The arbiter promotes, demotes and removes members, one simple change at
//! a time.
pub(crate) mod admission;
pub mod description;
pub mod founding;
pub mod founding_record;
pub(crate) mod joining;
pub(crate) mod removal;
pub(crate) mod self_requests;
pub(crate) mod votes;

use std::collections::BTreeMap;

use raft::eraftpb::ConfChangeType;

use super::context::{Context, STUCK_MS_MIN};
use super::event::ConsensusEvent;
use super::io::Outbox;
use super::lease;
use super::peers::gossip::Gossip;
use super::peers::reach::Reach;
use super::raft::Raft;
use crate::cluster::state::Purpose;
use crate::cluster::state::command::Command;
use crate::cluster::{Millis, RaftId};
use removal::carry_out_removal;

/// The interval in ms between maintenance steps.
const STEP_MS: Millis = 300;
/// The minimum interval in ms between automatic transfers of the arbiter role.
const TRANSFER_INTERVAL_MS: Millis = 3000;

/// The arbiter's state for managing the membership of the Raft group.
pub struct Membership {
    transfer_at: Millis,
    step_at: Millis,
    /// Members that asked to give up their vote but could not be demoted yet, and when they asked.
    leaving: BTreeMap<RaftId, Millis>,
    /// Unresponsive voters, with the time at which each was first found unresponsive.
    unresponsive: BTreeMap<RaftId, Millis>,
    /// The members that this node and the other voters reach.
    pub(super) reach: Reach,
    /// The time of the last transfer that was caused by a failed link.
    rerouted_at: Option<Millis>,
}

/// The components that a maintenance step may read and modify.
pub struct MembershipTools<'a> {
    /// The Raft group to change.
    pub raft: &'a mut Raft,
    /// The reachability and facts of the members.
    pub gossip: &'a Gossip,
    /// The source of contexts for the rounds that check the remaining voters.
    pub lease: &'a mut lease::Arbiter,
    /// The destination of log events.
    pub out: &'a mut Outbox,
}

impl Membership {
    /// Creates the state for a node that became the arbiter at `now`.
    pub fn new(now: Millis) -> Membership {
        Membership {
            transfer_at: now,
            step_at: now,
            leaving: BTreeMap::new(),
            unresponsive: BTreeMap::new(),
            reach: Reach::new(now),
            rerouted_at: None,
        }
    }

    /// Handles a request from a member that is about to stop and wants to become a learner.
    pub fn leave_requested(&mut self, ctx: &Context, tools: &mut MembershipTools, id: RaftId) {
        let voters = tools.raft.voters();
        if !ctx.role.is_arbiter || tools.raft.is_busy() || voters.len() < 2 || !voters.contains(&id)
        {
            return;
        }
        if !self.can_demote(ctx, tools.gossip, id, voters) {
            self.poll_remaining_voters(ctx, tools, id);
        } else if id == ctx.own.id {
            self.transfer_to_best_voter(ctx, tools);
        } else {
            tools.raft.change(ConfChangeType::AddLearnerNode, id, Vec::new());
        }
    }

    /// Starts a round that the remaining voters must respond to. Only responses after the request
    /// are valid, and the request is reevaluated with each response.
    fn poll_remaining_voters(&mut self, ctx: &Context, tools: &mut MembershipTools, id: RaftId) {
        if self.leaving.contains_key(&id) {
            return;
        }
        self.leaving.insert(id, ctx.now);
        tools.raft.read_index(tools.lease.fresh_context());
    }

    fn check_leave_requests(&mut self, ctx: &Context, tools: &mut MembershipTools) {
        if self.leaving.is_empty() {
            return;
        }
        let (voters, gossip) = (tools.raft.voters(), tools.gossip);
        self.leaving.retain(|id, _| voters.contains(id) && gossip.is_leaving(*id));
        let waiting: Vec<RaftId> = self.leaving.keys().copied().collect();
        waiting.into_iter().for_each(|id| self.leave_requested(ctx, tools, id));
    }

    /// Returns true if the responsive voters would still be a majority without `id`.
    ///
    /// Otherwise `id` keeps its vote. If another voter never returns (its state directory is lost),
    /// the stopping node would leave behind a group that cannot commit anything, not even that
    /// node's promotion.
    fn can_demote(&self, ctx: &Context, gossip: &Gossip, id: RaftId, voters: &[RaftId]) -> bool {
        let others = || voters.iter().filter(|other| **other != id);
        let since = self.leaving.get(&id).copied();
        let is_responsive = |other: &RaftId| {
            let after = since.is_some_and(|since| gossip.has_answered_since(*other, since));
            *other == ctx.own.id || after && gossip.is_responsive(ctx, *other)
        };
        others().filter(|other| is_responsive(other)).count() * 2 > others().count()
    }

    /// Performs membership maintenance, changing the membership one step at a time. Called after
    /// every input. `holds` is true if this node holds a live lease.
    pub fn maintain(&mut self, ctx: &Context, tools: &mut MembershipTools, holds: bool) {
        self.check_leave_requests(ctx, tools);
        self.track_unresponsive_voters(ctx, tools);
        self.transfer_around_failed_link(ctx, tools);
        if ctx.now < self.step_at + STEP_MS {
            return;
        }
        // An arbiter that cannot write neither settles nor completes a membership change.
        if self.step_down_when_disk_stuck(ctx, tools) || !ctx.role.is_settled {
            return;
        }
        self.step_at = ctx.now;
        if ctx.cluster.has_undated_events() && !ctx.wall.is_empty() {
            tools.raft.put(ctx, Command::DateEvents { at: ctx.wall.to_owned() });
        }
        let leader = ctx.cluster.lease.as_ref().and_then(|it| tools.gossip.recent(ctx, it.holder));
        let tls = ctx.cluster.tls_to_record(|id| tools.gossip.facts_of(id));
        if let Some(defaults) = ctx.cluster.defaults_to_record(ctx.voters_max(), leader).or(tls) {
            tools.raft.put(ctx, Command::SetDefaults { defaults });
        }
        if let Some(command) = leader.and_then(|it| ctx.cluster.sort_order_to_record(it)) {
            tools.raft.put(ctx, command);
        }
        if tools.raft.is_busy()
            || carry_out_removal(ctx, tools.raft, tools.gossip, tools.out)
            || remove_replaced_member(ctx, tools)
            || votes::promote_learner(ctx, tools.raft, tools.gossip)
            || self.demote_dead_voter(ctx, tools)
            || self.demote_superfluous_voter(ctx, tools)
        {
            return;
        }
        if holds {
            self.transfer_away_from_holder(ctx, tools);
        } else {
            self.transfer_away_from_holders_site(ctx, tools);
            self.transfer_away_from_only_standby(ctx, tools);
        }
    }

    fn track_unresponsive_voters(&mut self, ctx: &Context, tools: &MembershipTools) {
        let voters = tools.raft.voters();
        let is_unresponsive =
            |id: &RaftId| voters.contains(id) && !tools.gossip.is_responsive(ctx, *id);
        self.unresponsive.retain(|id, _| is_unresponsive(id));
        for id in voters.iter().copied().filter(is_unresponsive) {
            self.unresponsive.entry(id).or_insert(ctx.now);
        }
    }

    /// Demotes a dead voter that reduces fault tolerance. With an even number of voters, it only
    /// raises the majority. With the maximum number of voters, it keeps a live member from voting.
    /// It is promoted again when it returns.
    fn demote_dead_voter(&self, ctx: &Context, tools: &mut MembershipTools) -> bool {
        let after = ctx.dynamic.dead_voter_timeout_ms;
        let dead = self.unresponsive.iter().find(|(_, since)| ctx.now >= **since + after);
        let may_demote = after > 0 && !ctx.cluster.is_paused();
        let Some((&id, since)) = dead.filter(|_| may_demote) else { return false };
        let voters = tools.raft.voters();
        let live = voters.iter().filter(|other| !self.unresponsive.contains_key(other)).count();
        let reduces_tolerance = voters.len().is_multiple_of(2)
            || votes::learner_that_can_vote(ctx, tools.raft, tools.gossip).is_some();
        if !reduces_tolerance || live * 2 <= voters.len() {
            return false;
        }
        tools.out.emit_event(ConsensusEvent::DeadVoterDemotionProposed { id });
        tools.raft.put(ctx, Command::NoteDeadVoter { id, silent_s: (ctx.now - since) / 1000 });
        tools.raft.change(ConfChangeType::AddLearnerNode, id, Vec::new());
        true
    }

    /// Demotes one voter that is not supposed to have a vote.
    fn demote_superfluous_voter(&mut self, ctx: &Context, tools: &mut MembershipTools) -> bool {
        match votes::superfluous(ctx, tools.raft, tools.gossip) {
            None => false,
            Some(id) if id == ctx.own.id => {
                // Proposals are dropped during a transfer, so leave time for them after a failure.
                if self.may_transfer_again(ctx) {
                    self.transfer_to_best_voter(ctx, tools);
                }
                false
            }
            Some(id) => {
                tools.raft.change(ConfChangeType::AddLearnerNode, id, Vec::new());
                true
            }
        }
    }

    /// Returns true if enough time has passed since the last transfer.
    fn may_transfer_again(&self, ctx: &Context) -> bool {
        ctx.now >= self.transfer_at + TRANSFER_INTERVAL_MS
    }

    /// Transfers leadership to a voter that reaches a member which this node does not. The first
    /// attempt does not wait for [`TRANSFER_INTERVAL_MS`], because the lease may be running out.
    fn transfer_around_failed_link(&mut self, ctx: &Context, tools: &mut MembershipTools) {
        let Some(member) = self.reach.cut_off_member(ctx, tools.raft.voters()) else { return };
        let is_too_soon = self.rerouted_at.is_some_and(|at| ctx.now < at + TRANSFER_INTERVAL_MS);
        if is_too_soon || !ctx.role.is_settled || tools.raft.is_busy() {
            return;
        }
        let voters = tools.raft.voters();
        let Some(to) = successor(ctx, tools, |id| self.reach.is_better(ctx, voters, id)) else {
            return;
        };
        let name = |id: RaftId| ctx.name_of(id).unwrap_or_default().to_owned();
        tools
            .out
            .emit_event(ConsensusEvent::LinkFailed { member: name(member), successor: name(to) });
        self.rerouted_at = Some(ctx.now);
        self.hand_over_to(ctx, tools.raft, to);
    }

    /// Moves the arbiter role from the lease holder to another voter if possible, so that a failure
    /// of the holder does not also require an election. A voter with a failed link is not chosen,
    /// because it would transfer leadership back.
    fn transfer_away_from_holder(&mut self, ctx: &Context, tools: &mut MembershipTools) {
        let lease = ctx.cluster.lease.as_ref();
        let leads = lease.is_some_and(|l| l.holder == ctx.own.id && l.purpose == Purpose::Lead);
        if leads && self.may_transfer_again(ctx) && tools.raft.voters().len() > 2 {
            let best = successor(ctx, tools, |id| self.reach.is_as_good(ctx, id));
            self.transfer(ctx, tools, best);
        }
    }

    /// Moves the arbiter role out of the site of another member that holds the lease, if possible.
    fn transfer_away_from_holders_site(&mut self, ctx: &Context, tools: &mut MembershipTools) {
        let is_other = ctx.cluster.lease.as_ref().is_some_and(|lease| lease.holder != ctx.own.id);
        let should_leave = || votes::should_leave_site(ctx, tools.raft.voters(), tools.gossip);
        if is_other && self.may_transfer_again(ctx) && should_leave() {
            let is_suitable =
                |id| votes::is_apart_from_holder(ctx, id) && self.reach.is_as_good(ctx, id);
            let best = successor(ctx, tools, is_suitable);
            self.transfer(ctx, tools, best);
        }
    }

    /// Moves the arbiter role from the only synchronous standby to a witness, if possible.
    fn transfer_away_from_only_standby(&mut self, ctx: &Context, tools: &mut MembershipTools) {
        if self.may_transfer_again(ctx) {
            let gossip = tools.gossip;
            let is_suitable =
                |id| votes::should_yield_to(ctx, gossip, id) && self.reach.is_as_good(ctx, id);
            let best = successor(ctx, tools, is_suitable);
            self.transfer(ctx, tools, best);
        }
    }

    /// Transfers leadership, and later steps down, if this node cannot write its Raft log. Returns
    /// true in that case.
    fn step_down_when_disk_stuck(&mut self, ctx: &Context, tools: &mut MembershipTools) -> bool {
        let Some(since) = tools.raft.stuck_since() else { return false };
        let bound = ctx.stuck_ms();
        // This node applies only what it has written, so it could not complete a failover (P10).
        let is_overtaken = tools.raft.group().is_some_and(|it| it.has_unwritten_commit());
        if ctx.now <= since + if is_overtaken { STUCK_MS_MIN } else { bound } {
            return false;
        }
        if ctx.now > since + 2 * bound
            && let Some(group) = tools.raft.group_mut()
        {
            group.step_down();
            tools.out.emit_event(ConsensusEvent::SteppedDown);
        } else if !tools.raft.group().is_some_and(|it| it.is_transferring()) {
            self.transfer_to_best_voter(ctx, tools);
        }
        true
    }

    /// Transfers the arbiter role to `to` and restarts the interval between automatic transfers.
    /// Used when the operator chooses an arbiter.
    pub fn hand_over_to(&mut self, ctx: &Context, raft: &mut Raft, to: RaftId) {
        if !ctx.role.is_settled || raft.is_busy() || !raft.voters().contains(&to) {
            return;
        }
        self.transfer_at = ctx.now;
        raft.group_mut().into_iter().for_each(|group| group.transfer_to(to));
    }

    /// Transfers Raft leadership to the best other voter.
    fn transfer_to_best_voter(&mut self, ctx: &Context, tools: &mut MembershipTools) {
        let best = successor(ctx, tools, |_| true);
        self.transfer(ctx, tools, best);
    }

    fn transfer(&mut self, ctx: &Context, tools: &mut MembershipTools, to: Option<RaftId>) {
        if let (Some(id), Some(group)) = (to, tools.raft.group_mut()) {
            self.transfer_at = ctx.now;
            group.transfer_to(id);
        }
    }
}

/// Returns the best other voter that is up to date and satisfies `is_suitable`. Another site than
/// the lease holder's is preferred, and then a witness. The holder is the last choice.
fn successor(
    ctx: &Context,
    tools: &MembershipTools,
    is_suitable: impl Fn(RaftId) -> bool,
) -> Option<RaftId> {
    let (gossip, group) = (tools.gossip, tools.raft.group()?);
    // An arbiter that cannot apply its proposals repeats them, so no voter would ever have them all.
    // Raft accepts no proposal during a transfer, and sends the successor the rest.
    let needed = if group.has_unwritten_commit() { group.commit() } else { group.log().last().0 };
    let holder = ctx.cluster.lease.as_ref().map(|l| l.holder);
    group
        .voters()
        .iter()
        .copied()
        .filter(|id| *id != ctx.own.id && gossip.is_connected(*id))
        .filter(|id| group.progress(*id).is_some_and(|(at, recent)| recent && at >= needed))
        .filter(|id| !gossip.is_leaving(*id) && !ctx.cluster.is_without_vote(*id))
        .filter(|id| is_suitable(*id))
        .max_by_key(|id| {
            let witness = ctx.cluster.members.get(id).is_some_and(|m| m.witness);
            (Some(*id) != holder, votes::is_apart_from_holder(ctx, *id), witness, *id)
        })
}

/// Removes the old ID of a member that lost its state directory and rejoined under a new ID.
fn remove_replaced_member(ctx: &Context, tools: &mut MembershipTools) -> bool {
    let gossip = tools.gossip;
    let Some(group) = tools.raft.group() else { return false };
    let (voters, learners) = (group.voters(), group.learners());
    let mut known = voters.iter().chain(&learners).copied();
    let replaced = known.find(|id| *id != ctx.own.id && is_replaced(ctx, gossip, *id));
    let Some(id) = replaced else { return false };
    let holds = ctx.cluster.lease.as_ref().is_some_and(|l| l.holder == id);
    let rest = voters.iter().filter(|v| **v != id && gossip.is_responsive(ctx, **v)).count();
    let rest_is_majority = rest * 2 > voters.iter().filter(|v| **v != id).count();
    if holds || !rest_is_majority {
        return false;
    }
    tools.out.emit_event(ConsensusEvent::ForgottenRemovalProposed { id });
    tools.raft.change(ConfChangeType::RemoveNode, id, Vec::new());
    true
}

/// Returns true if `id` is disconnected and another reachable ID has taken over its name.
fn is_replaced(ctx: &Context, gossip: &Gossip, id: RaftId) -> bool {
    let Some(member) = ctx.cluster.members.get(&id) else { return true };
    !gossip.is_connected(id)
        && ctx.cluster.members.iter().any(|(other, m)| {
            *other != id && m.name == member.name && gossip.is_reachable(ctx, *other)
        })
}

#[cfg(test)]
mod tests;
