//! Tests a rolling change of the Raft password while the cluster accepts writes.
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;
use surus_host::peer::{Access, Hello, Key, Peers};
use surus_pure::config::HostPort;

use crate::harness::cluster::{Cluster, Spec, wait_until};

/// Follows the procedure in docs/security.md. No daemon is restarted, and no node accepts the old
/// password afterwards.
/// Spec: SEC-13.
#[test]
fn raft_password_is_rotated_node_by_node_under_load() {
    let Some(cluster) = Cluster::start_all(Spec::default()) else { return };
    let (leader, writers) = (cluster.leader(), cluster.writers());
    let (new, old) = ("a new long random word", "raft-geheim");
    for raft in [
        json!({"raft": {"password": new, "password_previous": old}}),
        json!({"raft": {"password_previous": null}}),
    ] {
        for (k, node) in cluster.nodes.iter().enumerate() {
            let reloaded = "was reloaded: applied: raft.password";
            let before = node.log_count(reloaded);
            cluster.edit(k, &raft);
            node.signal(Signal::HUP);
            wait_until("the reload", 10, || node.log_count(reloaded) > before);
            std::thread::sleep(Duration::from_secs(1));
        }
    }
    for node in &cluster.nodes {
        let response = handshake_with_password(
            &HostPort { host: node.at.host.clone(), port: node.at.raft },
            old,
        );
        assert!(response.contains("passwords of the two nodes differ"), "{response}");
    }
    assert_eq!(cluster.wait_settled(20), leader, "the leader is unchanged");
    let write_log = writers.stop();
    assert!(write_log.longest_gap().as_secs() < 2, "{:?}", write_log.longest_gap());
}

/// Returns a node's response to a peer that authenticates with `password`.
fn handshake_with_password(node: &HostPort, password: &str) -> String {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let key = Key::stretch(password, "service/e2e").expect("enough memory for key stretching");
        let own = HostPort { host: "127.0.0.1".into(), port: 0 };
        let hello = Hello::new("service/e2e", 7, "stranger", "127.0.0.1:1");
        let spawned = Peers::spawn(&own, hello, Access::Key(key.into())).await;
        let (peers, mut events) = spawned.expect("bind the listener");
        peers.set_targets(vec![node.clone()]);
        format!("{:?}", events.recv().await)
    })
}
