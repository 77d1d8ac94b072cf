//! Findings about logical slots of the leader that would not survive a failover.
use super::{Finding, warning};
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::cluster::slots::logical::wanted;
use crate::cluster::slots::synchronization::{blocks_worker, streams_from_leader};
use crate::patroni::snapshot::{Snapshot, valid_sql_facts};

pub(super) fn findings(snapshot: &Snapshot) -> Vec<Finding> {
    let leader = snapshot.leader().and_then(|name| snapshot.heard(snapshot.id_of(name)?));
    let primary =
        leader.and_then(|heard| valid_sql_facts(&heard.facts)).filter(|sql| !sql.in_recovery);
    let Some(primary) = primary else { return Vec::new() };
    let permanent = wanted(snapshot.dynamic);
    let is_permanent = |slot: &Slot| permanent.iter().any(|(name, _)| *name == slot.name);
    // PostgreSQL names its short-lived table synchronization slots `pg_*`.
    let is_relevant = |slot: &&Slot| !slot.physical && !slot.lost && !slot.name.starts_with("pg_");
    let slots = primary.slots.iter().filter(is_relevant);
    let (copied, uncopied): (Vec<&Slot>, Vec<&Slot>) =
        slots.partition(|slot| slot.failover || is_permanent(slot));

    let (mut found, mut has_successor) = (Vec::new(), false);
    for (id, member, heard) in snapshot.members() {
        let Some(facts) = heard.map(|heard| &*heard.facts).filter(|it| !it.nofailover()) else {
            continue;
        };
        let Some(standby) = valid_sql_facts(facts).filter(|sql| sql.in_recovery) else { continue };
        has_successor = true;
        let is_ready = are_permanent_copies_ready(facts, standby, &is_permanent);
        for slot in &copied {
            let own = standby.slots.iter().find(|own| own.name == slot.name && !own.lost);
            let is_usable = own.is_some_and(|own| own.synced || is_permanent(slot) && is_ready);
            if !is_usable {
                let finding = missing_copy(snapshot, id, (slot, is_permanent(slot)), own);
                found.push(finding.of(&member.name));
            }
        }
    }
    let is_reported =
        |slot: &&Slot| has_successor && !slot.is_ignored(&snapshot.dynamic.ignored_slots);
    found.extend(uncopied.into_iter().filter(is_reported).map(not_copied));
    found
}

/// A member reports only how many of its copies of permanent slots are ready.
fn are_permanent_copies_ready(
    facts: &Facts,
    standby: &SqlFacts,
    is_permanent: &impl Fn(&Slot) -> bool,
) -> bool {
    facts.logical_slots_ready >= standby.slots.iter().filter(|slot| is_permanent(slot)).count()
}

fn not_copied(slot: &Slot) -> Finding {
    let name = &slot.name;
    warning(
        "slot_not_copied",
        format!("the logical slot {name} is not copied to the replicas; a failover would lose it"),
        "add it to `slots`, or enable its `failover` property (PostgreSQL 17 and later); if its loss \
         is acceptable, add it to `ignore_slots`",
    )
}

fn missing_copy(
    snapshot: &Snapshot,
    member: RaftId,
    (slot, is_permanent): (&Slot, bool),
    own: Option<&Slot>,
) -> Finding {
    let name = &slot.name;
    let is_direct = streams_from_leader(&snapshot.view.cluster, member);
    let remedy = if is_direct
        && own.is_some_and(|own| blocks_worker(own, std::slice::from_ref(slot)))
    {
        format!(
            "a local slot of the same name stops PostgreSQL's slot synchronization; run SELECT \
             pg_drop_replication_slot('{name}') on this member"
        )
    } else if is_direct || is_permanent {
        String::from(
            "a copy becomes usable after the slot's consumer has advanced; if it does not, check the \
             logs of Surus and PostgreSQL on this member",
        )
    } else {
        String::from(
            "PostgreSQL copies slots only to replicas that stream directly from the leader; add the \
             slot to `slots`, or tag this member `nofailover`",
        )
    };
    let text = format!(
        "this member has no usable copy of the logical slot {name}; a failover to it would lose \
         the slot"
    );
    warning("slot_copy_missing", text, remedy)
}
