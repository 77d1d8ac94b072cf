//! Peer messages outside the Raft protocol, serialized as JSON.
mod hello;
mod link;

use std::collections::BTreeMap;

use raft::eraftpb::{ConfState, Snapshot};
use serde::{Deserialize, Serialize};

pub use self::hello::{FoundingStatus, Greeting, HeardOf};
pub use self::link::{LinkMessage, ProbeId};
use super::lease::arithmetic::{Ack, Nonce};
use crate::cluster::RaftId;
use crate::cluster::facts::Facts;
use crate::cluster::membership::node_key::NodeKey;
use crate::cluster::state::{ClusterState, Member};
use crate::shared::Shared;

/// An address book of members, keyed by Raft ID.
pub type Book = BTreeMap<RaftId, BookEntry>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum BookEntry {
    /// Only the Raft address, used if the Raft log has no key for the member.
    At(String),
    /// The Raft address and the key.
    Known { addr: String, key: NodeKey },
}

impl BookEntry {
    pub fn addr(&self) -> &String {
        match self {
            BookEntry::At(addr) | BookEntry::Known { addr, .. } => addr,
        }
    }

    pub fn key(&self) -> Option<NodeKey> {
        match self {
            BookEntry::At(_) => None,
            BookEntry::Known { key, .. } => Some(*key),
        }
    }
}

impl From<&Member> for BookEntry {
    fn from(member: &Member) -> BookEntry {
        let addr = member.raft_addr.clone();
        match member.key {
            Some(key) => BookEntry::Known { addr, key },
            None => BookEntry::At(addr),
        }
    }
}

/// A message between two nodes. All messages are repeated, so losing one is harmless.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerMessage {
    /// The sender's latest facts about itself.
    Facts(Shared<Facts>),
    /// The holder asks the arbiter to extend the lease.
    Renew {
        /// The epoch of the lease to renew.
        epoch: u64,
        /// The sequence number of the renewal within the holder's process, starting at 1.
        serial: u64,
        /// The secret that the response must echo.
        #[serde(default)]
        nonce: Nonce,
    },
    /// Acknowledges a renewal: a majority confirmed the arbiter in a round begun after it arrived.
    RenewAck {
        /// The epoch of the renewed lease.
        epoch: u64,
        /// The sequence number of the acknowledged renewal.
        serial: u64,
        /// The arbiter's applied index. The holder does not act as leader before it has applied
        /// this index ([`HeldLease::caught_up_at`]).
        ///
        /// [`HeldLease::caught_up_at`]: super::lease::HeldLease::caught_up_at
        #[serde(default)]
        applied: u64,
        /// The nonce of the acknowledged renewal.
        #[serde(default)]
        nonce: Nonce,
        /// The longest ttl in ms for which this acknowledgment is valid, according to the arbiter's
        /// applied state. `None` if the sender runs an older version.
        #[serde(default)]
        ttl_ms: Option<u64>,
    },
    /// A holder that cannot reach an arbiter asks each candidate to promise not to become leader.
    Promise {
        /// The epoch of the lease to extend.
        epoch: u64,
        /// The sequence number of the renewal.
        serial: u64,
        /// The secret that the response must echo.
        nonce: Nonce,
        /// The requested duration of the promise, in ms.
        ttl_ms: u64,
    },
    /// The sender promises not to use another lease for `ttl_ms` from the arrival of the request.
    Promised {
        /// The epoch of the lease to extend.
        epoch: u64,
        /// The sequence number of the renewal in the request.
        serial: u64,
        /// The nonce of the renewal in the request.
        nonce: Nonce,
        /// The promised duration, in ms.
        ttl_ms: u64,
    },
    /// The arbiter requests fresh facts.
    Ask {
        /// The number of the round, to be returned in [`Facts::round`].
        round: u64,
    },
    /// A non-member requests to join. The receiving member forwards the request to the arbiter.
    Join {
        id: RaftId,
        /// The node's member record, without the key because the receiver may not support keys.
        member: Box<Member>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<NodeKey>,
        /// The key of the join token, or `None` if the node authenticated with the password.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        token: Option<NodeKey>,
    },
    /// The arbiter's response to a node that cannot be admitted.
    JoinRefused {
        /// The reason and the remedy.
        reason: String,
        /// Whether a node with the same name is already running.
        #[serde(default)]
        is_running: bool,
    },
    /// A node that is about to stop requests demotion to learner.
    Leave { id: RaftId },
    /// Requests a vote to form the cluster. Each node gives this vote only once.
    FoundingVoteRequest {
        /// The node that wants to form the cluster.
        founder: RaftId,
        /// The address at which the founder dials the receiver. `None` from an older version.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        at: Option<String>,
    },
    /// The vote of the node `id` for `founder`.
    FoundingVote {
        /// The founder that receives the vote.
        founder: RaftId,
        /// The voting node.
        id: RaftId,
        /// The voting node's member record for the initial configuration, without its key. It is
        /// boxed because it is larger than all other variants.
        member: Box<Member>,
        /// The voting node's key.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<NodeKey>,
    },
    /// Refuses a vote because it was given to another founder.
    VotedForAnother {
        /// The founder that requested the vote.
        founder: RaftId,
        /// The founder that has the vote.
        voted_for: RaftId,
    },
    /// The initial configuration, sent by the founder to every initial voter.
    Genesis(Genesis),
    /// The members known to the sender.
    Book(Book),
    /// A test of the links between members, or a report relayed around a failed link.
    Link(LinkMessage),
}

