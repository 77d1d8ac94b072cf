//! Maintains the logical slots that survive a leader change: the permanent and the undeclared ones.
//!
//! A logical decoding consumer can resume on the new leader only if the slot exists there, together
//! with the WAL and catalog rows that it needs. Up to PostgreSQL 16, a replica copies the slot's
//! file from the leader and advances the copy along with the leader's slot. Since version 17,
//! PostgreSQL does this itself for slots with the `failover` property, on replicas that stream
//! directly from the leader.
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::undeclared::needs_copies;
use crate::cluster::facts::Facts;
use crate::cluster::facts::slot_copies::{CopyState, SlotCopies};
use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::cluster::failover::timelines::Timelines;
use crate::config::{Decoding, Dynamic};
use crate::postgres::wal::lsn::Lsn;

/// The action required on a replica's copy of a leader's slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Copy the slot from the leader, which requires a restart.
    Copy,
    /// Drop the copy because it is unusable or obsolete. A slot that is needed is copied again.
    Drop,
    /// Advance the copy to this LSN.
    Advance(Lsn),
}

/// Returns the permanent logical slots. A standby cluster has none, because it has no primary to
/// decode on.
pub fn wanted(dynamic: &Dynamic) -> Vec<(String, Decoding)> {
    let slots = dynamic.permanent_slots.iter().filter(|_| dynamic.standby_cluster.is_none());
    slots.filter_map(|slot| Some((slot.name.clone(), slot.logical.clone()?))).collect()
}

/// Returns the slots that need copies: the permanent ones, and the primary's undeclared ones.
pub fn followed(dynamic: &Dynamic, primary: &[Slot]) -> Vec<(String, Decoding)> {
    let undeclared = primary.iter().filter(|slot| needs_copies(slot, dynamic)).map(|slot| {
        let (database, plugin) = (slot.database.clone(), slot.plugin.clone());
        (slot.name.clone(), Decoding { database, plugin })
    });
    wanted(dynamic).into_iter().chain(undeclared).collect()
}

/// Returns the names of the `slots` whose consumers could not resume on this member. A member on
/// Surus 0.10.0 reports only a number, which is attributed to the copies that it has.
pub(crate) fn unready(member: &Facts, slots: &[(String, Decoding)]) -> Vec<String> {
    let mut names: Vec<String> = slots.iter().map(|(name, _)| name.clone()).collect();
    if member.slot_copies.is_some() {
        names.retain(|name| member.slot_copy(name) != Some(CopyState::Ready));
        return names;
    }
    let own = member.sql.as_ref().map_or(&[][..], |sql| &sql.slots);
    names.sort_by_key(|name| own.iter().all(|slot| slot.name != *name));
    names.split_off(member.logical_slots_ready.min(names.len()))
}

/// Returns the names of the primary's slots that a promotion of `member` would lose.
pub(crate) fn lost_on(member: &Facts, primary: &SqlFacts, dynamic: &Dynamic) -> Vec<String> {
    let mut slots = followed(dynamic, &primary.slots);
    slots.retain(|(name, _)| primary.slots.iter().any(|it| it.name == *name && !it.physical));
    unready(member, &slots)
}

/// Returns a replica's next action for one slot. A slot cannot be advanced beyond `replayed`.
pub fn step(own: Option<&Slot>, leaders: Option<&Slot>, replayed: Lsn) -> Option<Step> {
    let leaders = leaders.filter(|slot| !slot.physical && !slot.lost)?;
    let Some(own) = own else { return Some(Step::Copy) };
    if own.active || own.physical || own.synced {
        return None;
    }
    let are_known = own.has_known_database() && leaders.has_known_database();
    let is_other = own.plugin != leaders.plugin || are_known && own.database != leaders.database;
    // A subscription enables two-phase decoding after the slot was created. A leader on Surus 0.10.0
    // never reports it, so the opposite difference proves nothing.
    if own.lost || is_other || leaders.two_phase && !own.two_phase {
        return Some(Step::Drop);
    }
    let to = leaders.confirmed_flush_lsn.min(replayed);
    (to > own.confirmed_flush_lsn).then_some(Step::Advance(to))
}

