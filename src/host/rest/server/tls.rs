//! The REST interface's side of TLS: its certificate, and the check of a client's.
//!
//! With `restapi.certfile` it speaks TLS only, as Patroni. Without, TLS by a certificate of its own stands beside plain
//! HTTP on the same port: the first byte tells which of the two a client speaks.
mod clients;

use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::ServerConfig;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;
use x509_parser::prelude::{FromDer, X509Certificate};

use self::clients::Clients;
use super::self_signed::OwnCertificate;
use crate::tls::key_pair::Files;
use crate::tls::libpq::{certificates, ends_at};
use surus_pure::config::{Config, ServerTls, VerifyClient};
use surus_pure::problem::{Problem, ResultExt};

/// Limit for a client's part in a handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(3);

/// Name of the protocol in a handshake.
const HTTP: &[u8] = b"http/1.1";
/// First byte of every TLS connection; no request of HTTP begins with it.
const TLS_HANDSHAKE: u8 = 0x16;

/// A connection in plain text, or an encrypted one.
pub type Stream = Either<TcpStream, TlsStream<TcpStream>>;

/// The protocols that new connections may begin with. A reload changes them; connections that are
/// there stay as they are.
pub struct Tls(RwLock<Beginning>);

#[derive(Clone)]
struct Beginning {
    /// `None`: no TLS is offered.
    acceptor: Option<TlsAcceptor>,
    /// Plain HTTP is served, too.
    plain: bool,
    /// The certificate that the node has made for itself; `None`: none is shown, or that of `restapi.certfile`.
    own: Option<Arc<OwnCertificate>>,
    /// That of `restapi.certfile`; `None`: there is none.
    named: Option<Arc<Certificate>>,
}

impl Tls {
    /// # Errors
    /// A file that is missing, unreadable or not what its key promises.
    pub fn of(config: &Config) -> Result<Arc<Tls>, Problem> {
        let first = match Beginning::of(config) {
            // No key asks for it, so a node that cannot offer it runs all the same.
            Err(problem) if config.restapi.tls.is_none() => {
                tracing::warn!(%problem, "the REST interface speaks plain HTTP only");
                Beginning { acceptor: None, plain: true, own: None, named: None }
            }
            first => first?,
        };
        Ok(Arc::new(Tls(RwLock::new(first))))
    }

    /// Goes by this configuration from now on, and by what its files hold now.
    ///
    /// # Errors
    /// As [`Tls::of`], and where the node's own certificate cannot be had: then nothing has changed.
    pub fn replace(&self, config: &Config) -> Result<(), Problem> {
        let fresh = Beginning::of(config)?;
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = fresh;
        Ok(())
    }

    /// The fingerprint of the certificate that the node has made for itself, where it shows that one.
    pub fn own_fingerprint(&self) -> Option<String> {
        let beginning = self.0.read().unwrap_or_else(PoisonError::into_inner);
        beginning.own.as_ref()?.fingerprint()
    }

    /// The last second, counted from 1970, at which the certificate counts that is shown; `None`: none is. Never waits
    /// for a disk.
    pub fn ends_at(&self) -> Option<i64> {
        let beginning = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let named = beginning.named.as_ref().and_then(|named| named.ends_at());
        named.or_else(|| first_end(&beginning.own.as_ref()?.held()))
    }

    /// Reads files of `restapi` that have changed, as the next connection does. Blocks.
    pub fn renew(&self) {
        let named = self.0.read().unwrap_or_else(PoisonError::into_inner).named.clone();
        if let Some(named) = named {
            named.current();
        }
    }

    /// Makes a new connection ready for HTTP.
    pub async fn open(&self, stream: TcpStream) -> io::Result<Stream> {
        let beginning = self.0.read().unwrap_or_else(PoisonError::into_inner).clone();
        timeout(HANDSHAKE_MAX, beginning.open(stream)).await?
    }
}

impl Beginning {
    fn of(config: &Config) -> Result<Beginning, Problem> {
        let acceptor = |server: ServerConfig| TlsAcceptor::from(Arc::new(server));
        if let Some(tls) = &config.restapi.tls {
            let (server, named) = server(tls)?;
            let (acceptor, named) = (Some(acceptor(server)), Some(named));
            return Ok(Beginning { acceptor, plain: false, own: None, named });
        }
        let own = OwnCertificate::of(config)?.map(Arc::new);
        let server = own.clone().map(server_with).transpose()?;
        Ok(Beginning { acceptor: server.map(acceptor), plain: true, own, named: None })
    }

    async fn open(self, stream: TcpStream) -> io::Result<Stream> {
        let Some(acceptor) = self.acceptor else { return Ok(Either::Left(stream)) };
        if self.plain {
            let mut first = [0];
            stream.peek(&mut first).await?;
            if first[0] != TLS_HANDSHAKE {
                return Ok(Either::Left(stream));
            }
        }
        Ok(Either::Right(acceptor.accept(stream).await?))
    }
}

