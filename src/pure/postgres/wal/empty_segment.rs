//! Identifies the empty WAL segment that a power failure can leave at the beginning of a timeline.
//!
//! A standby that switches timelines creates the first segment of the new timeline, and receives it
//! from its beginning. If that file is still empty at the next start, PostgreSQL prefers it to the
//! same segment of the previous timeline, and exits with "previous recovered WAL file came from
//! timeline". A segment is written in order, so one without a page header contains no WAL.
//!
//! The exception is a timeline that begins at a segment boundary. The previous timeline has nothing
//! to replay in that segment, and the empty file keeps PostgreSQL from reading a torn record there.
use std::collections::BTreeMap;

use super::timeline_history::Switch;
use super::{file_name, is_file_name};

/// The size of the header that every WAL page has.
pub const HEADER_BYTES: usize = 24;

/// The oldest segment of a timeline in pg_wal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FirstSegment<'a> {
    pub timeline: u32,
    pub name: &'a str,
}

/// Returns the segments that may have to be removed, given the `names` of a standby's WAL files.
pub fn candidates<'a>(names: &[&'a str]) -> Vec<FirstSegment<'a>> {
    let mut first = BTreeMap::<u32, &str>::new();
    for &name in names.iter().filter(|name| is_file_name(name) && !name.contains('.')) {
        let oldest = first.entry(u32::from_str_radix(&name[..8], 16).unwrap_or(0)).or_insert(name);
        *oldest = name.min(*oldest);
    }
    let later = first.into_iter().filter(|(timeline, _)| *timeline > 1);
    later.map(|(timeline, name)| FirstSegment { timeline, name }).collect()
}

impl FirstSegment<'_> {
    /// Returns true if the file must be removed before a start. The file has `size` bytes and begins
    /// with `header`. `history` is the history of its timeline.
    pub fn is_removed(&self, header: &[u8], size: u64, history: &[Switch]) -> bool {
        let begins_at_switch = history.last().is_some_and(|switch| {
            switch.at.0.is_multiple_of(size)
                && self.name == file_name(self.timeline, switch.at, size)
        });
        header == [0; HEADER_BYTES] && !begins_at_switch
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::wal::lsn::Lsn;

    #[test]
    fn only_empty_first_segment_after_switch_within_segment_is_removed() {
        let name = "000000020000000000000004";
        let names =
            ["000000010000000000000004", "000000020000000000000005", name, "00000002.history"];
        let first = FirstSegment { timeline: 2, name };
        assert_eq!(candidates(&names), [first]);
        let is_removed = |byte: u8, at: u64| {
            first.is_removed(&[byte; HEADER_BYTES], 64, &[Switch { timeline: 1, at: Lsn(at) }])
        };
        assert!(is_removed(0, 0x108) && !is_removed(1, 0x108) && !is_removed(0, 0x100));
    }
}
