//! Finds how far the archived WAL leads from a backup.
use std::ops::Range;

use super::{Ancestry, Backup};
use crate::postgres::wal::archiving::segments::SegmentId;
use crate::postgres::wal::lsn::Lsn;

/// The number of newest segments among which a missing one may be on its way, unless the primary has
/// reported its progress. An archiver can store several segments in parallel.
const IN_FLIGHT_MAX: u64 = 64;

/// The archived segments. The size of the value depends on the number of gaps and timelines.
#[derive(Clone, Debug, PartialEq)]
pub struct Archive {
    segment_bytes: u64,
    spans: Vec<Span>,
    /// The number of the oldest segment that the primary had yet to archive before the listing.
    pub pending_from: Option<u64>,
}

/// Consecutive segments of one timeline.
#[derive(Clone, Debug, PartialEq)]
struct Span {
    timeline: u32,
    numbers: Range<u64>,
    /// The Unix time at which the last segment was archived.
    archived_at: Option<i64>,
}

/// The end of the WAL that follows a backup without interruption.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Reach {
    /// The LSN at which the first absent segment begins.
    pub(super) end: Lsn,
    /// A Unix time, rounded down, that no commit before `end` follows.
    pub(super) archived_at: Option<i64>,
    /// The name of that segment, if the archive continues after it.
    pub(super) gap: Option<String>,
}

impl Archive {
    pub(super) fn new(segment_bytes: u64) -> Archive {
        Archive { segment_bytes, spans: Vec::new(), pending_from: None }
    }

    /// Adds the segments of one timeline from the file `first` to the file `last`. Returns `None`,
    /// and adds nothing, if the names do not describe such a range.
    pub(super) fn add(&mut self, first: &str, last: &str, archived_at: Option<i64>) -> Option<()> {
        let first = SegmentId::parse(first, self.segment_bytes)?;
        let last = SegmentId::parse(last, self.segment_bytes)?;
        if first.timeline != last.timeline || first.number > last.number {
            return None;
        }
        let (timeline, numbers) = (first.timeline, first.number..last.number + 1);
        match self.spans.last_mut() {
            Some(span) if span.timeline == timeline && span.numbers.end == numbers.start => {
                (span.numbers.end, span.archived_at) = (numbers.end, archived_at);
            }
            _ => self.spans.push(Span { timeline, numbers, archived_at }),
        }
        Some(())
    }

    /// Returns how far a recovery of `history` gets from `backup`, or `None` if the position of the
    /// backup in that history is unknown.
    pub(super) fn reach(&self, history: &Ancestry, backup: &Backup) -> Option<Reach> {
        let wal = backup.wal.filter(|wal| history.contains(*wal) == Some(true))?;
        let legs = self.legs(history);
        let mut parts = self.parts(&legs);
        parts.sort_by_key(|(numbers, _)| numbers.start);
        let (mut next, mut archived_at) = (wal.start.0 / self.segment_bytes, None);
        for (numbers, time) in &parts {
            if numbers.contains(&next) {
                (next, archived_at) = (numbers.end, *time);
            }
        }
        let last = parts.iter().map(|(numbers, _)| numbers.end).max().unwrap_or(0);
        let settled = self.pending_from.unwrap_or(last.saturating_sub(IN_FLIGHT_MAX)).min(last);
        let leg = legs.iter().find(|(_, numbers)| numbers.contains(&next) && next < settled);
        let gap = leg.map(|(timeline, _)| SegmentId { timeline: *timeline, number: next });
        let end = Lsn(next.saturating_mul(self.segment_bytes));
        Some(Reach { end, archived_at, gap: gap.map(|id| id.name(self.segment_bytes)) })
    }

    /// Returns the segments that a recovery reads from each timeline. The segment that contains a
    /// fork belongs to the child.
    fn legs(&self, history: &Ancestry) -> Vec<(u32, Range<u64>)> {
        let ends = history.switches.iter().map(|it| (it.timeline, it.at.0 / self.segment_bytes));
        let mut start = 0;
        let leg = |(timeline, end)| (timeline, std::mem::replace(&mut start, end)..end);
        ends.chain([(history.timeline, u64::MAX)]).map(leg).collect()
    }

    /// Returns the parts of the spans that lie on the `legs`, each with the time of its span.
    fn parts(&self, legs: &[(u32, Range<u64>)]) -> Vec<(Range<u64>, Option<i64>)> {
        let part = |span: &Span| {
            let (_, leg) = &legs[legs.binary_search_by_key(&span.timeline, |leg| leg.0).ok()?];
            let numbers = span.numbers.start.max(leg.start)..span.numbers.end.min(leg.end);
            (!numbers.is_empty()).then_some((numbers, span.archived_at))
        };
        self.spans.iter().filter_map(part).collect()
    }
}

impl Reach {
    /// Returns true if the gap is in the WAL that makes `backup` consistent.
    pub(super) fn breaks(&self, backup: &Backup) -> bool {
        self.gap.is_some() && backup.wal.is_some_and(|wal| self.end < wal.end)
    }
}
