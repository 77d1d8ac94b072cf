//! The replication slots of a simulated data directory.
//!
//! WAL is kept from the last checkpoint on, and earlier WAL for slots alone. Made up is only what
//! PostgreSQL does with a slot: which there are, and where they stand, is decided by the values
//! that decide in production.
//!
//! Absent on purpose: a stream that ends because its WAL is gone. An archive has it, so that no run
//! depends on slots; the check (`check/wal_is_kept.rs`) notices all the same.
use std::collections::BTreeMap;

use super::wal::{RECORD_BYTES, lsn_of};
use surus_pure::cluster::facts::sql;
use surus_pure::cluster::slots::Step;
use surus_pure::cluster::slots::logical::Known;
use surus_pure::config::Decoding;
use surus_pure::postgres::wal::lsn::Lsn;

/// A physical slot.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Slot {
    /// The oldest WAL that it holds.
    pub restart_lsn: Lsn,
    /// A client streams by it.
    pub active: bool,
    /// The oldest transaction whose deleted catalog rows its standby needs; 0: none.
    pub catalog_xmin: u32,
}

/// A logical slot.
#[derive(Clone, Debug, PartialEq)]
pub struct LogicalSlot {
    /// The database that it decodes, and the plugin.
    pub of: Decoding,
    /// Records that its consumer has confirmed: it holds the WAL behind them.
    pub confirmed: usize,
}

impl LogicalSlot {
    /// Moves a copy to this position.
    pub fn advance(&mut self, to: Lsn) {
        self.confirmed = (to.since(lsn_of(0)) / RECORD_BYTES) as usize;
    }

    /// The oldest transaction whose deleted catalog rows it needs: numbers begin with 3.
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
            ..sql::Slot::default()
        }
    }
}

/// A node's notes on logical slots, in its state directory.
#[derive(Debug, Default)]
pub struct Notes {
    /// Their states, as the node saw them last.
    pub known: Known,
    /// Copies of the leader's, which take effect at the next start as a standby.
    pub staged: BTreeMap<String, LogicalSlot>,
}

/// The slots of one data directory.
#[derive(Clone, Debug, PartialEq)]
pub struct Slots {
    /// The beginning of the last checkpoint or restartpoint.
    pub redo_lsn: Lsn,
    /// The physical ones, each by its name.
    pub all: BTreeMap<String, Slot>,
    /// The logical ones.
    pub logical: BTreeMap<String, LogicalSlot>,
}

impl Slots {
    /// No slots, in a data directory that has no WAL but what follows so many records.
    pub fn none(records: usize) -> Slots {
        Slots { redo_lsn: lsn_of(records), all: BTreeMap::new(), logical: BTreeMap::new() }
    }

    /// `pg_replication_slots`.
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

    /// The oldest transaction whose deleted catalog rows are needed here; 0: none.
    pub fn catalog_xmin(&self) -> u32 {
        let physical = self.all.values().map(|slot| slot.catalog_xmin).filter(|xmin| *xmin != 0);
        let logical = self.logical.values().map(LogicalSlot::catalog_xmin);
        physical.chain(logical).min().unwrap_or(0)
    }

    /// The client that streams by this slot has everything up to `has`; it may have said more
    /// before.
    pub fn confirm(&mut self, name: &str, has: Lsn) {
        if let Some(slot) = self.all.get_mut(name) {
            *slot = Slot { restart_lsn: slot.restart_lsn.max(has), active: true, ..*slot };
        }
    }

    /// Takes a step. A slot in use stays as it is, and none is moved backwards, or beyond the `end`
    /// of the WAL.
    pub fn take(&mut self, name: &str, step: Step, end: Lsn) {
        match step {
            Step::Make => self.make(name),
            Step::Remake => {
                self.remove(name);
                self.make(name);
            }
            Step::Advance(to) => {
                if let Some(slot) = self.all.get_mut(name).filter(|slot| !slot.active) {
                    slot.restart_lsn = slot.restart_lsn.max(to.min(end));
                }
            }
        }
    }

    /// Drops a slot, unless it is in use. A consumer of a logical one comes for a moment.
    pub fn remove(&mut self, name: &str) {
        self.all.retain(|other, slot| other != name || slot.active);
        self.logical.remove(name);
    }

    fn make(&mut self, name: &str) {
        let slot = Slot { restart_lsn: self.redo_lsn, active: false, catalog_xmin: 0 };
        self.all.entry(name.to_owned()).or_insert(slot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As PostgreSQL does.
    #[test]
    fn a_slot_in_use_stays_and_none_goes_back() {
        let mut slots = Slots::none(10);
        let at = |slots: &Slots| slots.all.get("n1").map(|slot| slot.restart_lsn);
        let advance = |records| Step::Advance(lsn_of(records));
        slots.take("n1", Step::Make, lsn_of(50));
        assert_eq!(at(&slots), Some(lsn_of(10)), "from the last checkpoint on");
        for (to, found) in [(30, 30), (20, 30), (90, 50)] {
            slots.take("n1", advance(to), lsn_of(50));
            assert_eq!(at(&slots), Some(lsn_of(found)));
        }
        slots.confirm("n1", lsn_of(60));
        slots.take("n1", Step::Remake, lsn_of(80));
        slots.take("n1", advance(70), lsn_of(80));
        assert_eq!(at(&slots), Some(lsn_of(60)));
        slots.all.values_mut().for_each(|slot| slot.active = false);
        slots.take("n1", Step::Remake, lsn_of(80));
        assert_eq!(at(&slots), Some(lsn_of(10)));
        slots.remove("n1");
        assert_eq!(at(&slots), None);
    }
}
