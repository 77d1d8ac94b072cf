//! Runs three nodes in one process that form a cluster and reach consensus. The nodes have no
//! PostgreSQL, so none becomes the leader.
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use serde_json::{Value, json};
use surus_host::config::load_file;
use surus_host::consensus::Propose;
use surus_host::consensus::key_rotation::Rekey;
use surus_host::daemon::startup::build;
use surus_host::node::NodeContext;
use surus_host::node::api::reload::reload;
use surus_host::node::health::monitor;
use surus_host::operations::propose::propose;
use surus_host::os::clock;
use surus_host::peer::{Access, Hello, Key, Peers};
use surus_pure::cluster::state::command::Command;
use surus_pure::view::View;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use crate::authority::{Authority, KEY_TYPES, Pair};
use crate::consensus::peers::{Node, local, node_with};
use crate::ports::free_ports;

/// A generous timeout, because the test machine may be busy.
const LONG: Duration = Duration::from_secs(60);

/// Returns the configuration of a witness with these partners. With none, it accepts every peer.
fn witness(dir: &Path, own: usize, raft: &[u16]) -> Value {
    let (rest, state) = (free_ports(1)[0], dir.join(format!("n{own}")));
    let partners = raft.iter().enumerate().filter(|(at, _)| *at != own);
    let partners: Vec<String> = partners.map(|(_, port)| format!("127.0.0.1:{port}")).collect();
    json!({
        "scope": "agreement", "name": format!("n{own}"),
        "restapi": {"listen": format!("127.0.0.1:{rest}")},
        "raft": {
            "data_dir": state, "self_addr": format!("127.0.0.1:{}", raft[own]), "partner_addrs": partners,
            "insecure": partners.is_empty(),
        },
    })
}

async fn node(dir: &Path, own: usize, raft: &[u16]) -> Rc<NodeContext> {
    node_with_config(&dir.join(format!("n{own}.yml")), &witness(dir, own, raft)).await
}

/// Writes the configuration to `path` and starts a node with it.
async fn node_with_config(path: &Path, file: &Value) -> Rc<NodeContext> {
    std::fs::write(path, file.to_string()).expect("written");
    let built =
        build(load_file(path).expect("the configuration is valid")).await.expect("the node starts");
    actix::spawn(monitor::keep_polling(built.context.clone(), built.words));
    built.context
}

async fn until(what: &str, nodes: &[Rc<NodeContext>], holds: impl Fn(&View) -> bool) {
    let waits = async {
        while !nodes.iter().all(|node| holds(&node.view())) {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(LONG, waits)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting for all nodes to have {what}"));
}

/// Proposals fail while the first arbiter is being elected, so they are retried.
async fn propose_until_committed(node: Rc<NodeContext>, ttl_s: u64) {
    loop {
        let (reply, outcome) = oneshot::channel();
        let command = Command::PatchConfig { patch: json!({"ttl": ttl_s}) };
        node.consensus.do_send(Propose(command, reply));
        if outcome.await.expect("an answer").is_ok() {
            return;
        }
        sleep(Duration::from_millis(50)).await;
    }
}

#[actix::test]
async fn three_nodes_form_cluster_and_exchange_facts() {
    let dir = tempfile::tempdir().expect("a directory");
    let raft = free_ports(3);
    let mut nodes = Vec::new();
    for own in 0..3 {
        nodes.push(node(dir.path(), own, &raft).await);
    }
    until("three members", &nodes, |view| view.cluster.members.len() == 3).await;
    until("the facts of all nodes", &nodes, |view| view.facts.len() == 3).await;
    let twice = nodes.iter().flat_map(|node| [20, 30].map(|ttl_s| (node.clone(), ttl_s)));
    let proposals: Vec<_> =
        twice.map(|(node, ttl_s)| actix::spawn(propose_until_committed(node, ttl_s))).collect();
    for proposal in proposals {
        let answered = timeout(LONG, proposal).await;
        answered.expect("each proposal gets a response").expect("the task does not panic");
    }
    let applied = nodes[0].view().cluster.applied;
    until("the log", &nodes, |view| view.cluster.applied >= applied).await;
    let writes = |view: &View| {
        view.raft.fsync_count > 3 && view.raft.fsync_max_us >= view.raft.fsync_last_us
    };
    until("counted writes", &nodes, writes).await;
    let has_recent_quorum =
        |view: &View| clock::epoch_s().abs_diff(view.raft.quorum_at_epoch_s) <= 3;
    until("a reachable majority", &nodes, has_recent_quorum).await;
}

/// Otherwise a leader would continue as if the cluster had recorded its action.
#[actix::test]
async fn rejected_command_is_an_error() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = node(dir.path(), 0, &free_ports(1)).await;
    let (system_identifier, config) = (String::from("7"), json!({}));
    let of_no_lease =
        Command::Initialised { epoch: 9, system_identifier, config, defaults: None, copy: 0 };
    let answer =
        timeout(LONG, propose(&node, of_no_lease)).await.expect("the proposal gets a response");
    assert!(answer.is_err());
}

/// Otherwise a cluster that was just created, or whose restore took an hour, would be abandoned
/// because of an arbiter change.
#[actix::test]
async fn proposal_is_retried_until_arbiter_accepts_it() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = node(dir.path(), 0, &free_ports(2)).await;
    let command = Command::PatchConfig { patch: json!({"ttl": 20}) };
    let answer = timeout(Duration::from_millis(200), propose(&node, command)).await;
    assert!(answer.is_err(), "{answer:?}");
}

