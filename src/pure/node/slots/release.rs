//! Decides which slots must release the WAL or the dead rows that they retain.
use super::{Node, find_slot};
use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::cluster::slots::retention::{Space, WalUse, is_declared, retained_alone};
use crate::cluster::state::Member;
use crate::postgres::slot::{ARCHIVE_SLOT, slot_name};

/// Starts the name of the temporary slot that a delta copy holds on its source.
const DELTA_PREFIX: &str = "surus_delta_";

/// Something that keeps PostgreSQL from removing old WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retainer<'a> {
    Archiver,
    KeepSize,
    Summarizer,
    /// A slot that is not dropped now. A running base backup has one too.
    Slot(&'a str),
}

impl Retainer<'_> {
    /// Returns the warning for a disk that this retainer is about to fill.
    pub fn warning(self) -> String {
        let (cause, remedy) = match self {
            Retainer::Archiver => (
                "the WAL that is waiting for the archiver",
                "fix archive_command or archive_library (see pg_stat_archiver)",
            ),
            Retainer::KeepSize => ("the WAL of wal_keep_size", "lower that setting"),
            Retainer::Summarizer => {
                ("the WAL that is waiting for the WAL summarizer", "see the PostgreSQL log")
            }
            Retainer::Slot(name) => {
                return format!(
                    "the WAL of the replication slot {name} is about to fill the disk; let the \
                     slot's client catch up, enlarge the disk or drop the slot"
                );
            }
        };
        format!(
            "{cause} is about to fill the disk, and dropping a replication slot would not free \
             it; {remedy}, or enlarge the disk"
        )
    }
}

/// What must be done about the WAL that slots retain.
#[derive(Clone, Debug, PartialEq)]
pub enum RetentionDecision<'a> {
    /// No slot retains enough WAL to fill the disk.
    Harmless,
    /// No slot is dropped, and the operator must act on this cause.
    Warn(Retainer<'a>),
    Drop(Vec<&'a Slot>),
}

/// The state of the rule during one period of low disk space.
#[derive(Clone, Copy, Debug, Default)]
pub struct Shortage {
    /// True if the archiver was the cause. The outage that stopped the archiver often stopped a
    /// member too, which needs time to catch up after the archiver has.
    began_with_archiver: bool,
}

impl Shortage {
    /// Decides which slots are dropped because their WAL is about to fill the disk. A slot that the
    /// operator declared is never dropped. Neither is a slot whose WAL would be retained anyway.
    pub fn decide<'a>(
        &mut self,
        node: Node<'a>,
        space: Space,
        wal: WalUse,
    ) -> RetentionDecision<'a> {
        let space = Space { free: space.free.saturating_add(wal.recycled), ..space };
        let retained = |slot: &Slot| retained_alone(slot, node.sql);
        let oldest = node.sql.slots.iter().max_by_key(|slot| retained(slot));
        let Some(oldest) = oldest.filter(|slot| space.is_endangered_by(retained(slot))) else {
            return RetentionDecision::Harmless;
        };
        let (mut due, protected): (Vec<&Slot>, Vec<&Slot>) =
            node.sql.slots.iter().partition(|slot| is_expendable(node, slot));
        let slots = protected.into_iter().map(|slot| (retained(slot), Retainer::Slot(&slot.name)));
        let others = [(wal.kept, Retainer::KeepSize), (wal.unsummarized, Retainer::Summarizer)];
        let larger = |one: (u64, Retainer<'a>), other: (u64, Retainer<'a>)| {
            if other.0 > one.0 { other } else { one }
        };
        let (anyway, retainer) =
            slots.chain(others).fold((wal.unarchived, Retainer::Archiver), larger);
        due.retain(|slot| space.is_endangered_by(retained(slot).saturating_sub(anyway)));
        if !due.is_empty() && (!self.began_with_archiver || space.is_very_low()) {
            return RetentionDecision::Drop(due);
        }
        let cause =
            if anyway > retained(oldest) / 2 { retainer } else { Retainer::Slot(&oldest.name) };
        self.began_with_archiver |= cause == Retainer::Archiver;
        RetentionDecision::Warn(cause)
    }
}

/// Returns true for a slot that Surus keeps for a member or for the archive, and for a slot that
/// would be dropped after `member_slots_ttl` anyway. The first kind is included during a pause.
fn is_expendable(node: Node<'_>, slot: &Slot) -> bool {
    let is_for_member = slot.name.starts_with(DELTA_PREFIX)
        || node.cluster.members.values().any(|member| slot_name(&member.name) == slot.name);
    let is_unclaimed = !slot.active && !node.cluster.is_paused();
    let is_undeclared = !is_declared(slot, node.dynamic) && (is_for_member || is_unclaimed);
    slot.physical && (is_undeclared || slot.name == ARCHIVE_SLOT)
}

