//! Tests changes to a node's addresses.
use std::time::Duration;

use rustix::process::Signal;
use serde_json::json;

use crate::harness::cluster::{Cluster, Spec, wait_until};
use crate::harness::http;
use crate::ports::free_ports;

/// Each configuration file has an IP address for the local node and host names for the other nodes.
#[test]
fn cluster_forms_when_peers_use_different_address_spellings() {
    let Some(mut cluster) = Cluster::plan(Spec::default()) else { return };
    for k in cluster.numbers() {
        let named = |other: usize| format!("localhost:{}", cluster.address(other).raft);
        let partners: Vec<String> = cluster.others(k).into_iter().map(named).collect();
        cluster.edit(k, &json!({"raft": {"partner_addrs": partners}}));
    }
    cluster.numbers().into_iter().for_each(|k| cluster.start(k));
    cluster.wait_settled(60);
}

/// Writes a new Raft address into a stopped node's configuration file, and returns it.
fn move_node(cluster: &Cluster, k: usize) -> String {
    let address = format!("127.0.0.1:{}", free_ports(1)[0]);
    cluster.edit(k, &json!({"raft": {"self_addr": address}}));
    address
}

/// The node rejoins without any action on the other nodes, whose configuration files still contain
/// the old address.
/// Spec: CON-2, CON-10.
#[test]
fn node_with_new_raft_address_rejoins_automatically() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let leader = cluster.leader();
    let moved = cluster.others(leader)[0];
    cluster.nodes[moved].kill();
    let address = move_node(&cluster, moved);
    cluster.start(moved);
    wait_until("the new address in the replicated state", 60, || {
        cluster.nodes[leader].dump().is_some_and(|dump| dump.to_string().contains(&address))
    });
    assert_eq!(cluster.wait_settled(40), leader, "the leader is unchanged");
}

/// The third node is lost, so without the moved node there is no quorum to commit its new address.
/// Spec: CON-10.
#[test]
fn members_move_restores_quorum_with_moved_node() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let leader = cluster.leader();
    let others = cluster.others(leader);
    others.iter().for_each(|k| cluster.nodes[*k].kill());
    let (name, address) = (cluster.nodes[others[0]].name.clone(), move_node(&cluster, others[0]));
    cluster.start(others[0]);
    wait_until("the lease to expire", 60, || cluster.writable().is_none());
    let (code, output) = cluster.ctl(leader, &["members", "move", &name, &address]);
    assert_eq!(code, 0, "{output}");
    cluster.wait_writable(60);
}

/// The old name still resolves to the node and remains in the other nodes' configuration files.
/// They use it until the new name is committed.
/// Spec: CON-2, CON-10.
#[test]
fn renamed_host_rejoins_while_old_name_resolves() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let leader = cluster.leader();
    let renamed = cluster.others(leader)[0];
    let port = cluster.address(renamed).raft;
    let (name, bound) = (format!("localhost:{port}"), format!("127.0.0.1:{port}"));
    cluster.nodes[renamed].kill();
    cluster.edit(renamed, &json!({"raft": {"self_addr": name, "bind_addr": bound}}));
    cluster.start(renamed);
    wait_until("the new name in the replicated state", 60, || {
        cluster.nodes[leader].dump().is_some_and(|dump| dump["cluster"].to_string().contains(&name))
    });
    assert_eq!(cluster.wait_settled(60), leader, "the leader is unchanged");
}

/// The new port opens only after a restart, so a reload must not redirect the standbys to it.
#[test]
fn standbys_switch_to_new_port_only_after_restart() {
    let Some(mut cluster) = Cluster::start_all(Spec::default()) else { return };
    let (leader, port) = (cluster.leader(), free_ports(1)[0]);
    let address = format!("127.0.0.1:{port}");
    let both = json!({"listen": address, "connect_address": address});
    cluster.edit(leader, &json!({"postgresql": both}));
    cluster.nodes[leader].signal(Signal::HUP);
    let waits = "needs a restart of PostgreSQL: postgresql.listen";
    wait_until("the reload", 20, || cluster.nodes[leader].log_count(waits) > 0);
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(
        cluster.streaming_from(leader).len(),
        2,
        "the standbys keep streaming from the old port"
    );
    let answer = http::post(&cluster.nodes[leader].rest(), "/restart", "{}").expect("a response");
    assert_eq!(answer.0, 200, "{}", answer.1);
    cluster.nodes[leader].at.postgresql = port;
    assert_eq!(cluster.wait_settled(40), leader);
}
