//! Tests impersonation of a down (SEC-11) or removed (SEC-16) member, and key rotation (SEC-15).
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use surus_host::peer::{Access, Frame, Hello, Key, OwnKeys, Peers};
use surus_host::storage::raft_log::{PrivateKey, SledLog};
use surus_pure::config::HostPort;

use crate::harness::cluster::{Cluster, Spec, wait_until};

/// Returns the Raft ID and member record of node `of` in the replicated state on node `by`.
pub fn member_record(cluster: &Cluster, by: usize, of: usize) -> (u64, Value) {
    let dump = cluster.nodes[by].dump().expect("the node responds");
    let members = dump["cluster"]["members"].as_object().expect("members").clone();
    let name = &cluster.nodes[of].name;
    let (id, member) = members.into_iter().find(|(_, m)| m["name"] == **name).expect("a member");
    (id.parse().expect("a raft id"), member)
}

/// Returns the address at which peers connect to a node.
pub fn raft_addr(cluster: &Cluster, k: usize) -> HostPort {
    let at = &cluster.nodes[k].at;
    HostPort { host: at.host.clone(), port: at.raft }
}

/// Returns the keys in the state directory of a node whose daemon is stopped.
pub fn stored_keys(cluster: &Cluster, k: usize) -> Vec<PrivateKey> {
    SledLog::read_stopped(&cluster.nodes[k].state().join("log")).expect("read the Raft log").keys
}

pub fn run<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(work)
}

/// Connects to the nodes in `to` as a peer that knows the password, using the given ID, name and
/// keys. Returns the connections and the `Hello` that was sent.
async fn connect_as(id: u64, name: &str, keys: &[PrivateKey], to: &[HostPort]) -> (Peers, Hello) {
    let key = Key::stretch("raft-geheim", "service/e2e").expect("enough memory for key stretching");
    let any = HostPort { host: "127.0.0.1".into(), port: 0 };
    let hello = Hello::new("service/e2e", id, name, "");
    let spawned = Peers::spawn(&any, hello.clone(), Access::Key(key.into())).await;
    let (peers, mut events) = spawned.expect("bind the listener");
    tokio::spawn(async move { while events.recv().await.is_some() {} });
    peers.set_keys(OwnKeys::new(keys).expect("keys"));
    let hello = Hello { raft_addr: peers.local_addr().to_string(), ..hello };
    peers.set_hello(hello.clone());
    peers.set_targets(to.to_vec());
    (peers, hello)
}

