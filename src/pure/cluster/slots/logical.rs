//! Permanent logical slots, which outlive their leader.
//!
//! A consumer of logical decoding goes on at the new leader only where the slot is there, with the
//! WAL and the catalog rows behind it. Up to PostgreSQL 16 a replica copies the slot's file from its
//! leader and moves the slot as the leader's moves. From 17 on, PostgreSQL does that itself for a
//! slot with the `failover` property, on replicas that stream directly from the leader.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::cluster::failover::timelines::Timelines;
use crate::config::{Decoding, Dynamic};
use crate::postgres::wal::lsn::Lsn;

/// The change that a replica's copy of the leader's slot needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Copy it from the leader, which takes a restart.
    Copy,
    /// Drop it: it cannot be used any more, and is copied anew.
    Drop,
    /// Move it forwards, to this position.
    Advance(Lsn),
}

/// The permanent logical slots; none in a standby cluster, which has no primary to decode on.
pub fn wanted(dynamic: &Dynamic) -> Vec<(String, Decoding)> {
    let slots = dynamic.permanent_slots.iter().filter(|_| dynamic.standby_cluster.is_none());
    slots.filter_map(|slot| Some((slot.name.clone(), slot.logical.clone()?))).collect()
}

/// The next step of a replica for one slot. `replayed`: beyond it no slot can be moved.
pub fn step(own: Option<&Slot>, leaders: Option<&Slot>, replayed: Lsn) -> Option<Step> {
    let leaders = leaders.filter(|slot| !slot.physical && !slot.lost)?;
    let Some(own) = own else { return Some(Step::Copy) };
    if own.active || own.physical || own.synced {
        return None;
    }
    if own.lost || (&own.database, &own.plugin) != (&leaders.database, &leaders.plugin) {
        return Some(Step::Drop);
    }
    let to = leaders.confirmed_flush_lsn.min(replayed);
    (to > own.confirmed_flush_lsn).then_some(Step::Advance(to))
}

/// What a node remembers of the permanent logical slots, also over a restart of its daemon.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Known {
    slots: BTreeMap<String, State>,
    /// The node followed a leader when it looked last: once it leads, its copies have to be judged.
    follows: bool,
    /// The timeline on which this node led last, while its slots are as it left them; else 0.
    #[serde(default)]
    led_on: u32,
}

/// One slot, as this node has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct State {
    /// The transaction that our copy must have passed: catalog rows deleted before it may be gone.
    /// `None`: the leader keeps no rows for us yet.
    needs: Option<u32>,
    /// A consumer can go on with our copy.
    ready: bool,
    /// The last leader had it, and our copy was of no use: its consumer has to begin anew.
    lost: bool,
    /// That copy is dropped: one that is there again was made by the operator.
    dropped: bool,
}

