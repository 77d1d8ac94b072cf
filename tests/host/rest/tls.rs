//! Tests TLS for the REST API: encrypted keys and cipher lists as configured in a Patroni file, and
//! the node's own certificate.
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use surus::pure::config::{Credentials, RestRole, RestUser, Secret, ServerTls, VerifyClient};

use super::live::Live;
use super::node::{leader, replica};
use crate::authority::{Authority, KINDS, Pair};
use crate::recorder::Recorder;

/// Creates a self-signed certificate and its key, which is encrypted with the password `geheim`.
fn certificate(place: &Path) -> (PathBuf, PathBuf) {
    let (cert, key) = (place.join("rest.pem"), place.join("rest.key"));
    let made = Command::new("openssl")
        .args(["req", "-new", "-x509", "-newkey", "ec", "-pkeyopt"])
        .args(["ec_paramgen_curve:prime256v1", "-subj", "/CN=127.0.0.1"])
        .args(["-passout", "pass:geheim", "-out"])
        .args([&cert, Path::new("-keyout"), &key])
        .output();
    assert!(made.expect("openssl").status.success());
    (cert, key)
}

/// Starts a node that presents this certificate and also accepts it as a client certificate.
fn verifying((certfile, keyfile): &(PathBuf, PathBuf), verify_client: VerifyClient) -> Live {
    let mut node = leader();
    node.config.restapi.tls = Some(ServerTls {
        certfile: certfile.clone(),
        keyfile: keyfile.clone(),
        keyfile_password: Some(Secret("geheim".into())),
        cafile: Some(certfile.clone()),
        verify_client,
        ..ServerTls::default()
    });
    Live::start(node)
}

/// Returns the output of `surus ctl list`, run against this node over TLS with the given `ctl`
/// section.
fn list(place: &Path, live: &Live, ctl: &Value) -> String {
    run(place, live, ctl, &["list"])
}

