//! Delays a grant while a member with more WAL than the best candidate is expected to start.
//!
//! Such a member cannot be ranked until PostgreSQL accepts connections. Promoting another member in
//! the meantime would rewind it and discard its commits, although nothing has failed. A member
//! whose daemon is not running is awaited only if the candidate has a [`Shortfall`].
use super::leader_seen::LeaderSeen;
use super::shortfall::{self, Shortfall, is_synchronous, standbys_have_all_commits};
use crate::cluster::facts::{DataDirectory, Facts};
use crate::cluster::failover::eligibility::{EffectivePosition, Ineligible, may_lead};
use crate::cluster::failover::lease_history::last_winner;
use crate::cluster::failover::timelines::Timelines;
use crate::cluster::state::lease_end::LeaseEnd;
use crate::cluster::state::{Decision, Member, Status};
use crate::cluster::{Millis, RaftId};
use crate::consensus::context::Context;
use crate::consensus::peers::gossip::Gossip;
use crate::postgres::state::PgState;

/// Time that a running daemon gets to inspect its data directory and launch PostgreSQL.
const LAUNCH_MS: Millis = 5000;
/// Minimum time that a reachable last primary gets to report the end of its WAL.
const WAL_SEARCH_MS: Millis = 10_000;
/// Time without an eligible candidate after which the wait starts again. It exceeds the longest
/// interval between two decisions.
const INTERRUPTION_MS: Millis = 15_000;

/// The wait for starting members within one election.
#[derive(Default)]
pub struct StartWait {
    /// The times of the first and the last decision that found a member to wait for.
    period: Option<(Millis, Millis)>,
}

/// A member that is worth waiting for.
struct Awaited<'a> {
    name: &'a str,
    /// True if the member is known to have more WAL. Otherwise only a start can tell.
    is_proven: bool,
    /// True if the member's daemon is unreachable or is shutting down.
    is_absent: bool,
    /// The maximum wait for the member, measured from the start of the wait.
    limit_ms: Millis,
}

impl StartWait {
    /// Returns true if the grant to `winner` must wait, and then rewrites `decision` with the
    /// reason. The candidate of a request is never delayed, and neither is a standby cluster, which
    /// can fetch missing WAL again.
    pub fn delays(
        &mut self,
        ctx: &Context,
        (gossip, seen): (&Gossip, &LeaderSeen),
        winner: RaftId,
        decision: &mut Decision,
    ) -> bool {
        let named = ctx.cluster.active_request().and_then(|it| it.candidate.as_deref());
        if named == ctx.name_of(winner) || ctx.cluster.only_follows(ctx.dynamic) {
            return false;
        }
        let Some(best) = Best::new(ctx, gossip, seen, winner) else { return false };
        let others = ctx.cluster.members.iter().filter(|(id, _)| **id != winner);
        let others = others.filter(|(_, member)| ctx.cluster.withheld(&member.name).is_none());
        let others = others.filter(|(id, member)| best.could_be_chosen(**id, member));
        let awaited = others.flat_map(|(id, member)| {
            [best.awaits_for_shortfall(*id, member, decision), best.awaits(*id, member)]
        });
        let awaited = awaited.chain([best.awaits_position()]).flatten();
        let Some(awaited) = awaited.max_by_key(|it| (it.limit_ms, it.is_proven)) else {
            return false;
        };
        let name = awaited.name;
        let period = self.period.filter(|(_, last)| ctx.now < last + INTERRUPTION_MS);
        let since = period.map_or(ctx.now, |(since, _)| since);
        self.period = Some((since, ctx.now));
        if ctx.now >= since + awaited.limit_ms {
            decision.reason.push_str(&format!("; {name} did not start in time"));
            return false;
        }
        let has = if awaited.is_proven { "has" } else { "may have" };
        let state = if awaited.is_absent { "stopped or unreachable" } else { "starting" };
        let cause = format!("{name}, which {has} more WAL and is {state}");
        let reason = format!(
            "waiting for {cause}, for at most {} s (primary_start_timeout); `surus ctl failover` \
             ends the wait and discards that WAL",
            ctx.dynamic.primary_start_timeout_ms.max(awaited.limit_ms) / 1000
        );
        decision.postpone(&cause, reason);
        true
    }
}