/// TLS by the node's own certificate; it asks for none of the client.
fn server_with(own: Arc<OwnCertificate>) -> Result<ServerConfig, Problem> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder = ServerConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions().context("TLS")?;
    let mut server = builder.with_no_client_auth().with_cert_resolver(own);
    server.alpn_protocols = vec![HTTP.to_vec()];
    Ok(server)
}

/// TLS by the certificate of `restapi.certfile`, and that certificate.
fn server(config: &ServerTls) -> Result<(ServerConfig, Arc<Certificate>), Problem> {
    let mut provider = rustls::crypto::ring::default_provider();
    if let Some(ciphers) = &config.ciphers {
        provider.cipher_suites.retain(|suite| ciphers.contains(&u16::from(suite.suite())));
    }
    let provider = Arc::new(provider);
    let own = Arc::new(Certificate::of(config, &provider)?);
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .context("TLS")?;
    let cafile = config.cafile.as_ref().filter(|_| config.verify_client != VerifyClient::None);
    let builder = match cafile {
        None => builder.with_no_client_auth(),
        Some(cafile) => {
            let known = certificates("restapi.cafile", &cafile.to_string_lossy())?;
            let is_optional = config.verify_client == VerifyClient::Optional;
            let clients = Clients::new(known, is_optional, provider)?;
            builder.with_client_cert_verifier(Arc::new(clients))
        }
    };
    let mut server = builder.with_cert_resolver(own.clone());
    server.alpn_protocols = vec![HTTP.to_vec()];
    Ok((server, own))
}

/// The interface's certificate. What was replaced counts from the next connection on at which certificate
/// and key belong together; until then those of before go on.
#[derive(Debug)]
struct Certificate {
    config: ServerTls,
    provider: Arc<CryptoProvider>,
    read: Mutex<(Changed, Arc<CertifiedKey>)>,
    /// The last second, counted from 1970, at which it counts; 0: it does not say. The lock is kept while files are
    /// read, and the node must not wait for those.
    ends_at: AtomicI64,
}

impl Certificate {
    fn of(config: &ServerTls, provider: &Arc<CryptoProvider>) -> Result<Certificate, Problem> {
        let (at, first) = (remembered(changed(config)), read(config, provider)?);
        let ends_at = AtomicI64::new(first_end(&first).unwrap_or_default());
        let (config, provider) = (config.clone(), provider.clone());
        Ok(Certificate { config, provider, read: Mutex::new((at, first)), ends_at })
    }

    fn ends_at(&self) -> Option<i64> {
        Some(self.ends_at.load(Ordering::Relaxed)).filter(|end| *end != 0)
    }

    fn current(&self) -> Arc<CertifiedKey> {
        let mut known = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        let at = changed(&self.config);
        if at != known.0 {
            // Once for each change: a key with a password costs time. But a file that was read half written may be
            // whole by now and bear the same date.
            known.0 = remembered(at);
            match read(&self.config, &self.provider) {
                Ok(fresh) => {
                    self.ends_at.store(first_end(&fresh).unwrap_or_default(), Ordering::Relaxed);
                    known.1 = fresh;
                }
                Err(problem) => tracing::error!(%problem, "the certificate of before goes on"),
            }
        }
        known.1.clone()
    }
}

impl ResolvesServerCert for Certificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }
}

/// The end of the certificate in this chain that ends first.
fn first_end(shown: &CertifiedKey) -> Option<i64> {
    shown.cert.iter().filter_map(ends_at).min()
}

/// The subject of a client's certificate, as in `CN=operator`.
pub fn subject(certificate: &CertificateDer<'_>) -> String {
    let read = X509Certificate::from_der(certificate);
    read.map_or_else(|_| String::from("unreadable"), |(_, read)| read.subject().to_string())
}

/// When the certificate and its key last changed, their owner and mode included: since 1970.
type Changed = [Option<Duration>; 2];

/// The kernel gives changes within a few milliseconds one date: what comes later than this has another.
const DATED_ALIKE: Duration = Duration::from_millis(100);

fn changed(config: &ServerTls) -> Changed {
    [&config.certfile, &config.keyfile].map(|path| {
        let meta = std::fs::metadata(path).ok()?;
        Some(Duration::new(meta.ctime().unsigned_abs(), meta.ctime_nsec() as u32))
    })
}

/// Nothing, where the next change could bear the same date.
fn remembered(at: Changed) -> Changed {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let is_settled = at.iter().flatten().all(|at| now.abs_diff(*at) > DATED_ALIKE);
    if is_settled { at } else { Changed::default() }
}

fn read(config: &ServerTls, provider: &CryptoProvider) -> Result<Arc<CertifiedKey>, Problem> {
    let ServerTls { certfile, keyfile, keyfile_password, .. } = config;
    let password = keyfile_password.as_ref();
    Files { section: "restapi", certfile, keyfile, password }.read(provider).map(Arc::new)
}

#[cfg(test)]
mod tests;
