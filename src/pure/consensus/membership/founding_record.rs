//! Defines a node's durable record of how its cluster was formed and which cluster it belongs to.
use raft::eraftpb::Snapshot;
use serde::{Deserialize, Serialize};

use crate::cluster::RaftId;
use crate::consensus::lease::Promise;
use crate::consensus::message::{Genesis, HeardOf};

/// The durable state: this node's vote, the genesis once it is known, and the last lease that it
/// released.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FoundingRecord {
    /// The founder that this node voted for, or `None` if it has not voted.
    #[serde(alias = "promised_to")]
    pub voted_for: Option<RaftId>,
    /// The initial configuration of the cluster, if this node is one of its initial voters.
    pub genesis: Option<Genesis>,
    /// The cluster that this node belongs to, if any.
    pub cluster_id: Option<String>,
    /// Number of recoveries that the cluster has undergone. Restoring a snapshot adds 1000.
    #[serde(default)]
    pub cluster_epoch: u64,
    /// A known member of an existing cluster. Once there is one, this node forms no new cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heard_of: Option<HeardOf>,
    /// The newest epoch whose lease this node has asked to end. The node never relies on that lease
    /// again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relinquished_epoch: Option<u64>,
    /// The failsafe promise to a leader without an arbiter, if active now or at the last start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promise: Option<Promise>,
}

impl FoundingRecord {
    /// Returns the cluster's initial snapshot, which is used until a later one is on disk. It is
    /// derived from the genesis, so a newly formed log needs no separate write and is restored from
    /// this record after a restart.
    pub fn first_snapshot(&self) -> Option<Snapshot> {
        self.cluster_id.as_ref()?;
        self.genesis.as_ref().map(Genesis::snapshot)
    }
}
