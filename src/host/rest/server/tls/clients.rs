//! Verifies client certificates.
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::tls::chain::{Peer, Roots};
use crate::tls::provider::{ALGORITHMS, verify_tls12_signature, verify_tls13_signature};
use surus_pure::problem::{Problem, ResultExt};

/// A verifier that also accepts a certificate that is itself in the trusted set, even if it is
/// marked as a CA. This supports setups that use one self-signed certificate for everything.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    roots: Roots,
    subjects: Vec<DistinguishedName>,
    is_optional: bool,
}

impl ClientVerifier {
    pub(super) fn new(
        known: Vec<CertificateDer<'static>>,
        is_optional: bool,
    ) -> Result<ClientVerifier, Problem> {
        let roots = Roots::new(known, &[]).context("restapi.cafile")?;
        Ok(ClientVerifier { subjects: roots.subjects(), roots, is_optional })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn client_auth_mandatory(&self) -> bool {
        !self.is_optional
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.roots.verify(Peer::Client, own, intermediates, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, own, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, own, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}
