//! Selects the standbys that logical decoding consumers wait for.
//!
//! A leader that fails may have sent a consumer WAL that no standby had. The consumer then resumes
//! after that position and misses the changes that the new leader writes up to it. Since PostgreSQL
//! 17, a slot with the `failover` property sends only WAL that all slots in
//! `synchronized_standby_slots` have confirmed. PostgreSQL waits for those slots without a timeout
//! and without notifying the consumer.
//!
//! Invariant: a standby is listed only while it is streaming and eligible to lead, so that an
//! unavailable standby does not block consumers.
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::SqlFacts;
use crate::cluster::failover::eligibility::may_lead;
use crate::cluster::state::{ClusterState, Member};
use crate::cluster::sync::commits_wait_for;
use crate::postgres::slot::slot_name;

/// Returns the leader's `synchronized_standby_slots`: the slots of the standbys that stream from it
/// and are eligible to succeed it. In synchronous mode, only synchronous standbys are included.
/// Returns `None` if no consumer would wait regardless of the value. `fresh` returns a member's
/// facts if they are recent enough.
pub fn awaited_slots<'a>(
    own: RaftId,
    cluster: &ClusterState,
    sql: &SqlFacts,
    fresh: impl Fn(&RaftId) -> Option<&'a Facts>,
) -> Option<String> {
    if sql.in_recovery || !sql.slots.iter().any(|slot| slot.failover) {
        return None;
    }
    let slot = |(id, member): (&RaftId, &Member)| {
        let qualifies = cluster.sync.is_none() || commits_wait_for(&member.name, cluster, &fresh);
        let is_eligible = *id != own && qualifies && may_lead(member, fresh(id)).is_ok();
        (is_eligible && streams(&member.name, sql)).then(|| slot_name(&member.name))
    };
    let mut names: Vec<String> = cluster.members.iter().filter_map(slot).collect();
    names.sort();
    Some(names.join(", "))
}

/// Returns true if this member has caught up and is streaming through its own slot.
fn streams(member: &str, sql: &SqlFacts) -> bool {
    let slot = slot_name(member);
    let mut senders = sql.replication.iter();
    senders.any(|w| w.application_name.eq_ignore_ascii_case(member) && w.state == "streaming")
        && sql.slots.iter().any(|s| s.name == slot && s.physical && s.active && !s.lost)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::*;
    use crate::cluster::facts::sql::{Slot, Walsender};
    use crate::cluster::state::Sync;
    use crate::config::Tags;

    /// n1 leads; N-2 and n3 stream from it.
    struct Case {
        cluster: ClusterState,
        sql: SqlFacts,
        facts: BTreeMap<RaftId, Facts>,
    }

    fn healthy() -> Case {
        let mut case = Case {
            cluster: ClusterState::default(),
            sql: SqlFacts::default(),
            facts: BTreeMap::new(),
        };
        for (id, name) in [(1, "n1"), (2, "N-2"), (3, "n3")] {
            let member = Member { name: name.into(), ..Member::default() };
            case.cluster.members.insert(id, member);
            let facts = Facts { name: name.into(), has_postgres: true, ..Facts::default() };
            case.facts.insert(id, facts);
        }
        for (name, slot) in [("n-2", "n_2"), ("n3", "n3")] {
            let (application_name, state) = (name.to_owned(), String::from("streaming"));
            let sender = Walsender { application_name, state, ..Walsender::default() };
            case.sql.replication.push(sender);
            let slot = Slot { name: slot.into(), physical: true, active: true, ..Slot::default() };
            case.sql.slots.push(slot);
        }
        let cdc = Slot { name: "cdc".into(), failover: true, ..Slot::default() };
        case.sql.slots.push(cdc);
        case
    }

    fn awaited(modify: impl FnOnce(&mut Case)) -> Option<String> {
        let mut case = healthy();
        modify(&mut case);
        awaited_slots(1, &case.cluster, &case.sql, |id| case.facts.get(id))
    }

    /// Spec: SL-31, SL-45.
    #[test]
    fn consumers_wait_for_all_streaming_eligible_standbys() {
        assert_eq!(awaited(|_| ()).as_deref(), Some("n3, n_2"));
        let without_n3 = Some(String::from("n_2"));
        let never_leads = Tags::from(&json!({"nofailover": true}));
        let tagged = awaited(|c| c.facts.get_mut(&3).expect("n3").tags = never_leads);
        assert_eq!(tagged, without_n3);
        assert_eq!(
            awaited(|c| c.facts.retain(|id, _| *id != 3)),
            without_n3,
            "n3 reports no facts"
        );
        assert_eq!(awaited(|c| c.sql.slots[1].active = false), without_n3, "n3 is disconnected");
        assert_eq!(awaited(|c| c.sql.slots[1].lost = true), without_n3);
        assert_eq!(
            awaited(|c| c.sql.slots.retain(|slot| slot.name != "n3")),
            without_n3,
            "n3 has no slot"
        );
        assert_eq!(awaited(|c| c.sql.replication[1].state = "catchup".into()), without_n3);
        assert_eq!(awaited(|c| c.sql.replication.clear()).as_deref(), Some(""));
    }

    /// Spec: SL-45.
    #[test]
    fn consumers_wait_only_for_sync_standbys_in_sync_mode() {
        let with = |names: &[&str]| {
            let sync_standby = names.iter().map(|name| (*name).to_owned()).collect();
            let sync = Sync { leader: "n1".into(), sync_standby, ..Sync::default() };
            awaited(|c| c.cluster.sync = Some(sync))
        };
        assert_eq!(with(&["n3"]).as_deref(), Some("n3"));
        assert_eq!(with(&[]).as_deref(), Some(""), "no other member is eligible");
    }

    #[test]
    fn no_consumer_waits_without_failover_slot() {
        assert_eq!(awaited(|c| c.sql.slots[2].failover = false), None);
        assert_eq!(awaited(|c| c.sql.in_recovery = true), None);
    }
}
