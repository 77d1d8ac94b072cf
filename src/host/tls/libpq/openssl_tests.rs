//! Checks that certificates that OpenSSL accepts are accepted, and only on the same conditions.
use std::time::Duration;

use rustls::version::{TLS12, TLS13};
use rustls::{NamedGroup, ServerConfig, SupportedProtocolVersion};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::*;
use crate::tls::testing::{P256, P521, Pki};

const CA: &str = "basicConstraints=critical,CA:TRUE";
const HOST: &str = "pg.example.com";

/// Verifies a chain with `verify-full`, the given number of days from now.
fn verify(
    chain: &[CertificateDer<'_>],
    options: &[(String, String)],
    host: &str,
    days: u64,
) -> Result<(), Error> {
    let verifier = Verifier::new(Vec::new(), options, SslMode::VerifyFull).expect("valid files");
    let at = Duration::from_secs(UnixTime::now().as_secs() + days * 86_400);
    let name = ServerName::try_from(host).expect("a name");
    let at = UnixTime::since_unix_epoch(at);
    verifier.verify_server_cert(&chain[0], &chain[1..], &name, &[], at).map(drop)
}

#[test]
fn unusual_certificate_needs_its_signer_name_and_validity() {
    let pki = Pki::new();
    for (name, key) in [("root", P256), ("other", P256), ("root521", P521), ("other521", P521)] {
        pki.root(name, key);
    }
    pki.issue("middle", P256, "middle", "root", CA);
    for (issuer, extensions, rest, root, other) in [
        ("root", "", None, "root", "other"),
        ("root", CA, None, "root", "other"),
        ("middle", "", Some("middle"), "root", "other"),
        ("root521 -sha256", "", None, "root521", "other521"),
        ("root521 -sha384", CA, None, "root521", "other521"),
        ("root521 -sha512", "subjectAltName=DNS:pg.example.com", None, "root521", "other521"),
    ] {
        pki.issue("leaf", P256, HOST, issuer, extensions);
        let mut chain = pki.chain(&["leaf"]);
        chain.extend(pki.chain(rest.as_slice()));
        let [root, other] = [root, other].map(|file| pki.options(&[("sslrootcert", file)]));
        assert_eq!(verify(&chain, &root, HOST, 0), Ok(()), "{issuer} {extensions}");
        assert_eq!(verify(&chain, &other, HOST, 0), Err(CertificateError::BadSignature.into()));
        assert!(verify(&chain, &root, "px.example.com", 0).is_err(), "{issuer} {extensions}");
        assert!(verify(&chain, &root, HOST, 31).is_err(), "{issuer} {extensions}");

        let mut altered = chain[0].to_vec();
        let at = altered.windows(3).position(|bytes| bytes == b"pg.").expect("the common name");
        altered[at + 1] = b'x';
        chain[0] = altered.into();
        let refused = verify(&chain, &root, "px.example.com", 0);
        assert_eq!(refused, Err(CertificateError::BadSignature.into()), "{issuer} {extensions}");
    }
}

#[test]
fn only_a_ca_may_issue_and_only_within_its_constraints() {
    let pki = Pki::new();
    pki.root("root", P256);
    let options = pki.options(&[("sslrootcert", "root")]);
    let constrained = |domain| format!("{CA}\nnameConstraints=permitted;DNS:{domain}");
    for (middle, leaf, is_accepted) in [
        ("", "", false),
        ("basicConstraints=CA:FALSE", "", false),
        (constrained("example.com").as_str(), "", true),
        (constrained("example.org").as_str(), "", false),
        (constrained("example.org").as_str(), "subjectAltName=IP:10.0.0.1", false),
        (CA, "basicConstraints=CA:TRUE\nkeyUsage=keyCertSign", false),
        (CA, "basicConstraints=CA:TRUE\nextendedKeyUsage=clientAuth", false),
    ] {
        pki.issue("middle", P256, "middle", "root", middle);
        pki.issue("leaf", P256, HOST, "middle", leaf);
        let verified = verify(&pki.chain(&["leaf", "middle"]), &options, HOST, 0);
        assert_eq!(verified.is_ok(), is_accepted, "{middle}; {leaf}: {verified:?}");
    }
}

#[test]
fn revoked_version_1_certificate_is_rejected() {
    let pki = Pki::new();
    pki.root("root", P256);
    pki.issue("leaf", P256, HOST, "root", "");
    let conf = "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ncrlnumber=number\ndefault_md=sha256";
    for (file, text) in [("conf", conf), ("index", ""), ("number", "01\n")] {
        pki.write(file, text);
    }
    for task in ["-gencrl -out before", "-revoke leaf", "-gencrl -out after"] {
        pki.openssl(&format!("ca -config conf -keyfile root.key -cert root -crldays 3 {task}"));
    }
    let with = |crl| {
        let options = pki.options(&[("sslrootcert", "root"), ("sslcrl", crl)]);
        verify(&pki.chain(&["leaf"]), &options, HOST, 0)
    };
    assert_eq!([with("before"), with("after")], [Ok(()), Err(CertificateError::Revoked.into())]);
}

/// Source: the PostgreSQL manual, "Client Verification of Server Certificates".
#[test]
fn names_match_as_in_libpq() {
    let pki = Pki::new();
    pki.root("root", P256);
    for (cn, alternatives, accepted, rejected) in [
        ("*.example.com", "", "PG.example.com", "a.pg.example.com example.com pg.example.org"),
        ("10.0.0.1", "DNS:pg", "10.0.0.1 pg", "10.0.0.2"),
        ("10.0.0.1", "IP:10.0.0.2,IP:fd00::1", "10.0.0.2 fd00::1", "10.0.0.1 fd00::2"),
        ("pg", "IP:10.0.0.1", "pg 10.0.0.1", "px"),
        ("pg", "DNS:10.0.0.1,DNS:*.0.0.2", "10.0.0.1", "pg 10.0.0.2"),
    ] {
        let extensions = format!("subjectAltName={alternatives}");
        pki.issue("leaf", P256, cn, "root", if alternatives.is_empty() { "" } else { &extensions });
        let leaf = pki.chain(&["leaf"]).remove(0);
        let has = |host| has_name(&leaf, &ServerName::try_from(host).expect("a name")).is_ok();
        assert!(accepted.split(' ').all(has), "{cn} {alternatives}");
        assert!(!rejected.split(' ').any(has), "{cn} {alternatives}");
    }
}

/// Performs a handshake with a server that presents `leaf`, signs with `key` and has one group.
async fn connect(
    pki: &Pki,
    key: &str,
    group: NamedGroup,
    version: &'static SupportedProtocolVersion,
) -> std::io::Result<()> {
    let mut provider = provider();
    provider.kx_groups.retain(|it| it.name() == group);
    let key = provider.key_provider.load_private_key(client_key(&pki.path(key)).expect("a key"));
    let shown = CertifiedKey::new(pki.chain(&["leaf"]), key.expect("a supported key"));
    let server = ServerConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[version])
        .expect("the protocol version is supported")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(shown)));
    let ours = client(&pki.options(&[("sslrootcert", "root")]), SslMode::VerifyFull, None);
    let ours = TlsConnector::from(Arc::new(ours.expect("the file is valid")));
    let (near, far) = tokio::io::duplex(1 << 16);
    let name = ServerName::try_from(HOST).expect("a name");
    let theirs = TlsAcceptor::from(Arc::new(server));
    tokio::join!(theirs.accept(far), ours.connect(name, near)).1.map(drop)
}

