//! Finds a voter that reaches more members than the arbiter does.
//!
//! Renewals and log entries travel only over the links of the arbiter. When one of those links
//! fails, the arbiter transfers Raft leadership to a voter that still reaches both ends. The
//! transfer is an ordinary Raft election, so the safety argument of the lease is unchanged: a wrong
//! result here can only cost an election.
//!
//! A link counts as working only after a round trip, so a failure in one direction and a failure
//! that closes no connection are both detected. Every transfer goes to a voter with a strictly
//! greater reach, so leadership cannot circulate while the set of failed links stays the same.
use std::collections::BTreeMap;

use crate::cluster::{Millis, RaftId};
use crate::consensus::context::Context;
use crate::consensus::message::ProbeId;

/// The number of ticks without a response after which a member is considered silent. Heartbeats are
/// two ticks apart.
const SILENT_TICKS: u64 = 3;
/// Ticks between probes while the lease holder is silent.
const URGENT_PROBE_TICKS: u64 = 2;
/// The interval in ms between all other probes.
const PROBE_INTERVAL_MS: Millis = 1000;
/// The time in ms for which the result of a probe is valid.
const RESULT_VALID_MS: Millis = 2500;
/// The time in ms that a non-holder has to reconnect to the arbiter after a restart.
const RECONNECT_MS: Millis = 2000;

/// The members that the arbiter and the other voters reach, within one Raft term.
pub struct Reach {
    /// The time of the election, which is used until a member's first response.
    elected_at: Millis,
    /// The time of each member's last direct response.
    responded: BTreeMap<RaftId, Millis>,
    /// The send time of the last probe in which a voter reached a member, keyed by voter and
    /// member.
    reached: BTreeMap<(RaftId, RaftId), Millis>,
    /// Silent members that another voter reached, and the time at which that became known.
    suspected: BTreeMap<RaftId, Millis>,
    probed_at: Option<Millis>,
}

impl Reach {
    pub fn new(now: Millis) -> Reach {
        Reach {
            elected_at: now,
            responded: BTreeMap::new(),
            reached: BTreeMap::new(),
            suspected: BTreeMap::new(),
            probed_at: None,
        }
    }

    /// Records that a member responded to a message from the arbiter.
    pub fn record_response(&mut self, now: Millis, member: RaftId) {
        self.responded.insert(member, now);
        self.suspected.remove(&member);
    }

    /// Records that `voter` reached `member` after the given probe of the current term.
    pub fn record_reached(&mut self, ctx: &Context, probe: ProbeId, voter: RaftId, member: RaftId) {
        let (_, sent_at) = probe;
        if sent_at > ctx.now || !ctx.cluster.members.contains_key(&member) {
            return;
        }
        let latest = self.reached.entry((voter, member)).or_default();
        *latest = sent_at.max(*latest);
        // An earlier probe does not show that the member outlived its last response.
        if sent_at >= self.silent_from(ctx, member) {
            self.suspected.entry(member).or_insert(ctx.now);
        }
    }

    /// Returns true, and counts the probe as sent, if one is due. While all members respond, probes
    /// are sent only if the arbiter `seeks_successor`.
    pub fn start_probe(&mut self, ctx: &Context, seeks_successor: bool) -> bool {
        let is_silent =
            |id: RaftId| self.is_silent(ctx, id) && ctx.cluster.members.contains_key(&id);
        let interval = if holder(ctx).is_some_and(is_silent) {
            URGENT_PROBE_TICKS * ctx.tick_every()
        } else {
            PROBE_INTERVAL_MS
        };
        let is_due = self.probed_at.is_none_or(|at| ctx.now >= at + interval)
            && (seeks_successor || ctx.cluster.members.keys().copied().any(is_silent));
        if is_due {
            self.probed_at = Some(ctx.now);
        }
        is_due
    }

    /// Returns true if a majority of `voters` has responded to the last heartbeats.
    pub fn has_majority(&self, ctx: &Context, voters: &[RaftId]) -> bool {
        voters.iter().filter(|id| !self.is_silent(ctx, **id)).count() * 2 > voters.len()
    }

    /// Returns a member that only other voters reach. A member that reaches only a minority of
    /// `voters` is not returned. It would depend on one arbiter, so it is better replaced as the
    /// primary or synchronous standby.
    pub fn cut_off_member(&self, ctx: &Context, voters: &[RaftId]) -> Option<RaftId> {
        let has_majority = |member: RaftId| {
            let is_linked = |id: &&RaftId| **id == member || self.voter_reaches(ctx, **id, member);
            voters.iter().filter(is_linked).count() * 2 > voters.len()
        };
        self.suspected.keys().copied().find(|id| self.is_cut_off(ctx, *id) && has_majority(*id))
    }

    /// Returns true if `voter` reaches a majority of `voters` and has a greater reach than the
    /// arbiter. Reaching the holder counts for more than any number of other members.
    pub fn is_better(&self, ctx: &Context, voters: &[RaftId], voter: RaftId) -> bool {
        let rank = |reaches: &dyn Fn(RaftId) -> bool| {
            let count = ctx.cluster.members.keys().filter(|id| reaches(**id)).count();
            (holder(ctx).is_some_and(reaches), count)
        };
        let voter_reach = |id: RaftId| self.voter_reaches(ctx, voter, id);
        let has_majority = voters.iter().filter(|id| voter_reach(**id)).count() * 2 > voters.len();
        has_majority && rank(&voter_reach) > rank(&|id| !self.is_silent(ctx, id))
    }

    /// Returns true if `voter` reaches every member that the arbiter reaches.
    pub fn is_as_good(&self, ctx: &Context, voter: RaftId) -> bool {
        let mut members = ctx.cluster.members.keys().copied();
        members.all(|id| self.is_silent(ctx, id) || self.voter_reaches(ctx, voter, id))
    }

    /// Returns true if `voter` reaches `member`. A link to a node that is not a member yet
    /// cannot be tested, and is assumed to behave like the arbiter's link.
    fn voter_reaches(&self, ctx: &Context, voter: RaftId, member: RaftId) -> bool {
        let responds = !self.is_silent(ctx, member);
        let is_tested = [voter, member].iter().all(|id| ctx.cluster.members.contains_key(id));
        if member == ctx.own.id || member == voter || !is_tested {
            return responds;
        }
        let reached = self.reached.get(&(voter, member));
        let is_valid = reached.is_some_and(|at| ctx.now < at + RESULT_VALID_MS);
        is_valid && (responds || self.is_cut_off(ctx, member))
    }

    /// Returns true if `member` has been suspected for long enough. The delay allows for a direct
    /// response that was merely slower than the voter's result.
    fn is_cut_off(&self, ctx: &Context, member: RaftId) -> bool {
        let delay = if holder(ctx) == Some(member) { ctx.tick_every() } else { RECONNECT_MS };
        self.suspected.get(&member).is_some_and(|since| ctx.now >= since + delay)
    }

    fn is_silent(&self, ctx: &Context, member: RaftId) -> bool {
        member != ctx.own.id && ctx.now >= self.silent_from(ctx, member)
    }

    fn silent_from(&self, ctx: &Context, member: RaftId) -> Millis {
        self.responded.get(&member).unwrap_or(&self.elected_at) + SILENT_TICKS * ctx.tick_every()
    }
}

fn holder(ctx: &Context) -> Option<RaftId> {
    ctx.cluster.lease.as_ref().map(|lease| lease.holder)
}
