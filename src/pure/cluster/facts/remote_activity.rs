//! What the standbys of the other site show to a standby leader that finds no primary there.
use serde::{Deserialize, Serialize};

/// A reason to postpone a promotion although no listed host accepts writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Activity {
    /// A listed standby streams from the primary at this address.
    Primary(String),
    /// The listed standbys keep receiving WAL.
    Advancing,
    /// A listed standby has WAL that this cluster is still receiving.
    Sending,
    /// The standbys have not been observed for long enough.
    Unconfirmed,
}

impl Activity {
    /// Describes the evidence that the other site accepts writes, if there is any.
    pub fn evidence_of_writes(&self) -> Option<String> {
        match self {
            Activity::Primary(at) => {
                Some(format!("its primary {at} is not in standby_cluster.host"))
            }
            Activity::Advancing => Some(String::from(
                "its WAL is advancing, so its primary is unreachable or not in standby_cluster.host",
            )),
            Activity::Sending | Activity::Unconfirmed => None,
        }
    }
}