#[tokio::test]
async fn handshake_needs_the_key_of_the_certificate() {
    let pki = Pki::new();
    pki.root("root", P256);
    for (key, group) in [(P256, NamedGroup::secp521r1), (P521, NamedGroup::X25519)] {
        pki.issue("leaf", key, HOST, "root", "");
        pki.root("other", key);
        for version in [&TLS12, &TLS13] {
            connect(&pki, "leaf.key", group, version).await.expect("the key matches");
            let error = connect(&pki, "other.key", group, version).await.expect_err("another key");
            let expected = CertificateError::BadSignature.into();
            assert_eq!(limits::tls_error_in(&error), Some(&expected), "{key} {version:?}");
        }
    }
}

#[test]
fn client_certificate_is_loaded_only_with_its_key() {
    let pki = Pki::new();
    pki.root("root", P521);
    let load = |key| {
        let options = pki.options(&[("sslcert", "leaf"), ("sslkey", key)]);
        client(&options, SslMode::Require, None).map(drop)
    };
    for key in [P256, P521] {
        pki.issue("leaf", key, "postgres", "root", "");
        pki.openssl("ec -in leaf.key -out sec1");
        pki.openssl("pkcs8 -topk8 -nocrypt -in leaf.key -outform DER -out der");
        assert_eq!(["leaf.key", "sec1", "der"].map(load), [Ok(()), Ok(()), Ok(())], "{key}");
        assert!(load("root.key").is_err_and(|problem| problem.says("do not match")), "{key}");
    }
    pki.issue("leaf", "ed448", "postgres", "root", "");
    assert!(load("leaf.key").is_err_and(|problem| problem.says("unsupported type; use RSA")));
}
