//! The tag that an operator writes into a node's file while the node runs.
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::engine::rng::Rng;
use surus_pure::config::Tags;

/// The only tag that the file has from then on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Tag {
    /// It has none.
    Nothing,
    /// It never leads.
    Nofailover,
    /// Between equals it leads before the others.
    FailoverPriority,
    /// It is never synchronous.
    Nosync,
    /// It is synchronous before the others.
    SyncPriority,
    /// Copies are made from it.
    Clonefrom,
    /// It streams from the next node instead of the leader.
    Replicatefrom,
    /// It never votes in Raft.
    Novote,
}

/// `nostream` is absent: there is no archive to follow instead.
const DRAWN: [Tag; 8] = [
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
    /// Any of them.
    pub fn drawn(rng: &mut Rng) -> Tag {
        DRAWN[rng.below(DRAWN.len())]
    }

    /// The section `tags` of the file; `next` is the next node's name.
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
