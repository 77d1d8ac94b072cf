//! WAL as a list of records.
//!
//! Every record carries a fingerprint of everything before it, so that "is a prefix of" is one
//! comparison, and a commit that was lost or brought back from the dead is seen.
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::Switch;

/// Bytes that one record takes in the WAL.
pub const RECORD_BYTES: u64 = 96;

/// One record: a transaction, or the beginning of a timeline.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The timeline on which it was written, from 1.
    pub timeline: u32,
    /// The transaction, or the beginning of a timeline; never used twice.
    pub id: u64,
    chain: u64,
}

/// The records of one history, oldest first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Wal(Vec<Record>);

impl Wal {
    /// Records in it.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// True for a data directory before its first record.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The position behind the last record.
    pub fn lsn(&self) -> Lsn {
        lsn_of(self.0.len())
    }

    /// The timeline of the last record; 1 without one.
    pub fn timeline(&self) -> u32 {
        self.0.last().map_or(1, |record| record.timeline)
    }

    /// Appends a record.
    pub fn push(&mut self, timeline: u32, id: u64) {
        let mut rng = self.0.last().map_or(7, |record| record.chain) ^ id.rotate_left(17);
        self.0.push(Record { timeline, id, chain: surus_pure::random::next(&mut rng) });
    }

    /// True when this transaction is the record with this index.
    pub fn has(&self, index: usize, id: u64) -> bool {
        self.0.get(index).is_some_and(|record| record.id == id)
    }

    /// The transaction with this index; `None` behind the end.
    pub fn id(&self, index: usize) -> Option<u64> {
        self.0.get(index).map(|record| record.id)
    }

    /// True when one of the two is a beginning of the other.
    pub fn agrees(&self, other: &Wal) -> bool {
        let both = self.len().min(other.len());
        self.common(other) == both
    }

    /// True when the other history has all of this one.
    pub fn is_prefix_of(&self, other: &Wal) -> bool {
        self.len() <= other.len() && self.agrees(other)
    }

    /// The number of records that the two have in common.
    pub fn common(&self, other: &Wal) -> usize {
        let both = self.len().min(other.len());
        let same = |at: usize| self.0[at].chain == other.0[at].chain;
        if both == 0 || same(both - 1) {
            return both;
        }
        let (mut low, mut high) = (0, both - 1);
        while low < high {
            let middle = (low + high) / 2;
            if same(middle) { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// Removes what follows the first `length` records.
    pub fn cut(&mut self, length: usize) {
        self.0.truncate(length);
    }

    /// At most `count` records that follow the first `length`.
    pub fn after(&self, length: usize, count: usize) -> Vec<Record> {
        self.0[length..(length + count).min(self.len())].to_vec()
    }

    /// The way to the present timeline, as its history file has it.
    pub fn history(&self) -> Vec<Switch> {
        let (mut left, mut begun) = (Vec::new(), 0);
        let timeline_at = |at: usize| self.0.get(at).map(|record| record.timeline);
        while let Some(timeline) = timeline_at(begun).filter(|it| *it != self.timeline()) {
            // Records of one timeline stand together.
            begun += self.0[begun..].partition_point(|record| record.timeline == timeline);
            left.push(Switch { timeline, at: lsn_of(begun) });
        }
        left
    }

    /// Appends what follows in a history that this one is a prefix of.
    pub fn receive(&mut self, records: Vec<Record>) {
        self.0.extend(records);
    }
}

/// The position behind so many records.
pub fn lsn_of(length: usize) -> Lsn {
    Lsn(0x100_0000 + length as u64 * RECORD_BYTES)
}
