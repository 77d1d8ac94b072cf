//! Raft messages and gossip between nodes over TLS.
//!
//! Every node dials every other and accepts from every other; it sends on the connections that it
//! dialled, so that either direction works without the other. Nothing here blocks, and nothing is
//! repeated: Raft and gossip tolerate loss.
//!
//! The password proves a member, not which one. So an accepted connection is *confirmed* only when
//! it returned what we sent to the raft id that it greeted with, on a connection that we dialled
//! (SEC-9). And the two ends know each other by the keys that the log names for their raft ids
//! (SEC-11); a connection ends as soon as that is no longer so.
mod accept;
mod access;
mod connection;
mod dial;
pub mod frame;
#[cfg(feature = "testing")]
pub(super) mod fuzz;
pub(super) mod handshake;
mod hello;
mod identity;
#[cfg(test)]
mod panic_tests;
mod pki;
mod queue;
mod routes;
mod tls;
pub(super) mod wire;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::AbortHandle;
use tracing::debug;

pub use accept::{INBOUND_MAX, STRANGERS_MAX};
pub use access::{Access, Key, Keys};
pub use frame::{FRAME_BYTES_MAX, Frame};
pub use hello::{Hello, MAGIC, VERSION};
pub use identity::{KEYS_MAX, OwnKeys};
pub use pki::{Flaw, Pki};
pub use tls::Tls;

use self::connection::Surroundings;
use self::identity::Own;
use self::queue::Queue;
use self::routes::{Routes, Target};
use super::os::listen;
use surus_pure::cluster::membership::known_keys::KnownKeys;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::config::HostPort;
use surus_pure::problem::Problem;

/// Capacity of the channel of events; reading from peers waits while it is full.
const EVENTS_MAX: usize = 1024;

/// An event on the connections to other nodes.
#[derive(Clone, Debug, PartialEq)]
pub enum PeerEvent {
    /// The connection that we dialled stands; frames to `addr` travel from now on.
    Up { addr: HostPort, hello: Hello },
    /// A peer greeted on a connection that it dialled, or its greeting changed on any. May be
    /// repeated.
    Hello { hello: Hello, confirmed: bool },
    /// `from` is the raft id that the sender greeted with. `confirmed`: the sender also answers at
    /// the address that this node dials; otherwise it may be any process that knows the password. `token`: the key
    /// of the one by which the sender joined, or wants to.
    Frame { from: u64, confirmed: bool, token: Option<NodeKey>, frame: Frame },
    /// The last connection that we dialled to this node has ended; its queued frames are dropped. Two
    /// addresses may lead to one node.
    Down { addr: HostPort, raft_id: u64 },
    /// One side refused the connection, for this reason. `addr` is a target, or the address of an
    /// inbound connection. `is_partner`: another node answers at that target.
    Refused { addr: String, reason: Problem, is_partner: bool },
    /// The node `by`, which knows the password, does not take us for the member that we say we are.
    TurnedAway { by: u64, reason: Problem },
    /// The node at the target `addr` says that it is of a cluster that goes on in place of ours. It knows the
    /// password, or there is a `member`: the one whose key it has proved, or that has signed its snapshot.
    LeftBehind { addr: HostPort, member: Option<u64>, reason: Problem },
    /// Another node that we dialled has our raft id, and has proved our key.
    Copied { reason: Problem },
}

