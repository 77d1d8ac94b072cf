//! Decides which WAL a member saves before a rewind or a copy replaces its diverged data (P4), and
//! which save a restore reads.
pub mod lost_rows;
pub mod saved;

use std::collections::BTreeSet;

use jiff::Timestamp;

use self::saved::{Commits, SavedWal};
use super::facts::Facts;
use super::failover::data_loss::divergence_point;
use super::failover::previous::switch_point;
use super::state::ClusterState;
use crate::postgres::drops::records::commit_time;
use crate::postgres::wal::Segment;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::{Lineage, Switch, passed_fork};

/// The most lost commits that count as having waited for a synchronous standby. A session waits for
/// one commit at a time, so more of them suggest that a session set `synchronous_commit` itself.
const WAITING_COMMITS_MAX: u64 = 16;

/// The history of the data that is about to be replaced.
#[derive(Clone, Copy, Debug)]
pub struct Replaced<'a> {
    pub member: &'a str,
    /// The newest timeline of its WAL.
    pub timeline: u32,
    /// The ancestors of that timeline. Empty if its history file is missing.
    pub history: &'a [Switch],
}

/// The part of a member's WAL that the source of its repair may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Diverged {
    /// The newest timeline of that WAL.
    pub timeline: u32,
    /// The end of the WAL that both have, or `None` if they may differ anywhere.
    pub fork: Option<Switch>,
    /// Whether the source has another timeline with the ID `timeline`.
    pub has_twin: bool,
}

impl Replaced<'_> {
    /// Returns true if the operator has abandoned this history with the switch of a cutover.
    pub fn is_abandoned(&self, cluster: &ClusterState) -> bool {
        cluster.cutover().is_some_and(|it| it.outdated.contains(self.member))
            || cluster.origin().is_some_and(|origin| self.timeline < origin.timeline)
    }

    /// Returns the WAL to save, or `None` if the operator has confirmed discarding it. `collides`
    /// is true if the timeline IDs of the member and of the `source` are not comparable.
    pub fn diverged_wal(
        &self,
        cluster: &ClusterState,
        source: &Lineage,
        collides: bool,
    ) -> Option<Diverged> {
        let (timeline, fork) = (self.timeline, self.fork(source, collides));
        let is_rehearsal = fork.is_some_and(|fork| self.was_rehearsed(cluster, fork));
        let has_id =
            source.timeline == timeline || source.history.iter().any(|it| it.timeline == timeline);
        let diverged = Diverged { timeline, fork, has_twin: collides && has_id };
        (!self.is_abandoned(cluster) && !is_rehearsal).then_some(diverged)
    }

    fn fork(&self, source: &Lineage, collides: bool) -> Option<Switch> {
        let Replaced { timeline, history, .. } = *self;
        let fork = match collides {
            // Two versions of a timeline without a known parent may differ from their beginning.
            true if history.is_empty() => return None,
            true => divergence_point(timeline, Some(history), source, true)?,
            false if timeline == source.timeline => Switch { timeline, at: source.position },
            false => {
                let theirs = (source.timeline, source.history.as_slice());
                passed_fork((timeline, history), Lsn(u64::MAX), theirs)?
            }
        };
        let end = if fork.timeline == source.timeline { source.position } else { fork.at };
        Some(Switch { at: fork.at.min(end), ..fork })
    }

    /// Returns true if all WAL after `fork` stems from a promotion that ignored the other site's
    /// writes, and the operator has since demoted this site again.
    fn was_rehearsed(&self, cluster: &ClusterState, fork: Switch) -> bool {
        let promotion = cluster.peers.as_ref().and_then(|peers| peers.promotion.as_ref());
        let is_promotion = promotion.is_some_and(|it| {
            it.is_forced && fork.timeline <= it.followed && it.followed < self.timeline
        });
        cluster.standby.is_some() && is_promotion && self.history.contains(&fork)
    }
}

impl Diverged {
    /// Returns true if a part of `segment` may have diverged.
    pub fn includes(&self, segment: Segment) -> bool {
        let follows = |fork: Switch| fork.timeline <= segment.timeline && fork.at < segment.end;
        segment.timeline <= self.timeline && self.fork.is_none_or(follows)
    }

