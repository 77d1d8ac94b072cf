//! Relates WAL segment files to a timeline history: which file has an LSN, and where a gap begins.
use super::file_name;
use super::lsn::Lsn;
use super::timeline_history::Switch;

/// A timeline, the switches that lead to it, and the size of a segment.
#[derive(Clone, Copy, Debug)]
pub struct Path<'a> {
    timeline: u32,
    history: &'a [Switch],
    segment_bytes: u64,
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

    fn segment_end(&self, lsn: Lsn) -> Lsn {
        Lsn((lsn.0 - lsn.0 % self.segment_bytes).saturating_add(self.segment_bytes))
    }

    /// Returns the LSN at which the first missing file interrupts the WAL from `replayed` to `end`,
    /// or `None` if there is no gap.
    ///
    /// A standby that waits for the rest of a torn record streams the next timeline from there, so
    /// it can have later segments of that timeline without the first.
    pub fn gap(&self, (replayed, end): (Lsn, Lsn), exists: impl Fn(&str) -> bool) -> Option<Lsn> {
        let mut at = replayed;
        while at < end && exists(&self.file_of(at)) {
            at = self.segment_end(at);
        }
        if at >= end {
            return None;
        }
        // The parent's file is valid up to the switch point.
        let is_inside = |switch: &&Switch| at < switch.at && switch.at < self.segment_end(at);
        let has_file =
            |switch: &&Switch| exists(&file_name(switch.timeline, at, self.segment_bytes));
        let gap = self.history.iter().find(is_inside).filter(has_file).map_or(at, |it| it.at);
        (gap < end).then_some(gap)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn wal_ends_at_first_missing_segment() {
        let history = [Switch { timeline: 1, at: Lsn(3 * MIB + 500) }];
        let gap = |replayed, files: &[(u32, u64)]| {
            let name =
                |(timeline, number): &(u32, u64)| file_name(*timeline, Lsn(number * MIB), MIB);
            let exists = |file: &str| files.iter().any(|it| name(it) == file);
            Path::new(2, &history, MIB)
                .gap((Lsn(replayed), Lsn(5 * MIB + 9)), exists)
                .map(|it| it.0)
        };
        let (before, switch) = (2 * MIB + 7, 3 * MIB + 500);
        assert_eq!(gap(before, &[(1, 2), (2, 3), (2, 4), (2, 5)]), None);
        let torn = [(1, 2), (1, 3), (1, 4), (2, 5)];
        assert_eq!((gap(before, &torn), gap(switch, &torn)), (Some(switch), Some(switch)));
        assert_eq!(gap(before, &[(1, 2), (2, 5)]), Some(3 * MIB));
        assert_eq!(gap(switch, &[(2, 3), (1, 4), (2, 5)]), Some(4 * MIB));
    }
}
