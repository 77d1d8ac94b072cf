//! Identifies WAL segments by number, and finds those that a recovery of one history reads.
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::postgres::wal::file_name;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// The number of spans that a [`SegmentSet`] keeps. Each timeline usually needs one.
const SPANS_MAX: usize = 32;

/// A segment file. The order is that of the file names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SegmentId {
    pub timeline: u32,
    pub number: u64,
}

impl SegmentId {
    /// Returns the segment with this file name, or `None` for any other file.
    pub fn parse(name: &str, segment_bytes: u64) -> Option<SegmentId> {
        let part = |at: usize| u32::from_str_radix(name.get(at..at + 8)?, 16).ok();
        let per_half = (1_u64 << 32) / segment_bytes.max(1);
        let number = u64::from(part(8)?) * per_half + u64::from(part(16)?);
        (name.len() == 24).then_some(SegmentId { timeline: part(0)?, number })
    }

    pub fn name(self, segment_bytes: u64) -> String {
        file_name(self.timeline, Lsn(self.number.saturating_mul(segment_bytes)), segment_bytes)
    }
}

/// The segments of one timeline from the number `from` up to, but without, the number `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Span {
    timeline: u32,
    from: u64,
    to: u64,
}

/// A set of segments of limited size. It forgets its oldest segments first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentSet(Vec<Span>);

impl SegmentSet {
    pub fn contains(&self, id: SegmentId) -> bool {
        self.of(id.timeline).any(|numbers| numbers.contains(&id.number))
    }

    pub fn insert(&mut self, id: SegmentId) {
        self.insert_range(id.timeline, id.number..id.number.saturating_add(1));
    }

    pub(super) fn insert_range(&mut self, timeline: u32, numbers: Range<u64>) {
        if numbers.is_empty() {
            return;
        }
        self.0.push(Span { timeline, from: numbers.start, to: numbers.end });
        self.0.sort_unstable();
        self.0.dedup_by(|next, span| {
            let is_adjacent = span.timeline == next.timeline && next.from <= span.to;
            if is_adjacent {
                span.to = span.to.max(next.to);
            }
            is_adjacent
        });
        self.0.drain(..self.0.len().saturating_sub(SPANS_MAX));
    }

    pub(super) fn extend(&mut self, other: &SegmentSet) {
        other.0.iter().for_each(|it| self.insert_range(it.timeline, it.from..it.to));
    }

    /// Returns the numbers of a timeline's segments in ascending order.
    pub(super) fn of(&self, timeline: u32) -> impl Iterator<Item = Range<u64>> {
        self.0.iter().filter(move |it| it.timeline == timeline).map(|it| it.from..it.to)
    }

    /// Returns the parts of `numbers` that the set lacks on a timeline, in ascending order.
    pub(super) fn lacking(&self, timeline: u32, numbers: Range<u64>) -> Vec<Range<u64>> {
        let (mut found, mut from) = (Vec::new(), numbers.start);
        for present in self.of(timeline) {
            found.push(from..present.start.min(numbers.end));
            from = from.max(present.end);
        }
        found.push(from..numbers.end);
        found.retain(|it| !it.is_empty());
        found
    }
}

/// The segments that a recovery of one timeline reads. The segment that contains a fork belongs to
/// the child, so each segment of an ancestor ends at or before the fork.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    pub timeline: u32,
    /// The number of the timeline's first segment.
    pub first: u64,
    /// The ancestors with the numbers of their segments, oldest first.
    pub(super) ancestors: Vec<(u32, Range<u64>)>,
}

impl History {
    pub fn new(timeline: u32, switches: &[Switch], segment_bytes: u64) -> History {
        let (mut ancestors, mut first) = (Vec::new(), 0);
        for switch in switches {
            let end = switch.at.0 / segment_bytes.max(1);
            ancestors.push((switch.timeline, first..end));
            first = end;
        }
        History { timeline, first, ancestors }
    }

    pub fn contains(&self, id: SegmentId) -> bool {
        self.at(id.number) == id
    }

    /// Returns the segment with this number.
    pub fn at(&self, number: u64) -> SegmentId {
        let ancestor = self.ancestors.iter().find(|(_, numbers)| numbers.contains(&number));
        SegmentId { timeline: ancestor.map_or(self.timeline, |(timeline, _)| *timeline), number }
    }

    pub fn has_ancestor(&self, timeline: u32) -> bool {
        self.ancestors.iter().any(|(ancestor, _)| *ancestor == timeline)
    }
}
