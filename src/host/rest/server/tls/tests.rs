use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use tokio_rustls::TlsConnector;

use super::*;
use crate::tls::libpq::{SslMode, client};
use crate::tls::testing::{P256, P521, Pki};
use surus_pure::config::load;

fn pair(at: &Path, name: &str) -> ServerTls {
    pair_valid_for(at, name, "30")
}

fn pair_valid_for(at: &Path, name: &str, days: &str) -> ServerTls {
    let (certfile, keyfile) = (at.join(name), at.join(format!("{name}.key")));
    let output = Command::new("openssl")
        .args(["req", "-new", "-x509", "-nodes", "-subj", "/CN=rest", "-days", days, "-out"])
        .arg(&certfile)
        .arg("-keyout")
        .arg(&keyfile)
        .output();
    assert!(output.expect("openssl").status.success());
    ServerTls { certfile, keyfile, ..ServerTls::default() }
}

/// Spec: SEC-29.
#[test]
fn replaced_certificate_takes_effect_with_its_key() {
    let at = tempfile::tempdir().expect("a directory");
    let (used, next) = (pair(at.path(), "used"), pair(at.path(), "next"));
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let served = Certificate::of(&used, &provider).expect("a pair");
    let before = served.current().cert.clone();
    fs::rename(&next.certfile, &used.certfile).expect("rename succeeds");
    assert_eq!(served.current().cert, before, "the matching key is still missing");
    fs::rename(&next.keyfile, &used.keyfile).expect("rename succeeds");
    assert_ne!(served.current().cert, before);
}

/// Otherwise an expiry alert for the previous certificate would never clear.
/// Spec: SEC-29.
#[test]
fn reported_expiry_follows_certificate_in_use() {
    let at = tempfile::tempdir().expect("a directory");
    let (used, next) = (pair(at.path(), "used"), pair_valid_for(at.path(), "next", "90"));
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let served = Certificate::of(&used, &provider).expect("a pair");
    let before = served.ends_at().expect("the certificate has an expiry time");
    fs::rename(&next.certfile, &used.certfile).expect("rename succeeds");
    fs::rename(&next.keyfile, &used.keyfile).expect("rename succeeds");
    assert_eq!(Some(before), served.ends_at(), "the files have not been reloaded yet");
    served.current();
    let days =
        (served.ends_at().expect("the certificate has an expiry time") - before + 3600) / 86_400;
    assert_eq!(days, 60);
}

/// Clients connect continuously while each pair is overwritten in place, with the certificate only
/// half written at first.
/// Spec: SEC-29.
#[test]
fn clients_get_complete_pair_during_rotation() {
    let at = tempfile::tempdir().expect("a directory");
    let (used, other) = (pair(at.path(), "used"), pair(at.path(), "other"));
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let texts = [&used, &other].map(|pair| {
        let read = |path: &Path| fs::read(path).expect("there");
        let chain = certificates("certfile", &pair.certfile.display().to_string());
        (read(&pair.certfile), read(&pair.keyfile), chain.expect("a certificate"))
    });
    let served = Certificate::of(&used, &provider).expect("a pair");
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                while !stop.load(SeqCst) {
                    let presented = served.current().cert.clone();
                    assert!(texts.iter().any(|(.., chain)| *chain == presented));
                    std::thread::sleep(Duration::from_micros(200));
                }
            });
        }
        for round in 1..=100 {
            let (cert, key, chain) = &texts[round % 2];
            fs::write(&used.certfile, &cert[..cert.len() / 2]).expect("written");
            fs::write(&used.keyfile, key).expect("written");
            served.current();
            fs::write(&used.certfile, cert).expect("written");
            let presented = served.current().cert.clone();
            if presented != *chain {
                stop.store(true, SeqCst);
                panic!("change {round} went unnoticed");
            }
        }
        stop.store(true, SeqCst);
    });
}

#[test]
fn directly_trusted_client_certificate_still_expires() {
    let at = tempfile::tempdir().expect("a directory");
    let own = pair(at.path(), "client").certfile;
    let own = certificates("cafile", &own.display().to_string()).expect("a certificate");
    let clients = ClientVerifier::new(own.clone(), false).expect("the verifier is created");
    let is_accepted = |at| clients.verify_client_cert(&own[0], &[], at).is_ok();
    let now = UnixTime::now();
    assert!(is_accepted(now));
    let next_year = std::time::Duration::from_secs(now.as_secs() + 365 * 24 * 3600);
    assert!(!is_accepted(UnixTime::since_unix_epoch(next_year)));
}

