//! Tests TLS for the REST API: encrypted keys and cipher lists as configured in a Patroni file, and
//! the node's own certificate.
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use surus_pure::config::{Credentials, RestRole, RestUser, Secret, ServerTls, VerifyClient};

use super::live::Live;
use super::node::{leader, replica};
use crate::authority::{Authority, KEY_TYPES, Pair};
use crate::recorder::Recorder;

/// Creates a self-signed certificate and its key, which is encrypted with the password `geheim`.
fn certificate(dir: &Path) -> (PathBuf, PathBuf) {
    let (cert, key) = (dir.join("rest.pem"), dir.join("rest.key"));
    let openssl_output = Command::new("openssl")
        .args(["req", "-new", "-x509", "-newkey", "ec", "-pkeyopt"])
        .args(["ec_paramgen_curve:prime256v1", "-subj", "/CN=127.0.0.1"])
        .args(["-passout", "pass:geheim", "-out"])
        .args([&cert, Path::new("-keyout"), &key])
        .output();
    assert!(openssl_output.expect("openssl").status.success());
    (cert, key)
}

/// Starts a node that presents this certificate and also accepts it as a client certificate.
fn start_with_client_verification(
    (certfile, keyfile): &(PathBuf, PathBuf),
    verify_client: VerifyClient,
) -> Live {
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

/// Runs `surus ctl list` against this node over TLS with this `ctl` section and returns its output.
fn list(dir: &Path, live: &Live, ctl: &Value) -> String {
    run(dir, live, ctl, &["list"])
}

/// Like [`list`], but for any command.
fn run(dir: &Path, live: &Live, ctl: &Value, args: &[&str]) -> String {
    let file = dir.join("client.yml");
    let config = json!({"scope": "batman", "restapi": {"listen": "127.0.0.1:1"}, "ctl": ctl});
    std::fs::write(&file, config.to_string()).expect("write the file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    let endpoint = format!("https://127.0.0.1:{}", live.port);
    command.args(["ctl", "-d", &endpoint, "-c"]).arg(&file).args(args).env_remove("HOME");
    let output = command.output().expect("the command runs");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Spec: SEC-20.
#[test]
fn encrypted_keys_work_on_server_and_client() {
    let dir = tempfile::tempdir().expect("a directory");
    let pair = certificate(dir.path());
    let live = start_with_client_verification(&pair, VerifyClient::Required);
    let (certfile, keyfile) = pair;
    let with = |password: &str| {
        let ctl = json!({"cacert": certfile, "certfile": certfile, "keyfile": keyfile,
            "keyfile_password": password});
        list(dir.path(), &live, &ctl)
    };
    let output = with("geheim");
    assert!(output.contains("| pg0 "), "{output}");
    let output = with("verraten");
    assert!(output.contains("ctl.keyfile_password is not the password of this key"), "{output}");
    assert!(!output.contains("verraten"), "{output}");
}

/// Spec: SEC-20.
#[test]
fn optional_client_certificate_is_required_for_changes() {
    let dir = tempfile::tempdir().expect("a directory");
    let pair = certificate(dir.path());
    let live = start_with_client_verification(&pair, VerifyClient::Optional);
    let (certfile, keyfile) = pair;
    let unknown = json!({"cacert": certfile});
    let output = list(dir.path(), &live, &unknown);
    assert!(output.contains("| pg0 "), "{output}");
    let change = ["edit-config", "-s", "loop_wait=5", "--force"];
    let output = run(dir.path(), &live, &unknown, &change);
    assert!(output.contains("client certificate required"), "{output}");
    assert_eq!(live.received(), Vec::<String>::new());
    let known = json!({"cacert": certfile, "certfile": certfile, "keyfile": keyfile,
        "keyfile_password": "geheim"});
    let output = run(dir.path(), &live, &known, &change);
    assert_eq!(live.received().len(), 1, "{output}");
}

/// Spec: SEC-20.
#[test]
fn unlisted_ciphers_are_rejected() {
    let dir = tempfile::tempdir().expect("a directory");
    let (certfile, keyfile) = certificate(dir.path());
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
    let is_accepted = |cipher: &str| {
        let at = format!("127.0.0.1:{}", live.port);
        let mut command = Command::new("openssl");
        command.args(["s_client", "-connect", &at, "-tls1_2", "-cipher", cipher]);
        command.stdin(Stdio::null()).output().expect("openssl").status.success()
    };
    assert!(is_accepted("ECDHE-ECDSA-AES128-GCM-SHA256"));
    assert!(!is_accepted("ECDHE-ECDSA-AES256-GCM-SHA384"));
}

/// Without `restapi.certfile`, clients can continue to use plain HTTP, and clients that start a TLS
/// handshake get an encrypted connection.
/// Spec: SEC-21.
#[test]
fn one_port_serves_http_and_tls_with_node_certificate() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut node = leader();
    node.config.raft.data_dir = dir.path().into();
    let live = Live::start(node);
    assert_eq!(live.get("/patroni").0, 200, "plain HTTP");
    let output = list(dir.path(), &live, &json!({"cacert": dir.path().join("rest.pem")}));
    assert!(output.contains("| pg0 "), "{output}");
    let other_dir = tempfile::tempdir().expect("a directory");
    let (other, _) = certificate(other_dir.path());
    let output = list(dir.path(), &live, &json!({"cacert": other}));
    assert!(!output.contains("| pg0 ") && output.contains("set ctl.cacert"), "{output}");

    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.args(["ctl", "-k", "-d", &format!("https://127.0.0.1:{}", live.port), "list"]);
    let output = command.env_remove("HOME").output().expect("the command runs");
    let output = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.contains("| pg0 "), "-k needs no file: {output}");
}

/// Returns the fingerprint of a certificate in the format that the nodes use.
fn fingerprint(certificate: &Path) -> String {
    let mut command = Command::new("openssl");
    command.args(["x509", "-noout", "-fingerprint", "-sha256", "-in"]).arg(certificate);
    let output = String::from_utf8(command.output().expect("openssl").stdout).expect("text");
    let digits = output.trim().split_once('=').expect("name=digits").1;
    digits.replace(':', "").to_ascii_lowercase()
}

/// A laptop has none of the cluster's files, and `-k` would accept any host as the node.
/// Spec: SEC-28.
#[test]
fn fingerprint_in_url_replaces_ca_file() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut node = leader();
    node.config.raft.data_dir = dir.path().into();
    let live = Live::start(node);
    let list = |pin: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
        let endpoint = format!("https://127.0.0.1:{}#{pin}", live.port);
        command.args(["ctl", "-k", "-d", &endpoint, "list"]).env_remove("HOME");
        let output = command.output().expect("the command runs");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    let output = list(&fingerprint(&dir.path().join("rest.pem")));
    assert!(output.contains("| pg0 "), "{output}");
    let output = list(&"0".repeat(64));
    assert!(!output.contains("| pg0 ") && output.contains("fingerprint after #"), "{output}");
}

