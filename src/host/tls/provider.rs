//! The cryptographic algorithms for TLS with PostgreSQL and with REST clients: those of ring, and
//! the curve P-521, which OpenSSL supports and ring lacks.
mod secp521r1;

use std::sync::{Arc, LazyLock};

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::ring::{default_provider, sign};
use rustls::crypto::{
    CryptoProvider, KeyProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer,
};
use rustls::sign::SigningKey;
use rustls::{CertificateError, DigitallySignedStruct, Error, PeerMisbehaved, SignatureScheme};
use webpki::RawPublicKeyEntity;

use super::certificate::parsed;

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// The signature algorithms. P-521 comes last, so that it is negotiated only where it is needed.
pub(crate) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let ring = default_provider().signature_verification_algorithms;
    let [sha256, sha384, sha512] = secp521r1::VERIFIERS.each_ref().map(|it| it as Algorithm);
    let extended = |known: &[Algorithm], more: &[Algorithm]| -> &'static [Algorithm] {
        [known, more].concat().leak()
    };
    // In TLS 1.2 a scheme does not determine the curve. TLS 1.3 uses only the first algorithm.
    let mapping = ring.mapping.iter().map(|&(scheme, known)| match scheme {
        SignatureScheme::ECDSA_NISTP256_SHA256 => (scheme, extended(known, &[sha256])),
        SignatureScheme::ECDSA_NISTP384_SHA384 => (scheme, extended(known, &[sha384])),
        _ => (scheme, known),
    });
    let mapping = mapping.chain([(secp521r1::SCHEME, extended(&[], &[sha512]))]);
    let all = extended(ring.all, &[sha256, sha384, sha512]);
    WebPkiSupportedAlgorithms { all, mapping: mapping.collect::<Vec<_>>().leak() }
});

/// Returns ring's provider, extended by P-521.
pub(crate) fn provider() -> CryptoProvider {
    let mut provider = default_provider();
    provider.kx_groups.push(&secp521r1::Group);
    provider.signature_verification_algorithms = *ALGORITHMS;
    provider.key_provider = &Keys;
    provider
}

#[derive(Debug)]
struct Keys;

impl KeyProvider for Keys {
    fn load_private_key(&self, key: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        sign::any_supported_type(&key).or_else(|error| secp521r1::signing_key(&key).ok_or(error))
    }
}

/// Verifies a TLS 1.2 handshake signature. Unlike the function of rustls, this reads only the
/// public key, and therefore accepts a version 1 certificate.
pub(crate) fn verify_tls12_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let found = ALGORITHMS.mapping.iter().find(|(scheme, _)| *scheme == signed.scheme);
    let (_, algorithms) = found.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    let key = public_key(certificate)?;
    let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
    let verifies = |it: &Algorithm| key.verify_signature(*it, message, signed.signature()).is_ok();
    match algorithms.iter().any(verifies) {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(CertificateError::BadSignature.into()),
    }
}

/// Like [`verify_tls12_signature`], for TLS 1.3.
pub(crate) fn verify_tls13_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signed, &ALGORITHMS)
}

/// Returns the certificate's public key with its algorithm.
pub(super) fn public_key(
    certificate: &CertificateDer<'_>,
) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    Ok(parsed(certificate)?.public_key().raw.to_vec().into())
}