/// Returns the inactive member slots whose `xmin` protects no query, and only holds back VACUUM.
/// A member that has merely lost its connection may still run queries, so its slot is not returned.
///
/// The replacement loses nothing, so it does not matter whether something else holds back VACUUM
/// too. Waiting for that could be too late, because the next checkpoint makes a slot irreplaceable.
pub fn holding_back_vacuum(node: Node<'_>) -> Vec<String> {
    if node.cluster.is_paused() {
        return Vec::new();
    }
    let members = node.cluster.members.iter().filter_map(|(id, member)| {
        let slot = find_slot(&node.sql.slots, &slot_name(&member.name))?;
        let facts = node.heard.get(id)?;
        let is_needless = match facts.postmaster_alive {
            true => streams_elsewhere(node, member, facts.sql.as_ref()?),
            // The member's copies of logical slots need their catalog rows after its restart.
            false => slot.catalog_xmin == 0,
        };
        let is_idle = slot.physical && !slot.active && (slot.xmin, slot.catalog_xmin) != (0, 0);
        let is_ignored = slot.is_ignored(&node.dynamic.ignored_slots);
        // The slot is replaced by a new one, which cannot retain earlier WAL.
        let is_replaceable = retained_alone(slot, node.sql) == 0 && !is_ignored;
        (is_idle && is_needless && is_replaceable).then(|| slot.name.clone())
    });
    members.collect()
}

