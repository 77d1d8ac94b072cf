//! Node keys, whose possession is proved on every connection (SEC-10, SEC-11).
//!
//! Both ends sign the TLS channel binding (the exporter value), so a proof is valid only on that
//! connection. TLS client authentication could do the same, but nodes of Surus 0.10.0
//! refuse such a session, and a cluster is upgraded one node at a time.
//!
//! A node also proves its earlier keys, because a member that was offline during a key rotation
//! knows only the old key. A node that started a new cluster from a snapshot also proves that
//! snapshot's key.
use std::net::IpAddr;
use std::sync::Arc;

use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::hello::{End, Hello};
use super::pki::{Certificate, Pki};
use super::tls;
use crate::storage::raft_log::PrivateKey;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::config::JoinToken;
use surus_pure::consensus::recovery::quorum_loss::original_id;
use surus_pure::consensus::recovery::snapshot_file::{SnapshotKey, Voucher};
use surus_pure::problem::{Problem, ResultExt, problem};

/// Maximum number of keys per node that are proved and verified. They must fit into a `Hello`.
pub const KEYS_MAX: usize = 8;

/// This node's keys, the current one first. With none, it acts like a version without node keys.
#[derive(Clone, Debug, Default)]
pub struct OwnKeys {
    pairs: Arc<Vec<Ed25519KeyPair>>,
    /// The current key, for TLS.
    shown: Option<Arc<CertifiedKey>>,
}

impl OwnKeys {
    /// Loads the newest [`KEYS_MAX`] of these keys.
    ///
    /// # Errors
    /// Returns an error if a key is invalid.
    pub fn new(keys: &[PrivateKey]) -> Result<OwnKeys, Problem> {
        let pair = |key: &PrivateKey| Ed25519KeyPair::from_seed_unchecked(&key.0);
        let pairs: Result<Vec<_>, _> = keys.iter().take(KEYS_MAX).map(pair).collect();
        let pairs = pairs.map_err(|why| problem!("could not load the node key: {why}"))?;
        let shown = keys.first().map(tls::certified).transpose();
        let shown = shown.map_err(|why| problem!("could not use the node key for TLS: {why}"))?;
        Ok(OwnKeys { pairs: Arc::new(pairs), shown })
    }

    /// Returns the key that proves possession of this token's secret. The Raft log records its
    /// public key.
    ///
    /// # Errors
    /// Returns an error if the derived key is unusable.
    pub fn of_token(token: &JoinToken) -> Result<OwnKeys, Problem> {
        let seed = Sha256::new().chain_update("surus join token").chain_update(token.secret);
        OwnKeys::new(&[PrivateKey(seed.finalize().into())])
    }

    /// Generates a key for a snapshot of this cluster and signs it with the current node key.
    ///
    /// # Errors
    /// Returns an error if this node has no key or the kernel provides no random bytes.
    pub fn generate_snapshot_key(&self, cluster_id: &str) -> Result<SnapshotKey, Problem> {
        let secret = PrivateKey::generate().context("could not generate a key")?;
        let generated = OwnKeys::new(std::slice::from_ref(&secret))?;
        let (own, key) =
            self.pairs.first().zip(generated.current()).ok_or("this node has no key")?;
        let signature = BASE64_STANDARD.encode(own.sign(&snapshot_key_message(cluster_id, key)));
        Ok(SnapshotKey { secret: secret.0, voucher: Voucher { key, signature } })
    }

    /// Returns the current public key, as recorded in the Raft log.
    pub fn current(&self) -> Option<NodeKey> {
        self.pairs.first().map(public)
    }

    pub(super) fn shown(&self) -> Option<Arc<CertifiedKey>> {
        self.shown.clone()
    }
}

fn public(pair: &Ed25519KeyPair) -> NodeKey {
    NodeKey(pair.public_key().as_ref().try_into().expect("an Ed25519 key has 32 bytes"))
}

/// Returns true if the member with key `by` has signed this snapshot key for this cluster.
pub(super) fn is_signed(voucher: &Voucher, cluster_id: &str, by: NodeKey) -> bool {
    let text = snapshot_key_message(cluster_id, voucher.key);
    let signature = BASE64_STANDARD.decode(&voucher.signature).unwrap_or_default();
    UnparsedPublicKey::new(&ED25519, by.0).verify(&text, &signature).is_ok()
}

/// Returns the message that is signed for a snapshot key.
fn snapshot_key_message(cluster_id: &str, key: NodeKey) -> Vec<u8> {
    [original_id(cluster_id).as_bytes(), b" goes on with the key ", &key.0].concat()
}

