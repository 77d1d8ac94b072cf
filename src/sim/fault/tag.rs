//! The tags that an operator writes into the configuration file of a running node.
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::engine::rng::Rng;
use surus_pure::config::Tags;

/// The only tag in the configuration file after the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tag {
    Nothing,
    /// The node never becomes the leader.
    Nofailover,
    /// The node is preferred as the leader among equal candidates.
    FailoverPriority,
    /// The node never becomes a synchronous standby.
    Nosync,
    /// The node is preferred as a synchronous standby.
    SyncPriority,
    /// The node is preferred as the source of base backups.
    Clonefrom,
    /// The node streams from the next node instead of the leader.
    Replicatefrom,
    /// The node never becomes a Raft voter.
    Novote,
}

/// The generated tags. `nostream` is omitted, because there is no archive to follow instead.
const ALL_TAGS: [Tag; 8] = [
    Tag::Nothing,
    Tag::Nofailover,
    Tag::FailoverPriority,
    Tag::Nosync,
    Tag::SyncPriority,
    Tag::Clonefrom,
    Tag::Replicatefrom,
    Tag::Novote,
];

impl Tag {
    pub fn random(rng: &mut Rng) -> Tag {
        ALL_TAGS[rng.below(ALL_TAGS.len())]
    }

    /// Returns the `tags` section of the configuration file. `next` is the name of the next node.
    pub fn section(self, next: &str) -> Tags {
        let section = match self {
            Tag::Nothing => json!({}),
            Tag::Nofailover => json!({"nofailover": true}),
            Tag::FailoverPriority => json!({"failover_priority": 9}),
            Tag::Nosync => json!({"nosync": true}),
            Tag::SyncPriority => json!({"sync_priority": 9}),
            Tag::Clonefrom => json!({"clonefrom": true}),
            Tag::Replicatefrom => json!({"replicatefrom": next}),
            Tag::Novote => json!({"novote": true}),
        };
        Tags::from(&section)
    }
}
