//! The simulated network: partitioned links, suspended hosts and the connections between daemons.
use std::collections::{BTreeMap, BTreeSet};

use super::link::{FAIR, LinkProfile};
use crate::engine::context::Context;
use crate::engine::event::DaemonEvent;
use crate::engine::rng::Rng;
use surus_pure::cluster::Millis;
use surus_pure::consensus::io::Input;
use surus_pure::consensus::message::{Greeting, PeerMessage};

/// The maximum delay of the handshake on a new connection, in ms.
const HANDSHAKE_MS: Millis = 2;

/// Returns a node's Raft address as it appears in the other nodes' configuration files.
pub fn addr_of(node: usize) -> String {
    format!("10.0.0.{}:2380", node + 1)
}

/// Returns a node's Raft address after it has moved, which no other configuration file contains.
pub fn next_addr_of(node: usize) -> String {
    format!("10.0.0.{}:2381", node + 1)
}

/// Returns the node that listens at this address.
pub fn node_of(addr: &str) -> usize {
    let number = addr.strip_prefix("10.0.0.").and_then(|rest| rest.split_once(':'));
    let number = number.and_then(|(number, _)| number.parse::<usize>().ok());
    number.expect("the simulator generates all addresses") - 1
}

/// All links between hosts and the connections over them.
#[derive(Debug)]
pub struct Network {
    link_profile: LinkProfile,
    /// The partitioned links, as (sender, receiver).
    cut: BTreeSet<(usize, usize)>,
    /// The suspended hosts, which receive nothing even after other faults end.
    suspended: BTreeSet<usize>,
    /// The pairs of connected daemons, lower node number first, with their Raft IDs on connecting.
    connected: BTreeMap<(usize, usize), (u64, u64)>,
    /// The real time until which standbys receive no WAL, in ms.
    streams_stall_until: Millis,
}

impl Network {
    /// Creates a network with this link quality and no connections.
    pub fn new(link_profile: LinkProfile) -> Network {
        Network {
            link_profile,
            cut: BTreeSet::new(),
            suspended: BTreeSet::new(),
            connected: BTreeMap::new(),
            streams_stall_until: 0,
        }
    }

    // ---- links

    pub fn is_suspended(&self, host: usize) -> bool {
        self.suspended.contains(&host)
    }

    /// Returns true if packets get through in this direction.
    pub fn passes(&self, from: usize, to: usize) -> bool {
        let sleeps = self.is_suspended(from) || self.is_suspended(to);
        from == to || !(sleeps || self.cut.contains(&(from, to)))
    }

    /// Returns true if a connection is possible, which requires both directions.
    pub fn reaches(&self, a: usize, b: usize) -> bool {
        self.passes(a, b) && self.passes(b, a)
    }

    /// Returns true if standbys receive WAL.
    pub fn streams(&self, now: Millis) -> bool {
        now >= self.streams_stall_until
    }

    /// Returns the delay in ms of each copy of one message. A lost message has no copies.
    pub fn delays(&self, from: usize, to: usize, rng: &mut Rng) -> [Option<Millis>; 2] {
        if self.passes(from, to) { self.link_profile.delays(rng) } else { [None; 2] }
    }

    pub fn cut(&mut self, from: usize, to: usize) {
        self.cut.insert((from, to));
    }

    /// Partitions all links of a host in both directions. `hosts` is the number of hosts.
    pub fn isolate(&mut self, host: usize, hosts: usize) {
        (0..hosts).for_each(|other| self.cut.extend([(host, other), (other, host)]));
    }

    /// Restores all links of a host in both directions.
    pub fn reconnect(&mut self, host: usize) {
        self.cut.retain(|(from, to)| *from != host && *to != host);
    }

    /// Ends all network faults. Suspended hosts stay suspended.
    pub fn heal(&mut self) {
        self.cut.clear();
        (self.streams_stall_until, self.link_profile) = (0, FAIR);
    }

    /// Stops WAL streaming until this real time.
    pub fn stall_streams(&mut self, until: Millis) {
        self.streams_stall_until = until;
    }

    pub fn suspend(&mut self, host: usize) {
        self.suspended.insert(host);
    }

    pub fn resume(&mut self, host: usize) {
        self.suspended.remove(&host);
    }

    // ---- connections

    /// Returns true if the daemons of two nodes are connected.
    pub fn is_connected(&self, a: usize, b: usize) -> bool {
        self.connected.contains_key(&(a.min(b), a.max(b)))
    }

    /// Sends a message between two daemons. The message is lost if they are not connected.
    pub fn send(&self, from: usize, to: usize, input: Input, ctx: &mut Context) {
        if !self.is_connected(from, to) {
            return;
        }
        // Link probes use a separate random stream, so that they do not shift the timing that
        // existing scenario files depend on.
        let mut probe_rng = Rng::new(ctx.now << 25 | (from << 8 | to) as u64);
        let is_probe = matches!(input, Input::Peer { message: PeerMessage::Link(_), .. });
        let rng = if is_probe { &mut probe_rng } else { &mut ctx.rng };
        let [Some(delay), duplicate] = self.delays(from, to, rng) else { return };
        let input = Box::new(input);
        let duplicate = duplicate.map(|delay| (delay, input.clone()));
        ctx.for_daemon(to, delay, DaemonEvent::Input(input));
        if let Some((delay, input)) = duplicate {
            ctx.for_daemon(to, delay, DaemonEvent::Input(input));
        }
    }

    /// Sends a handshake message on every connection of a daemon. A connection preserves message
    /// order and either delivers all messages or closes.
    pub fn send_hello_to_all(&self, from: usize, hello: &Greeting, ctx: &mut Context) {
        for to in (0..ctx.plan.nodes).filter(|to| *to != from) {
            if self.is_connected(from, to) {
                send_hello(to, hello.clone(), ctx);
            }
        }
    }

    /// Connects two daemons and exchanges their handshakes. `a` has the lower node number.
    pub fn connect(&mut self, a: (usize, Greeting), b: (usize, Greeting), ctx: &mut Context) {
        self.connected.insert((a.0, b.0), (a.1.id, b.1.id));
        send_hello(b.0, a.1, ctx);
        send_hello(a.0, b.1, ctx);
    }

    /// Disconnects two nodes and notifies both daemons. `a` is the lower node number.
    pub fn disconnect(&mut self, a: usize, b: usize, ctx: &mut Context) {
        let Some(ids) = self.connected.remove(&(a, b)) else { return };
        for (id, to) in [(ids.0, b), (ids.1, a)] {
            let input = Box::new(Input::Gone { id });
            ctx.for_daemon(to, 0, DaemonEvent::Input(input));
        }
    }

    /// Resets the connections of an earlier process, which a new process does not know.
    pub fn reset_connections(&mut self, at: usize, ctx: &mut Context) {
        for other in 0..ctx.plan.nodes {
            self.disconnect(at.min(other), at.max(other), ctx);
        }
    }

    /// Closes a dead process's connections, as its kernel does. Only reachable peers notice.
    pub fn close_connections(&mut self, at: usize, ctx: &mut Context) {
        for other in 0..ctx.plan.nodes {
            if self.reaches(at, other) && !ctx.outages.is_off(at) {
                self.disconnect(at.min(other), at.max(other), ctx);
            }
        }
    }
}

fn send_hello(to: usize, hello: Greeting, ctx: &mut Context) {
    ctx.for_daemon(to, HANDSHAKE_MS, DaemonEvent::Input(Box::new(Input::Greeted(hello))));
}
