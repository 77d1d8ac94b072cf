//! Describes the base backups and the archived WAL, as the backup tool lists them.
//!
//! The leader reads the listing and reports its summary by gossip. A restore reads the listing
//! again, because only a current one may refuse a target.
mod archive;
pub mod choice;
pub mod custom;
pub mod pgbackrest;
pub mod source;
pub mod summary;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::api::format::strip_output::{shorten, with_last_output};
use crate::cluster::failover::timelines::Timelines;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;
use crate::problem::Problem;

pub use archive::Archive;

/// The limit of `--backup`, in bytes.
const LABEL_BYTES_MAX: usize = 256;
/// The most characters of an error message that a member reports.
const PROBLEM_CHARS_MAX: usize = 600;

/// The backups of one cluster's data.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Listing {
    /// The backups in the order of their ends.
    backups: Vec<Backup>,
    /// `None` if the tool has not listed the archive.
    pub archive: Option<Archive>,
    /// True if a repository could not be read, so that further backups may exist.
    pub is_partial: bool,
    /// The reason why a repository or the archive could not be read.
    pub problem: Option<Problem>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    pub label: String,
    /// The Unix time of the backup's end, rounded down.
    pub ended_at: i64,
    /// `None` for an offline backup, and for one of pgBackRest before 2.38.
    pub wal: Option<Extent>,
}

/// The WAL that makes a backup consistent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    pub timeline: u32,
    pub start: Lsn,
    pub end: Lsn,
}

impl Listing {
    pub fn new(mut backups: Vec<Backup>) -> Listing {
        backups.sort_by_key(|backup| (backup.ended_at, backup.wal.map(|wal| wal.end)));
        Listing { backups, ..Listing::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.backups.is_empty()
    }
}

/// A timeline and its recorded switch points, oldest first.
pub struct Ancestry {
    timeline: u32,
    switches: Vec<Switch>,
}

impl Ancestry {
    pub fn of(timelines: &Timelines, timeline: u32) -> Ancestry {
        Ancestry { timeline, switches: timelines.history_of(timeline) }
    }

    /// Returns whether a recovery of this timeline can start from a backup with this WAL, or `None`
    /// if the recorded history does not reach back to the backup.
    pub(crate) fn contains(&self, wal: Extent) -> Option<bool> {
        let oldest = self.switches.first().map_or(self.timeline, |switch| switch.timeline);
        let left = self.switches.iter().find(|switch| switch.timeline == wal.timeline);
        let is_ancestor = left.is_some_and(|switch| wal.end <= switch.at);
        (wal.timeline >= oldest).then_some(wal.timeline == self.timeline || is_ancestor)
    }

    /// Returns false only for a backup that is known to belong to another history.
    fn may_contain(&self, backup: &Backup) -> bool {
        backup.wal.and_then(|wal| self.contains(wal)) != Some(false)
    }
}

/// Formats a Unix time in the form that `--to-time` accepts.
pub fn time_text(second: i64) -> String {
    let time = Timestamp::from_second(second);
    time.map_or_else(|_| second.to_string(), |time| time.strftime("%F %T+00").to_string())
}

/// Returns an error whose `details` may quote a command's output, and are hidden like that output.
fn with_details(text: &str, details: impl ToString) -> Problem {
    with_last_output(text.into(), &[details.to_string()]).into()
}

fn shortened(problem: &Problem) -> String {
    shorten(&problem.to_string(), PROBLEM_CHARS_MAX)
}

fn check_label(label: &str) -> Result<(), String> {
    match (1..=LABEL_BYTES_MAX).contains(&label.len()) && !label.contains(char::is_control) {
        true => Ok(()),
        false => Err(format!("a label must be one line of 1 to {LABEL_BYTES_MAX} bytes")),
    }
}

#[cfg(test)]
pub(crate) mod tests;