/// A node's record of the logical slots that need copies, which persists across daemon restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogicalSlotTracker {
    slots: BTreeMap<String, State>,
    /// True if the node followed a leader at the last update. Its copies must be validated when it
    /// becomes the leader.
    follows: bool,
    /// The timeline on which this node last led, or 0 if its slots have changed since then.
    #[serde(default)]
    led_on: u32,
    /// The entries of `slots` that the configuration does not list.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    undeclared: BTreeMap<String, Origin>,
    /// The positions that consumers had confirmed beyond this replica's WAL at the last report.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    ahead: BTreeMap<String, Lsn>,
    /// The slots for which this replica does not restart, because they preceded its adoption.
    /// `None` until the replica has seen the primary's slots.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    inherited: Option<BTreeSet<String>>,
}

/// What a slot is that the configuration does not list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Origin {
    /// Its consumer has created it on a primary.
    Consumer,
    /// It was removed from `slots`, and expires on the primary when it is unused.
    Withdrawn,
    /// The primary has lost it at its promotion, but the consumer could still read the local copy.
    /// That copy expires when it is unused.
    Stranded,
    /// The local slot is no copy, but serves a consumer of this standby.
    Local,
}

/// The state of one slot on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    /// The transaction ID that the local copy must reach, because catalog rows deleted before it
    /// may have been removed. `None` if the leader does not retain rows for this node yet.
    needs: Option<u32>,
    /// True if a consumer can resume from the local copy.
    ready: bool,
    /// True if the previous leader had the slot but the local copy was unusable, so that the
    /// consumer must start over.
    lost: bool,
    /// True if the local copy was dropped. A later slot of this name was created by the operator.
    dropped: bool,
}

impl LogicalSlotTracker {
    /// Updates the state from a replica's slots and its leader's slots. Slots that are neither
    /// configured nor present are forgotten. `kept` is the oldest transaction whose deleted rows
    /// the leader retains for this replica, or 0 if it retains none.
    pub fn observe(&mut self, wanted: &[&str], own: &[Slot], leaders: &[Slot], kept: u32) {
        (self.follows, self.led_on) = (true, 0);
        for name in wanted {
            let named = |slot: &&Slot| slot.name == **name && !slot.physical;
            let Some(theirs) = leaders.iter().find(named) else { continue };
            let is_copy = self.origin(name) != Some(Origin::Local);
            let state = self.slots.entry((*name).to_owned()).or_default();
            (state.lost, state.dropped) = (false, false);
            let copy = own.iter().find(named).filter(|_| is_copy);
            let Some(own) = copy.filter(|own| kept != 0 || own.synced) else {
                *state = State::default();
                continue;
            };
            let needs = *state.needs.get_or_insert(theirs.catalog_xmin);
            state.ready |= own.synced || !precedes(own.catalog_xmin, needs);
        }
        self.forget(wanted, own);
    }

    /// Updates the state on a replica on which no consumer will resume. If this replica ever
    /// becomes the leader, the previous leader's slots are treated as lost and are not recreated.
    pub fn observe_unusable(&mut self, wanted: &[&str], own: &[Slot], leaders: &[Slot]) {
        (self.follows, self.led_on) = (true, 0);
        let is_present =
            |name: &str| leaders.iter().any(|slot| slot.name == name && !slot.physical);
        for name in wanted.iter().filter(|name| is_present(name)) {
            let ready = own.iter().any(|slot| slot.name == **name && slot.synced);
            // An existing slot that was never a copy belongs to the operator.
            let new = State { dropped: true, ..State::default() };
            let state = self.slots.entry((*name).to_owned()).or_insert(new);
            *state = State { ready, dropped: state.dropped, ..State::default() };
        }
        self.forget(wanted, own);
    }

