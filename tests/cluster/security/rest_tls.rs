//! Tests TLS on the REST API, configured with Patroni's keys.
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::recorder::Recorder;

/// Creates a self-signed certificate for 127.0.0.1, with its key in the same file.
fn certificate(at: &Path) -> PathBuf {
    let (cert, key) = (at.join("rest.pem"), at.join("rest.key"));
    let openssl_output = Command::new("openssl")
        .args(["req", "-new", "-x509", "-days", "30", "-nodes", "-subj", "/CN=rest"])
        .args(["-addext", "subjectAltName=IP:127.0.0.1", "-out"])
        .arg(&cert)
        .arg("-keyout")
        .arg(&key)
        .output()
        .expect("openssl");
    assert!(openssl_output.status.success(), "{}", String::from_utf8_lossy(&openssl_output.stderr));
    let both = [std::fs::read(&cert), std::fs::read(&key)].map(|text| text.expect("read the file"));
    std::fs::write(&cert, both.concat()).expect("write the file");
    cert
}

/// Spec: SEC-20.
#[test]
fn rest_api_uses_tls_and_changes_need_client_certificate() {
    let Some(mut cluster) = Cluster::plan(Spec { nodes: 1, ..Spec::default() }) else { return };
    let cert = certificate(&cluster.root());
    cluster.chown_to_daemon_user(&cert);
    let tls = json!({"certfile": cert, "cafile": cert, "verify_client": "optional"});
    cluster.edit(0, &json!({ "restapi": tls }));
    cluster.start(0);
    wait_until("ctl to list the leader", 60, || {
        let (code, printed) = cluster.ctl(0, &["list"]);
        code == 0 && printed.contains("Leader") && printed.contains("running")
    });
    assert!(http::get_json(&cluster.nodes[0].rest(), "/cluster").is_none(), "plain HTTP");
    let set = ["edit-config", "-s", "loop_wait=2", "--force"];
    let (code, printed) = cluster.ctl(0, &set);
    assert_eq!(code, 0, "{printed}");
    let cache = cluster.nodes[0].data().join("patroni.dynamic.json");
    wait_until("patroni.dynamic.json to be updated", 20, || {
        let text = std::fs::read_to_string(&cache).unwrap_or_default();
        serde_json::from_str::<serde_json::Value>(&text).is_ok_and(|it| it["loop_wait"] == 2)
    });

    // Connect to the same address without a client certificate.
    let endpoint = format!("https://{}", cluster.nodes[0].rest());
    let client = json!({"ctl": {"cacert": cert}, "restapi": null}).to_string();
    let file = cluster.root().join("client.yml");
    std::fs::write(&file, client).expect("write the file");
    let run_ctl = |args: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
        let output = command.args(["ctl", "-d", &endpoint, "-c"]).arg(&file).args(args).output();
        let output = output.expect("the command runs");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    assert!(
        run_ctl(&["list"]).contains("Leader"),
        "reads need no client certificate: {}",
        run_ctl(&["list"])
    );
    let refused = run_ctl(&["edit-config", "-s", "loop_wait=3", "--force"]);
    assert!(refused.contains("client certificate required"), "{refused}");

    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.args(["ctl", "-d", &endpoint, "list"]).env("HOME", cluster.root());
    let output = command.env("PATRONI_CTL_CACERT", &cert).output().expect("the command runs");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        printed.contains("Leader"),
        "the CA can be set through the environment alone: {output:?}"
    );
}

/// No certificate is configured, and all connections to the nodes are recorded. The client runs
/// once on a node with its configuration file, and once as a remote host that knows only one
/// address.
/// Spec: SEC-21, SEC-28.
#[test]
fn rest_password_is_never_sent_in_clear_text() {
    let login = json!({"username": "admin", "password": "rest-geheim"});
    let file = json!({"restapi": {"authentication": login}});
    let Some(mut cluster) = Cluster::plan(Spec { file, ..Spec::default() }) else { return };
    let recorders: Vec<Recorder> =
        cluster.nodes.iter().map(|node| Recorder::start(node.at.rest)).collect();
    let proxy_addrs: Vec<String> =
        recorders.iter().map(|proxy| format!("127.0.0.1:{}", proxy.port)).collect();
    for (k, proxy) in proxy_addrs.iter().enumerate() {
        cluster.edit(k, &json!({"restapi": {"connect_address": proxy}}));
        cluster.start(k);
    }
    cluster.wait_settled(60);
    for node in &cluster.nodes {
        wait_until("the certificates of all members", 20, || {
            let body = http::get_json(&node.rest(), "/cluster").unwrap_or_default();
            let members = body["surus"]["members"].as_object().cloned().unwrap_or_default();
            members.len() == 3 && members.values().all(|member| member["certificate"].is_string())
        });
    }
    let all = ["reload", "e2e", "--force"];
    let (_, printed) = cluster.ctl(0, &all);
    let reloaded = |printed: &str| printed.matches("Reload request received for member").count();
    assert_eq!(reloaded(&printed), 3, "{printed}");

    let client = json!({"ctl": {"authentication": login}, "restapi": null}).to_string();
    let file = cluster.root().join("client.yml");
    std::fs::write(&file, client).expect("write the file");
    let mut command = Command::new(env!("CARGO_BIN_EXE_surus"));
    command.args(["ctl", "-d", &proxy_addrs[1], "-c"]).arg(&file).args(all);
    let output = command.output().expect("the command runs");
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(reloaded(&printed), 3, "{printed}");
    for recorder in &recorders {
        let sent = recorder.sent();
        assert!(!sent.is_empty() && !sent.contains("authorization"), "{sent}");
    }
}
