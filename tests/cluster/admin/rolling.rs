//! Tests rolling changes of the binary and of the Raft password while the cluster accepts writes.
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;
use surus::host::peer::{Access, Hello, Key, Peers};
use surus::pure::config::HostPort;

use crate::harness::cluster::{Cluster, Node, Spec, wait_until};
use crate::prerequisite::require;

/// Returns the output of a binary's `--version`.
fn version(program: &Path) -> String {
    let output = Command::new(program).arg("--version").output().expect("the binary runs");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// `SURUS_BEFORE` names the binary of the previous version, which `scripts/test full` builds.
/// The leader is upgraded second, so that each version runs under a leader of the other version.
/// Spec: CON-25.
#[test]
fn rolling_upgrade_under_load_loses_no_writes() {
    let before = std::env::var_os("SURUS_BEFORE").ok_or("SURUS_BEFORE is not set");
    let Some(before) = require("previous-release", before) else { return };
    assert_ne!(version(Path::new(&before)), version(&Node::program()));
    let Some(mut cluster) = Cluster::plan(Spec::default()) else { return };
    for k in cluster.numbers() {
        cluster.nodes[k].program = before.clone().into();
        cluster.start(k);
    }
    let leader = cluster.wait_settled(60);
    cluster.make_table();
    let writers = cluster.writers();
    let others = cluster.others(leader);
    for k in [others[0], leader, others[1]] {
        assert_eq!(cluster.nodes[k].stop(30), Some(0));
        cluster.nodes[k].program = Node::program();
        cluster.start(k);
        cluster.wait_settled(60);
        let settled = Instant::now();
        wait_until("writes in the mixed-version cluster", 60, || writers.acked_since(settled) > 50);
        let (code, output) = cluster.ctl(k, &["members", "check"]);
        assert_eq!(code, 0, "{output}");
    }
    let write_log = writers.stop();
    assert_eq!(write_log.overlap_ms(), 0, "two concurrent writers");
    cluster.wait_rows_on_all_nodes(&write_log.acked());
    cluster.wait_same_rows();
}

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
