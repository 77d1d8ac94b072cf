use std::os::unix::fs::PermissionsExt;

use super::*;
use surus_pure::config::load;

const NOW_S: u64 = 1_790_000_000;

fn server_names(names: &[&'static str]) -> Vec<ServerName<'static>> {
    names.iter().map(|name| ServerName::try_from(*name).expect("a name")).collect()
}

/// Clients that pin the file keep working for years, and the certificate never expires unrenewed.
/// Spec: SEC-21.
#[test]
fn certificate_is_kept_until_last_year_or_new_name() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join(REST_CERTIFICATE);
    let names = server_names(&["pg1", "10.0.0.11", "::1"]);
    let certificate_for = |names: &[ServerName<'static>], now_s| {
        load_or_generate(&path, names, now_s).expect("a certificate is available").cert.clone()
    };
    let first = certificate_for(&names, NOW_S);
    assert_eq!(certificate_for(&names, NOW_S + 8 * 365 * DAY_S), first);
    assert_eq!(certificate_for(&names[..1], NOW_S), first, "removing a name keeps the certificate");
    let mode = std::fs::metadata(&path).expect("the file exists").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);

    let held = load_or_generate(&path, &names, NOW_S).expect("the first certificate loads");
    let held = Mutex::new(Cached::new(held));
    let renewal = Mutex::default();
    let running =
        OwnCertificate { path: path.clone(), names: names.clone(), cached: held, renewal };
    assert_eq!(running.current(NOW_S).cert, first);
    let second = std::thread::scope(|scope| {
        let current = || running.current(NOW_S + 3600 * DAY_S).cert.clone();
        let all = [(); 8].map(|()| scope.spawn(current));
        let [second, others @ ..] = all.map(|one| one.join().expect("the thread does not panic"));
        assert!(
            others.iter().all(|other| *other == second),
            "all threads get the same certificate"
        );
        second
    });
    assert_ne!(second, first, "the certificate is renewed without a restart");
    assert_eq!(running.fingerprint(), second.first().map(fingerprint));
    assert_eq!(running.expires_at(), second.first().and_then(expires_at));
    assert_eq!(certificate_for(&names, NOW_S + 3600 * DAY_S), second);
    assert_ne!(certificate_for(&server_names(&["pg2"]), NOW_S + 3600 * DAY_S), second);
}

/// Monitoring systems and load balancers verify the certificate against the address that they
/// connect to.
/// Spec: SEC-21.
#[test]
fn certificate_covers_all_node_addresses() {
    let dir = tempfile::tempdir().expect("a directory");
    let text = "scope: s\nname: n1\nraft: {data_dir: /r, self_addr: 127.0.0.1:2380}\n\
                restapi: {listen: '10.0.0.11:8008', connect_address: 'pg1.example.:8008'}\n";
    let mut config =
        load("surus.yml".as_ref(), text, &Default::default()).expect("the configuration is valid");
    config.raft.data_dir = dir.path().to_owned();
    let own = OwnCertificate::of(&config)
        .expect("a certificate is generated")
        .expect("the directory exists");
    for name in ["pg1.example", "10.0.0.11", "localhost", "127.0.0.1", "::1"] {
        assert!(has_names(&own.cached().key, &server_names(&[name])), "{name}");
    }
}

/// Clients have pinned such a certificate. An earlier version encoded the file with the x509-cert
/// crate, for a node that was then discarded.
#[test]
fn certificate_of_earlier_version_is_kept() {
    let dir = tempfile::tempdir().expect("a directory");
    let (path, text) = (dir.path().join(REST_CERTIFICATE), include_str!("earlier.pem"));
    private_file::write(&path, text).expect("written");
    let names = server_names(&["pg1", "localhost", "127.0.0.1", "::1"]);
    load_or_generate(&path, &names, NOW_S + 365 * DAY_S).expect("the certificate loads");
    assert_eq!(std::fs::read_to_string(&path).expect("the file exists"), text);
}

/// No file system accepts a name of this length, so opening it fails even for root.
#[test]
fn unreadable_certificate_is_not_replaced() {
    let dir = tempfile::tempdir().expect("a directory");
    let names = server_names(&["pg1"]);
    assert!(load_or_generate(&dir.path().join("x".repeat(300)), &names, NOW_S).is_err());
    assert!(load_or_generate(&dir.path().join("absent"), &names, NOW_S).is_ok());
}

/// Spec: SEC-21.
#[test]
fn openssl_parses_generated_certificate() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join(REST_CERTIFICATE);
    generate(&path, &server_names(&["pg1", "10.0.0.11"]), NOW_S)
        .expect("a certificate is generated");
    let mut openssl = std::process::Command::new("openssl");
    openssl.args(["x509", "-noout", "-ext", "subjectAltName", "-dates", "-in"]).arg(&path);
    let output = openssl.output().expect("openssl");
    let output = String::from_utf8_lossy(&output.stdout).into_owned();
    for part in ["DNS:pg1, IP Address:10.0.0.11", "notBefore=Sep 20 ", "notAfter=Sep 18 "] {
        assert!(output.contains(part), "{part}: {output}");
    }
}
