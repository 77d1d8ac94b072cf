//! Relates WAL segment files to a timeline history: which timeline and file have an LSN.
use super::lsn::Lsn;
use super::timeline_history::Switch;
use super::{Segment, file_name};

/// A timeline, the switches that lead to it, and the size of a segment.
#[derive(Clone, Copy, Debug)]
pub struct Path<'a> {
    timeline: u32,
    pub(super) history: &'a [Switch],
    pub(super) segment_bytes: u64,
}

impl<'a> Path<'a> {
    pub fn new(timeline: u32, history: &'a [Switch], segment_bytes: u64) -> Path<'a> {
        Path { timeline, history, segment_bytes: segment_bytes.max(1) }
    }

    /// Returns the timeline on which the WAL at `lsn` was written.
    pub fn timeline_at(&self, lsn: Lsn) -> u32 {
        self.history.iter().find(|switch| lsn < switch.at).map_or(self.timeline, |it| it.timeline)
    }

    /// Returns the file that has the whole segment of `lsn`. The first file of a timeline begins
    /// with a copy of its parent's WAL.
    pub fn file_of(&self, lsn: Lsn) -> String {
        let last_byte = Lsn(self.segment_end(lsn).0 - 1);
        file_name(self.timeline_at(last_byte), lsn, self.segment_bytes)
    }

    /// Returns the LSN at which the segment of `lsn` ends.
    pub fn segment_end(&self, lsn: Lsn) -> Lsn {
        Lsn((lsn.0 - lsn.0 % self.segment_bytes).saturating_add(self.segment_bytes))
    }
}

/// Returns true if a recovery that has reached `at` on `timeline` can read `segment`, which is on a
/// newer timeline with this `history`. Any other such segment is left over from an abandoned
/// timeline, whose ID may have been used again since.
pub fn can_reach((timeline, at): (u32, Lsn), segment: Segment, history: &[Switch]) -> bool {
    history.iter().any(|it| it.timeline == timeline && at <= it.at)
        && history.last().is_some_and(|fork| fork.at < segment.end)
}
