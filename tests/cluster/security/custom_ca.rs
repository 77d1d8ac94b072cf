//! Tests nodes whose certificates are signed by the operator's CA (SEC-18).
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};
use surus_host::config::load_file;
use surus_host::peer::{Access, Hello, Key, OwnKeys, PeerEvent, Peers, Pki};
use surus_host::storage::raft_log::PrivateKey;
use surus_pure::config::HostPort;

use super::identity::{member_record, raft_addr, run, stored_keys};
use crate::authority::{Authority, KEY_TYPES};
use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;

/// Returns the configuration change that gives a node a certificate from this CA.
fn certificate_config(cluster: &Cluster, k: usize, by: &Authority, verifies_peers: bool) -> Value {
    let name = &cluster.nodes[k].name;
    // Use a new file each time, because the node may still be using the previous one.
    let file = format!("{name}-{}", cluster.started().elapsed().as_millis());
    let pair = by.sign(&file, &format!("URI:surus:e2e/{name}"), KEY_TYPES[0]);
    cluster.chown_to_daemon_user(&pair.certfile);
    cluster.chown_to_daemon_user(&pair.keyfile);
    let cafile = verifies_peers.then(|| by.cafile());
    json!({"raft": {"tls": {"certfile": pair.certfile, "keyfile": pair.keyfile, "cafile": cafile}}})
}

/// Returns a node's response to a process that knows the password and sends `hello`.
fn handshake_response(
    cluster: &Cluster,
    by: usize,
    hello: Hello,
    keys: &[PrivateKey],
    pki: Pki,
) -> String {
    run(async {
        let key =
            Key::stretch("raft-geheim", "service/e2e").expect("enough memory for key stretching");
        let any = HostPort { host: "127.0.0.1".into(), port: 0 };
        let spawned = Peers::spawn(&any, hello, Access::Key(key.into())).await;
        let (peers, mut events) = spawned.expect("bind the listener");
        peers.set_keys(OwnKeys::new(keys).expect("keys"));
        peers.set_pki(pki);
        peers.set_targets(vec![raft_addr(cluster, by)]);
        let answered = async {
            while let Some(event) = events.recv().await {
                match event {
                    PeerEvent::TurnedAway { reason, .. } => return reason.to_string(),
                    PeerEvent::Up { .. } => return "the peer was admitted".to_owned(),
                    _ => {}
                }
            }
            "the event channel closed".to_owned()
        };
        tokio::time::timeout(Duration::from_secs(20), answered).await.expect("a response")
    })
}

/// Tries a certificate from the CA with an unknown key, and then a member's key with a certificate
/// from another CA.
/// Spec: SEC-11, SEC-18.
#[test]
fn peer_needs_both_valid_certificate_and_known_key() {
    let Some(mut cluster) = Cluster::plan(Spec::default()) else { return };
    let [ours, foreign] = ["ours", "foreign"].map(|name| Authority::new(&cluster.root(), name));
    for k in cluster.numbers() {
        cluster.edit(k, &certificate_config(&cluster, k, &ours, true));
        cluster.start(k);
    }
    let leader = cluster.wait_settled(60);
    let away = cluster.others(leader)[0];
    let (id, _) = member_record(&cluster, leader, away);
    cluster.nodes[away].kill();
    let known = stored_keys(&cluster, away);
    let generated = [PrivateKey::generate().expect("a key")];
    let name = cluster.nodes[away].name.clone();
    for (keys, by, wanted) in [
        (&generated[..], &ours, "has the key"),
        (&known[..], &foreign, "is not signed by an authority in raft.tls.cafile"),
    ] {
        cluster.edit(away, &certificate_config(&cluster, away, by, false));
        let config = load_file(&cluster.nodes[away].config()).expect("a valid configuration file");
        let pki = Pki::of(&config).expect("valid certificate files");
        let hello = Hello::new("service/e2e", id, &name, "127.0.0.1:1");
        let response = handshake_response(&cluster, leader, hello, keys, pki);
        assert!(response.contains(wanted), "{response}");
    }
    cluster.edit(away, &certificate_config(&cluster, away, &ours, true));
    cluster.start(away);
    assert_eq!(cluster.wait_settled(40), leader);
}

/// Replaces the files that a node is using, and waits until it has loaded them without a reload.
fn renew_in_place(cluster: &Cluster, k: usize, by: &Authority) {
    let node = &cluster.nodes[k];
    let expiry = || {
        let metrics = http::get(&node.rest(), "/metrics").unwrap_or_default().1;
        metrics.lines().find(|line| line.contains("raft.tls.certfile")).map(String::from)
    };
    let before = expiry().expect("the metric exists");
    let tls = load_file(&node.config()).expect("a valid file").raft.tls.expect("raft.tls is set");
    let new = by.sign("renewed", &format!("URI:surus:e2e/{}", node.name), KEY_TYPES[0]);
    for (from, to) in [(new.certfile, tls.certfile), (new.keyfile, tls.keyfile)] {
        std::fs::copy(from, to).expect("the file is replaced");
    }
    wait_until("the renewed certificate", 30, || expiry().is_some_and(|line| line != before));
}

/// Follows the procedure in docs/security.md. No daemon is restarted, and a renewal closes no
/// connection.
/// Spec: SEC-18.
#[test]
fn certificates_are_introduced_and_renewed_under_load() {
    let Some(cluster) = Cluster::start_all(Spec::default()) else { return };
    let (leader, writers) = (cluster.leader(), cluster.writers());
    let ours = Authority::new(&cluster.root(), "ours");
    let lost =
        || cluster.nodes.iter().map(|node| node.log_count("lost the connection to")).sum::<usize>();
    let mut before = 0;
    // Three steps: present certificates, require them, renew them.
    for verifies_peers in [false, true, true] {
        before = lost();
        for (k, node) in cluster.nodes.iter().enumerate() {
            let reloaded = "was reloaded: applied: raft.tls";
            let count = node.log_count(reloaded);
            cluster.edit(k, &certificate_config(&cluster, k, &ours, verifies_peers));
            node.signal(Signal::HUP);
            wait_until("the reload", 10, || node.log_count(reloaded) > count);
            std::thread::sleep(Duration::from_secs(1));
        }
    }
    renew_in_place(&cluster, leader, &ours);
    assert_eq!(lost(), before, "the renewal closed a connection");
    assert!(before > 0, "no connection was reopened when certificates became required");
    let refused = "presented no certificate";
    assert!(cluster.nodes.iter().all(|node| node.log_count(refused) == 0), "{refused}");
    assert_eq!(cluster.wait_settled(20), leader, "the leader is unchanged");
    let write_log = writers.stop();
    assert!(write_log.longest_gap() < Duration::from_secs(2), "{:?}", write_log.longest_gap());
}
