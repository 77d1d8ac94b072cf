//! Decides what happens to each file in pg_wal.
//!
//! PostgreSQL's status files do not survive a change of role. A standby marks WAL as archived when
//! it receives that WAL, a copy has the requests of its source, and a primary archives every old
//! file that has no status. An archive may refuse a duplicate, which stops the archiver.
use std::collections::BTreeSet;

use super::progress::Progress;
use super::segments::{History, SegmentId};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disposition {
    /// This member archives the file.
    Archive,
    /// The file gets a `.done` file without being archived.
    MarkArchived,
    /// The file must stay, because this member would archive it after a promotion.
    Retain,
    /// PostgreSQL handles the file.
    Leave,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Primary,
    /// A primary that has stopped, and is about to be rewound, replaced or started as a standby.
    FormerPrimary,
    Standby,
    /// The data has just been rewound or copied, so its status files are another server's.
    Copy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Segment(SegmentId),
    History {
        timeline: u32,
        is_placeholder: bool,
    },
    /// The incomplete last segment of a timeline. No recovery reads it.
    Partial {
        is_name_in_archive: bool,
    },
    /// A backup history file.
    Backup,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The file has no status file.
    Missing,
    /// PostgreSQL has created a `.ready` file.
    Ready,
    /// Surus has created a `.ready` file, and withdraws it if the archive refuses the file.
    Requested,
    Done,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WalFile {
    pub kind: Kind,
    pub status: Status,
}

/// One member's pg_wal, and the circumstances that decide about its files.
#[derive(Clone, Debug)]
pub struct Directory {
    pub role: Role,
    pub history: History,
    /// True if archive_mode is `always`. Each server may then have its own archive.
    pub archives_in_recovery: bool,
    pub files: Vec<WalFile>,
    /// The last segment that is known to be written. Later files may be preallocated.
    pub last: Option<SegmentId>,
    /// The segments that Surus has set aside, and archives from there.
    pub set_aside: BTreeSet<SegmentId>,
}

impl Directory {
    /// Returns the disposition of each of `files`.
    pub fn dispositions(&self, progress: &Progress) -> Vec<Disposition> {
        let with_status = self.own_segments().filter(|(_, status)| *status != Status::Missing);
        let first_with_status = with_status.map(|(id, _)| id).min();
        let start = progress.start(&self.history);
        let rule = Rule { directory: self, progress, start, first_with_status };
        self.files.iter().map(|file| rule.disposition(*file)).collect()
    }

    /// Returns the segments with their status.
    pub(super) fn segments(&self) -> impl Iterator<Item = (SegmentId, Status)> {
        self.files.iter().filter_map(|file| match file.kind {
            Kind::Segment(id) => Some((id, file.status)),
            _ => None,
        })
    }

    /// Returns the segments of the member's current timeline with their status.
    pub(super) fn own_segments(&self) -> impl Iterator<Item = (SegmentId, Status)> {
        self.segments().filter(|(id, _)| id.timeline == self.history.timeline)
    }
}

struct Rule<'a> {
    directory: &'a Directory,
    progress: &'a Progress,
    /// The number of the first segment that the archive may lack, if that is known.
    start: Option<u64>,
    /// The server was not archiving before this segment of its timeline.
    first_with_status: Option<SegmentId>,
}

impl Rule<'_> {
    fn disposition(&self, WalFile { kind, status }: WalFile) -> Disposition {
        let Directory { role, history, last, .. } = self.directory;
        let is_waiting = matches!(status, Status::Ready | Status::Requested);
        let is_useless = match kind {
            Kind::Segment(id) if *role == Role::Copy => {
                is_waiting || status == Status::Missing && Some(id) < *last
            }
            _ if *role == Role::Copy => is_waiting,
            Kind::Segment(id) if status != Status::Requested => return self.of_segment(id, status),
            _ if status != Status::Ready => false,
            // The leader archives another text for a skipped ID.
            Kind::History { timeline, is_placeholder } => {
                is_placeholder || timeline < history.timeline && !history.has_ancestor(timeline)
            }
            // A cluster that was restored from snapshots can leave a timeline in one segment twice.
            Kind::Partial { is_name_in_archive } => is_name_in_archive,
            Kind::Segment(_) | Kind::Backup => false,
        };
        match is_useless {
            true => Disposition::MarkArchived,
            false if is_waiting && *role == Role::FormerPrimary => Disposition::Archive,
            false => Disposition::Leave,
        }
    }

    fn of_segment(&self, id: SegmentId, status: Status) -> Disposition {
        let Directory { role, history, archives_in_recovery, last, set_aside, .. } = self.directory;
        let (is_earlier, is_archived) = (id.timeline < history.timeline, self.progress.has(id));
        // The end of such a segment differs on each member, and the archive may have any version.
        let is_abandoned = is_earlier && !history.contains(id);
        let is_duplicate = match status {
            Status::Missing => is_archived && (is_earlier || Some(id) < *last),
            _ => is_archived && !archives_in_recovery,
        };
        if is_abandoned || is_duplicate {
            let is_marked = status == Status::Done;
            return if is_marked { Disposition::Leave } else { Disposition::MarkArchived };
        }
        let is_owed = history.contains(id)
            && self.start.is_some_and(|start| id.number >= start)
            && !is_archived
            && !set_aside.contains(&id);
        // PostgreSQL does not fsync its status files, and recreates them only on a primary.
        let has_lost_status = status == Status::Missing
            && self.first_with_status.is_some_and(|first| first < id)
            && Some(id) < *last;
        // A primary that was copied during a backlog lacks the segments from before its copy.
        let is_in_gap = self.progress.backlog().is_some_and(|backlog| {
            backlog.gap.is_some_and(|(first, _)| first <= id) && id.number < backlog.next.number
        });
        match role {
            Role::FormerPrimary if status == Status::Ready || has_lost_status => {
                Disposition::Archive
            }
            Role::Primary if has_lost_status => Disposition::Archive,
            Role::Primary if is_owed && is_earlier && status != Status::Ready => {
                Disposition::Archive
            }
            Role::Standby if is_owed && is_in_gap && is_earlier && !archives_in_recovery => {
                Disposition::Archive
            }
            Role::Standby if is_owed => Disposition::Retain,
            _ => Disposition::Leave,
        }
    }
}