/// Returns true if the member streams, and its configured source is not this node. The member's
/// feedback then reaches the primary through the slot on that source.
fn streams_elsewhere(node: Node<'_>, member: &Member, sql: &SqlFacts) -> bool {
    let named = member.tags.replicatefrom().filter(|name| *name != member.name);
    let named = named.and_then(|name| node.cluster.member_named(&name)).map(|(id, _)| id);
    let source = named.or(node.cluster.lease.as_ref().map(|lease| lease.holder));
    sql.streams_on(node.sql.timeline) && source.is_some_and(|source| source != node.own)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use serde_json::json;

    use super::*;
    use crate::cluster::facts::Facts;
    use crate::cluster::state::{ClusterState, Lease, Pause, Purpose};
    use crate::config::{Dynamic, Tags};
    use crate::postgres::wal::lsn::Lsn;

    const GB: u64 = 1 << 30;

    /// Calls `decide` for the leader n1, whose last checkpoint is at 100 GB. n2 streams from the
    /// leader, n3 streams from n2, and PostgreSQL is stopped on n4.
    fn on_leader<T>(slots: &[Slot], is_paused: bool, decide: impl Fn(Node<'_>) -> T) -> T {
        let mut cluster = ClusterState {
            lease: Some(Lease::new(1, 1, 30_000, Purpose::Lead)),
            pause: is_paused.then(Pause::default),
            ..ClusterState::default()
        };
        let mut facts = BTreeMap::new();
        for id in 1..=4 {
            let tags = Tags::from(&json!({"replicatefrom": (id == 3).then_some("n2")}));
            let member = Member { name: format!("n{id}"), tags, ..Member::default() };
            cluster.members.insert(id, member);
            let replication_state = Some("streaming".into());
            let sql = SqlFacts { in_recovery: true, replication_state, ..SqlFacts::default() };
            let sql = (id != 4).then_some(sql);
            facts.insert(id, Facts { postmaster_alive: id != 4, sql, ..Facts::default() });
        }
        let declared = json!({"slots": {"tool": 0}, "ignore_slots": [{"name": "other"}]});
        let sql = SqlFacts { redo_lsn: Lsn(100 * GB), slots: slots.into(), ..SqlFacts::default() };
        decide(Node {
            own: 1,
            cluster: &cluster,
            heard: &facts.iter().map(|(id, facts)| (*id, facts)).collect(),
            silent: &BTreeSet::new(),
            holds_lease: true,
            dynamic: &Dynamic::from_value(Some(&declared)),
            sql: &sql,
            never_leads: false,
        })
    }

    fn behind(name: &str, gigabytes: u64) -> Slot {
        let restart_lsn = Lsn((100 - gigabytes) * GB);
        Slot { name: name.into(), physical: true, restart_lsn, ..Slot::default() }
    }

    fn dropped(slots: &[Slot], free_gb: u64, is_paused: bool) -> Vec<String> {
        let space = Space { free: free_gb * GB, size: 100 * GB };
        on_leader(slots, is_paused, |node| {
            match Shortage::default().decide(node, space, WalUse::default()) {
                RetentionDecision::Drop(due) => due.iter().map(|slot| slot.name.clone()).collect(),
                _ => Vec::new(),
            }
        })
    }

    /// Returns the verdict on a slot of n2 that retains 60 GB, for each amount of free space and use
    /// of pg_wal in turn.
    fn verdicts(rounds: &[(u64, WalUse)]) -> Vec<String> {
        on_leader(&[behind("n2", 60)], false, |node| {
            let mut shortage = Shortage::default();
            let decide = |(free_gb, wal): &(u64, WalUse)| match shortage.decide(
                node,
                Space { free: free_gb * GB, size: 100 * GB },
                *wal,
            ) {
                RetentionDecision::Harmless => String::from("harmless"),
                RetentionDecision::Warn(cause) => format!("{cause:?}"),
                RetentionDecision::Drop(_) => String::from("drop"),
            };
            rounds.iter().map(decide).collect()
        })
    }

    #[test]
    fn slot_is_dropped_only_if_that_frees_space() {
        let none = WalUse::default();
        for (wal, verdict) in [
            (WalUse { unarchived: 59 * GB, ..none }, "Archiver"),
            (WalUse { kept: 59 * GB, ..none }, "KeepSize"),
            (WalUse { unsummarized: 70 * GB, ..none }, "Summarizer"),
            (WalUse { recycled: 2 * GB, ..none }, "harmless"),
            (WalUse { unarchived: 20 * GB, kept: 40 * GB, ..none }, "drop"),
        ] {
            assert_eq!(verdicts(&[(9, wal)]), [verdict], "{wal:?}");
        }
    }

    #[test]
    fn member_gets_time_to_catch_up_after_archiver() {
        let none = WalUse::default();
        let rounds = [(9, WalUse { unarchived: 60 * GB, ..none }), (9, none), (4, none)];
        assert_eq!(verdicts(&rounds), ["Archiver", "Slot(\"n2\")", "drop"]);
    }

    #[test]
    fn member_slot_is_dropped_only_if_it_fills_the_disk() {
        let slots = [behind("n2", 60), behind("n3", 2)];
        assert_eq!(dropped(&slots, 9, false), ["n2"], "n3 is not the cause");
        assert_eq!(dropped(&slots, 9, true), ["n2"], "a pause must not stop the cluster");
        assert_eq!(dropped(&slots, 11, false), [""; 0], "the disk has enough space");
        assert_eq!(dropped(&[behind(ARCHIVE_SLOT, 60)], 9, true), [ARCHIVE_SLOT]);
        let slow = ["n2", "surus_delta_7"].map(|name| Slot { active: true, ..behind(name, 60) });
        assert_eq!(dropped(&slow, 9, false), ["n2", "surus_delta_7"]);
    }

    #[test]
    fn slots_of_the_operator_are_kept() {
        let logical = Slot { physical: false, ..behind("cdc", 60) };
        let in_use = Slot { active: true, ..behind("undeclared", 60) };
        for slot in [behind("tool", 60), behind("other", 60), logical, in_use] {
            let slots = [slot, behind("n2", 61)];
            assert_eq!(dropped(&slots, 2, false), [""; 0], "dropping n2 would free only 1 GB");
        }
        assert_eq!(dropped(&[behind("removed", 60)], 9, false), ["removed"]);
        assert_eq!(dropped(&[behind("removed", 60)], 9, true), [""; 0]);
    }

    #[test]
    fn xmin_is_cleared_unless_a_query_or_slot_copy_may_need_it() {
        let cleared = |active, catalog_xmin, is_paused| {
            let slot = |name| Slot { xmin: 700, catalog_xmin, active, ..behind(name, 0) };
            on_leader(&["n2", "n3", "n4", "tool"].map(slot), is_paused, holding_back_vacuum)
        };
        assert_eq!(cleared(false, 0, false), ["n3", "n4"], "n2 has only lost its connection");
        assert_eq!(cleared(false, 600, false), ["n3"]);
        assert_eq!([cleared(true, 0, false), cleared(false, 0, true)], [[""; 0]; 2]);
        assert_eq!(on_leader(&[behind("n3", 0)], false, holding_back_vacuum), [""; 0]);
        let lagging = Slot { xmin: 700, ..behind("n4", 1) };
        assert_eq!(on_leader(&[lagging], false, holding_back_vacuum), [""; 0], "it needs the WAL");
    }
}
