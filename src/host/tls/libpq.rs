//! TLS to PostgreSQL by libpq's keywords: `sslmode`, `sslrootcert`, `sslcrl`, `sslcrldir`, `sslcert`, `sslkey`.
//!
//! The meaning is libpq's (manual, "SSL Support"): `prefer` encrypts and trusts any server, as does
//! `require` without a root certificate; `verify-ca` wants a certificate that a root has signed,
//! `verify-full` the server's name in it as well. A certificate that is itself among the roots is
//! trusted, also when it is not marked as an authority; a name that stands only in the subject
//! counts, as there. So do lists of revoked certificates, beside root certificates in a file: then each
//! authority on the way needs one that has not ended.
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

pub(crate) use certificate::{ends_at, fingerprint, in_time};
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
    /// # Errors
    /// A word that libpq does not know.
    pub fn parse(word: &str) -> Result<SslMode, Problem> {
        Ok(match word {
            "disable" => SslMode::Disable,
            "allow" => SslMode::Allow,
            "" | "prefer" => SslMode::Prefer,
            "require" => SslMode::Require,
            "verify-ca" => SslMode::VerifyCa,
            "verify-full" => SslMode::VerifyFull,
            other => {
                return Err(problem!(
                    "sslmode `{other}` is none of disable, allow, prefer, require, verify-ca, verify-full"
                ));
            }
        })
    }
}

/// The last value of `name` among libpq's keywords; an empty one counts as absent.
pub fn keyword<'a>(options: &'a [(String, String)], name: &str) -> Option<&'a str> {
    connection_security::value(options, name)
}

/// A client's side of TLS by these keywords. The files are read anew for each connection, so that
/// replaced ones count at once. Blocks for as long as that takes. `public`: another name or address of
/// the same server, which its certificate may have alone.
///
/// # Errors
/// A file that is missing, unreadable or not what its keyword promises; with the keyword and the
/// file.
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

/// As [`client`]. A server that shows the first certificate of `own` is trusted under any name, as it has its key; where
/// `sslrootcert` is `system`, all of them count beside the system's.
///
/// # Errors
/// As [`client`].
pub fn client_trusting(
    own: Vec<CertificateDer<'static>>,
    options: &[(String, String)],
    mode: SslMode,
) -> Result<ClientConfig, Problem> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = Verifier::new(own, options, mode, &provider)?;
    client_with(verifier, options, provider)
}

/// TLS to the server that has the certificate with this fingerprint. Names and dates in it do not count.
///
/// # Errors
/// TLS cannot be used at all.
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
        format!("sslkey: {at}: {error}; it must be a private key in PEM without a password")
    })?;
    builder
        .with_client_auth_cert(chain, key)
        .context(format_args!("sslcert {path} and sslkey {at} do not belong together"))
}

/// The certificates in a file; `keyword` names it in errors.
///
/// # Errors
/// It is missing, unreadable or holds none.
pub fn certificates(keyword: &str, path: &str) -> Result<Vec<CertificateDer<'static>>, Problem> {
    let read: Result<Vec<_>, _> =
        CertificateDer::pem_file_iter(Path::new(path)).and_then(|found| found.collect());
    let found = read.context(format_args!("{keyword}: {path}"))?;
    if found.is_empty() {
        return Err(problem!("{keyword}: {path} holds no certificate in PEM"));
    }
    Ok(found)
}

#[derive(Debug)]
struct Verifier {
    /// Fingerprint of the only certificate that is accepted; `None`: it may be any.
    pin: Option<String>,
    /// A certificate that is trusted under any name; `None`: there is none.
    own: Option<CertificateDer<'static>>,
    /// Trusted root certificates; `None`: any certificate is accepted.
    roots: Option<Roots>,
    checks_name: bool,
    /// A name that is as good as the one that was connected to; `None`: there is none.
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
        let must = matches!(mode, SslMode::VerifyCa | SslMode::VerifyFull);
        let roots = match given {
            None if must => {
                return Err(
                    "sslmode verify-ca and verify-full need sslrootcert: name the file with \
                            the root certificates, or `system`"
                        .into(),
                );
            }
            Some("system") => Some(Roots::of_system(&own, provider)?),
            Some(path) if must || mode == SslMode::Require => {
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
            return Err("sslrootcert: the system has no root certificates: install them".into());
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
            VerifierBuilderError::InvalidCrl(why) => problem!(
                "a list of sslcrl or sslcrldir cannot be used ({why:?}): write it as version 2, which \
                 `crlnumber` in the configuration of `openssl ca` does"
            ),
            other => other.to_string().into(),
        })?;
        Ok(Roots { certificates, chains })
    }

    /// Accepts a certificate that is one of the roots, or that a root has signed, also by
    /// intermediates.
    fn vouch(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.certificates.iter().any(|root| root.as_ref() == certificate.as_ref()) {
            return in_time(certificate, now);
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
            return in_time(certificate, now).map(|()| ServerCertVerified::assertion());
        }
        if let Some(roots) = &self.roots {
            roots.vouch(certificate, intermediates, name, now)?;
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
        // By the key alone: certificates of version 1 are still made by openssl's older tools.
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
