//! The consumer of a permanent logical slot: it remembers every change that it got.
//!
//! Absent on purpose: a consumer that goes on from a position of its own. Up to PostgreSQL 16 such a one can miss
//! what the next leader writes up to there (docs/replication.md).
use std::collections::BTreeSet;

use crate::postgres::slots::LogicalSlot;
use crate::postgres::wal::Wal;

/// One consumer.
#[derive(Debug, Default)]
pub struct Consumer {
    /// How often it has begun, each time with a copy of all that was there.
    pub begins: u64,
    /// The node that it read from last, and the epoch of that lease; `None` before the first time.
    pub served_by: Option<(usize, u64)>,
    received: BTreeSet<u64>,
}

impl Consumer {
    /// Begins with a copy of everything before this slot.
    pub fn begin(&mut self, slot: &LogicalSlot, wal: &Wal) {
        self.begins += 1;
        self.received.extend((0..slot.confirmed).filter_map(|at| wal.id(at)));
    }

    /// Gets what follows in the first `end` records, and confirms it.
    pub fn read(&mut self, slot: &mut LogicalSlot, wal: &Wal, end: usize) {
        self.received.extend((slot.confirmed..end).filter_map(|at| wal.id(at)));
        slot.confirmed = slot.confirmed.max(end);
    }

    /// True for a transaction that it got.
    pub fn has(&self, id: u64) -> bool {
        self.received.contains(&id)
    }
}
