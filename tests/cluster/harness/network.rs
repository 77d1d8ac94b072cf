//! Runs every node in a separate network namespace, on one bridge shared with the test process.
//!
//! One direction is partitioned without a packet filter: the sender gets an unused hardware address
//! for the receiver, so its packets are silently dropped, as in a broken network. The test can
//! reach every node at all times, so it observes which nodes accept writes on both sides.
use std::process::Command;

use serde_json::json;

use super::cluster::{Cluster, Spec};

use crate::prerequisite::require;

const UNUSED_MAC: &str = "02:00:5e:00:53:ff";

pub struct Network {
    tag: String,
    /// The first three octets of every address.
    net: String,
    nodes: usize,
}

impl Network {
    /// Creates the network. Returns `None` if the test is skipped.
    pub fn make(nodes: usize) -> Option<Network> {
        let pid = std::process::id();
        let net = format!("10.{}.{}", 100 + pid / 250 % 100, pid % 250);
        let network = Network { tag: format!("su{pid}"), net, nodes };
        require("namespaces", network.build().map(|()| network))
    }

    fn build(&self) -> Result<(), String> {
        let (tag, net) = (&self.tag, &self.net);
        // Without a fixed address, the bridge would take the address of a port that may be removed.
        ip(&format!("link add {tag} address 02:00:5e:00:55:01 type bridge"))?;
        ip(&format!("addr add {net}.254/24 dev {tag}"))?;
        ip(&format!("link set {tag} up"))?;
        (0..self.nodes).try_for_each(|k| self.add_host(k))
    }

    /// Creates the namespace of host `k` and connects it to the bridge. The hardware address is
    /// fixed, so that it survives a reboot of the host.
    fn add_host(&self, k: usize) -> Result<(), String> {
        let (tag, namespace, link) = (&self.tag, self.namespace(k), self.link(k));
        let mac = format!("02:00:5e:00:54:{k:02x}");
        ip(&format!("netns add {namespace}"))?;
        ip(&format!("link add {link} type veth peer name eth0 address {mac} netns {namespace}"))?;
        ip(&format!("link set {link} master {tag} up"))?;
        ip(&format!("-n {namespace} addr add {}/24 dev eth0", self.host(k)))?;
        ip(&format!("-n {namespace} link set lo up"))?;
        ip(&format!("-n {namespace} link set eth0 up"))
    }

    /// Returns the name of the bridge port of host `k`.
    fn link(&self, k: usize) -> String {
        format!("{}v{k}", self.tag)
    }

    /// Simulates a power loss of host `k`. The link is removed before the processes are killed,
    /// so no peer receives a FIN or RST.
    pub fn power_off(&self, cluster: &mut Cluster, k: usize) {
        ip(&format!("link del {}", self.link(k))).expect("the host is powered on");
        cluster.nodes[k].kill();
        ip(&format!("netns del {}", self.namespace(k))).expect("the host is powered on");
    }

    /// Boots host `k` after [`Network::power_off`] and starts its daemon. The new network stack
    /// knows none of the earlier connections.
    pub fn power_on(&self, cluster: &mut Cluster, k: usize) {
        self.add_host(k).expect("the host is powered off");
        cluster.start(k);
    }

    pub fn namespace(&self, k: usize) -> String {
        format!("{}n{k}", self.tag)
    }

    pub fn host(&self, k: usize) -> String {
        format!("{}.{}", self.net, k + 1)
    }

    /// Drops the packets that `from` sends to `to`.
    pub fn block(&self, from: usize, to: usize) {
        let (namespace, host) = (self.namespace(from), self.host(to));
        let arguments = format!(
            "-n {namespace} neigh replace {host} lladdr {UNUSED_MAC} dev eth0 nud permanent"
        );
        ip(&arguments).expect("the network exists");
    }

    pub fn isolate(&self, one: usize) {
        for other in (0..self.nodes).filter(|other| *other != one) {
            self.block(one, other);
            self.block(other, one);
        }
    }

    /// Restores the delivery of packets from `from` to `to`.
    pub fn unblock(&self, from: usize, to: usize) {
        ip(&format!("-n {} neigh del {} dev eth0", self.namespace(from), self.host(to))).ok();
    }

    /// Drops the packets that `from` sends to this TCP port, whichever process listens on it.
    pub fn block_port(&self, from: usize, port: u16) {
        let arguments =
            format!("-n {} rule add ipproto tcp dport {port} blackhole", self.namespace(from));
        ip(&arguments).expect("the network exists");
    }

    /// Restores the delivery of packets from `from` to this port.
    pub fn unblock_port(&self, from: usize, port: u16) {
        ip(&format!("-n {} rule del ipproto tcp dport {port} blackhole", self.namespace(from)))
            .ok();
    }

    pub fn heal(&self) {
        for from in 0..self.nodes {
            (0..self.nodes).filter(|to| *to != from).for_each(|to| self.unblock(from, to));
        }
    }

    /// Plans a cluster with one node in each namespace, without starting anything. The nodes accept
    /// plain REST requests from the test process, whose address belongs to no member.
    pub fn plan(&self, spec: Spec) -> Option<Cluster> {
        let hosts = (0..self.nodes).map(|k| self.host(k)).collect();
        let cluster = Cluster::plan_at(spec, hosts, |k| {
            ["ip", "netns", "exec", &self.namespace(k)].map(String::from).to_vec()
        })?;
        let allowed =
            json!({"restapi": {"allowlist": [format!("{}.0/24", self.net)], "plain": "all"}});
        cluster.numbers().into_iter().for_each(|k| cluster.edit(k, &allowed));
        Some(cluster)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        (0..self.nodes).for_each(|k| drop(ip(&format!("netns del {}", self.namespace(k)))));
        ip(&format!("link del {}", self.tag)).ok();
    }
}

fn ip(arguments: &str) -> Result<(), String> {
    let output =
        Command::new("ip").args(arguments.split(' ')).output().map_err(|e| e.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    Err(format!("ip {arguments}: {}", String::from_utf8_lossy(&output.stderr).trim()))
}
