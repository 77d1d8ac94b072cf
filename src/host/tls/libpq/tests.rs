use std::path::Path;
use std::time::Duration;

use rustls::server::WebPkiClientVerifier;
use rustls::version::{TLS12, TLS13};
use rustls::{RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::*;

#[test]
fn last_value_of_option_wins() {
    let options = [("sslmode", "disable"), ("sslmode", "require"), ("sslcert", "")];
    let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
    assert_eq!(keyword(&options, "sslmode"), Some("require"));
    assert_eq!((keyword(&options, "sslcert"), keyword(&options, "sslkey")), (None, None));
}

#[test]
fn root_certificate_is_loaded_only_in_verifying_modes() {
    let made = |mode: SslMode, root: Option<&str>| {
        let given = root.map(|root| ("sslrootcert".to_owned(), root.to_owned()));
        client(given.as_slice(), mode, None).map(drop)
    };
    let absent = Some("/no/such/root.crt");
    for (mode, root) in
        [(SslMode::Prefer, absent), (SslMode::Prefer, None), (SslMode::Require, None)]
    {
        assert_eq!(made(mode, root), Ok(()), "{mode:?}");
    }
    for mode in [SslMode::Require, SslMode::VerifyCa, SslMode::VerifyFull] {
        let refused = made(mode, absent).expect_err("the file is missing");
        assert!(refused.says("sslrootcert: /no/such/root.crt"), "{refused}");
    }
    assert!(made(SslMode::VerifyCa, None).is_err_and(|problem| problem.says("need sslrootcert")));
    let system = made(SslMode::Require, Some("system"));
    assert!(
        !system.is_err_and(|problem| problem.says("sslrootcert: system")),
        "`system` is not a file name"
    );
}

/// Creates a CA, a server certificate, and CRLs from before and after that certificate was revoked.
fn create_ca(dir: &Path) {
    let conf = "[ca]\ndefault_ca = own\n[own]\ndatabase = known\ncrlnumber = number\ndefault_md = sha256\n\
                default_crl_days = 3\n";
    for (file, text) in
        [("conf", conf), ("known", ""), ("number", "01\n"), ("names", "subjectAltName=DNS:pg\n")]
    {
        std::fs::write(dir.join(file), text).expect("written");
    }
    let signs = "ca -config conf -keyfile root.key -cert root";
    for args in [
        "req -new -x509 -newkey rsa:2048 -nodes -subj /CN=root -keyout root.key -out root",
        "req -new -newkey rsa:2048 -nodes -subj /CN=pg -keyout key -out request",
        "x509 -req -in request -CA root -CAkey root.key -set_serial 7 -days 9 -extfile names -out cert",
        &format!("{signs} -gencrl -out before"),
        &format!("{signs} -revoke cert"),
        &format!("{signs} -gencrl -out after"),
    ] {
        let mut command = std::process::Command::new("openssl");
        let made = command.args(args.split(' ')).current_dir(dir).output().expect("openssl");
        assert!(made.status.success(), "{args}: {}", String::from_utf8_lossy(&made.stderr));
    }
}

/// libpq clients reject such a server, and Surus must not send it the superuser's password.
#[test]
fn revoked_server_certificate_is_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    create_ca(dir.path());
    let at = |name: &str| dir.path().join(name).display().to_string();
    let server = certificates("sslcert", &at("cert")).expect("the certificate was generated");
    let name = ServerName::try_from("pg").expect("a name");
    let is_trusted = |keyword: &str, value: String| {
        let options = [("sslrootcert".into(), at("root")), (keyword.to_owned(), value)];
        let verifier = Verifier::new(Vec::new(), &options, SslMode::VerifyFull)?;
        let verified = verifier.verify_server_cert(&server[0], &[], &name, &[], UnixTime::now());
        Ok::<bool, Problem>(verified.is_ok())
    };
    assert_eq!(is_trusted("sslcrl", at("before")), Ok(true));
    assert_eq!(is_trusted("sslcrl", at("after")), Ok(false));
    assert_eq!(is_trusted("sslcrl", at("absent")), Ok(true), "libpq also ignores a missing file");
    let refused =
        is_trusted("sslcrl", at("root")).expect_err("the file contains a certificate, not a CRL");
    assert!(refused.says("contains no certificate revocation list"), "{refused}");
    let lists = dir.path().join("lists");
    std::fs::create_dir(&lists).expect("mkdir");
    std::fs::copy(dir.path().join("after"), lists.join("after.pem")).expect("copied");
    assert_eq!(
        is_trusted("sslcrldir", at("lists")),
        Ok(true),
        "OpenSSL ignores a file without a hashed name"
    );
    std::fs::rename(lists.join("after.pem"), lists.join("0a1b2c3d.r0")).expect("renamed");
    assert_eq!(is_trusted("sslcrldir", at("lists")), Ok(false));
    std::fs::copy(dir.path().join("root"), lists.join("0a1b2c3d.r1")).expect("copied");
    assert!(is_trusted("sslcrldir", at("lists")).is_err(), "the second file is not a CRL");
}

/// If CRL updates stop arriving, a certificate that was revoked since would otherwise remain
/// trusted. libpq behaves the same way.
#[test]
fn expired_crl_fails_verification() {
    let dir = tempfile::tempdir().expect("a directory");
    create_ca(dir.path());
    let at = |name: &str| dir.path().join(name).display().to_string();
    let server = certificates("sslcert", &at("cert")).expect("the certificate was generated");
    let options = [("sslrootcert", "root"), ("sslcrl", "before")];
    let options = options.map(|(keyword, file)| (keyword.to_owned(), at(file)));
    let verifier = Verifier::new(Vec::new(), &options, SslMode::VerifyFull);
    let verifier = verifier.expect("the files are valid");
    let name = ServerName::try_from("pg").expect("a name");
    let is_trusted = |after_days: u64| {
        let at = Duration::from_secs(UnixTime::now().as_secs() + after_days * 86_400);
        let at = UnixTime::since_unix_epoch(at);
        verifier.verify_server_cert(&server[0], &[], &name, &[], at).is_ok()
    };
    assert_eq!([0, 5].map(is_trusted), [true, false]);
}

