//! Decides whether a member can follow a source, or must be rewound or rebuilt first.
//!
//! Only the WAL that the member has decides. A running WAL receiver proves nothing, because
//! PostgreSQL also requests a timeline whose beginning its replay has already passed.
use crate::cluster::facts::Facts;
use crate::cluster::standby_cluster::repair::{is_source, may_be_timeline_of_other_site};
use crate::cluster::state::ClusterState;
use crate::postgres::wal::local::LocalWal;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::position::replay_limit;
use crate::postgres::wal::timeline_history::{
    Divergence, Lineage, Switch, divergence, timeline_collision,
};
use crate::problem::Problem;

/// The verdict on a member's history, with the evidence `E` of a divergence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryComparison<E> {
    Same,
    Diverged(E),
    /// A check could not run. This neither causes a rewind nor prevents a promotion.
    Unknown,
}

impl<E> HistoryComparison<E> {
    pub fn evidence(self) -> Option<E> {
        match self {
            HistoryComparison::Diverged(evidence) => Some(evidence),
            HistoryComparison::Same | HistoryComparison::Unknown => None,
        }
    }
}

/// The observations that show whether a member and a source mean the same WAL by a timeline ID.
/// PostgreSQL and pg_rewind rely on that.
pub struct Collision<'a> {
    pub cluster: &'a ClusterState,
    pub in_standby_cluster: bool,
    /// The name of the source, or `None` for the remote of a standby cluster.
    pub source: Option<&'a str>,
    /// The source's position must have been read after `end`.
    pub lineage: &'a Lineage,
    /// The timeline that the source has written without a lease, or 0.
    pub source_beside_on: u32,
    /// False if the source is a standby, which may have received its timeline from this member.
    pub source_writes: bool,
    /// The local timeline, its history unless the file is missing, and the end of its WAL.
    pub timeline: u32,
    pub history: Option<&'a [Switch]>,
    pub end: Lsn,
    pub segment_bytes: u64,
    /// The result of `timeline_history::concurrent_writes` for the local data.
    pub concurrent_writes: Option<String>,
    /// The result of `Contradictions::disputes`, once a rewind is due. A dispute alone discards no
    /// data, but pg_rewind would keep the changes before the switch point.
    pub is_disputed: bool,
}

impl Collision<'_> {
    /// Returns true if only the WAL can decide. Two sites assign timeline IDs independently. If
    /// both are promoted at the same LSN, even their history files are equal.
    pub fn needs_wal(&self) -> bool {
        let has_two_sites = self.source.is_none()
            || self.in_standby_cluster
            || may_be_timeline_of_other_site(self.cluster, self.history.unwrap_or_default());
        has_two_sites && self.without_wal().is_none()
    }

    /// `same_wal` tells whether a record is equal on both servers. It is `Ok(None)` if they no
    /// longer have a record in common, or if no comparison is needed.
    pub fn verdict(&self, same_wal: &Result<Option<bool>, Problem>) -> HistoryComparison<String> {
        let timeline = self.timeline;
        self.without_wal().map(HistoryComparison::Diverged).unwrap_or_else(|| match same_wal {
            Ok(Some(false)) => HistoryComparison::Diverged(format!(
                "both sites have a timeline {timeline}, but their WAL differs"
            )),
            Ok(_) => HistoryComparison::Same,
            Err(_) => HistoryComparison::Unknown,
        })
    }

    /// Returns the local timeline if this member has written it as a second primary. The member must
    /// record that: no poll may have seen it, and a start as a standby destroys the evidence.
    pub fn written_beside_leader(&self) -> Option<u32> {
        let has_two_writers = self.concurrent_writes.is_some() && self.source_writes;
        let is_of_one_cluster = self.source.is_some() && !self.in_standby_cluster;
        (has_two_writers && is_of_one_cluster).then_some(self.timeline)
    }

    fn without_wal(&self) -> Option<String> {
        let Collision { timeline, history, end, lineage, source, .. } = *self;
        let found = timeline_collision(timeline, history, lineage);
        let disputed = || format!("timeline {timeline} has two different histories");
        let found = found.or(self.is_disputed.then(disputed));
        let concurrent = self.concurrent_writes.clone().filter(|_| self.source_writes);
        if source.is_none() {
            let (at, limit) =
                (lineage.position, replay_limit(lineage.position, self.segment_bytes));
            let ahead = (end > limit).then(|| {
                format!(
                    "the remote writes at {at} on timeline {timeline}, but the local WAL \
                     extends to {end}"
                )
            });
            return found.or(concurrent.or(ahead).filter(|_| timeline == lineage.timeline));
        }
        let ours = (timeline, history.unwrap_or_default());
        let beside = self.cluster.timeline_collision(source?, self.source_beside_on, ours);
        // A standby leader may have everything that this member wrote as a primary.
        found.or(beside.or(concurrent).filter(|_| !self.in_standby_cluster))
    }
}

