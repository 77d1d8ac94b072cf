//! The self-signed certificate that a node generates for its REST API if `restapi.certfile` is not
//! set (SEC-21).
//!
//! Clients trust the certificate through a copy of its file, so every new certificate must be
//! distributed to them. It is therefore valid for ten years, and is replaced early only if the
//! node's addresses change.
//!
//! There is deliberately no cluster-wide certificate authority. Its key could impersonate every
//! node and would have to be protected on all of them.
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
use rustls::SignatureScheme;
use rustls::client::verify_server_name;
use rustls::crypto::ring::default_provider;
use rustls::crypto::ring::sign::any_ecdsa_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, ServerName, UnixTime};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use x509_cert::der::asn1::{BitString, GeneralizedTime, Ia5String, UtcTime};
use x509_cert::der::oid::db::rfc5912::ECDSA_WITH_SHA_256;
use x509_cert::der::{self, Decode, Encode};
use x509_cert::ext::AsExtension;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::name::Name;
use x509_cert::serial_number::SerialNumber;
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};
use x509_cert::time::{Time, Validity};
use x509_cert::{Certificate, TbsCertificate, Version};

use crate::os::rng::random_id;
use crate::os::{clock, private_file};
use crate::tls::libpq::{check_validity, fingerprint};
use surus_pure::config::Config;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Name of the file in `raft.data_dir` that contains the certificate and its key.
const NAME: &str = "rest.pem";
const DAY_S: u64 = 24 * 3600;
const VALIDITY_S: u64 = 3650 * DAY_S;
/// How long before its expiry the certificate is renewed, in seconds.
const RENEWAL_S: u64 = 365 * DAY_S;

/// The current self-signed certificate, which is renewed when it nears expiry.
#[derive(Debug)]
pub struct OwnCertificate {
    path: PathBuf,
    names: Vec<ServerName<'static>>,
    cached: Mutex<Arc<CertifiedKey>>,
    /// Held while a new certificate is generated.
    renewal: Mutex<()>,
}

impl OwnCertificate {
    /// Loads the certificate from `raft.data_dir`, or generates a new one. Returns `None` if the
    /// directory does not exist.
    ///
    /// # Errors
    /// Returns an error if a certificate cannot be generated or an existing file cannot be read.
    pub fn of(config: &Config) -> Result<Option<OwnCertificate>, Problem> {
        let dir = &config.raft.data_dir;
        if !dir.try_exists().context(format_args!("raft.data_dir: {}", dir.display()))? {
            return Ok(None);
        }
        let (path, names) = (dir.join(NAME), names(config));
        let cached = Mutex::new(load_or_generate(&path, &names, clock::epoch_s())?);
        Ok(Some(OwnCertificate { path, names, cached, renewal: Mutex::default() }))
    }

    /// Returns the fingerprint by which the other members identify this node's REST API.
    pub fn fingerprint(&self) -> Option<String> {
        self.cached().cert.first().map(fingerprint)
    }

    fn current(&self, now_s: u64) -> Arc<CertifiedKey> {
        let cached = self.cached();
        if is_fresh(&cached, now_s) {
            return cached;
        }
        // Serialize renewals. Otherwise the file could contain one certificate while clients are
        // presented another.
        let _lock = self.renewal.lock().unwrap_or_else(PoisonError::into_inner);
        match load_or_generate(&self.path, &self.names, now_s) {
            Ok(fresh) => {
                *self.cached.lock().unwrap_or_else(PoisonError::into_inner) = fresh.clone();
                fresh
            }
            Err(problem) => {
                tracing::error!(%problem, "could not renew the REST API certificate; keeping the previous one");
                cached
            }
        }
    }

    /// Returns the cached certificate. This lock is never held during disk I/O, because the node
    /// reads the fingerprint whenever it collects its facts.
    pub(crate) fn cached(&self) -> Arc<CertifiedKey> {
        self.cached.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl ResolvesServerCert for OwnCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current(clock::epoch_s()))
    }
}

/// Returns this node's configured host names and addresses, plus the loopback names.
fn names(config: &Config) -> Vec<ServerName<'static>> {
    let restapi = &config.restapi;
    let configured = [restapi.connect_address.host.clone(), restapi.listen.host.clone()];
    let loopback = ["localhost", "127.0.0.1", "::1"].map(String::from);
    let is_any = |name: &String| name.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
    let all: BTreeSet<String> =
        configured.into_iter().chain(loopback).filter(|it| !is_any(it)).collect();
    // Names in a certificate have no trailing dot.
    let all = all.iter().map(|name| name.trim_end_matches('.').to_owned());
    all.filter_map(|name| ServerName::try_from(name).ok()).collect()
}

/// Returns true if the certificate is valid now and not yet due for renewal.
fn is_fresh(cached: &CertifiedKey, now_s: u64) -> bool {
    let at = |s: u64| UnixTime::since_unix_epoch(Duration::from_secs(s));
    let is_valid_at = |s| cached.cert.first().is_some_and(|own| check_validity(own, at(s)).is_ok());
    is_valid_at(now_s) && is_valid_at(now_s + RENEWAL_S)
}

