//! Checks continuously that a standby's WAL can be the primary's, however the standby got it.
//!
//! A standby cannot be ahead of the writable primary, or have replayed a timeline past its fork.
//! Two members' reports are from different times, so a member compares the reports only with a poll
//! of the local server that began after their arrival. A primary's position never decreases, so no
//! delay of a report or a poll can make a healthy standby appear to be ahead.
//!
//! The check deletes nothing, because the primary may be the one with the wrong data.
use std::cmp::Reverse;
use std::fmt;

use super::divergence::HistoryComparison;
use super::facts::Facts;
use super::facts::contradiction::{Ahead, Contradictions, ObservedCopy, Stage, Stuck};
use super::facts::sql::SqlFacts;
use super::state::{ClusterState, CopyId, FailoverRequest};
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::position::replay_limit;
use crate::postgres::wal::timeline_history::{Switch, passed_fork};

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
    if own.copy == 0 || cluster.member_named(own.name).is_none() {
        return known.clone();
    }
    let others = || earlier.iter().filter_map(|facts| Polled::of(facts));
    let polled = |name: &str| std::iter::once(own).chain(others()).find(|it| it.name == name);
    let reported = earlier.iter().flat_map(|facts| &facts.contradictions.ahead);
    let kept = known.ahead.iter().chain(reported).filter(|it| still_applies(it, cluster, polled));
    let is_primary = !own.sql.in_recovery && cluster.leader() == Some(own.name);
    let epoch = cluster.lease.as_ref().map(|lease| lease.epoch).filter(|_| is_primary);
    let limit = replay_limit(own.sql.flush_lsn, segment_bytes);
    let found = earlier.iter().filter_map(|standby| ahead_of(own, limit, standby, epoch?));
    let mut ahead: Vec<Ahead> = kept.cloned().chain(found).collect();
    let leader = cluster.leader().and_then(polled).filter(|it| !it.sql.in_recovery);
    for entry in &mut ahead {
        entry.stage = entry.stage.max(leader.and_then(|leader| stage_under(leader.name, entry)));
    }
    ahead.sort_by_key(|it| (it.standby.member.clone(), Reverse(it.stage)));
    ahead.dedup_by_key(|it| (it.standby.member.clone(), it.stage == Some(Stage::Replaced)));
    let past_fork = match leader.filter(|it| is_standby_of(it.sql, own.sql)) {
        Some(leader) if !known.is_timeline_unknown => {
            fork_from_leader(cluster, leader.sql, own.sql)
        }
        _ if !own.sql.in_recovery || cluster.standby.is_some() => None,
        // A cutover has made this member's history the cluster's.
        _ if cluster.awaits_first_promotion(own.name, own.sql.timeline) => None,
        // The finding must outlast the primary, because the next election reads it.
        _ => known
            .past_fork
            .filter(|it| it.timeline == own.sql.timeline && it.at < own.sql.replay_lsn),
    };
    let stuck = known.stuck.filter(|it| own.sql.in_recovery && it.at == own.sql.replay_lsn);
    Contradictions { past_fork, ahead, stuck, is_timeline_unknown: known.is_timeline_unknown }
}

/// Returns the stage that `entry` has reached at least once the member `leader` accepts writes.
fn stage_under(leader: &str, entry: &Ahead) -> Option<Stage> {
    let stage = if leader == entry.standby.member { Stage::Replaced } else { Stage::Written };
    (leader != entry.primary.member).then_some(stage)
}

/// Returns the point at which the replay of `standby` has left the history of `leader`.
pub fn fork_from_leader(
    cluster: &ClusterState,
    leader: &SqlFacts,
    standby: &SqlFacts,
) -> Option<Switch> {
    if standby.timeline >= leader.timeline {
        return None;
    }
    // The newest switch may be unrecorded, and a standby cluster records none of its remote.
    let left = leader.left.or(cluster.timelines.began(leader.timeline))?;
    let [ours, mut theirs] =
        [standby.timeline, left.timeline].map(|it| cluster.timelines.history_of(it));
    theirs.push(left);
    passed_fork((standby.timeline, &ours), standby.replay_lsn, (leader.timeline, &theirs))
}

