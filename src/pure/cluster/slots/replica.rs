//! Compares a replica with its leader to decide what its copies of permanent logical slots need.
//!
//! Invariant: a copy that nothing advances is dropped. Otherwise it would retain WAL on the replica
//! and deleted rows on the leader indefinitely.
use super::cascade::{is_fed_by_archive, upstream_chain};
use super::logical::{LogicalSlotTracker, Step, step};
use super::synchronization::{blocks_worker, streams_from_leader};
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::cluster::state::{ClusterState, Member};
use crate::config::{Decoding, Dynamic};
use crate::postgres::slot::slot_name;

/// A replica, together with the slots that its leader last reported.
#[derive(Clone, Debug)]
pub struct Replica<'a> {
    /// The members through which the replica streams, starting with the replica itself.
    chain: Vec<&'a Member>,
    sql: &'a SqlFacts,
    leaders: &'a [Slot],
    /// True if no consumer will ever resume on this replica.
    never_serves_consumers: bool,
    /// True if the replica's tags let it stream directly from the leader.
    is_direct: bool,
}

impl<'a> Replica<'a> {
    /// Returns this node's view of the leader's slots, once the leader is known to be a primary.
    /// The closure returns a member's latest facts. `never_leads` is true if tags forbid promotion.
    pub fn of_leader(
        (own, never_leads): (RaftId, bool),
        cluster: &'a ClusterState,
        sql: &'a SqlFacts,
        facts_of: impl Fn(&RaftId) -> Option<&'a Facts>,
    ) -> Option<Replica<'a>> {
        let leader = cluster.lease.as_ref().map(|lease| lease.holder).filter(|id| *id != own)?;
        let theirs = facts_of(&leader)?.sql.as_ref().filter(|sql| !sql.in_recovery)?;
        let chain = upstream_chain(cluster, own);
        let never_serves_consumers = never_leads || is_fed_by_archive(&chain);
        let is_direct = streams_from_leader(cluster, own);
        Some(Replica { chain, sql, leaders: &theirs.slots, never_serves_consumers, is_direct })
    }

    /// Records in `known` which copies exist and how far they have advanced.
    pub fn observe(&self, wanted: &[(String, Decoding)], known: &mut LogicalSlotTracker) {
        let names: Vec<&str> = wanted.iter().map(|(name, _)| name.as_str()).collect();
        match self.never_serves_consumers {
            true => known.observe_unusable(&names, &self.sql.slots, self.leaders),
            false => {
                known.observe(&names, &self.sql.slots, self.leaders, self.retained_catalog_xmin())
            }
        }
    }

    /// Returns the next action for each slot that needs one. A slot that PostgreSQL synchronizes
    /// needs none once the local slot of the same name is dropped. On a replica where no consumer
    /// will resume, the copies tracked in `known` are dropped.
    pub fn steps<'w>(
        &self,
        wanted: &'w [(String, Decoding)],
        known: &LogicalSlotTracker,
    ) -> Vec<(&'w str, &'w Decoding, Step)> {
        let next = |name: &str| {
            let own = named(&self.sql.slots, name);
            if self.never_serves_consumers {
                let idle = own.filter(|own| !own.physical && !own.active && !own.synced);
                return idle.filter(|_| known.is_managed(name)).map(|_| Step::Drop);
            }
            let leaders = named(self.leaders, name);
            if !self.is_direct && own.is_some_and(|own| own.synced) {
                // PostgreSQL no longer advances this copy. The restart for a copy clears the flag.
                return step(None, leaders, self.sql.replay_lsn);
            }
            if own.is_some_and(|own| self.is_superseded(own)) {
                return Some(Step::Drop);
            }
            let by_postgresql = self.is_direct && leaders.is_some_and(|slot| slot.failover);
            let due = step(own, leaders, self.sql.replay_lsn)?;
            (!by_postgresql || due != Step::Copy).then_some(due)
        };
        let due = wanted.iter().filter_map(|(name, of)| Some((name.as_str(), of, next(name)?)));
        due.collect()
    }

    /// Returns the non-permanent slots to drop so that PostgreSQL can synchronize the leader's. A
    /// slot without `failover` was created for a consumer on this standby, and is kept.
    pub fn superseded(&self, dynamic: &Dynamic) -> Vec<String> {
        let is_permanent =
            |slot: &Slot| dynamic.permanent_slots.iter().any(|p| p.name == slot.name);
        let is_kept = |slot: &Slot| is_permanent(slot) || slot.is_ignored(&dynamic.ignored_slots);
        let slots = self.sql.slots.iter().filter(|slot| slot.failover && !is_kept(slot));
        slots.filter(|slot| self.is_superseded(slot)).map(|slot| slot.name.clone()).collect()
    }

    /// Returns true for an idle logical slot that PostgreSQL will replace as soon as it is dropped.
    fn is_superseded(&self, own: &Slot) -> bool {
        let physical = self.chain.first().and_then(|it| named(self.leaders, &slot_name(&it.name)));
        let can_synchronize = self.is_direct && physical.is_some_and(|slot| slot.active);
        can_synchronize && !own.physical && !own.active && blocks_worker(own, self.leaders)
    }

    /// Returns the oldest transaction whose deleted catalog rows the leader retains for this
    /// replica, directly or through its upstream member, or 0 if the leader retains none.
    fn retained_catalog_xmin(&self) -> u32 {
        let names = self.chain.iter().map(|member| slot_name(&member.name));
        let mut slots = names.filter_map(|name| named(self.leaders, &name));
        slots.find(|slot| slot.active).map_or(0, |slot| slot.catalog_xmin)
    }
}

