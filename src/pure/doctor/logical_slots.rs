//! Findings about slots that would not survive a failover, or that a failover has left behind.
use super::{Finding, warning};
use crate::api::snapshot::{Snapshot, valid_sql_facts};
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::facts::slot_copies::CopyState;
use crate::cluster::facts::sql::Slot;
use crate::cluster::slots::logical::{followed, lost_on};
use crate::cluster::slots::synchronization::{blocks_worker, streams_from_leader};
use crate::cluster::slots::undeclared::{are_copied, is_lasting};
use crate::postgres::slot::{reserved_slot, slot_name};
use crate::postgres::version::Version;
use crate::quoting::{ctl, drop_slot};

pub(super) fn findings(snapshot: &Snapshot) -> Vec<Finding> {
    let leader = snapshot.leader().and_then(|name| snapshot.heard(snapshot.id_of(name)?));
    let primary =
        leader.and_then(|heard| valid_sql_facts(&heard.facts)).filter(|sql| !sql.in_recovery);
    let Some(primary) = primary else { return Vec::new() };
    let followed = followed(snapshot.dynamic, &primary.slots);
    let is_followed = |slot: &Slot| followed.iter().any(|(name, _)| *name == slot.name);
    let slots = primary.slots.iter().filter(|slot| is_lasting(slot));
    let (copied, uncopied): (Vec<&Slot>, Vec<&Slot>) =
        slots.partition(|slot| slot.failover || is_followed(slot));

    let (mut found, mut has_successor) = (Vec::new(), false);
    for (id, member, heard) in snapshot.members() {
        let Some(facts) = heard.map(|heard| &*heard.facts).filter(|it| !it.nofailover()) else {
            continue;
        };
        let Some(standby) = valid_sql_facts(facts).filter(|sql| sql.in_recovery) else { continue };
        has_successor = true;
        let lost = lost_on(facts, primary, snapshot.dynamic);
        for slot in &copied {
            let own = standby.slots.iter().find(|own| own.name == slot.name && !own.lost);
            let is_usable = own
                .is_some_and(|own| own.synced || is_followed(slot) && !lost.contains(&slot.name));
            if !is_usable {
                let finding = missing_copy(snapshot, (id, facts), (slot, is_followed(slot)), own);
                found.push(finding.of(&member.name));
            }
        }
    }
    // While undeclared slots are copied, any other slot is ignored or is still being created.
    let is_reported = |slot: &&Slot| {
        has_successor
            && !are_copied(snapshot.dynamic)
            && !slot.is_ignored(&snapshot.dynamic.ignored_slots)
    };
    found.extend(uncopied.into_iter().filter(is_reported).map(not_copied));
    found
}

/// Reports the slots on standbys that retain rows, and that nothing has advanced since the last
/// promotion. Surus does not drop them at once, because a consumer may still return to that member.
pub(super) fn left_behind(snapshot: &Snapshot) -> Vec<Finding> {
    let Some(promotion) = snapshot.view.cluster.history.last() else { return Vec::new() };
    let members = snapshot.view.cluster.members.values().map(|member| slot_name(&member.name));
    let permanent = snapshot.dynamic.permanent_slots.iter().map(|slot| slot.name.clone());
    let primary = snapshot.primary_facts().and_then(valid_sql_facts);
    let copied = followed(snapshot.dynamic, primary.map_or(&[][..], |sql| &sql.slots));
    let copied = copied.into_iter().map(|(name, _)| name);
    let maintained: Vec<String> = members.chain(permanent).chain(copied).collect();
    let is_lost = |name: &str| snapshot.primary_facts().and_then(|it| it.slot_copy(name)).is_some();
    let is_left = |slot: &&Slot| {
        let is_idle = !slot.active && !slot.synced && !maintained.contains(&slot.name);
        let retains_rows = !slot.lost && (slot.xmin, slot.catalog_xmin) != (0, 0);
        is_idle && retains_rows && slot.restart_lsn.max(slot.confirmed_flush_lsn) <= promotion.lsn
    };
    let mut found = Vec::new();
    for (_, member, heard) in snapshot.members() {
        let sql = heard.and_then(|heard| valid_sql_facts(&heard.facts));
        let Some(standby) = sql.filter(|sql| sql.in_recovery) else { continue };
        for Slot { name, .. } in standby.slots.iter().filter(is_left) {
            let text = format!(
                "the replication slot {name} on this standby has not advanced since the last \
                 promotion; with hot_standby_feedback, it holds back VACUUM on the primary"
            );
            let remedy = match reserved_slot(Version(standby.server_version)) {
                Some(reserved) if reserved == name.as_str() => {
                    format!(
                        "restart PostgreSQL on this member with `{}`",
                        restart(snapshot, &member.name)
                    )
                }
                _ if is_lost(name) => String::from(
                    "the primary has lost the slot, and this copy is dropped after \
                     member_slots_ttl; until then, its consumer can resume after a switchover to \
                     this member if the copy was ready, or on the standby from PostgreSQL 16 on",
                ),
                _ => format!(
                    "unless its consumer will return to this member, run {} there",
                    drop_slot(name)
                ),
            };
            found.push(warning("slot_left_behind", text, remedy).of(&member.name));
        }
    }
    found
}

