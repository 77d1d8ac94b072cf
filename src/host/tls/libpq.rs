//! TLS for PostgreSQL connections, configured by libpq's options `sslmode`, `sslrootcert`,
//! `sslcrl`, `sslcrldir`, `sslcert` and `sslkey`.
//!
//! The semantics are those of libpq (PostgreSQL manual, "SSL Support"):
//! - `prefer` encrypts but trusts any server, as does `require` without a root certificate.
//! - `verify-ca` requires a certificate signed by a root, and `verify-full` also requires the
//!   server's name in it.
//! - A certificate that is itself among the roots is trusted, even if it is not marked as a CA.
//! - A name that appears only in the certificate's subject is accepted.
//! - A server's certificate may be of version 1, or be marked as a CA.
//! - Certificate revocation lists (CRLs) apply if the root certificates come from a file. Every CA
//!   in the chain then needs a CRL that has not expired.
pub(crate) mod crl;

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use surus_pure::postgres::connection_security;
use surus_pure::problem::{Problem, ResultExt, problem};

use super::certificate::has_name;
pub(crate) use super::certificate::{check_validity, expires_at, fingerprint};
use super::chain::{Peer, Roots};
use super::limits;
use super::provider::{
    ALGORITHMS, provider, public_key, verify_tls12_signature, verify_tls13_signature,
};
use crate::os::input_file::read_tls_file;

/// libpq's `sslmode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SslMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

impl SslMode {
    /// Parses a value of `sslmode`.
    ///
    /// # Errors
    /// Returns an error for a value that libpq does not accept.
    pub fn parse(value: &str) -> Result<SslMode, Problem> {
        Ok(match value {
            "disable" => SslMode::Disable,
            "allow" => SslMode::Allow,
            "" | "prefer" => SslMode::Prefer,
            "require" => SslMode::Require,
            "verify-ca" => SslMode::VerifyCa,
            "verify-full" => SslMode::VerifyFull,
            other => {
                return Err(problem!(
                    "invalid sslmode `{other}`; valid values are disable, allow, prefer, require, \
                     verify-ca and verify-full"
                ));
            }
        })
    }
}

/// Returns the last value of the libpq option `name`. An empty value is treated as absent.
pub fn keyword<'a>(options: &'a [(String, String)], name: &str) -> Option<&'a str> {
    connection_security::value(options, name)
}

/// Returns the client TLS configuration for these options. The files are read again for each
/// connection, so that replaced files take effect immediately. This call blocks. `public` is
/// another name or address of the same server, which may be the only one in its certificate.
///
/// # Errors
/// Returns an error that names the option and the file if a file is missing, unreadable or of the
/// wrong kind.
pub fn client(
    options: &[(String, String)],
    mode: SslMode,
    public: Option<&str>,
) -> Result<ClientConfig, Problem> {
    client_with(Verifier::new(Vec::new(), options, mode)?.with_public(public), options)
}

/// Returns the reason for which a [`client`] would reject a server with this certificate chain, or
/// `None` if it would not, or if `client` fails. This call blocks.
pub(crate) fn rejection(
    chain: &[CertificateDer<'_>],
    options: &[(String, String)],
    mode: SslMode,
    (host, public): (&str, Option<&str>),
) -> Option<Error> {
    let verifier = Verifier::new(Vec::new(), options, mode).ok()?.with_public(public);
    let name = ServerName::try_from(host).or(ServerName::try_from("localhost")).ok()?;
    let (own, intermediates) = chain.split_first()?;
    verifier.verify_server_cert(own, intermediates, &name, &[], UnixTime::now()).err()
}

/// Like [`client`], but a server that presents the first certificate of `own` is trusted under any
/// name, because it has the matching key. If `sslrootcert` is `system`, all certificates of `own`
/// are added to the system's roots.
///
/// # Errors
/// See [`client`].
pub fn client_trusting(
    own: Vec<CertificateDer<'static>>,
    options: &[(String, String)],
    mode: SslMode,
) -> Result<ClientConfig, Problem> {
    let verifier = Verifier::new(own, options, mode)?;
    client_with(verifier, options)
}

/// Returns a client TLS configuration that accepts only the certificate with the fingerprint `pin`.
/// The names and the validity period in the certificate are ignored.
///
/// # Errors
/// Returns an error if TLS cannot be initialized.
pub fn client_pinned(pin: String) -> Result<ClientConfig, Problem> {
    let verifier = Verifier::new(Vec::new(), &[], SslMode::Prefer)?;
    client_with(Verifier { pin: Some(pin), ..verifier }, &[])
}

fn client_with(verifier: Verifier, options: &[(String, String)]) -> Result<ClientConfig, Problem> {
    let provider = Arc::new(provider());
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .context("TLS")?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some(path) = keyword(options, "sslcert") else { return Ok(builder.with_no_client_auth()) };
    let chain = certificates("sslcert", path)?;
    let at = keyword(options, "sslkey").unwrap_or(path);
    let names = (format!("sslcert {path}"), format!("sslkey {at}"));
    let pair = certified_key(chain, client_key(at)?, &provider, names)?;
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(pair))))
}

