//! TLS for PostgreSQL connections, configured by libpq's options `sslmode`, `sslrootcert`,
//! `sslcrl`, `sslcrldir`, `sslcert` and `sslkey`.
//!
//! The semantics are those of libpq (PostgreSQL manual, "SSL Support"):
//! - `prefer` encrypts but trusts any server, as does `require` without a root certificate.
//! - `verify-ca` requires a certificate signed by a root, and `verify-full` also requires the
//!   server's name in it.
//! - A certificate that is itself among the roots is trusted, even if it is not marked as a CA.
//! - A name that appears only in the certificate's subject is accepted.
//! - Certificate revocation lists (CRLs) apply if the root certificates come from a file. Every CA
//!   in the chain then needs a CRL that has not expired.
mod certificate;
mod crl;

use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{VerifierBuilderError, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature_with_raw_key};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName,
    SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use surus_pure::postgres::connection_security;
use surus_pure::problem::{Problem, ResultExt, problem};

pub(crate) use certificate::{check_validity, expires_at, fingerprint};
use certificate::{has_name, parsed};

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
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let public = public.and_then(|name| ServerName::try_from(name.to_owned()).ok());
    let verifier = Verifier { public, ..Verifier::new(Vec::new(), options, mode, &provider)? };
    client_with(verifier, options, provider)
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
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = Verifier::new(own, options, mode, &provider)?;
    client_with(verifier, options, provider)
}

/// Returns a client TLS configuration that accepts only the certificate with the fingerprint `pin`.
/// The names and the validity period in the certificate are ignored.
///
/// # Errors
/// Returns an error if TLS cannot be initialized.
pub fn client_pinned(pin: String) -> Result<ClientConfig, Problem> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = Verifier::new(Vec::new(), &[], SslMode::Prefer, &provider)?;
    client_with(Verifier { pin: Some(pin), ..verifier }, &[], provider)
}

fn client_with(
    verifier: Verifier,
    options: &[(String, String)],
    provider: Arc<CryptoProvider>,
) -> Result<ClientConfig, Problem> {
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .context("TLS")?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let Some(path) = keyword(options, "sslcert") else { return Ok(builder.with_no_client_auth()) };
    let chain = certificates("sslcert", path)?;
    let at = keyword(options, "sslkey").unwrap_or(path);
    let key = PrivateKeyDer::from_pem_file(at).map_err(|error| {
        format!(
            "sslkey: {at}: {error}; the file must contain an unencrypted private key in PEM format"
        )
    })?;
    builder
        .with_client_auth_cert(chain, key)
        .context(format_args!("sslcert {path} and sslkey {at} do not match"))
}

/// Reads the certificates in a file. `keyword` is the option name used in error messages.
///
/// # Errors
/// Returns an error if the file is missing, unreadable or contains no certificate.
pub fn certificates(keyword: &str, path: &str) -> Result<Vec<CertificateDer<'static>>, Problem> {
    let read: Result<Vec<_>, _> =
        CertificateDer::pem_file_iter(Path::new(path)).and_then(|found| found.collect());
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
    provider: Arc<CryptoProvider>,
}

#[derive(Debug)]
struct Roots {
    certificates: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
}

impl Verifier {
    fn new(
        own: Vec<CertificateDer<'static>>,
        options: &[(String, String)],
        mode: SslMode,
        provider: &Arc<CryptoProvider>,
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
            Some("system") => Some(Roots::of_system(&own, provider)?),
            Some(path) if must_verify || mode == SslMode::Require => {
                let lists = [keyword(options, "sslcrl"), keyword(options, "sslcrldir")];
                Some(Roots::of(path, crl::lists(lists[0], lists[1])?, provider)?)
            }
            _ => None,
        };
        let checks_name = mode == SslMode::VerifyFull || given == Some("system");
        let own = own.into_iter().next();
        let provider = provider.clone();
        Ok(Verifier { pin: None, own, roots, checks_name, public: None, provider })
    }
}

impl Roots {
    fn of(
        path: &str,
        revoked: Vec<CertificateRevocationListDer<'static>>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Roots, Problem> {
        Roots::new(certificates("sslrootcert", path)?, revoked, provider)
            .context(format_args!("sslrootcert: {path}"))
    }

    fn of_system(
        own: &[CertificateDer<'static>],
        provider: &Arc<CryptoProvider>,
    ) -> Result<Roots, Problem> {
        let mut found = rustls_native_certs::load_native_certs().certs;
        found.extend(own.iter().cloned());
        if found.is_empty() {
            return Err("sslrootcert: the system has no root certificates; install them".into());
        }
        Roots::new(found, Vec::new(), provider).context("sslrootcert")
    }

    fn new(
        certificates: Vec<CertificateDer<'static>>,
        revoked: Vec<CertificateRevocationListDer<'static>>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Roots, Problem> {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(certificates.iter().cloned());
        let chains = WebPkiServerVerifier::builder_with_provider(store.into(), provider.clone())
            .with_crls(revoked)
            .enforce_revocation_expiration()
            .build();
        let chains = chains.map_err(|error| match error {
            VerifierBuilderError::InvalidCrl(reason) => problem!(
                "could not use a certificate revocation list from sslcrl or sslcrldir ({reason:?}); \
                 generate it as a version 2 CRL by setting `crlnumber` in the configuration of \
                 `openssl ca`"
            ),
            other => other.to_string().into(),
        })?;
        Ok(Roots { certificates, chains })
    }

    /// Accepts a certificate that is a root, or is signed by one directly or through intermediates.
    fn verify_chain(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.certificates.iter().any(|root| root.as_ref() == certificate.as_ref()) {
            return check_validity(certificate, now);
        }
        let chain = self.chains.verify_server_cert(certificate, intermediates, name, &[], now);
        match chain {
            Ok(_) => Ok(()),
            // The chain is valid; `has_name` checks the name.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => Ok(()),
            Err(error) => Err(error),
        }
    }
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
            roots.verify_chain(certificate, intermediates, name, now)?;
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
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // Verify with the raw public key, because older openssl tools generate v1 certificates.
        let parsed = parsed(certificate)?;
        let key = SubjectPublicKeyInfoDer::from(parsed.public_key().raw);
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature_with_raw_key(message, &key, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests;
