//! Checks continuously that a standby's WAL can be the primary's, however the standby got it.
//!
//! A standby cannot be ahead of the writable primary, or have replayed a timeline past its fork.
//! Two members' reports are from different times, so a member compares the reports only with a poll
//! of the local server that began after their arrival. A primary's position never decreases, so no
//! delay of a report or a poll can make a healthy standby appear to be ahead.
//!
//! The check deletes nothing, because the primary may be the one with the wrong data.
use std::fmt;

use super::facts::contradiction::{Ahead, Contradictions, ObservedCopy};
use super::facts::sql::SqlFacts;
use super::facts::{FactAdditions, Facts};
use super::state::{ClusterState, CopyId};
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::position::replay_limit;
use crate::postgres::wal::timeline_history::Switch;

/// A member's server at one poll.
#[derive(Clone, Copy)]
pub struct Polled<'a> {
    pub name: &'a str,
    pub copy: CopyId,
    pub sql: &'a SqlFacts,
}

impl<'a> Polled<'a> {
    /// Returns `None` while the server does not respond or its data has no copy ID.
    pub fn of(facts: &'a Facts) -> Option<Polled<'a>> {
        let sql = facts.sql.as_ref().filter(|_| facts.copy != 0)?;
        Some(Polled { name: &facts.name, copy: facts.copy, sql })
    }
}

/// Returns the contradictions after the poll `own`. `known` are those before it, and `earlier` are
/// the other members' reports from before the poll began. `segment_bytes` is the WAL segment size.
pub fn review(
    known: &Contradictions,
    cluster: &ClusterState,
    own: Polled,
    earlier: &[&Facts],
    segment_bytes: u64,
) -> Contradictions {
    if own.copy == 0 {
        return known.clone();
    }
    let others = || earlier.iter().filter_map(|facts| Polled::of(facts));
    let polled = |name: &str| std::iter::once(own).chain(others()).find(|it| it.name == name);
    let reported = earlier.iter().flat_map(|facts| &FactAdditions::of(facts).contradictions.ahead);
    let kept = known.ahead.iter().chain(reported).filter(|it| still_applies(it, cluster, polled));
    let is_primary = !own.sql.in_recovery && cluster.leader() == Some(own.name);
    let epoch = cluster.lease.as_ref().map(|lease| lease.epoch).filter(|_| is_primary);
    let limit = replay_limit(own.sql.flush_lsn, segment_bytes);
    let found = others().filter_map(|standby| ahead_of(own, limit, standby, epoch?));
    let mut ahead: Vec<Ahead> = kept.cloned().chain(found).collect();
    ahead.sort_by(|a, b| a.standby.member.cmp(&b.standby.member));
    ahead.dedup_by(|a, b| a.standby.member == b.standby.member);
    let leader = earlier.iter().find(|facts| cluster.leader() == Some(facts.name.as_str()));
    Contradictions { past_fork: leader.and_then(|it| passed_fork(cluster, it, own.sql)), ahead }
}

/// Returns the point at which the replay of `standby` has left the history of a writable `leader`.
fn passed_fork(cluster: &ClusterState, leader: &Facts, standby: &SqlFacts) -> Option<Switch> {
    let primary = leader.sql.as_ref().filter(|primary| is_standby_of(primary, standby))?;
    let timelines = (standby.timeline < primary.timeline)
        .then(|| leader.as_leader(0).timelines(cluster))
        .filter(|timelines| timelines.newest() == Some(primary.timeline))?;
    let (timeline, at) = timelines.shared_position(standby.timeline, standby.replay_lsn)?;
    (at < standby.replay_lsn).then_some(Switch { timeline, at })
}

fn is_standby_of(primary: &SqlFacts, standby: &SqlFacts) -> bool {
    let is_same_cluster = primary.system_identifier == standby.system_identifier;
    !primary.in_recovery && standby.in_recovery && is_same_cluster
}

fn ahead_of(primary: Polled, limit: Lsn, standby: Polled, epoch: u64) -> Option<Ahead> {
    let sql = standby.sql;
    // Otherwise the LSNs may belong to an older timeline than the reported one.
    let has_entered = sql.left.is_none_or(|switch| sql.replay_lsn > switch.at);
    let end = if sql.streams_on(sql.timeline) { sql.position() } else { sql.replay_lsn };
    let is_ahead = (sql.timeline, end) > (primary.sql.timeline, limit);
    let observed = |it: Polled, end| ObservedCopy {
        member: it.name.to_owned(),
        copy: it.copy,
        timeline: it.sql.timeline,
        end,
    };
    (is_ahead && has_entered && is_standby_of(primary.sql, sql)).then(|| Ahead {
        standby: observed(standby, end),
        primary: observed(primary, primary.sql.flush_lsn),
        epoch,
    })
}

/// Returns false once a poll disproves the entry. Each WAL record links to its predecessor, so a
/// standby that replays beyond the observed end has found a source with the same history.
fn still_applies<'a>(
    ahead: &Ahead,
    cluster: &ClusterState,
    polled: impl Fn(&str) -> Option<Polled<'a>>,
) -> bool {
    let exists = |observed: &ObservedCopy| {
        cluster.member_named(&observed.member).is_some()
            && polled(&observed.member).is_none_or(|it| it.copy == observed.copy)
    };
    exists(&ahead.standby)
        && match polled(&ahead.standby.member) {
            // The next primary may have that timeline. If not, the timeline histories show it.
            _ if ahead.standby.timeline != ahead.primary.timeline => {
                cluster.lease.as_ref().is_some_and(|lease| lease.epoch == ahead.epoch)
            }
            Some(standby) if !standby.sql.in_recovery => exists(&ahead.primary),
            standby => standby.is_none_or(|it| it.sql.replay_lsn <= ahead.standby.end),
        }
}

