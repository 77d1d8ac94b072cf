//! Certificates of an authority of one's own, asked of nodes beside their keys (SEC-18).
//!
//! As without them, the log names the key of each member, and the password or a token lets others in. A certificate
//! is asked for in addition, so an authority, or a stolen certificate, opens nothing by itself. Its key is not the
//! node's: any authority can sign it, and each renewal may bring another. Both are proved by a signature of the value
//! that only the two ends of one TLS session know.
//!
//! A connection that stands is judged by the certificate that it began with, and survives its end.
//!
//! Absent on purpose: lists of revoked certificates. A removed member is refused by its key, at once.
use std::path::Path;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use rustls::crypto::ring::default_provider;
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
use crate::tls::libpq::{certificates, ends_at, in_time};
use surus_pure::cluster::membership::known_keys::KnownKeys;
use surus_pure::config::{Config, RaftTls};
use surus_pure::problem::{Problem, ResultExt, problem};

const CERTFILE: &str = "raft.tls.certfile";
const KEYFILE: &str = "raft.tls.keyfile";
const CAFILE: &str = "raft.tls.cafile";

/// One for each kind of key.
const SCHEMES: [SignatureScheme; 4] = [
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ED25519,
    SignatureScheme::RSA_PSS_SHA256,
];

/// Percent-encoded in the URI of a certificate, beside all that is not ASCII.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// The certificate of this node, and the authorities that have to have signed those of the others.
#[derive(Clone, Debug, Default)]
pub struct Pki {
    /// `None`: it shows none.
    own: Option<Arc<CertifiedKey>>,
    /// The last second, counted from 1970, at which it and those that have signed it count.
    ends_at: Option<i64>,
    /// `None`: it asks for none.
    authorities: Option<Arc<dyn ClientCertVerifier>>,
    /// See [`Config::uri_prefix`].
    uri_prefix: String,
}

/// The reason for which files cannot be used.
#[derive(Debug)]
pub struct Flaw {
    /// The key of the configuration that names the file.
    pub key: &'static str,
    /// The sentence, which names the key.
    pub problem: Problem,
}

/// A certificate that the other side has shown, and whose key it has proved.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// Its own first, then those that have signed it.
    chain: Vec<CertificateDer<'static>>,
    shown_at: UnixTime,
}

/// The form in which it is sent; both in base64.
#[derive(Serialize, Deserialize)]
struct Proof {
    chain: Vec<String>,
    signature: String,
}

impl Pki {
    /// By the files that `raft.tls` names, as they are now. One whose time is over is taken: see [`Pki::check_time`].
    ///
    /// # Errors
    /// A file cannot be read, the key is not the certificate's, or the other nodes would refuse the certificate.
    pub fn of(config: &Config) -> Result<Pki, Flaw> {
        let Some(tls) = &config.raft.tls else { return Ok(Pki::default()) };
        let own = pair(tls)?;
        let ends_at = own.cert.iter().filter_map(ends_at).min();
        let authorities = tls.cafile.as_deref().map(authorities).transpose();
        let authorities = authorities.map_err(|problem| Flaw { key: CAFILE, problem })?;
        let own = Some(Arc::new(own));
        let pki = Pki { own, ends_at, authorities, uri_prefix: config.uri_prefix() };
        pki.check_own(&config.name).map_err(|why| {
            let problem = problem!("{CERTFILE}: {}: {why}", tls.certfile.display());
            Flaw { key: CERTFILE, problem }
        })?;
        Ok(pki)
    }

    fn check_own(&self, name: &str) -> Result<(), Problem> {
        let (chain, uri) = (self.chain(), self.uri(name));
        let bytes: usize = chain.iter().map(|one| one.len()).sum();
        // In base64, beside a signature.
        if bytes * 4 / 3 > CERTIFICATE_BYTES_MAX - 2048 {
            return Err(
                "it holds too much: leave only the certificates that lead to an authority".into()
            );
        }
        if !chain.first().is_some_and(|own| has_uri(own, &uri)) {
            let uri = encoded(&uri);
            return Err(problem!(
                "the certificate does not name this node: have it signed with the URI {uri} \
                 (subjectAltName=URI:{uri})"
            ));
        }
        match self.vouch(chain, UnixTime::now()) {
            Err(error) if !is_of_time(&error) => Err(reason(&error).into()),
            _ => Ok(()),
        }
    }

