//! Determines whether another server has become the primary since this member was one.
//!
//! A former primary runs as a standby until the next election or the end of a handover, and often
//! becomes the primary again. Its slots are still valid then, so it must not discard them earlier.
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::standby_cluster::is_handing_over;
use crate::cluster::state::ClusterState;

/// The kind of server that has become the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Successor {
    Member,
    /// This cluster is a standby cluster, and is not handing over.
    Site,
}

impl Successor {
    /// Returns the successor of the member `own`, whose standby reports `sql`, if one is known. The
    /// closure returns a member's latest facts. A lease does not suffice, because its holder may
    /// never be promoted.
    pub fn of<'a>(
        own: RaftId,
        cluster: &ClusterState,
        sql: &SqlFacts,
        facts_of: impl Fn(&RaftId) -> Option<&'a Facts>,
    ) -> Option<Successor> {
        if cluster.standby.is_some() && !is_handing_over(cluster, sql.timeline) {
            return Some(Successor::Site);
        }
        let holder = cluster.lease.as_ref().map(|lease| lease.holder).filter(|id| *id != own);
        let holders_sql = holder.and_then(|id| facts_of(&id)?.sql.as_ref());
        let is_promoted = holders_sql.is_some_and(|sql| !sql.in_recovery);
        (is_promoted || history_names_another(own, cluster, sql)).then_some(Successor::Member)
    }
}

/// Returns true if another member has begun the newest timeline. That member may be down by now.
fn history_names_another(own: RaftId, cluster: &ClusterState, sql: &SqlFacts) -> bool {
    let (Some(name), Some(row)) = (cluster.name_of(own), cluster.history.last()) else {
        return false;
    };
    // This member may have stopped before its own promotion was recorded.
    let is_current = cluster.timelines.newest() >= Some(sql.timeline);
    is_current && !row.new_leader.is_empty() && row.new_leader != name
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::standby_cluster::handover::Token;
    use crate::cluster::state::{HistoryRow, Lease, Member, Purpose, Standby};
    use crate::postgres::wal::lsn::Lsn;
    use crate::postgres::wal::timeline_history::Switch;

    /// Returns a cluster whose timeline 2 was begun by `last_primary`.
    fn cluster(last_primary: &str) -> ClusterState {
        let mut cluster = ClusterState::default();
        cluster.members.insert(1, Member { name: "n1".into(), ..Member::default() });
        cluster.timelines.record(2, &[Switch { timeline: 1, at: Lsn(50) }]);
        cluster.history.push(HistoryRow {
            timeline: 1,
            lsn: Lsn(50),
            reason: String::new(),
            timestamp: String::new(),
            new_leader: last_primary.into(),
        });
        cluster
    }

    fn of_n1(cluster: &ClusterState, timeline: u32, n2: Option<&Facts>) -> Option<Successor> {
        let sql = SqlFacts { in_recovery: true, timeline, ..SqlFacts::default() };
        Successor::of(1, cluster, &sql, |_| n2)
    }

    #[test]
    fn lease_holder_succeeds_only_after_its_promotion() {
        let lease = Some(Lease::new(2, 1, 30_000, Purpose::Lead));
        let cluster = ClusterState { lease, ..cluster("n1") };
        let n2 = |in_recovery| {
            let sql = Some(SqlFacts { in_recovery, ..SqlFacts::default() });
            Facts { sql, ..Facts::default() }
        };
        assert_eq!(of_n1(&cluster, 2, None), None);
        assert_eq!(of_n1(&cluster, 2, Some(&n2(true))), None);
        assert_eq!(of_n1(&cluster, 2, Some(&n2(false))), Some(Successor::Member));
    }

    #[test]
    fn history_shows_successor_that_is_down() {
        assert_eq!(of_n1(&cluster("n2"), 1, None), Some(Successor::Member));
        assert_eq!(of_n1(&cluster("n2"), 2, None), Some(Successor::Member));
        assert_eq!(of_n1(&cluster("n2"), 3, None), None, "n1 has been promoted since");
        assert_eq!(of_n1(&cluster("n1"), 2, None), None);
        assert_eq!(of_n1(&cluster(""), 2, None), None, "the history was adopted");
    }

    #[test]
    fn other_site_succeeds_only_after_the_handover() {
        let follows = ClusterState { standby: Some(Standby::default()), ..cluster("n1") };
        assert_eq!(of_n1(&follows, 2, None), Some(Successor::Site));
        let handover = Some(Token { timeline: 2, ..Token::default() });
        let demoted = ClusterState { handover, ..follows };
        assert_eq!(of_n1(&demoted, 2, None), None);
        assert_eq!(of_n1(&demoted, 3, None), Some(Successor::Site));
    }
}
