//! Runs a test cluster's nodes with Patroni instead of Surus, with one etcd member on each node.
use std::fs;
use std::path::Path;

use serde_json::json;

use super::cluster::{Cluster, open_to_all};
use super::ports::free_ports;

/// Converts a planned cluster to Patroni. `bin_dir` contains the programs `patroni` and `etcd`.
///
/// etcd runs in the node's directory, so it is killed with the node and counted in its cost.
pub fn convert(cluster: &mut Cluster, bin_dir: &Path) {
    let ports = free_ports(2 * cluster.nodes.len());
    let addresses = cluster.addresses();
    let client = |k: usize| format!("{}:{}", addresses[k].host, ports[2 * k]);
    let peer = |k: usize| format!("http://{}:{}", addresses[k].host, ports[2 * k + 1]);
    let clients: Vec<String> = cluster.numbers().into_iter().map(client).collect();
    let members: Vec<String> =
        cluster.numbers().into_iter().map(|k| format!("etcd{k}={}", peer(k))).collect();
    for k in cluster.numbers() {
        cluster.remove_section(k, "raft");
        cluster.edit(k, &json!({"etcd3": {"hosts": clients}}));
        let node = &mut cluster.nodes[k];
        let (dir, bin) = (node.dir.display(), bin_dir.display());
        let (client, peer, members) = (client(k), peer(k), members.join(","));
        // The harness passes `run FILE`. The lock keeps a restart of Patroni from starting a second
        // etcd.
        let script = format!(
            "#!/bin/sh\ncd '{dir}' || exit\n\
             flock --nonblock etcd.lock '{bin}/etcd' --name etcd{k} --initial-cluster {members} \
             --listen-client-urls http://{client} --advertise-client-urls http://{client} \
             --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} >>etcd.log 2>&1 &\n\
             exec '{bin}/patroni' \"$2\"\n"
        );
        node.program = node.dir.join("start");
        fs::write(&node.program, script).expect("write the start script");
        open_to_all(&node.program);
    }
}
