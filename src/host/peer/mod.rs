//! Transports Raft messages and gossip between nodes over TLS.
//!
//! Every node connects to every other node and accepts connections from all of them. A node sends
//! on its outbound connections, so each direction works independently of the other. Nothing here
//! blocks and nothing is retransmitted, because Raft and gossip tolerate message loss.
//!
//! The password authenticates a peer as a member, but not as a particular one. An inbound
//! connection is therefore *confirmed* only after it has returned a challenge that this node sent,
//! on an outbound connection, to the Raft ID claimed in the peer's `Hello` (SEC-9). In addition,
//! both ends authenticate each other with the keys that the Raft log records for their Raft IDs
//! (SEC-11). A connection is closed as soon as a key no longer matches.
mod accept;
mod access;
mod connection;
mod dial;
#[cfg(test)]
mod dial_tests;
pub mod frame;
#[cfg(feature = "testing")]
pub(super) mod fuzz;
pub(super) mod handshake;
mod hello;
mod identity;
mod outage;
#[cfg(test)]
mod panic_tests;
mod pki;
mod queue;
mod report_delta;
pub(crate) mod rest_proof;
mod routes;
mod tls;
pub(super) mod wire;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::AbortHandle;
use tokio::time::timeout;
use tracing::debug;

pub use accept::{INBOUND_MAX, UNKNOWN_CLIENTS_MAX};
pub use access::{Access, Key, Keys};
pub use frame::{FRAME_BYTES_MAX, Frame};
pub use hello::{Hello, MAGIC, VERSION};
pub use identity::{KEYS_MAX, OwnKeys};
pub use pki::{Pki, PkiError};
pub use tls::Tls;

use self::connection::ConnectionContext;
use self::identity::Own;
use self::queue::Queue;
use self::routes::{Routes, Target};
use super::os::listen;
use surus_pure::cluster::membership::known_keys::KnownKeys;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::config::HostPort;
use surus_pure::problem::Problem;

/// Capacity of the event channel. Reading from peers blocks while it is full.
const EVENTS_MAX: usize = 1024;
/// Maximum time for which a slow resolver delays the start of the daemon.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of this node's addresses in a handshake, whose size is limited.
const OWN_ADDRESSES_MAX: usize = 4;

#[derive(Clone, Debug, PartialEq)]
pub enum PeerEvent {
    /// An outbound connection is established, and frames to `addr` are delivered from now on.
    Up { addr: HostPort, hello: Hello },
    /// A peer sent its `Hello` on an inbound connection, or its `Hello` changed on any connection.
    /// This event may be repeated.
    Hello { hello: Hello, confirmed: bool },
    /// A frame from a peer. `from` is the Raft ID in the sender's `Hello`. `confirmed` is true if
    /// the sender also responds at the address that this node dials; otherwise it may be any
    /// process that knows the password. `token` is the key of the sender's join token.
    Frame { from: u64, confirmed: bool, token: Option<NodeKey>, frame: Frame },
    /// The last outbound connection to this node was closed, and its queued frames were dropped.
    /// Several addresses may lead to the same node.
    Down { addr: HostPort, raft_id: u64 },
    /// One side refused the connection. `addr` is a target address or the source of an inbound
    /// connection. `is_partner` is true if another node responds at that target.
    Refused { addr: String, reason: Problem, is_partner: bool },
    /// Node `by`, which knows the password, rejects this node's claim to be a certain member.
    TurnedAway { by: u64, reason: Problem },
    /// The node at target `addr` claims to belong to a cluster that has superseded this node's
    /// cluster. Either it knows the password, or `member` identifies the member whose key it has
    /// proved or that signed its snapshot.
    LeftBehind { addr: HostPort, member: Option<u64>, reason: Problem },
    /// Another node on an outbound connection has this node's Raft ID and has proved its key.
    Copied { reason: Problem },
}

/// All peer connections of this node. Dropping this value closes them.
pub struct Peers {
    own: watch::Sender<Own>,
    known: watch::Sender<KnownKeys>,
    access: watch::Sender<Access>,
    events: mpsc::Sender<PeerEvent>,
    routes: Routes,
    tls: Tls,
    accepting: AbortHandle,
    runtime: Handle,
    local_addr: SocketAddr,
}

impl Peers {
    /// Binds the listener and starts accepting connections on the current tokio runtime. Outbound
    /// connections start with [`Peers::set_targets`]. Until [`Peers::set_keys`] is called, the node
    /// introduces itself like a version without node keys.
    pub async fn spawn(
        bind: &HostPort,
        hello: Hello,
        access: Access,
    ) -> io::Result<(Peers, mpsc::Receiver<PeerEvent>)> {
        let opened = listen::open_one(bind).and_then(|listener| {
            listener.set_nonblocking(true)?;
            TcpListener::from_std(listener)
        });
        let listener = opened.map_err(|e| {
            let message = format!("raft.bind_addr: could not listen on {bind}: {e}");
            io::Error::new(e.kind(), message)
        })?;
        let local_addr = listener.local_addr()?;
        let own =
            Own { hello, keys: OwnKeys::default(), pki: Pki::default(), addresses: Vec::new() };
        let (own, watched) = watch::channel(own);
        let (known, is_known_member) = watch::channel(KnownKeys::default());
        let (events, received) = mpsc::channel(EVENTS_MAX);
        let routes = Routes::default();
        let tls = Tls::new()?;
        let context = ConnectionContext {
            own: watched,
            known: is_known_member,
            events: events.clone(),
            routes: routes.clone(),
            tls: tls.clone(),
        };
        let (access, policy) = watch::channel(access);
        let accepting = tokio::spawn(accept::accept_loop(listener, policy, context)).abort_handle();
        let runtime = Handle::current();
        let peers =
            Peers { own, known, access, events, routes, tls, accepting, runtime, local_addr };
        Ok((peers, received))
    }

