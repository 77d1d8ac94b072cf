//! The in-memory Raft log that raft-rs reads. The host keeps the durable copy.
//!
//! Invariant: `entries` are contiguous and start right after the snapshot's index, or right after
//! `offset` in a compacted log. raft-rs sees entries here before they are durable, and `group`
//! holds back the messages that acknowledge them.
use std::cell::Cell;

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{Error, GetEntriesContext, RaftState, Result, Storage, StorageError};

/// The most entries retained behind a snapshot, so that a slow follower can catch up from the log.
const KEEP_ENTRIES: usize = 500;
/// The maximum total data size of the retained entries, in bytes.
const KEEP_BYTES: usize = 1 << 20;
/// The number of applied entries after which a new snapshot is taken. The limits are low because
/// each entry is in memory twice, here and in sled's cache, and takes even more space on disk.
pub const SNAPSHOT_EVERY: u64 = 500;
/// A new snapshot is taken after this many bytes of applied entries. One entry may be up to 4 MB.
pub const SNAPSHOT_EVERY_BYTES: usize = 1 << 20;

#[derive(Clone, Default)]
pub struct MemoryLog {
    pub hard_state: HardState,
    /// The current voters and learners.
    pub conf_state: ConfState,
    /// The newest snapshot, which is sent to followers that are far behind.
    pub snapshot: Snapshot,
    /// The index and term of the entry that precedes `entries`.
    offset: (u64, u64),
    entries: Vec<Entry>,
    /// Whether a new snapshot is required, for example because the current one lacks a new member.
    wanted: Cell<bool>,
}

impl MemoryLog {
    /// Restores the log from its persisted parts. `entries` may start before the snapshot's index.
    /// The snapshot's term and index take precedence if the hard state is older.
    pub fn restore(hard_state: HardState, snapshot: Snapshot, mut entries: Vec<Entry>) -> Self {
        let meta = snapshot.get_metadata();
        let at = (meta.index, meta.term);
        entries.retain(|entry| entry.index > at.0);
        let conf_state = meta.get_conf_state().clone();
        let mut hard_state = hard_state;
        hard_state.commit = hard_state.commit.max(at.0).min(at.0 + entries.len() as u64);
        hard_state.term = hard_state.term.max(at.1);
        MemoryLog { hard_state, conf_state, snapshot, offset: at, entries, wanted: Cell::default() }
    }

    pub fn last(&self) -> (u64, u64) {
        self.entries.last().map_or(self.offset, |entry| (entry.index, entry.term))
    }

    pub fn first(&self) -> u64 {
        self.offset.0 + 1
    }

    /// Returns the retained entries that follow `index`.
    pub(crate) fn after(&self, index: u64) -> &[Entry] {
        self.entries.get(index.saturating_sub(self.offset.0) as usize..).unwrap_or_default()
    }

    pub fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        assert!(
            first.index > self.offset.0 && first.index <= self.last().0 + 1,
            "entry {} leaves a gap in {}..={}",
            first.index,
            self.first(),
            self.last().0
        );
        self.entries.truncate((first.index - self.first()) as usize);
        self.entries.extend_from_slice(entries);
    }

    /// Returns true if a new snapshot is required, regardless of the age of the last one.
    pub fn snapshot_is_wanted(&self) -> bool {
        self.wanted.get()
    }

    /// Makes the next compaction take a snapshot, however short the log is.
    pub(crate) fn request_snapshot(&self) {
        self.wanted.set(true);
    }

    /// Replaces the whole log with a snapshot from the leader.
    pub fn install(&mut self, snapshot: Snapshot) {
        let meta = snapshot.get_metadata();
        self.offset = (meta.index, meta.term);
        self.conf_state = meta.get_conf_state().clone();
        self.hard_state.commit = self.hard_state.commit.max(meta.index);
        self.hard_state.term = self.hard_state.term.max(meta.term);
        self.entries.clear();
        self.snapshot = snapshot;
    }

    /// Stores a local snapshot, discards entries far behind it, and returns the first index kept.
    pub fn compact(&mut self, snapshot: Snapshot) -> u64 {
        let index = snapshot.get_metadata().index;
        self.wanted.set(false);
        self.snapshot = snapshot;
        let until = index.saturating_sub(self.retained_count(index));
        if until > self.offset.0 {
            let count = (until - self.offset.0) as usize;
            self.offset = (until, self.entries[count - 1].term);
            self.entries.drain(..count);
        }
        self.first()
    }

    /// Returns the number of entries up to `index` to retain for slow followers: the most recent
    /// ones, within the count and size limits.
    fn retained_count(&self, index: u64) -> u64 {
        let mut bytes = 0;
        let last = self.entries.iter().rev().skip_while(|entry| entry.index > index);
        let kept = last.take(KEEP_ENTRIES).take_while(|entry| {
            bytes += entry.data.len();
            bytes <= KEEP_BYTES
        });
        kept.count() as u64
    }
}

impl Storage for MemoryLog {
    fn initial_state(&self) -> Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.conf_state.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> Result<Vec<Entry>> {
        if low < self.first() {
            return Err(Error::Store(StorageError::Compacted));
        }
        assert!(
            high <= self.last().0 + 1,
            "requested entries up to {high}, but the log ends at {}",
            self.last().0
        );
        let from = (low - self.first()) as usize;
        let mut wanted = self.entries[from..(high - self.first()) as usize].to_vec();
        raft::util::limit_size(&mut wanted, max_size.into());
        Ok(wanted)
    }

