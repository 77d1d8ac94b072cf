//! Decides whether a member can follow a source, or must be rewound or rebuilt first.
//!
//! Only the WAL that the member has decides. A running WAL receiver proves nothing, because
//! PostgreSQL also requests a timeline whose beginning its replay has already passed.
use crate::cluster::facts::Facts;
use crate::cluster::standby::repair::is_source;
use crate::postgres::wal::local::LocalWal;
use crate::postgres::wal::timeline_history::{Divergence, Lineage, divergence};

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
    use crate::postgres::wal::lsn::Lsn;
    use crate::postgres::wal::timeline_history::LastRun;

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
