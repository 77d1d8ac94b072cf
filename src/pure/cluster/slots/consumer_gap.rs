//! Decides whether a new primary skips WAL positions, so that no logical consumer misses a commit.
//!
//! A failed primary may have sent a consumer WAL that its successor lacks. The consumer resumes
//! after that position, and PostgreSQL omits the commits that the new timeline has before it. The
//! new primary therefore leaves these positions unused. Nothing shows how far the consumer has
//! read, so the gap has a fixed size.
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::state::ClusterState;

/// The minimum distance between the start of the new timeline and the end of the gap.
pub const GAP_BYTES: u64 = 16 << 20;

/// Returns true if the standby `own` must leave a gap at its promotion. It needs none if it has all
/// WAL of the previous primary.
pub fn needs_gap(own: &str, cluster: &ClusterState, sql: &SqlFacts) -> bool {
    let epoch = cluster.lease.as_ref().map(|lease| lease.epoch);
    let previous = cluster.lease_end.as_ref().filter(|end| Some(end.epoch + 1) == epoch);
    let has_all_wal = previous.is_some_and(|end| {
        let has_end = |(timeline, at)| sql.has_received(timeline, at);
        end.clean && end.position.is_some_and(has_end)
            || end.holder == own && end.last_position().is_some_and(has_end)
    });
    sql.in_recovery && !has_all_wal && sql.slots.iter().any(|slot| !slot.physical)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::facts::sql::Slot;
    use crate::cluster::state::lease_end::LeaseEnd;
    use crate::cluster::state::{Lease, Purpose};
    use crate::postgres::wal::lsn::Lsn;

    #[test]
    fn gap_is_needed_unless_the_successor_has_all_wal() {
        let needs = |end: LeaseEnd, physical: bool| {
            let lease = Some(Lease::new(2, 5, 30_000, Purpose::Lead));
            let cluster =
                ClusterState { lease, lease_end: Some(end.into()), ..ClusterState::default() };
            let slots = vec![Slot { physical, ..Slot::default() }];
            let (in_recovery, timeline, replay_lsn) = (true, 1, Lsn(50));
            let sql = SqlFacts { in_recovery, timeline, replay_lsn, slots, ..SqlFacts::default() };
            needs_gap("n2", &cluster, &sql)
        };
        let end = |holder: &str, clean, at| {
            let (holder, position) = (holder.into(), Some((1, Lsn(at))));
            LeaseEnd { epoch: 4, holder, clean, position, ..LeaseEnd::default() }
        };
        assert!(needs(end("n1", false, 50), false), "the primary may have written more");
        assert!(!needs(end("n1", false, 50), true), "there is no consumer");
        assert!(!needs(end("n1", true, 50), false) && needs(end("n1", true, 60), false));
        assert!(!needs(end("n2", false, 50), false), "the member has written that WAL itself");
        assert!(needs(LeaseEnd { epoch: 3, ..end("n1", true, 50) }, false));
    }
}
