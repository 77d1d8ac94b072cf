//! Compares a replica with its leader to decide what its copies of logical slots need.
//!
//! Invariant: a copy that nothing advances is dropped. Otherwise it would retain WAL on the replica
//! and deleted rows on the leader indefinitely. A slot that serves a consumer of the standby itself
//! is never advanced or dropped for an undeclared slot of the same name.
use super::cascade::{is_fed_by_archive, upstream_chain};
use super::logical::{LogicalSlotTracker, Origin, Step, followed, precedes, step};
use super::synchronization::{blocks_worker, streams_from_leader};
use super::undeclared::{are_copied, is_undeclared};
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::facts::slot_copies::CopyState;
use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::cluster::state::{ClusterState, Member};
use crate::config::{Decoding, Dynamic};
use crate::postgres::slot::slot_name;
use crate::postgres::version::{Feature, Version};

/// A replica, together with the slots that its leader last reported.
#[derive(Clone, Debug)]
pub struct Replica<'a> {
    /// The members through which the replica streams, starting with the replica itself.
    chain: Vec<&'a Member>,
    sql: &'a SqlFacts,
    leader: &'a Facts,
    primary: &'a SqlFacts,
    leaders: &'a [Slot],
    /// True if no copy may be dropped because the leader's report does not list its slot.
    keeps_copies: bool,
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
        let leader = facts_of(&leader)?;
        let primary = leader.sql.as_ref().filter(|sql| !sql.in_recovery)?;
        let chain = upstream_chain(cluster, own);
        let never_serves_consumers = never_leads || is_fed_by_archive(&chain);
        let is_direct = streams_from_leader(cluster, own);
        let is_reserve = |name| cluster.cutover().is_some_and(|record| record.is_reserve(name));
        // A report from an earlier timeline lacks the slots that were created since.
        let keeps_copies = cluster.is_paused()
            || primary.timeline < sql.timeline
            || cluster.name_of(own).is_some_and(is_reserve);
        Some(Replica {
            chain,
            sql,
            leader,
            primary,
            leaders: &primary.slots,
            keeps_copies,
            never_serves_consumers,
            is_direct,
        })
    }

    /// Updates `known`, and returns the next action for each slot that needs one, with the slot's
    /// name and database. `is_adopted` is true if another program has started the server.
    pub fn plan(
        &self,
        dynamic: &Dynamic,
        is_adopted: bool,
        known: &mut LogicalSlotTracker,
    ) -> Vec<(String, String, Step)> {
        let wanted = followed(dynamic, self.leaders);
        let names: Vec<&str> = wanted.iter().map(|(name, _)| name.as_str()).collect();
        let own = || self.sql.slots.iter().filter(|slot| !slot.physical);
        let copies = own().filter(|slot| is_undeclared(slot, dynamic) && self.is_copy(slot));
        known.classify(dynamic, names.iter().copied().chain(copies.map(|it| it.name.as_str())));
        names.iter().for_each(|name| self.identify(name, known));
        self.observe(&wanted, known);
        known.record_missing_copies(&self.sql.slots);
        known.record_positions(self.primary, self.sql);
        if are_copied(dynamic) {
            known.inherit(&names, is_adopted);
        }
        let steps = self.steps(&wanted, known).into_iter();
        // Nothing could advance a copy in a database whose name is unknown.
        let steps = steps.filter(|(_, of, _)| !of.database.contains(char::REPLACEMENT_CHARACTER));
        let mut steps: Vec<_> =
            steps.map(|(name, of, step)| (name.to_owned(), of.database.clone(), step)).collect();
        for slot in own().filter(|slot| !names.contains(&slot.name.as_str())) {
            if self.is_obsolete(slot, known) {
                steps.push((slot.name.clone(), slot.database.clone(), Step::Drop));
            }
        }
        steps
    }

    fn decodes(&self) -> bool {
        Version(self.sql.server_version).has(Feature::DECODING_ON_STANDBYS)
    }

    /// Returns true if a primary has created the slot. Before version 16, a standby cannot.
    fn is_copy(&self, own: &Slot) -> bool {
        own.is_copy || own.synced || !self.decodes()
    }

    /// Records whether the local slot with the name of an undeclared slot is its copy.
    fn identify(&self, name: &str, known: &mut LogicalSlotTracker) {
        let (own, origin) = (named(&self.sql.slots, name), known.origin(name));
        let is_local = own.is_some_and(|own| {
            // Surus 0.10.0 did not mark the copies of permanent slots.
            let was_permanent = origin == Some(Origin::Withdrawn) && known.is_managed(name);
            // Surus never advances a copy beyond the leader's slot, so a consumer is reading it.
            let is_passed = |theirs: &Slot| own.confirmed_flush_lsn > theirs.confirmed_flush_lsn;
            let is_read = self.decodes()
                && own.active
                && !own.synced
                && named(self.leaders, name).is_some_and(is_passed);
            origin == Some(Origin::Local) || is_read || !(self.is_copy(own) || was_permanent)
        });
        if is_local {
            known.set_origin(name, Origin::Local);
        } else if origin != Some(Origin::Withdrawn) {
            known.set_origin(name, Origin::Consumer);
        }
    }

    /// Returns true for the copy of an undeclared slot that is gone or needs no copies any more.
    ///
    /// A leader also lacks a slot that it has lost at its promotion. A copy that the consumer could
    /// still read is then the only source of its changes, and is marked as stranded instead.
    fn is_obsolete(&self, own: &Slot, known: &mut LogicalSlotTracker) -> bool {
        let (name, theirs) = (own.name.as_str(), named(self.leaders, &own.name));
        let Some(origin) = known.origin(name).filter(|it| *it != Origin::Local) else {
            return false;
        };
        let is_lost = theirs.is_none()
            && self.leader.slot_copy(name).is_some_and(|state| state != CopyState::Ready);
        let is_readable = (known.is_ready(name) || self.decodes())
            && !own.lost
            && !known.is_ahead_of(name, self.primary);
        if is_lost && is_readable && origin != Origin::Withdrawn {
            known.set_origin(name, Origin::Stranded);
            return false;
        }
        // A rule of `ignore_slots` only seems to match while the database is unknown.
        let is_certain = !self.keeps_copies && theirs.is_none_or(Slot::has_known_database);
        is_certain && !own.active && !own.synced
    }

    /// Records in `known` which copies exist and how far they have advanced.
    fn observe(&self, wanted: &[(String, Decoding)], known: &mut LogicalSlotTracker) {
        let mut names: Vec<&str> = wanted.iter().map(|(name, _)| name.as_str()).collect();
        if self.never_serves_consumers {
            return known.observe_unusable(&names, &self.sql.slots, self.leaders);
        }
        let kept = self.retained_catalog_xmin();
        if kept == 0 && self.has_retaining_slot() {
            let is_intact = |name: &str| named(&self.sql.slots, name).is_some_and(|it| !it.lost);
            let is_copy = |name: &str| known.origin(name) != Some(Origin::Local);
            names.retain(|name| !(known.is_ready(name) && is_intact(name) && is_copy(name)));
        }
        known.observe(&names, &self.sql.slots, self.leaders, kept);
    }

    /// Returns the next action for each slot that needs one. A slot that PostgreSQL synchronizes
    /// needs none once the local slot of the same name is dropped. On a replica where no consumer
    /// will resume, the copies tracked in `known` are dropped.
    fn steps<'w>(
        &self,
        wanted: &'w [(String, Decoding)],
        known: &LogicalSlotTracker,
    ) -> Vec<(&'w str, &'w Decoding, Step)> {
        let next = |name: &str| {
            let own = named(&self.sql.slots, name);
            if known.origin(name) == Some(Origin::Local) {
                return None;
            }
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
            if own.zip(leaders).is_some_and(|(own, theirs)| self.has_lost_two_phase(own, theirs)) {
                return Some(Step::Drop);
            }
            let by_postgresql = self.is_direct && leaders.is_some_and(|slot| slot.failover);
            let due = step(own, leaders, self.sql.replay_lsn)
                .or_else(|| self.repeated_step(own?, leaders?, known))?;
            (!by_postgresql || due != Step::Copy).then_some(due)
        };
        let due = wanted.iter().filter_map(|(name, of)| Some((name.as_str(), of, next(name)?)));
        due.collect()
    }

    /// Returns true if the leader's slot was altered or created again without two-phase decoding.
    /// A leader that reports its copies also reports that property.
    fn has_lost_two_phase(&self, own: &Slot, leaders: &Slot) -> bool {
        let is_idle = !own.active && !own.synced;
        self.leader.slot_copies.is_some() && is_idle && own.two_phase && !leaders.two_phase
    }

    /// Returns the action for an idle copy that is at the position of the leader's slot.
    ///
    /// An advance raises `catalog_xmin` only to the first value that it finds in the WAL. A second
    /// advance to the same position raises it to the last, so the consumer need not continue.
    fn repeated_step(
        &self,
        own: &Slot,
        leaders: &Slot,
        known: &LogicalSlotTracker,
    ) -> Option<Step> {
        let is_idle = !own.active && !own.physical && !own.synced && !leaders.physical;
        let is_behind = !known.is_ready(&own.name)
            && precedes(own.catalog_xmin, leaders.catalog_xmin)
            && own.confirmed_flush_lsn <= self.sql.replay_lsn;
        (is_idle && !leaders.lost && is_behind).then_some(Step::Advance(own.confirmed_flush_lsn))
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

    /// Returns true if the leader still retains the rows for this replica while it reconnects. A
    /// ready copy then stays ready.
    fn has_retaining_slot(&self) -> bool {
        let own = self.chain.first().and_then(|it| named(self.leaders, &slot_name(&it.name)));
        self.is_direct && own.is_some_and(|slot| !slot.lost && slot.catalog_xmin != 0)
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