    /// Returns the LSN from which one scan of the newest timeline finds all diverged commits.
    /// Returns `None` if they may be on an earlier timeline, or in a file that `segments` lacks.
    pub fn countable_from(&self, history: &[Switch], segments: &[Segment]) -> Option<Lsn> {
        let fork = self.fork?;
        let is_on_one = fork.timeline == self.timeline || history.last() == Some(&fork);
        let mut own = segments.iter().filter(|it| it.timeline == self.timeline);
        let end = own.try_fold(fork.at, |at, it| (it.begin <= at).then_some(it.end))?;
        (is_on_one && end > fork.at).then_some(fork.at)
    }

    /// Returns false only if the commits were still waiting for a synchronous standby. `commits` is
    /// their number, if it is known.
    pub fn may_be_acknowledged(&self, cluster: &ClusterState, commits: Option<u64>) -> bool {
        let is_covered = |fork: Switch| {
            cluster.decisions.iter().enumerate().any(|(index, decision)| {
                let waited = decision.previous().is_some_and(|it| it.synchronous && !it.standby);
                let is_intact = decision.chosen().is_some_and(|it| !it.has_diverged());
                waited && is_intact && switch_point(cluster, index) == Some(fork)
            })
        };
        let fork = self.fork.filter(|fork| fork.timeline == self.timeline && !self.has_twin);
        !fork.is_some_and(is_covered) || commits.is_none_or(|count| count > WAITING_COMMITS_MAX)
    }

    /// Returns true if a hard link preserves `segment` during a pg_rewind. That program overwrites
    /// in place the files that the source has or creates meanwhile, and may keep that of the fork.
    pub fn survives_rewind(&self, segment: Segment, source: &Lineage, source_has: bool) -> bool {
        let follows_fork = self.fork.is_some_and(|fork| fork.at < segment.begin);
        follows_fork && !source_has && segment.timeline != source.timeline
    }
}

/// Counts the commits in the output of pg_waldump, which must run in UTC.
#[derive(Default)]
pub struct CommitCounter {
    pub commits: Commits,
    /// The open transactions that are Surus's own test commits.
    probes: BTreeSet<String>,
}

impl CommitCounter {
    /// Reads the line of one record. `is_probe` marks the message in a test commit.
    pub fn read(&mut self, line: &str, is_probe: bool) {
        let field = |name: &str| Some(line.split_once(name)?.1.split_once(',')?.0.trim());
        let Some((xid, lsn)) = field(" tx: ").zip(field(", lsn: ")) else { return };
        let ends = ["desc: COMMIT", "desc: PREPARE"].iter().any(|it| line.contains(it));
        if is_probe {
            self.probes.insert(xid.to_owned());
        } else if line.starts_with("rmgr: Transaction") && ends && !self.probes.remove(xid) {
            let last = lsn.parse().unwrap_or(self.commits.last);
            let Commits { count, period, .. } = self.commits;
            let widened = |time: Timestamp| {
                period.map_or([time; 2], |[first, latest]| [first.min(time), latest.max(time)])
            };
            let period = commit_time(line).map(widened).or(period);
            self.commits = Commits { count: count + 1, last, period };
        }
    }
}

/// Returns true if `save` continues its timeline in this cluster's archive. Any other WAL under
/// the same file names would corrupt a restore.
pub fn is_restorable(cluster: &ClusterState, save: &SavedWal) -> bool {
    let is_abandoned = cluster.timelines.newest() > Some(save.timeline)
        && cluster.history.iter().all(|row| row.timeline != save.timeline);
    cluster.system_identifier() == Some(save.system_identifier.as_str())
        && !save.has_twin
        && save.fork.is_some_and(|fork| fork.timeline == save.timeline || is_abandoned)
}

/// Returns the longest save of `timeline` in these reports, and the report that has it.
pub fn for_restore<'a>(
    cluster: &ClusterState,
    timeline: u32,
    reports: impl IntoIterator<Item = &'a Facts>,
) -> Option<(&'a Facts, &'a SavedWal)> {
    let all = reports.into_iter().flat_map(|it| it.saves().iter().map(move |save| (it, save)));
    let usable = all.filter(|(_, save)| save.timeline == timeline && is_restorable(cluster, save));
    usable.max_by_key(|(_, save)| (save.was_primary, save.commits.map(|it| it.last), save.bytes))
}

#[cfg(test)]
mod tests;
