//! A model of the WAL archives of both sites, which hold segments and timeline history files.
use std::collections::{BTreeMap, BTreeSet};

use crate::postgres::wal::{Record, Wal, lsn_of};
use surus_pure::postgres::wal::archiving::segments::SegmentId;
use surus_pure::postgres::wal::timeline_history::Switch;

/// The number of records in a WAL segment.
pub(crate) const SEGMENT_RECORDS: usize = 16;

/// A file that is passed to archive_command.
#[derive(Clone, Debug)]
pub(crate) enum File {
    /// The first segment of a timeline also contains its parent's records before the switch point.
    Segment {
        timeline: u32,
        number: usize,
        records: Vec<Record>,
    },
    History {
        timeline: u32,
        switches: Vec<Switch>,
    },
}

impl File {
    /// Returns the segment `number` of `wal`, or `None` if it has no records.
    pub(crate) fn segment(wal: &Wal, number: usize) -> Option<File> {
        let records = wal.after(wal.len().min(number * SEGMENT_RECORDS), SEGMENT_RECORDS);
        Some(File::Segment { timeline: records.last()?.timeline, number, records })
    }

    pub(crate) fn id(&self) -> Option<SegmentId> {
        let File::Segment { timeline, number, .. } = self else { return None };
        Some(SegmentId { timeline: *timeline, number: *number as u64 })
    }

    /// Returns the history file of `timeline`, given the history of that or a later timeline.
    pub(crate) fn history(timeline: u32, later: &[Switch]) -> File {
        let switches = later.iter().filter(|it| it.timeline < timeline).copied().collect();
        File::History { timeline, switches }
    }
}

/// A timeline that a server has begun without a valid lease: after a manual promotion, or after a
/// promotion on a host that has slept beyond its lease.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnmanagedTimeline {
    pub timeline: u32,
    /// The ID of the timeline's first record.
    pub first_record: u64,
    /// Whether Surus knew of this timeline and still gave its ID to a leader.
    pub is_knowingly_reused: bool,
}

/// What a primary had to retain for the archive before its promotion.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Inheritance {
    /// The number of the first segment that the member had to retain.
    pub from: u64,
    /// Whether the member had received the report of an earlier primary.
    pub is_informed: bool,
}

/// The archive of one system identifier. It never replaces a file.
#[derive(Clone, Debug, Default)]
pub(crate) struct Archive {
    /// The segments, by timeline and number.
    segments: BTreeMap<(u32, usize), Vec<Record>>,
    histories: BTreeMap<u32, Vec<Switch>>,
    /// The base backups, by the ID of their last record. One is taken at the beginning of each
    /// timeline whose WAL goes to this archive.
    pub backups: BTreeSet<u64>,
    /// The segments that were lost with their disk while they waited for this archive.
    pub lost_segments: Vec<File>,
    /// The inheritance of each timeline's primary.
    pub inheritances: BTreeMap<u32, Inheritance>,
    pub unmanaged: Vec<UnmanagedTimeline>,
}

impl Archive {
    /// Stores a file. Returns false if the archive has a different file of that name.
    pub(crate) fn store(&mut self, file: File) -> bool {
        let is_refused = self.refuses(&file);
        match file {
            File::Segment { timeline, number, records } => {
                self.segments.entry((timeline, number)).or_insert(records);
            }
            File::History { timeline, switches } => {
                self.histories.entry(timeline).or_insert(switches);
            }
        }
        !is_refused
    }

    /// Returns true if the archive has a different file of that name.
    pub(crate) fn refuses(&self, file: &File) -> bool {
        match file {
            File::Segment { timeline, number, records } => {
                self.segments.get(&(*timeline, *number)).is_some_and(|it| it != records)
            }
            File::History { timeline, switches } => {
                self.histories.get(timeline).is_some_and(|it| it != switches)
            }
        }
    }

    pub(crate) fn has(&self, id: SegmentId) -> bool {
        self.segments.contains_key(&(id.timeline, id.number as usize))
    }

    /// Deletes the history file and the segments of a timeline.
    pub(crate) fn remove_timeline(&mut self, timeline: u32) {
        self.histories.remove(&timeline);
        self.segments.retain(|(of, _), _| *of != timeline);
    }

    pub(crate) fn history(&self, timeline: u32) -> Option<&[Switch]> {
        self.histories.get(&timeline).map(Vec::as_slice)
    }

    /// Returns the number of records up to the end of the last segment of `timeline`.
    pub(crate) fn end_of(&self, timeline: u32) -> Option<usize> {
        let mut segments = self.segments.range((timeline, 0)..=(timeline, usize::MAX));
        let ((_, number), records) = segments.next_back()?;
        Some(number * SEGMENT_RECORDS + records.len())
    }