fn is_standby_of(primary: &SqlFacts, standby: &SqlFacts) -> bool {
    let is_same_cluster = primary.system_identifier == standby.system_identifier;
    !primary.in_recovery && standby.in_recovery && is_same_cluster
}

fn ahead_of(primary: Polled, limit: Lsn, report: &Facts, epoch: u64) -> Option<Ahead> {
    let standby = Polled::of(report)?;
    let sql = standby.sql;
    let differs =
        stuck(report).is_some_and(|it| it.differs) && sql.timeline == primary.sql.timeline;
    // Otherwise the LSNs may belong to an older timeline than the reported one.
    let has_entered = sql.left.is_none_or(|switch| sql.replay_lsn > switch.at);
    let end =
        if sql.streams_on(sql.timeline) && !differs { sql.position() } else { sql.replay_lsn };
    let is_ahead = differs || (sql.timeline, end) > (primary.sql.timeline, limit);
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
        stage: differs.then_some(Stage::Written),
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
                cluster.lease.as_ref().is_none_or(|lease| lease.epoch == ahead.epoch)
            }
            // The operator may also return to the former primary's data.
            _ if ahead.stage == Some(Stage::Replaced) => {
                exists(&ahead.primary) && cluster.leader() != Some(&ahead.primary.member)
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
    /// The source's WAL does not continue the record that the member replayed up to this LSN.
    OtherWal(Lsn),
}

impl<'a> Contradiction<'a> {
    /// Returns the contradiction that a running standby reports about itself.
    pub fn of(facts: &'a Facts, cluster: &ClusterState) -> Option<Contradiction<'a>> {
        verdict(facts, cluster.leader(), &[]).evidence()
    }

    /// Returns the entry of `known` that applies to `member`, if `member` is a standby.
    pub fn among(
        known: &'a Contradictions,
        member: Polled,
        leader: Option<&str>,
    ) -> Option<Contradiction<'a>> {
        let is_member = |it: &ObservedCopy| it.member == member.name && it.copy == member.copy;
        let ahead = known.ahead.iter().find_map(|it| {
            match it.stage == Some(Stage::Replaced) || leader == Some(&it.standby.member) {
                true => is_member(&it.primary).then_some(Contradiction::Replaced(it)),
                false => is_member(&it.standby).then_some(Contradiction::Ahead(it)),
            }
        });
        let other = known.stuck.filter(|it| it.differs).map(|it| Contradiction::OtherWal(it.at));
        known
            .past_fork
            .map(Contradiction::PastFork)
            .or(ahead)
            .or(other)
            .filter(|_| member.sql.in_recovery)
    }
}

/// Returns the verdict on the history of `member`. The member repeats the findings of `leader` after
/// its next poll. Until then, they count only if the leader's report is among `reports`.
pub(crate) fn verdict<'a>(
    member: &'a Facts,
    leader: Option<&str>,
    reports: &[&'a Facts],
) -> HistoryComparison<Contradiction<'a>> {
    let Some(sql) = &member.sql else { return HistoryComparison::Unknown };
    let polled = Polled { name: &member.name, copy: member.copy, sql };
    let known = |report: &'a Facts| &report.contradictions;
    let of_leader = reports.iter().copied().filter(|it| leader == Some(&it.name));
    let mut reports = std::iter::once(member).chain(of_leader);
    match reports.find_map(|report| Contradiction::among(known(report), polled, leader)) {
        Some(found) => HistoryComparison::Diverged(found),
        None if stuck(member).is_some() || known(member).is_timeline_unknown => {
            HistoryComparison::Unknown
        }
        None => HistoryComparison::Same,
    }
}