/// Otherwise a certificate for one name would be accepted under another. libpq does the same.
#[test]
fn common_name_is_used_only_without_alternative_names() {
    let dir = tempfile::tempdir().expect("a directory");
    let is_pg = |more: &str| {
        let args = format!(
            "req -new -x509 -newkey rsa:2048 -nodes -subj /CN=pg -keyout key -out cert{more}"
        );
        let mut command = std::process::Command::new("openssl");
        let made = command.args(args.split(' ')).current_dir(dir.path()).output();
        assert!(made.is_ok_and(|made| made.status.success()), "{args}");
        let path = dir.path().join("cert").display().to_string();
        let found = certificates("sslcert", &path).expect("the certificate was generated");
        has_name(&found[0], &ServerName::try_from("pg").expect("a name")).is_ok()
    };
    assert!(is_pg("") && !is_pg(" -addext subjectAltName=DNS:other"));
}

/// As in libpq, a server may present a certificate that is itself a root.
#[test]
fn root_certificate_is_trusted_until_it_expires() {
    let dir = tempfile::tempdir().expect("a directory");
    create_ca(dir.path());
    let root = dir.path().join("root").display().to_string();
    let shown = certificates("sslcert", &root).expect("the certificate was generated");
    let options = [("sslrootcert".to_owned(), root)];
    let verifier = Verifier::new(Vec::new(), &options, SslMode::VerifyCa);
    let verifier = verifier.expect("the file is valid");
    let name = ServerName::try_from("pg").expect("a name");
    let is_trusted = |after_s: u64| {
        let at = Duration::from_secs(UnixTime::now().as_secs() + after_s);
        let at = UnixTime::since_unix_epoch(at);
        verifier.verify_server_cert(&shown[0], &[], &name, &[], at).is_ok()
    };
    assert_eq!([0, 1 << 30].map(is_trusted), [true, false]);

    let system = [("sslrootcert".to_owned(), "system".to_owned())];
    let verifier = Verifier::new(shown.clone(), &system, SslMode::Require);
    let verifier = verifier.expect("there is at least one root");
    assert!(verifier.checks_name, "system CAs sign certificates for any server");
}

/// A certificate is public, so a server that presents it without the private key is an impostor.
#[tokio::test]
async fn certificate_without_matching_key_is_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    create_ca(dir.path());
    let at = |name: &str| dir.path().join(name).display().to_string();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let options = [("sslrootcert".to_owned(), at("root"))];
    let ours = client(&options, SslMode::VerifyFull, None).expect("the file is valid");
    let ours = TlsConnector::from(Arc::new(ours));
    for version in [&TLS12, &TLS13] {
        for (key, key_matches) in [("key", true), ("root.key", false)] {
            let chain =
                certificates("sslcert", &at("cert")).expect("the certificate was generated");
            let key = PrivateKeyDer::from_pem_file(at(key)).expect("the key was generated");
            let key = provider.key_provider.load_private_key(key).expect("the key can sign");
            let shown = SingleCertAndKey::from(CertifiedKey::new(chain, key));
            let theirs = ServerConfig::builder_with_provider(provider.clone())
                .with_protocol_versions(&[version])
                .expect("the protocol version is supported")
                .with_no_client_auth()
                .with_cert_resolver(Arc::new(shown));
            let theirs = TlsAcceptor::from(Arc::new(theirs));
            let (near, far) = tokio::io::duplex(1 << 16);
            let name = ServerName::try_from("pg").expect("a name");
            let (_, opened) = tokio::join!(theirs.accept(far), ours.connect(name, near));
            assert_eq!(opened.is_ok(), key_matches, "{version:?}");
        }
    }
}

/// With the `cert` method in pg_hba.conf, this is the only way to authenticate.
#[tokio::test]
async fn client_certificate_is_sent_when_requested() {
    let dir = tempfile::tempdir().expect("a directory");
    create_ca(dir.path());
    let at = |name: &str| dir.path().join(name).display().to_string();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(
        certificates("sslrootcert", &at("root")).expect("the root certificate was generated"),
    );
    let client_verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone());
    let theirs = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the protocol versions are supported")
        .with_client_cert_verifier(client_verifier.build().expect("the verifier has a root"))
        .with_single_cert(
            certificates("sslcert", &at("cert")).expect("the certificate was generated"),
            PrivateKeyDer::from_pem_file(at("key")).expect("the key was generated"),
        );
    let theirs = TlsAcceptor::from(Arc::new(theirs.expect("the certificate and the key match")));
    let own = [("sslcert", "cert"), ("sslkey", "key")];
    let own = own.map(|(keyword, file)| (keyword.to_owned(), at(file)));
    for (options, is_admitted) in [(&own[..0], false), (&own[..], true)] {
        let ours = client(options, SslMode::Require, None).expect("the files are valid");
        let ours = TlsConnector::from(Arc::new(ours));
        let (near, far) = tokio::io::duplex(1 << 16);
        let name = ServerName::try_from("pg").expect("a name");
        let (opened, _) = tokio::join!(theirs.accept(far), ours.connect(name, near));
        assert_eq!(opened.is_ok(), is_admitted);
    }
}
