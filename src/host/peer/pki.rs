//! Certificates from a private CA, required from peers in addition to their node keys (SEC-18).
//!
//! The Raft log still records each member's key, and the password or a token still admits new
//! nodes. A certificate is an additional requirement, so neither an authority nor a stolen
//! certificate grants access alone. The certificate's key is separate from the node key, so any
//! authority can sign it and every renewal may replace it. Possession of both keys is proved by
//! signing the TLS channel binding.
//!
//! An open connection is validated against the certificate that it started with, and stays open
//! after that certificate expires.
//!
//! Certificate revocation lists are deliberately not supported. A removed member is refused
//! immediately by its node key.
use std::path::Path;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, public_key_to_spki};
use rustls::{CertificateError, Error, RootCertStore, SignatureScheme};
use serde::{Deserialize, Serialize};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

use super::hello::{End, Hello, clip};
use super::wire::CERTIFICATE_BYTES_MAX;
use crate::tls::key_pair::Files;
use crate::tls::libpq::{certificates, check_validity, expires_at};
use surus_pure::cluster::membership::known_keys::KnownKeys;
use surus_pure::config::{Config, RaftTls};
use surus_pure::problem::{Problem, ResultExt, problem};

const CERTFILE: &str = "raft.tls.certfile";
const KEYFILE: &str = "raft.tls.keyfile";
const CAFILE: &str = "raft.tls.cafile";

/// One signature scheme per key type.
const SCHEMES: [SignatureScheme; 4] = [
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ED25519,
    SignatureScheme::RSA_PSS_SHA256,
];

/// ASCII characters that are percent-encoded in a certificate's URI, as are all non-ASCII ones.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// This node's certificate, and the authorities that must have signed its peers' certificates.
#[derive(Clone, Debug, Default)]
pub struct Pki {
    /// This node's certificate and key, or `None` if it presents none.
    own: Option<Arc<CertifiedKey>>,
    /// The last second (Unix time) at which the whole certificate chain is valid.
    ends_at: Option<i64>,
    /// The trusted authorities, or `None` if this node requires no certificate.
    authorities: Option<Arc<dyn ClientCertVerifier>>,
    /// See [`Config::uri_prefix`].
    uri_prefix: String,
}

#[derive(Debug)]
pub struct PkiError {
    /// The configuration key that names the file.
    pub key: &'static str,
    /// The error message, which includes the key.
    pub problem: Problem,
}

/// A certificate that the peer has presented with a valid proof of possession of its key.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// The peer's certificate, followed by its issuer chain.
    chain: Vec<CertificateDer<'static>>,
    presented_at: UnixTime,
}

/// The wire format of a certificate proof. Both fields are in base64.
#[derive(Serialize, Deserialize)]
struct Proof {
    chain: Vec<String>,
    signature: String,
}

impl Pki {
    /// Loads the files named in `raft.tls`. An expired certificate is accepted: see
    /// [`Pki::check_time`].
    ///
    /// # Errors
    /// Returns an error if a file cannot be read, the key does not match the certificate, or other
    /// nodes would refuse the certificate.
    pub fn of(config: &Config) -> Result<Pki, PkiError> {
        let Some(tls) = &config.raft.tls else { return Ok(Pki::default()) };
        let own = load_key_pair(tls)?;
        let ends_at = own.cert.iter().filter_map(expires_at).min();
        let authorities = tls.cafile.as_deref().map(authorities).transpose();
        let authorities = authorities.map_err(|problem| PkiError { key: CAFILE, problem })?;
        let own = Some(Arc::new(own));
        let pki = Pki { own, ends_at, authorities, uri_prefix: config.uri_prefix() };
        pki.check_own(&config.name).map_err(|why| {
            let problem = problem!("{CERTFILE}: {}: {why}", tls.certfile.display());
            PkiError { key: CERTFILE, problem }
        })?;
        Ok(pki)
    }

    fn check_own(&self, name: &str) -> Result<(), Problem> {
        let (chain, uri) = (self.chain(), self.uri(name));
        let bytes: usize = chain.iter().map(|one| one.len()).sum();
        // The chain is sent in base64, together with a signature.
        if bytes * 4 / 3 > CERTIFICATE_BYTES_MAX - 2048 {
            return Err(
                "the file is too large; keep only the certificates that lead to a certificate \
                 authority"
                    .into(),
            );
        }
        if !chain.first().is_some_and(|own| has_uri(own, &uri)) {
            let uri = encoded(&uri);
            return Err(problem!(
                "the certificate does not identify this node; have it issued with the URI {uri} \
                 (subjectAltName=URI:{uri})"
            ));
        }
        match self.verify_chain(chain, UnixTime::now()) {
            Err(error) if !is_validity_error(&error) => Err(reason(&error).into()),
            _ => Ok(()),
        }
    }

