//! Messages between nodes beside Raft's own. JSON on the wire.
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

/// Members by their ids.
pub type Book = BTreeMap<RaftId, Named>;

/// A member as another one names it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Named {
    /// By its raft address alone: the log names no key of it.
    At(String),
    /// By its raft address and its key.
    Known { addr: String, key: NodeKey },
}

impl Named {
    pub fn addr(&self) -> &String {
        match self {
            Named::At(addr) | Named::Known { addr, .. } => addr,
        }
    }

    pub fn key(&self) -> Option<NodeKey> {
        match self {
            Named::At(_) => None,
            Named::Known { key, .. } => Some(*key),
        }
    }
}

impl From<&Member> for Named {
    fn from(member: &Member) -> Named {
        let addr = member.raft_addr.clone();
        match member.key {
            Some(key) => Named::Known { addr, key },
            None => Named::At(addr),
        }
    }
}

/// One message between two nodes. Losing any of them does no harm: all are repeated.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PeerMessage {
    /// The sender's latest facts about itself.
    Facts(Shared<Facts>),
    /// The holder asks the arbiter to extend the lease.
    Renew {
        /// The lease that is renewed.
        epoch: u64,
        /// Number of the renewal, counted by the holder's process from 1.
        serial: u64,
        /// The secret that the answer must return.
        #[serde(default)]
        nonce: Nonce,
    },
    /// A majority confirmed the arbiter in a round that began after this renewal arrived.
    RenewAck {
        /// The renewed lease.
        epoch: u64,
        /// Number of the answered renewal.
        serial: u64,
        /// Index that the arbiter has applied; the holder does not lead on less
        /// ([`Held::caught_up_at`]).
        ///
        /// [`Held::caught_up_at`]: super::lease::Held::caught_up_at
        #[serde(default)]
        applied: u64,
        /// The nonce of that renewal.
        #[serde(default)]
        nonce: Nonce,
        /// The longest ttl in ms that this answer speaks for, by what the arbiter has applied;
        /// `None` from an older version.
        #[serde(default)]
        ttl_ms: Option<u64>,
    },
    /// The holder, which no arbiter answers, asks every member that could lead to wait meanwhile.
    Promise {
        /// The lease that goes on.
        epoch: u64,
        /// Number of the renewal.
        serial: u64,
        /// The secret that the answer must return.
        nonce: Nonce,
        /// The time in ms for which the answer counts.
        ttl_ms: u64,
    },
    /// The sender takes up no other lease for this time from the arrival of that request.
    Promised {
        /// The lease that goes on.
        epoch: u64,
        /// Number of the answered renewal.
        serial: u64,
        /// The nonce of that renewal.
        nonce: Nonce,
        /// The time in ms that was promised.
        ttl_ms: u64,
    },
    /// The arbiter wants facts that are fresh.
    Ask {
        /// Number of the round, to be returned in [`Facts::round`].
        round: u64,
    },
    /// A node outside asks to be let in; a member passes it on to the arbiter.
    Join {
        /// The node's Raft id.
        id: RaftId,
        /// The node's description, without its key: the receiver may be of a version that knows none.
        member: Box<Member>,
        /// The node's key.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<NodeKey>,
        /// The key of the token by which it joins; `None`: the password let it in.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        token: Option<NodeKey>,
    },
    /// The arbiter's answer to a node that cannot be let in.
    JoinRefused {
        /// The reason, with the way out.
        reason: String,
        /// A node of that name runs elsewhere.
        #[serde(default)]
        is_running: bool,
    },
    /// A node that is about to stop asks to be made a learner.
    Leave {
        /// The node's Raft id.
        id: RaftId,
    },
    /// "May I found the cluster?" Answered by a promise, given once.
    FoundingVoteRequest {
        /// The node that wants to found.
        founder: RaftId,
        /// The address at which it dials the receiver; `None` from an older version.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        at: Option<String>,
    },
    /// The promise of the node `id` to this founder.
    FoundingVote {
        /// The founder that gets the promise.
        founder: RaftId,
        /// The node that gives it.
        id: RaftId,
        /// Its description, for the first configuration, without its key; in a box, as it is larger than all others.
        member: Box<Member>,
        /// Its key.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<NodeKey>,
    },
    /// The refusal of a promise: another founder has it.
    VotedForAnother {
        /// The founder that asked.
        founder: RaftId,
        /// The founder that has the promise.
        voted_for: RaftId,
    },
    /// The founder's conclusion, sent to every first voter.
    Genesis(Genesis),
    /// The members that the sender knows.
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
    /// The node `id` asks to be let in.
    pub fn join(id: RaftId, member: Member) -> PeerMessage {
        let key = member.key;
        let member = Box::new(Member { key: None, ..member });
        PeerMessage::Join { id, member, key, token: None }
    }

    /// The same message of the node `from`, which has proved this token: what it says of itself does not count.
    pub fn by_token(self, from: RaftId, token: Option<NodeKey>) -> PeerMessage {
        match self {
            PeerMessage::Join { id, member, key, .. } if id == from => {
                PeerMessage::Join { id, member, key, token }
            }
            other => other,
        }
    }

    /// The promise of the node `id` to this founder.
    pub fn founding_vote(founder: RaftId, id: RaftId, member: Member) -> PeerMessage {
        let key = member.key;
        let member = Box::new(Member { key: None, ..member });
        PeerMessage::FoundingVote { founder, id, member, key }
    }

    /// True of messages that a node without membership may send: it asks for itself, or the cluster
    /// is being founded.
    pub fn is_of_strangers(&self, from: RaftId) -> bool {
        match self {
            PeerMessage::Join { id, .. } => *id == from,
            PeerMessage::FoundingVoteRequest { .. }
            | PeerMessage::FoundingVote { .. }
            | PeerMessage::VotedForAnother { .. }
            | PeerMessage::Genesis(_) => true,
            // One that says that the name is taken ends a node that joins.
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

/// The first configuration: written once by the founder, kept by every node that promised.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Genesis {
    /// Drawn by the founder.
    pub cluster_id: String,
    /// The first voters, the founder among them.
    pub voters: Vec<(RaftId, Member)>,
}

impl Genesis {
    /// The first state of the cluster, the same on every first voter.
    pub fn cluster(&self) -> ClusterState {
        let members = self.voters.iter().cloned().collect();
        ClusterState { applied: 1, members, ..ClusterState::default() }
    }

    /// That state as a snapshot at index 1: the log begins behind it.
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
