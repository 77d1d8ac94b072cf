//! Derives a lower bound for the last primary's position from the saved positions and from the WAL
//! of the standbys.
//!
//! The bound only refuses candidates. The primary may have written more, so it ends no wait.
use super::saved::SavedPosition;
use crate::cluster::facts::Facts;
use crate::cluster::failover::last_leader::LastLeader;
use crate::cluster::failover::lost_wal::standby_position;
use crate::cluster::state::ClusterState;
use crate::config::Dynamic;
use crate::postgres::wal::lsn::Lsn;

/// The inputs from which the bound is derived.
pub(crate) struct Sources<'a> {
    pub cluster: &'a ClusterState,
    pub dynamic: &'a Dynamic,
    /// The last leader, as far as the running daemons remember it.
    pub last: LastLeader,
    /// The last report of each node. An expired report still has a valid saved position.
    pub reports: Vec<&'a Facts>,
    /// The members' reports that are recent enough for a decision.
    pub fresh: Vec<&'a Facts>,
}

impl Sources<'_> {
    /// Returns an LSN that the primary of the newest timeline has reached, or zero if unknown.
    pub(crate) fn lower_bound(&self) -> Lsn {
        if self.cluster.only_follows(self.dynamic) {
            return Lsn(0);
        }
        let recorded = self.last.current_timeline(self.cluster).max(1);
        let saved = self.saved(recorded);
        let current = saved.map_or(recorded, |(timeline, _)| timeline);
        // The burst of writes after a primary's last report must not prevent an ordinary failover.
        let is_remembered = self.last.on >= current;
        let received = if is_remembered { None } else { self.received(current) };
        saved.max(received).map_or(Lsn(0), |(_, lsn)| lsn)
    }

    /// Returns the highest saved position on the `current` timeline or a later one.
    fn saved(&self, current: u32) -> Option<(u32, Lsn)> {
        let members =
            self.reports.iter().filter(|it| self.cluster.members.contains_key(&it.raft_id));
        members
            .filter_map(|facts| facts.derived.saved_position.as_ref())
            .filter(|saved| saved.applies_to(self.cluster, current))
            .map(|saved| self.end_of_primary(saved).map_or(saved.end(), |end| end.min(saved.end())))
            .filter(|(timeline, _)| *timeline >= current)
            .max()
    }

    /// Returns the end of the WAL that the primary of `saved` has now. It is lower than the saved
    /// position if the host was reverted to a snapshot, and no wait could then recover the rest.
    ///
    /// A new copy of a replica proves nothing, because the former data may be on a volume that is
    /// not mounted. The copy ID is 0 after `surus rejoin`.
    fn end_of_primary(&self, saved: &SavedPosition) -> Option<(u32, Lsn)> {
        let facts = self.fresh.iter().find(|facts| facts.name == saved.primary)?;
        if facts.copy != saved.copy && facts.copy != 0 && saved.copy != 0 {
            return None;
        }
        let Some(sql) = &facts.sql else { return facts.wal_end };
        let is_known = !sql.end_is_unknown && sql.system_identifier == saved.system_identifier;
        is_known.then(|| (sql.timeline, sql.position()))
    }

    /// Returns the furthest position of a standby on the `current` timeline. The last leader may
    /// also have begun its own timeline without recording it, which supersedes the current one.
    fn received(&self, current: u32) -> Option<(u32, Lsn)> {
        let cluster = self.cluster;
        let newest = cluster.leader_timeline().max(current);
        self.fresh
            .iter()
            .filter(|facts| cluster.cutover_obstacle(&facts.name, facts).is_none())
            .filter_map(|facts| standby_position(cluster, facts))
            .filter(|(timeline, _)| *timeline == current || *timeline == newest)
            .max()
    }
}

/// Returns true if `facts` show the present position of a primary, which replaces `saved`.
pub(crate) fn is_replaced(saved: &SavedPosition, cluster: &ClusterState, facts: &Facts) -> bool {
    let Some(lease) = &cluster.lease else { return false };
    let writes = facts.sql.as_ref().is_some_and(|sql| !sql.in_recovery);
    lease.holder == facts.raft_id && lease.epoch >= saved.epoch && writes
}
