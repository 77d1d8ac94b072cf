//! The members' shared record of how far the WAL is archived.
//!
//! A member adds only segments that it has seen reach the archive, and every member passes on what
//! it has received. An old record therefore causes a duplicate offer, but never a gap.
use serde::{Deserialize, Serialize};

use super::segments::{History, SegmentId, SegmentSet};

/// The record of one cluster. It is sent by gossip, and each member saves it in a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    pub system_identifier: String,
    pub(super) archived: SegmentSet,
    /// The report of the primary with the newest timeline.
    pub primary: Option<PrimaryReport>,
    /// The Unix time of the last backup that a job on any member has recorded.
    pub backup_at: Option<i64>,
    /// The last timeline that this member has written and archived. No other member adopts it.
    pub own_timeline: Option<u32>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PrimaryReport {
    pub timeline: u32,
    /// The Unix time of the first report on this timeline.
    pub began_at: i64,
    /// `None` if the primary does not archive.
    pub backlog: Option<Backlog>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Backlog {
    pub segment_bytes: u64,
    /// The oldest segment that a recovery needs and that the archive may lack.
    pub since: SegmentId,
    /// The oldest segment that the primary has yet to archive. The replicas retain it.
    pub next: SegmentId,
    /// The first inherited segment that neither the archive nor the primary has, and their number.
    pub gap: Option<(SegmentId, u64)>,
}

impl Progress {
    /// Returns true if the segment is known to be in the archive.
    pub fn has(&self, id: SegmentId) -> bool {
        self.archived.contains(id)
    }

    /// Returns true if the archive has `count` consecutive segments from the file `first` on.
    pub(crate) fn has_all(&self, first: &str, count: u64) -> bool {
        let first = self.backlog().and_then(|it| SegmentId::parse(first, it.segment_bytes));
        first.is_some_and(|it| {
            self.archived
                .lacking(it.timeline, it.number..it.number.saturating_add(count))
                .is_empty()
        })
    }

    pub fn record_archived(&mut self, id: SegmentId) {
        self.archived.insert(id);
    }

    /// Returns the last primary's backlog, unless that primary does not archive.
    pub fn backlog(&self) -> Option<Backlog> {
        self.primary?.backlog
    }

    /// Returns the record for the member's facts, or `None` if it has neither a report nor a backup.
    pub fn published(&self) -> Option<Box<Progress>> {
        // A backup also matters to a cluster whose only archive is that of pg_receivewal.
        (self.primary.is_some() || self.backup_at.is_some()).then(|| Box::new(self.clone()))
    }

    /// Adopts the `reports` of the other members. Each is paired with true if it is the leader's.
    /// A standby cluster has no primary whose WAL it must retain.
    pub fn learn<'a>(
        &mut self,
        (system_identifier, is_standby_cluster): (&str, bool),
        reports: impl Iterator<Item = (&'a Progress, bool)>,
    ) {
        if self.system_identifier != system_identifier {
            let system_identifier = system_identifier.to_owned();
            *self = Progress { system_identifier, ..Progress::default() };
        }
        let mut leaders = None;
        for (other, is_leader) in reports {
            if other.system_identifier != system_identifier {
                continue;
            }
            if self.archived != other.archived {
                self.archived.extend(&other.archived);
            }
            self.backup_at = self.backup_at.max(other.backup_at);
            let [ours, theirs] = [self.primary, other.primary].map(|it| Some(it?.timeline));
            if theirs > ours || theirs == ours && is_leader {
                self.primary = other.primary;
            }
            if is_leader && theirs == other.own_timeline {
                leaders = other.primary;
            }
        }
        self.primary = leaders.or(self.primary).filter(|_| !is_standby_cluster);
    }

    /// Returns the number of the first segment of `history` that the archive may lack, or `None` if
    /// no primary has reported a backlog.
    pub(super) fn start(&self, history: &History) -> Option<u64> {
        let since = self.backlog()?.since;
        if history.contains(since) {
            return Some(since.number);
        }
        // The primary has continued beyond a fork of this history.
        let archived = history.ancestors.iter().filter_map(|(timeline, numbers)| {
            Some(self.archived.of(*timeline).last()?.end.min(numbers.end))
        });
        Some(archived.max().unwrap_or(history.first).min(since.number))
    }
}