/// The best candidate, and what is needed to compare a starting member with it.
struct Best<'a> {
    ctx: &'a Context<'a>,
    gossip: &'a Gossip,
    seen: &'a LeaderSeen,
    timelines: Timelines,
    position: EffectivePosition,
    is_last_primary: bool,
    lease_end: Option<LeaseEnd>,
    shortfall: Option<Shortfall>,
}

impl<'a> Best<'a> {
    fn new(
        ctx: &'a Context<'a>,
        gossip: &'a Gossip,
        seen: &'a LeaderSeen,
        winner: RaftId,
    ) -> Option<Best<'a>> {
        let timelines = seen.last_leader(ctx.cluster).timelines(ctx.cluster);
        let sql = gossip.facts_of(winner)?.sql.as_ref()?;
        let position = timelines.shared_position(sql.timeline, sql.position())?;
        let is_last_primary = last_winner(ctx.cluster) == ctx.name_of(winner);
        let lease_end = seen.lease_end(ctx);
        let shortfall =
            lease_end.as_ref().and_then(|end| shortfall::of(ctx, (seen, end), position));
        Some(Best { ctx, gossip, seen, timelines, position, is_last_primary, lease_end, shortfall })
    }

    /// Awaits a last primary whose position is unknown, even if it cannot lead again. Without that
    /// position, the candidate may have any lag.
    fn awaits_position(&self) -> Option<Awaited<'a>> {
        let (ctx, Some(Shortfall::Unbounded(id))) = (self.ctx, self.shortfall) else { return None };
        let (name, facts) = (ctx.cluster.name_of(id)?, self.gossip.recent(ctx, id));
        let is_given_up =
            ctx.cluster.removing.contains_key(&id) || ctx.cluster.withheld(name).is_some();
        let search_ms = if self.gossip.is_reachable(ctx, id) { WAL_SEARCH_MS } else { 0 };
        (self.may_lack_commits() && !is_given_up).then(|| Awaited {
            name,
            is_proven: false,
            is_absent: facts.is_none_or(|facts| facts.state != PgState::Starting),
            limit_ms: ctx.dynamic.primary_start_timeout_ms.max(search_ms),
        })
    }

    /// Awaits a member that may make up the candidate's shortfall, until it can be ranked.
    fn awaits_for_shortfall(
        &self,
        id: RaftId,
        member: &'a Member,
        decision: &Decision,
    ) -> Option<Awaited<'a>> {
        let (ctx, name, shortfall) = (self.ctx, member.name.as_str(), self.shortfall?);
        let is_known = shortfall == Shortfall::Known;
        let may_have_it =
            is_known || shortfall == Shortfall::Unrecorded(id) && self.may_lack_commits();
        let is_absent = match may_lead(member, self.gossip.recent(ctx, id)) {
            Err(Ineligible::NotHeard | Ineligible::Leaving) if !member.tags.nofailover() => true,
            Ok(facts) if self.may_turn_out_ahead(facts, decision) => false,
            _ => return None,
        };
        let is_proven = is_known && last_winner(ctx.cluster) == Some(name);
        let limit_ms = ctx.dynamic.primary_start_timeout_ms;
        may_have_it.then_some(Awaited { name, is_proven, is_absent, limit_ms })
    }

    /// Returns true if a reachable member may be ahead of the candidate in a later decision.
    fn may_turn_out_ahead(&self, facts: &Facts, decision: &Decision) -> bool {
        let is_ahead = |on, at| self.timelines.shared_position(on, at) > Some(self.position);
        let is_ranked =
            decision.candidates().any(|it| it.member == facts.name && it.outcome != "refused");
        match (&facts.sql, &facts.data) {
            (_, DataDirectory::Present { system_identifier, .. })
                if self.is_foreign(system_identifier) =>
            {
                false
            }
            (Some(sql), _) => {
                sql.end_is_unknown || !is_ranked && is_ahead(sql.timeline, sql.position())
            }
            (None, DataDirectory::Unknown) => true,
            // The control file of a standby does not show the WAL that it has not replayed.
            (None, DataDirectory::Present { .. }) if self.shortfall == Some(Shortfall::Known) => {
                true
            }
            (None, DataDirectory::Present { timeline, lsn, clean, .. }) => {
                facts.state != PgState::StartFailed && (!clean || is_ahead(*timeline, *lsn))
            }
            (None, _) => false,
        }
    }

    fn is_foreign(&self, system_identifier: &str) -> bool {
        self.ctx.cluster.system_identifier().is_some_and(|ours| ours != system_identifier)
    }

    /// Awaits a reachable member that is starting PostgreSQL.
    fn awaits(&self, id: RaftId, member: &'a Member) -> Option<Awaited<'a>> {
        let ctx = self.ctx;
        if !self.gossip.is_reachable(ctx, id) {
            return None;
        }
        let (name, timeout_ms) = (member.name.as_str(), ctx.dynamic.primary_start_timeout_ms);
        let launch_ms = LAUNCH_MS.min(timeout_ms);
        let is_inspected = |facts: &Facts| facts.data != DataDirectory::Unknown;
        if !self.gossip.facts_of(id).is_some_and(is_inspected) {
            let may_have_more = self.is_cold_start() && self.may_lack_commits();
            return may_have_more.then_some(Awaited {
                name,
                is_proven: false,
                is_absent: false,
                limit_ms: launch_ms,
            });
        }
        let facts = may_lead(member, self.gossip.recent(ctx, id)).ok()?;
        let DataDirectory::Present { system_identifier, timeline, lsn, clean, .. } = &facts.data
        else {
            return None;
        };
        if self.is_foreign(system_identifier) {
            return None;
        }
        let limit_ms = match facts.state {
            PgState::Starting | PgState::Restarting => timeout_ms,
            PgState::Stopped | PgState::StartFailed if *clean || self.is_cold_start() => launch_ms,
            _ => return None,
        };
        let is_proven = self.timelines.shared_position(*timeline, *lsn)? > self.position;
        // After a crash, the control file gives only a lower bound for the end of the WAL.
        let is_exact = *clean || ctx.cluster.status == Status { optime: *lsn, timeline: *timeline };
        let may_be_ahead = last_winner(ctx.cluster) == Some(name) || self.is_cold_start();
        let may_have_more = !is_exact && may_be_ahead && self.may_lack_commits();
        (is_proven || may_have_more).then_some(Awaited {
            name,
            is_proven,
            is_absent: false,
            limit_ms,
        })
    }

    /// Returns false for a member that would be rejected once it runs, or whose startup timeout has
    /// already expired.
    fn could_be_chosen(&self, id: RaftId, member: &Member) -> bool {
        let (cluster, name) = (self.ctx.cluster, &member.name);
        let sync = cluster.sync.as_ref().filter(|_| is_synchronous(self.ctx));
        !member.witness
            && sync.is_none_or(|sync| sync.leader == *name || sync.sync_standby.contains(name))
            && !cluster.removing.contains_key(&id)
            && !cluster.is_outside_failsafe(id, None)
            && !self
                .lease_end
                .as_ref()
                .is_some_and(|it| it.holder == *name && it.failed_to_recover())
    }

    /// Returns true unless the best candidate is the last primary or an eligible synchronous
    /// standby, which have every acknowledged commit.
    fn may_lack_commits(&self) -> bool {
        !self.is_last_primary && !standbys_have_all_commits(self.ctx)
    }

    /// Returns true if all daemons restarted, so that no member knows the last primary's position.
    fn is_cold_start(&self) -> bool {
        self.seen.last_leader(self.ctx.cluster).epoch == 0
    }
}

#[cfg(test)]
mod record_tests;
#[cfg(test)]
mod shortfall_tests;
#[cfg(test)]
mod tests;