/// Otherwise a client that reads immediately after the response would get the old configuration.
#[actix::test]
async fn change_is_published_before_response() {
    let dir = tempfile::tempdir().expect("a directory");
    let node = node(dir.path(), 0, &free_ports(1)).await;
    let applied = || node.view().cluster.applied;
    for _ in 0..40 {
        let before = applied();
        timeout(LONG, propose_until_committed(node.clone(), 20))
            .await
            .expect("the proposal gets a response");
        assert!(applied() > before, "the change is not published yet");
    }
}

/// Otherwise peers would use the old address, and reject the node once they require a certificate.
#[actix::test]
async fn reload_publishes_changed_address_and_certificate() {
    let dir = tempfile::tempdir().expect("a directory");
    let nodes = [node(dir.path(), 0, &free_ports(1)).await];
    until("a member", &nodes, |view| !view.cluster.members.is_empty()).await;
    let path = nodes[0].config().path.clone();
    let text = std::fs::read_to_string(&path).expect("the file exists");
    let mut file: Value = serde_json::from_str(&text).expect("the file was written as JSON");
    file["restapi"]["connect_address"] = "10.9.9.9:8008".into();
    let authority = Authority::new(dir.path(), "ours");
    let Pair { certfile, keyfile } = authority.sign("node", "URI:surus:agreement/n0", KEY_TYPES[0]);
    file["raft"]["tls"] = json!({"certfile": certfile, "keyfile": keyfile});
    std::fs::write(&path, file.to_string()).expect("written");
    assert_eq!(reload(&nodes[0]).await, Ok(Vec::new()));
    let has_new_address = |view: &View| {
        let mut members = view.cluster.members.values();
        members.any(|member| member.api_url.contains("10.9.9.9"))
    };
    until("the new address", &nodes, has_new_address).await;
    until("a certificate", &nodes, |view| view.raft.certificate_ends_at.is_some()).await;
}

/// Otherwise a node with the old, possibly compromised password would be admitted until a restart.
#[actix::test]
async fn reloaded_raft_password_applies_immediately() {
    let dir = tempfile::tempdir().expect("a directory");
    let (path, mut file) = (dir.path().join("n0.yml"), witness(dir.path(), 0, &free_ports(1)));
    file["raft"]["password"] = "that of before".into();
    let node = node_with_config(&path, &file).await;
    file["raft"]["password"] = "another".into();
    std::fs::write(&path, file.to_string()).expect("written");
    assert_eq!(reload(&node).await, Ok(Vec::new()));

    let (config, scope) = (node.config(), node.config().qualified_scope());
    let access =
        Access::Key(Key::stretch("another", &scope).expect("key derivation succeeds").into());
    let spawned = Peers::spawn(&local(0), Hello::new(&scope, 8, "other", ""), access).await;
    let (peers, events) = spawned.expect("the listener binds");
    let mut other = Node { addr: local(peers.local_addr().port()), peers, events };
    other.peers.set_keys(crate::consensus::keys::keys(&[9]));
    other.peers.set_targets(vec![config.raft.self_addr.clone()]);
    assert_eq!(other.expect_up().await.name, "n0");
}

/// Otherwise a member that was down during the key change would reject this node, and soon the
/// other members would too.
#[actix::test]
async fn rekeyed_node_still_authenticates_with_old_key() {
    let dir = tempfile::tempdir().expect("a directory");
    let nodes = [node(dir.path(), 0, &free_ports(1)).await];
    let is_named = |view: &View| view.cluster.members.values().any(|member| member.key.is_some());
    until("a key", &nodes, is_named).await;
    let known = nodes[0].view().cluster.known_keys();
    let (reply, answer) = oneshot::channel();
    nodes[0].consensus.do_send(Rekey(reply));
    let new = answer.await.expect("an answer").expect("a new key is generated");
    let has_new_key = |view: &View| view.cluster.members.values().any(|it| it.key == Some(new));
    until("the new key", &nodes, has_new_key).await;

    let config = nodes[0].config();
    for (id, known) in [(8, known), (9, nodes[0].view().cluster.known_keys())] {
        let hello = Hello::new(&config.qualified_scope(), id, "other", "");
        let mut other = node_with(hello, None, 0).await;
        other.peers.set_keys(crate::consensus::keys::keys(&[9]));
        other.peers.set_known_keys(known);
        other.peers.set_targets(vec![config.raft.self_addr.clone()]);
        assert_eq!(other.expect_up().await.name, "n0");
    }
}
