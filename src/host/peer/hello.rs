//! The `Hello` message that nodes exchange, the compatibility checks on it, and the password proof.
use std::cmp::Ordering;

use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::Sha256;

use super::access::{Key, Keys};
use surus_pure::cluster::membership::release;
use surus_pure::consensus::recovery::quorum_loss::original_id;
use surus_pure::consensus::recovery::snapshot_file::Voucher;
use surus_pure::problem::{Problem, problem};

/// Magic string at the start of every `Hello`.
pub const MAGIC: &str = "surus";
/// Newest supported peer protocol version. Two nodes use the newest version that both support.
pub const VERSION: u32 = 5;
const PROOF_BYTES: usize = 32;
/// Maximum number of verified proofs: one for `raft.password` and one for the previous password.
const PROOFS_MAX: usize = 2;
/// Size in bytes of the nonce that each side contributes to the password proof.
pub const NONCE_BYTES: usize = 32;

/// A node's identity and state, sent first on every connection and again when it changes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Hello {
    /// Always [`MAGIC`].
    pub magic: String,
    /// Newest protocol version that the node supports.
    pub version: u32,
    /// Oldest protocol version that the node supports, or `None` if it supports only `version`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version_oldest: Option<u32>,
    /// `namespace/scope`. Nodes with different scopes refuse each other.
    pub scope: String,
    /// ID of the node's cluster, or `None` until the node belongs to one.
    pub cluster_id: Option<String>,
    /// Number of `surus recover` runs in the cluster's history; 0 if the node has no cluster.
    pub cluster_epoch: u64,
    /// The node's Raft ID, which is unique per state directory.
    pub raft_id: u64,
    /// The node's configured name.
    pub name: String,
    /// Address at which other nodes can connect to this node, as `host:port`.
    pub raft_addr: String,
    /// The consensus layer's part of the message, as JSON opaque to this layer. Null if absent.
    #[serde(default)]
    pub state: Value,
    /// If the node started its cluster from a snapshot, the signature on that snapshot's key. The
    /// node proves that key along with its node keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voucher: Option<Voucher>,
}

impl Hello {
    /// Returns a `Hello` with the current protocol version and no cluster.
    pub fn new(scope: &str, raft_id: u64, name: &str, raft_addr: &str) -> Hello {
        Hello {
            magic: MAGIC.to_owned(),
            version: VERSION,
            version_oldest: None,
            scope: scope.to_owned(),
            cluster_id: None,
            cluster_epoch: 0,
            raft_id,
            name: name.to_owned(),
            raft_addr: raft_addr.to_owned(),
            state: Value::Null,
            voucher: None,
        }
    }
}

/// Checks that two nodes may communicate, regardless of their clusters. Both nodes log the error.
pub fn check(own: &Hello, peer: &Hello) -> Result<(), Problem> {
    if peer.magic != MAGIC {
        return Err(problem!(
            "the peer uses the protocol {}, which is not a Surus protocol",
            clip(&peer.magic)
        ));
    }
    check_versions(own, peer)?;
    if peer.scope != own.scope {
        return Err(problem!(
            "the peer's scope is {}, but the local scope is {}",
            clip(&peer.scope),
            own.scope
        ));
    }
    if peer.raft_id == own.raft_id {
        return Err(match is_itself(own, peer) {
            true => "the peer is this node itself".into(),
            false => {
                problem!("{} has the same Raft ID as this node ({})", clip(&peer.name), own.raft_id)
            }
        });
    }
    Ok(())
}

/// Returns true if a node has connected to itself through another name of its host.
pub fn is_itself(own: &Hello, peer: &Hello) -> bool {
    (peer.raft_id, &peer.name, &peer.raft_addr) == (own.raft_id, &own.name, &own.raft_addr)
}

/// Checks that two nodes share a protocol version (CON-20). Otherwise the older must be upgraded.
fn check_versions(own: &Hello, peer: &Hello) -> Result<(), Problem> {
    let oldest = |hello: &Hello| hello.version_oldest.unwrap_or(hello.version);
    let (older, newer) = if own.version < peer.version { (own, peer) } else { (peer, own) };
    if oldest(newer) <= older.version {
        return Ok(());
    }
    if peer.version < own.version {
        let (name, version) = (clip(&peer.name), peer.version);
        return Err(release::refusal(&format!(
            "{name} uses version {version} of the peer protocol"
        )));
    }
    Err(problem!(
        "{} uses version {} of the peer protocol, but {} requires at least version {}; upgrade \
         surus on {}",
        clip(&older.name),
        older.version,
        clip(&newer.name),
        oldest(newer),
        clip(&older.name)
    ))
}

/// Returns true if an operator's recovery or restore has replaced this cluster with the peer's.
pub fn is_left_behind(own: &Hello, peer: &Hello) -> bool {
    let (Some(ours), Some(theirs)) = (&own.cluster_id, &peer.cluster_id) else { return false };
    original_id(ours) == original_id(theirs) && own.cluster_epoch < peer.cluster_epoch
}