impl From<Ack> for PeerMessage {
    fn from(Ack { renewal, applied, ttl_ms }: Ack) -> PeerMessage {
        let (epoch, serial, nonce) = (renewal.epoch, renewal.serial, renewal.nonce);
        PeerMessage::RenewAck { epoch, serial, applied, nonce, ttl_ms }
    }
}

impl PeerMessage {
    pub fn join(id: RaftId, member: Member) -> PeerMessage {
        let key = member.key;
        let member = Box::new(Member { key: None, ..member });
        PeerMessage::Join { id, member, key, token: None }
    }

    /// Replaces the token in a join request from `from` with the token that `from` authenticated
    /// with. The token that a node claims for itself is not trusted.
    pub fn with_verified_token(self, from: RaftId, token: Option<NodeKey>) -> PeerMessage {
        match self {
            PeerMessage::Join { id, member, key, .. } if id == from => {
                PeerMessage::Join { id, member, key, token }
            }
            other => other,
        }
    }

    /// Returns the vote of the node `id` for `founder`.
    pub fn founding_vote(founder: RaftId, id: RaftId, member: Member) -> PeerMessage {
        let key = member.key;
        let member = Box::new(Member { key: None, ..member });
        PeerMessage::FoundingVote { founder, id, member, key }
    }

    /// Returns true if a non-member may send this: its own join request, or a formation message.
    pub fn is_allowed_from_non_member(&self, from: RaftId) -> bool {
        match self {
            PeerMessage::Join { id, .. } => *id == from,
            PeerMessage::FoundingVoteRequest { .. }
            | PeerMessage::FoundingVote { .. }
            | PeerMessage::VotedForAnother { .. }
            | PeerMessage::Genesis(_) => true,
            // A refusal that reports a duplicate name would terminate the joining node.
            PeerMessage::JoinRefused { .. }
            | PeerMessage::Facts(_)
            | PeerMessage::Renew { .. }
            | PeerMessage::RenewAck { .. }
            | PeerMessage::Promise { .. }
            | PeerMessage::Promised { .. }
            | PeerMessage::Ask { .. }
            | PeerMessage::Book(_)
            | PeerMessage::Link(_)
            | PeerMessage::Leave { .. } => false,
        }
    }
}

/// The initial cluster configuration. The founder writes it once, and every node that voted stores
/// it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Genesis {
    pub cluster_id: String,
    /// The initial voters, including the founder.
    pub voters: Vec<(RaftId, Member)>,
}

impl Genesis {
    /// Returns the initial cluster state, which is identical on every initial voter.
    pub fn cluster(&self) -> ClusterState {
        let members = self.voters.iter().cloned().collect();
        ClusterState { applied: 1, members, ..ClusterState::default() }
    }

    /// Returns the initial state as a snapshot at index 1. The Raft log starts after it.
    pub fn snapshot(&self) -> Snapshot {
        let mut conf = ConfState::default();
        conf.set_voters(self.voters.iter().map(|(id, _)| *id).collect());
        let mut snapshot = Snapshot::default();
        let meta = snapshot.mut_metadata();
        meta.index = 1;
        meta.term = 1;
        meta.set_conf_state(conf);
        snapshot.data = serde_json::to_vec(&self.cluster()).expect("plain data").into();
        snapshot
    }
}

#[cfg(test)]
mod tests;