/// The reason why a running standby does not have the primary's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Contradiction<'a> {
    PastFork(Switch),
    /// The member is the standby of this entry.
    Ahead(&'a Ahead),
    /// The member was the primary of this entry, and the standby has replaced it.
    Replaced(&'a Ahead),
}

impl<'a> Contradiction<'a> {
    /// Returns the contradiction that a running standby reports about itself.
    pub fn of(facts: &'a Facts, cluster: &ClusterState) -> Option<Contradiction<'a>> {
        let known = &FactAdditions::of(facts).contradictions;
        Contradiction::among(known, Polled::of(facts)?, cluster.leader())
    }

    /// Returns the entry of `known` that applies to `member`, if `member` is a standby.
    pub fn among(
        known: &'a Contradictions,
        member: Polled,
        leader: Option<&str>,
    ) -> Option<Contradiction<'a>> {
        let is_member = |it: &ObservedCopy| it.member == member.name && it.copy == member.copy;
        let ahead = known.ahead.iter().find_map(|it| match leader == Some(&it.standby.member) {
            true => is_member(&it.primary).then_some(Contradiction::Replaced(it)),
            false => is_member(&it.standby).then_some(Contradiction::Ahead(it)),
        });
        known.past_fork.map(Contradiction::PastFork).or(ahead).filter(|_| member.sql.in_recovery)
    }
}

/// Returns true if one of `reports` shows that the data of `member` is not that of `leader`.
pub(crate) fn is_contradicted(member: &Facts, leader: &str, reports: &[&Facts]) -> bool {
    let mut about = reports.iter().filter(|it| it.name == member.name || it.name == leader);
    Polled::of(member).is_some_and(|member| {
        about.any(|report| {
            let known = &FactAdditions::of(report).contradictions;
            Contradiction::among(known, member, Some(leader)).is_some()
        })
    })
}

/// Adds `known` to a finished report, with a notice for the member list.
pub fn add_to_report(known: &Contradictions, cluster: &ClusterState, facts: &mut Facts) {
    if !known.is_empty() {
        FactAdditions::of_mut(facts).contradictions = known.clone();
        let notice = Contradiction::of(facts, cluster).map(|it| it.to_string());
        facts.remarks.extend(notice);
    }
}

impl fmt::Display for Contradiction<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the member's data differs from the primary's: ")?;
        match self {
            Contradiction::PastFork(Switch { timeline, at }) => write!(
                f,
                "it has replayed WAL after {at} on timeline {timeline} that is not in the \
                 primary's history"
            ),
            Contradiction::Ahead(ahead) | Contradiction::Replaced(ahead) => {
                let Ahead { standby, primary, .. } = ahead;
                write!(
                    f,
                    "{} had WAL up to {} on timeline {} while {} accepted writes at {} on timeline {}",
                    standby.member,
                    standby.end,
                    standby.timeline,
                    primary.member,
                    primary.end,
                    primary.timeline
                )
            }
        }
    }
}

#[cfg(test)]
mod tests;
