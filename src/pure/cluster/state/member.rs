//! Defines the replicated description of a member.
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
    /// Tags from the member's configuration file.
    pub tags: Tags,
    /// True for a voter without PostgreSQL, which is never a candidate.
    pub witness: bool,
    /// True after a clean shutdown, in which the member gives up its vote. Reset when it returns.
    pub left: bool,
    /// The member's key for its peers. `None` if some member runs or ran a version without keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<NodeKey>,
}

impl Member {
    /// Returns the host and port of `conn_url`.
    pub fn host_port(&self) -> Option<HostPort> {
        HostPort::of_url(&self.conn_url, 5432)
    }

    /// Returns the member's site, if it has one. It is also known while the member is down.
    pub fn site(&self) -> Option<&str> {
        self.tags.site()
    }

    /// Returns true if the two members are equal apart from `key` and `left`.
    pub fn has_same_description(&self, other: &Member) -> bool {
        let Member { name, raft_addr, api_url, conn_url, version, tags, witness, left: _, key: _ } =
            self;
        let texts = [name, raft_addr, api_url, conn_url, version];
        let others =
            [&other.name, &other.raft_addr, &other.api_url, &other.conn_url, &other.version];
        *witness == other.witness && texts == others && *tags == other.tags
    }
}

/// A removal request that the arbiter rejected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RejectedRemoval {
    /// The member that was not removed.
    pub id: RaftId,
    /// Index of the entry that rejected the removal.
    pub index: u64,
    /// A one-sentence reason for the rejection.
    pub reason: String,
}
