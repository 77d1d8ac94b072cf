//! A greeting as the consensus needs it: the peer, and its place on the way into a cluster.
use serde::{Deserialize, Serialize};

use crate::cluster::RaftId;

/// A member of a cluster that a node outside knows of.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HeardOf {
    /// The cluster's identity.
    pub cluster_id: String,
    /// The member's.
    pub name: String,
    /// The member's raft address.
    pub addr: String,
}

/// A node's place on the way into a cluster, as its greeting shows it; see `founding`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct FoundingStatus {
    /// The cluster that the node belongs to; `None`: none yet.
    pub cluster_id: Option<String>,
    /// Recoveries that the cluster went through.
    #[serde(default)]
    pub cluster_epoch: u64,
    /// The founder that the node voted for; `None`: its vote is free.
    pub voted_for: Option<RaftId>,
    /// Of a node outside: the cluster that it knows to exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heard_of: Option<HeardOf>,
}

/// A greeting as the consensus needs it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Greeting {
    /// Of the peer's state directory.
    pub id: RaftId,
    /// The peer's.
    pub name: String,
    /// The address at which the peer is dialled, and answers.
    pub addr: String,
    /// Other addresses at which it answers: a file may name it otherwise than its own does.
    #[serde(default)]
    pub aliases: Vec<String>,
    /// The peer's address by its own file: the same for all, and proved by nothing.
    #[serde(default)]
    pub raft_addr: String,
    /// The peer's place on the way into a cluster.
    pub standing: FoundingStatus,
}

impl Greeting {
    /// True for an address at which the peer was dialled, and answered.
    pub fn answers_at(&self, addr: &str) -> bool {
        self.addr == addr || self.aliases.iter().any(|alias| alias == addr)
    }
}
