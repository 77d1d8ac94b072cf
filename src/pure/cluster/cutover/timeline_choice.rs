//! Chooses the timeline that a restore follows.
//!
//! A failover continues the cluster's history, but the switch of a restore abandons it. The archive
//! then has several histories, which reuse each other's LSNs and transaction IDs. A history is
//! named by its last timeline, because only that timeline leads to all of its WAL.
use jiff::Timestamp;

use super::{Job, PastSwitch, Restore, Target, TargetKind};
use crate::cluster::diverged_wal::for_restore;
use crate::cluster::facts::Facts;
use crate::cluster::state::{ClusterState, HistoryRow};
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;
use crate::stored::event::EventKind;

/// The most abandoned histories that a message lists.
const LISTED_MAX: usize = 5;

/// A history that the cluster has abandoned.
#[derive(Clone, Copy, PartialEq)]
struct Abandoned {
    timeline: u32,
    /// The time of the switch in seconds since the Unix epoch, if it is recorded.
    at: Option<u64>,
}

impl Abandoned {
    fn by(switch: &PastSwitch) -> Abandoned {
        Abandoned { timeline: switch.left, at: Some(switch.at) }
    }

    /// Returns the end of the history in UTC, if it is recorded.
    fn until(&self) -> Option<String> {
        let time = Timestamp::from_second(self.at?.try_into().ok()?).ok()?;
        Some(time.strftime("%F %T+00").to_string())
    }

    fn option(&self) -> String {
        let until = self.until().map(|time| format!(" (in use until {time})"));
        format!("--timeline {}{}", self.timeline, until.unwrap_or_default())
    }
}

/// Returns the timeline that leads to `target`. `current` is the timeline of the cluster.
///
/// # Errors
/// Returns the choices if more than one history may contain the target.
pub(crate) fn choose(cluster: &ClusterState, current: u32, target: &Target) -> Result<u32, String> {
    let mut others = abandoned(cluster);
    let doubt = match target.kind {
        TargetKind::Time => {
            let time = target.value.parse().map_err(|_| "the target is not a valid time")?;
            return in_use_at(cluster, current, time);
        }
        TargetKind::Lsn => {
            let lsn = target.value.parse().unwrap_or(Lsn(u64::MAX));
            others.retain(|other| fork(cluster, current, other.timeline) <= lsn);
            format!("LSN {lsn} may exist in more than one history of the cluster")
        }
        TargetKind::Xid => {
            format!(
                "transaction {} may exist in more than one history of the cluster",
                target.value
            )
        }
        // Recovery fails if the history lacks the restore point, so it cannot return other data.
        TargetKind::Name => return Ok(current),
    };
    if others.is_empty() { Ok(current) } else { Err(choices(&doubt, Some(current), &others)) }
}

fn in_use_at(cluster: &ClusterState, current: u32, time: Timestamp) -> Result<u32, String> {
    if let Some(others) = before_unlisted_switch(cluster, time) {
        let doubt = "the target precedes a cutover whose timelines Surus 0.5.0 did not record";
        return Err(choices(doubt, Some(current), &others));
    }
    if unlisted_switch(cluster).is_some() {
        return Ok(current);
    }
    let (switches, second) = (cluster.cutover_history(), second_of(time));
    // The time of a switch is known only to the second, so the target may be on either side.
    let earliest = switches.iter().take_while(|it| it.at < second).count();
    let latest = switches.iter().take_while(|it| it.at <= second).count();
    let ends: Vec<_> = (earliest..=latest).map(|period| end_of(switches, period)).collect();
    match ends[..] {
        [None] => Ok(current),
        [Some(end)] if is_of_cluster(cluster, end) => Ok(end.left),
        [Some(_)] => {
            Err("the cluster ran another major version of PostgreSQL at the target time; \
                          restore that backup into a new cluster"
                .into())
        }
        _ => {
            let others: Vec<_> = ends.iter().flatten().map(|end| Abandoned::by(end)).collect();
            let doubt = "the target is in the same second as a switch";
            Err(choices(doubt, ends.contains(&None).then_some(current), &others))
        }
    }
}

/// Returns the switch that abandoned the data which served after `period` switches, or `None` if
/// the cluster still uses that data. An undo returns to the data that the previous switch left.
fn end_of(switches: &[PastSwitch], mut period: usize) -> Option<&PastSwitch> {
    while switches.get(period + 1).is_some_and(|next| next.switches > 1) {
        period += 2;
    }
    switches.get(period)
}