    /// Returns the timeline that `latest` means for a recovery on the timeline `own`. PostgreSQL
    /// probes consecutive IDs, up to the first missing file (timeline.c: findNewestTimeLine).
    pub(crate) fn latest(&self, own: u32) -> u32 {
        (own..).find(|timeline| !self.histories.contains_key(&(timeline + 1))).unwrap_or(own)
    }

    /// Returns true if the history of `target` contains all of `wal`.
    pub(crate) fn is_reachable(&self, wal: &Wal, target: u32) -> bool {
        let contains = |it: &Switch| it.timeline == wal.timeline() && wal.lsn() <= it.at;
        target == wal.timeline() || self.history(target).is_some_and(|it| it.iter().any(contains))
    }

    /// Appends all archived WAL that continues `wal` toward the timeline `target`.
    pub(crate) fn replay(&self, wal: &mut Wal, target: u32) {
        while let Some(records) = self.next_records(wal, target) {
            wal.receive(records.to_vec());
        }
    }

    /// Returns the rest of the segment that contains the end of `wal`.
    ///
    /// PostgreSQL opens the file of the newest timeline that has one (xlogrecovery.c:
    /// XLogFileReadAnyTLI). If a timeline's first segment is missing, it therefore reads the
    /// parent's segment, and replays that beyond the switch point.
    fn next_records(&self, wal: &Wal, target: u32) -> Option<&[Record]> {
        let (number, offset) = (wal.len() / SEGMENT_RECORDS, wal.len() % SEGMENT_RECORDS);
        let end = lsn_of((number + 1) * SEGMENT_RECORDS);
        let switches = self.history(target).unwrap_or_default();
        let ancestors = switches.iter().map(|switch| switch.timeline);
        let begun = 1 + switches.iter().take_while(|switch| switch.at < end).count();
        let timelines: Vec<u32> = ancestors.chain([target]).take(begun).collect();
        let mut readable = timelines.into_iter().rev().filter(|it| *it >= wal.timeline());
        let segment = readable.find_map(|timeline| self.segments.get(&(timeline, number)))?;
        wal.is_continued_by(segment.get(offset)?).then(|| &segment[offset..])
    }
}

/// The site whose archive a restore_command reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Site {
    Own,
    Remote,
}

#[derive(Debug, Default)]
pub(crate) struct Archives {
    /// This site's archives, by system identifier.
    own: BTreeMap<u64, Archive>,
    pub remote: Archive,
    /// The WAL that the other site has archived last.
    pub remote_wal: Wal,
}

impl Archives {
    /// Returns the archive of a site, or `None` if this site has never archived a file.
    pub(crate) fn of(&self, site: Site, system_identifier: u64) -> Option<&Archive> {
        match site {
            Site::Own => self.own.get(&system_identifier),
            Site::Remote => Some(&self.remote),
        }
    }

    pub(crate) fn own_mut(&mut self, system_identifier: u64) -> &mut Archive {
        self.own.entry(system_identifier).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns `parent` up to `fork` records, continued on `timeline` up to 64 records.
    fn branch(parent: &Wal, fork: usize, timeline: u32) -> Wal {
        let mut wal = parent.clone();
        wal.truncate(fork);
        (fork..64).for_each(|at| wal.push(timeline, u64::from(timeline) * 100 + at as u64));
        wal
    }

    fn store_segments(archive: &mut Archive, wal: &Wal) {
        for segment in (0..4).filter_map(|number| File::segment(wal, number)) {
            archive.store(segment);
        }
    }

    fn restore(archive: &Archive, wal: &Wal) -> Wal {
        let mut restored = wal.clone();
        restored.truncate(3);
        archive.replay(&mut restored, archive.latest(1));
        restored
    }

    #[test]
    fn recovery_finds_timeline_only_through_consecutive_histories() {
        let first = branch(&Wal::default(), 0, 1);
        let (third, mut archive) = (branch(&first, 20, 3), Archive::default());
        store_segments(&mut archive, &first);
        store_segments(&mut archive, &third);
        archive.store(File::History { timeline: 3, switches: third.history() });
        assert_eq!(restore(&archive, &first), first);
        archive.store(File::History { timeline: 2, switches: third.history() });
        assert_eq!(restore(&archive, &first), third);
    }

    #[test]
    fn recovery_passes_switch_point_if_first_segment_is_missing() {
        let first = branch(&Wal::default(), 0, 1);
        let (second, mut archive) = (branch(&first, 20, 2), Archive::default());
        store_segments(&mut archive, &first);
        archive.store(File::History { timeline: 2, switches: second.history() });
        let restored = restore(&archive, &first);
        assert!(restored.len() > 20 && !archive.is_reachable(&restored, 2));
    }
}