    /// Returns the listening address, which is useful if the configured port was 0.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Replaces this node's `Hello`. It is sent on open connections, and connections that are
    /// incompatible with it are closed.
    pub fn set_hello(&self, hello: Hello) {
        self.own.send_if_modified(|own| {
            let changed = own.hello != hello;
            own.hello = hello;
            changed
        });
    }

    /// Replaces this node's keys. Open connections stay open and receive proofs of the new keys.
    pub fn set_keys(&self, keys: OwnKeys) {
        keys.shown().into_iter().for_each(|key| self.tls.set_key(key));
        self.own.send_modify(|own| own.keys = keys);
    }

    /// Replaces this node's certificate for new connections, and the trusted certificate
    /// authorities. Connections whose peer has no certificate from them are closed.
    pub fn set_pki(&self, pki: Pki) {
        self.own.send_modify(|own| own.pki = pki);
    }

    /// Resolves this node's own address for later handshakes. With the result, the other members can
    /// reach this node while their resolvers still return its former IP address.
    pub(crate) async fn resolve_own_address(&self, own: &HostPort) {
        let lookup = tokio::net::lookup_host((own.host.as_str(), own.port));
        let found = timeout(RESOLVE_TIMEOUT, lookup).await.into_iter().flatten().flatten();
        let addresses = found.map(|address| address.ip()).take(OWN_ADDRESSES_MAX).collect();
        self.own.send_modify(|own| own.addresses = addresses);
    }

    /// Returns the targets at which a node of another cluster responds, each with that cluster's ID.
    pub(crate) fn other_clusters(&self) -> BTreeMap<String, String> {
        self.routes.other_clusters()
    }

    /// Returns the last second (Unix time) at which this node's certificate, if any, is valid.
    pub fn certificate_expires_at(&self) -> Option<i64> {
        self.own.borrow().pki.ends_at()
    }

    /// Replaces the member keys from the Raft log. Closes connections whose peer has another key.
    pub fn set_known_keys(&self, keys: KnownKeys) {
        self.known.send_if_modified(|known| {
            let changed = *known != keys;
            *known = keys;
            changed
        });
    }

    /// Replaces the admission policy. Inbound connections that it may no longer admit are closed.
    pub fn set_access(&self, access: Access) {
        self.access.send_replace(access);
    }

    /// Replaces the addresses to connect to. Connections to removed addresses are closed, and the
    /// rest stay open. Can be called from any thread.
    pub fn set_targets(&self, addrs: Vec<HostPort>) {
        self.routes.set(addrs, |addr| self.dial(addr, dial::BACK_OFF_MIN));
    }

    /// Queues a frame for `addr`. Returns `false` and drops the frame if `addr` is not a target,
    /// there is no connection, the queue is full, or the frame is larger than [`FRAME_BYTES_MAX`].
    pub fn send(&self, addr: &HostPort, frame: Frame) -> bool {
        self.routes.send(addr, frame)
    }

    /// Returns true if a connection to the node at this address is open.
    pub fn is_open(&self, addr: &HostPort) -> bool {
        self.routes.is_open(addr)
    }

    /// Queues a frame for every address at which this Raft ID responds.
    pub fn send_to_id(&self, raft_id: u64, frame: &Frame) {
        self.routes.send_to_id(raft_id, frame);
    }

    fn dial(&self, addr: HostPort, back_off: Duration) -> Target {
        let (stop, stopped) = oneshot::channel();
        let queue = Arc::new(Queue::default());
        let context = ConnectionContext {
            own: self.own.subscribe(),
            known: self.known.subscribe(),
            events: self.events.clone(),
            routes: self.routes.clone(),
            tls: self.tls.clone(),
        };
        let access = self.access.subscribe();
        let redial = Arc::new(Notify::new());
        let dial = dial::Dial {
            addr,
            queue: queue.clone(),
            redial: redial.clone(),
            access,
            around: context,
        };
        self.runtime.spawn(dial::dial_loop(dial, back_off, stopped));
        Target { queue, redial, _stop: stop }
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        self.accepting.abort();
        self.routes.clear();
    }
}

/// Sets TCP_NODELAY and enables keepalives, which detect a dead host within ten seconds.
fn set_socket_options(stream: &TcpStream) {
    super::os::keepalive::enable(stream);
    if let Err(e) = sockopt::set_tcp_nodelay(stream, true) {
        debug!("could not set TCP_NODELAY on a peer connection: {e}");
    }
}

#[cfg(test)]
impl Peers {
    /// Returns true if the known keys include this member.
    pub fn is_known_member(&self, id: u64) -> bool {
        self.known.borrow().is_member(id)
    }

    /// Returns true if this admission policy is in effect.
    pub fn has_access(&self, access: &Access) -> bool {
        *self.access.borrow() == *access
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A host that loses power does not close its connections.
    #[tokio::test]
    async fn unresponsive_connection_times_out_after_ten_seconds() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind succeeds");
        let at = listener.local_addr().expect("the listener is bound");
        let stream = TcpStream::connect(at).await.expect("connect succeeds");
        set_socket_options(&stream);
        assert!(sockopt::tcp_nodelay(&stream).expect("an option"));
        assert!(sockopt::socket_keepalive(&stream).expect("an option"));
        let probes = sockopt::tcp_keepcnt(&stream).expect("an option");
        let every = sockopt::tcp_keepintvl(&stream).expect("an option");
        let idle = sockopt::tcp_keepidle(&stream).expect("an option") + every * probes;
        let unanswered = sockopt::tcp_user_timeout(&stream).expect("an option");
        assert_eq!((idle.as_millis(), unanswered), (10_000, 10_000));
    }
}
