use super::*;
use crate::tls::testing::{P256, P521, Pki};

fn settings(pairs: &[(&str, &str)]) -> Parameters {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

/// Returns the warnings for a server with the certificate `server.crt`.
fn warnings(pki: &Pki, option: (&str, &str), more: &[(&str, &str)]) -> String {
    let mut options = pki.options(&[("sslrootcert", "root")]);
    options.push((option.0.to_owned(), option.1.to_owned()));
    let to = Connection { host: "127.0.0.1".into(), options, ..Connection::default() };
    let settings = settings(&[&[("ssl", "on")][..], more].concat());
    check_sessions(&to, &settings, Path::new(&pki.path(""))).join("\n")
}

#[test]
fn server_certificate_beyond_a_limit_is_reported() {
    let pki = Pki::new();
    pki.root("root", P256);
    let (full, require) = (("sslmode", "verify-full"), ("channel_binding", "require"));
    for (key, cn, issuer, option, expected) in [
        (P521, "localhost", "root", full, ""),
        ("rsa:2048", "localhost", "root", full, ""),
        ("ed25519", "localhost", "root", require, ""),
        ("rsa:1024", "localhost", "root", full, "only server keys of the types"),
        ("rsa-pss", "localhost", "root", full, "only server keys of the types"),
        ("ed448", "localhost", "root", ("sslmode", "disable"), ""),
        (P256, "localhost", "root -sha1", full, "sign it again with SHA-256"),
        (P256, "localhost", "root -sha1", ("sslmode", "prefer"), ""),
        (P256, "localhost", "root -sha512", full, ""),
        (P256, "localhost", "root -sha512", require, "`channel_binding: require` only with"),
        (P256, "other", "root", full, "not valid for name"),
    ] {
        pki.issue("server.crt", key, cn, issuer, "");
        let found = warnings(&pki, option, &[]);
        let is_expected = found.contains(expected) && found.is_empty() == expected.is_empty();
        assert!(is_expected, "{key} {issuer} {option:?}: {found}");
    }
}

#[test]
fn tls_setting_beyond_a_limit_is_reported() {
    let pki = Pki::new();
    pki.root("root", P256);
    for (name, value, is_reported) in [
        ("ssl_ecdh_curve", "secp521r1", false),
        ("ssl_ecdh_curve", "brainpoolP256r1", true),
        ("ssl_groups", "X448:P-384", false),
        ("ssl_groups", "X448:ffdhe2048", true),
        ("ssl_max_protocol_version", "TLSv1.2", false),
        ("ssl_max_protocol_version", "TLSv1.1", true),
    ] {
        let found = warnings(&pki, ("sslmode", "require"), &[(name, value)]);
        assert_eq!(found.starts_with(name), is_reported, "{value}: {found}");
    }
    let found = warnings(&pki, ("sslcert", &pki.path("root")), &[]);
    assert!(found.contains("unencrypted private key"), "{found}");
}

#[test]
fn parameter_beyond_a_limit_is_reported() {
    for (name, fine, beyond) in
        [("update_process_title", "True", "off"), ("scram_iterations", "100000", "100001")]
    {
        let count = |value| check_parameters(&settings(&[(name, value)])).len();
        assert_eq!([fine, beyond].map(count), [0, 1], "{name}");
    }
}

#[test]
fn rest_certificate_beyond_a_limit_is_reported() {
    let pki = Pki::new();
    pki.root("root", P256);
    let [root, certfile, keyfile] = ["root", "leaf", "leaf.key"].map(|name| pki.path(name));
    let [root, certfile, keyfile] = [&root, &certfile, &keyfile].map(Path::new);
    let check = |key, issuer| {
        pki.issue("leaf", key, "operator", issuer, "");
        let files = Files { section: "ctl", certfile, keyfile, password: None };
        check_pair(&files, Peer::Client, Some(root))
    };
    assert_eq!(check(P521, "root"), None);
    assert!(check("ed448", "root").is_some_and(|it| it.contains("unsupported type")));
    assert!(check(P256, "root -sha1").is_some_and(|it| it.contains("sign it again")));
}

#[test]
fn socket_in_data_directory_is_reported() {
    let check =
        |dirs| check_sockets(&settings(&[("unix_socket_directories", dirs)]), Path::new("/d"));
    assert!([".", "/tmp, \"./\"", "run", "/d/run"].map(check).iter().all(Option::is_some));
    assert!(["", "..", "@name", "/d2", "/d/../run"].map(check).iter().all(Option::is_none));
}
