//! The handshake data that consensus uses: the peer's identity and its progress in forming or
//! joining a cluster.
use serde::{Deserialize, Serialize};

use crate::cluster::RaftId;

/// A member of an existing cluster, as discovered by a node that has not joined it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HeardOf {
    pub cluster_id: String,
    pub name: String,
    pub addr: String,
}

/// A node's progress in forming or joining a cluster, as sent in its handshake. See `founding`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FoundingStatus {
    /// The cluster that the node belongs to, or `None` if it has not joined one yet.
    pub cluster_id: Option<String>,
    /// The number of recoveries that the cluster has undergone.
    #[serde(default)]
    pub cluster_epoch: u64,
    /// The founder that the node voted for, or `None` if it has not voted.
    pub voted_for: Option<RaftId>,
    /// The cluster that the node has discovered but not yet joined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heard_of: Option<HeardOf>,
}

/// The handshake data that consensus uses.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Greeting {
    /// The Raft ID stored in the peer's state directory.
    pub id: RaftId,
    pub name: String,
    /// The address at which the peer was dialed and responded.
    pub addr: String,
    /// Other addresses at which the peer responds. This node's configuration may use a different
    /// address for the peer than the peer's configuration does.
    #[serde(default)]
    pub aliases: Vec<String>,
    /// The address from the peer's configuration. It is the same for all receivers and unverified.
    #[serde(default)]
    pub raft_addr: String,
    /// The peer's progress in forming or joining a cluster.
    pub standing: FoundingStatus,
}

impl Greeting {
    /// Returns true if the peer was dialed at `addr` and responded.
    pub fn responds_at(&self, addr: &str) -> bool {
        self.addr == addr || self.aliases.iter().any(|alias| alias == addr)
    }
}
