//! TLS 1.3 between nodes (SEC-7, SEC-10).
//!
//! The node that was dialled shows its own key bare (RFC 7250). Only a node that joins by a token goes by
//! that: both sides prove `raft.password` and their nodes' own keys over a value that only the two ends of one
//! session know (its exporter, as in RFC 9266). A process between two nodes has two sessions, so no
//! proof of the one fits the other.
//!
//! Nodes before TLS hang up on it, and are then dialled in plain text. That is no way to push two others
//! back to plain text: the proof also covers the greetings, which tell who speaks TLS.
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

/// Name of this protocol in a TLS handshake.
const ALPN: &[u8] = b"surus/2";
/// Label of the value that a proof covers.
const EXPORTER: &[u8] = b"EXPORTER-surus-raft";
/// First byte of every TLS connection. A greeting in plain text begins with 0, as it is short.
const TLS_HANDSHAKE: u8 = 0x16;

/// DER before the 32 bytes of an Ed25519 key: public (RFC 8410), and private (in PKCS #8).
const PUBLIC: [u8; 12] = [0x30, 0x2a, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 3, 0x21, 0];
const PRIVATE: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/// An encrypted stream, or a plain one to a node before TLS.
pub type Stream = Either<TcpStream, TlsStream<TcpStream>>;

/// A connection before its greetings.
pub struct Opened {
    pub stream: Stream,
    /// The value that only the two ends of its TLS session know; `None` in plain text.
    pub binding: Option<[u8; 32]>,
    /// The key that the node showed which was dialled; `None`: it shows none, or dialled us.
    pub shown: Option<NodeKey>,
}

impl Opened {
    pub fn plain(stream: TcpStream) -> Opened {
        Opened { stream: Either::Left(stream), binding: None, shown: None }
    }
}

/// Both directions of TLS, with this node's key.
#[derive(Clone)]
pub struct Tls {
    own: Arc<OwnKey>,
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl Tls {
    /// Draws a key, which counts until [`Tls::show`].
    ///
    /// # Errors
    /// The kernel gives no randomness.
    pub fn new() -> io::Result<Tls> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let drawn = certified(&PrivateKey::draw()?).map_err(io::Error::other)?;
        let own = Arc::new(OwnKey(RwLock::new(drawn)));
        let server = server(provider.clone(), own.clone()).map_err(io::Error::other)?;
        let client = client(provider).map_err(io::Error::other)?;
        Ok(Tls { own, acceptor: Arc::new(server).into(), connector: Arc::new(client).into() })
    }

    /// Shows this key on connections that are accepted from now on.
    pub fn show(&self, key: Arc<CertifiedKey>) {
        *self.own.0.write().unwrap_or_else(PoisonError::into_inner) = key;
    }

    /// Encrypts a connection that this node dialled.
    ///
    /// # Errors
    /// See [`is_before_tls`] for those of a node that does not speak TLS.
    pub async fn connect(&self, stream: TcpStream) -> io::Result<Opened> {
        let name = ServerName::try_from("surus").expect("a name of letters");
        let stream = self.connector.connect(name, stream).await?;
        let binding = stream.get_ref().1.export_keying_material([0; 32], EXPORTER, None);
        let binding = Some(binding.map_err(io::Error::other)?);
        let shown = stream.get_ref().1.peer_certificates().and_then(|shown| public(shown.first()?));
        Ok(Opened { stream: Either::Right(stream.into()), binding, shown })
    }

    /// Encrypts a connection that this node accepted, if the dialler begins with TLS.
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

/// A node's key as TLS shows it.
///
/// # Errors
/// It is no key.
pub fn certified(key: &PrivateKey) -> Result<Arc<CertifiedKey>, Error> {
    let key = PrivatePkcs8KeyDer::from([&PRIVATE[..], &key.0].concat());
    let key = rustls::crypto::ring::sign::any_eddsa_type(&key)?;
    let public = key.public_key().ok_or(Error::General("a key without a public half".into()))?;
    let shown = CertificateDer::from(public.to_vec());
    Ok(Arc::new(CertifiedKey::new(vec![shown], key)))
}

fn public(shown: &CertificateDer) -> Option<NodeKey> {
    Some(NodeKey(shown.strip_prefix(&PUBLIC)?.try_into().ok()?))
}

/// The key that this node shows.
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

/// True when the other side hung up on the first message, as nodes before TLS do.
pub fn is_before_tls(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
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
        .with_custom_certificate_verifier(Arc::new(EveryKey(provider)))
        .with_no_client_auth();
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.enable_sni = false;
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Takes every key that signs the session: the handshake judges the other side.
#[derive(Debug)]
struct EveryKey(Arc<CryptoProvider>);

impl ServerCertVerifier for EveryKey {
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

    /// A node that joins by a token goes by the key that it is shown.
    #[tokio::test]
    async fn a_key_is_shown_only_with_its_private_half() {
        let key = |seed| certified(&PrivateKey([seed; 32])).expect("a key");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("it binds");
        let at = listener.local_addr().expect("it is bound");
        for (signs, counts) in [(1, true), (2, false)] {
            let tls = Tls::new().expect("a key");
            tls.show(Arc::new(CertifiedKey::new(key(1).cert.clone(), key(signs).key.clone())));
            let accepts = async { tls.accept(listener.accept().await.expect("dialled").0).await };
            let dials =
                async { tls.connect(TcpStream::connect(at).await.expect("it listens")).await };
            let (_, dialled) = tokio::join!(accepts, dials);
            assert_eq!(dialled.is_ok_and(|opened| opened.shown.is_some()), counts);
        }
    }
}