fn restart(snapshot: &Snapshot, member: &str) -> String {
    ctl("restart").operand(&snapshot.config.scope).operand(member).to_string()
}

fn not_copied(slot: &Slot) -> Finding {
    let name = &slot.name;
    warning(
        "slot_not_copied",
        format!("the logical slot {name} is not copied to the replicas; a failover would lose it"),
        "Surus copies it when all members run 0.11.0 or later and `use_slots` is true; if its \
         loss is acceptable, add it to `ignore_slots`",
    )
}

fn missing_copy(
    snapshot: &Snapshot,
    (member, facts): (RaftId, &Facts),
    (slot, is_followed): (&Slot, bool),
    own: Option<&Slot>,
) -> Finding {
    let name = &slot.name;
    let is_direct = streams_from_leader(&snapshot.view.cluster, member);
    let is_by_surus = is_followed && !(is_direct && slot.failover);
    let remedy = if is_direct
        && own.is_some_and(|own| blocks_worker(own, std::slice::from_ref(slot)))
    {
        format!(
            "a local slot of the same name stops PostgreSQL's slot synchronization; run {} on this \
             member",
            drop_slot(name)
        )
    } else if facts.slot_copy(name) == Some(CopyState::NameIsTaken) {
        format!(
            "this standby has its own slot of that name; give its consumer a slot with another \
             name, and run {} on this member",
            drop_slot(name)
        )
    } else if is_by_surus && !slot.has_known_database() {
        String::from(
            "Surus cannot connect to the slot's database unless its name is UTF-8; rename the \
             database, or add the slot to `ignore_slots`",
        )
    } else if is_by_surus && own.is_none() {
        let awaits_operator = !snapshot.dynamic.restarts_for_slots
            || facts.slot_copy(name) == Some(CopyState::AwaitsRestart);
        let when = match awaits_operator {
            true => format!("which you must request with `{}`", restart(snapshot, &facts.name)),
            false => "which happens when no client is running a statement".to_owned(),
        };
        format!(
            "the copy takes effect at a restart of this member, {when}; \
             if the member no longer has the slot's WAL, the consumer must advance first"
        )
    } else if is_direct || is_followed {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::state::HistoryRow;
    use crate::doctor::tests::{fixture, found};
    use crate::postgres::wal::lsn::Lsn;

    #[test]
    fn slot_that_a_former_primary_has_kept_is_reported() {
        let mut made = fixture();
        let (reason, timestamp, new_leader) = Default::default();
        let promotion = HistoryRow { timeline: 1, lsn: Lsn(50), reason, timestamp, new_leader };
        made.view.cluster.history.push(promotion);
        made.sql(2).server_version = 190_000;
        let mut remedies = |slot: Slot| -> Vec<String> {
            made.sql(2).slots = vec![slot];
            let left = found(&made).into_iter().filter(|finding| finding.id == "slot_left_behind");
            left.map(|finding| finding.remedy).collect()
        };
        let cdc = |at| {
            let confirmed_flush_lsn = Lsn(at);
            Slot { name: "cdc".into(), catalog_xmin: 7, confirmed_flush_lsn, ..Slot::default() }
        };
        let physical =
            |name: &str| Slot { name: name.into(), physical: true, xmin: 7, ..Slot::default() };
        assert!(remedies(cdc(50))[0].contains("pg_drop_replication_slot('cdc')"));
        assert!(remedies(physical("pg_conflict_detection"))[0].contains("surus ctl restart"));
        for harmless in [cdc(51), Slot { synced: true, ..cdc(50) }, physical("n3")] {
            assert_eq!(remedies(harmless), [""; 0]);
        }
    }
}