    /// Checks that our own certificate counts at this time.
    ///
    /// # Errors
    /// Its time is over, or has not begun.
    pub fn check_time(&self, now: UnixTime) -> Result<(), Problem> {
        match self.own.as_ref().map(|_| self.vouch(self.chain(), now)) {
            Some(Err(error)) if is_of_time(&error) => Err(problem!(
                "{CERTFILE}: {}: nodes that ask for a certificate refuse this one; renew it, then let the node read \
                 its files (`surus ctl reload`)",
                reason(&error)
            )),
            _ => Ok(()),
        }
    }

    /// The last second, counted from 1970, at which our own certificate counts; `None`: there is none.
    pub fn ends_at(&self) -> Option<i64> {
        self.ends_at
    }

    /// True when the other nodes need a certificate.
    pub fn is_asking(&self) -> bool {
        self.authorities.is_some()
    }

    /// Our certificate, with the proof that this node, the side `end`, has its key; `None`: it has none, or there is
    /// no TLS session.
    ///
    /// # Errors
    /// The key does not sign.
    pub fn prove(&self, end: End, binding: Option<[u8; 32]>) -> Result<Option<Vec<u8>>, Problem> {
        let Some((own, binding)) = self.own.as_ref().zip(binding) else { return Ok(None) };
        let signer = own.key.choose_scheme(&SCHEMES);
        let signer = signer.ok_or("the key of raft.tls is of a kind that cannot be used")?;
        let signature = signer.sign(&covered(end, &binding)).context(KEYFILE)?;
        let chain = own.cert.iter().map(|one| BASE64_STANDARD.encode(one)).collect();
        let proof = Proof { chain, signature: BASE64_STANDARD.encode(signature) };
        Ok(Some(serde_json::to_vec(&proof).expect("texts are plain JSON")))
    }

