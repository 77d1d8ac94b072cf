//! Defines the evidence that a standby's data is not the primary's. `cluster::consistency` finds it.
use serde::{Deserialize, Serialize};

use crate::cluster::state::CopyId;
use crate::postgres::wal::lsn::Lsn;
use crate::postgres::wal::timeline_history::Switch;

/// The contradictions that a member knows of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Contradictions {
    /// The point at which this member's replay has left the primary's history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub past_fork: Option<Switch>,
    /// At most one entry for each standby. Every member repeats them, because the positions no
    /// longer show the contradiction once the primary has written enough.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ahead: Vec<Ahead>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stuck: Option<Stuck>,
    /// True if the timeline of this member's replay could not be determined.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_timeline_unknown: bool,
}

/// A replay that rejects the WAL that this member has received after `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stuck {
    pub at: Lsn,
    /// True if no record of the source ends at `at`. Otherwise the WAL may only be damaged.
    pub differs: bool,
}

/// What has followed the discovery of an [`Ahead`]. A later stage supersedes an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The primary has committed nothing since its start, so the standby may still replace it.
    Idle,
    /// The primary may have commits that the standby lacks.
    Written,
    /// The standby has been promoted, so its history is now the cluster's.
    Replaced,
}

/// The number of consecutive failures after which a primary stops searching its WAL for commits.
const FAILED_SEARCHES_MAX: u32 = 3;

/// The result of a primary's search of its WAL for commits since its start.
#[derive(Clone, Copy, Debug)]
pub enum CommitSearch {
    NoCommit,
    Commit,
    /// The search has failed this many times in a row.
    Failed(u32),
}

impl CommitSearch {
    /// Returns the stage of an undecided entry after this search.
    ///
    /// A later stage cannot be withdrawn, so the first failures decide nothing. An idle primary may
    /// have committed since the last search, and commits can wait for the standby until the stage is
    /// known. In these two cases the primary must be assumed to have commits.
    pub fn next_stage(self, known: Option<Stage>) -> Option<Stage> {
        match self {
            CommitSearch::NoCommit => Some(Stage::Idle),
            CommitSearch::Failed(count) if known.is_none() && count < FAILED_SEARCHES_MAX => None,
            CommitSearch::Commit | CommitSearch::Failed(_) => Some(Stage::Written),
        }
    }
}

/// A standby that had WAL that the writable primary lacked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ahead {
    pub standby: ObservedCopy,
    pub primary: ObservedCopy,
    /// The epoch of the primary's lease.
    pub epoch: u64,
    /// `None` until the primary has examined its WAL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<Stage>,
}

/// A member's data directory, and the end of its WAL at that time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedCopy {
    pub member: String,
    pub copy: CopyId,
    pub timeline: u32,
    pub end: Lsn,
}

impl Contradictions {
    pub fn is_empty(&self) -> bool {
        *self == Contradictions::default()
    }

    /// Returns the entries whose stage depends on whether the member `primary` has committed.
    pub fn undecided(&mut self, primary: &str) -> impl Iterator<Item = &mut Ahead> {
        let is_open =
            move |it: &&mut Ahead| it.primary.member == primary && it.stage <= Some(Stage::Idle);
        self.ahead.iter_mut().filter(is_open)
    }

    /// Returns the entry that shows WAL of the member `standby` on the primary's own timeline, unless
    /// that WAL has become the cluster's history.
    pub fn unshared_wal(&self, standby: &str) -> Option<&Ahead> {
        self.ahead.iter().find(|it| {
            it.standby.member == standby
                && it.standby.timeline == it.primary.timeline
                && it.stage != Some(Stage::Replaced)
        })
    }

    /// Returns true if the WAL of `copy` on `timeline` may differ from the leader's before the
    /// switch point. After a takeover, that applies to the former primary's standbys too.
    pub fn disputes(&self, copy: CopyId, timeline: u32) -> bool {
        self.stuck.is_some()
            || self.ahead.iter().any(|it| {
                [it.standby.timeline, it.primary.timeline] == [timeline; 2]
                    && (it.standby.copy == copy) != (it.stage == Some(Stage::Replaced))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_search_is_repeated_and_never_shows_an_idle_primary() {
        let after = |count, known| CommitSearch::Failed(count).next_stage(known);
        assert_eq!([1, 2, 3].map(|count| after(count, None)), [None, None, Some(Stage::Written)]);
        assert_eq!(after(1, Some(Stage::Idle)), Some(Stage::Written));
    }
}
