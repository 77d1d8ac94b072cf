//! The addresses that this node connects to. Each has a queue, which can be looked up by address or
//! by the peer's Raft ID.
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::{Notify, oneshot};

use super::queue::Queue;
use crate::peer::frame::Frame;
use surus_pure::config::HostPort;

/// Time for which the source of a member's connection is preferred to the result of resolving its
/// name. Kubernetes caches DNS responses for 30 s.
const SOURCE_VALID_FOR: Duration = Duration::from_secs(60);

/// The address from which a member has connected to this node.
#[derive(Clone, Copy)]
pub struct Source {
    pub raft_id: u64,
    pub ip: IpAddr,
    at: Instant,
}

pub struct Target {
    /// Frames to send to that address.
    pub queue: Arc<Queue>,
    /// Interrupts the backoff before the next connection attempt.
    pub redial: Arc<Notify>,
    /// Dropping this stops the connection task.
    pub _stop: oneshot::Sender<()>,
}

#[derive(Default)]
struct Inner {
    targets: BTreeMap<String, Target>,
    /// IP addresses that have been dialed. Inbound connections from them use separate slots.
    dialled: BTreeSet<IpAddr>,
    /// The last source of the member at each target.
    sources: BTreeMap<String, Source>,
    /// The targets at which the last attempt found a node of another cluster, with its cluster ID.
    other_clusters: BTreeMap<String, String>,
}

/// The routing table, shared by all connections of a node.
#[derive(Clone, Default)]
pub struct Routes(Arc<Mutex<Inner>>);

impl Routes {
    /// Sets the target addresses: keeps existing targets, adds missing ones and removes the rest.
    pub fn set(&self, addrs: Vec<HostPort>, dial: impl Fn(HostPort) -> Target) {
        let Inner { targets, sources, other_clusters, .. } = &mut *self.lock();
        targets.retain(|key, _| addrs.iter().any(|addr| addr.to_string() == *key));
        sources.retain(|key, _| targets.contains_key(key));
        other_clusters.retain(|key, _| targets.contains_key(key));
        for addr in addrs {
            targets.entry(addr.to_string()).or_insert_with(|| dial(addr));
        }
    }

    /// Queues a frame for an address.
    pub fn send(&self, addr: &HostPort, frame: Frame) -> bool {
        self.lock().targets.get(&addr.to_string()).is_some_and(|target| target.queue.push(frame))
    }

    /// Returns true if a connection to the node at this address is open.
    pub fn is_open(&self, addr: &HostPort) -> bool {
        let inner = self.lock();
        let target = inner.targets.get(&addr.to_string());
        target.is_some_and(|target| target.queue.open_to().is_some())
    }

    /// Sends a frame on every outbound connection to this Raft ID.
    pub fn send_to_id(&self, id: u64, frame: &Frame) {
        let inner = self.lock();
        for target in inner.targets.values().filter(|t| t.queue.open_to() == Some(id)) {
            target.queue.push(frame.clone());
        }
    }

    /// Returns true if an outbound connection to this Raft ID is open.
    pub fn is_open_to(&self, id: u64) -> bool {
        self.lock().targets.values().any(|target| target.queue.open_to() == Some(id))
    }

    /// Reconnects immediately to `addr` if it is a target. Called when that node has connected to
    /// this one and is therefore running.
    pub fn redial_now(&self, addr: &str) {
        if let Some(target) = self.lock().targets.get(addr) {
            target.redial.notify_one();
        }
    }

    /// Records that the member whose Raft address is `addr` has connected from `ip`.
    pub fn record_source(&self, addr: &str, raft_id: u64, ip: IpAddr) {
        let mut inner = self.lock();
        if inner.targets.contains_key(addr) {
            let source = Source { raft_id, ip: ip.to_canonical(), at: Instant::now() };
            inner.sources.insert(addr.to_owned(), source);
        }
    }

    /// Returns the address from which the member at `addr` has recently connected.
    pub fn recent_source(&self, addr: &HostPort) -> Option<Source> {
        let source = self.lock().sources.get(&addr.to_string()).copied();
        source.filter(|source| source.at.elapsed() < SOURCE_VALID_FOR)
    }

    /// Records the other cluster that the last connection attempt found at `addr`, if any.
    pub fn set_other_cluster(&self, addr: &HostPort, cluster_id: Option<&str>) {
        let other_clusters = &mut self.lock().other_clusters;
        match cluster_id {
            Some(id) => other_clusters.insert(addr.to_string(), id.to_owned()),
            None => other_clusters.remove(&addr.to_string()),
        };
    }

    pub fn other_clusters(&self) -> BTreeMap<String, String> {
        self.lock().other_clusters.clone()
    }

    pub fn dialled(&self, ip: IpAddr) {
        self.lock().dialled.insert(ip.to_canonical());
    }

    pub fn was_dialled(&self, ip: IpAddr) -> bool {
        self.lock().dialled.contains(&ip.to_canonical())
    }

    /// Stops all outbound connections.
    pub fn clear(&self) {
        self.lock().targets.clear();
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A dual-stack listener reports IPv4 addresses in IPv6 form. Members must still be recognized.
    #[test]
    fn dialed_address_matches_ipv4_mapped_form() {
        let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
        let routes = Routes::default();
        routes.dialled(ip("10.0.0.2"));
        routes.dialled(ip("::ffff:10.0.0.3"));
        let known = ["10.0.0.2", "::ffff:10.0.0.2", "10.0.0.3", "10.0.0.4"];
        assert_eq!(known.map(|text| routes.was_dialled(ip(text))), [true, true, true, false]);
    }
}
