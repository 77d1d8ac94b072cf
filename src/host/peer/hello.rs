//! The greeting between nodes, the reasons to refuse one, and the proof of a password.
use std::cmp::Ordering;

use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::Sha256;

use super::access::{Key, Keys};
use surus_pure::consensus::recovery::quorum_loss::first_id;
use surus_pure::consensus::recovery::snapshot_file::Voucher;
use surus_pure::problem::{Problem, problem};

/// First word of every greeting.
pub const MAGIC: &str = "surus";
/// Newest version of this protocol that is spoken here. Two nodes use the newest that both speak.
pub const VERSION: u32 = 3;
/// Oldest version that is still spoken: that of the release before, so that nodes can be upgraded one by one.
const VERSION_OLDEST: u32 = 3;
/// Bytes of a proof.
const PROOF_BYTES: usize = 32;
/// Limit of proofs that are looked at: of `raft.password` and of the one before.
const PROOFS_MAX: usize = 2;
/// Bytes of randomness that each side puts into the password's proof.
pub const NONCE_BYTES: usize = 32;

/// Identity and state of a node; the first message on every connection, repeated when it changes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Hello {
    /// Always [`MAGIC`].
    pub magic: String,
    /// Newest version of the protocol that the node speaks.
    pub version: u32,
    /// Oldest version that it speaks; `None`: no older one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version_oldest: Option<u32>,
    /// `namespace/scope`; nodes of different scopes refuse each other.
    pub scope: String,
    /// Id of its cluster; `None` until the node belongs to one.
    pub cluster_id: Option<String>,
    /// Number of `surus recover` runs in the history of the cluster; 0 before the first and without
    /// a cluster.
    pub cluster_epoch: u64,
    /// The node's raft id, unique per state directory.
    pub raft_id: u64,
    /// The node's configured name.
    pub name: String,
    /// Address at which this node can be dialled, `host:port`.
    pub raft_addr: String,
    /// The consensus' own part of the greeting, as JSON that this layer does not read; null if
    /// absent.
    #[serde(default)]
    pub state: Value,
    /// Where the node began its cluster with a snapshot: the signature under the key of that file, which it
    /// proves among its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voucher: Option<Voucher>,
}

