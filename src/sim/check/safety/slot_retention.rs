//! Checks I-SL: the WAL that a slot retains for its client is also available on the next leader,
//! and no WAL is retained without a client.
//!
//! Only slot maintenance advances an inactive slot, so every maintenance round is checked on every
//! potential leader. No scenario therefore has to lose its leader at exactly the right moment. A
//! client's needs are derived from its actual WAL, not from the reports that other nodes have
//! received.
use std::collections::{BTreeMap, BTreeSet};

use crate::engine::world::World;
use crate::model::host::Host;
use crate::plan::PEER_SLOT;
use crate::postgres::slots::Slots;
use crate::postgres::wal::lsn_of;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::sql::Slot;
use surus_pure::cluster::slots::flushed_position;
use surus_pure::cluster::state::CopyId;
use surus_pure::node::slots::{Node, awaits_successor, keeps_unused_slots};
use surus_pure::postgres::slot::{ARCHIVE_SLOT, slot_name};
use surus_pure::postgres::wal::lsn::Lsn;

/// The state at the start of one slot maintenance round.
pub struct Round<'a> {
    /// The facts on which the node bases its decision.
    pub node: Node<'a>,
    /// The actual slots.
    pub slots: &'a Slots,
    /// The end of the WAL.
    pub end: Lsn,
    /// The LSN from which each client needs WAL, by slot name; see [`needs`].
    pub needs: &'a BTreeMap<String, Lsn>,
    /// The host's clock, in ms.
    pub now: Millis,
}

/// A condition that a slot must meet after a round.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Rule {
    /// The slot exists.
    Stays,
    /// The slot retains all WAL after this LSN, because its client does not have that WAL.
    Holds(Lsn),
    /// Unless active, the slot retains no WAL before this LSN, because its client has that WAL.
    Frees(Lsn),
    /// The slot is dropped, unless it is active.
    Goes,
}

/// Returns the LSN from which each client needs this node's WAL, by slot name. A member is omitted
/// if it has diverged, or if its data directory is not the copy that it reported to this node.
pub fn needs(world: &World, at: usize) -> BTreeMap<String, Lsn> {
    let mut needs = BTreeMap::new();
    let host = &world.hosts[at];
    let (Some(daemon), Some(ours)) = (&host.daemon, host.postgres.cluster()) else { return needs };
    let heard = daemon.core.received_facts();
    let has_reported = |other: &Host, copy: CopyId| {
        heard.values().any(|heard| heard.facts.name == other.name && heard.facts.copy == copy)
    };
    for other in world.hosts.iter().filter(|other| other.at != at) {
        let Some(theirs) = other.postgres.cluster() else { continue };
        let same = theirs.system_identifier == ours.system_identifier;
        if same && theirs.wal.agrees(&ours.wal) && has_reported(other, theirs.copy) {
            let both = theirs.wal.len().min(ours.wal.len());
            needs.insert(slot_name(&other.name), lsn_of(both));
        }
    }
    let archived = world.client.archived.filter(|(index, id)| ours.wal.has(*index, *id));
    if world.ctx.plan.has_peer() && world.remote.wal.is_prefix_of(&ours.wal) {
        needs.insert(PEER_SLOT.into(), world.remote.wal.lsn());
    }
    for slot in daemon.core.dynamic().permanent_slots.iter().filter(|it| it.name != PEER_SLOT) {
        needs.extend(archived.map(|(index, _)| (slot.name.clone(), lsn_of(index + 1))));
    }
    needs
}

