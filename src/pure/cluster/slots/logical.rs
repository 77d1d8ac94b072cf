//! Maintains permanent logical slots, which survive a leader change.
//!
//! A logical decoding consumer can resume on the new leader only if the slot exists there, together
//! with the WAL and catalog rows that it needs. Up to PostgreSQL 16, a replica copies the slot's
//! file from the leader and advances the copy along with the leader's slot. Since version 17,
//! PostgreSQL does this itself for slots with the `failover` property, on replicas that stream
//! directly from the leader.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::cluster::failover::timelines::Timelines;
use crate::config::{Decoding, Dynamic};
use crate::postgres::wal::lsn::Lsn;

/// The action required on a replica's copy of a leader's slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Copy the slot from the leader, which requires a restart.
    Copy,
    /// Drop the copy because it is unusable. The slot is then copied again.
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

/// A node's record of the permanent logical slots, which persists across daemon restarts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogicalSlotTracker {
    slots: BTreeMap<String, State>,
    /// True if the node followed a leader at the last update. Its copies must be validated when it
    /// becomes the leader.
    follows: bool,
    /// The timeline on which this node last led, or 0 if its slots have changed since then.
    #[serde(default)]
    led_on: u32,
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
            let state = self.slots.entry((*name).to_owned()).or_default();
            (state.lost, state.dropped) = (false, false);
            let Some(own) = own.iter().find(named).filter(|own| kept != 0 || own.synced) else {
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

    /// Validates a leader's slots and returns the names of the slots to drop. A node whose timeline
    /// branches directly off the timeline on which it last led has replayed no other leader's WAL,
    /// so its slots remain valid. This does not apply if it has followed another leader since, or
    /// if `begun` shows that another leader started a timeline while this node was down. A consumer
    /// that read from that leader would skip the same amount of WAL here.
    pub fn validate_on_leader(
        &mut self,
        wanted: &[&str],
        sql: &SqlFacts,
        begun: &Timelines,
    ) -> Vec<String> {
        let has_left = sql.left.is_some_and(|left| left.timeline == self.led_on);
        if self.follows && has_left && !begun.began_between(self.led_on, sql.timeline) {
            self.slots.values_mut().filter(|s| !s.lost).for_each(|state| state.ready = true);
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
                *state = State { lost: true, ..State::default() };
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
        let is_due = |(name, state): &(&String, &State)| state.lost && is_present(name);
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

    fn forget(&mut self, wanted: &[&str], own: &[Slot]) {
        let exists = |name: &str| own.iter().any(|slot| slot.name == name);
        self.slots.retain(|name, _| wanted.contains(&name.as_str()) || exists(name));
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

    /// Returns true if a consumer can resume from the local copy.
    pub fn is_ready(&self, name: &str) -> bool {
        self.slots.get(name).is_some_and(|state| state.ready)
    }

    /// Returns true if no slot is recorded.
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Returns the number of `wanted` slots from which a consumer could resume here.
    pub fn count_ready(&self, wanted: &[(String, Decoding)]) -> usize {
        wanted.iter().filter(|(name, _)| self.is_ready(name)).count()
    }

    /// Returns true if the slot is or recently was configured in `slots` and has not been dropped
    /// here. A slot that appears after the drop was created by the operator or by its consumer.
    pub fn is_managed(&self, name: &str) -> bool {
        self.slots.get(name).is_some_and(|state| !state.dropped)
    }
}

/// Returns true if transaction `one` is older than `other`. Transaction IDs wrap around at 2³².
fn precedes(one: u32, other: u32) -> bool {
    one.wrapping_sub(other).cast_signed() < 0
}

#[cfg(test)]
mod tests;