    /// Checks that this node's certificate is valid at `now`.
    ///
    /// # Errors
    /// Returns an error if the certificate has expired or is not yet valid.
    pub fn check_time(&self, now: UnixTime) -> Result<(), Problem> {
        match self.own.as_ref().map(|_| self.verify_chain(self.chain(), now)) {
            Some(Err(error)) if is_validity_error(&error) => Err(problem!(
                "{CERTFILE}: {}; nodes that require a certificate will refuse it; renew it and \
                 then run `surus ctl reload`",
                reason(&error)
            )),
            _ => Ok(()),
        }
    }

    /// Returns the last second (Unix time) at which this node's certificate, if any, is valid.
    pub fn ends_at(&self) -> Option<i64> {
        self.ends_at
    }

    /// Returns true if peers must present a certificate.
    pub fn requires_certificate(&self) -> bool {
        self.authorities.is_some()
    }

    /// Returns this node's certificate with a proof that side `end` has its key. Returns `None` if
    /// there is no certificate or no TLS session.
    ///
    /// # Errors
    /// Returns an error if signing fails.
    pub fn prove(&self, end: End, binding: Option<[u8; 32]>) -> Result<Option<Vec<u8>>, Problem> {
        let Some((own, binding)) = self.own.as_ref().zip(binding) else { return Ok(None) };
        let signer = own.key.choose_scheme(&SCHEMES);
        let signer = signer.ok_or("the key type in raft.tls is not supported")?;
        let signature = signer.sign(&signed_message(end, &binding)).context(KEYFILE)?;
        let chain = own.cert.iter().map(|one| BASE64_STANDARD.encode(one)).collect();
        let proof = Proof { chain, signature: BASE64_STANDARD.encode(signature) };
        Ok(Some(serde_json::to_vec(&proof).expect("strings can be serialized")))
    }

    /// Validates a peer's certificate if one is required. It must identify the member that the Raft
    /// log records for the peer's Raft ID, or the name in its `Hello` if there is no such member.
    ///
    /// # Errors
    /// Returns an error if the certificate is missing or invalid. The error is logged on both
    /// nodes.
    pub fn check(
        &self,
        known: &KnownKeys,
        peer: &Hello,
        shown: Option<&Certificate>,
    ) -> Result<(), Problem> {
        if !self.requires_certificate() {
            return Ok(());
        }
        let name = known.name(peer.raft_id).unwrap_or(&peer.name);
        let uri = self.uri(name);
        let (name, encoded_uri) = (clip(name), clip(&encoded(&uri)));
        let Some(shown) = shown else {
            return Err(problem!(
                "{name} presented no certificate, but {CAFILE} requires one; set {CERTFILE} and \
                 {KEYFILE} on that node, with the URI {encoded_uri} in the certificate"
            ));
        };
        if let Err(error) = self.verify_chain(&shown.chain, shown.presented_at) {
            let why = reason(&error);
            return Err(problem!(
                "the certificate of {name} is not valid: {why}; replace the certificate"
            ));
        }
        if !shown.chain.first().is_some_and(|own| has_uri(own, &uri)) {
            return Err(problem!(
                "the certificate that {name} presented was not issued for that node; have one \
                 issued with the URI {encoded_uri}"
            ));
        }
        Ok(())
    }

    fn chain(&self) -> &[CertificateDer<'static>] {
        self.own.as_ref().map(|own| &own.cert[..]).unwrap_or_default()
    }

    fn uri(&self, name: &str) -> String {
        format!("{}{name}", self.uri_prefix)
    }

