//! Reduces a listing to the part that the leader reports, and decides when it is read again.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Ancestry, Backup, Extent, Listing, shortened};
use crate::cluster::Millis;
use crate::postgres::wal::archiving::segments::SegmentId;
use crate::postgres::wal::lsn::Lsn;
use crate::problem::Problem;

/// The interval between two readings.
const INTERVAL_MS: Millis = 15 * 60_000;
/// The longest interval while the operator has something to repair.
const REPAIR_INTERVAL_MS: Millis = 60_000;
/// The first such interval. A new cluster's stanza and first backup often follow at once.
const FIRST_REPAIR_INTERVAL_MS: Millis = 5_000;
/// The least pause after a reading, as a multiple of its duration.
const PAUSE_FACTOR: u64 = 10;
/// The limits of the lists, which every report of the leader repeats.
const PERIODS_MAX: usize = 8;
const TIMELINES_MAX: usize = 32;

/// What a leader knows about the backups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    /// The epoch of that leader's lease.
    pub epoch: u64,
    pub system_identifier: String,
    /// The last listing that could be read. It remains after an error, so that it grows old.
    pub listed: Option<Listed>,
    /// The reason why the last reading failed, entirely or in part.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Listed {
    /// The Unix time of the reading.
    pub at: i64,
    /// The number of backups from which the leader's timeline can be recovered.
    pub usable: usize,
    /// The number of backups of other histories, or without their own WAL.
    pub unusable: usize,
    /// The last usable backup.
    pub last: Option<Backup>,
    /// The latest recoverable periods, oldest first.
    pub periods: Vec<Period>,
    /// The backup of each timeline that ends first.
    pub earliest: Vec<Extent>,
    /// True if a repository could not be read.
    pub is_partial: bool,
    /// True if `earliest` accounts for every backup.
    pub has_all_positions: bool,
}

/// A time in which every point can be restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Period {
    /// The label of the first backup.
    pub backup: String,
    /// The Unix time of the first second after that backup.
    pub from: i64,
    /// The Unix time at which the last segment was archived, if the tool lists it.
    pub until: Option<i64>,
    /// The missing segment that ends the period, although the archive continues.
    pub gap: Option<String>,
}

impl Summary {
    /// Records the result of a reading at the Unix time `at`. `history` is that of the leader.
    pub fn record(&mut self, read: &Result<Listing, Problem>, history: &Ancestry, at: i64) {
        let problem = read.as_ref().map_or_else(Some, |listing| listing.problem.as_ref());
        self.problem = problem.map(shortened);
        if let Ok(listing) = read {
            self.listed = Some(Listed::of(listing, history, at));
        }
    }

    pub fn last(&self) -> Option<&Backup> {
        self.listed.as_ref()?.last.as_ref()
    }

    /// Returns the first segment of the last backup.
    pub fn last_start(&self, segment_bytes: u64) -> Option<SegmentId> {
        let wal = self.last()?.wal?;
        Some(SegmentId { timeline: wal.timeline, number: wal.start.0 / segment_bytes.max(1) })
    }

    /// Returns the missing segment that keeps the last backup from reaching the present.
    pub fn gap(&self) -> Option<&str> {
        self.listed.as_ref()?.periods.last()?.gap.as_deref()
    }

    /// Returns the pause after a reading that took `took_ms`. `repeats` is the number of readings
    /// since the last change of the leader or the configuration.
    pub fn pause_ms(&self, took_ms: Millis, repeats: u32) -> Millis {
        let interval = match self.problem.is_some() || self.last().is_none() || self.gap().is_some()
        {
            true => (FIRST_REPAIR_INTERVAL_MS << repeats.min(8)).min(REPAIR_INTERVAL_MS),
            false => INTERVAL_MS,
        };
        interval.max(took_ms.saturating_mul(PAUSE_FACTOR))
    }
}

impl Listed {
    fn of(listing: &Listing, history: &Ancestry, at: i64) -> Listed {
        let mut listed = Listed { at, is_partial: listing.is_partial, ..Listed::default() };
        for backup in listing.backups.iter().filter(|it| history.may_contain(it)) {
            let reach = listing.archive.as_ref().and_then(|it| it.reach(history, backup));
            if reach.as_ref().is_some_and(|reach| reach.breaks(backup)) {
                continue;
            }
            (listed.usable, listed.last) = (listed.usable + 1, Some(backup.clone()));
            let (until, gap) = reach.map(|it| (it.archived_at, it.gap)).unwrap_or_default();
            let from = backup.ended_at + 1;
            let until = until.map(|time| time.max(from));
            match listed.periods.last_mut().filter(|period| period.gap == gap) {
                Some(period) => period.until = until,
                None => {
                    listed.periods.push(Period { backup: backup.label.clone(), from, until, gap })
                }
            }
        }
        listed.unusable = listing.backups.len() - listed.usable;
        listed.periods.drain(..listed.periods.len().saturating_sub(PERIODS_MAX));
        let mut earliest = BTreeMap::new();
        for wal in listing.backups.iter().filter_map(|backup| backup.wal) {
            let known: &mut Extent = earliest.entry(wal.timeline).or_insert(wal);
            *known = std::cmp::min_by_key(*known, wal, |it| it.end);
        }
        listed.has_all_positions = earliest.len() <= TIMELINES_MAX
            && listing.backups.iter().all(|backup| backup.wal.is_some());
        listed.earliest = earliest.into_values().take(TIMELINES_MAX).collect();
        listed
    }

    /// Returns whether a backup of `history` ends at or before `lsn`, or `None` if that is unknown.
    pub(crate) fn has_backup_before(&self, history: &Ancestry, lsn: Lsn) -> Option<bool> {
        let earlier = self.earliest.iter().filter(|wal| wal.end <= lsn);
        let answers: Vec<_> = earlier.map(|wal| history.contains(*wal)).collect();
        let is_certain = self.has_all_positions && !self.is_partial && !answers.contains(&None);
        let exists = answers.contains(&Some(true));
        (exists || is_certain).then_some(exists)
    }
}

impl Period {
    /// Describes the period as a phrase that begins with "from".
    pub fn text(&self) -> String {
        let until = self.until.map(|time| format!(" to {}", super::time_text(time)));
        let gap = self.gap.as_ref().map(|name| format!(", where WAL segment {name} is missing"));
        let rest = match (until, gap) {
            (None, None) => " to the end of the archive".into(),
            (None, Some(gap)) => format!(" to a gap{gap}"),
            (Some(until), gap) => until + gap.as_deref().unwrap_or(" or later"),
        };
        format!("from {}{rest}", super::time_text(self.from))
    }
}
