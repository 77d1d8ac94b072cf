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
}

/// A standby that had more WAL than the writable primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ahead {
    pub standby: ObservedCopy,
    pub primary: ObservedCopy,
    /// The epoch of the primary's lease.
    pub epoch: u64,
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
        self.past_fork.is_none() && self.ahead.is_empty()
    }
}
