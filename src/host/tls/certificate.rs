//! Reads the validity period, the names and the fingerprint of a certificate.
use std::net::IpAddr;

use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, Error};
use sha2::{Digest, Sha256};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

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

/// Checks the server name as libpq does: against the subject alternative names or, if none has
/// the type of `name` (DNS name or IP address), against the common name.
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
    let parsed = parsed(certificate)?;
    let host = name.to_str();
    let host = host.strip_suffix('.').unwrap_or(&host);
    let address = host.parse::<IpAddr>().ok();
    let extension = parsed.subject_alternative_name().map_err(|_| CertificateError::BadEncoding)?;
    let mut presented = Vec::new();
    let mut uses_common_name = true;
    for alternative in extension.iter().flat_map(|it| &it.value.general_names) {
        match alternative {
            GeneralName::DNSName(name) => {
                uses_common_name &= address.is_some();
                presented.push((*name).to_owned());
            }
            GeneralName::IPAddress(bytes) => {
                uses_common_name &= address.is_none();
                presented.extend(ip_address(bytes).map(|it| it.to_string()));
            }
            _ => {}
        }
    }
    presented.extend(common_name(&parsed).filter(|_| uses_common_name).map(str::to_owned));
    // A wildcard matches exactly one label of a host name, and never matches an IP address.
    let domain = host.split_once('.').filter(|_| address.is_none()).map(|(_, domain)| domain);
    let matches = |pattern: &String| match pattern.strip_prefix("*.").zip(domain) {
        Some((wanted, domain)) => wanted.eq_ignore_ascii_case(domain),
        None => pattern.eq_ignore_ascii_case(host),
    };
    if presented.iter().any(matches) {
        return Ok(());
    }
    Err(CertificateError::NotValidForNameContext { expected: name.to_owned(), presented }.into())
}

fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

pub(super) fn common_name<'a>(certificate: &'a X509Certificate<'_>) -> Option<&'a str> {
    certificate.subject().iter_common_name().find_map(|name| name.as_str().ok())
}
