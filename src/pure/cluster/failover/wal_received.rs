//! Determines whether a successor has received the stopped leader's WAL during a switchover. Once
//! an eligible member has received all of the leader's WAL, no acknowledged commit can be lost.
use super::eligibility::may_lead;
use crate::cluster::RaftId;
use crate::cluster::consistency::is_chosen_history;
use crate::cluster::facts::Facts;
use crate::cluster::state::ClusterState;
use crate::postgres::wal::lsn::Lsn;

/// Returns the members to wait for: the named member, or else all members of the requested site,
/// or else all members.
pub fn awaited(cluster: &ClusterState, name: Option<&str>) -> Vec<RaftId> {
    let members = cluster.members.iter().filter(|(_, member)| match name {
        Some(name) => name == member.name,
        None => cluster.is_in_requested_site(member),
    });
    members.map(|(id, _)| *id).collect()
}

/// Returns the name of a member that reports having this timeline's WAL up to `end` (exclusive).
/// Ineligible members are ignored, as are members outside the synchronous set if no candidate is
/// named, because the arbiter would not choose them. The closure returns a member's facts.
pub fn receiver<'a>(
    cluster: &'a ClusterState,
    facts_of: impl Fn(&RaftId) -> Option<&'a Facts>,
    name: Option<&str>,
    (timeline, end): (u32, Lsn),
) -> Option<&'a str> {
    let sync_set = cluster.sync.as_ref().filter(|sync| !sync.sync_standby.is_empty());
    let is_synchronous =
        |member: &String| sync_set.is_none_or(|sync| sync.sync_standby.contains(member));
    awaited(cluster, name).iter().find_map(|id| {
        let member = &cluster.members[id];
        let facts = may_lead(member, facts_of(id)).ok()?;
        let sql = facts.sql.as_ref()?;
        if is_chosen_history(cluster.failover.as_ref(), facts, cluster) {
            return Some(member.name.as_str());
        }
        let qualifies =
            name.is_some() || is_synchronous(&member.name) && !cluster.sorts_differently(facts);
        (qualifies && sql.has_received(timeline, end)).then_some(member.name.as_str())
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::cluster::facts::sql::SqlFacts;
    use crate::cluster::state::{Member, Sync};

    fn member(name: &str, witness: bool) -> Member {
        Member { name: name.into(), witness, ..Member::default() }
    }

    fn at(lsn: u64) -> Facts {
        let sql = SqlFacts {
            in_recovery: true,
            timeline: 3,
            receive_lsn: Lsn(lsn),
            ..SqlFacts::default()
        };
        Facts { has_postgres: true, sql: Some(sql), ..Facts::default() }
    }

    /// Spec: SW-8.
    #[test]
    fn eligible_member_with_all_wal_ends_wait() {
        let members = [(1, member("a", false)), (2, member("b", false)), (3, member("c", true))];
        let cluster = ClusterState { members: members.into(), ..ClusterState::default() };
        let facts_of = BTreeMap::from([(1, at(9)), (2, at(10)), (3, at(10))]);
        let facts_of = |id: &RaftId| facts_of.get(id);
        let received = |name, end| receiver(&cluster, facts_of, name, (3, Lsn(end))).is_some();
        assert!(received(Some("b"), 10) && received(None, 10) && received(Some("a"), 9));
        assert!(!received(Some("a"), 10) && !received(None, 11) && !received(Some("x"), 1));
        assert!(!received(Some("c"), 10), "a witness never leads");
        assert!(receiver(&cluster, facts_of, None, (4, Lsn(1))).is_none(), "another timeline");
        let sync_standby = vec![String::from("a")];
        let sync = Some(Sync { sync_standby, ..Sync::default() });
        let cluster = ClusterState { sync, ..cluster.clone() };
        assert_eq!(receiver(&cluster, facts_of, None, (3, Lsn(9))), Some("a"));
        assert_eq!(receiver(&cluster, facts_of, None, (3, Lsn(10))), None, "b is asynchronous");
        assert_eq!(
            receiver(&cluster, facts_of, Some("b"), (3, Lsn(10))),
            Some("b"),
            "the operator named b"
        );
        let cluster = ClusterState { sync: Some(Sync::default()), ..cluster.clone() };
        let found = receiver(&cluster, facts_of, None, (3, Lsn(10)));
        assert_eq!(found, Some("b"), "the synchronous set is empty");
    }
}
