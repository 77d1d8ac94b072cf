//! Relates the WAL that a slot retains to the free disk space.
use serde::{Deserialize, Serialize};

use crate::cluster::facts::sql::{Slot, SqlFacts};
use crate::config::Dynamic;
use crate::postgres::wal::file_name;
use crate::postgres::wal::lsn::Lsn;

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
        self.free < self.reserve()
    }

    /// Returns true if less than half of the space that counts as low is free.
    pub fn is_very_low(self) -> bool {
        self.free < self.reserve() / 2
    }

    fn reserve(self) -> u64 {
        (self.size / 10).max(RESERVE_BYTES.min(self.size / 2))
    }

    /// Returns true if the space is low, and `retained` bytes of WAL are a cause. On a disk that
    /// is nearly full of tables, a member that restarts thus keeps its slot.
    pub fn is_endangered_by(self, retained: u64) -> bool {
        self.is_low() && retained > self.free
    }
}

/// The properties of a server that determine which WAL it keeps without a slot.
#[derive(Clone, Copy, Debug)]
pub struct WalSettings {
    pub segment_bytes: u64,
    /// `wal_keep_size`.
    pub keep_bytes: u64,
    /// The position of the WAL summarizer, or `None` if it is off.
    pub summarized: Option<Lsn>,
}

/// The bytes in pg_wal that dropping a slot does not free. Like [`retained_alone`], the retained
/// amounts exclude the WAL since the last checkpoint, and overlap each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalUse {
    pub unarchived: u64,
    /// Retained by `wal_keep_size`.
    pub kept: u64,
    pub unsummarized: u64,
    /// Recycled and preallocated segments. New WAL overwrites them and needs no free space.
    pub recycled: u64,
}

impl WalUse {
    /// `files` lists the files in pg_wal, and `waiting` lists the files that are not archived yet.
    pub fn of<'a>(
        sql: &SqlFacts,
        settings: WalSettings,
        files: impl Iterator<Item = &'a str>,
        waiting: &[String],
    ) -> WalUse {
        let [redo, end] = [sql.redo_lsn, sql.position()]
            .map(|at| file_name(sql.timeline, at, settings.segment_bytes));
        let is_segment =
            |name: &str| name.len() == end.len() && name.bytes().all(|b| b.is_ascii_hexdigit());
        // The first eight digits are the timeline.
        let is_old = |name: &str| is_segment(name) && name[8..] < redo[8..];
        let is_future = |name: &str| is_segment(name) && name[..8] == end[..8] && *name > *end;
        let bytes = |segments: usize| segments as u64 * settings.segment_bytes;
        let summarized = settings.summarized.filter(|at| *at > Lsn(0));
        WalUse {
            unarchived: bytes(waiting.iter().filter(|name| is_old(name)).count()),
            kept: settings.keep_bytes.saturating_sub(sql.position().since(sql.redo_lsn)),
            unsummarized: summarized.map_or(0, |at| sql.redo_lsn.since(at)),
            recycled: bytes(files.filter(|name| is_future(name)).count()),
        }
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
    fn use_of_pg_wal_is_measured_from_last_checkpoint() {
        let at = |segment: u64| Lsn(segment << 20 | 40);
        let sql =
            SqlFacts { timeline: 2, redo_lsn: at(6), flush_lsn: at(8), ..SqlFacts::default() };
        let settings =
            WalSettings { segment_bytes: 1 << 20, keep_bytes: 3 << 20, summarized: Some(at(2)) };
        let name = |(timeline, segment)| file_name(timeline, at(segment), 1 << 20);
        let mut names =
            [(1, 4), (2, 5), (2, 6), (2, 8), (2, 9), (2, 10), (2, 11), (1, 12)].map(name).to_vec();
        names.push("00000002.history".into());
        let found = WalUse::of(&sql, settings, names.iter().map(String::as_str), &names);
        let megabytes = [found.unarchived, found.kept, found.unsummarized, found.recycled];
        assert_eq!(megabytes.map(|bytes| bytes >> 20), [2, 1, 4, 3]);
    }

    #[test]
    fn reserve_depends_on_size_of_disk() {
        for (size_gb, reserve_gb) in [(2, 1), (8, 4), (30, 4), (1000, 100)] {
            let is_low = |free| Space { free, size: size_gb << 30 }.is_low();
            assert!(is_low((reserve_gb << 30) - 1) && !is_low(reserve_gb << 30), "{size_gb} GB");
        }
        assert!(!Space { free: 0, size: 0 }.is_low(), "the file system reports no size");
    }
}
