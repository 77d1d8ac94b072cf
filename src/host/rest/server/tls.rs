//! TLS for the REST API: the server certificate and the verification of client certificates.
//!
//! With `restapi.certfile`, only TLS is accepted, as in Patroni. Without it, the same port accepts
//! both plain HTTP and TLS with a self-signed certificate, distinguished by the first byte that the
//! client sends.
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

use self::clients::ClientVerifier;
use super::self_signed::OwnCertificate;
use crate::tls::key_pair::Files;
use crate::tls::libpq::{certificates, expires_at};
use crate::tls::provider::provider;
use surus_pure::config::{Config, ServerTls, VerifyClient};
use surus_pure::problem::{Problem, ResultExt};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);

/// ALPN name of the protocol.
const HTTP: &[u8] = b"http/1.1";
/// First byte of every TLS connection. No HTTP request starts with it.
const TLS_HANDSHAKE: u8 = 0x16;

/// A plain or encrypted connection.
pub type Stream = Either<TcpStream, TlsStream<TcpStream>>;

/// The protocols accepted for new connections. A reload does not affect open connections.
pub struct Tls(RwLock<Protocols>);

#[derive(Clone)]
struct Protocols {
    /// The TLS acceptor, or `None` if TLS is not offered.
    acceptor: Option<TlsAcceptor>,
    /// Whether plain HTTP is also served.
    plain: bool,
    /// The node's self-signed certificate. `None` if there is no certificate or `restapi.certfile`
    /// is used.
    own: Option<Arc<OwnCertificate>>,
    /// The certificate from `restapi.certfile`, if that is set.
    configured: Option<Arc<Certificate>>,
}

impl Tls {
    /// Loads the TLS configuration.
    ///
    /// # Errors
    /// Returns an error if a file is missing, is unreadable or does not contain what its setting
    /// requires.
    pub fn of(config: &Config) -> Result<Arc<Tls>, Problem> {
        let first = match Protocols::of(config) {
            // TLS was not configured, so the node runs even if it cannot offer TLS.
            Err(problem) if config.restapi.tls.is_none() => {
                tracing::warn!(%problem, "could not enable TLS; the REST API accepts only plain HTTP");
                Protocols { acceptor: None, plain: true, own: None, configured: None }
            }
            first => first?,
        };
        Ok(Arc::new(Tls(RwLock::new(first))))
    }

    /// Applies this configuration and the current contents of its files to new connections.
    ///
    /// # Errors
    /// Like [`Tls::of`], and also fails if the self-signed certificate is unavailable. Nothing is
    /// changed on error.
    pub fn replace(&self, config: &Config) -> Result<(), Problem> {
        let fresh = Protocols::of(config)?;
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = fresh;
        Ok(())
    }

    /// Returns the fingerprint of the node's self-signed certificate, if that is the one in use.
    pub fn own_fingerprint(&self) -> Option<String> {
        let protocols = self.0.read().unwrap_or_else(PoisonError::into_inner);
        protocols.own.as_ref()?.fingerprint()
    }

    /// Returns the last second (Unix time) at which the presented certificate is valid, or `None`
    /// if there is no certificate. Never waits for disk I/O.
    pub fn ends_at(&self) -> Option<i64> {
        let protocols = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let configured = protocols.configured.as_ref().and_then(|configured| configured.ends_at());
        configured.or_else(|| protocols.own.as_ref()?.expires_at())
    }

    /// Reloads changed `restapi` certificate files, as the next connection would. This call blocks.
    pub fn renew(&self) {
        let configured = self.0.read().unwrap_or_else(PoisonError::into_inner).configured.clone();
        if let Some(configured) = configured {
            configured.current();
        }
    }

    /// Prepares a new connection for HTTP, performing the TLS handshake if needed.
    pub async fn open(&self, stream: TcpStream) -> io::Result<Stream> {
        let protocols = self.0.read().unwrap_or_else(PoisonError::into_inner).clone();
        timeout(HANDSHAKE_TIMEOUT, protocols.open(stream)).await?
    }
}

/// Checks that the daemon could start with these files. This call blocks.
pub(crate) fn check_files(config: &ServerTls) -> Result<(), Problem> {
    server(config).map(|_| ())
}

