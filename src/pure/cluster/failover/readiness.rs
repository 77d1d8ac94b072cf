//! Decides whether a standby can take over quickly, so that the primary may stop for a switchover.
//!
//! PostgreSQL replays all WAL that it has received before it completes a promotion. Clients cannot
//! write during that time, so the primary keeps running until little remains to be replayed.
use std::fmt;

use super::eligibility::may_lead;
use crate::cluster::consistency::{is_chosen_history, stuck};
use crate::cluster::facts::Facts;
use crate::cluster::facts::slot_gap::SlotClient;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::ClusterState;
use crate::cluster::{Millis, RaftId};
use crate::postgres::wal::lsn::Lsn;
use crate::problem::{Problem, problem};

/// Longest time that a switchover waits for its candidate while the primary accepts writes.
pub(crate) const WAIT_MS: Millis = 10_000;
/// Replay backlog that a promotion may be left with, regardless of the replay lag.
const BACKLOG_BYTES_MAX: u64 = 16 << 20;
/// Replay lag that a promotion may be left with, regardless of the backlog. Every member reports
/// at least once within this time.
const LAG_MS_MAX: Millis = 2_000;

/// A timeline, and the position up to which (exclusive) a standby must have received its WAL.
type End = (u32, Lsn);

/// The reason why a standby cannot take over quickly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Paused,
    StreamingDisabled,
    Delayed { delay_ms: Millis, backlog_bytes: u64 },
    NoStandby,
    CannotReplay,
    NotStreaming,
    NotReceiving,
    Conflict,
    Backlog { bytes: u64 },
}

impl Obstacle {
    /// Returns true if waiting for [`WAIT_MS`] cannot remove the obstacle.
    pub(crate) fn is_permanent(self) -> bool {
        match self {
            Obstacle::Paused | Obstacle::StreamingDisabled => true,
            Obstacle::Delayed { delay_ms, .. } => delay_ms >= WAIT_MS,
            _ => false,
        }
    }

    /// Returns a message that names the member and the obstacle.
    pub(crate) fn describe(self, name: &str) -> String {
        format!("{name} cannot take over quickly: {self}")
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Paused => {
                f.write_str("WAL replay is paused; run pg_wal_replay_resume() there")
            }
            Obstacle::StreamingDisabled => f.write_str("it is tagged nostream; remove the tag"),
            Obstacle::Delayed { delay_ms, backlog_bytes } => write!(
                f,
                "recovery_min_apply_delay ({delay_ms} ms) holds back {} MB of WAL; remove the delay",
                backlog_bytes >> 20
            ),
            Obstacle::NoStandby => f.write_str("it does not report a running standby"),
            Obstacle::CannotReplay => f.write_str(
                "it cannot replay the primary's WAL; see \
                 docs/troubleshooting.md#a-replica-has-other-data",
            ),
            Obstacle::NotStreaming => f.write_str("it is not streaming WAL; see its log"),
            Obstacle::NotReceiving => f.write_str("it has not received the primary's latest WAL"),
            Obstacle::Conflict => f.write_str(
                "WAL replay is blocked by a recovery conflict; terminate the conflicting \
                 sessions there",
            ),
            Obstacle::Backlog { bytes } => write!(
                f,
                "{} kB of WAL remain to be replayed; retry when it has caught up",
                bytes.div_ceil(1024)
            ),
        }
    }
}

/// Returns the obstacle of `standby` according to the latest reports, measured against the last
/// checkpoint of `primary`. Returns `None` if there is none, or if `primary` accepts no writes.
pub(crate) fn reported_obstacle(primary: &Facts, standby: &Facts) -> Option<Obstacle> {
    let sql = primary.sql.as_ref().filter(|_| primary.is_writable())?;
    let checkpoint = (sql.timeline, Lsn(sql.redo_lsn.0 + 1));
    obstacle(Some(primary), standby, Some(checkpoint), None)
}

/// `recent` is a position that the primary had at most `LAG_MS_MAX` ago.
fn obstacle(
    primary: Option<&Facts>,
    standby: &Facts,
    checkpoint: Option<End>,
    recent: Option<Lsn>,
) -> Option<Obstacle> {
    let Some(sql) = standby.sql.as_ref().filter(|sql| sql.in_recovery) else {
        return Some(Obstacle::NoStandby);
    };
    let bytes = flushed(primary).unwrap_or_default().max(sql.position()).since(sql.replay_lsn);
    let (is_small, is_delayed) = (bytes <= BACKLOG_BYTES_MAX, sql.apply_delay_ms > 0);
    let keeps_up = recent.is_some_and(|recent| sql.replay_lsn >= recent);
    // A small backlog is not enough if replay is stalled, except that a promotion ends a delay.
    let progresses = is_delayed || checkpoint.is_none_or(|(_, end)| sql.replay_lsn >= end);
    // Only a stream carries the shutdown checkpoint to the standby.
    let must_stream = primary.is_some_and(Facts::is_writable);
    Some(match () {
        () if sql.replay_paused => Obstacle::Paused,
        () if must_stream && standby.tags.nostream() => Obstacle::StreamingDisabled,
        () if is_delayed && !is_small && !keeps_up => {
            Obstacle::Delayed { delay_ms: sql.apply_delay_ms, backlog_bytes: bytes }
        }
        () if sql.replay_conflict => Obstacle::Conflict,
        () if must_stream && stuck(standby).is_some() => Obstacle::CannotReplay,
        () if must_stream && !sql.streams_on(sql.timeline) => Obstacle::NotStreaming,
        () if checkpoint.is_some_and(|(on, end)| !sql.has_received(on, end)) => {
            Obstacle::NotReceiving
        }
        () if keeps_up || is_small && progresses => return None,
        () => Obstacle::Backlog { bytes },
    })
}