impl Hello {
    /// A greeting of this version, outside of any cluster.
    pub fn new(scope: &str, raft_id: u64, name: &str, raft_addr: &str) -> Hello {
        Hello {
            magic: MAGIC.to_owned(),
            version: VERSION,
            version_oldest: (VERSION_OLDEST < VERSION).then_some(VERSION_OLDEST),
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

/// Checks that two nodes may talk to each other, whichever clusters they belong to; `Err` is the
/// sentence for both logs.
pub fn check(own: &Hello, peer: &Hello) -> Result<(), Problem> {
    if peer.magic != MAGIC {
        return Err(problem!("it speaks {}, and no protocol of Surus", clip(&peer.magic)));
    }
    check_versions(own, peer)?;
    if peer.scope != own.scope {
        return Err(problem!("its scope is {}, ours is {}", clip(&peer.scope), own.scope));
    }
    if peer.raft_id == own.raft_id {
        return Err(match is_itself(own, peer) {
            true => "it is this node itself".into(),
            false => problem!("{} has our raft id {}", clip(&peer.name), own.raft_id),
        });
    }
    Ok(())
}

/// True when a node has dialled itself, by another name of its host.
pub fn is_itself(own: &Hello, peer: &Hello) -> bool {
    (peer.raft_id, &peer.name, &peer.raft_addr) == (own.raft_id, &own.name, &own.raft_addr)
}

/// Two nodes need a version in common (CON-20); else the older one is to be upgraded.
fn check_versions(own: &Hello, peer: &Hello) -> Result<(), Problem> {
    let oldest = |hello: &Hello| hello.version_oldest.unwrap_or(hello.version);
    let (older, newer) = if own.version < peer.version { (own, peer) } else { (peer, own) };
    if oldest(newer) <= older.version {
        return Ok(());
    }
    if older.version == 1 {
        return Err(problem!(
            "{} runs Surus 0.1.0, which cannot be upgraded node by node: stop all nodes, install \
             the new version on each, then start them (see \"An upgrade of Surus\" in \
             docs/operations.md)",
            clip(&older.name)
        ));
    }
    Err(problem!(
        "{} speaks version {} of the protocol between nodes, and {} none before {}: upgrade surus on {}",
        clip(&older.name),
        older.version,
        clip(&newer.name),
        oldest(newer),
        clip(&older.name)
    ))
}

/// True when the peer's cluster goes on in place of ours, by the operator's word.
pub fn is_left_behind(own: &Hello, peer: &Hello) -> bool {
    let (Some(ours), Some(theirs)) = (&own.cluster_id, &peer.cluster_id) else { return false };
    first_id(ours) == first_id(theirs) && own.cluster_epoch < peer.cluster_epoch
}

/// The sentence for the log where a peer says that its cluster goes on in place of ours. `member`: whose key proves it;
/// without one any process that knows the password can say so, and an operator must not act on it.
pub fn left_behind_text(member: Option<u64>, reason: &Problem) -> String {
    match member {
        Some(_) => reason.to_string(),
        None => "it says that the cluster goes on there without this node, and has no key of a member: believe it \
                 only after a `surus recover` or `surus snapshot restore` there"
            .to_owned(),
    }
}

/// Checks that two nodes are of one cluster, or one of them of none yet; `Err` is the sentence for
/// both logs.
pub fn check_cluster(own: &Hello, peer: &Hello) -> Result<(), Problem> {
    let (Some(ours), Some(theirs)) = (&own.cluster_id, &peer.cluster_id) else { return Ok(()) };
    if first_id(ours) != first_id(theirs) {
        return Err(problem!("it belongs to cluster {}, this node to {ours}", clip(theirs)));
    }
    let (ours_at, theirs_at) = (own.cluster_epoch, peer.cluster_epoch);
    let timeline_behind = |who: &str, behind: &Hello| {
        Err(problem!(
            "{who} was left behind by `surus recover` or `surus snapshot restore` (epoch {ours_at} here, \
             {theirs_at} there): stop {}, move its raft.data_dir away, start it again, and it joins as a new \
             member",
            clip(&behind.name)
        ))
    };
    match theirs_at.cmp(&ours_at) {
        Ordering::Less => timeline_behind("it", peer),
        Ordering::Greater => timeline_behind("this node", own),
        Ordering::Equal if ours != theirs => Err(problem!(
            "both {} and {} were recovered, each alone: stop the one with less data at once, move \
             its raft.data_dir away, start it again, and it joins as a new member",
            own.name,
            clip(&peer.name)
        )),
        Ordering::Equal => Ok(()),
    }
}

/// Text from a peer, escaped and cut to 100 characters for a log line.
pub fn clip(text: &str) -> String {
    text.chars().take(100).flat_map(char::escape_debug).collect()
}

/// Text from a peer, escaped and cut to 500 characters for a log line.
pub fn clip_long(text: &str) -> String {
    text.chars().take(500).flat_map(char::escape_debug).collect()
}

/// The end of a connection that proves the password; part of the proof, so that neither end can
/// return that of the other.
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

/// One side of the exchange: its greeting's bytes as sent, and its nonce.
#[derive(Clone, Debug)]
pub struct Opening {
    /// JSON of the greeting, as sent.
    pub greeting: Vec<u8>,
    /// Its random bytes, [`NONCE_BYTES`] long.
    pub nonce: Vec<u8>,
}

/// All that the proofs of one connection cover, so that they hold for no other.
#[derive(Clone, Debug)]
pub struct Exchange {
    pub dialled: Opening,
    pub accepted: Opening,
    /// The value that only the two ends of the TLS session know; `None` in plain text.
    pub binding: Option<[u8; 32]>,
}

/// The password's proof by the side `end`.
pub fn prove(key: &Key, end: End, exchange: &Exchange) -> Vec<u8> {
    mac(key, end, exchange).finalize().into_bytes().to_vec()
}

/// The first key of which `proofs` holds a proof by the side `end`.
pub fn proved<'a>(keys: &'a Keys, end: End, exchange: &Exchange, proofs: &[u8]) -> Option<&'a Key> {
    let proofs = || proofs.chunks(PROOF_BYTES).take(PROOFS_MAX);
    keys.all().iter().find(|key| proofs().any(|proof| verify(key, end, exchange, proof)))
}

/// True when this is the proof of the side `end`; compared in constant time.
fn verify(key: &Key, end: End, exchange: &Exchange, proof: &[u8]) -> bool {
    mac(key, end, exchange).verify_slice(proof).is_ok()
}

fn mac(key: &Key, end: End, exchange: &Exchange) -> Hmac<Sha256> {
    let Exchange { dialled, accepted, binding } = exchange;
    let mut mac =
        Hmac::<Sha256>::new_from_slice(key.bytes()).expect("HMAC takes keys of every length");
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
