//! Relates the WAL that a slot retains to the free disk space.
use serde::{Deserialize, Serialize};

use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::config::Dynamic;

/// The free space that a disk of medium size needs. A standby removes WAL only at its next
/// restartpoint, which can be `max_wal_size` away.
const RESERVE_BYTES: u64 = 4 << 30;

/// The file system of pg_wal, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Space {
    pub free: u64,
    pub size: u64,
}

impl Space {
    /// Returns true if less than a tenth is free, or less than both 4 GB and half of the size.
    pub fn is_low(self) -> bool {
        self.free < (self.size / 10).max(RESERVE_BYTES.min(self.size / 2))
    }

    /// Returns true if the space is low, and `retained` bytes of WAL are a cause. On a disk that
    /// is nearly full of tables, a member that restarts thus keeps its slot.
    pub fn is_endangered_by(self, retained: u64) -> bool {
        self.is_low() && retained > self.free
    }
}

/// Returns the bytes of WAL that the slot retains in addition to what crash recovery needs.
pub fn retained_alone(slot: &Slot, sql: &SqlFacts) -> u64 {
    slot.retained_bytes(sql.redo_lsn)
}

/// Returns true if the operator has listed the slot under `slots` or `ignore_slots`.
pub fn is_declared(slot: &Slot, dynamic: &Dynamic) -> bool {
    dynamic.permanent_slots.iter().any(|permanent| permanent.name == slot.name)
        || slot.is_ignored(&dynamic.ignored_slots)
}

/// Returns true if any slot retains WAL from before the last checkpoint.
pub fn retains_old_wal(sql: &SqlFacts) -> bool {
    sql.slots.iter().any(|slot| retained_alone(slot, sql) > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserve_depends_on_size_of_disk() {
        for (size_gb, reserve_gb) in [(2, 1), (8, 4), (30, 4), (1000, 100)] {
            let is_low = |free| Space { free, size: size_gb << 30 }.is_low();
            assert!(is_low((reserve_gb << 30) - 1) && !is_low(reserve_gb << 30), "{size_gb} GB");
        }
        assert!(!Space { free: 0, size: 0 }.is_low(), "the file system reports no size");
    }
}