impl Known {
    /// Takes account of a replica's slots beside its leader's. Slots that are neither wanted nor there
    /// are forgotten. `kept`: the oldest transaction whose deleted rows the leader keeps for this
    /// replica; 0: it keeps none.
    pub fn look(&mut self, wanted: &[&str], own: &[Slot], leaders: &[Slot], kept: u32) {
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

    /// The same on a replica on which no consumer will go on. If it leads all the same one day, the slots
    /// that its leader had are lost, and not made anew.
    pub fn look_without_use(&mut self, wanted: &[&str], own: &[Slot], leaders: &[Slot]) {
        (self.follows, self.led_on) = (true, 0);
        let is_there = |name: &str| leaders.iter().any(|slot| slot.name == name && !slot.physical);
        for name in wanted.iter().filter(|name| is_there(name)) {
            let ready = own.iter().any(|slot| slot.name == **name && slot.synced);
            // One that is here and was no copy is the operator's.
            let new = State { dropped: true, ..State::default() };
            let state = self.slots.entry((*name).to_owned()).or_insert(new);
            *state = State { ready, dropped: state.dropped, ..State::default() };
        }
        self.forget(wanted, own);
    }

    /// This node led, and follows another from now on: its slots stand where they did then, and rows that
    /// they need are deleted under the next leader. They are ready again once they have caught up.
    pub fn follow(&mut self) {
        self.follows = true;
        self.slots.values_mut().filter(|s| !s.lost).for_each(|state| *state = State::default());
    }

    /// Takes account of a replica's copy that is about to be dropped.
    pub fn drop_copy(&mut self, name: &str) {
        if let Some(state) = self.slots.get_mut(name) {
            *state = State::default();
        }
    }

    /// Takes account of a leader's own slots; the names of those that are to be dropped. A node that left
    /// the very timeline on which it led last has replayed no other leader's WAL since: its slots are as
    /// good as they were then, unless it has followed another leader with them, or one has `begun` a timeline
    /// while this node was away: a consumer that read there would skip as much here.
    pub fn judge(&mut self, wanted: &[&str], sql: &SqlFacts, begun: &Timelines) -> Vec<String> {
        let has_left = sql.left.is_some_and(|left| left.timeline == self.led_on);
        if self.follows && has_left && !begun.began_between(self.led_on, sql.timeline) {
            self.slots.values_mut().filter(|s| !s.lost).for_each(|state| state.ready = true);
        }
        let useless = self.lead(wanted, &sql.slots);
        self.led_on = if self.slots.is_empty() { 0 } else { sql.timeline };
        useless
    }

    /// The same by the slots alone. After a promotion the copies are dropped with which no consumer may
    /// go on; they, and those that are missing, count as lost from then on.
    fn lead(&mut self, wanted: &[&str], own: &[Slot]) -> Vec<String> {
        let is_there = |name: &str| own.iter().any(|slot| slot.name == name && !slot.physical);
        let judges = std::mem::replace(&mut self.follows, false);
        for (name, state) in &mut self.slots {
            if judges && !state.lost && !(state.ready && is_there(name)) {
                *state = State { lost: true, ..State::default() };
            }
            state.dropped |= state.lost && !is_there(name);
        }
        for name in wanted.iter().filter(|name| is_there(name)) {
            let state = self.slots.entry((*name).to_owned()).or_default();
            if !state.lost || state.dropped {
                *state = State { ready: true, ..State::default() };
            }
        }
        self.forget(wanted, own);
        let is_due = |(name, state): &(&String, &State)| state.lost && is_there(name);
        self.slots.iter().filter(is_due).map(|(name, _)| name.clone()).collect()
    }

    /// The operator wants this slot kept although its copy is not ready, and answers for what its consumer gets.
    pub fn keep(&mut self, name: &str) {
        if let Some(state) = self.slots.get_mut(name) {
            *state = State { ready: true, ..State::default() };
        }
    }

    /// A copy that was not ready has been dropped ahead of a promotion. As its consumer is there at the first moment of
    /// the new leader, it may have made another slot before this node looks.
    pub fn lose(&mut self, name: &str) {
        let lost = State { lost: true, dropped: true, ..State::default() };
        self.slots.insert(name.to_owned(), lost);
    }

    /// A slot has been dropped here: one that is there from now on was made by the operator, or by its consumer.
    pub fn note_dropped(&mut self, name: &str) {
        if let Some(state) = self.slots.get_mut(name) {
            state.dropped = true;
        }
    }

    fn forget(&mut self, wanted: &[&str], own: &[Slot]) {
        let exists = |name: &str| own.iter().any(|slot| slot.name == name);
        self.slots.retain(|name, _| wanted.contains(&name.as_str()) || exists(name));
    }

    /// True for a slot that a leader makes. One that its consumer has lost is made by the operator alone.
    pub fn is_missing(&self, name: &str, own: &[Slot]) -> bool {
        !own.iter().any(|slot| slot.name == name) && !self.is_lost(name)
    }

    /// True for a slot that the last leader had and this one must not make anew: its consumer would
    /// miss changes without a word.
    pub fn is_lost(&self, name: &str) -> bool {
        self.slots.get(name).is_some_and(|state| state.lost)
    }

    /// True where a consumer can go on with our copy.
    pub fn is_ready(&self, name: &str) -> bool {
        self.slots.get(name).is_some_and(|state| state.ready)
    }

    /// Number of these slots with which a consumer could go on here.
    pub fn count_ready(&self, wanted: &[(String, Decoding)]) -> usize {
        wanted.iter().filter(|(name, _)| self.is_ready(name)).count()
    }

    /// True for a slot that `slots` has, or had until lately, unless it was dropped here: one that is there again
    /// was made by the operator, or by its consumer.
    pub fn knows(&self, name: &str) -> bool {
        self.slots.get(name).is_some_and(|state| !state.dropped)
    }
}

/// True when transaction `one` is older than `other`: numbers begin anew after 2³².
fn precedes(one: u32, other: u32) -> bool {
    one.wrapping_sub(other).cast_signed() < 0
}

#[cfg(test)]
mod tests;