fn has_names(cached: &CertifiedKey, names: &[ServerName<'static>]) -> bool {
    let Some(own) = cached.cert.first() else { return false };
    let Ok(own) = ParsedCertificate::try_from(own) else { return false };
    names.iter().all(|name| verify_server_name(&own, name).is_ok())
}

fn load_or_generate(
    path: &Path,
    names: &[ServerName<'static>],
    now_s: u64,
) -> Result<Arc<CertifiedKey>, Problem> {
    let kept = stored(path)?.filter(|kept| is_fresh(kept, now_s) && has_names(kept, names));
    kept.map_or_else(|| generate(path, names, now_s), Ok).map(Arc::new)
}

/// Reads the certificate and key from the file. Returns `None` if this OS user has not written one.
/// An unreadable file is an error and is not replaced, because clients may trust its certificate.
fn stored(path: &Path) -> Result<Option<CertifiedKey>, Problem> {
    let text = private_file::read(path).map_err(|error| {
        let file = path.display();
        problem!(
            "{file}: {error}; make it readable, or move it aside so that a new certificate is \
             generated"
        )
    })?;
    Ok(text.and_then(|text| parse_pair(text.as_bytes())))
}

fn parse_pair(text: &[u8]) -> Option<CertifiedKey> {
    let certificate = CertificateDer::from_pem_slice(text).ok()?;
    let key = PrivateKeyDer::from_pem_slice(text).ok()?;
    CertifiedKey::from_der(vec![certificate], key, &default_provider()).ok()
}

/// Generates a certificate and key and writes them to the file. If the write fails, they are used
/// until the next start.
fn generate(
    path: &Path,
    names: &[ServerName<'static>],
    now_s: u64,
) -> Result<CertifiedKey, Problem> {
    const GENERATION_FAILED: &str = "could not generate a certificate for the REST API";
    let generated =
        EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &SystemRandom::new());
    let key = PrivatePkcs8KeyDer::from(generated.context(GENERATION_FAILED)?.as_ref().to_vec());
    // Also include the machine's host name. It differs in every new container, so a change does not
    // trigger a new certificate.
    let own = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let own = ServerName::try_from(own).ok().filter(|own| !names.contains(own));
    let names: Vec<_> = names.iter().cloned().chain(own).collect();
    let certificate = certificate(&key, &names, now_s).context(GENERATION_FAILED)?;
    let text = pem("CERTIFICATE", &certificate) + &pem("PRIVATE KEY", key.secret_pkcs8_der());
    let file = path.display();
    match private_file::write_durably(path, &text) {
        Ok(()) => tracing::info!(%file, "generated a new certificate for the REST API"),
        Err(error) => {
            tracing::warn!(%file, %error, "could not save the REST API certificate; it will change at the next restart");
        }
    }
    let chain = vec![CertificateDer::from(certificate)];
    CertifiedKey::from_der(chain, key.into(), &default_provider()).context(GENERATION_FAILED)
}

/// Returns a DER certificate that is self-signed with this key.
fn certificate(
    key: &PrivatePkcs8KeyDer<'_>,
    names: &[ServerName<'_>],
    now_s: u64,
) -> Result<Vec<u8>, Problem> {
    let key = any_ecdsa_type(&PrivateKeyDer::from(key.clone_key())).context("loading the key")?;
    let public = key.public_key().ok_or("the key has no public part")?;
    let unsigned =
        unsigned(public.as_ref(), names, now_s).context("encoding the names and dates")?;
    let signer = key.choose_scheme(&[SignatureScheme::ECDSA_NISTP256_SHA256]);
    let signer = signer.ok_or("the key does not support ECDSA P-256")?;
    let signed = signer
        .sign(&unsigned.to_der().context("encoding the certificate")?)
        .context("signing the certificate")?;
    let signed_certificate = Certificate {
        signature_algorithm: unsigned.signature.clone(),
        tbs_certificate: unsigned,
        signature: BitString::from_bytes(&signed).context("encoding the signature")?,
    };
    signed_certificate.to_der().context("encoding the certificate")
}

fn unsigned(public: &[u8], names: &[ServerName<'_>], now_s: u64) -> der::Result<TbsCertificate> {
    let number = random_id();
    // OpenSSL looks certificates up by subject, so each subject must be unique.
    let subject: Name = format!("CN=surus-{number:x}").parse()?;
    let names = SubjectAltName(names.iter().filter_map(general_name).collect());
    Ok(TbsCertificate {
        version: Version::V3,
        serial_number: SerialNumber::from(number),
        signature: AlgorithmIdentifierOwned { oid: ECDSA_WITH_SHA_256, parameters: None },
        issuer: subject.clone(),
        validity: Validity {
            not_before: time(now_s.saturating_sub(DAY_S))?,
            not_after: time(now_s + VALIDITY_S)?,
        },
        subject_public_key_info: SubjectPublicKeyInfoOwned::from_der(public)?,
        issuer_unique_id: None,
        subject_unique_id: None,
        extensions: Some(vec![names.to_extension(&subject, &[])?]),
        subject,
    })
}

fn general_name(name: &ServerName<'_>) -> Option<GeneralName> {
    match name {
        ServerName::DnsName(name) => {
            let text: &str = name.as_ref();
            Ia5String::new(text).ok().map(GeneralName::DnsName)
        }
        ServerName::IpAddress(ip) => Some(GeneralName::from(IpAddr::from(*ip))),
        _ => None,
    }
}

/// Encodes a time as UTCTime through 2049 and as GeneralizedTime from 2050 (RFC 5280, section
/// 4.1.2.5).
fn time(at_s: u64) -> der::Result<Time> {
    let at = Duration::from_secs(at_s);
    match UtcTime::from_unix_duration(at) {
        Ok(time) => Ok(Time::UtcTime(time)),
        Err(_) => GeneralizedTime::from_unix_duration(at).map(Time::GeneralTime),
    }
}

fn pem(label: &str, der: &[u8]) -> String {
    let text = BASE64_STANDARD.encode(der);
    let lines = text.as_bytes().chunks(64).map(String::from_utf8_lossy);
    let body: String = lines.flat_map(|line| [line, "\n".into()]).collect();
    format!("-----BEGIN {label}-----\n{body}-----END {label}-----\n")
}

#[cfg(test)]
mod tests;