/// Sends join requests to the nodes for `seconds`, asking them to admit this member or to update
/// its address.
async fn send_join_requests(
    peers: &Peers,
    to: &[HostPort],
    (id, member): (u64, &Value),
    seconds: u64,
) {
    let message = json!({"join": {"id": id, "member": member}}).to_string().into_bytes();
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(seconds) {
        for addr in to {
            peers.send(addr, Frame::Peer(message.clone()));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Asks the nodes, as the member, to adopt another address. Returns true if any node did.
fn try_impersonation(
    cluster: &Cluster,
    to: &[usize],
    (id, mut member): (u64, Value),
    keys: &[PrivateKey],
) -> bool {
    let addrs: Vec<HostPort> = to.iter().map(|k| raft_addr(cluster, *k)).collect();
    let own = run(async {
        let name = member["name"].as_str().expect("a name").to_owned();
        let (peers, hello) = connect_as(id, &name, keys, &addrs).await;
        member["raft_addr"] = json!(hello.raft_addr);
        member.as_object_mut().expect("a member").remove("key");
        send_join_requests(&peers, &addrs, (id, &member), 5).await;
        hello.raft_addr
    });
    to.iter().any(|k| {
        let dump = cluster.nodes[*k].dump().unwrap_or_default();
        dump["cluster"]["members"][id.to_string()]["raft_addr"] == *own
    })
}

/// Spec: SEC-9, SEC-11.
#[test]
fn password_alone_cannot_impersonate_absent_member() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let leader = cluster.leader();
    let away = cluster.others(leader)[0];
    let member = member_record(&cluster, leader, away);
    cluster.nodes[away].kill();
    let own = [PrivateKey::generate().expect("a key")];
    assert!(
        !try_impersonation(&cluster, &cluster.others(away), member, &own),
        "the impostor replaced the member"
    );
    cluster.start(away);
    assert_eq!(cluster.wait_settled(40), leader);
}

/// The removed member uses its original key.
/// Spec: SEC-16.
#[test]
fn removed_member_cannot_rejoin_under_old_id() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let leader = cluster.leader();
    let lost = cluster.others(leader)[0];
    let member = member_record(&cluster, leader, lost);
    cluster.nodes[lost].kill();
    let name = cluster.nodes[lost].name.clone();
    wait_until("the removal", 30, || {
        cluster.ctl(leader, &["members", "remove", &name, "--force"]).0 == 0
    });
    let (others, keys) = (cluster.others(lost), stored_keys(&cluster, lost));
    assert!(!try_impersonation(&cluster, &others, member, &keys), "the removed member rejoined");
}

/// A node that asks to join under a name in use is dialed so that it can be rejected. It then
/// announces the address of a member, which must not be treated as gone.
/// Spec: SEC-9.
#[test]
fn hello_with_member_address_does_not_displace_member() {
    let Some(cluster) = Cluster::start_all(Spec::default()) else { return };
    let leader = cluster.leader();
    let victim = cluster.others(leader)[0];
    let (id, mut member) = member_record(&cluster, leader, victim);
    let is_connected = || {
        let peers =
            cluster.nodes[leader].dump().expect("the leader responds")["raft"]["peers"].clone();
        let mut peers = peers.as_array().cloned().unwrap_or_default().into_iter();
        peers.any(|peer| peer["id"] == id && peer["connected"] == true)
    };
    assert!(is_connected());
    run(async {
        let to = [raft_addr(&cluster, leader)];
        let own = [PrivateKey::generate().expect("a key")];
        let (peers, hello) = connect_as(7, "stranger", &own, &to).await;
        member["raft_addr"] = json!(hello.raft_addr);
        member.as_object_mut().expect("a member").remove("key");
        send_join_requests(&peers, &to, (7, &member), 3).await;
        peers.set_hello(Hello { raft_addr: raft_addr(&cluster, victim).to_string(), ..hello });
        tokio::time::sleep(Duration::from_secs(2)).await;
    });
    assert!(is_connected(), "the leader lost its connection to the member");
}

/// One node is down during the rotation and rejoins knowing only the others' old keys. It then gets
/// a new key too.
/// Spec: SEC-15.
#[test]
fn key_rotation_under_load_keeps_connections() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let leader = cluster.leader();
    let (other, away) = (cluster.others(leader)[0], cluster.others(leader)[1]);
    let names: Vec<String> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
    let writers = cluster.writers();
    cluster.nodes[away].kill();
    wait_until("the other nodes to notice the loss", 10, || {
        cluster.nodes[leader].log_count("lost the connection to") > 0
    });
    std::thread::sleep(Duration::from_secs(2));
    let lost = |cluster: &Cluster| {
        [leader, other].map(|k| cluster.nodes[k].log_count("lost the connection to"))
    };
    let (before, (_, old)) = (lost(&cluster), member_record(&cluster, leader, leader));
    let (code, output) = cluster.ctl(other, &["members", "rekey", &names[leader], &names[other]]);
    assert!(code == 0 && output.contains(&format!("{} has the key", names[leader])), "{output}");
    assert_ne!(member_record(&cluster, other, leader).1["key"], old["key"]);
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(lost(&cluster), before, "a connection was closed");
    cluster.start(away);
    assert_eq!(cluster.wait_settled(40), leader);
    let (code, output) = cluster.ctl(leader, &["members", "rekey", &names[away]]);
    assert_eq!(code, 0, "{output}");
    assert!(writers.stop().longest_gap() < Duration::from_secs(2));
    assert!(
        cluster.nodes.iter().all(|node| node.log_count("has the key") == 0),
        "no node was rejected"
    );
}