    /// Verifies a chain against the authorities at time `at`. Without authorities, checks only the
    /// validity period of the first certificate.
    fn verify_chain(&self, chain: &[CertificateDer<'_>], at: UnixTime) -> Result<(), Error> {
        let (own, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        match &self.authorities {
            Some(authorities) => authorities.verify_client_cert(own, intermediates, at).map(|_| ()),
            None => check_validity(own, at),
        }
    }
}

impl Certificate {
    /// Verifies the proof from side `end` and returns its certificate.
    ///
    /// # Errors
    /// Returns an error if the proof cannot be parsed or that side does not have the certificate's
    /// key.
    pub fn proved(
        proof: &[u8],
        end: End,
        binding: Option<[u8; 32]>,
    ) -> Result<Certificate, Problem> {
        let invalid_proof =
            || Problem::from("the peer could not prove possession of its certificate's key");
        let proof: Proof =
            serde_json::from_slice(proof).context("could not parse the peer's certificate")?;
        let bytes = |text: &String| BASE64_STANDARD.decode(text).map_err(|_| invalid_proof());
        let chain: Result<Vec<_>, _> =
            proof.chain.iter().map(|one| bytes(one).map(CertificateDer::from)).collect();
        let (chain, signature) = (chain?, bytes(&proof.signature)?);
        let text = signed_message(end, &binding.ok_or_else(invalid_proof)?);
        if !chain.first().is_some_and(|own| has_signed(own, &text, &signature)) {
            return Err(invalid_proof());
        }
        Ok(Certificate { chain, presented_at: UnixTime::now() })
    }
}

/// Returns the message that side `end` signs. It follows the TLS 1.3 format (RFC 8446, section
/// 4.4.3), so that no signature made with this key for another purpose is accepted.
fn signed_message(end: End, binding: &[u8; 32]) -> Vec<u8> {
    let side: &[u8] = match end {
        End::Dialled => b"surus, certificate of the node that dialled\0",
        End::Accepted => b"surus, certificate of the node that accepted\0",
    };
    [&[b' '; 64][..], side, binding].concat()
}

/// Returns true if `signature` is a valid signature of `text` by this certificate's key.
fn has_signed(certificate: &CertificateDer<'_>, text: &[u8], signature: &[u8]) -> bool {
    let Ok((_, read)) = X509Certificate::from_der(certificate) else { return false };
    let key = read.public_key();
    let bits: &[u8] = &key.subject_public_key.data;
    let all = default_provider().signature_verification_algorithms.mapping;
    let usable = all.iter().filter(|(scheme, _)| SCHEMES.contains(scheme));
    // The first algorithm of a scheme is the one for the key type that TLS 1.3 assigns to it.
    usable.filter_map(|(_, algorithms)| algorithms.first()).any(|algorithm| {
        let key_type_matches =
            *public_key_to_spki(&algorithm.public_key_alg_id(), bits) == *key.raw;
        key_type_matches && algorithm.verify_signature(bits, text, signature).is_ok()
    })
}

/// Returns true if this URI is among the certificate's subject alternative names.
fn has_uri(certificate: &CertificateDer<'_>, uri: &str) -> bool {
    let Ok((_, read)) = X509Certificate::from_der(certificate) else { return false };
    let Ok(Some(names)) = read.subject_alternative_name() else { return false };
    names.value.general_names.iter().any(|name| match name {
        GeneralName::URI(text) => {
            percent_decode_str(text).decode_utf8().is_ok_and(|text| text == uri)
        }
        _ => false,
    })
}

fn encoded(uri: &str) -> String {
    utf8_percent_encode(uri, ENCODED).to_string()
}

fn load_key_pair(tls: &RaftTls) -> Result<CertifiedKey, PkiError> {
    let RaftTls { certfile, keyfile, keyfile_password, .. } = tls;
    let password = keyfile_password.as_ref();
    let files = Files { section: "raft.tls", certfile, keyfile, password };
    let key = if keyfile == certfile { CERTFILE } else { KEYFILE };
    // Load the key separately first, so that an error names the right configuration key.
    files.private_key().map_err(|problem| PkiError { key, problem })?;
    let pair = files.read(&default_provider());
    let pair = pair.map_err(|problem| PkiError { key: CERTFILE, problem })?;
    if pair.key.choose_scheme(&SCHEMES).is_none() {
        let problem =
            problem!("{key}: unsupported key type; use ECDSA (P-256 or P-384), RSA or Ed25519");
        return Err(PkiError { key, problem });
    }
    Ok(pair)
}

fn authorities(file: &Path) -> Result<Arc<dyn ClientCertVerifier>, Problem> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(CAFILE, &file.to_string_lossy())?);
    let provider = Arc::new(default_provider());
    let built = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
    built.context(format_args!("{CAFILE}: {}", file.display()))
}

fn is_validity_error(error: &Error) -> bool {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    matches!(
        error,
        Error::InvalidCertificate(
            Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. }
        )
    )
}

/// Returns the reason why a certificate is not valid.
fn reason(error: &Error) -> String {
    use CertificateError::{BadSignature, UnknownIssuer};
    match error {
        error if is_validity_error(error) => {
            "the certificate has expired or is not yet valid according to this host's clock"
                .to_owned()
        }
        Error::InvalidCertificate(UnknownIssuer | BadSignature) => {
            format!("the certificate is not signed by an authority in {CAFILE}")
        }
        Error::InvalidCertificate(error) => error.to_string(),
        error => error.to_string(),
    }
}

#[cfg(test)]
mod tests;