/// Returns false for the data of another major version, which a restore cannot use.
fn is_of_cluster(cluster: &ClusterState, end: &PastSwitch) -> bool {
    cluster.system_identifier() == Some(end.left_system_identifier.as_str())
}

/// Returns the lowest timeline after the last switch, if the list of switches lacks that switch.
fn unlisted_switch(cluster: &ClusterState) -> Option<u32> {
    let first = cluster.origin()?.timeline;
    cluster.cutover_history().last().is_none_or(|last| last.first != first).then_some(first)
}

/// Returns the histories that may contain `time`, if a switch that the list lacks may follow it.
fn before_unlisted_switch(cluster: &ClusterState, time: Timestamp) -> Option<Vec<Abandoned>> {
    if let Some(first) = unlisted_switch(cluster) {
        let parent = cluster.timelines.first_between(first, u32::MAX).map(|it| it.timeline);
        let is_since_switch = |row: &&HistoryRow| parent.is_some_and(|it| row.timeline >= it);
        let mut promotions = cluster.history.iter().filter(is_since_switch).filter_map(time_of);
        return (!promotions.any(|at| at <= time)).then(|| timelines_below(cluster, first));
    }
    // Only the events show a switch from before the listed ones.
    let listed = cluster.cutover_history();
    let mut switches = cluster.events.iter().rev().filter(|it| it.kind() == EventKind::Switch);
    let event = switches.nth(listed.len())?;
    let (at, next) = (event.at.parse::<Timestamp>().ok()?, listed.first()?);
    (time <= at).then(|| timelines_below(cluster, next.left + 1))
}

/// Returns the known timelines below `end`, newest first. An unlisted switch may have ended any.
fn timelines_below(cluster: &ClusterState, end: u32) -> Vec<Abandoned> {
    let known = (1..end).rev().filter(|it| *it == 1 || cluster.timelines.began(*it).is_some());
    known.map(|timeline| Abandoned { timeline, at: None }).collect()
}

/// Returns the abandoned histories, newest first.
fn abandoned(cluster: &ClusterState) -> Vec<Abandoned> {
    if let Some(first) = unlisted_switch(cluster) {
        return timelines_below(cluster, first);
    }
    let switches = cluster.cutover_history();
    let is_undone = |index: usize| switches.get(index + 1).is_some_and(|next| next.switches > 1);
    let ends = switches.iter().enumerate().rev().filter(|(index, _)| !is_undone(*index));
    ends.filter(|(_, end)| is_of_cluster(cluster, end)).map(|(_, end)| Abandoned::by(end)).collect()
}

/// Returns the end of each timeline in the history of `timeline`, oldest first.
fn lineage(cluster: &ClusterState, timeline: u32) -> Vec<Switch> {
    let parent = |child: &Switch| {
        cluster.timelines.began(child.timeline).filter(|it| it.timeline < child.timeline)
    };
    let last = Switch { timeline, at: Lsn(u64::MAX) };
    let mut ends: Vec<Switch> = std::iter::successors(Some(last), parent).collect();
    ends.reverse();
    ends
}

/// Returns the LSN from which the histories of two timelines differ.
fn fork(cluster: &ClusterState, one: u32, other: u32) -> Lsn {
    let pairs = lineage(cluster, one).into_iter().zip(lineage(cluster, other));
    let shared = pairs.take_while(|(one, other)| one.timeline == other.timeline);
    shared.last().map_or(Lsn(0), |(one, other)| one.at.min(other.at))
}

fn second_of(time: Timestamp) -> u64 {
    time.as_second().try_into().unwrap_or(0)
}

fn time_of(row: &HistoryRow) -> Option<Timestamp> {
    row.timestamp.parse().ok()
}

fn options(histories: &[Abandoned]) -> Vec<String> {
    histories.iter().take(LISTED_MAX).map(Abandoned::option).collect()
}

fn choices(doubt: &str, current: Option<u32>, others: &[Abandoned]) -> String {
    let current = current.map(|timeline| format!("--timeline {timeline} (in use now)"));
    let all: Vec<String> = current.into_iter().chain(options(others)).collect();
    format!("{doubt}; add {}", all.join(" or "))
}