/// All connections of this node. Dropping it ends them.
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
    /// Binds and begins to accept, on the current tokio runtime. Dialling begins with
    /// [`Peers::set_targets`]. Without [`Peers::set_keys`] it greets as a version without keys.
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
            let what = format!("raft.bind_addr: cannot listen on {bind}: {e}");
            io::Error::new(e.kind(), what)
        })?;
        let local_addr = listener.local_addr()?;
        let own = Own { hello, keys: OwnKeys::default(), pki: Pki::default() };
        let (own, watched) = watch::channel(own);
        let (known, knows) = watch::channel(KnownKeys::default());
        let (events, received) = mpsc::channel(EVENTS_MAX);
        let routes = Routes::default();
        let tls = Tls::new()?;
        let around = Surroundings {
            own: watched,
            known: knows,
            events: events.clone(),
            routes: routes.clone(),
            tls: tls.clone(),
        };
        let (access, rule) = watch::channel(access);
        let accepting = tokio::spawn(accept::keep(listener, rule, around)).abort_handle();
        let runtime = Handle::current();
        let peers =
            Peers { own, known, access, events, routes, tls, accepting, runtime, local_addr };
        Ok((peers, received))
    }

    /// Address it listens on; of use when the configured port was 0.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Replaces our greeting: it is sent on live connections, and those that it forbids end.
    pub fn set_hello(&self, hello: Hello) {
        self.own.send_if_modified(|own| {
            let changed = own.hello != hello;
            own.hello = hello;
            changed
        });
    }

    /// Replaces our keys: they are proved on live connections too, which go on.
    pub fn set_keys(&self, keys: OwnKeys) {
        keys.shown().into_iter().for_each(|key| self.tls.show(key));
        self.own.send_modify(|own| own.keys = keys);
    }

    /// Replaces our certificate, which counts for new connections, and the authorities that we ask for: connections
    /// end whose other end has shown nothing that they have signed.
    pub fn set_pki(&self, pki: Pki) {
        self.own.send_modify(|own| own.pki = pki);
    }

    /// The last second, counted from 1970, at which our certificate counts; `None`: there is none.
    pub fn certificate_ends_at(&self) -> Option<i64> {
        self.own.borrow().pki.ends_at()
    }

    /// Replaces what the log says of keys: connections end whose other end has another one.
    pub fn set_known_keys(&self, keys: KnownKeys) {
        self.known.send_if_modified(|known| {
            let changed = *known != keys;
            *known = keys;
            changed
        });
    }

    /// Replaces the rule of admission. Inbound connections that it may not let in any more end.
    pub fn set_access(&self, access: Access) {
        self.access.send_replace(access);
    }

    /// Replaces the addresses to dial; callable from any thread. Connections to other addresses
    /// end, those to kept ones go on.
    pub fn set_targets(&self, addrs: Vec<HostPort>) {
        self.routes.set(addrs, |addr| self.dial(addr));
    }

    /// Puts a frame into the queue of `addr`. `false`: it is dropped, because that is no target,
    /// there is no connection, the queue is full, or the frame is larger than
    /// [`FRAME_BYTES_MAX`].
    pub fn send(&self, addr: &HostPort, frame: Frame) -> bool {
        self.routes.send(addr, frame)
    }

    /// True while a connection stands to the node at this address.
    pub fn is_open(&self, addr: &HostPort) -> bool {
        self.routes.is_open(addr)
    }

    /// Puts a frame into the queues of all addresses at which this raft id answers.
    pub fn send_to_id(&self, raft_id: u64, frame: &Frame) {
        self.routes.send_to_id(raft_id, frame);
    }

    fn dial(&self, addr: HostPort) -> Target {
        let (stop, stopped) = oneshot::channel();
        let queue = Arc::new(Queue::default());
        let around = Surroundings {
            own: self.own.subscribe(),
            known: self.known.subscribe(),
            events: self.events.clone(),
            routes: self.routes.clone(),
            tls: self.tls.clone(),
        };
        let access = self.access.subscribe();
        let redial = Arc::new(Notify::new());
        let dial =
            dial::Dial { addr, queue: queue.clone(), redial: redial.clone(), access, around };
        self.runtime.spawn(dial::keep(dial, stopped));
        Target { queue, redial, _stop: stop }
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        self.accepting.abort();
        self.routes.clear();
    }
}

/// Sends small frames at once, and detects a vanished host within ten seconds.
fn tune(stream: &TcpStream) {
    super::os::keepalive::enable(stream);
    if let Err(e) = sockopt::set_tcp_nodelay(stream, true) {
        debug!("cannot tune a connection of a peer: {e}");
    }
}

#[cfg(test)]
impl Peers {
    /// True for a member of which the log was said to know.
    pub fn knows(&self, id: u64) -> bool {
        self.known.borrow().is_member(id)
    }

    /// True while this rule of admission counts.
    pub fn has_access(&self, access: &Access) -> bool {
        *self.access.borrow() == *access
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A host that vanishes says nothing of it.
    #[tokio::test]
    async fn a_connection_without_an_answer_lasts_ten_seconds() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("it binds");
        let at = listener.local_addr().expect("it is bound");
        let stream = TcpStream::connect(at).await.expect("it listens");
        tune(&stream);
        assert!(sockopt::tcp_nodelay(&stream).expect("an option"));
        assert!(sockopt::socket_keepalive(&stream).expect("an option"));
        let probes = sockopt::tcp_keepcnt(&stream).expect("an option");
        let every = sockopt::tcp_keepintvl(&stream).expect("an option");
        let idle = sockopt::tcp_keepidle(&stream).expect("an option") + every * probes;
        let unanswered = sockopt::tcp_user_timeout(&stream).expect("an option");
        assert_eq!((idle.as_millis(), unanswered), (10_000, 10_000));
    }
}
