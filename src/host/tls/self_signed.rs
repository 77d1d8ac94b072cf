//! Generates self-signed certificates.
use std::ops::Range;
use std::time::Duration;

use rcgen::{CertificateParams, DnType, KeyPair, PKCS_ECDSA_P256_SHA256, date_time_ymd};

use crate::os::rng::random_id;

/// A certificate and its key, in PEM format.
#[derive(Clone)]
pub(crate) struct Pair {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

/// Returns a new certificate for `names`. `validity` is in Unix time.
pub(crate) fn generate(names: Vec<String>, validity: Range<u64>) -> Result<Pair, rcgen::Error> {
    let at = |s| date_time_ymd(1970, 1, 1) + Duration::from_secs(s);
    let mut params = CertificateParams::new(names)?;
    // OpenSSL looks certificates up by subject, so each subject must be unique.
    params.distinguished_name.push(DnType::CommonName, format!("surus-{:x}", random_id()));
    (params.not_before, params.not_after) = (at(validity.start), at(validity.end));
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    Ok(Pair { certificate: params.self_signed(&key)?.pem(), key: key.serialize_pem() })
}
