//! Defines the restores whose target Surus finds itself, and what they find in the restored data.
use serde::{Deserialize, Serialize};

use crate::cluster::diverged_wal::lost_rows::{Lost, LostRows};
use crate::postgres::drops::classify::{DropCommit, Fate};
use crate::postgres::drops::{Period, time_text};
use crate::postgres::wal::HEAD_BYTES;
use crate::postgres::wal::lsn::Lsn;

/// What the operator has asked for instead of a recovery target.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Purpose {
    BeforeDrop(BeforeDrop),
    Lost(Lost),
}

/// The result of a [`Purpose`]. It has names from the databases, so only a login may read it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Findings {
    Table(FoundTable),
    LostRows(LostRows),
}

/// A restore to just before the first commit in a period that dropped or truncated a table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BeforeDrop {
    /// The name as the operator has typed it.
    pub table: String,
    pub database: Option<String>,
    pub period: Period,
    /// The commits that may be the wanted one, oldest first. Empty until the WAL has been searched.
    pub candidates: Vec<DropCommit>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundTable {
    /// The qualified name in the syntax of SQL.
    pub table: String,
    pub database: String,
    pub change: Fate,
    pub commit: FoundCommit,
    pub rows: u64,
    /// The other objects that the export includes.
    pub dependents: Vec<String>,
    /// The objects that the commit removed or emptied too, and that the export lacks.
    pub not_exported: Vec<String>,
    /// The shell commands that write `file`.
    pub export: Vec<String>,
    pub file: String,
    /// The later commits in the period that may have dropped or truncated a table of this name.
    pub later: Vec<FoundCommit>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundCommit {
    pub time: String,
    pub xid: u32,
    pub lsn: String,
}

impl From<&DropCommit> for FoundCommit {
    fn from(commit: &DropCommit) -> FoundCommit {
        FoundCommit { time: time_text(commit.time), xid: commit.xid, lsn: commit.lsn.to_string() }
    }
}

/// The candidate before which recovery stops next.
///
/// Recovery pauses before a candidate, so that the catalog shows whether it is the wanted one. A
/// restart then continues to the next candidate, or ends the recovery at the same one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stop {
    pub candidate: usize,
    pub is_match: bool,
}

impl Stop {
    /// Returns the stop that follows a pause at this one.
    #[must_use]
    pub fn after_pause(self, is_match: bool) -> Stop {
        Stop { candidate: self.candidate + usize::from(!is_match), is_match }
    }
}

impl BeforeDrop {
    pub fn commit_at(&self, stop: Stop) -> Option<&DropCommit> {
        self.candidates.get(stop.candidate)
    }

    /// Returns false if recovery ends at `stop`. The last candidate is checked after the promotion.
    pub fn pauses_at(&self, stop: Stop) -> bool {
        !stop.is_match && stop.candidate + 1 < self.candidates.len()
    }

    /// Returns the commit to examine if a recovery that is paused after `replayed` has reached
    /// `stop`. At most a page header lies between two records.
    pub fn reached(&self, stop: Stop, replayed: Lsn) -> Option<&DropCommit> {
        let is_next = |it: &&DropCommit| it.lsn.0.abs_diff(replayed.0) <= HEAD_BYTES as u64;
        self.commit_at(stop).filter(is_next).filter(|_| self.pauses_at(stop))
    }

    /// Returns the error for a restore in which no candidate has matched. Errors are public, so it
    /// does not repeat the name.
    pub fn no_match(&self) -> String {
        format!(
            "no commit {} dropped or truncated a table with that name; check the name, and see \
             `surus ctl restore --list-drops`",
            self.describe_period()
        )
    }

    pub(crate) fn describe_period(&self) -> String {
        let since = time_text(self.period.since);
        match self.period.until {
            Some(until) => format!("between {since} and {}", time_text(until)),
            None => format!("since {since}"),
        }
    }
}
