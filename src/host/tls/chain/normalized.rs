//! Presents a peer's certificate to webpki in a form that webpki judges as OpenSSL judges the
//! original.
//!
//! - Version 1 becomes version 3. `openssl x509 -req` before 3.2 writes version 1 by default.
//! - The CA flag, which `openssl req -x509` sets by default, is removed if the key may sign
//!   handshakes.
//! - A server's common name becomes an alternative name if there is no DNS name, so that the name
//!   constraints of its CAs apply to it.
//!
//! The issuer signed the original, so the signature is verified against the original bytes. webpki
//! performs all other checks unchanged. Intermediate certificates are never normalized.
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, DnsName, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_cert::der::asn1::{Ia5String, OctetString};
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::{self, Decode, Encode};
use x509_cert::ext::Extension;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, KeyUsage, SubjectAltName};
use x509_cert::{Certificate, TbsCertificate, Version};

use super::Peer;
use crate::tls::certificate::{common_name, parsed};

#[derive(Debug)]
pub(super) struct Normalized {
    /// The normalized certificate, with the signature of the original.
    pub(super) certificate: CertificateDer<'static>,
    /// The signed parts of the normalized and of the original certificate.
    bodies: Option<(Vec<u8>, Vec<u8>)>,
}

impl Normalized {
    /// Normalizes the certificate, or keeps it as it is if it cannot be re-encoded exactly.
    pub(super) fn new(original: &CertificateDer<'_>, peer: Peer) -> Normalized {
        let unchanged = || Normalized { certificate: original.clone().into_owned(), bodies: None };
        normalize(original, peer).unwrap_or_else(|_| unchanged())
    }

    /// Returns `algorithm`, adapted to verify this certificate's signature.
    pub(super) fn adapt(
        &self,
        algorithm: &'static dyn SignatureVerificationAlgorithm,
    ) -> Adapted<'_> {
        Adapted { algorithm, normalized: self }
    }
}

fn normalize(original: &CertificateDer<'_>, peer: Peer) -> der::Result<Normalized> {
    let mut certificate = Certificate::from_der(original)?;
    // An exact round trip proves that the decoded fields are those that were signed.
    if certificate.to_der()? != original.as_ref() {
        return Err(der::ErrorKind::Failed.into());
    }
    let body = &mut certificate.tbs_certificate;
    let signed = body.to_der()?;
    body.version = Version::V3;
    if body.get::<KeyUsage>()?.is_none_or(|(_, usage)| usage.digital_signature()) {
        remove::<BasicConstraints>(body);
    }
    if let Some(name) = host_in_subject(original).filter(|_| peer == Peer::Server) {
        add_missing_dns_name(body, &name)?;
    }
    let bodies = Some((body.to_der()?, signed));
    Ok(Normalized { certificate: certificate.to_der()?.into(), bodies })
}

/// Returns the common name if it is a qualified host name, which OpenSSL subjects to constraints.
fn host_in_subject(certificate: &CertificateDer<'_>) -> Option<String> {
    let parsed = parsed(certificate).ok()?;
    let name = common_name(&parsed)?;
    let is_host = DnsName::try_from(name.strip_prefix("*.").unwrap_or(name)).is_ok();
    (is_host && name.contains('.')).then(|| name.to_owned())
}

fn add_missing_dns_name(body: &mut TbsCertificate, name: &str) -> der::Result<()> {
    let mut names = body.get::<SubjectAltName>()?.map(|(_, names)| names.0).unwrap_or_default();
    if names.iter().any(|name| matches!(name, GeneralName::DnsName(_))) {
        return Ok(());
    }
    names.push(GeneralName::DnsName(Ia5String::new(name)?));
    let extn_value = OctetString::new(SubjectAltName(names).to_der()?)?;
    remove::<SubjectAltName>(body);
    let extension = Extension { extn_id: SubjectAltName::OID, critical: false, extn_value };
    body.extensions.get_or_insert_default().push(extension);
    Ok(())
}

fn remove<T: AssociatedOid>(body: &mut TbsCertificate) {
    if let Some(extensions) = &mut body.extensions {
        extensions.retain(|extension| extension.extn_id != T::OID);
    }
}

/// An algorithm that verifies the original certificate when it is given the normalized one.
#[derive(Debug)]
pub(super) struct Adapted<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    normalized: &'a Normalized,
}

impl SignatureVerificationAlgorithm for Adapted<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let signed = match &self.normalized.bodies {
            Some((normalized, original)) if normalized == message => original.as_slice(),
            _ => message,
        };
        self.algorithm.verify_signature(public_key, signed, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