    /// Judges the certificate of a node, if it needs one: it has to name the member that the log has under its raft
    /// id, or what it greets as where the log has none.
    ///
    /// # Errors
    /// It has none, or one that does not count. The sentence is for both logs.
    pub fn check(
        &self,
        known: &KnownKeys,
        peer: &Hello,
        shown: Option<&Certificate>,
    ) -> Result<(), Problem> {
        if !self.is_asking() {
            return Ok(());
        }
        let name = known.name(peer.raft_id).unwrap_or(&peer.name);
        let uri = self.uri(name);
        let (name, named) = (clip(name), clip(&encoded(&uri)));
        let Some(shown) = shown else {
            return Err(problem!(
                "{name} shows no certificate, and {CAFILE} asks for one: give it {CERTFILE} and {KEYFILE}, with the \
                 URI {named} in the certificate"
            ));
        };
        if let Err(error) = self.vouch(&shown.chain, shown.shown_at) {
            let why = reason(&error);
            return Err(problem!(
                "the certificate of {name} does not count: {why}: give it another one"
            ));
        }
        if !shown.chain.first().is_some_and(|own| has_uri(own, &uri)) {
            return Err(problem!(
                "the certificate that {name} shows is not its own: have one signed for it with the URI {named}"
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

    /// Judges a chain by the authorities at this time; without any, its first certificate by the time alone.
    fn vouch(&self, chain: &[CertificateDer<'_>], at: UnixTime) -> Result<(), Error> {
        let (own, others) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        match &self.authorities {
            Some(authorities) => authorities.verify_client_cert(own, others, at).map(|_| ()),
            None => in_time(own, at),
        }
    }
}

impl Certificate {
    /// The certificate that the side `end` has shown.
    ///
    /// # Errors
    /// It cannot be read, or that side does not have its key.
    pub fn proved(
        proof: &[u8],
        end: End,
        binding: Option<[u8; 32]>,
    ) -> Result<Certificate, Problem> {
        let wrong = || Problem::from("it shows a certificate whose key it does not have");
        let proof: Proof =
            serde_json::from_slice(proof).context("its certificate cannot be read")?;
        let bytes = |text: &String| BASE64_STANDARD.decode(text).map_err(|_| wrong());
        let chain: Result<Vec<_>, _> =
            proof.chain.iter().map(|one| bytes(one).map(CertificateDer::from)).collect();
        let (chain, signature) = (chain?, bytes(&proof.signature)?);
        let text = covered(end, &binding.ok_or_else(wrong)?);
        if !chain.first().is_some_and(|own| has_signed(own, &text, &signature)) {
            return Err(wrong());
        }
        Ok(Certificate { chain, shown_at: UnixTime::now() })
    }
}

/// The text that the side `end` signs. It has the form of TLS 1.3 (RFC 8446, section 4.4.3), so that no signature of
/// this key for anything else fits.
fn covered(end: End, binding: &[u8; 32]) -> Vec<u8> {
    let side: &[u8] = match end {
        End::Dialled => b"surus, certificate of the node that dialled\0",
        End::Accepted => b"surus, certificate of the node that accepted\0",
    };
    [&[b' '; 64][..], side, binding].concat()
}

/// True when the key of this certificate has signed the text.
fn has_signed(certificate: &CertificateDer<'_>, text: &[u8], signature: &[u8]) -> bool {
    let Ok((_, read)) = X509Certificate::from_der(certificate) else { return false };
    let key = read.public_key();
    let bits: &[u8] = &key.subject_public_key.data;
    let all = default_provider().signature_verification_algorithms.mapping;
    let usable = all.iter().filter(|(scheme, _)| SCHEMES.contains(scheme));
    // The first of a scheme is for the kind of key that TLS 1.3 means by it.
    usable.filter_map(|(_, algorithms)| algorithms.first()).any(|algorithm| {
        let is_of_kind = *public_key_to_spki(&algorithm.public_key_alg_id(), bits) == *key.raw;
        is_of_kind && algorithm.verify_signature(bits, text, signature).is_ok()
    })
}

/// True when the certificate has this URI among its names.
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

fn pair(tls: &RaftTls) -> Result<CertifiedKey, Flaw> {
    let RaftTls { certfile, keyfile, keyfile_password, .. } = tls;
    let password = keyfile_password.as_ref();
    let files = Files { section: "raft.tls", certfile, keyfile, password };
    let key = if keyfile == certfile { CERTFILE } else { KEYFILE };
    // Before the two together, so that the error has its place.
    files.private_key().map_err(|problem| Flaw { key, problem })?;
    files.read(&default_provider()).map_err(|problem| Flaw { key: CERTFILE, problem })
}

fn authorities(file: &Path) -> Result<Arc<dyn ClientCertVerifier>, Problem> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(CAFILE, &file.to_string_lossy())?);
    let provider = Arc::new(default_provider());
    let built = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
    built.context(format_args!("{CAFILE}: {}", file.display()))
}

fn is_of_time(error: &Error) -> bool {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    matches!(
        error,
        Error::InvalidCertificate(
            Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. }
        )
    )
}

/// The reason for which a certificate does not count.
fn reason(error: &Error) -> String {
    use CertificateError::{BadSignature, UnknownIssuer};
    match error {
        error if is_of_time(error) => {
            "its time is over, or has not begun by the clock of this host".to_owned()
        }
        Error::InvalidCertificate(UnknownIssuer | BadSignature) => {
            format!("no authority of {CAFILE} has signed it")
        }
        Error::InvalidCertificate(error) => error.to_string(),
        error => error.to_string(),
    }
}

#[cfg(test)]
mod tests;
