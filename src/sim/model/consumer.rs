//! The consumer of a logical slot, which records every change that it receives.
//!
//! A consumer that resumes from a position it tracks itself is deliberately not modeled. Only a
//! gap in the WAL protects such a consumer (docs/slots.md), and the simulated WAL has no gaps.
use std::collections::BTreeSet;

use crate::postgres::slots::LogicalSlot;
use crate::postgres::wal::Wal;

/// A logical decoding consumer.
#[derive(Debug, Default)]
pub struct Consumer {
    /// The number of times that the consumer has started, each time with a full copy of the data.
    pub begins: u64,
    /// The node that the consumer last read from and the epoch of its lease, or `None` before the
    /// first read.
    pub served_by: Option<(usize, u64)>,
    received: BTreeSet<u64>,
}

impl Consumer {
    /// Starts with a full copy of everything before the slot's position.
    pub fn begin(&mut self, slot: &LogicalSlot, wal: &Wal) {
        self.begins += 1;
        self.received.extend((0..slot.confirmed).filter_map(|at| wal.id(at)));
    }

    /// Receives and confirms the records from the slot's position up to `end`.
    pub fn read(&mut self, slot: &mut LogicalSlot, wal: &Wal, end: usize) {
        self.received.extend((slot.confirmed..end).filter_map(|at| wal.id(at)));
        slot.confirmed = slot.confirmed.max(end);
    }

    /// Returns true if the consumer has received the transaction.
    pub fn has(&self, id: u64) -> bool {
        self.received.contains(&id)
    }
}
