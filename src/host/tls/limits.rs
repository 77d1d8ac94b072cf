//! Names what OpenSSL supports and Surus does not, each with its remedy.
use std::error::Error as StdError;
use std::io;

use rustls::pki_types::CertificateDer;
use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};
use x509_parser::oid_registry as oid;
use x509_parser::public_key::PublicKey;

use super::certificate::parsed;

const SERVER_KEY: &str = "Surus supports only server keys of the types RSA (2048 to 8192 bits, \
    not RSA-PSS), ECDSA (P-256, P-384 or P-521) and Ed25519; issue the certificate for such a key";

pub(super) const OWN_KEY: &str = "the key is damaged or of an unsupported type; use RSA (2048 to \
    8192 bits, not RSA-PSS), ECDSA (P-256, P-384 or P-521) or Ed25519";

const SIGNATURE: &str = "a certificate or revocation list is signed with an algorithm that Surus \
    does not support, such as SHA-1, or RSA-PSS with a salt longer than the digest; sign it again \
    with SHA-256 (openssl x509 -req -sha256), by a CA with an RSA, ECDSA or Ed25519 key";

const GROUP: &str = "Surus supports only the key exchange groups X25519, prime256v1, secp384r1 \
    and secp521r1; allow one of them";

const PROTOCOL: &str = "Surus supports only TLS 1.2 and 1.3; allow one of them on the server";

const NEGOTIATION: &str = "the server shares no algorithm with Surus; give it an RSA (not \
    RSA-PSS), ECDSA or Ed25519 key, and allow the group X25519, prime256v1, secp384r1 or \
    secp521r1 and an ECDHE cipher with AES-GCM or ChaCha20";

const BAD_SIGNATURE: &str = "check that the root certificate is the one that signed it, and \
    replace any RSA key of fewer than 2048 bits, which Surus does not support";

const CHANNEL_BINDING: &str = "Surus supports `channel_binding: require` only with a certificate \
    that is signed with RSA (not RSA-PSS), or with ECDSA and SHA-256 or SHA-384; sign it again \
    with SHA-256, or use `prefer` with `sslmode: verify-full`";

/// OpenSSL's names of the supported key exchange groups, and of its default list.
const GROUPS: &str = "x25519 prime256v1 secp256r1 p-256 secp384r1 p-384 secp521r1 p-521 default";

/// Returns the TLS error that `error` is or was caused by.
pub(crate) fn tls_error_in<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a Error> {
    if let Some(error) = error.downcast_ref::<Error>() {
        return Some(error);
    }
    // The `source` of an I/O error skips the error that it wraps.
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(wrapped) => tls_error_in(wrapped),
        None => tls_error_in(error.source()?),
    }
}

/// Describes a client's TLS error, with the limit that may have caused it.
pub(crate) fn describe(error: &Error) -> String {
    explain(error).unwrap_or_else(|| error.to_string())
}

/// Like [`describe`], but returns `None` for an error that no limit can cause.
pub(crate) fn explain(error: &Error) -> Option<String> {
    let limit = match error {
        Error::AlertReceived(AlertDescription::ProtocolVersion) => PROTOCOL,
        Error::AlertReceived(
            AlertDescription::HandshakeFailure | AlertDescription::InsufficientSecurity,
        ) => NEGOTIATION,
        Error::PeerIncompatible(PeerIncompatible::ServerDoesNotSupportTls12Or13) => PROTOCOL,
        // These errors print only the bytes of algorithm identifiers.
        Error::InvalidCertificate(
            CertificateError::UnsupportedSignatureAlgorithmContext { .. }
            | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. },
        ) => return Some(SIGNATURE.into()),
        Error::InvalidCertificate(CertificateError::BadSignature) => BAD_SIGNATURE,
        _ => return None,
    };
    Some(format!("{error}; {limit}"))
}

/// Returns the limit that the key in a server's certificate exceeds.
pub(crate) fn of_server_key(certificate: &CertificateDer<'_>) -> Option<&'static str> {
    let parsed = parsed(certificate).ok()?;
    let key = parsed.public_key();
    let curve = key.algorithm.parameters.as_ref().and_then(|it| it.as_oid().ok());
    let curves = [oid::OID_EC_P256, oid::OID_NIST_EC_P384, oid::OID_NIST_EC_P521];
    let is_supported = match key.parsed() {
        Ok(PublicKey::RSA(rsa)) => (2048..=8192).contains(&rsa.key_size()),
        Ok(PublicKey::EC(_)) => curve.is_some_and(|curve| curves.contains(&curve)),
        _ => key.algorithm.algorithm == oid::OID_SIG_ED25519,
    };
    (!is_supported).then_some(SERVER_KEY)
}

/// Returns the limit that prevents channel binding with a server's certificate.
pub(crate) fn of_channel_binding(certificate: &CertificateDer<'_>) -> Option<&'static str> {
    // tokio-postgres-rustls knows the digests of these algorithms only.
    let supported = [
        oid::OID_PKCS1_SHA1WITHRSA,
        oid::OID_PKCS1_SHA256WITHRSA,
        oid::OID_PKCS1_SHA384WITHRSA,
        oid::OID_PKCS1_SHA512WITHRSA,
        oid::OID_SIG_ECDSA_WITH_SHA256,
        oid::OID_SIG_ECDSA_WITH_SHA384,
    ];
    let parsed = parsed(certificate).ok()?;
    (!supported.contains(&parsed.signature_algorithm.algorithm)).then_some(CHANNEL_BINDING)
}

/// Returns the limit that a value of `ssl_ecdh_curve` or `ssl_groups` exceeds.
pub(crate) fn of_groups(list: &str) -> Option<&'static str> {
    let mut names = list.split([':', '/']).map(|name| name.trim_matches([' ', '*', '?']));
    let is_supported = |name: &str| GROUPS.split(' ').any(|it| it.eq_ignore_ascii_case(name));
    (!names.any(is_supported)).then_some(GROUP)
}

/// Returns the limit that a value of `ssl_max_protocol_version` exceeds.
pub(crate) fn of_max_protocol(version: &str) -> Option<&'static str> {
    ["TLSv1", "TLSv1.1"].iter().any(|old| old.eq_ignore_ascii_case(version)).then_some(PROTOCOL)
}
