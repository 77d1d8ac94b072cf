//! Selects the files of the source's `pg_wal` that make a backup consistent.
use super::files::{Entry, File};
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::{file_name, is_file_name, timeline_history};
use crate::problem::{Problem, problem};

/// The length of the timeline at the start of a segment's name.
const TIMELINE_DIGITS: usize = 8;

/// The WAL of one backup.
#[derive(Clone, Copy, Debug)]
pub struct WalRange {
    /// The timeline of `start`. A standby can follow a timeline switch during the backup.
    pub timeline: u32,
    pub start: Lsn,
    pub stop: Lsn,
    pub segment_bytes: u64,
}

impl WalRange {
    /// Returns the history files, followed by the segments of this range in ascending order.
    ///
    /// # Errors
    /// Returns an error if a segment is missing.
    pub fn select(&self, entries: &[Entry]) -> Result<Vec<File>, Problem> {
        let mut segments: Vec<(&str, u32, &Entry)> = entries
            .iter()
            .filter(|entry| is_file_name(&entry.name) && !entry.name.contains('.'))
            .filter_map(|entry| {
                let (timeline, position) = entry.name.split_at(TIMELINE_DIGITS);
                Some((position, u32::from_str_radix(timeline, 16).ok()?, entry))
            })
            .filter(|(_, timeline, entry)| {
                *timeline >= self.timeline && entry.size == self.segment_bytes
            })
            .collect();
        segments.sort_by_key(|&(position, timeline, _)| (position, timeline));
        let (mut selected, mut newest) = (Vec::new(), self.timeline);
        let number = |lsn: u64| lsn / self.segment_bytes.max(1);
        for segment in number(self.start.0)..=number(self.stop.0.saturating_sub(1)) {
            let name = file_name(newest, Lsn(segment * self.segment_bytes), self.segment_bytes);
            let position = &name[TIMELINE_DIGITS..];
            let first = segments.partition_point(|found| found.0 < position);
            let found = &segments[first..segments.partition_point(|found| found.0 <= position)];
            newest = found.last().ok_or_else(|| removed(&name))?.1;
            selected.extend(found.iter().map(|(_, _, entry)| *entry));
        }
        let histories = entries.iter().filter(|entry| {
            timeline_history::file_number(&entry.name).is_some_and(|timeline| timeline <= newest)
        });
        let file = |entry: &Entry| File {
            path: format!("pg_wal/{}", entry.name).into(),
            size: entry.size,
            local_size: 0,
        };
        Ok(histories.chain(selected).map(file).collect())
    }
}

/// Returns the error for a WAL file that the source no longer has.
pub fn removed(name: &str) -> Problem {
    problem!(
        "the source has removed the WAL file {name}, which the copy needs; raise \
         max_slot_wal_keep_size on the source"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn selected(stop: u64, names: &[&str]) -> Result<Vec<String>, Problem> {
        let range =
            WalRange { timeline: 2, start: Lsn(MIB + 40), stop: Lsn(stop), segment_bytes: MIB };
        let entry = |name: &&str| Entry { name: name.to_string(), size: MIB, is_dir: false };
        let files = range.select(&names.iter().map(entry).collect::<Vec<_>>())?;
        Ok(files.iter().map(|file| file.path.replace("pg_wal/", "")).collect())
    }

    /// Spec: CPY-4.
    #[test]
    fn range_follows_a_timeline_switch() {
        let needed = [
            "00000002.history",
            "00000003.history",
            "000000020000000000000001",
            "000000020000000000000002",
            "000000030000000000000002",
            "000000030000000000000003",
        ];
        let others = [
            "000000030000000000000004",
            "000000010000000000000001",
            "000000020000000000000002.partial",
            "00000004.history",
            "archive_status",
        ];
        assert_eq!(selected(4 * MIB, &[&others[..], &needed].concat()).unwrap(), needed);
    }

    #[test]
    fn missing_segment_is_an_error() {
        let names = ["000000020000000000000001", "000000020000000000000003"];
        assert!(selected(3 * MIB + 1, &names).unwrap_err().says("000000020000000000000002"));
    }
}