/// Like [`list`], but for any command.
fn run(place: &Path, live: &Live, ctl: &Value, words: &[&str]) -> String {
    let file = place.join("client.yml");
    let config = json!({"scope": "batman", "restapi": {"listen": "127.0.0.1:1"}, "ctl": ctl});
    std::fs::write(&file, config.to_string()).expect("write the file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    let door = format!("https://127.0.0.1:{}", live.port);
    command.args(["ctl", "-d", &door, "-c"]).arg(&file).args(words).env_remove("HOME");
    let said = command.output().expect("the command runs");
    String::from_utf8_lossy(&[said.stdout, said.stderr].concat()).into_owned()
}

/// Spec: SEC-20.
#[test]
fn encrypted_keys_work_on_server_and_client() {
    let place = tempfile::tempdir().expect("a directory");
    let pair = certificate(place.path());
    let live = verifying(&pair, VerifyClient::Required);
    let (certfile, keyfile) = pair;
    let with = |password: &str| {
        let ctl = json!({"cacert": certfile, "certfile": certfile, "keyfile": keyfile,
            "keyfile_password": password});
        list(place.path(), &live, &ctl)
    };
    let said = with("geheim");
    assert!(said.contains("| pg0 "), "{said}");
    let said = with("verraten");
    assert!(said.contains("ctl.keyfile_password is not the password of this key"), "{said}");
    assert!(!said.contains("verraten"), "{said}");
}

/// Spec: SEC-20.
#[test]
fn optional_client_certificate_is_required_for_changes() {
    let place = tempfile::tempdir().expect("a directory");
    let pair = certificate(place.path());
    let live = verifying(&pair, VerifyClient::Optional);
    let (certfile, keyfile) = pair;
    let unknown = json!({"cacert": certfile});
    let said = list(place.path(), &live, &unknown);
    assert!(said.contains("| pg0 "), "{said}");
    let change = ["edit-config", "-s", "loop_wait=5", "--force"];
    let said = run(place.path(), &live, &unknown, &change);
    assert!(said.contains("client certificate required"), "{said}");
    assert_eq!(live.asked(), Vec::<String>::new());
    let known = json!({"cacert": certfile, "certfile": certfile, "keyfile": keyfile,
        "keyfile_password": "geheim"});
    let said = run(place.path(), &live, &known, &change);
    assert_eq!(live.asked().len(), 1, "{said}");
}

/// Spec: SEC-20.
#[test]
fn unlisted_ciphers_are_rejected() {
    let place = tempfile::tempdir().expect("a directory");
    let (certfile, keyfile) = certificate(place.path());
    let mut node = leader();
    node.config.restapi.tls = Some(ServerTls {
        certfile,
        keyfile,
        keyfile_password: Some(Secret("geheim".into())),
        // ECDHE-ECDSA-AES128-GCM-SHA256.
        ciphers: Some(BTreeSet::from([0xc02b])),
        ..ServerTls::default()
    });
    let live = Live::start(node);
    let is_spoken = |cipher: &str| {
        let at = format!("127.0.0.1:{}", live.port);
        let mut command = Command::new("openssl");
        command.args(["s_client", "-connect", &at, "-tls1_2", "-cipher", cipher]);
        command.stdin(Stdio::null()).output().expect("openssl").status.success()
    };
    assert!(is_spoken("ECDHE-ECDSA-AES128-GCM-SHA256"));
    assert!(!is_spoken("ECDHE-ECDSA-AES256-GCM-SHA384"));
}

/// Without `restapi.certfile`, clients can continue to use plain HTTP, and clients that start a TLS
/// handshake get an encrypted connection.
/// Spec: SEC-21.
#[test]
fn one_port_serves_http_and_tls_with_node_certificate() {
    let place = tempfile::tempdir().expect("a directory");
    let mut node = leader();
    node.config.raft.data_dir = place.path().into();
    let live = Live::start(node);
    assert_eq!(live.get("/patroni").0, 200, "plain HTTP");
    let said = list(place.path(), &live, &json!({"cacert": place.path().join("rest.pem")}));
    assert!(said.contains("| pg0 "), "{said}");
    let elsewhere = tempfile::tempdir().expect("a directory");
    let (other, _) = certificate(elsewhere.path());
    let said = list(place.path(), &live, &json!({"cacert": other}));
    assert!(!said.contains("| pg0 ") && said.contains("set ctl.cacert"), "{said}");

    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.args(["ctl", "-k", "-d", &format!("https://127.0.0.1:{}", live.port), "list"]);
    let said = command.env_remove("HOME").output().expect("the command runs");
    let said = String::from_utf8_lossy(&[said.stdout, said.stderr].concat()).into_owned();
    assert!(said.contains("| pg0 "), "-k needs no file: {said}");
}

/// Returns the fingerprint of a certificate in the format that the nodes use.
fn fingerprint(certificate: &Path) -> String {
    let mut command = Command::new("openssl");
    command.args(["x509", "-noout", "-fingerprint", "-sha256", "-in"]).arg(certificate);
    let said = String::from_utf8(command.output().expect("openssl").stdout).expect("text");
    let digits = said.trim().split_once('=').expect("name=digits").1;
    digits.replace(':', "").to_ascii_lowercase()
}

/// A laptop has none of the cluster's files, and `-k` would accept any host as the node.
/// Spec: SEC-28.
#[test]
fn fingerprint_in_url_replaces_ca_file() {
    let place = tempfile::tempdir().expect("a directory");
    let mut node = leader();
    node.config.raft.data_dir = place.path().into();
    let live = Live::start(node);
    let list = |pin: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
        let door = format!("https://127.0.0.1:{}#{pin}", live.port);
        command.args(["ctl", "-k", "-d", &door, "list"]).env_remove("HOME");
        let said = command.output().expect("the command runs");
        String::from_utf8_lossy(&[said.stdout, said.stderr].concat()).into_owned()
    };
    let said = list(&fingerprint(&place.path().join("rest.pem")));
    assert!(said.contains("| pg0 "), "{said}");
    let said = list(&"0".repeat(64));
    assert!(!said.contains("| pg0 ") && said.contains("fingerprint after #"), "{said}");
}