/// Certificates are public and can be created by any party, so only the key and the issuer identify
/// a client.
/// Spec: SEC-20.
#[tokio::test]
async fn client_needs_private_key_and_trusted_issuer() {
    let at = tempfile::tempdir().expect("a directory");
    let (known, other) = (pair(at.path(), "known"), pair(at.path(), "other"));
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let chain = |of: &ServerTls| {
        certificates("certfile", &of.certfile.display().to_string()).expect("a certificate")
    };
    let presented = |of: &ServerTls, with: &ServerTls| {
        let key = PrivateKeyDer::from_pem_file(&with.keyfile).expect("a key");
        let key = provider.key_provider.load_private_key(key).expect("the key is a signing key");
        Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain(of), key)))
    };
    let cases = [(&known, &known, true), (&known, &other, false), (&other, &other, false)];
    for version in [&TLS12, &TLS13] {
        for (of, with, is_accepted) in cases {
            let clients =
                ClientVerifier::new(chain(&known), false).expect("the verifier is created");
            let ours = ServerConfig::builder_with_provider(provider.clone())
                .with_protocol_versions(&[version])
                .expect("the TLS version is supported")
                .with_client_cert_verifier(Arc::new(clients))
                .with_cert_resolver(presented(&known, &known));
            let ours = TlsAcceptor::from(Arc::new(ours));
            let mut theirs = client(&[], SslMode::Prefer, None).expect("any server is trusted");
            theirs.client_auth_cert_resolver = presented(of, with);
            let theirs = TlsConnector::from(Arc::new(theirs));
            let (client_stream, server_stream) = tokio::io::duplex(1 << 16);
            let name = ServerName::try_from("node").expect("a name");
            let (opened, _) =
                tokio::join!(ours.accept(server_stream), theirs.connect(name, client_stream));
            assert_eq!(opened.is_ok(), is_accepted, "{version:?}");
        }
    }
}

/// `openssl x509 -req` before 3.2 writes such certificates by default.
#[tokio::test]
async fn version_1_certificates_work_on_both_sides() {
    let pki = Pki::new();
    pki.root("root", P256);
    pki.root("other", P256);
    pki.issue("node", P521, "node", "root", "");
    let [certfile, keyfile, cafile] = ["node", "node.key", "root"].map(|it| pki.path(it).into());
    let (cafile, verify_client) = (Some(cafile), VerifyClient::Required);
    let config = ServerTls { certfile, keyfile, cafile, verify_client, ..ServerTls::default() };
    let ours = TlsAcceptor::from(Arc::new(server(&config).expect("the files are valid").0));
    for (issuer, is_accepted) in [("root", true), ("other", false), ("root -days -1", false)] {
        pki.issue("user", P256, "user", issuer, "");
        let files = [("sslrootcert", "root"), ("sslcert", "user"), ("sslkey", "user.key")];
        let theirs = client(&pki.options(&files), SslMode::VerifyFull, None);
        let theirs = TlsConnector::from(Arc::new(theirs.expect("the files are valid")));
        let (near, far) = tokio::io::duplex(1 << 16);
        let name = ServerName::try_from("node").expect("a name");
        let (opened, _) = tokio::join!(ours.accept(far), theirs.connect(name, near));
        assert_eq!(opened.is_ok(), is_accepted, "{issuer}");
    }
}

/// Otherwise clients that trust the self-signed certificate would be refused or use plain text.
#[test]
fn failed_reload_keeps_previous_tls_settings() {
    let at = tempfile::tempdir().expect("a directory");
    let text = "scope: s\nname: n1\nraft: {data_dir: /r, self_addr: 127.0.0.1:2380}\n\
                restapi: {listen: 127.0.0.1:8008}\n";
    let mut config =
        load("surus.yml".as_ref(), text, &Default::default()).expect("the configuration is valid");
    config.raft.data_dir = at.path().to_owned();
    let mut broken = config.clone();
    // No file system accepts a name of this length, so stat fails even for root.
    broken.raft.data_dir = at.path().join("x".repeat(300));
    let offers_tls = |tls: &Tls| tls.0.read().expect("the lock is not poisoned").acceptor.is_some();
    let tls = Tls::of(&config).expect("a certificate is generated");
    assert!(tls.replace(&broken).is_err_and(|why| why.says("raft.data_dir")));
    assert!(offers_tls(&tls));
    let started = Tls::of(&broken).expect("a node starts without TLS");
    assert!(!offers_tls(&started));
}
