//! Identifies the first segment of a timeline that a standby has received only in part.
//!
//! That segment begins with the parent timeline's WAL up to the switch point. A standby that
//! switches timelines has already replayed this WAL, but receives it again into the new file. If the
//! stream ends before the switch point, PostgreSQL still prefers the new file to the parent's. A
//! promotion then panics with "invalid magic number", and every start fails with "previous recovered
//! WAL file came from timeline". The remedy is to copy the missing bytes from the parent's segment.
use std::collections::BTreeMap;
use std::ops::Range;

use super::timeline_history::Switch;
use super::{PAGE_BYTES, file_name, is_file_name};

/// The oldest segment of a timeline in pg_wal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OldestSegment<'a> {
    pub timeline: u32,
    pub name: &'a str,
}

/// The WAL that the first segment of a timeline shares with a segment of the parent timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedWal {
    /// The name of the parent's segment.
    pub parent: String,
    /// The offset of the switch point in both segments.
    pub end: u64,
}

/// Returns the segments that may be incomplete, given the `names` of a standby's WAL files.
pub fn candidates<'a>(names: &[&'a str]) -> Vec<OldestSegment<'a>> {
    let mut first = BTreeMap::<u32, &str>::new();
    for &name in names.iter().filter(|name| is_file_name(name) && !name.contains('.')) {
        let oldest = first.entry(u32::from_str_radix(&name[..8], 16).unwrap_or(0)).or_insert(name);
        *oldest = name.min(*oldest);
    }
    let later = first.into_iter().filter(|(timeline, _)| *timeline > 1);
    later.map(|(timeline, name)| OldestSegment { timeline, name }).collect()
}

impl OldestSegment<'_> {
    /// Returns the WAL that this segment of `size` bytes must contain, or `None` if its timeline
    /// does not begin inside it. `history` is the history of that timeline.
    pub fn shared_wal(&self, size: u64, history: &[Switch]) -> Option<SharedWal> {
        let switch = history.last()?;
        let end = switch.at.0.checked_rem(size).filter(|end| *end > 0)?;
        let is_first = self.name == file_name(self.timeline, switch.at, size);
        is_first.then(|| SharedWal { parent: file_name(switch.timeline, switch.at, size), end })
    }
}

/// The time at which the segments are checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    Start,
    Promotion,
}

impl SharedWal {
    /// Returns the offsets that show whether the segment is complete.
    ///
    /// A running server receives a segment in order, so the last page suffices while clients wait
    /// for a promotion. A power failure can keep later pages and lose earlier ones.
    pub fn decisive_part(&self, occasion: Occasion) -> Range<u64> {
        match occasion {
            Occasion::Start => 0..self.end,
            Occasion::Promotion => (self.end - 1) / PAGE_BYTES * PAGE_BYTES..self.end,
        }
    }
}

/// Returns true if `received` lacks bytes of `parent`, and has no other contents. Copying `parent`
/// then overwrites no WAL.
pub fn is_incomplete_copy(received: &[u8], parent: &[u8]) -> bool {
    received != parent && received.iter().zip(parent).all(|(own, byte)| own == byte || *own == 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::wal::lsn::Lsn;

    const SEGMENT_BYTES: u64 = 1 << 20;

    #[test]
    fn only_segment_with_switch_point_shares_wal() {
        let name = "000000030000000000000004";
        let parent = "000000010000000000000004";
        let oldest = OldestSegment { timeline: 3, name };
        let names = [parent, "000000030000000000000005", name, "00000003.history"];
        assert_eq!(candidates(&names), [oldest]);
        let shared =
            |size: u64, at: u64| oldest.shared_wal(size, &[Switch { timeline: 1, at: Lsn(at) }]);
        let found = shared(SEGMENT_BYTES, 0x40_4000).expect("the switch point is in the segment");
        assert_eq!(found.parent, parent);
        assert_eq!(found.decisive_part(Occasion::Promotion), 0x2000..0x4000);
        assert_eq!(found.decisive_part(Occasion::Start), 0..0x4000);
        assert_eq!(shared(SEGMENT_BYTES, 0x40_0000), None, "a switch at the segment boundary");
        assert_eq!(shared(SEGMENT_BYTES, 0x30_4000), None, "the first segment was recycled");
        assert_eq!(shared(0, 0x40_4000), None);
    }

    #[test]
    fn copy_with_other_contents_is_not_incomplete() {
        assert!(is_incomplete_copy(&[1, 0, 0], &[1, 2, 3]) && is_incomplete_copy(&[0], &[1]));
        assert!(!is_incomplete_copy(&[1, 2, 0], &[1, 2, 0]), "the copy is complete");
        assert!(!is_incomplete_copy(&[1, 2, 0], &[1, 0, 3]), "the parent lacks received WAL");
        assert!(!is_incomplete_copy(&[1, 4, 0], &[1, 2, 3]), "the parent has another history");
    }
}
