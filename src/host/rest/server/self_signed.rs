//! The REST API's self-signed certificate, generated if `restapi.certfile` is not set (SEC-21).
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
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustls::client::verify_server_name;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::os::{clock, private_file};
use crate::state_files::REST_CERTIFICATE;
use crate::tls::libpq::{check_validity, expires_at, fingerprint};
use crate::tls::self_signed;
use surus_pure::config::Config;
use surus_pure::problem::{Problem, ResultExt, problem};

const DAY_S: u64 = 24 * 3600;
const VALIDITY_S: u64 = 3650 * DAY_S;
/// How long before its expiry the certificate is renewed, in seconds.
const RENEWAL_S: u64 = 365 * DAY_S;

/// The current self-signed certificate, which is renewed when it nears expiry.
#[derive(Debug)]
pub struct OwnCertificate {
    path: PathBuf,
    names: Vec<ServerName<'static>>,
    cached: Mutex<Cached>,
    /// Held while a new certificate is generated.
    renewal: Mutex<()>,
}

/// A certificate and the properties that the node publishes in every HA loop iteration.
#[derive(Debug)]
struct Cached {
    key: Arc<CertifiedKey>,
    fingerprint: Option<String>,
    expires_at: Option<i64>,
}

impl Cached {
    fn new(key: Arc<CertifiedKey>) -> Cached {
        let first = key.cert.first();
        Cached { fingerprint: first.map(fingerprint), expires_at: first.and_then(expires_at), key }
    }
}

impl OwnCertificate {
    /// Loads or generates the certificate in `raft.data_dir`. Returns `None` if that is missing.
    ///
    /// # Errors
    /// Returns an error if a certificate cannot be generated or an existing file cannot be read.
    pub fn of(config: &Config) -> Result<Option<OwnCertificate>, Problem> {
        let dir = &config.raft.data_dir;
        if !dir.try_exists().context(format_args!("raft.data_dir: {}", dir.display()))? {
            return Ok(None);
        }
        let (path, names) = (dir.join(REST_CERTIFICATE), names(config));
        let cached = Mutex::new(Cached::new(load_or_generate(&path, &names, clock::epoch_s())?));
        Ok(Some(OwnCertificate { path, names, cached, renewal: Mutex::default() }))
    }

    /// Returns the fingerprint by which the other members identify this node's REST API.
    pub fn fingerprint(&self) -> Option<String> {
        self.cached().fingerprint.clone()
    }

    /// Returns the last second (Unix time) at which the certificate is valid.
    pub(crate) fn expires_at(&self) -> Option<i64> {
        self.cached().expires_at
    }

    fn current(&self, now_s: u64) -> Arc<CertifiedKey> {
        let cached = self.cached().key.clone();
        if is_fresh(&cached, now_s) {
            return cached;
        }
        // Serialize renewals. Otherwise the file and the presented certificate could differ.
        let _lock = self.renewal.lock().unwrap_or_else(PoisonError::into_inner);
        match load_or_generate(&self.path, &self.names, now_s) {
            Ok(fresh) => {
                *self.cached() = Cached::new(fresh.clone());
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
    fn cached(&self) -> MutexGuard<'_, Cached> {
        self.cached.lock().unwrap_or_else(PoisonError::into_inner)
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

/// Generates and saves a certificate and key. If saving fails, they are used until the next start.
fn generate(
    path: &Path,
    names: &[ServerName<'static>],
    now_s: u64,
) -> Result<CertifiedKey, Problem> {
    const GENERATION_FAILED: &str = "could not generate a certificate for the REST API";
    // Also include the host name. Every new container changes it, so that triggers no renewal.
    let own = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let own = ServerName::try_from(own).ok().filter(|own| !names.contains(own));
    let names = names.iter().chain(&own).map(|name| name.to_str().into_owned());
    let validity = now_s.saturating_sub(DAY_S)..now_s + VALIDITY_S;
    let pair = self_signed::generate(names.collect(), validity).context(GENERATION_FAILED)?;
    let text = pair.certificate + &pair.key;
    let file = path.display();
    match private_file::write_durably(path, &text) {
        Ok(()) => tracing::info!(%file, "generated a new certificate for the REST API"),
        Err(error) => {
            tracing::warn!(%file, %error, "could not save the REST API certificate; it will change at the next restart");
        }
    }
    parse_pair(text.as_bytes()).ok_or_else(|| GENERATION_FAILED.into())
}

#[cfg(test)]
mod tests;
