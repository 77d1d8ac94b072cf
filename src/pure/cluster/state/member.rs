//! A member as all nodes agree on it.
use serde::{Deserialize, Serialize};

use crate::cluster::RaftId;
use crate::cluster::membership::node_key::NodeKey;
use crate::config::{HostPort, Tags};

/// A member's durable description, as all nodes agree on it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Member {
    /// The configured `name`, unique among members.
    pub name: String,
    /// `host:port` at which the other nodes reach its Raft port.
    pub raft_addr: String,
    /// `http://host:port/patroni`
    pub api_url: String,
    /// `postgres://host:port/DATABASE`; empty for a witness.
    pub conn_url: String,
    /// Version of Surus that the member runs.
    pub version: String,
    /// Tags of its configuration file.
    pub tags: Tags,
    /// True for a voter without PostgreSQL, which is never a candidate.
    pub witness: bool,
    /// True after an orderly stop, in which it gives up its vote; false again when it is back.
    pub left: bool,
    /// The key by which the others know it; `None`: a member is, or was, of a version that cannot
    /// read keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<NodeKey>,
}

impl Member {
    /// Host and port out of `conn_url`.
    pub fn host_port(&self) -> Option<HostPort> {
        HostPort::of_url(&self.conn_url, 5432)
    }

    /// True when the two differ in nothing but their keys and whether they have left.
    pub fn is_described_like(&self, other: &Member) -> bool {
        let Member { name, raft_addr, api_url, conn_url, version, tags, witness, left: _, key: _ } =
            self;
        let texts = [name, raft_addr, api_url, conn_url, version];
        let others =
            [&other.name, &other.raft_addr, &other.api_url, &other.conn_url, &other.version];
        *witness == other.witness && texts == others && *tags == other.tags
    }
}

/// A member that stays although the operator wanted it removed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Kept {
    /// The member that stays.
    pub id: RaftId,
    /// Index of the entry that refused the removal.
    pub index: u64,
    /// The reason why it stays, one sentence.
    pub reason: String,
}