/// Reads a private key in PEM or DER format.
fn client_key(path: &str) -> Result<PrivateKeyDer<'static>, Problem> {
    let bytes = read_tls_file(path).context(format_args!("sslkey: {path}"))?;
    let key = PrivateKeyDer::from_pem_slice(&bytes).ok();
    key.or_else(|| PrivateKeyDer::try_from(bytes).ok()).ok_or_else(|| {
        problem!(
            "sslkey: {path}: the file must contain an unencrypted private key in PEM or DER format"
        )
    })
}

/// Pairs a certificate chain with its private key. Unlike `CertifiedKey::from_der`, this accepts a
/// version 1 certificate. The two names identify the files in error messages.
pub(super) fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    provider: &CryptoProvider,
    (certfile, keyfile): (String, String),
) -> Result<CertifiedKey, Problem> {
    let key = provider.key_provider.load_private_key(key);
    let key = key.map_err(|_| problem!("{keyfile}: {}", limits::OWN_KEY))?;
    let certified = chain.first().map(public_key).transpose().context(&certfile)?;
    if key.public_key() != certified {
        return Err(problem!(
            "{certfile} and {keyfile} do not match; the key must belong to the first certificate"
        ));
    }
    Ok(CertifiedKey::new(chain, key))
}

/// Returns true if the key in `pem` does not belong to `certificate`. Returns false for a key that
/// is encrypted or of an unsupported kind, which OpenSSL may still accept.
pub(crate) fn is_other_key(certificate: &CertificateDer<'_>, pem: &[u8]) -> bool {
    let key = PrivateKeyDer::from_pem_slice(pem).ok();
    let key = key.and_then(|key| provider().key_provider.load_private_key(key).ok());
    let pair = key.zip(public_key(certificate).ok());
    pair.is_some_and(|(key, certified)| key.public_key().is_some_and(|own| own != certified))
}

/// Reads the certificates in a file. `keyword` is the option name used in error messages.
///
/// # Errors
/// Returns an error if the file is missing, unreadable or contains no certificate.
pub fn certificates(keyword: &str, path: &str) -> Result<Vec<CertificateDer<'static>>, Problem> {
    let pem = read_tls_file(path).context(format_args!("{keyword}: {path}"))?;
    let read: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    let found = read.context(format_args!("{keyword}: {path}"))?;
    if found.is_empty() {
        return Err(problem!("{keyword}: {path} contains no certificate in PEM format"));
    }
    Ok(found)
}

#[derive(Debug)]
struct Verifier {
    /// Fingerprint of the only accepted certificate, or `None` if no certificate is pinned.
    pin: Option<String>,
    /// A certificate that is trusted under any name.
    own: Option<CertificateDer<'static>>,
    /// Trusted root certificates, or `None` to accept any certificate.
    roots: Option<Roots>,
    checks_name: bool,
    /// An alternative server name that is accepted in place of the name that was connected to.
    public: Option<ServerName<'static>>,
}

impl Verifier {
    fn new(
        own: Vec<CertificateDer<'static>>,
        options: &[(String, String)],
        mode: SslMode,
    ) -> Result<Verifier, Problem> {
        let given = keyword(options, "sslrootcert");
        let must_verify = matches!(mode, SslMode::VerifyCa | SslMode::VerifyFull);
        let roots = match given {
            None if must_verify => {
                return Err(
                    "sslmode verify-ca and verify-full need sslrootcert; specify a file with the \
                     root certificates, or `system`"
                        .into(),
                );
            }
            Some("system") => Some(system_roots(&own)?),
            Some(path) if must_verify || mode == SslMode::Require => {
                let crls = crl::lists(keyword(options, "sslcrl"), keyword(options, "sslcrldir"))?;
                let roots = Roots::new(certificates("sslrootcert", path)?, &crls);
                Some(roots.context(format_args!("sslrootcert: {path}"))?)
            }
            _ => None,
        };
        let checks_name = mode == SslMode::VerifyFull || given == Some("system");
        let own = own.into_iter().next();
        Ok(Verifier { pin: None, own, roots, checks_name, public: None })
    }

    fn with_public(self, public: Option<&str>) -> Verifier {
        let public = public.and_then(|name| ServerName::try_from(name.to_owned()).ok());
        Verifier { public, ..self }
    }
}

/// Returns the system's root certificates together with `own`.
fn system_roots(own: &[CertificateDer<'static>]) -> Result<Roots, Problem> {
    let mut found = rustls_native_certs::load_native_certs().certs;
    found.extend(own.iter().cloned());
    if found.is_empty() {
        return Err("sslrootcert: the system has no root certificates; install them".into());
    }
    Roots::new(found, &[]).context("sslrootcert")
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.pin.as_ref().is_some_and(|pin| *pin != fingerprint(certificate)) {
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
        if self.own.as_ref().is_some_and(|own| own.as_ref() == certificate.as_ref()) {
            return check_validity(certificate, now).map(|()| ServerCertVerified::assertion());
        }
        if let Some(roots) = &self.roots {
            roots.verify(Peer::Server, certificate, intermediates, now)?;
        }
        if self.checks_name {
            let public = self.public.as_ref();
            if public.is_none_or(|public| has_name(certificate, public).is_err()) {
                has_name(certificate, name)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

#[cfg(test)]
mod openssl_tests;
#[cfg(test)]
mod tests;