/// The server with which a member is compared.
#[derive(Clone, Copy)]
pub enum Counterpart<'a> {
    /// The writable remote server of a standby cluster.
    Remote,
    /// A member, with its report and that of the leader.
    Member { report: Option<&'a Facts>, leader: Option<&'a Facts>, in_standby_cluster: bool },
}

impl Counterpart<'_> {
    /// Returns false for a standby that may be behind the cluster's history, or may have left it.
    fn is_authoritative(self, source: &Lineage) -> bool {
        match self {
            Counterpart::Remote => true,
            Counterpart::Member { report, leader, in_standby_cluster: true } => {
                report.zip(leader).is_some_and(|(report, leader)| is_source(report, leader))
            }
            Counterpart::Member { leader, .. } => {
                let primary = leader.and_then(|it| it.sql.as_ref()).filter(|sql| !sql.in_recovery);
                primary.is_none_or(|primary| primary.timeline <= source.timeline)
            }
        }
    }
}

/// Compares `local` with the history of `source`. `collision` describes how two timelines with the
/// same ID differ, if they do.
///
/// Returns `None` if the histories differ but the source may be the cause. The member then keeps its
/// data, and is compared again later.
pub fn decide(
    local: &LocalWal,
    collision: Option<String>,
    (counterpart, source): (Counterpart, &Lineage),
) -> Option<Divergence> {
    let found = match collision {
        Some(because) => Divergence { yes: true, because },
        None => divergence(local.timeline, local.history.as_deref(), local.end, source),
    };
    (!found.yes || counterpart.is_authoritative(source)).then_some(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::postgres::wal::timeline_history::LastRun;

    #[test]
    fn failed_comparison_of_wal_is_unknown() {
        let observed = Collision {
            cluster: &ClusterState::default(),
            in_standby_cluster: true,
            source: None,
            lineage: &Lineage { timeline: 1, ..Lineage::default() },
            source_beside_on: 0,
            source_writes: false,
            timeline: 1,
            history: None,
            end: Lsn(0),
            segment_bytes: 1,
            concurrent_writes: None,
            is_disputed: false,
        };
        assert!(observed.needs_wal());
        assert_eq!(observed.verdict(&Err("no login".into())), HistoryComparison::Unknown);
        assert_eq!(observed.verdict(&Ok(Some(true))), HistoryComparison::Same);
        assert!(observed.verdict(&Ok(Some(false))).evidence().is_some());
        assert!(
            Collision { is_disputed: true, ..observed }.verdict(&Ok(None)).evidence().is_some()
        );
    }

    /// The upstream of a cascade replays with a delay, and is still on timeline 1.
    #[test]
    fn member_ahead_of_lagging_standby_keeps_its_data() {
        let local = LocalWal { timeline: 2, history: None, end: LastRun::Standby { end: Lsn(9) } };
        let source = Lineage { timeline: 1, ..Lineage::default() };
        let with_primary_on = |timeline| {
            let sql = Some(SqlFacts { timeline, ..SqlFacts::default() });
            let leader = Facts { sql, ..Facts::default() };
            let leader = Some(&leader);
            let member = Counterpart::Member { report: None, leader, in_standby_cluster: false };
            decide(&local, None, (member, &source)).map(|found| found.yes)
        };
        assert_eq!((with_primary_on(2), with_primary_on(1)), (None, Some(true)));
    }
}