    /// Records which of the `found` slots the configuration does not list. A slot that the operator
    /// declares after its loss is created again.
    pub(super) fn classify<'a>(&mut self, dynamic: &Dynamic, found: impl Iterator<Item = &'a str>) {
        let declared = wanted(dynamic);
        for (name, _) in &declared {
            let is_gone = self.is_lost(name) && !self.is_managed(name);
            if self.undeclared.remove(name).is_some() && is_gone {
                self.slots.remove(name);
            }
        }
        let declared = BTreeSet::from_iter(declared.iter().map(|(name, _)| name.as_str()));
        for name in found.filter(|name| !declared.contains(name)) {
            let origin = if self.is_managed(name) { Origin::Withdrawn } else { Origin::Consumer };
            self.undeclared.entry(name.to_owned()).or_insert(origin);
            self.slots.entry(name.to_owned()).or_default();
        }
    }

    /// Returns what an undeclared slot is, or `None` for a permanent or unknown slot.
    pub(super) fn origin(&self, name: &str) -> Option<Origin> {
        self.undeclared.get(name).copied()
    }

    /// Changes what an undeclared slot is.
    pub(super) fn set_origin(&mut self, name: &str, origin: Origin) {
        self.undeclared.entry(name.to_owned()).and_modify(|known| *known = origin);
    }

    /// Records which undeclared slots have no copy among a replica's slots. After a promotion, a
    /// slot of such a name belongs to its consumer.
    pub(super) fn record_missing_copies(&mut self, own: &[Slot]) {
        for (name, state) in &mut self.slots {
            if let Some(origin) = self.undeclared.get(name) {
                state.dropped = *origin == Origin::Local || own.iter().all(|it| it.name != *name);
            }
        }
    }

    /// Records the consumers that have confirmed WAL of `primary` that this replica lacks. Some
    /// consumers confirm a position beyond the end of the WAL.
    pub fn record_positions(&mut self, primary: &SqlFacts, own: &SqlFacts) {
        let is_replica = self.follows && self.led_on == 0;
        for slot in primary.slots.iter().filter(|it| self.slots.contains_key(&it.name)) {
            let at = slot.confirmed_flush_lsn.min(primary.flush_lsn);
            match is_replica && at > own.position() {
                true => self.ahead.insert(slot.name.clone(), at),
                false => self.ahead.remove(&slot.name),
            };
        }
    }

    /// Returns true if a consumer was ahead of this replica at the last report.
    pub fn has_consumer_ahead(&self) -> bool {
        !self.ahead.is_empty()
    }

    /// Returns true if the slot's consumer has received WAL that the timeline of `primary` lacks.
    pub(super) fn is_ahead_of(&self, name: &str, primary: &SqlFacts) -> bool {
        self.ahead.get(name).zip(primary.left).is_some_and(|(at, left)| *at > left.at)
    }

    /// Returns true until [`Self::inherit`] has run on this replica.
    pub fn lacks_survey(&self) -> bool {
        self.inherited.is_none()
    }

    /// Records the slots that the primary has when this replica first sees it. An adoption restarts
    /// no replica, so the copies on an adopted one wait for its next start.
    pub(super) fn inherit(&mut self, wanted: &[&str], is_adopted: bool) {
        let first = || wanted.iter().filter(|_| is_adopted).map(|it| (*it).to_owned()).collect();
        let names = BTreeSet::from_iter(wanted.iter().copied());
        self.inherited.get_or_insert_with(first).retain(|name| names.contains(name.as_str()));
    }

    /// Returns true if this replica must not restart automatically for the slot.
    pub fn awaits_operator(&self, name: &str) -> bool {
        self.inherited.as_ref().is_some_and(|names| names.contains(name))
    }

    /// Records a start as a standby, and returns the slots whose staged copies it may install.
    pub fn begin_start(&mut self, dynamic: &Dynamic) -> Vec<String> {
        self.inherited.iter_mut().for_each(BTreeSet::clear);
        let declared = wanted(dynamic).into_iter().map(|(name, _)| name);
        declared.chain(self.undeclared.keys().cloned()).collect()
    }

    /// Forgets the undeclared slots, because another rule decides on them.
    pub fn forget_undeclared(&mut self) {
        for name in std::mem::take(&mut self.undeclared).into_keys() {
            self.slots.remove(&name);
            self.ahead.remove(&name);
        }
    }

    /// Records that this former leader now follows another member. Its slots remain at their old
    /// positions, while the new leader may remove rows that they need. They become ready again once
    /// they have caught up.
    pub fn follow(&mut self) {
        self.follows = true;
        self.slots.values_mut().filter(|s| !s.lost).for_each(|state| *state = State::default());
    }

    /// Records that a replica's copy is about to be dropped. If this node has become the leader in
    /// the meantime, the slot is lost, so that it is not created again.
    pub fn drop_copy(&mut self, name: &str) {
        if let Some(state) = self.slots.get_mut(name) {
            *state = State { lost: !self.follows, ..State::default() };
        }
    }

    /// Updates the state from a leader's slots, and returns the names of the slots to drop.
    pub fn update_on_leader(
        &mut self,
        dynamic: &Dynamic,
        sql: &SqlFacts,
        begun: &Timelines,
    ) -> Vec<String> {
        // A copy may have been installed or synchronized since the last round.
        for slot in sql.slots.iter().filter(|slot| self.follows && (slot.is_copy || slot.synced)) {
            let is_tracked = self.origin(&slot.name).is_some_and(|it| it != Origin::Local);
            if let Some(state) = self.slots.get_mut(&slot.name).filter(|it| is_tracked && !it.lost)
            {
                state.dropped = false;
                state.ready |= slot.synced && self.led_on == 0;
            }
        }
        let wanted = followed(dynamic, &sql.slots);
        let names: Vec<&str> = wanted.iter().map(|(name, _)| name.as_str()).collect();
        // A slot that this node has never tracked was not dropped before the promotion.
        let new: Vec<&str> =
            names.iter().copied().filter(|name| !self.slots.contains_key(*name)).collect();
        self.classify(dynamic, names.iter().copied());
        new.iter().for_each(|name| self.keep(name));
        let others = self.undeclared.values_mut().filter(|it| **it != Origin::Withdrawn);
        others.for_each(|origin| *origin = Origin::Consumer);
        let to_drop = self.validate_on_leader(&names, sql, begun);
        // A slot that needs no copies any more is left to the operator.
        let (undeclared, followed) = (&self.undeclared, BTreeSet::from_iter(names.iter().copied()));
        self.slots.retain(|name, state| {
            state.lost
                || followed.contains(name.as_str())
                || undeclared.get(name) != Some(&Origin::Consumer)
        });
        self.forget(&names, &sql.slots);
        (self.ahead, self.inherited) = (BTreeMap::new(), None);
        to_drop
    }

    /// Validates a leader's slots and returns the names of the slots to drop. A node whose timeline
    /// branches directly off the timeline on which it last led has replayed no other leader's WAL,
    /// so its slots remain valid. This does not apply if it has followed another leader since, or
    /// if `begun` shows that another leader started a timeline while this node was down. A consumer
    /// that read from that leader would skip the same amount of WAL here.
    ///
    /// A copy is also invalid if its consumer is known to have received WAL that is now lost.
    pub(super) fn validate_on_leader(
        &mut self,
        wanted: &[&str],
        sql: &SqlFacts,
        begun: &Timelines,
    ) -> Vec<String> {
        let has_left = sql.left.is_none_or(|left| left.timeline == self.led_on);
        let continues = self.led_on != 0 && (has_left || sql.timeline == self.led_on);
        if self.follows && continues && !begun.began_between(self.led_on, sql.timeline) {
            self.slots.values_mut().filter(|s| !s.lost).for_each(|state| state.ready = true);
        }
        let overtaken = self.ahead.keys().filter(|name| self.is_ahead_of(name, sql));
        for name in overtaken.cloned().collect::<Vec<_>>() {
            self.slots.entry(name).and_modify(|state| state.ready = false);
        }
        let to_drop = self.lead(wanted, &sql.slots);
        self.led_on = if self.slots.is_empty() { 0 } else { sql.timeline };
        to_drop
    }

    /// Validates a leader's slots without considering timelines. After a promotion, copies from
    /// which no consumer can resume are returned for dropping. These copies and the missing slots
    /// are treated as lost from then on.
    fn lead(&mut self, wanted: &[&str], own: &[Slot]) -> Vec<String> {
        let is_present = |name: &str| own.iter().any(|slot| slot.name == name && !slot.physical);
        let was_following = std::mem::replace(&mut self.follows, false);
        for (name, state) in &mut self.slots {
            if was_following && !state.lost && !(state.ready && is_present(name)) {
                let dropped = state.dropped && self.undeclared.contains_key(name);
                *state = State { lost: true, dropped, ..State::default() };
            }
            state.dropped |= state.lost && !is_present(name);
        }
        for name in wanted.iter().filter(|name| is_present(name)) {
            let state = self.slots.entry((*name).to_owned()).or_default();
            if !state.lost || state.dropped {
                *state = State { ready: true, ..State::default() };
            }
        }
        self.forget(wanted, own);
        let is_due =
            |(name, state): &(&String, &State)| state.lost && !state.dropped && is_present(name);
        self.slots.iter().filter(is_due).map(|(name, _)| name.clone()).collect()
    }

    /// Marks a slot as ready because the operator accepts the consequences for its consumer.
    pub fn keep(&mut self, name: &str) {
        if let Some(state) = self.slots.get_mut(name) {
            *state = State { ready: true, ..State::default() };
        }
    }

    /// Records that a copy that was not ready was dropped before a promotion. Its consumer can
    /// connect as soon as the promotion completes, and may create a new slot before the next poll.
    pub fn mark_lost(&mut self, name: &str) {
        let lost = State { lost: true, dropped: true, ..State::default() };
        self.slots.insert(name.to_owned(), lost);
    }

    /// Records that a slot was dropped here. A slot of this name that appears later was created by
    /// the operator or by its consumer.
    pub fn record_dropped(&mut self, name: &str) {
        if let Some(state) = self.slots.get_mut(name) {
            state.dropped = true;
        }
    }

    /// A leader remembers the undeclared slots that it has lost, so that the replicas can tell them
    /// from slots that were dropped.
    fn forget(&mut self, wanted: &[&str], own: &[Slot]) {
        let existing = own.iter().map(|slot| slot.name.as_str());
        let kept = BTreeSet::from_iter(wanted.iter().copied().chain(existing));
        self.slots.retain(|name, state| {
            let is_undeclared = self.undeclared.get(name) == Some(&Origin::Consumer);
            let is_missed = state.lost && is_undeclared && !self.follows;
            kept.contains(name.as_str()) || is_missed
        });
        self.undeclared.retain(|name, _| self.slots.contains_key(name));
        self.ahead.retain(|name, _| self.slots.contains_key(name));
    }

    /// Returns true if the leader must create this slot. Only the operator recreates a lost slot.
    pub fn is_missing(&self, name: &str, own: &[Slot]) -> bool {
        !own.iter().any(|slot| slot.name == name) && !self.is_lost(name)
    }

    /// Returns true if the previous leader had this slot and this leader must not recreate it,
    /// because its consumer would silently miss changes.
    pub fn is_lost(&self, name: &str) -> bool {
        self.slots.get(name).is_some_and(|state| state.lost)
    }

    /// Returns the names of the slots for which [`Self::is_lost`] holds.
    pub fn lost(&self) -> impl Iterator<Item = &str> {
        self.slots.keys().map(String::as_str).filter(|name| self.is_lost(name))
    }

    /// Returns true if a consumer can resume from the local copy.
    pub fn is_ready(&self, name: &str) -> bool {
        self.slots.get(name).is_some_and(|state| state.ready)
    }

    /// Returns true if no slot is recorded.
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Returns the number of slots from which a consumer could resume here, among the permanent
    /// slots in `wanted` and the primary's undeclared slots.
    pub fn count_ready(&self, wanted: &[(String, Decoding)]) -> usize {
        let undeclared = self.undeclared.iter().filter(|(_, origin)| **origin != Origin::Stranded);
        let names = wanted.iter().map(|(name, _)| name).chain(undeclared.map(|(name, _)| name));
        names.filter(|name| self.is_ready(name)).collect::<BTreeSet<_>>().len()
    }

    /// Returns the state of each slot for this node's facts, or `None` if no slot is recorded.
    pub fn report(&self) -> Option<Box<SlotCopies>> {
        let state = |name: &str| match () {
            () if self.is_ready(name) => CopyState::Ready,
            () if self.origin(name) == Some(Origin::Local) => CopyState::NameIsTaken,
            () if self.awaits_operator(name) => CopyState::AwaitsRestart,
            () => CopyState::Unready,
        };
        let states = self.slots.keys().map(|name| (name.clone(), state(name)));
        (!self.is_empty()).then(|| Box::new(SlotCopies(states.collect())))
    }

    /// Returns true if the slot is dropped after `member_slots_ttl` without a use, unless `slots`
    /// lists it.
    pub fn expires(&self, name: &str) -> bool {
        self.is_managed(name)
            && match self.origin(name) {
                None | Some(Origin::Stranded) => true,
                Some(Origin::Withdrawn) => !self.follows,
                Some(Origin::Consumer | Origin::Local) => false,
            }
    }

    /// Returns true if the slot is recorded and has not been dropped here. A slot that appears
    /// after the drop was created by the operator or by its consumer.
    pub fn is_managed(&self, name: &str) -> bool {
        self.slots.get(name).is_some_and(|state| !state.dropped)
    }
}

/// Returns true if transaction `one` is older than `other`. Transaction IDs wrap around at 2³².
pub(super) fn precedes(one: u32, other: u32) -> bool {
    one.wrapping_sub(other).cast_signed() < 0
}

#[cfg(test)]
mod tests;