/// Returns the rules that the slots must meet after this round. `unclaimed` lists the slots that no
/// client claims, with the time since which they have been unclaimed.
pub fn rules(round: &Round<'_>, unclaimed: &mut BTreeMap<String, Millis>) -> Vec<(String, Rule)> {
    let clients = clients(&round.node);
    count_unclaimed(round, &clients, unclaimed);
    if round.node.never_leads {
        return Vec::new();
    }
    let names: BTreeSet<&String> = round.slots.all.keys().chain(clients.keys()).collect();
    let mut rules = Vec::new();
    // I-AR covers the slot for the archive.
    let names = names.into_iter().filter(|name| *name != ARCHIVE_SLOT);
    for name in names.filter(|name| !is_for_other_role(&round.node, name)) {
        let ttl_ms = round.node.dynamic.member_slots_ttl_ms;
        let is_expired = unclaimed.get(name).is_some_and(|since| round.now >= since + ttl_ms);
        let of = match is_expired {
            true => vec![Rule::Goes],
            false => round.rules_of(name, clients.get(name).copied()),
        };
        rules.extend(of.into_iter().map(|rule| (name.clone(), rule)));
    }
    rules
}

/// Reports the first rule that the slots violate after the round.
pub fn broken(rules: &[(String, Rule)], slots: &Slots) -> Option<String> {
    rules.iter().find_map(|(name, rule)| {
        let slot = slots.all.get(name);
        let idle = slot.filter(|slot| !slot.active);
        let holds = match rule {
            Rule::Stays => slot.is_some(),
            Rule::Holds(from) => slot.is_none_or(|slot| slot.restart_lsn <= *from),
            Rule::Frees(until) => idle.is_none_or(|slot| slot.restart_lsn >= *until),
            Rule::Goes => idle.is_none(),
        };
        (!holds).then(|| {
            let state = slot.map_or("absent".into(), |slot| format!("at {}", slot.restart_lsn));
            let duty = match rule {
                Rule::Stays => String::from("exist"),
                Rule::Holds(from) => format!("retain the WAL from {from}"),
                Rule::Frees(until) => format!("release the WAL before {until}"),
                Rule::Goes => String::from("be dropped"),
            };
            format!("a maintenance round left slot {name} {state}, although it must {duty}")
        })
    })
}

impl Round<'_> {
    fn leads(&self) -> bool {
        let follows_remote = self.node.dynamic.standby_cluster.is_some();
        self.node.holds_lease && (!self.node.sql.in_recovery || follows_remote)
    }

    /// Returns the rules for an unexpired slot, given its client's value in [`clients`].
    fn rules_of(&self, name: &str, is_reachable: Option<bool>) -> Vec<Rule> {
        let (node, slot) = (&self.node, self.slots.all.get(name));
        let shown = named(&node.sql.slots, name);
        // A replica follows the leader's slot and does nothing without a leader.
        let leaders = match self.leads() {
            true => Some(shown),
            false => self.leaders_slots().map(|slots| named(slots, name)),
        };
        let mut rules = Vec::new();
        let is_due = is_reachable == Some(true) && shown.is_none() && leaders.is_some();
        let may_drop =
            is_reachable == Some(false) && leaders == Some(None) && !node.cluster.is_paused();
        if is_due || slot.is_some() && !may_drop {
            rules.push(Rule::Stays);
        }
        if let (Some(need), Some(slot)) = (self.needs.get(name), slot) {
            let has = |at: Lsn| at <= *need;
            let leader_has = leaders.is_none_or(|slot| slot.is_some_and(|s| has(s.restart_lsn)));
            // After a checkpoint unknown to the decision, a slot may have to start later.
            let is_known = self.slots.redo_lsn == node.sql.redo_lsn;
            if has(slot.restart_lsn) && leader_has && is_known {
                rules.push(Rule::Holds(*need));
            }
        }
        let free = match self.leads() {
            true => self.received(name),
            false if awaits_successor(*node) => None,
            false => leaders.flatten().map(|slot| slot.restart_lsn.min(node.sql.replay_lsn)),
        };
        let held = shown.filter(|slot| is_reachable.is_some() && !slot.active);
        if let (Some(free), Some(held)) = (free, held)
            && free > held.restart_lsn
        {
            rules.push(Rule::Frees(free.min(self.end)));
        }
        rules
    }

    fn leaders_slots(&self) -> Option<&[Slot]> {
        let leader = self.node.cluster.lease.as_ref()?.holder;
        let sql = self.node.heard.get(&leader)?.sql.as_ref()?;
        Some(&sql.slots)
    }

    /// Returns the LSN up to which the member that owns this slot reports having this node's WAL.
    fn received(&self, name: &str) -> Option<Lsn> {
        let mut members = self.node.cluster.members.iter();
        let (id, _) = members.find(|(_, member)| slot_name(&member.name) == name)?;
        flushed_position(self.node.heard.get(id)?.sql.as_ref(), self.node.sql)
    }
}