/// A client that presents a user's certificate has that user's privileges and needs no password.
/// Spec: SEC-26.
#[test]
fn user_is_authenticated_by_certificate() {
    let dir = tempfile::tempdir().expect("a directory");
    let ours = Authority::new(dir.path(), "ours");
    let pairs = ["boss", "oncall", "other"].map(|name| ours.sign(name, "DNS:node", KEY_TYPES[0]));
    let user = |pair: &Pair, role: RestRole| RestUser {
        login: Credentials { username: format!("{role:?}"), password: None },
        cert_sha256: Some(fingerprint(&pair.certfile)),
        role,
    };
    let mut node = leader().with_password();
    node.config.restapi.users =
        vec![user(&pairs[0], RestRole::Admin), user(&pairs[1], RestRole::Operator)];
    let Pair { certfile, keyfile } = ours.sign("rest", "IP:127.0.0.1", KEY_TYPES[0]);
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
    let output = pairs.each_ref().map(|pair| run(dir.path(), &live, &ctl(pair), &change));
    assert_eq!(live.received().len(), 1, "{output:?}");
    assert!(output[0].contains("Configuration changed"), "{}", output[0]);
    assert!(
        output[1].contains("requires the role admin, but your role is operator"),
        "{}",
        output[1]
    );
    assert!(output[2].contains("no auth header received"), "{}", output[2]);
    assert!(
        output[2].contains(&fingerprint(&pairs[2].certfile)),
        "the error contains the fingerprint to configure: {}",
        output[2]
    );
    let mut both = ctl(&pairs[1]);
    both["authentication"] = json!({"username": "admin", "password": "secret"});
    let output = run(dir.path(), &live, &both, &change);
    assert!(output.contains("Configuration changed"), "the password takes precedence: {output}");
}

/// Both other members are behind a recording proxy. One presents the certificate that its daemon
/// announced, and the other does not.
/// Spec: SEC-28.
#[test]
fn password_is_sent_only_over_tls_to_verified_member() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut node = replica().with_password();
    node.config.raft.data_dir = dir.path().into();
    let pg1 = Live::start(node);
    let pins = [fingerprint(&dir.path().join("rest.pem")), "0".repeat(64)];
    let recorders = [Recorder::start(pg1.port), Recorder::start(pg1.port)];
    let mut node = leader();
    for (id, (recorder, pin)) in (2..).zip(recorders.iter().zip(pins)) {
        let member = node.view.cluster.members.get_mut(&id).expect("three members");
        member.api_url = format!("http://127.0.0.1:{}/patroni", recorder.port);
        node.view.facts.get_mut(&id).expect("the member has reported facts").facts.certificate =
            Some(pin);
    }
    let pg0 = Live::start(node);
    let file = dir.path().join("client.yml");
    let ctl = json!({"authentication": {"username": "admin", "password": "secret"}});
    let config = json!({"scope": "batman", "restapi": {"listen": "127.0.0.1:1"}, "ctl": ctl});
    std::fs::write(&file, config.to_string()).expect("write the file");
    let reload = |name: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
        command.args(["ctl", "-d", &format!("127.0.0.1:{}", pg0.port), "-c"]).arg(&file);
        command.args(["reload", "batman", name, "--force"]).env_remove("HOME");
        let output = command.output().expect("the command runs");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    let output = reload("pg1");
    assert_eq!(pg1.received(), ["Reload"], "{output}");
    let output = reload("pg2");
    assert!(output.contains("does not match the one that its daemon published"), "{output}");
    assert_eq!(pg1.received(), ["Reload"], "{output}");
    for recorder in recorders {
        let sent = recorder.sent();
        assert!(!sent.is_empty() && !sent.contains("authorization"), "{sent}");
    }
}

/// Otherwise any host with a certificate from the same CA could impersonate a member.
#[test]
fn certificate_is_valid_only_for_host_it_names() {
    let dir = tempfile::tempdir().expect("a directory");
    let ours = Authority::new(dir.path(), "ours");
    for (names, is_valid) in [("IP:127.0.0.1", true), ("DNS:elsewhere.example", false)] {
        let pair = ours.sign("rest", names, KEY_TYPES[0]);
        let (certfile, keyfile) = (pair.certfile, pair.keyfile);
        let mut node = leader();
        node.config.restapi.tls = Some(ServerTls { certfile, keyfile, ..ServerTls::default() });
        let output = list(dir.path(), &Live::start(node), &json!({"cacert": ours.cafile()}));
        assert_eq!(output.contains("| pg0 "), is_valid, "{names}: {output}");
    }
}
