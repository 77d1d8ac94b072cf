//! Addresses that this node dials: one queue each, found by address or by the raft id that greeted
//! there.
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, oneshot};

use super::queue::Queue;
use crate::peer::frame::Frame;
use surus_pure::config::HostPort;

/// One address that is dialled.
pub struct Target {
    /// Frames to send there.
    pub queue: Arc<Queue>,
    /// Ends the pause before the next attempt to connect.
    pub redial: Arc<Notify>,
    /// Dropped to end the dialling.
    pub _stop: oneshot::Sender<()>,
}

#[derive(Default)]
struct Inner {
    targets: BTreeMap<String, Target>,
    /// Addresses to which a connection was opened: their inbound connections have slots of their
    /// own.
    dialled: BTreeSet<IpAddr>,
}

/// Shared by all connections of a node.
#[derive(Clone, Default)]
pub struct Routes(Arc<Mutex<Inner>>);

impl Routes {
    /// Keeps the targets of these addresses and adds what is missing.
    pub fn set(&self, addrs: Vec<HostPort>, dial: impl Fn(HostPort) -> Target) {
        let targets = &mut self.lock().targets;
        targets.retain(|key, _| addrs.iter().any(|addr| addr.to_string() == *key));
        for addr in addrs {
            targets.entry(addr.to_string()).or_insert_with(|| dial(addr));
        }
    }

    /// Puts a frame into the queue of an address.
    pub fn send(&self, addr: &HostPort, frame: Frame) -> bool {
        self.lock().targets.get(&addr.to_string()).is_some_and(|target| target.queue.push(frame))
    }

    /// True while a connection stands to the node at this address.
    pub fn is_open(&self, addr: &HostPort) -> bool {
        let inner = self.lock();
        let target = inner.targets.get(&addr.to_string());
        target.is_some_and(|target| target.queue.open_to().is_some())
    }

    /// Sends a frame on every connection that we dialled and that this raft id greeted on.
    pub fn send_to_id(&self, id: u64, frame: &Frame) {
        let inner = self.lock();
        for target in inner.targets.values().filter(|t| t.queue.open_to() == Some(id)) {
            target.queue.push(frame.clone());
        }
    }

    /// True while a connection that we dialled stands to this raft id.
    pub fn is_open_to(&self, id: u64) -> bool {
        self.lock().targets.values().any(|target| target.queue.open_to() == Some(id))
    }

    /// The node of this address greeted us: it runs, so it is dialled at once where it is a target.
    pub fn greeted_from(&self, addr: &str) {
        if let Some(target) = self.lock().targets.get(addr) {
            target.redial.notify_one();
        }
    }

    pub fn dialled(&self, ip: IpAddr) {
        self.lock().dialled.insert(ip.to_canonical());
    }

    pub fn was_dialled(&self, ip: IpAddr) -> bool {
        self.lock().dialled.contains(&ip.to_canonical())
    }

    /// Ends all dialling.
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

    /// A listener on `*` names an IPv4 address in the form of IPv6: members would be strangers.
    #[test]
    fn an_address_is_dialled_in_either_form() {
        let ip = |text: &str| text.parse::<IpAddr>().expect("an address");
        let routes = Routes::default();
        routes.dialled(ip("10.0.0.2"));
        routes.dialled(ip("::ffff:10.0.0.3"));
        let known = ["10.0.0.2", "::ffff:10.0.0.2", "10.0.0.3", "10.0.0.4"];
        assert_eq!(known.map(|text| routes.was_dialled(ip(text))), [true, true, true, false]);
    }
}
