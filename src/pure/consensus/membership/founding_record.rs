//! A node's memory of the founding of its cluster, and of the cluster that it belongs to.
use raft::eraftpb::Snapshot;
use serde::{Deserialize, Serialize};

use crate::cluster::RaftId;
use crate::consensus::lease::Promise;
use crate::consensus::message::{Genesis, HeardOf};

/// The durable part: one vote, the genesis once it is known, and the lease that was given back.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FoundingRecord {
    /// The founder that this node voted for; `None`: its vote is free.
    #[serde(alias = "promised_to")]
    pub voted_for: Option<RaftId>,
    /// The first configuration of the cluster, if this node is one of its first voters.
    pub genesis: Option<Genesis>,
    /// The cluster this node belongs to; `None`: none yet.
    pub cluster_id: Option<String>,
    /// Recoveries that the cluster went through; a restored snapshot counts as a thousand.
    #[serde(default)]
    pub cluster_epoch: u64,
    /// A member of a cluster that exists: since it is known, none is founded here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heard_of: Option<HeardOf>,
    /// The newest epoch whose lease this node has asked to end: it never counts on that again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relinquished_epoch: Option<u64>,
    /// The promise to a leader without an arbiter that is in force, or was at the last start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promise: Option<Promise>,
}

impl FoundingRecord {
    /// The cluster's first snapshot, until a later one is on disk: it follows from the genesis, so
    /// that a founded log needs no write of its own, and a restart reads it from here.
    pub fn first_snapshot(&self) -> Option<Snapshot> {
        self.cluster_id.as_ref()?;
        self.genesis.as_ref().map(Genesis::snapshot)
    }
}
