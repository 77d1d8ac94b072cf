//! The keys of a node, proved on every connection (SEC-10, SEC-11).
//!
//! Both ends sign the value that only the two of one TLS session know (its exporter), so a proof
//! holds for this connection alone. TLS itself could ask the dialler for its key, but nodes of the
//! version before refuse such a session, and a cluster is upgraded node by node.
//!
//! A node also proves the keys that it had before: a member that was away when a key changed knows
//! the old one. One that began a cluster anew with a snapshot proves the key of that file, too.
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::hello::{End, Hello};
use super::pki::{Certificate, Pki};
use super::tls;
use crate::storage::raft_log::PrivateKey;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::config::JoinToken;
use surus_pure::consensus::recovery::quorum_loss::first_id;
use surus_pure::consensus::recovery::snapshot_file::{SnapshotKey, Voucher};
use surus_pure::problem::{Problem, ResultExt, problem};

/// Keys of one node that are proved and looked at: they must fit into a greeting.
pub const KEYS_MAX: usize = 8;

/// The keys of this node, the present one first; none: it greets as versions without keys do.
#[derive(Clone, Debug, Default)]
pub struct OwnKeys {
    pairs: Arc<Vec<Ed25519KeyPair>>,
    /// The present one, for TLS.
    shown: Option<Arc<CertifiedKey>>,
}

impl OwnKeys {
    /// Of the newest [`KEYS_MAX`] of these.
    ///
    /// # Errors
    /// One is no key.
    pub fn new(keys: &[PrivateKey]) -> Result<OwnKeys, Problem> {
        let pair = |key: &PrivateKey| Ed25519KeyPair::from_seed_unchecked(&key.0);
        let pairs: Result<Vec<_>, _> = keys.iter().take(KEYS_MAX).map(pair).collect();
        let pairs = pairs.map_err(|why| problem!("the node's key cannot be used: {why}"))?;
        let shown = keys.first().map(tls::certified).transpose();
        let shown = shown.map_err(|why| problem!("the node's key cannot be used in TLS: {why}"))?;
        Ok(OwnKeys { pairs: Arc::new(pairs), shown })
    }

    /// The key that proves the possession of this token's secret; the log names its public half.
    ///
    /// # Errors
    /// It cannot be used.
    pub fn of_token(token: &JoinToken) -> Result<OwnKeys, Problem> {
        let seed = Sha256::new().chain_update("surus join token").chain_update(token.secret);
        OwnKeys::new(&[PrivateKey(seed.finalize().into())])
    }

    /// Draws a key for a snapshot of this cluster, and signs it by the present one.
    ///
    /// # Errors
    /// There is none, or the kernel gives no randomness.
    pub fn draw_snapshot_key(&self, cluster_id: &str) -> Result<SnapshotKey, Problem> {
        let secret = PrivateKey::draw().context("no key can be drawn")?;
        let drawn = OwnKeys::new(std::slice::from_ref(&secret))?;
        let (own, key) = self.pairs.first().zip(drawn.present()).ok_or("this node has no key")?;
        let signature = BASE64_STANDARD.encode(own.sign(&vouched(cluster_id, key)));
        Ok(SnapshotKey { secret: secret.0, voucher: Voucher { key, signature } })
    }

    /// The present one, as the log names it.
    pub fn present(&self) -> Option<NodeKey> {
        self.pairs.first().map(public)
    }

    pub(super) fn shown(&self) -> Option<Arc<CertifiedKey>> {
        self.shown.clone()
    }
}

fn public(pair: &Ed25519KeyPair) -> NodeKey {
    NodeKey(pair.public_key().as_ref().try_into().expect("an Ed25519 key has 32 bytes"))
}

/// True when the member with the key `by` has signed the key of a snapshot of this cluster.
pub(super) fn is_signed(voucher: &Voucher, cluster_id: &str, by: NodeKey) -> bool {
    let text = vouched(cluster_id, voucher.key);
    let signature = BASE64_STANDARD.decode(&voucher.signature).unwrap_or_default();
    UnparsedPublicKey::new(&ED25519, by.0).verify(&text, &signature).is_ok()
}

/// The text that is signed for the key of a snapshot.
fn vouched(cluster_id: &str, key: NodeKey) -> Vec<u8> {
    [first_id(cluster_id).as_bytes(), b" goes on with the key ", &key.0].concat()
}

/// This node as it greets.
#[derive(Clone, Debug)]
pub struct Own {
    pub hello: Hello,
    pub keys: OwnKeys,
    pub pki: Pki,
}

/// One key with the proof that the sender has its private half.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Proof {
    key: NodeKey,
    /// In base64.
    signature: String,
}