/// Returns the clients for which a potential leader keeps slots, by slot name. The value is false
/// for a member that has been unreachable for a while.
fn clients(node: &Node<'_>) -> BTreeMap<String, bool> {
    let mut clients: BTreeMap<String, bool> = BTreeMap::new();
    for (id, member) in &node.cluster.members {
        if *id != node.own && !member.witness && !member.tags.nostream() {
            *clients.entry(slot_name(&member.name)).or_default() |= !node.silent.contains(id);
        }
    }
    let own = slot_name(node.cluster.name_of(node.own).unwrap_or_default());
    let permanent = node.dynamic.permanent_slots.iter().filter(|slot| {
        slot.logical.is_none() && !is_for_other_role(node, &slot.name) && slot.name != own
    });
    clients.extend(permanent.map(|slot| (slot.name.clone(), true)));
    clients
}

/// Returns true if the slot's `cluster_type` is not the cluster's role. P11 covers such a slot.
fn is_for_other_role(node: &Node<'_>, name: &str) -> bool {
    let other = Some(node.dynamic.standby_cluster.is_none());
    node.dynamic.permanent_slots.iter().any(|it| it.name == name && it.in_standby_cluster == other)
}

/// Records since when each slot has been unclaimed, meaning that no member has its name or the
/// leader has not received that member's reports for a while. Time during a pause is not counted,
/// nor is the time in which the node may become the primary again.
fn count_unclaimed(
    round: &Round<'_>,
    clients: &BTreeMap<String, bool>,
    unclaimed: &mut BTreeMap<String, Millis>,
) {
    let node = &round.node;
    if keeps_unused_slots(*node) {
        return unclaimed.clear();
    }
    let waits = !round.leads() && !node.never_leads;
    let is_claimed =
        |slot: &Slot| clients.get(&slot.name).is_some_and(|is_reachable| *is_reachable || waits);
    let idle = node.sql.slots.iter().filter(|slot| !slot.active && !is_claimed(slot));
    let idle = idle.filter(|slot| !slot.is_ignored(&node.dynamic.ignored_slots));
    let names: BTreeSet<&String> = idle.map(|slot| &slot.name).collect();
    unclaimed.retain(|name, _| names.contains(name));
    for name in names {
        unclaimed.entry(name.clone()).or_insert(round.now);
    }
}

fn named<'a>(slots: &'a [Slot], name: &str) -> Option<&'a Slot> {
    slots.iter().find(|slot| slot.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use surus_pure::cluster::slots::Step;

    #[test]
    fn slot_rule_violations_are_reported() {
        let mut slots = Slots::none(10);
        let is_violation =
            |slots: &Slots, rule| broken(&[(String::from("n1"), rule)], slots).is_some();
        let at = lsn_of;
        assert!(is_violation(&slots, Rule::Stays) && !is_violation(&slots, Rule::Goes));
        slots.apply("n1", Step::Make, at(50));
        assert!(!is_violation(&slots, Rule::Stays) && is_violation(&slots, Rule::Goes));
        assert!(
            is_violation(&slots, Rule::Holds(at(9))) && !is_violation(&slots, Rule::Holds(at(10)))
        );
        assert!(
            is_violation(&slots, Rule::Frees(at(11))) && !is_violation(&slots, Rule::Frees(at(10)))
        );
        slots.confirm("n1", at(10));
        assert!(
            !is_violation(&slots, Rule::Frees(at(11))) && !is_violation(&slots, Rule::Goes),
            "the slot is active"
        );
    }
}