    fn term(&self, index: u64) -> Result<u64> {
        if index == self.offset.0 {
            return Ok(self.offset.1);
        }
        if index == self.snapshot.get_metadata().index {
            return Ok(self.snapshot.get_metadata().term);
        }
        if index < self.first() {
            return Err(Error::Store(StorageError::Compacted));
        }
        match self.entries.get((index - self.first()) as usize) {
            Some(entry) => Ok(entry.term),
            None => Err(Error::Store(StorageError::Unavailable)),
        }
    }

    fn first_index(&self) -> Result<u64> {
        Ok(self.first())
    }

    fn last_index(&self) -> Result<u64> {
        Ok(self.last().0)
    }

    /// Returns the snapshot to send to `to`. A node that joined after the snapshot was taken would
    /// reject it, so a new one is requested in that case.
    fn snapshot(&self, request_index: u64, to: u64) -> Result<Snapshot> {
        let meta = self.snapshot.get_metadata();
        let contains_recipient =
            |conf: &ConfState| conf.voters.contains(&to) || conf.learners.contains(&to);
        let is_missing_member =
            !contains_recipient(meta.get_conf_state()) && contains_recipient(&self.conf_state);
        if meta.index < request_index || is_missing_member {
            self.wanted.set(true);
            return Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        Ok(self.snapshot.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Otherwise the node could vote twice in one term.
    #[test]
    fn restored_log_keeps_term_and_vote() {
        let hard_state = HardState { term: 7, vote: 3, ..HardState::default() };
        let log = MemoryLog::restore(hard_state, Snapshot::default(), Vec::new());
        assert_eq!((log.hard_state.term, log.hard_state.vote), (7, 3));
    }

    /// Returns a log with entries up to `last` and a new term every 1,000 entries.
    fn log_of(last: u64) -> MemoryLog {
        let entry = |index| Entry { index, term: 1 + index / 1_000, ..Entry::default() };
        let entries = (1..=last).map(entry).collect();
        MemoryLog::restore(HardState::default(), Snapshot::default(), entries)
    }

    fn snapshot_at(index: u64) -> Snapshot {
        let mut snapshot = Snapshot::default();
        let meta = snapshot.mut_metadata();
        (meta.index, meta.term) = (index, 2);
        snapshot
    }

    #[test]
    fn compaction_retains_entries_for_slow_followers() {
        let mut log = log_of(2_000);
        assert_eq!(log.compact(snapshot_at(400)), 1, "all entries are retained");
        assert_eq!(log.compact(snapshot_at(1_500)), 1_001);
        assert_eq!(log.last(), (2_000, 3));
        let term = |index| Storage::term(&log, index).ok();
        assert_eq!([1_000, 1_001, 2_000].map(term), [Some(2), Some(2), Some(3)]);
        assert_eq!((term(999), term(2_001)), (None, None));
        let read = |low, high| {
            let entries = log.entries(low, high, None, GetEntriesContext::empty(false)).ok()?;
            Some((entries.len(), entries[0].index))
        };
        assert_eq!((read(1_000, 1_002), read(1_001, 1_003)), (None, Some((2, 1_001))));
        assert_eq!(read(1_500, 2_001), Some((501, 1_500)));
        assert_eq!((log.compact(snapshot_at(1_700)), log.last()), (1_201, (2_000, 3)));
        let mut log = log_of(2_000);
        log.compact(snapshot_at(1_499));
        assert_eq!([999, 1_000].map(|index| Storage::term(&log, index).ok()), [Some(1), Some(2)]);
    }

    /// Retaining 500 entries of the maximum size would take 2 GB.
    #[test]
    fn compaction_retains_fewer_large_entries() {
        let entry = |index| {
            let data = vec![0; KEEP_BYTES / 4].into();
            Entry { index, term: 1, data, ..Entry::default() }
        };
        let entries = (1..=9).map(entry).collect();
        let mut log = MemoryLog::restore(HardState::default(), Snapshot::default(), entries);
        assert_eq!((log.compact(snapshot_at(8)), log.last().0), (5, 9));
    }

    #[test]
    fn append_replaces_entries_from_its_index() {
        let mut log = log_of(5);
        log.append(&[Entry { index: 4, term: 9, ..Entry::default() }]);
        let terms = [3, 4].map(|index| Storage::term(&log, index).ok());
        assert_eq!((log.last(), terms), ((4, 9), [Some(1), Some(9)]));
        log.append(&[]);
        assert_eq!(log.last(), (4, 9));
        log.install(snapshot_at(700));
        assert_eq!((log.first(), log.last(), log.hard_state.commit), (701, (700, 2), 700));
    }

    /// The commit index is persisted along with later writes, so it may be behind the snapshot or
    /// ahead of the entries.
    #[test]
    fn restore_clamps_commit_index_to_available_entries() {
        let restored = |commit| {
            let hard_state = HardState { commit, ..HardState::default() };
            let entries = (8..=12).map(|index| Entry { index, term: 2, ..Entry::default() });
            let log = MemoryLog::restore(hard_state, snapshot_at(10), entries.collect());
            (log.first(), log.last().0, log.hard_state.commit, log.hard_state.term)
        };
        assert_eq!(restored(3), (11, 12, 10, 2));
        assert_eq!((restored(11), restored(90)), ((11, 12, 11, 2), (11, 12, 12, 2)));
    }

    #[test]
    fn member_newer_than_snapshot_waits_for_new_snapshot() {
        let mut log = log_of(20);
        log.compact(snapshot_at(10));
        log.conf_state.set_voters(vec![1, 2]);
        assert!(Storage::snapshot(&log, 10, 3).is_ok() && !log.snapshot_is_wanted());
        assert!(Storage::snapshot(&log, 11, 3).is_err() && log.snapshot_is_wanted());
        log.compact(snapshot_at(11));
        assert!(!log.snapshot_is_wanted());
        assert!(Storage::snapshot(&log, 0, 2).is_err() && log.snapshot_is_wanted());
    }
}
