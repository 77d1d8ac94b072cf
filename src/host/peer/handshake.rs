//! The handshake at the start of every peer connection, inside TLS: exchange `Hello`, authenticate,
//! accept.
//!
//! ```text
//! dialer    Hello        identity, proofs of the node keys and of the join token, a nonce,
//!                        and whether a password is set
//! acceptor  Hello        the same
//! dialer    Proof        only if both have a password: HMAC-SHA-256 over both Hellos, both
//!                        nonces and the TLS channel binding
//! acceptor  Proof        only after a valid Proof from the dialer
//! both      Certificate  only from a node that has one to a node that requires one
//! both      Welcome      if the peer has the key that the Raft log records for its Raft ID;
//!                        or, at any step, Refusal with the reason that is also logged locally
//! ```
//!
//! A node that joins with a token sends nothing until TLS has shown the key of a member that the
//! token names.
//!
//! The dialer authenticates first. An acceptor that sent its proof first would let any client guess
//! passwords offline (SEC-6).
mod trust;

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use rustix::rand::{GetRandomFlags, getrandom};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::timeout;

pub use self::trust::check_credentials;
pub(crate) use self::trust::validate_hello;
use self::trust::{check_owner, detect_duplicate_id, shown, signer};
use super::access::{AuthRequirement, Key, Keys};
use super::hello::{self, End, Exchange, Hello, NONCE_BYTES, Opening};
use super::identity::{Own, OwnKeys, PeerCredentials, Proof, Session};
use super::pki::Certificate;
use super::tls::Opened;
use super::wire::{Reader, Wire, Writer, split};
use surus_pure::cluster::membership::known_keys::KnownKeys;
use surus_pure::problem::{Problem, problem};

/// Timeout for the complete handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time that a refused peer is given to read the reason.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(500);

/// A connection whose handshake succeeded.
pub struct Established {
    pub hello: Hello,
    /// The credentials that the peer has proved, including its keys.
    pub shown: PeerCredentials,
    /// The addresses to which the peer's `raft.self_addr` resolves on its own host.
    pub addresses: Vec<IpAddr>,
    /// The session to which later proofs are bound when a key changes.
    pub session: Session,
    /// The receiving half, which now accepts full-size frames.
    pub reader: Reader,
    pub writer: Writer,
    /// This node's `Hello` and keys. The version that was sent is marked as seen.
    pub own: watch::Receiver<Own>,
}

/// The first frame: a `Hello` and the inputs for authentication.
#[derive(Serialize, Deserialize)]
pub(crate) struct HelloFrame {
    #[serde(flatten)]
    card: HelloUpdate,
    nonce: Vec<u8>,
    password: bool,
    /// Always true. Surus 0.10.0 accepts a connection in plain text from a peer that omits it.
    #[serde(default)]
    tls: bool,
    /// Whether the sender requires a certificate.
    #[serde(default)]
    asks_certificate: bool,
    /// Proof of the sender's join token. Absent unless the sender is joining.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    token: Option<Proof>,
    /// See [`Own::addresses`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    addresses: Vec<IpAddr>,
}

/// The part of the first frame that is sent again whenever it changes.
#[derive(Serialize, Deserialize)]
pub struct HelloUpdate {
    #[serde(flatten)]
    pub hello: Hello,
    /// The proofs of the sender's node keys.
    #[serde(default)]
    pub keys: Vec<Proof>,
}