/// Returns the last lost commit as the target, if `restore` asks for a later time on a timeline that
/// a failover has ended. Recovery would fail, because it stops only before a later commit.
pub(crate) fn end_of_saved(
    cluster: &ClusterState,
    restore: &Restore,
    reports: &[&Facts],
) -> Option<Target> {
    let target = Some(&restore.target).filter(|it| it.kind == TargetKind::Time)?;
    let (_, save) = for_restore(cluster, restore.timeline, reports.iter().copied())?;
    let commits = save.commits.filter(|_| save.was_primary)?;
    let (time, [_, last]) = (target.value.parse::<Timestamp>().ok()?, commits.period?);
    let includes_all = last < time || last == time && !restore.exclusive;
    includes_all.then(|| Target { kind: TargetKind::Lsn, value: commits.last.to_string() })
}

/// Returns the warnings about the history that `restore` follows, for its plan. `reports` are those
/// of the reachable members.
pub(crate) fn warnings(
    cluster: &ClusterState,
    restore: &Restore,
    reports: &[&Facts],
) -> Vec<String> {
    let timeline = restore.timeline;
    let own =
        abandoned(cluster).iter().find(|it| it.timeline == timeline).and_then(Abandoned::until);
    let own =
        own.map(|time| format!("timeline {timeline} is an abandoned history, in use until {time}"));
    [own, other_histories(cluster, restore), lost_commits(cluster, restore, reports)]
        .into_iter()
        .flatten()
        .collect()
}

/// Lists the other histories that may have the restore point of `restore`.
pub fn other_histories(cluster: &ClusterState, restore: &Restore) -> Option<String> {
    let mut others = abandoned(cluster);
    others.retain(|other| other.timeline != restore.timeline);
    let applies = restore.target.kind == TargetKind::Name && !restore.creates_target;
    (applies && !others.is_empty()).then(|| {
        format!("a restore point of an abandoned history needs {}", options(&others).join(" or "))
    })
}

/// Warns if the first failover after the target time lost commits. Their times are not recorded,
/// and only a member's saved WAL has their last segment.
fn lost_commits(cluster: &ClusterState, restore: &Restore, reports: &[&Facts]) -> Option<String> {
    let target = Some(&restore.target).filter(|it| it.kind == TargetKind::Time)?;
    let time: Timestamp = target.value.parse().ok()?;
    let next = cluster.history.iter().find(|row| time_of(row).is_some_and(|at| at > time))?;
    let left = Switch { timeline: next.timeline, at: next.lsn };
    let loss = cluster.losses.iter().find(|loss| loss.left == left)?;
    let has_commits = loss.found.as_ref().is_none_or(|found| found.commits > 0);
    let (timeline, passes_fork) = (left.timeline, restore.timeline == left.timeline);
    let consequence = match for_restore(cluster, timeline, reports.iter().copied()) {
        Some(_) if passes_fork => return None,
        Some(_) => format!("only --timeline {timeline} restores its commits"),
        None => "its commits may not be restorable, because no reachable member has saved that WAL"
            .into(),
    };
    let is_affected = passes_fork || lineage(cluster, restore.timeline).contains(&left);
    (has_commits && is_affected).then(|| {
        format!(
            "the failover at {} lost the end of timeline {timeline}; if the target is in that \
             part, {consequence}",
            next.timestamp
        )
    })
}

/// Returns the remedies for a method that has failed, if the repository has several histories.
///
/// pgBackRest chooses a backup without regard to timelines. It then looks for the history file only
/// in that backup's archive directory, and each upgrade or undo starts a new directory.
pub fn remedies_for_method(cluster: &ClusterState, restore: &Restore) -> Option<String> {
    cluster.origin()?;
    let time = Some(&restore.target).filter(|it| it.kind == TargetKind::Time);
    let time = time.and_then(|it| it.value.parse().ok()).map_or(0, second_of);
    let is_undone_upgrade = |it: &&PastSwitch| {
        matches!(it.job, Job::Upgrade(_)) && is_of_cluster(cluster, it) && it.switches == 1
    };
    let later = cluster.cutover_history().iter().filter(is_undone_upgrade).find(|it| it.at > time);
    let earlier = later.filter(|it| it.left < restore.timeline).map(|it| {
        format!(", or add {} for a target before the upgrade", Abandoned::by(it).option())
    });
    Some(format!(
        "if the method chose a backup of another history, select an older backup with --backup; if \
         pgBackRest lacks a history file, set --target-timeline=current in restore.args{}",
        earlier.unwrap_or_default()
    ))
}

#[cfg(test)]
mod tests;