fn flushed(primary: Option<&Facts>) -> Option<Lsn> {
    primary?.sql.as_ref().map(SqlFacts::position)
}

/// The result of one check of the candidates.
#[derive(Debug, PartialEq)]
pub enum Readiness {
    /// The member of this name can take over.
    Ready(String),
    /// No member can take over yet, for this reason.
    Waiting(String),
    /// Waiting longer cannot help.
    Refused(Problem),
}

/// The state of one wait for a candidate. The wait proceeds in rounds of `LAG_MS_MAX`: a standby
/// keeps up if, within a round, it replays the WAL that existed when the round began.
#[derive(Clone, Copy, Debug, Default)]
pub struct CandidateWait {
    rounds: u32,
    round_began: Millis,
    target: Option<Lsn>,
}

impl CandidateWait {
    /// Returns true until the first round is over. Until then a report may predate the switchover.
    pub fn is_first_round(&self) -> bool {
        self.rounds <= 1
    }

    /// Checks the candidate `preferred` against the latest member reports.
    ///
    /// `checkpoint` is `None` if the primary could not write one. If the operator named no
    /// candidate, another member may replace `preferred` after the first round.
    pub fn check<'a>(
        &mut self,
        now: Millis,
        cluster: &'a ClusterState,
        facts_of: impl Fn(&RaftId) -> Option<&'a Facts>,
        preferred: Option<&str>,
        checkpoint: Option<End>,
    ) -> Readiness {
        let primary = cluster.lease.as_ref().and_then(|lease| facts_of(&lease.holder));
        if self.rounds == 0 || now >= self.round_began + LAG_MS_MAX {
            let target = flushed(primary).max(checkpoint.map(|(_, end)| end));
            *self = CandidateWait { rounds: self.rounds + 1, round_began: now, target };
        }
        let mut reasons = Vec::new();
        let mut can_improve = self.is_first_round();
        for (id, name) in self.candidates(cluster, &facts_of, preferred) {
            let facts = match may_lead(&cluster.members[&id], facts_of(&id)) {
                Ok(facts) => facts,
                Err(why) => {
                    reasons.push(format!("{name} {why}"));
                    can_improve = true;
                    continue;
                }
            };
            let found = match is_chosen_history(cluster.failover.as_ref(), facts, cluster) {
                true => obstacle(None, facts, None, None),
                false => obstacle(primary, facts, checkpoint, self.target),
            };
            let Some(found) = found else {
                return Readiness::Ready(name.to_owned());
            };
            reasons.push(found.describe(name));
            can_improve |= !found.is_permanent();
        }
        let reason = reasons.join(". ");
        match can_improve || reasons.is_empty() {
            true => Readiness::Waiting(reason),
            false => Readiness::Refused(problem!("{reason}")),
        }
    }

    /// Returns the members that may take over, in the order of preference.
    fn candidates<'a>(
        &self,
        cluster: &'a ClusterState,
        facts_of: &impl Fn(&RaftId) -> Option<&'a Facts>,
        preferred: Option<&str>,
    ) -> Vec<(RaftId, &'a str)> {
        let members = || cluster.members.iter().map(|(id, member)| (*id, member.name.as_str()));
        let mut found: Vec<_> = members().filter(|(_, name)| Some(*name) == preferred).collect();
        let is_unnamed = cluster.failover.as_ref().is_some_and(|it| it.candidate.is_none());
        if preferred.is_some() && (!is_unnamed || self.is_first_round()) {
            return found;
        }
        // A replacement must be acceptable to the arbiter, and must keep as many logical slots.
        let slots =
            found.iter().filter_map(|(id, _)| facts_of(id)).map(|it| it.logical_slots_ready);
        let slots = slots.max().unwrap_or(0);
        let sync = cluster.sync.as_ref().filter(|sync| !sync.sync_standby.is_empty());
        // The leader has waited only for the clients that could not continue from `preferred`.
        let serves_clients =
            |facts: &Facts| facts.slot_gaps.iter().all(|gap| gap.client == SlotClient::Absent);
        let is_replacement = |(id, name): &(RaftId, &str)| {
            let facts = may_lead(&cluster.members[id], facts_of(id));
            ![preferred, cluster.leader()].contains(&Some(*name))
                && !cluster.removing.contains_key(id)
                && cluster.is_in_requested_site(&cluster.members[id])
                && sync.is_none_or(|sync| sync.sync_standby.iter().any(|it| it == name))
                && facts.as_ref().is_ok_and(|it| !cluster.sorts_differently(it))
                && facts.is_ok_and(|it| it.logical_slots_ready >= slots && serves_clients(it))
        };
        let mut others: Vec<_> = members().filter(is_replacement).collect();
        let site = cluster.current_site();
        others.sort_by_key(|(id, _)| {
            let is_elsewhere = site.is_some() && cluster.site_of(*id) != site;
            (is_elsewhere, std::cmp::Reverse(facts_of(id).map(Facts::failover_priority)))
        });
        found.extend(others);
        found
    }
}

#[cfg(test)]
mod tests;
