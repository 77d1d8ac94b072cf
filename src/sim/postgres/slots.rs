//! The replication slots of a simulated data directory.
//!
//! WAL is retained from the last checkpoint on, and earlier WAL only for slots. Only PostgreSQL's
//! handling of slots is simulated. The production code decides which slots exist and how far they
//! advance.
//!
//! A stream that fails because its WAL was removed is deliberately not simulated. The WAL is
//! assumed to be in an archive, so no run depends on slots. The WAL retention check still detects
//! such a loss.
use std::collections::BTreeMap;

use super::wal::{length_at, lsn_of};
use surus_pure::cluster::facts::sql;
use surus_pure::cluster::slots::Step;
use surus_pure::cluster::slots::logical::LogicalSlotTracker;
use surus_pure::config::Decoding;
use surus_pure::postgres::wal::lsn::Lsn;

/// A physical slot.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Slot {
    /// LSN of the oldest WAL that the slot retains.
    pub restart_lsn: Lsn,
    /// Whether a client is streaming through the slot.
    pub active: bool,
    /// The oldest transaction whose deleted catalog rows the standby needs, or 0 if there is none.
    pub catalog_xmin: u32,
}

#[derive(Clone, Debug, PartialEq)]
pub struct LogicalSlot {
    /// The slot's database and output plugin.
    pub of: Decoding,
    /// The number of records that the consumer has confirmed. The slot retains the WAL after them.
    pub confirmed: usize,
    /// Whether the slot was copied from the primary, or is left from this server's time as one.
    pub is_copy: bool,
}

impl LogicalSlot {
    /// Returns a slot that was created on this server after `confirmed` records.
    pub fn new(of: Decoding, confirmed: usize) -> LogicalSlot {
        LogicalSlot { of, confirmed, is_copy: false }
    }

    /// Advances a slot copy to this LSN.
    pub fn advance(&mut self, to: Lsn) {
        self.confirmed = length_at(to);
    }

    /// Returns the oldest transaction whose deleted catalog rows the slot needs. IDs start at 3.
    fn catalog_xmin(&self) -> u32 {
        3 + self.confirmed as u32
    }

    fn row(&self, name: &str) -> sql::Slot {
        let at = lsn_of(self.confirmed);
        sql::Slot {
            name: name.to_owned(),
            restart_lsn: at,
            database: self.of.database.clone(),
            plugin: self.of.plugin.clone(),
            confirmed_flush_lsn: at,
            catalog_xmin: self.catalog_xmin(),
            is_copy: self.is_copy,
            ..sql::Slot::default()
        }
    }
}

/// A node's records about logical slots, stored in its state directory.
#[derive(Clone, Debug, Default)]
pub struct SlotRecords {
    /// The slot states that the node last observed.
    pub known: LogicalSlotTracker,
    /// Copies of the leader's slots, which take effect at the next start as a standby.
    pub staged: BTreeMap<String, LogicalSlot>,
}

/// The slots of one data directory.
#[derive(Clone, Debug, PartialEq)]
pub struct Slots {
    /// The redo LSN of the last checkpoint or restartpoint.
    pub redo_lsn: Lsn,
    pub all: BTreeMap<String, Slot>,
    pub logical: BTreeMap<String, LogicalSlot>,
}

impl Slots {
    /// Returns no slots, for a data directory that retains only the WAL after `records` records.
    pub fn none(records: usize) -> Slots {
        Slots { redo_lsn: lsn_of(records), all: BTreeMap::new(), logical: BTreeMap::new() }
    }

    /// Returns the rows of `pg_replication_slots`.
    pub fn rows(&self) -> Vec<sql::Slot> {
        let row = |(name, slot): (&String, &Slot)| sql::Slot {
            name: name.clone(),
            physical: true,
            active: slot.active,
            restart_lsn: slot.restart_lsn,
            catalog_xmin: slot.catalog_xmin,
            ..sql::Slot::default()
        };
        let logical = self.logical.iter().map(|(name, slot)| slot.row(name));
        self.all.iter().map(row).chain(logical).collect()
    }

    /// Returns the oldest transaction whose deleted catalog rows any slot needs, or 0 if none.
    pub fn catalog_xmin(&self) -> u32 {
        let physical = self.all.values().map(|slot| slot.catalog_xmin).filter(|xmin| *xmin != 0);
        let logical = self.logical.values().map(LogicalSlot::catalog_xmin);
        physical.chain(logical).min().unwrap_or(0)
    }

    /// Records that the slot's client has all WAL up to `has`. The position never moves backward.
    pub fn confirm(&mut self, name: &str, has: Lsn) {
        if let Some(slot) = self.all.get_mut(name) {
            *slot = Slot { restart_lsn: slot.restart_lsn.max(has), active: true, ..*slot };
        }
    }

    /// Applies a maintenance step. An active slot is left unchanged, and no slot moves backwards or
    /// beyond `end`, the end of the WAL.
    pub fn apply(&mut self, name: &str, step: Step, end: Lsn) {
        match step {
            Step::Make => self.create(name),
            Step::Remake => {
                self.remove(name);
                self.create(name);
            }
            Step::Advance(to) => {
                if let Some(slot) = self.all.get_mut(name).filter(|slot| !slot.active) {
                    slot.restart_lsn = slot.restart_lsn.max(to.min(end));
                }
            }
        }
    }

    /// Drops a slot unless it is active. A logical slot is never active, because its consumer
    /// connects only momentarily.
    pub fn remove(&mut self, name: &str) {
        self.all.retain(|other, slot| other != name || slot.active);
        self.logical.remove(name);
    }

    fn create(&mut self, name: &str) {
        let slot = Slot { restart_lsn: self.redo_lsn, active: false, catalog_xmin: 0 };
        self.all.entry(name.to_owned()).or_insert(slot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This matches PostgreSQL's behavior.
    #[test]
    fn active_slot_is_unchanged_and_no_slot_moves_back() {
        let mut slots = Slots::none(10);
        let at = |slots: &Slots| slots.all.get("n1").map(|slot| slot.restart_lsn);
        let advance = |records| Step::Advance(lsn_of(records));
        slots.apply("n1", Step::Make, lsn_of(50));
        assert_eq!(at(&slots), Some(lsn_of(10)), "a new slot starts at the last checkpoint");
        for (to, found) in [(30, 30), (20, 30), (90, 50)] {
            slots.apply("n1", advance(to), lsn_of(50));
            assert_eq!(at(&slots), Some(lsn_of(found)));
        }
        slots.confirm("n1", lsn_of(60));
        slots.apply("n1", Step::Remake, lsn_of(80));
        slots.apply("n1", advance(70), lsn_of(80));
        assert_eq!(at(&slots), Some(lsn_of(60)));
        slots.all.values_mut().for_each(|slot| slot.active = false);
        slots.apply("n1", Step::Remake, lsn_of(80));
        assert_eq!(at(&slots), Some(lsn_of(10)));
        slots.remove("n1");
        assert_eq!(at(&slots), None);
    }
}
