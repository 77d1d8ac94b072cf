//! A model of the WAL as a list of records.
//!
//! Every record contains a hash of all preceding records. A prefix test is therefore one
//! comparison, and a commit that was lost or resurrected is detected.
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::Switch;

/// The size of one WAL record in bytes.
pub const RECORD_BYTES: u64 = 96;

/// One record, which is either a transaction or the start of a timeline.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The timeline on which the record was written, starting at 1.
    pub timeline: u32,
    /// The unique ID of the transaction or timeline start.
    pub id: u64,
    chain: u64,
}

/// The records of one history, oldest first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Wal(Vec<Record>);

impl Wal {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the LSN after the last record.
    pub fn lsn(&self) -> Lsn {
        lsn_of(self.0.len())
    }

    /// Returns the timeline of the last record, or 1 if there is none.
    pub fn timeline(&self) -> u32 {
        self.0.last().map_or(1, |record| record.timeline)
    }

    pub fn push(&mut self, timeline: u32, id: u64) {
        self.0.push(Record { timeline, id, chain: self.next_chain(id) });
    }

    fn next_chain(&self, id: u64) -> u64 {
        let mut rng = self.0.last().map_or(7, |record| record.chain) ^ id.rotate_left(17);
        surus_pure::random::next(&mut rng)
    }

    /// Returns true if `record` was written directly after the last record of this history.
    pub(crate) fn is_continued_by(&self, record: &Record) -> bool {
        record.chain == self.next_chain(record.id)
    }

    /// Returns the number of records before `timeline`.
    pub(crate) fn start_of(&self, timeline: u32) -> usize {
        self.0.partition_point(|record| record.timeline < timeline)
    }

    /// Returns true if the record at `index` is the transaction `id`.
    pub fn has(&self, index: usize, id: u64) -> bool {
        self.0.get(index).is_some_and(|record| record.id == id)
    }

    /// Returns the transaction at `index`, or `None` past the end.
    pub fn id(&self, index: usize) -> Option<u64> {
        self.0.get(index).map(|record| record.id)
    }

    /// Returns true if one history is a prefix of the other.
    pub fn agrees(&self, other: &Wal) -> bool {
        let both = self.len().min(other.len());
        self.common(other) == both
    }

    /// Returns true if `other` contains all of this history.
    pub fn is_prefix_of(&self, other: &Wal) -> bool {
        self.len() <= other.len() && self.agrees(other)
    }

    /// Returns the number of records that both histories have in common.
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

    pub fn truncate(&mut self, length: usize) {
        self.0.truncate(length);
    }

    /// Returns up to `count` records after the first `length`.
    pub fn after(&self, length: usize, count: usize) -> Vec<Record> {
        self.0[length..(length + count).min(self.len())].to_vec()
    }

    /// Returns the timeline switches that lead to the current timeline, as in its history file.
    pub fn history(&self) -> Vec<Switch> {
        let (mut switches, mut start) = (Vec::new(), 0);
        let timeline_at = |at: usize| self.0.get(at).map(|record| record.timeline);
        while let Some(timeline) = timeline_at(start).filter(|it| *it != self.timeline()) {
            // The records of one timeline are contiguous.
            start += self.0[start..].partition_point(|record| record.timeline == timeline);
            switches.push(Switch { timeline, at: lsn_of(start) });
        }
        switches
    }

    /// Appends the next records of a history of which this one is a prefix.
    pub fn receive(&mut self, records: Vec<Record>) {
        self.0.extend(records);
    }
}

/// Returns the LSN after `length` records.
pub fn lsn_of(length: usize) -> Lsn {
    Lsn(0x100_0000 + length as u64 * RECORD_BYTES)
}

/// Returns the number of records before `lsn`.
pub(crate) fn length_at(lsn: Lsn) -> usize {
    (lsn.since(lsn_of(0)) / RECORD_BYTES) as usize
}