/// A client that presents a user's certificate has that user's privileges and needs no password.
/// Spec: SEC-26.
#[test]
fn user_is_authenticated_by_certificate() {
    let place = tempfile::tempdir().expect("a directory");
    let ours = Authority::new(place.path(), "ours");
    let pairs = ["boss", "oncall", "other"].map(|name| ours.sign(name, "DNS:node", KINDS[0]));
    let user = |pair: &Pair, role: RestRole| RestUser {
        login: Credentials { username: format!("{role:?}"), password: None },
        cert_sha256: Some(fingerprint(&pair.certfile)),
        role,
    };
    let mut node = leader().with_password();
    node.config.restapi.users =
        vec![user(&pairs[0], RestRole::Admin), user(&pairs[1], RestRole::Operator)];
    let Pair { certfile, keyfile } = ours.sign("rest", "IP:127.0.0.1", KINDS[0]);
    node.config.restapi.tls = Some(ServerTls {
        certfile,
        keyfile,
        cafile: Some(ours.cafile()),
        verify_client: VerifyClient::Optional,
        ..ServerTls::default()
    });
    let live = Live::start(node);
    let change = ["edit-config", "-s", "loop_wait=5", "--force"];
    let ctl = |pair: &Pair| json!({"cacert": ours.cafile(), "certfile": pair.certfile, "keyfile": pair.keyfile});
    let said = pairs.each_ref().map(|pair| run(place.path(), &live, &ctl(pair), &change));
    assert_eq!(live.asked().len(), 1, "{said:?}");
    assert!(said[0].contains("Configuration changed"), "{}", said[0]);
    assert!(said[1].contains("requires the role admin, but your role is operator"), "{}", said[1]);
    assert!(said[2].contains("no auth header received"), "{}", said[2]);
    assert!(
        said[2].contains(&fingerprint(&pairs[2].certfile)),
        "the error contains the fingerprint to configure: {}",
        said[2]
    );
    let mut both = ctl(&pairs[1]);
    both["authentication"] = json!({"username": "admin", "password": "secret"});
    let said = run(place.path(), &live, &both, &change);
    assert!(said.contains("Configuration changed"), "the password takes precedence: {said}");
}

/// Both other members are behind a recording proxy. One presents the certificate that its daemon
/// announced, and the other does not.
/// Spec: SEC-28.
#[test]
fn password_is_sent_only_over_tls_to_verified_member() {
    let place = tempfile::tempdir().expect("a directory");
    let mut node = replica().with_password();
    node.config.raft.data_dir = place.path().into();
    let pg1 = Live::start(node);
    let pins = [fingerprint(&place.path().join("rest.pem")), "0".repeat(64)];
    let recorders = [Recorder::start(pg1.port), Recorder::start(pg1.port)];
    let mut node = leader();
    for (id, (recorder, pin)) in (2..).zip(recorders.iter().zip(pins)) {
        let member = node.view.cluster.members.get_mut(&id).expect("three members");
        member.api_url = format!("http://127.0.0.1:{}/patroni", recorder.port);
        node.view.facts.get_mut(&id).expect("the member has reported facts").facts.certificate =
            Some(pin);
    }
    let pg0 = Live::start(node);
    let file = place.path().join("client.yml");
    let ctl = json!({"authentication": {"username": "admin", "password": "secret"}});
    let config = json!({"scope": "batman", "restapi": {"listen": "127.0.0.1:1"}, "ctl": ctl});
    std::fs::write(&file, config.to_string()).expect("write the file");
    let reload = |name: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
        command.args(["ctl", "-d", &format!("127.0.0.1:{}", pg0.port), "-c"]).arg(&file);
        command.args(["reload", "batman", name, "--force"]).env_remove("HOME");
        let said = command.output().expect("the command runs");
        String::from_utf8_lossy(&[said.stdout, said.stderr].concat()).into_owned()
    };
    let said = reload("pg1");
    assert_eq!(pg1.asked(), ["Reload"], "{said}");
    let said = reload("pg2");
    assert!(said.contains("does not match the one that its daemon published"), "{said}");
    assert_eq!(pg1.asked(), ["Reload"], "{said}");
    for recorder in recorders {
        let sent = recorder.sent();
        assert!(!sent.is_empty() && !sent.contains("authorization"), "{sent}");
    }
}

/// Otherwise any host with a certificate from the same CA could impersonate a member.
#[test]
fn certificate_is_valid_only_for_host_it_names() {
    let place = tempfile::tempdir().expect("a directory");
    let ours = Authority::new(place.path(), "ours");
    for (names, counts) in [("IP:127.0.0.1", true), ("DNS:elsewhere.example", false)] {
        let pair = ours.sign("rest", names, KINDS[0]);
        let (certfile, keyfile) = (pair.certfile, pair.keyfile);
        let mut node = leader();
        node.config.restapi.tls = Some(ServerTls { certfile, keyfile, ..ServerTls::default() });
        let said = list(place.path(), &Live::start(node), &json!({"cacert": ours.cafile()}));
        assert_eq!(said.contains("| pg0 "), counts, "{names}: {said}");
    }
}
