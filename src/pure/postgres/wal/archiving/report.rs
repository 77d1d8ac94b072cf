//! Adds what a primary's files show to the record of the archived WAL.
use std::collections::BTreeSet;
use std::ops::Range;

use super::disposition::{Directory, Disposition, Kind, Status};
use super::progress::{Backlog, PrimaryReport, Progress};
use super::segments::{History, SegmentId};

/// What a primary knows besides its files.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observation {
    /// The number of a segment that was being written before the files were listed.
    pub current: u64,
    pub segment_bytes: u64,
    /// The first segment of the last backup that is listed, or was taken from this server.
    pub backup: Option<SegmentId>,
    /// The timeline that a restore of the running cluster has begun.
    pub restored_timeline: Option<u32>,
    /// The Unix time.
    pub now: i64,
}

impl Progress {
    /// Records what the status files of a running or stopped primary show about its own timeline.
    pub fn record_status_files(&mut self, directory: &Directory) {
        let timeline = directory.history.timeline;
        if self.own_timeline != Some(timeline) {
            return;
        }
        // The archiver proceeds in order. Only an archived segment shows that a checkpoint has
        // removed the earlier ones, and not a failing disk or an operator.
        let oldest = directory.own_segments().min_by_key(|(id, _)| *id);
        let oldest =
            oldest.filter(|(_, status)| *status == Status::Done).map_or(0, |it| it.0.number);
        let mut from = directory.history.first;
        let set_aside = directory.set_aside.iter().filter(|id| id.timeline == timeline);
        for end in set_aside.map(|id| id.number).filter(|it| *it < oldest).chain([oldest]) {
            self.archived.insert_range(timeline, from..end);
            from = from.max(end.saturating_add(1));
        }
        for (id, status) in directory.own_segments() {
            if status == Status::Done && !directory.set_aside.contains(&id) {
                self.archived.insert(id);
            }
        }
    }

    /// Records that this member is a primary on `timeline` and does not archive.
    pub fn report_no_archiving(&mut self, timeline: u32) {
        self.own_timeline = None;
        if let Some(primary) = &mut self.primary {
            *primary = PrimaryReport { timeline, ..PrimaryReport::default() };
        }
    }

    /// Records the progress of this member as a primary that archives.
    pub fn report(&mut self, directory: &Directory, seen: Observation) {
        let history = &directory.history;
        // The restored data has its own requests, and the earlier primary's WAL is abandoned.
        let restored = seen.restored_timeline.filter(|it| history.has_ancestor(*it));
        self.primary.take_if(|primary| Some(primary.timeline) < restored);
        self.own_timeline = Some(history.timeline);
        self.record_status_files(directory);
        let current = self.primary.filter(|it| it.timeline == history.timeline);
        let began_at = current.filter(|it| it.backlog.is_some()).map_or(seen.now, |it| it.began_at);
        let next = self.next(directory, seen.current);
        let start = self.start(history).unwrap_or(next);
        let mut gap = self.gap(directory, start);
        // A recovery from a later backup reads nothing before it.
        let is_after = |backup: SegmentId| backup.timeline == history.timeline;
        let has_backup = seen.backup.is_some_and(is_after) || self.backup_at > Some(began_at);
        let since = match gap.take_if(|_| has_backup) {
            Some(_) => next,
            None => self.lacking(history, start..next).next().map_or(next, |it| it.number),
        };
        let (since, next) = (history.at(since), history.at(next));
        let backlog = Some(Backlog { segment_bytes: seen.segment_bytes, since, next, gap });
        self.primary = Some(PrimaryReport { timeline: history.timeline, began_at, backlog });
    }

    /// Returns the number of the oldest segment that a primary has yet to archive.
    fn next(&self, directory: &Directory, current: u64) -> u64 {
        let Directory { history, set_aside, .. } = directory;
        let archived = self.archived.of(history.timeline).last().map_or(0, |it| it.end);
        let (start, end) = (self.start(history), current.max(archived).max(history.first));
        let files = directory.files.iter().zip(directory.dispositions(self));
        let waiting = files.filter_map(|(file, disposition)| match (file.kind, file.status) {
            (Kind::Segment(id), _) if disposition == Disposition::Archive => Some(id),
            (Kind::Segment(id), Status::Ready | Status::Requested) if !self.has(id) => Some(id),
            _ => None,
        });
        // This server's segments may also have disappeared from pg_wal.
        let mut own = self.lacking(history, start.unwrap_or(end).max(history.first)..end);
        let is_due = |id: &SegmentId| history.contains(*id) && !set_aside.contains(id);
        let oldest = waiting.filter(is_due).chain(own.find(is_due)).map(|id| id.number).min();
        // The replicas must not retain WAL forever for a segment that a working archive refuses.
        let is_working = archived > history.first && oldest.is_none();
        let from = start.filter(|_| !is_working).unwrap_or(end);
        let is_owed =
            |id: &&SegmentId| id.number >= from && history.contains(**id) && !self.has(**id);
        let retried = set_aside.iter().find(is_owed).map(|id| id.number);
        oldest.into_iter().chain(retried).min().unwrap_or(end)
    }

    /// Returns the segments of `history` with these numbers that are not known to be archived.
    fn lacking(&self, history: &History, wanted: Range<u64>) -> impl Iterator<Item = SegmentId> {
        let own = (history.timeline, history.first..wanted.end);
        history.ancestors.iter().cloned().chain([own]).flat_map(move |(timeline, numbers)| {
            let numbers = numbers.start.max(wanted.start)..numbers.end.min(wanted.end);
            let ranges = self.archived.lacking(timeline, numbers);
            ranges.into_iter().flatten().map(move |number| SegmentId { timeline, number })
        })
    }

    fn gap(&self, directory: &Directory, start: u64) -> Option<(SegmentId, u64)> {
        let mut lacking =
            self.lacking(&directory.history, start..directory.history.first).peekable();
        lacking.peek()?;
        let present: BTreeSet<SegmentId> = directory.segments().map(|(id, _)| id).collect();
        let mut lost =
            lacking.filter(|id| !present.contains(id) && !directory.set_aside.contains(id));
        Some((lost.next()?, 1 + lost.count() as u64))
    }
}
