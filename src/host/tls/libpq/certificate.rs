//! Reads the validity period, the names and the fingerprint of a certificate.
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, Error};
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, X509Certificate};

use surus_pure::config::is_loopback;

pub(super) fn parsed<'a>(
    certificate: &'a CertificateDer<'_>,
) -> Result<X509Certificate<'a>, Error> {
    let bad = |_| Error::InvalidCertificate(CertificateError::BadEncoding);
    X509Certificate::from_der(certificate.as_ref()).map(|(_, it)| it).map_err(bad)
}

/// Checks that the certificate is valid at the time `now`.
pub(crate) fn check_validity(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), Error> {
    let validity = parsed(certificate)?.validity().clone();
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < validity.not_before.timestamp() {
        return Err(Error::InvalidCertificate(CertificateError::NotValidYet));
    }
    if now > validity.not_after.timestamp() {
        return Err(Error::InvalidCertificate(CertificateError::Expired));
    }
    Ok(())
}

/// Returns the last second (Unix time) at which the certificate is valid, or `None` if unparsable.
pub(crate) fn expires_at(certificate: &CertificateDer<'_>) -> Option<i64> {
    parsed(certificate).ok().map(|it| it.validity().not_after.timestamp())
}

/// Returns the SHA-256 fingerprint in hexadecimal, without the colons that `openssl x509
/// -fingerprint -sha256` prints.
pub(crate) fn fingerprint(certificate: &CertificateDer<'_>) -> String {
    Sha256::digest(certificate).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Checks the server name as libpq does: against the subject alternative names or, if there are
/// none, against the common name.
pub(super) fn has_name(
    certificate: &CertificateDer<'_>,
    name: &ServerName<'_>,
) -> Result<(), Error> {
    let text = name.to_str();
    let same = if is_loopback(&text) { LOOPBACK.as_slice() } else { &[] };
    let same = same.iter().filter_map(|name| ServerName::try_from(*name).ok());
    let first = has_one_name(certificate, name);
    if first.is_ok() || same.into_iter().any(|name| has_one_name(certificate, &name).is_ok()) {
        return Ok(());
    }
    first
}

/// Loopback names, which are treated as equivalent.
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

fn has_one_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    let by_alternatives = rustls::server::ParsedCertificate::try_from(certificate)
        .and_then(|own| rustls::client::verify_server_name(&own, name));
    if by_alternatives.is_ok() {
        return Ok(());
    }
    let parsed = parsed(certificate)?;
    let alternatives = parsed.subject_alternative_name().ok().flatten();
    let common = parsed.subject().iter_common_name().find_map(|name| name.as_str().ok());
    let same = common.is_some_and(|common| common.eq_ignore_ascii_case(&name.to_str()));
    if alternatives.is_none() && same { Ok(()) } else { by_alternatives }
}
