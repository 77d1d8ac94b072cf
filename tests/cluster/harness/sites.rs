//! Clusters that can follow each other through a list of hosts.
use serde_json::{Value, json};

use super::cluster::Cluster;

/// Gives the servers of a planned cluster the same port.
fn share_port(cluster: &mut Cluster) {
    let port = cluster.address(0).postgresql;
    for k in cluster.numbers() {
        cluster.nodes[k].at.postgresql = port;
        let at = format!("{}:{port}", cluster.address(k).host);
        cluster.edit(k, &json!({"postgresql": {"listen": at, "connect_address": at}}));
    }
}

/// Returns a separate loopback address for each of `nodes` nodes.
pub fn loopback_hosts(nodes: usize) -> Vec<String> {
    (1..=nodes).map(|k| format!("127.0.0.{k}")).collect()
}

/// The list of hosts of a site with up to three nodes.
pub const HOSTS: &str = "127.0.0.1,127.0.0.2,127.0.0.3";
/// The permanent slot that each site has for the other.
pub const SLOT: &str = "other_site";

/// Configures two planned clusters as the manual does, so that `standby` follows `primary`.
pub fn connect(primary: &mut Cluster, standby: &mut Cluster) {
    let slots = json!({SLOT: {"type": "physical", "cluster_type": "primary"}});
    let dcs =
        [json!({"slots": slots}), json!({"slots": slots, "standby_cluster": section(primary)})];
    for (cluster, dcs) in [primary, standby].into_iter().zip(dcs) {
        share_port(cluster);
        let file = json!({"bootstrap": {"dcs": dcs}});
        cluster.numbers().into_iter().for_each(|k| cluster.edit(k, &file));
    }
}

/// Returns the `standby_cluster` section with which a cluster follows `source`.
pub fn section(source: &Cluster) -> Value {
    json!({"host": HOSTS, "port": source.address(0).postgresql, "primary_slot_name": SLOT})
}

/// Returns the arguments of the command that makes a cluster follow `source`.
pub fn demotion(source: &Cluster) -> String {
    let port = source.address(0).postgresql;
    format!("demote-cluster --host {HOSTS} --port {port} --primary-slot-name {SLOT} --force")
}

/// Returns the handover token in the output of a command.
pub fn token(output: &str) -> Option<&str> {
    output.split("Handover token: ").nth(1)?.split_whitespace().next()
}