impl Protocols {
    fn of(config: &Config) -> Result<Protocols, Problem> {
        let acceptor = |server: ServerConfig| TlsAcceptor::from(Arc::new(server));
        if let Some(tls) = &config.restapi.tls {
            let (server, configured) = server(tls)?;
            let (acceptor, configured) = (Some(acceptor(server)), Some(configured));
            return Ok(Protocols { acceptor, plain: false, own: None, configured });
        }
        let own = OwnCertificate::of(config)?.map(Arc::new);
        let server = own.clone().map(server_with).transpose()?;
        Ok(Protocols { acceptor: server.map(acceptor), plain: true, own, configured: None })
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

/// Builds the TLS configuration for the self-signed certificate. It requests no client certificate.
fn server_with(own: Arc<OwnCertificate>) -> Result<ServerConfig, Problem> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ServerConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions().context("TLS")?;
    let mut server = builder.with_no_client_auth().with_cert_resolver(own);
    server.alpn_protocols = vec![HTTP.to_vec()];
    Ok(server)
}

/// Builds the TLS configuration for `restapi.certfile`, and also returns that certificate.
fn server(config: &ServerTls) -> Result<(ServerConfig, Arc<Certificate>), Problem> {
    let mut provider = provider();
    if let Some(ciphers) = &config.ciphers {
        provider.cipher_suites.retain(|suite| ciphers.contains(&u16::from(suite.suite())));
    }
    let provider = Arc::new(provider);
    let own = Arc::new(Certificate::of(config, &provider)?);
    let builder = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .context("TLS")?;
    let cafile = config.cafile.as_ref().filter(|_| config.verify_client != VerifyClient::None);
    let builder = match cafile {
        None => builder.with_no_client_auth(),
        Some(cafile) => {
            let known = certificates("restapi.cafile", &cafile.to_string_lossy())?;
            let is_optional = config.verify_client == VerifyClient::Optional;
            let clients = ClientVerifier::new(known, is_optional)?;
            builder.with_client_cert_verifier(Arc::new(clients))
        }
    };
    let mut server = builder.with_cert_resolver(own.clone());
    server.alpn_protocols = vec![HTTP.to_vec()];
    Ok((server, own))
}

/// The configured server certificate. Replaced files take effect with the first connection at which
/// the certificate and key match. Until then, the previous pair stays in use.
#[derive(Debug)]
struct Certificate {
    config: ServerTls,
    provider: Arc<CryptoProvider>,
    read: Mutex<(ChangeTimes, Arc<CertifiedKey>)>,
    /// The last second (Unix time) at which the certificate is valid, or 0 if unknown. It is stored
    /// outside the lock, which is held while files are read, because the node must not wait for
    /// disk I/O.
    ends_at: AtomicI64,
}

impl Certificate {
    fn of(config: &ServerTls, provider: &Arc<CryptoProvider>) -> Result<Certificate, Problem> {
        let (at, first) = (cacheable(change_times(config)), read(config, provider)?);
        let ends_at = AtomicI64::new(earliest_expiry(&first).unwrap_or_default());
        let (config, provider) = (config.clone(), provider.clone());
        Ok(Certificate { config, provider, read: Mutex::new((at, first)), ends_at })
    }

    fn ends_at(&self) -> Option<i64> {
        Some(self.ends_at.load(Ordering::Relaxed)).filter(|end| *end != 0)
    }

    fn current(&self) -> Arc<CertifiedKey> {
        let mut known = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        let at = change_times(&self.config);
        if at != known.0 {
            // Read only once per change, because decrypting a key is slow. However, a file that was
            // read while half written may be complete by now and still have the same timestamp.
            known.0 = cacheable(at);
            match read(&self.config, &self.provider) {
                Ok(fresh) => {
                    self.ends_at
                        .store(earliest_expiry(&fresh).unwrap_or_default(), Ordering::Relaxed);
                    known.1 = fresh;
                }
                Err(problem) => {
                    tracing::error!(%problem, "could not reload the REST API certificate; keeping the previous one")
                }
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

/// Returns the earliest expiry time in this certificate chain.
fn earliest_expiry(chain: &CertifiedKey) -> Option<i64> {
    chain.cert.iter().filter_map(expires_at).min()
}

/// Returns the subject of a client certificate, such as `CN=operator`.
pub fn subject(certificate: &CertificateDer<'_>) -> String {
    let read = X509Certificate::from_der(certificate);
    read.map_or_else(|_| String::from("unreadable"), |(_, read)| read.subject().to_string())
}

/// The certificate and key files' ctime (Unix time), which also reflects owner and mode changes.
type ChangeTimes = [Option<Duration>; 2];

/// The kernel gives changes within a few milliseconds the same timestamp. A change after this
/// interval gets a different one.
const TIMESTAMP_GRANULARITY: Duration = Duration::from_millis(100);

fn change_times(config: &ServerTls) -> ChangeTimes {
    [&config.certfile, &config.keyfile].map(|path| {
        let meta = std::fs::metadata(path).ok()?;
        Some(Duration::new(meta.ctime().unsigned_abs(), meta.ctime_nsec() as u32))
    })
}

/// Returns the timestamps to cache, or empty ones if another change could get the same timestamp.
fn cacheable(at: ChangeTimes) -> ChangeTimes {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let is_settled = at.iter().flatten().all(|at| now.abs_diff(*at) > TIMESTAMP_GRANULARITY);
    if is_settled { at } else { ChangeTimes::default() }
}

fn read(config: &ServerTls, provider: &CryptoProvider) -> Result<Arc<CertifiedKey>, Problem> {
    let ServerTls { certfile, keyfile, keyfile_password, .. } = config;
    let password = keyfile_password.as_ref();
    Files { section: "restapi", certfile, keyfile, password }.read(provider).map(Arc::new)
}

#[cfg(test)]
mod tests;