/// The identity that this node presents in a handshake.
#[derive(Clone, Debug)]
pub struct Own {
    pub hello: Hello,
    pub keys: OwnKeys,
    pub pki: Pki,
    /// The addresses to which `raft.self_addr` resolved on this host when the daemon started.
    /// Empty without `raft.dynamic_address`.
    pub addresses: Vec<IpAddr>,
}

/// A public key with a proof that the sender has the private key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Proof {
    key: NodeKey,
    /// The signature, in base64.
    signature: String,
}

/// The credentials that a peer has proved in addition to its `Hello`.
#[derive(Clone, Debug)]
pub struct PeerCredentials {
    /// The peer's keys, the current one first.
    pub keys: Vec<NodeKey>,
    /// The key of the peer's join token, or `None` if it has none.
    pub token: Option<NodeKey>,
    /// Whether the peer is admitted regardless of the Raft log, by password or as none is required.
    pub is_trusted: bool,
    /// The peer's certificate, or `None` if it has none or none was required.
    pub certificate: Option<Certificate>,
}

/// The connection parameters to which proofs are bound.
#[derive(Clone, Copy, Debug)]
pub struct Session {
    /// This node's side of the connection.
    pub end: End,
    /// The TLS channel binding, known only to the two ends of the session. `None` for a plain-text
    /// connection, on which no key can be proved.
    pub binding: Option<[u8; 32]>,
}

impl Session {
    /// Returns a proof for each of this node's keys.
    pub fn prove(&self, keys: &OwnKeys) -> Vec<Proof> {
        let Some(binding) = &self.binding else { return Vec::new() };
        let text = signed_message(self.end, binding);
        let proof = |pair: &Ed25519KeyPair| Proof {
            key: public(pair),
            signature: BASE64_STANDARD.encode(pair.sign(&text)),
        };
        keys.pairs.iter().map(proof).collect()
    }

    /// Verifies the peer's proofs and returns its keys, the current one first.
    ///
    /// # Errors
    /// Returns an error if any proof is invalid.
    pub fn proved(&self, proofs: &[Proof]) -> Result<Vec<NodeKey>, Problem> {
        let invalid_proof =
            || Problem::from("the peer could not prove possession of a key that it presented");
        if proofs.is_empty() {
            return Ok(Vec::new());
        }
        let text = signed_message(self.end.other(), &self.binding.ok_or_else(invalid_proof)?);
        let proved = |proof: &Proof| {
            let signature =
                BASE64_STANDARD.decode(&proof.signature).map_err(|_| invalid_proof())?;
            let key = UnparsedPublicKey::new(&ED25519, proof.key.0);
            key.verify(&text, &signature).map_err(|_| invalid_proof())?;
            Ok(proof.key)
        };
        proofs.iter().take(KEYS_MAX).map(proved).collect()
    }
}

/// Returns the message that `end` signs. It names the side, so that signatures cannot be reflected.
fn signed_message(end: End, binding: &[u8; 32]) -> Vec<u8> {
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
    fn snapshot_key_is_bound_to_cluster_and_signer() {
        let keys = |seed| OwnKeys::new(&[PrivateKey([seed; 32])]).expect("a key");
        let generated = keys(1).generate_snapshot_key("c+2.7").expect("key generation succeeds");
        let by = |seed| keys(seed).current().expect("one");
        let is_signed = |cluster_id, seed| is_signed(&generated.voucher, cluster_id, by(seed));
        assert!(is_signed("c", 1) && !is_signed("d", 1) && !is_signed("c", 2));
        let own = OwnKeys::new(&[PrivateKey(generated.secret)]).expect("a key");
        assert_eq!(own.current(), Some(generated.voucher.key));
        assert!(OwnKeys::default().generate_snapshot_key("c").is_err());
    }

    /// Spec: SEC-10, SEC-11.
    #[test]
    fn key_proof_is_bound_to_side_and_session() {
        let keys = OwnKeys::new(&[PrivateKey([2; 32]), PrivateKey([1; 32])]).expect("two keys");
        let ours = Session { end: End::Dialled, binding: Some([5; 32]) };
        let theirs = Session { end: End::Accepted, ..ours };
        let proofs = ours.prove(&keys);
        let signed = |proof: &Proof| proof.signature.starts_with("Lg9YbiMc6D4u3BFB");
        assert!(
            proofs.first().is_some_and(signed),
            "the signature must not change between versions"
        );
        let proved = theirs.proved(&proofs).expect("both proofs are valid");
        assert_eq!((proved.len(), proved.first().copied()), (2, keys.current()));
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
