//! Defines the WAL positions that a member saves in a file, and the history to which each applies.
use serde::{Deserialize, Serialize};

use crate::cluster::failover::timelines::Timelines;
use crate::cluster::state::{ClusterState, CopyId};
use crate::postgres::wal::lsn::Lsn;
use crate::problem::{Problem, problem};

const VERSION: u32 = 1;

/// The contents of the file. This is a stored format.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct SavedBounds {
    /// The ID of the Raft cluster. It changes with `surus recover` and `surus snapshot restore`,
    /// by which the operator gives up the WAL of the lost members.
    pub cluster_id: String,
    pub position: Option<SavedPosition>,
    pub handover: Option<HandoverPoint>,
    /// The version of the configuration at the last hold of a promotion. The Raft log shows whether
    /// that hold has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promotion_hold: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    #[serde(flatten)]
    contents: T,
}

impl SavedBounds {
    /// Parses the text of the file.
    ///
    /// # Errors
    /// Returns an error if the file is damaged or has an unknown version.
    pub fn parse(text: &str) -> Result<SavedBounds, Problem> {
        let file: Versioned<SavedBounds> =
            serde_json::from_str(text).map_err(|error| problem!("the file is damaged: {error}"))?;
        if file.version != VERSION {
            return Err(problem!("the file has the unknown version {}", file.version));
        }
        Ok(file.contents)
    }

    /// Returns the text of the file.
    pub fn to_text(&self) -> String {
        serde_json::json!(Versioned { version: VERSION, contents: self }).to_string()
    }
}

/// A position up to which a primary has flushed its WAL.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SavedPosition {
    pub system_identifier: String,
    /// The epoch of the primary's lease.
    pub epoch: u64,
    /// The name of the primary.
    pub primary: String,
    /// The copy ID of the primary's data directory, or 0 if it is unknown.
    pub copy: CopyId,
    pub timeline: u32,
    pub lsn: Lsn,
}

impl SavedPosition {
    pub(super) fn end(&self) -> (u32, Lsn) {
        (self.timeline, self.lsn)
    }

    /// Returns true if the position is of this cluster's data, and not older than the `current`
    /// timeline. A promotion, a cutover and a demotion of the cluster each supersede a timeline.
    pub(super) fn applies_to(&self, cluster: &ClusterState, current: u32) -> bool {
        cluster.system_identifier() == Some(&self.system_identifier)
            && self.epoch <= cluster.epoch
            && self.timeline >= current
    }

    /// Describes the WAL that a member lacks if its own WAL ends at `own`. Returns `None` if it
    /// has reached this position.
    pub fn describe_loss(&self, own: Result<(u32, Lsn), Problem>) -> Option<String> {
        let SavedPosition { primary, timeline, lsn, .. } = self;
        let loss = match own {
            Ok(end) if end >= self.end() => return None,
            Ok((on, at)) if on == *timeline => {
                format!("this node lacks at least {} bytes of WAL", lsn.since(at))
            }
            Ok((on, at)) => format!("this node's WAL ends at {at} on the older timeline {on}"),
            Err(why) => format!("could not determine the end of this node's WAL: {why}"),
        };
        Some(format!("{loss}; the primary {primary} had reached {lsn} on timeline {timeline}"))
    }
}

/// The position of the token with which this site has taken over from another site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandoverPoint {
    /// The value of [`ClusterState::binds_from`] after the promotion. It identifies the handover.
    pub binds_from: u32,
    pub timeline: u32,
    pub lsn: Lsn,
}

impl HandoverPoint {
    /// Returns true while a new primary must have the WAL up to this point. That ends with a
    /// demotion, a cutover, or the promotion of a member that lacks the WAL.
    pub(crate) fn applies_to(&self, cluster: &ClusterState, timelines: &Timelines) -> bool {
        let has_begun = timelines.newest() >= Some(self.binds_from);
        let is_inherited = || {
            timelines.shared_position(self.timeline, self.lsn) == Some((self.timeline, self.lsn))
        };
        cluster.standby.is_none()
            && cluster.binds_from == self.binds_from
            && (!has_begun || is_inherited())
    }

    /// Returns true if WAL that ends at `lsn` on `timeline` does not reach this point. A standby
    /// can report a timeline before it has received the WAL up to the switch point.
    pub(crate) fn is_beyond(&self, timelines: &Timelines, timeline: u32, lsn: Lsn) -> bool {
        let is_recorded = timeline >= self.binds_from && timelines.began(timeline).is_some();
        (timeline, lsn) < (self.timeline, self.lsn) || is_recorded && lsn < self.lsn
    }
}