/// The proofs of the other side besides its greeting.
#[derive(Clone, Debug)]
pub struct Shown {
    /// Its keys, the present one first.
    pub keys: Vec<NodeKey>,
    /// The key of the token by which it joins; `None`: it has none.
    pub token: Option<NodeKey>,
    /// True where the log does not have to let it in: it knows the password, or none is asked for.
    pub is_trusted: bool,
    /// Its certificate; `None`: it has none, or was not asked for one.
    pub certificate: Option<Certificate>,
}

/// One connection, as its proofs cover it.
#[derive(Clone, Copy, Debug)]
pub struct Session {
    /// The side of this node.
    pub end: End,
    /// The value that only the two ends of the TLS session know; `None` in plain text, where no
    /// key can be proved.
    pub binding: Option<[u8; 32]>,
}

impl Session {
    /// A proof of each of our keys.
    pub fn prove(&self, keys: &OwnKeys) -> Vec<Proof> {
        let Some(binding) = &self.binding else { return Vec::new() };
        let text = covered(self.end, binding);
        let proof = |pair: &Ed25519KeyPair| Proof {
            key: public(pair),
            signature: BASE64_STANDARD.encode(pair.sign(&text)),
        };
        keys.pairs.iter().map(proof).collect()
    }

    /// The keys that the other side has proved, its present one first.
    ///
    /// # Errors
    /// It shows one that it does not have.
    pub fn proved(&self, proofs: &[Proof]) -> Result<Vec<NodeKey>, Problem> {
        let wrong = || Problem::from("it shows a key that it does not have");
        if proofs.is_empty() {
            return Ok(Vec::new());
        }
        let text = covered(self.end.other(), &self.binding.ok_or_else(wrong)?);
        let proved = |proof: &Proof| {
            let signature = BASE64_STANDARD.decode(&proof.signature).map_err(|_| wrong())?;
            let key = UnparsedPublicKey::new(&ED25519, proof.key.0);
            key.verify(&text, &signature).map_err(|_| wrong())?;
            Ok(proof.key)
        };
        proofs.iter().take(KEYS_MAX).map(proved).collect()
    }
}

/// The text that the side `end` signs: neither side can return the other's signature.
fn covered(end: End, binding: &[u8; 32]) -> Vec<u8> {
    let side: &[u8] = match end {
        End::Dialled => b"surus node key dialled  ",
        End::Accepted => b"surus node key accepted ",
    };
    [side, binding].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: CON-14.
    #[test]
    fn the_key_of_a_snapshot_is_signed_for_one_cluster_by_one_member() {
        let keys = |seed| OwnKeys::new(&[PrivateKey([seed; 32])]).expect("a key");
        let drawn = keys(1).draw_snapshot_key("c+2.7").expect("there is randomness");
        let by = |seed| keys(seed).present().expect("one");
        let is_signed = |cluster_id, seed| is_signed(&drawn.voucher, cluster_id, by(seed));
        assert!(is_signed("c", 1) && !is_signed("d", 1) && !is_signed("c", 2));
        let own = OwnKeys::new(&[PrivateKey(drawn.secret)]).expect("a key");
        assert_eq!(own.present(), Some(drawn.voucher.key));
        assert!(OwnKeys::default().draw_snapshot_key("c").is_err());
    }

    /// Spec: SEC-10, SEC-11.
    #[test]
    fn a_key_is_proved_for_one_end_of_one_session_by_who_has_it() {
        let keys = OwnKeys::new(&[PrivateKey([2; 32]), PrivateKey([1; 32])]).expect("two keys");
        let ours = Session { end: End::Dialled, binding: Some([5; 32]) };
        let theirs = Session { end: End::Accepted, ..ours };
        let proofs = ours.prove(&keys);
        let signed = |proof: &Proof| proof.signature.starts_with("Lg9YbiMc6D4u3BFB");
        assert!(proofs.first().is_some_and(signed), "else two versions refuse each other");
        let proved = theirs.proved(&proofs).expect("both are there");
        assert_eq!((proved.len(), proved.first().copied()), (2, keys.present()));
        let other = Session { binding: Some([6; 32]), ..theirs };
        let plain = Session { binding: None, ..theirs };
        for session in [ours, other, plain] {
            assert!(session.proved(&proofs).is_err(), "{session:?}");
        }
        let mut claimed = proofs.clone();
        claimed[0].key = NodeKey([7; 32]);
        assert!(theirs.proved(&claimed).is_err());
        assert!(plain.prove(&keys).is_empty());
        assert_eq!(format!("{:?}", PrivateKey([2; 32])), "<secret>");
    }
}