fn named<'a>(slots: &'a [Slot], name: &str) -> Option<&'a Slot> {
    slots.iter().find(|slot| slot.name == name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::cluster::failover::timelines::Timelines;
    use crate::cluster::state::{Lease, Purpose};
    use crate::postgres::wal::lsn::Lsn;

    fn slot(name: &str, confirmed: u64) -> Slot {
        let confirmed_flush_lsn = Lsn(confirmed);
        Slot { name: name.into(), confirmed_flush_lsn, catalog_xmin: 5, ..Slot::default() }
    }

    fn wanted() -> Vec<(String, Decoding)> {
        vec![(String::from("cdc"), Decoding { database: String::new(), plugin: String::new() })]
    }

    /// Runs the closure on the replica n2, whose leader n1 has a slot at LSN 50.
    fn with_replica<T>(
        tags: serde_json::Value,
        sql: &SqlFacts,
        observe: impl FnOnce(&Replica<'_>) -> T,
    ) -> T {
        let never_leads = tags["nofailover"] == true;
        let lease = Some(Lease::new(1, 1, 30_000, Purpose::Lead));
        let mut cluster = ClusterState { lease, ..ClusterState::default() };
        let member = Member { name: "n2".into(), tags: (&tags).into(), ..Member::default() };
        cluster.members.insert(2, member);
        let ours = Slot { physical: true, active: true, ..slot("n2", 0) };
        let theirs = SqlFacts { slots: vec![slot("cdc", 50), ours], ..SqlFacts::default() };
        let leader = Facts { sql: Some(theirs), ..Facts::default() };
        let facts_of = |id: &RaftId| (*id == 1).then_some(&leader);
        let replica = Replica::of_leader((2, never_leads), &cluster, sql, facts_of);
        observe(&replica.expect("the leader has reported facts"))
    }

    fn standby(server_version: u32, slots: Vec<Slot>) -> SqlFacts {
        let (in_recovery, replay_lsn) = (true, Lsn(90));
        SqlFacts { in_recovery, server_version, replay_lsn, slots, ..SqlFacts::default() }
    }

    /// Spec: SL-22, SL-30.
    #[test]
    fn copies_are_created_and_advanced_unless_postgresql_syncs() {
        let next = |version: u32, slots: Vec<Slot>| {
            let all = wanted();
            with_replica(json!({}), &standby(version, slots), |replica| {
                let steps = replica.steps(&all, &LogicalSlotTracker::default());
                steps.first().map(|(_, _, step)| *step)
            })
        };
        assert_eq!(next(150_000, vec![]), Some(Step::Copy));
        assert_eq!(next(150_000, vec![slot("cdc", 20)]), Some(Step::Advance(Lsn(50))));
        // The leader's slot lacks the `failover` property.
        assert_eq!(next(170_000, vec![]), Some(Step::Copy));
        assert_eq!(next(170_000, vec![slot("cdc", 20)]), Some(Step::Advance(Lsn(50))));
    }

    /// Runs the closure on a replica whose leader has the failover slots `cdc` and `sub`.
    fn with_failover_slots<T>(
        (is_direct, streams): (bool, bool),
        own: Vec<Slot>,
        observe: impl FnOnce(&Replica<'_>) -> T,
    ) -> T {
        let failover = |name: &str| Slot { failover: true, ..slot(name, 50) };
        let physical = Slot { physical: true, active: streams, ..slot("n2", 0) };
        let leaders = [failover("cdc"), failover("sub"), physical];
        with_replica(json!({}), &standby(170_000, own), |replica| {
            observe(&Replica { leaders: &leaders, is_direct, ..replica.clone() })
        })
    }

    #[test]
    fn permanent_copy_is_dropped_only_if_postgresql_replaces_it() {
        let next = |upstream: (bool, bool), own: Vec<Slot>| {
            with_failover_slots(upstream, own, |replica| {
                replica
                    .steps(&wanted(), &LogicalSlotTracker::default())
                    .first()
                    .map(|(_, _, step)| *step)
            })
        };
        let (direct, disconnected, cascading) = ((true, true), (true, false), (false, false));
        let synced = || vec![Slot { synced: true, ..slot("cdc", 20) }];
        assert_eq!((next(direct, vec![]), next(direct, synced())), (None, None));
        assert_eq!(next(direct, vec![slot("cdc", 50)]), Some(Step::Drop));
        for upstream in [disconnected, cascading] {
            assert_eq!(next(upstream, vec![slot("cdc", 20)]), Some(Step::Advance(Lsn(50))));
        }
        assert_eq!(next(cascading, vec![]), Some(Step::Copy));
        assert_eq!(next(cascading, synced()), Some(Step::Copy));
    }

    #[test]
    fn former_leaders_failover_slot_is_dropped_only_if_postgresql_replaces_it() {
        let sub = || Slot { failover: true, ..slot("sub", 50) };
        let is_dropped = |upstream, own: Slot, config: serde_json::Value| {
            let dynamic = Dynamic::from_value(Some(&config));
            !with_failover_slots(upstream, vec![own], |it| it.superseded(&dynamic)).is_empty()
        };
        assert!(is_dropped((true, true), sub(), json!({})));
        assert!(!is_dropped((true, false), sub(), json!({})));
        assert!(!is_dropped((true, true), sub(), json!({"ignore_slots": [{"name": "sub"}]})));
        for kept in [
            Slot { name: "other".into(), ..sub() },
            Slot { failover: false, ..sub() },
            Slot { synced: true, ..sub() },
            Slot { active: true, ..sub() },
        ] {
            assert!(!is_dropped((true, true), kept.clone(), json!({})), "{kept:?}");
        }
    }

    /// Otherwise a replica that is tagged while it has a copy would retain WAL until its disk is
    /// full.
    /// Spec: SL-11.
    #[test]
    fn copy_that_no_consumer_will_use_is_dropped() {
        let (all, mut known) = (wanted(), LogicalSlotTracker::default());
        let copied = standby(150_000, vec![slot("cdc", 50)]);
        let drops = |tags: serde_json::Value, known: &LogicalSlotTracker, own: Slot| {
            with_replica(tags, &standby(150_000, vec![own]), |replica| {
                replica.steps(&all, known).iter().any(|(_, _, step)| *step == Step::Drop)
            })
        };
        let never_leads = || json!({"nofailover": true});
        assert!(!drops(never_leads(), &known, slot("cdc", 50)), "the operator created the slot");
        with_replica(json!({}), &copied, |replica| replica.observe(&all, &mut known));
        assert!(!drops(json!({}), &known, slot("cdc", 50)));
        assert!(drops(never_leads(), &known, slot("cdc", 50)));
        assert!(drops(json!({"nostream": true}), &known, slot("cdc", 50)));
        let synced = Slot { synced: true, ..slot("cdc", 50) };
        assert!(
            !drops(never_leads(), &known, synced),
            "PostgreSQL advances a synced slot and does not allow dropping it"
        );
        known.drop_copy("cdc");
        assert!(drops(never_leads(), &known, slot("cdc", 50)), "the copy still exists");
        known.record_dropped("cdc");
        assert!(
            !drops(never_leads(), &known, slot("cdc", 50)),
            "the operator has since created a new slot"
        );
    }

    /// A member that follows the archive may become the leader. A slot created there would start
    /// after the consumer's position.
    /// Spec: SL-25.
    #[test]
    fn leader_without_copies_does_not_recreate_slots() {
        let (all, mut known) = (wanted(), LogicalSlotTracker::default());
        let mut sql = standby(150_000, vec![slot("cdc", 50)]);
        with_replica(json!({"nostream": true}), &sql, |replica| {
            replica.observe(&all, &mut known);
            assert!(replica.steps(&all, &known).is_empty(), "the operator created the slot");
        });
        (sql.in_recovery, sql.slots) = (false, vec![]);
        known.validate_on_leader(&["cdc"], &sql, &Timelines::default());
        assert!(known.is_lost("cdc") && !known.is_missing("cdc", &sql.slots));
        let synced = standby(170_000, vec![Slot { synced: true, ..slot("cdc", 50) }]);
        with_replica(json!({"nofailover": true}), &synced, |replica| {
            replica.observe(&all, &mut known)
        });
        assert!(
            known.is_ready("cdc"),
            "PostgreSQL has synchronized the slot, and the tag may be removed"
        );
    }

    /// The leader retains the rows through the physical slot that the replica streams from.
    #[test]
    fn deleted_rows_are_retained_only_while_replica_streams() {
        let sql = standby(150_000, vec![slot("cdc", 50)]);
        let is_ready = |is_streaming: bool| {
            with_replica(json!({}), &sql, |replica| {
                let active = |slot: &Slot| Slot { active: is_streaming, ..slot.clone() };
                let leaders: Vec<Slot> = replica.leaders.iter().map(active).collect();
                let mut known = LogicalSlotTracker::default();
                Replica { leaders: &leaders, ..replica.clone() }.observe(&wanted(), &mut known);
                known.is_ready("cdc")
            })
        };
        assert!(is_ready(true) && !is_ready(false));
    }
}