/// Returns the log message for a peer that claims that its cluster has superseded this node's.
/// `member` is the member whose key proves the claim. Without one, any process that knows the
/// password could make the claim, so an operator must not act on it.
pub fn left_behind_text(member: Option<u64>, reason: &Problem) -> String {
    match member {
        Some(_) => reason.to_string(),
        None => {
            "the peer claims that the cluster continues there without this node, but has no key \
             of a member; trust this only if `surus recover` or `surus snapshot restore` was run \
             there"
                .to_owned()
        }
    }
}

/// Returns true if both nodes belong to different clusters, and neither cluster has superseded the
/// other.
pub fn is_other_cluster(own: &Hello, peer: &Hello) -> bool {
    let (Some(ours), Some(theirs)) = (&own.cluster_id, &peer.cluster_id) else { return false };
    ours != theirs && !is_left_behind(own, peer) && !is_left_behind(peer, own)
}

/// Checks that two nodes belong to the same cluster, or that one of them has no cluster yet. The
/// error is logged on both nodes.
pub fn check_cluster(own: &Hello, peer: &Hello) -> Result<(), Problem> {
    let (Some(ours), Some(theirs)) = (&own.cluster_id, &peer.cluster_id) else { return Ok(()) };
    if original_id(ours) != original_id(theirs) {
        return Err(problem!(
            "the peer belongs to cluster {}, but this node belongs to {ours}",
            clip(theirs)
        ));
    }
    let (our_epoch, their_epoch) = (own.cluster_epoch, peer.cluster_epoch);
    let left_behind_error = |who: &str, behind: &Hello| {
        Err(problem!(
            "{who} was excluded by `surus recover` or `surus snapshot restore` (local cluster \
             epoch {our_epoch}, remote {their_epoch}): stop {}, run `surus rejoin` there, and \
             start it again so that it joins as a new member",
            clip(&behind.name)
        ))
    };
    match their_epoch.cmp(&our_epoch) {
        Ordering::Less => left_behind_error("the peer", peer),
        Ordering::Greater => left_behind_error("this node", own),
        Ordering::Equal if ours != theirs => Err(problem!(
            "{} and {} were recovered independently; immediately stop the node with less data, \
             run `surus rejoin` there, and start it again so that it joins as a new member",
            own.name,
            clip(&peer.name)
        )),
        Ordering::Equal => Ok(()),
    }
}

/// Escapes text from a peer and truncates it to 100 characters for logging.
pub fn clip(text: &str) -> String {
    text.chars().take(100).flat_map(char::escape_debug).collect()
}

/// Escapes text from a peer and truncates it to 500 characters for logging.
pub fn clip_long(text: &str) -> String {
    text.chars().take(500).flat_map(char::escape_debug).collect()
}

/// The side of a connection. Each proof includes it, so that neither side can reflect a proof.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Dialled,
    Accepted,
}

impl End {
    pub fn other(self) -> End {
        match self {
            End::Dialled => End::Accepted,
            End::Accepted => End::Dialled,
        }
    }
}

/// One side's contribution to the exchange: its `Hello` as sent, and its nonce.
#[derive(Clone, Debug)]
pub struct Opening {
    /// The JSON bytes of the `Hello`, as sent.
    pub greeting: Vec<u8>,
    /// The nonce, [`NONCE_BYTES`] long.
    pub nonce: Vec<u8>,
}

/// The transcript that one connection's proofs cover, which makes them invalid on any other.
#[derive(Clone, Debug)]
pub struct Exchange {
    pub dialled: Opening,
    pub accepted: Opening,
    /// The TLS channel binding, known only to the two ends of the session. `None` without TLS.
    pub binding: Option<[u8; 32]>,
}

/// Returns the password proof of side `end`.
pub fn prove(key: &Key, end: End, exchange: &Exchange) -> Vec<u8> {
    mac(key, end, exchange).finalize().into_bytes().to_vec()
}

/// Returns the first key for which `proofs` contains a valid proof from side `end`.
pub fn proved<'a>(keys: &'a Keys, end: End, exchange: &Exchange, proofs: &[u8]) -> Option<&'a Key> {
    let proofs = || proofs.chunks(PROOF_BYTES).take(PROOFS_MAX);
    keys.all().iter().find(|key| proofs().any(|proof| verify(key, end, exchange, proof)))
}

/// Returns true if `proof` is the valid proof of side `end`. The comparison takes constant time.
fn verify(key: &Key, end: End, exchange: &Exchange, proof: &[u8]) -> bool {
    mac(key, end, exchange).verify_slice(proof).is_ok()
}

fn mac(key: &Key, end: End, exchange: &Exchange) -> Hmac<Sha256> {
    let Exchange { dialled, accepted, binding } = exchange;
    let mut mac =
        Hmac::<Sha256>::new_from_slice(key.bytes()).expect("HMAC accepts keys of any length");
    mac.update(match end {
        End::Dialled => b"surus 2 dialled ",
        End::Accepted => b"surus 2 accepted",
    });
    let greetings = [&dialled.nonce, &dialled.greeting, &accepted.nonce, &accepted.greeting];
    let binding = binding.as_ref().map(|binding| &binding[..]);
    for part in greetings.into_iter().map(Vec::as_slice).chain(binding) {
        mac.update(&(part.len() as u64).to_be_bytes());
        mac.update(part);
    }
    mac
}

#[cfg(test)]
mod tests;
