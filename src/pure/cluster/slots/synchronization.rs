//! Decides which logical slots are left to PostgreSQL's slot synchronization (version 17 and
//! later).
//!
//! The synchronization worker copies only slots with the `failover` property, and only to a standby
//! that streams directly from the primary through a physical slot. It updates only local slots that
//! are marked `synced`, and exits at the first unmarked slot whose name it wants to use.
//! Source: PostgreSQL manual, "Replication Slot Synchronization".
use super::cascade::{is_fed_by_archive, upstream_chain};
use super::logical::followed;
use super::undeclared::needs_copies;
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::Slot;
use crate::cluster::state::{ClusterState, Member};
use crate::config::Dynamic;

/// Returns true if the member's tags let it stream directly from the leader.
pub(crate) fn streams_from_leader(cluster: &ClusterState, member: RaftId) -> bool {
    let chain = upstream_chain(cluster, member);
    chain.len() == 1 && !is_fed_by_archive(&chain)
}

/// Returns true if a standby's slot `own` stops the worker, given the slots of the leader.
pub(crate) fn blocks_worker(own: &Slot, leaders: &[Slot]) -> bool {
    !own.synced && leaders.iter().any(|slot| slot.name == own.name && slot.failover && !slot.lost)
}

/// The slots that PostgreSQL and Surus maintain on this node while it is a standby.
#[derive(Clone, Debug, Default)]
pub struct Synchronization {
    /// Names of the slots that the worker can copy to this node.
    by_postgresql: Vec<String>,
    /// Names of the slots that need copies.
    followed: Vec<String>,
    /// True if the leader has undeclared slots.
    has_undeclared: bool,
    /// True if another member streams from this node.
    is_upstream: bool,
    is_direct: bool,
}

impl Synchronization {
    /// Returns the plan for the member `own`. The closure returns a member's latest facts.
    pub fn new<'a>(
        own: RaftId,
        cluster: &ClusterState,
        dynamic: &Dynamic,
        facts_of: impl Fn(&RaftId) -> Option<&'a Facts>,
    ) -> Synchronization {
        if dynamic.standby_cluster.is_some() {
            return Synchronization::default();
        }
        let is_direct = streams_from_leader(cluster, own);
        // Between two leaders, any other member may become the source.
        let leader = cluster.lease.as_ref().map(|lease| lease.holder).filter(|id| *id != own);
        let is_source = |id: RaftId| is_direct && id != own && leader.is_none_or(|it| it == id);
        let sources = cluster.members.keys().filter(|id| is_source(**id)).filter_map(&facts_of);
        let slots = sources.filter_map(|facts| facts.sql.as_ref()).flat_map(|sql| &sql.slots);
        let copied = slots.filter(|slot| slot.failover && !slot.lost);
        let primary = leader.and_then(|id| facts_of(&id)?.sql.as_ref());
        let leaders = primary.map_or(&[][..], |sql| &sql.slots);
        let streams_from_us = |member: &Member| {
            member.tags.replicatefrom().is_some_and(|it| Some(&*it) == cluster.name_of(own))
        };
        Synchronization {
            by_postgresql: copied.map(|slot| slot.name.clone()).collect(),
            followed: followed(dynamic, leaders).into_iter().map(|(name, _)| name).collect(),
            has_undeclared: leaders.iter().any(|slot| needs_copies(slot, dynamic)),
            is_upstream: cluster.members.values().any(streams_from_us),
            is_direct,
        }
    }

    /// Returns true if the worker has a slot to copy, whether or not that slot is permanent.
    pub fn needs_worker(&self) -> bool {
        !self.by_postgresql.is_empty()
    }

    /// Returns true if this standby needs `hot_standby_feedback` for undeclared slots. If the member
    /// cannot be promoted (`never_leads`), it needs the setting only for its cascading standbys.
    pub fn needs_feedback(&self, never_leads: bool) -> bool {
        self.has_undeclared && (!never_leads || self.is_upstream)
    }

    /// Returns the `synced` flag with which a local slot must start, or `None` to leave it as it
    /// is.
    ///
    /// Marking a former leader's slot makes the worker continue with it. A dropped slot would be
    /// replaced only after its consumer has advanced, and another change of leader before that
    /// would lose it. Conversely, Surus can advance a copy only if it is not marked.
    pub fn synced_flag(&self, name: &str, has_failover: bool) -> Option<bool> {
        let contains = |names: &[String]| names.iter().any(|other| other == name);
        if has_failover && contains(&self.by_postgresql) {
            return Some(true);
        }
        (contains(&self.followed) && !(has_failover && self.is_direct)).then_some(false)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::state::{Lease, Purpose};

    /// The plan of n1, if n2 has the failover slots `cdc` (permanent) and `sub`, and n3 has none.
    fn of_n1(leader: Option<RaftId>, tags: &Value) -> Synchronization {
        let lease = leader.map(|id| Lease::new(id, 1, 30_000, Purpose::Lead));
        let mut cluster = ClusterState { lease, ..ClusterState::default() };
        for id in 1..=3 {
            let member = Member { name: format!("n{id}"), ..Member::default() };
            cluster.members.insert(id, member);
        }
        cluster.members.get_mut(&1).expect("n1").tags = tags.into();
        let slot = |name: &str| Slot { name: name.into(), failover: true, ..Slot::default() };
        let sql = Some(SqlFacts { slots: vec![slot("cdc"), slot("sub")], ..SqlFacts::default() });
        let n2 = Facts { sql, ..Facts::default() };
        let slots = json!({"cdc": {"type": "logical", "database": "db", "plugin": "pgoutput"}});
        let dynamic = Dynamic::from_value(Some(&json!({"slots": slots})));
        Synchronization::new(1, &cluster, &dynamic, |id| (*id == 2).then_some(&n2))
    }

    #[test]
    fn failover_slot_that_the_source_has_is_left_to_postgresql() {
        for leader in [Some(2), None] {
            let plan = of_n1(leader, &json!({}));
            assert!(plan.needs_worker());
            assert_eq!(plan.synced_flag("sub", true), Some(true));
            assert_eq!(
                plan.synced_flag("sub", false),
                None,
                "the slot was created on this standby"
            );
        }
    }

    #[test]
    fn failover_slot_that_the_leader_lacks_is_unchanged() {
        let plan = of_n1(Some(3), &json!({}));
        assert!(!plan.needs_worker());
        assert_eq!(["cdc", "sub"].map(|name| plan.synced_flag(name, true)), [None, None]);
    }

    #[test]
    fn permanent_slot_that_postgresql_does_not_copy_is_left_to_surus() {
        assert_eq!(of_n1(Some(2), &json!({})).synced_flag("cdc", false), Some(false));
        let cascading = of_n1(Some(2), &json!({"replicatefrom": "n3"}));
        assert!(!cascading.needs_worker());
        assert_eq!(cascading.synced_flag("cdc", true), Some(false));
    }
}