/// Returns where the replay of a running standby rejects its WAL, if it does.
pub(crate) fn stuck(member: &Facts) -> Option<Stuck> {
    member.contradictions.stuck.filter(|_| member.sql.is_some())
}

/// Returns true if the member has diverged or cannot replay its WAL.
pub(crate) fn is_unfit(member: &Facts, cluster: &ClusterState) -> bool {
    Contradiction::of(member, cluster).is_some() || stuck(member).is_some()
}

/// Returns true if the member's WAL position does not show which of the leader's commits it has.
pub(crate) fn has_misleading_position(member: &Facts, cluster: &ClusterState) -> bool {
    match Contradiction::of(member, cluster) {
        Some(Contradiction::Ahead(it)) => it.stage != Some(Stage::Idle),
        Some(Contradiction::PastFork(_)) | None => stuck(member).is_some(),
        Some(_) => true,
    }
}

/// Returns true if the member may be promoted only by a failover request that names it.
pub(crate) fn must_be_named(member: &Facts, cluster: &ClusterState) -> bool {
    has_misleading_position(member, cluster)
        || matches!(Contradiction::of(member, cluster), Some(Contradiction::PastFork(_)))
}

/// Returns true if the member has intact WAL that the primary lacks. It can never catch up.
pub(crate) fn is_ahead(member: &Facts, cluster: &ClusterState) -> bool {
    matches!(Contradiction::of(member, cluster), Some(Contradiction::Ahead(_)))
        && stuck(member).is_none()
}

/// Returns true if `request` chooses the history of `member` over the primary's. The member then
/// needs none of the primary's WAL.
pub(crate) fn is_chosen_history(
    request: Option<&FailoverRequest>,
    member: &Facts,
    cluster: &ClusterState,
) -> bool {
    request.is_some_and(|it| it.leader.is_none() && it.candidate.as_ref() == Some(&member.name))
        && is_ahead(member, cluster)
}

/// Returns the WAL of a standby that must neither stream nor read the archive. Both replace a segment
/// from its start. The standby could then neither restart nor be promoted, although it may have the
/// only copy of acknowledged commits (P4). A standby cluster repairs its members from the other site.
pub fn wal_to_protect<'a>(
    known: &'a Contradictions,
    cluster: &ClusterState,
    (name, copy): (&str, CopyId),
) -> Option<&'a ObservedCopy> {
    let entry = known
        .unshared_wal(name)
        .filter(|it| it.standby.copy == copy && cluster.standby.is_none())?;
    // A disconnected standby would leave the synchronous set, and could no longer be elected.
    let may_be_elected = entry.stage <= Some(Stage::Idle)
        && cluster.sync.iter().flat_map(|sync| &sync.sync_standby).any(|it| it == name);
    let has_peer_as_leader = known.ahead.iter().any(|it| {
        let peer = it.standby.member.as_str();
        it.primary.copy == entry.primary.copy && peer != name && cluster.leader() == Some(peer)
    });
    let is_overwritten = known.stuck.is_some_and(|it| it.differs);
    (!may_be_elected && !has_peer_as_leader && !is_overwritten).then_some(&entry.standby)
}

/// Adds `known` to a report, with a notice for the member list.
pub fn add_to_report(known: &Contradictions, cluster: &ClusterState, facts: &mut Facts) {
    if !known.is_empty() {
        facts.contradictions = known.clone();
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
            Contradiction::OtherWal(at) => {
                write!(f, "the primary's WAL does not continue what it has replayed up to {at}")
            }
            Contradiction::Ahead(ahead) | Contradiction::Replaced(ahead) => {
                let Ahead { standby, primary, .. } = ahead;
                if (standby.timeline, standby.end) <= (primary.timeline, primary.end) {
                    let ObservedCopy { member, end, .. } = standby;
                    return write!(
                        f,
                        "{member} and {} have different WAL before {end}",
                        primary.member
                    );
                }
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