impl HelloUpdate {
    pub fn new(own: &Own, session: Session) -> HelloUpdate {
        HelloUpdate { hello: own.hello.clone(), keys: session.prove(&own.keys) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// One side refused the other. The message names the side and the reason.
    Refused(Problem),
    /// The peer has this node's scope and password, but belongs to the cluster `cluster_id`.
    OtherCluster { cluster_id: String, reason: Problem },
    /// No other node responded: no `Hello` arrived in time, or it came from this node itself.
    NoPeer(Problem),
    /// Node `by`, which proved the password, rejects this node's claim to be a certain member.
    TurnedAway { by: u64, reason: Problem },
    /// The peer, which proved the password or a key, claims to belong to a cluster that has
    /// superseded this node's cluster. `member` is the member whose key it proved or that signed
    /// the snapshot from which its cluster was started.
    LeftBehind { member: Option<u64>, reason: Problem },
    /// Another node has this node's Raft ID and has proved possession of its key. One of the two
    /// machines was cloned together with its state directory.
    Copied(Problem),
    /// The connection could not be opened, received no response, or was lost.
    Unreachable(Problem),
}

/// The local inputs to a handshake.
struct Side<'a> {
    end: End,
    own: Own,
    demand: &'a AuthRequirement,
    known: &'a watch::Receiver<KnownKeys>,
    /// Why the peer's OS user is not admitted without a member's key or a token, if that is so.
    stranger: Option<Problem>,
}

/// Performs the handshake within `limit` on the connection that `open` establishes.
pub async fn perform(
    open: impl Future<Output = io::Result<Opened>>,
    end: End,
    (mut own, known): (watch::Receiver<Own>, &watch::Receiver<KnownKeys>),
    demand: &AuthRequirement,
    limit: Duration,
) -> Result<Established, Failure> {
    let current = own.borrow_and_update().clone();
    let steps = async {
        let Opened { stream, binding, shown } = open.await.map_err(connection_lost)?;
        // A dialed socket has an owner only once it is accepted, which the TLS handshake shows.
        let stranger = demand.checks_owner.then(|| check_owner(&stream).err()).flatten();
        let side = Side { end, own: current, demand, known, stranger };
        side.check_issuer(shown).map_err(Failure::Refused)?;
        let (mut reader, mut writer) = split(stream);
        let session = Session { end, binding };
        let (peer, shown) = negotiate(&mut reader, &mut writer, &side, session).await?;
        Ok((peer, shown, session, reader, writer))
    };
    let outcome = timeout(limit, steps).await.unwrap_or_else(|_| {
        Err(Failure::NoPeer(problem!("the peer did not complete the handshake within {limit:?}")))
    });
    let (peer, shown, session, mut reader, writer) = outcome?;
    reader.admit_large();
    let (hello, addresses) = (peer.card.hello, peer.addresses);
    Ok(Established { hello, shown, addresses, session, reader, writer, own })
}

/// Runs the handshake steps. Returns the peer's first frame and its proved credentials.
async fn negotiate(
    reader: &mut Reader,
    writer: &mut Writer,
    side: &Side<'_>,
    session: Session,
) -> Result<(HelloFrame, PeerCredentials), Failure> {
    let (ours, theirs, peer) = exchange_hellos(reader, writer, side, session).await?;
    let validated = side.check_token_scope(&peer.card.hello);
    let validated =
        validated.and_then(|()| validate_hello(&side.own.hello, &peer, session.binding.is_some()));
    let shown = match validated.and_then(|()| shown(side, session, &peer)) {
        Ok(shown) => shown,
        Err(why) => {
            let refused = refuse(reader, writer, why.clone()).await;
            return Err(detect_duplicate_id(&side.own, session, &peer, why).unwrap_or(refused));
        }
    };
    if let Some(keys) = side.demand.keys.as_ref().filter(|_| peer.password) {
        let (dialled, accepted) = match side.end {
            End::Dialled => (ours, theirs),
            End::Accepted => (theirs, ours),
        };
        let exchange = Exchange { dialled, accepted, binding: session.binding };
        exchange_proofs(reader, writer, keys, side.end, &exchange).await?;
    }
    let certificate =
        exchange_certificates(reader, writer, side, session, peer.asks_certificate).await?;
    let shown = PeerCredentials { certificate, ..shown };
    let hello = peer.card.hello.clone();
    // These checks come last, so that an unauthenticated peer learns nothing about the members and
    // cannot make one exit.
    let own = &side.own.hello;
    let (of_cluster, admitted) = (
        hello::check_cluster(own, &hello),
        check_credentials(&side.known.borrow(), &hello, &shown)
            .map_err(|why| side.stranger.clone().unwrap_or(why)),
    );
    let certified = side.own.pki.check(&side.known.borrow(), &hello, shown.certificate.as_ref());
    // A token admits a node, but does not authorize it to speak for a cluster.
    let signer = signer(side, &hello, &shown);
    let is_admitted = shown.is_trusted || admitted.is_ok() && shown.token.is_none();
    let is_believed = is_admitted || signer.is_some();
    let is_superseded = is_believed && certified.is_ok() && hello::is_left_behind(own, &hello);
    let known = if shown.is_trusted { of_cluster.and(admitted) } else { admitted.and(of_cluster) };
    let is_proved = side.known.borrow().is_authenticated(hello.raft_id, &shown.keys);
    if let Err(reason) = known.and(certified) {
        let refused = refuse(reader, writer, reason.clone()).await;
        if shown.is_trusted && hello::is_other_cluster(own, &hello) {
            let cluster_id = hello::clip(&hello.cluster_id.unwrap_or_default());
            return Err(Failure::OtherCluster { cluster_id, reason });
        }
        let member = signer.or(is_proved.then_some(hello.raft_id));
        return Err(if is_superseded { Failure::LeftBehind { member, reason } } else { refused });
    }
    exchange_welcomes(reader, writer, hello.raft_id).await?;
    Ok((peer, shown))
}

/// Accepts node `by` and waits for it to accept or refuse this node.
async fn exchange_welcomes(
    reader: &mut Reader,
    writer: &mut Writer,
    by: u64,
) -> Result<(), Failure> {
    writer.send(&Wire::Welcome).await.map_err(connection_lost)?;
    match reader.next().await.map_err(Failure::Unreachable)? {
        Wire::Welcome => Ok(()),
        Wire::Refusal(why) => Err(Failure::TurnedAway { by, reason: why.into() }),
        other => Err(unexpected(&other)),
    }
}

/// Exchanges the password proofs. The dialer proves all its keys, and the acceptor the shared one.
async fn exchange_proofs(
    reader: &mut Reader,
    writer: &mut Writer,
    keys: &Keys,
    end: End,
    exchange: &Exchange,
) -> Result<(), Failure> {
    let mut proved = keys.all();
    let shared;
    if end == End::Accepted {
        shared = [receive_proof(reader, writer, keys, end.other(), exchange).await?];
        proved = &shared;
    }
    let proof = proved.iter().flat_map(|key| hello::prove(key, end, exchange)).collect();
    writer.send(&Wire::Proof(proof)).await.map_err(connection_lost)?;
    if end == End::Dialled {
        receive_proof(reader, writer, keys, end.other(), exchange).await?;
    }
    Ok(())
}

/// Receives the peer's proof and returns the key that it matches.
async fn receive_proof(
    reader: &mut Reader,
    writer: &mut Writer,
    keys: &Keys,
    end: End,
    exchange: &Exchange,
) -> Result<Key, Failure> {
    let proofs = match receive(reader).await? {
        Wire::Proof(proofs) => proofs,
        other => return Err(unexpected(&other)),
    };
    if let Some(key) = hello::proved(keys, end, exchange, &proofs) {
        return Ok(key.clone());
    }
    let why =
        "the raft passwords of the two nodes differ, or the connection is being intercepted".into();
    Err(refuse(reader, writer, why).await)
}

/// Sends this node's certificate if the peer requires one, and receives the peer's certificate if
/// this node requires one. Returns `None` if no certificate was received.
async fn exchange_certificates(
    reader: &mut Reader,
    writer: &mut Writer,
    side: &Side<'_>,
    Session { end, binding }: Session,
    is_required: bool,
) -> Result<Option<Certificate>, Failure> {
    let pki = &side.own.pki;
    if is_required && let Some(proof) = pki.prove(end, binding).map_err(Failure::Refused)? {
        writer.send(&Wire::Certificate(proof)).await.map_err(connection_lost)?;
    }
    if !pki.requires_certificate() {
        return Ok(None);
    }
    reader.admit_certificate();
    // A peer without a certificate sends its verdict instead. This node will refuse it anyway, so
    // that frame can be discarded.
    let Wire::Certificate(proof) = receive(reader).await? else { return Ok(None) };
    match Certificate::proved(&proof, end.other(), binding) {
        Ok(certificate) => Ok(Some(certificate)),
        Err(why) => Err(refuse(reader, writer, why).await),
    }
}

/// Exchanges the first frames, the dialer's first. Returns both as bytes, and the peer's parsed.
async fn exchange_hellos(
    reader: &mut Reader,
    writer: &mut Writer,
    side: &Side<'_>,
    session: Session,
) -> Result<(Opening, Opening, HelloFrame), Failure> {
    let (nonce, password) = (nonce().map_err(connection_lost)?, side.demand.keys.is_some());
    let card = HelloUpdate::new(&side.own, session);
    let token = side.token().map(OwnKeys::of_token).transpose().map_err(Failure::Refused)?;
    let token = token.and_then(|key| session.prove(&key).pop());
    let asks_certificate = side.own.pki.requires_certificate();
    let hello_frame = HelloFrame {
        card,
        nonce: nonce.clone(),
        password,
        tls: true,
        asks_certificate,
        token,
        addresses: side.own.addresses.clone(),
    };
    let bytes = serde_json::to_vec(&hello_frame).expect("a Hello can be serialized");
    if side.end == End::Dialled {
        writer.send(&Wire::Hello(bytes.clone())).await.map_err(connection_lost)?;
    }
    let Wire::Hello(their_bytes) = receive(reader).await? else {
        return Err(Failure::Refused("the peer did not start with a handshake message".into()));
    };
    if side.end == End::Accepted {
        writer.send(&Wire::Hello(bytes.clone())).await.map_err(connection_lost)?;
    }
    let peer: HelloFrame = serde_json::from_slice(&their_bytes).map_err(|e| {
        Failure::Refused(problem!("could not parse the peer's handshake message: {e}"))
    })?;
    let theirs = Opening { greeting: their_bytes, nonce: peer.nonce.clone() };
    Ok((Opening { greeting: bytes, nonce }, theirs, peer))
}

/// Sends the reason for a refusal and waits briefly, so that it arrives before the close.
async fn refuse(reader: &mut Reader, writer: &mut Writer, why: Problem) -> Failure {
    if writer.send(&Wire::Refusal(why.to_string())).await.is_ok() {
        let drain =
            async { while !matches!(reader.next().await, Err(_) | Ok(Wire::Refusal(_))) {} };
        timeout(REFUSAL_TIMEOUT, drain).await.ok();
    }
    Failure::Refused(why)
}

async fn receive(reader: &mut Reader) -> Result<Wire, Failure> {
    match reader.next().await {
        Ok(Wire::Refusal(why)) => {
            Err(Failure::Refused(problem!("the peer refused this node: {why}")))
        }
        Ok(wire) => Ok(wire),
        Err(why) => Err(Failure::Unreachable(why)),
    }
}

fn unexpected(wire: &Wire) -> Failure {
    let what = match wire {
        Wire::Hello(_) => "a handshake message",
        Wire::Proof(_) => "a password proof",
        Wire::Welcome => "a welcome message",
        Wire::Refusal(_) => "a refusal",
        Wire::Payload(_) | Wire::ReportDelta(_) => "a payload",
        Wire::Certificate(_) => "a certificate",
    };
    Failure::Refused(problem!("the peer sent {what} out of sequence"))
}

fn connection_lost(e: impl std::fmt::Display) -> Failure {
    Failure::Unreachable(problem!("connection lost: {e}"))
}

pub(super) fn nonce() -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; NONCE_BYTES];
    let filled = getrandom(&mut bytes[..], GetRandomFlags::empty())?;
    // getrandom(2) always fills requests of up to 256 bytes completely.
    assert_eq!(filled, NONCE_BYTES, "getrandom returned too few bytes");
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handshakes_of_releases_are_accepted_and_encode_to_the_same_bytes() {
        for release in ["0.6.0", "0.10.0"] {
            let path = crate::testing::golden(release).join("handshake.json");
            let sample = std::fs::read_to_string(path).expect("the file exists");
            let peer: HelloFrame = serde_json::from_str(&sample).expect("a handshake");
            assert_eq!(peer.addresses, [IpAddr::from([127, 0, 0, 1])]);
            let own = Hello::new("service/golden", 7, "n3", "127.0.0.1:1");
            assert_eq!(validate_hello(&own, &peer, true), Ok(()));
            assert_eq!(serde_json::to_string(&peer).expect("it encodes"), sample.trim_end());
        }
    }
}
