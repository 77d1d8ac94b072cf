//! Defines what the replicated state stores about other sites. The rules are in
//! [`takeover`](crate::cluster::standby_cluster::takeover).
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

/// Identifies a cluster among the clusters that have copies of the same data.
pub type SiteId = u64;

/// The other sites that this cluster has learned, and the takeovers between them and this cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Peers {
    pub known: Vec<Peer>,
    /// The last promotion of this cluster.
    pub promotion: Option<Promotion>,
    /// The takeover from this cluster that is in force.
    pub taken_over: Option<Takeover>,
    /// The takeovers that an operator has overruled, oldest first.
    pub dismissed: Vec<Takeover>,
}

/// Another site.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Peer {
    pub id: SiteId,
    /// The addresses of its PostgreSQL servers, as `host:port`.
    pub hosts: BTreeSet<String>,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.hosts.iter().map(String::as_str)).join(","))
    }
}

/// The addresses of several sites.
pub type HostsBySite = BTreeMap<SiteId, BTreeSet<String>>;

/// The promotion of a standby cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Promotion {
    /// The index of its Raft log entry.
    pub index: u64,
    /// The system identifier at that time. A major upgrade changes it, and restarts the timelines.
    pub system_identifier: String,
    /// The newest timeline of the standby leader or its source before the promotion.
    pub followed: u32,
    /// The timeline that was reserved for the promotion.
    pub timeline: u32,
    /// The sources that must stop accepting writes. Empty for a rehearsal or a clone.
    pub takes_over_from: BTreeSet<SiteId>,
    /// Whether the operator has ignored the source's writes, as in a rehearsal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_forced: bool,
    /// Whether a leader has recorded the start of its timeline since, which makes `followed` final.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_begun: bool,
}

/// Identifies a [`Promotion`] with which another site has taken over from this cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Takeover {
    pub by: SiteId,
    pub index: u64,
    pub timeline: u32,
}

/// A change of [`Peers`]. The names are stored in the Raft log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Change {
    /// Adds a peer, or adds addresses to it.
    Learn(Peer),
    /// Replaces the addresses of a peer, unless it has been forgotten.
    Update(Peer),
    Forget(BTreeSet<SiteId>),
    /// A member has found that a peer has taken over from this cluster.
    TakenOver(Takeover),
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::Learn(peer) => write!(f, "learned of another site at {peer}"),
            Change::Update(peer) => write!(f, "another site has the addresses {peer}"),
            Change::Forget(_) => f.write_str("another site was forgotten"),
            Change::TakenOver(Takeover { timeline, .. }) => {
                write!(f, "another site has taken over from this cluster on timeline {timeline}")
            }
        }
    }
}
