//! TLS 1.3 between nodes (SEC-7, SEC-10).
//!
//! The accepting node presents its node key as a raw public key (RFC 7250). Only a node that joins
//! with a token relies on it. Otherwise, both sides prove `raft.password` and their node keys over
//! the channel binding, a value that only the two ends of one session know (the exporter, as in RFC
//! 9266). A man in the middle has two separate sessions, so a proof from one is invalid in the
//! other.
//!
//! An inbound connection may be in plain text, so that a node of Surus 0.1.0 can be named and told
//! how to upgrade. The handshake refuses every such connection.
use std::io;
use std::sync::{Arc, PoisonError, RwLock};

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    CertificateDer, PrivatePkcs8KeyDer, ServerName, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{
    ClientConfig, DigitallySignedStruct, Error, PeerIncompatible, ServerConfig, SignatureScheme,
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use tokio_util::either::Either;

use crate::storage::raft_log::PrivateKey;
use surus_pure::cluster::membership::node_key::NodeKey;

/// ALPN name of the peer protocol.
const ALPN: &[u8] = b"surus/2";
/// Exporter label of the channel binding that proofs cover.
const EXPORTER: &[u8] = b"EXPORTER-surus-raft";
/// First byte of every TLS connection. A plain-text `Hello` starts with 0, its length's high byte.
const TLS_HANDSHAKE: u8 = 0x16;

/// DER prefixes of a 32-byte Ed25519 key: public (RFC 8410) and private (PKCS #8).
const PUBLIC: [u8; 12] = [0x30, 0x2a, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 3, 0x21, 0];
const PRIVATE: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/// An encrypted stream, or the plain stream of a client that will be refused.
pub type Stream = Either<TcpStream, TlsStream<TcpStream>>;

/// A connection before the `Hello` exchange.
pub struct Opened {
    pub stream: Stream,
    /// The TLS channel binding, known only to the two ends of the session. `None` without TLS.
    pub binding: Option<[u8; 32]>,
    /// The key that the accepting node presented, if any. `None` for an inbound connection.
    pub shown: Option<NodeKey>,
}

impl Opened {
    pub fn plain(stream: TcpStream) -> Opened {
        Opened { stream: Either::Left(stream), binding: None, shown: None }
    }
}

/// TLS for inbound and outbound connections, with this node's key.
#[derive(Clone)]
pub struct Tls {
    own: Arc<OwnKey>,
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl Tls {
    /// Generates a temporary key that is used until [`Tls::set_key`] is called.
    ///
    /// # Errors
    /// Returns an error if the kernel provides no random bytes.
    pub fn new() -> io::Result<Tls> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let temporary_key = certified(&PrivateKey::generate()?).map_err(io::Error::other)?;
        let own = Arc::new(OwnKey(RwLock::new(temporary_key)));
        let server = server(provider.clone(), own.clone()).map_err(io::Error::other)?;
        let client = client(provider).map_err(io::Error::other)?;
        Ok(Tls { own, acceptor: Arc::new(server).into(), connector: Arc::new(client).into() })
    }

    /// Presents this key on all connections accepted from now on.
    pub fn set_key(&self, key: Arc<CertifiedKey>) {
        *self.own.0.write().unwrap_or_else(PoisonError::into_inner) = key;
    }

    /// Starts TLS on an outbound connection.
    ///
    /// # Errors
    /// Returns an error if the TLS handshake fails.
    pub async fn connect(&self, stream: TcpStream) -> io::Result<Opened> {
        let name = ServerName::try_from("surus").expect("the constant is a valid server name");
        let stream = self.connector.connect(name, stream).await?;
        let binding = stream.get_ref().1.export_keying_material([0; 32], EXPORTER, None);
        let binding = Some(binding.map_err(io::Error::other)?);
        let shown = stream.get_ref().1.peer_certificates().and_then(|shown| public(shown.first()?));
        Ok(Opened { stream: Either::Right(stream.into()), binding, shown })
    }

    /// Starts TLS on an inbound connection if the peer begins with a TLS handshake.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<Opened> {
        let mut first = [0];
        stream.peek(&mut first).await?;
        if first[0] != TLS_HANDSHAKE {
            return Ok(Opened::plain(stream));
        }
        let stream = self.acceptor.accept(stream).await?;
        let binding = stream.get_ref().1.export_keying_material([0; 32], EXPORTER, None);
        let binding = Some(binding.map_err(io::Error::other)?);
        Ok(Opened { stream: Either::Right(stream.into()), binding, shown: None })
    }
}

/// Converts a node key to the form that TLS presents.
///
/// # Errors
/// Returns an error if the key is invalid.
pub fn certified(key: &PrivateKey) -> Result<Arc<CertifiedKey>, Error> {
    let key = PrivatePkcs8KeyDer::from([&PRIVATE[..], &key.0].concat());
    let key = rustls::crypto::aws_lc_rs::sign::any_eddsa_type(&key)?;
    let public = key.public_key().ok_or(Error::General("the key has no public part".into()))?;
    let shown = CertificateDer::from(public.to_vec());
    Ok(Arc::new(CertifiedKey::new(vec![shown], key)))
}

fn public(shown: &CertificateDer) -> Option<NodeKey> {
    Some(NodeKey(shown.strip_prefix(&PUBLIC)?.try_into().ok()?))
}

/// The key that this node presents.
#[derive(Debug)]
struct OwnKey(RwLock<Arc<CertifiedKey>>);

impl ResolvesServerCert for OwnKey {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.read().unwrap_or_else(PoisonError::into_inner).clone())
    }

    fn only_raw_public_keys(&self) -> bool {
        true
    }
}

fn server(provider: Arc<CryptoProvider>, own: Arc<OwnKey>) -> Result<ServerConfig, Error> {
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_no_client_auth()
        .with_cert_resolver(own);
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn client(provider: Arc<CryptoProvider>) -> Result<ClientConfig, Error> {
    let mut config = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAnyKey(provider)))
        .with_no_client_auth();
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.enable_sni = false;
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Accepts any key that signs the session. The handshake authenticates the peer afterwards.
#[derive(Debug)]
struct AcceptAnyKey(Arc<CryptoProvider>);

impl ServerCertVerifier for AcceptAnyKey {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls12NotOffered.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        key: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = SubjectPublicKeyInfoDer::from(key.as_ref());
        let schemes = &self.0.signature_verification_algorithms;
        verify_tls13_signature_with_raw_key(message, &key, signature, schemes)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// A node that joins with a token relies on the presented key.
    #[tokio::test]
    async fn presented_key_requires_matching_private_key() {
        let key = |seed| certified(&PrivateKey([seed; 32])).expect("a key");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind succeeds");
        let at = listener.local_addr().expect("the listener is bound");
        for (signing_seed, is_accepted) in [(1, true), (2, false)] {
            let tls = Tls::new().expect("a key");
            tls.set_key(Arc::new(CertifiedKey::new(
                key(1).cert.clone(),
                key(signing_seed).key.clone(),
            )));
            let accepts = async { tls.accept(listener.accept().await.expect("dialled").0).await };
            let dials = async {
                tls.connect(TcpStream::connect(at).await.expect("connect succeeds")).await
            };
            let (_, dialled) = tokio::join!(accepts, dials);
            assert_eq!(dialled.is_ok_and(|opened| opened.shown.is_some()), is_accepted);
        }
    }
}
