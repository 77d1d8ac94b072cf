//! Verifies that a certificate is signed by a trusted root, directly or through intermediates.
mod normalized;

use std::sync::Arc;

use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, SignatureVerificationAlgorithm, UnixTime,
};
use rustls::{CertificateError, DistinguishedName, Error, OtherError, RootCertStore};
use webpki::{
    CertRevocationList, EndEntityCert, ExpirationPolicy, KeyUsage, OwnedCertRevocationList,
    RevocationOptionsBuilder,
};

use super::certificate::check_validity;
use super::provider::ALGORITHMS;
use normalized::Normalized;
use surus_pure::problem::{Problem, problem};

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Peer {
    Server,
    Client,
}

/// Trusted root certificates, with the certificate revocation lists (CRLs) that apply.
#[derive(Debug)]
pub(crate) struct Roots {
    certificates: Vec<CertificateDer<'static>>,
    store: RootCertStore,
    /// If there is any CRL, every CA in a chain needs one that has not expired.
    crls: Vec<CertRevocationList<'static>>,
}

impl Roots {
    /// Returns an error if no certificate can be parsed, or if a CRL cannot be used.
    pub(crate) fn new(
        certificates: Vec<CertificateDer<'static>>,
        crls: &[CertificateRevocationListDer<'_>],
    ) -> Result<Roots, Problem> {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(certificates.iter().cloned());
        if store.is_empty() {
            return Err("none of the root certificates can be parsed".into());
        }
        let crls = crls.iter().map(|crl| OwnedCertRevocationList::from_der(crl).map(Into::into));
        let crls = crls.collect::<Result<_, _>>().map_err(|reason| {
            problem!(
                "could not use a certificate revocation list from sslcrl or sslcrldir \
                 ({reason:?}); generate it as a version 2 CRL by setting `crlnumber` in the \
                 configuration of `openssl ca`"
            )
        })?;
        Ok(Roots { certificates, store, crls })
    }

    pub(crate) fn subjects(&self) -> Vec<DistinguishedName> {
        self.store.subjects()
    }

    /// Accepts a certificate that is a root or has a valid chain to one. Does not check its name.
    pub(crate) fn verify(
        &self,
        peer: Peer,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        if self.certificates.iter().any(|root| root.as_ref() == certificate.as_ref()) {
            return check_validity(certificate, now);
        }
        let normalized = Normalized::new(certificate, peer);
        let algorithms: Vec<_> = ALGORITHMS.all.iter().map(|it| normalized.adapt(*it)).collect();
        let algorithms: Vec<_> =
            algorithms.iter().map(|it| it as &dyn SignatureVerificationAlgorithm).collect();
        let crls: Vec<_> = self.crls.iter().collect();
        let revocation = RevocationOptionsBuilder::new(&crls).ok();
        let revocation =
            revocation.map(|it| it.with_expiration_policy(ExpirationPolicy::Enforce).build());
        let usage = match peer {
            Peer::Server => KeyUsage::server_auth(),
            Peer::Client => KeyUsage::client_auth(),
        };
        let leaf = EndEntityCert::try_from(&normalized.certificate).map_err(rustls_error)?;
        let roots = &self.store.roots;
        leaf.verify_for_usage(&algorithms, roots, intermediates, now, usage, revocation, None)
            .map(drop)
            .map_err(rustls_error)
    }
}

fn rustls_error(error: webpki::Error) -> Error {
    use webpki::Error as Cause;
    Error::InvalidCertificate(match error {
        Cause::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        Cause::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        Cause::CrlExpired { time, next_update } => {
            CertificateError::ExpiredRevocationListContext { time, next_update }
        }
        Cause::InvalidCertValidity => CertificateError::Expired,
        Cause::UnknownIssuer => CertificateError::UnknownIssuer,
        Cause::CertRevoked => CertificateError::Revoked,
        Cause::UnknownRevocationStatus => CertificateError::UnknownRevocationStatus,
        Cause::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        Cause::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        Cause::UnsupportedSignatureAlgorithmContext(it)
        | Cause::UnsupportedCrlSignatureAlgorithmContext(it) => {
            CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: it.signature_algorithm_id,
                supported_algorithms: it.supported_algorithms,
            }
        }
        Cause::UnsupportedSignatureAlgorithmForPublicKeyContext(it)
        | Cause::UnsupportedCrlSignatureAlgorithmForPublicKeyContext(it) => {
            CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext {
                signature_algorithm_id: it.signature_algorithm_id,
                public_key_algorithm_id: it.public_key_algorithm_id,
            }
        }
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}
