//! The files of a host that concern its archive: those that wait for it, and those fetched from
//! an upstream. A waiting file outlives a rewind or a new copy, because Surus retains it, but not
//! the loss of the disk.
use std::collections::VecDeque;

use super::archive::{Archives, File, SEGMENT_RECORDS, Site};
use crate::postgres::data_directory::Cluster;
use surus_pure::cluster::Millis;
use surus_pure::postgres::wal::archiving::progress::Progress;
use surus_pure::postgres::wal::archiving::segments::SegmentId;
use surus_pure::postgres::wal::timeline_history::Lineage;

/// A file that is ready to be archived.
#[derive(Debug)]
pub(crate) struct Pending {
    pub system_identifier: u64,
    pub file: File,
    /// The real time at which the file was completed, in ms.
    pub completed_at: Millis,
    /// True if Surus has moved the file out of pg_wal. Any other file has a `.ready` file.
    pub is_set_aside: bool,
}

/// The timeline that the host's server has last written.
#[derive(Clone, Copy, Debug)]
struct Written {
    system_identifier: u64,
    timeline: u32,
    /// The ID of the timeline's first record. Two promotions can begin the same timeline.
    first_record: Option<u64>,
    /// The number of the first segment that is not complete.
    next_segment: usize,
}

/// The timeline history files that a WAL receiver or pg_rewind has stored in pg_wal.
#[derive(Clone, Debug)]
pub(crate) struct Fetched {
    /// The ID of the copy that has the files.
    pub copy: u64,
    pub upstream: Lineage,
}

#[derive(Debug, Default)]
pub(crate) struct WalFiles {
    /// The files that wait for the archive, oldest first.
    pub pending: VecDeque<Pending>,
    written: Option<Written>,
    /// The incomplete segments of earlier timelines that have no status file.
    pub incomplete: Vec<File>,
    /// The ID of the copy, and the timeline on which it was last seen as a standby.
    followed: Option<(u64, u32)>,
    /// The ID of the copy, and the first segment that it has had to retain for the archive.
    pub retains_from: Option<(u64, u64)>,
    /// The daemon's saved record of the archived WAL.
    pub progress: Progress,
    pub fetched: Option<Fetched>,
    /// The source of the last rewind. pg_rewind has also copied the segments of its timelines.
    pub rewound: Option<Fetched>,
    /// The archive that the restore_command in the configuration files reads, if there is one.
    pub restores_from: Option<Site>,
}

impl WalFiles {
    /// Returns true if this host has begun the current timeline of `cluster`.
    pub(crate) fn writes(&self, cluster: &Cluster) -> bool {
        let current = (cluster.system_identifier, first_record(cluster));
        self.written.is_some_and(|it| (it.system_identifier, it.first_record) == current)
    }

    /// Records that this host has begun the current timeline of `cluster`. Segments that it has
    /// completed on the parent timeline without archiving, as in a restore, remain to be collected.
    pub(crate) fn begin_timeline(&mut self, cluster: &Cluster) {
        let (system_identifier, timeline) = (cluster.system_identifier, cluster.wal.timeline());
        let mut next_segment = cluster.wal.start_of(timeline) / SEGMENT_RECORDS;
        let parent = cluster.wal.history().last().map(|switch| switch.timeline);
        if let Some(old) = self.written
            && (old.system_identifier, Some(old.timeline)) == (system_identifier, parent)
        {
            next_segment = next_segment.min(old.next_segment);
        }
        let first_record = first_record(cluster);
        self.written = Some(Written { system_identifier, timeline, first_record, next_segment });
    }

    /// Records the timeline of a standby. A standby that finds the new timeline in the archive
    /// leaves its last segment of the parent without a status file, and so does pg_rewind.
    pub(crate) fn follow(&mut self, cluster: &Cluster) {
        self.pending.iter_mut().for_each(|it| it.is_set_aside = true);
        let (wal, now) = (&cluster.wal, (cluster.copy, cluster.wal.timeline()));
        let Some((copy, timeline)) = self.followed.replace(now).filter(|it| *it != now) else {
            return;
        };
        if copy != cluster.copy {
            return self.incomplete.clear();
        }
        let fork = wal.start_of(timeline + 1);
        let (number, count) = (fork / SEGMENT_RECORDS, fork % SEGMENT_RECORDS);
        if timeline < wal.timeline() && count > 0 {
            let records = wal.after(fork - count, count);
            self.incomplete.push(File::Segment { timeline, number, records });
        }
    }

    /// Runs the checkpoint of a primary, which requests every old segment that has no status file.
    pub(crate) fn request_incomplete(&mut self, system_identifier: u64, now: Millis) {
        let request =
            |file| Pending { system_identifier, file, completed_at: now, is_set_aside: false };
        self.pending.extend(self.incomplete.drain(..).map(request));
    }

    /// Gives a segment a `.done` file.
    pub(crate) fn mark_archived(&mut self, system_identifier: u64, id: SegmentId) {
        self.incomplete.retain(|file| file.id() != Some(id));
        self.pending.retain(|it| {
            it.is_set_aside || (it.system_identifier, it.file.id()) != (system_identifier, Some(id))
        });
    }

    /// Loses the waiting files with their disk. A lost history file is not recorded, because every
    /// later leader on that history can archive it.
    pub(crate) fn lose(&mut self, archives: &mut Archives) {
        for Pending { system_identifier, file, .. } in self.pending.drain(..) {
            if matches!(file, File::Segment { .. }) {
                archives.own_mut(system_identifier).lost_segments.push(file);
            }
        }
    }

    /// Forgets which segments this host has written, because it can no longer archive the rest.
    pub(crate) fn forget_written(&mut self) {
        (self.written, self.progress) = (None, Progress::default());
    }

    /// Marks the segments within the first `length` records as ready, if this host wrote them.
    pub(crate) fn collect_segments(&mut self, cluster: &Cluster, length: usize, now: Millis) {
        if !self.writes(cluster) {
            return;
        }
        let Some(written) = &mut self.written else { return };
        let complete = written.next_segment..length / SEGMENT_RECORDS;
        written.next_segment = written.next_segment.max(complete.end);
        for file in complete.filter_map(|number| File::segment(&cluster.wal, number)) {
            let system_identifier = cluster.system_identifier;
            self.pending.push_back(Pending {
                system_identifier,
                file,
                completed_at: now,
                is_set_aside: false,
            });
        }
    }
}

/// Returns the ID of the first record on the current timeline.
pub(crate) fn first_record(cluster: &Cluster) -> Option<u64> {
    cluster.wal.id(cluster.wal.start_of(cluster.wal.timeline()))
}
