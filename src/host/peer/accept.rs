//! Accepts inbound peer connections, performs the handshake and reads from them. Unconfirmed
//! connections are cheap and cannot crowd out peers: they share a few slots, while the addresses
//! that this node connects to have separate slots (SEC-44).
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;
use tracing::{debug, warn};

use super::access::{Access, Demand};
use super::connection::{self, Inbound, Surroundings};
use super::handshake::{self, Failure, HANDSHAKE_TIMEOUT};
use super::hello::{self, End};
use super::{PeerEvent, tune};
use crate::daemon::panics::contain;
use crate::log::rate_limit::Complaints;
use crate::rest::server::connection_limit::network_of;
use surus_pure::problem::Problem;

/// Maximum number of inbound connections, including those still in the handshake.
pub const INBOUND_MAX: usize = 64;
/// Maximum number of inbound connections from unknown clients, meaning unconfirmed connections from
/// an address that this node does not connect to.
pub const STRANGERS_MAX: usize = 16;
/// Maximum number of unknown clients per non-loopback address.
const STRANGERS_PER_ADDRESS_MAX: usize = 2;
/// Maximum number of unknown clients per IPv6 network, which may contain all joining nodes.
const STRANGERS_PER_NETWORK_MAX: usize = 8;
/// Handshake timeout while more than half of the slots for unknown clients are in use.
const HANDSHAKE_TIMEOUT_CROWDED: Duration = Duration::from_secs(1);
/// Maximum number of connections from one node. A node connects to each of this node's addresses,
/// and a network outage leaves stale connections behind.
const PER_NODE_MAX: usize = 8;

/// One inbound connection.
struct Place {
    task: AbortHandle,
    from: SocketAddr,
    state: Arc<State>,
    /// Whether the source is an address that this node has connected to.
    known: bool,
}

/// Identity of the peer, set by the connection's task.
#[derive(Default)]
struct State {
    /// The Raft ID in the peer's `Hello`, or 0 until the handshake is complete.
    greeted: AtomicU64,
    confirmed: Arc<AtomicBool>,
}

impl Place {
    fn is_stranger(&self) -> bool {
        !self.known && !self.state.confirmed.load(Ordering::Relaxed)
    }

    /// Returns true until the handshake is complete. A connection from a member's host may never
    /// complete it either.
    fn is_silent(&self) -> bool {
        self.state.greeted.load(Ordering::Relaxed) == 0
    }
}

/// Accepts connections until the task is aborted, which also closes all accepted connections.
pub async fn keep(listener: TcpListener, mut rule: watch::Receiver<Access>, around: Surroundings) {
    let mut access = rule.borrow_and_update().clone();
    let mut tasks = JoinSet::new();
    let mut places: Vec<Place> = Vec::new();
    let mut complaints = Complaints::default();
    // A separate rate limiter, because unknown clients can trigger warnings, and ten of those would
    // suppress this error.
    let mut errors = Complaints::default();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Ok(()) = rule.changed() => {
                let new = rule.borrow_and_update().clone();
                if !new.covers(&access) {
                    // Peers that know the current password reconnect immediately.
                    places.drain(..).for_each(|place| place.task.abort());
                }
                access = new;
                continue;
            }
            Some(ended) = tasks.join_next() => {
                if let Ok(Some(Some((from, failure)))) = ended {
                    note(&mut complaints, from, failure, &around);
                }
                continue;
            }
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(e) => {
                let text = format!("could not accept a peer connection: {e}");
                if errors.is_due(&text, Instant::now()) {
                    warn!("{text}");
                }
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let known = around.routes.was_dialled(from.ip());
        let admitted = access.admits(from.ip(), &around.known.borrow());
        let room = admitted.and_then(|demand| {
            make_room(&mut places, from, known)?;
            Ok(demand)
        });
        let demand = match room {
            Ok(demand) => demand,
            Err(why) => {
                note(&mut complaints, from, Failure::Refused(why), &around);
                continue;
            }
        };
        let limit = handshake_limit(&places);
        let state = Arc::new(State::default());
        let connection = serve(stream, (from, limit), demand, around.clone(), state.clone());
        let task = tasks.spawn(contain("an inbound peer connection", connection));
        places.push(Place { task, from, state, known });
    }
}

fn handshake_limit(places: &[Place]) -> Duration {
    let strangers = places.iter().filter(|place| place.is_stranger()).count();
    if strangers > STRANGERS_MAX / 2 { HANDSHAKE_TIMEOUT_CROWDED } else { HANDSHAKE_TIMEOUT }
}

/// Frees a slot for a new connection, if necessary by closing one that has not completed its
/// handshake. The error is the reason for refusing the new connection.
fn make_room(places: &mut Vec<Place>, from: SocketAddr, known: bool) -> Result<(), Problem> {
    places.retain(|place| !place.task.is_finished());
    end_surplus(places);
    if !known {
        // A dual-stack listener reports an IPv4 address as `::ffff:127.0.0.1`.
        let address = from.ip().to_canonical();
        if !address.is_loopback() {
            bound_by_address(places, address)?;
        }
        bound(places, STRANGERS_MAX, Place::is_stranger, "strangers")?;
    }
    bound(places, INBOUND_MAX, |_| true, "peers")
}

/// Frees a slot among the unknown clients at this address and in its network. An IPv6 host can use
/// a different address for each connection.
fn bound_by_address(places: &mut Vec<Place>, address: IpAddr) -> Result<(), Problem> {
    let at = |place: &Place| place.is_stranger().then(|| place.from.ip().to_canonical());
    let here = |place: &Place| at(place) == Some(address);
    bound(places, STRANGERS_PER_ADDRESS_MAX, here, "unknown clients from this address")?;
    let Some(network) = network_of(address) else { return Ok(()) };
    let near = |place: &Place| at(place).and_then(network_of) == Some(network);
    bound(places, STRANGERS_PER_NETWORK_MAX, near, "unknown clients from this network")
}

/// Closes the oldest connections of a node that exceeds its limit. Confirmed connections are closed
/// last, so that an impostor that only claims the node's ID cannot displace it.
fn end_surplus(places: &mut Vec<Place>) {
    let mut held: BTreeMap<u64, usize> = BTreeMap::new();
    for confirmed in [true, false] {
        for at in (0..places.len()).rev() {
            let state = &places[at].state;
            let id = state.greeted.load(Ordering::Relaxed);
            if id == 0 || state.confirmed.load(Ordering::Relaxed) != confirmed {
                continue;
            }
            let count = held.entry(id).or_default();
            *count += 1;
            if *count > PER_NODE_MAX {
                places.remove(at).task.abort();
            }
        }
    }
}

/// Keeps the number of selected connections below `max` by closing the oldest one that has not
/// completed its handshake. Returns an error if there is no such connection.
fn bound(
    places: &mut Vec<Place>,
    max: usize,
    counts: impl Fn(&Place) -> bool,
    what: &str,
) -> Result<(), Problem> {
    if places.iter().filter(|place| counts(place)).count() < max {
        return Ok(());
    }
    let oldest = places.iter().position(|place| counts(place) && place.is_silent());
    let oldest = oldest.ok_or_else(|| format!("{max} {what} are already connected"))?;
    places.remove(oldest).task.abort();
    Ok(())
}

async fn serve(
    stream: TcpStream,
    (from, limit): (SocketAddr, Duration),
    demand: Demand,
    around: Surroundings,
    state: Arc<State>,
) -> Option<(SocketAddr, Failure)> {
    tune(&stream);
    let (opened, side) = (around.tls.accept(stream), (around.own.clone(), &around.known));
    let live = match handshake::shake(opened, End::Accepted, side, &demand, limit).await {
        Ok(live) => live,
        Err(failure) => return Some((from, failure)),
    };
    let inbound = match Inbound::new(state.confirmed.clone()) {
        Ok(inbound) => inbound,
        Err(e) => return Some((from, Failure::Unreachable(e.to_string().into()))),
    };
    state.greeted.store(live.hello.raft_id, Ordering::Relaxed);
    around.routes.greeted_from(&live.hello.raft_addr);
    let hello = PeerEvent::Hello { hello: live.hello.clone(), confirmed: false };
    around.events.send(hello).await.ok()?;
    let name = live.hello.name.clone();
    let why = connection::run_accepted(live, inbound, around).await;
    debug!(%from, %name, "an inbound peer connection was closed: {why}");
    None
}

/// Reports an inbound connection that was refused or failed its handshake.
fn note(complaints: &mut Complaints, from: SocketAddr, failure: Failure, around: &Surroundings) {
    let (text, event) = match failure {
        Failure::Unreachable(_) => return,
        // An inbound peer may be any process that knows the password.
        Failure::Refused(reason) | Failure::NoPeer(reason) | Failure::Copied(reason) => {
            let addr = from.to_string();
            (reason.to_string(), PeerEvent::Refused { addr, reason, is_partner: false })
        }
        Failure::LeftBehind { member, reason } => {
            let (text, addr) = (hello::left_behind_text(member, &reason), from.to_string());
            (text, PeerEvent::Refused { addr, reason, is_partner: false })
        }
        Failure::TurnedAway { by, reason } => {
            (format!("the peer refused this node: {reason}"), PeerEvent::TurnedAway { by, reason })
        }
    };
    if complaints.is_due(&text, Instant::now()) {
        warn!(%from, "refused a connection: {text}");
    }
    // The event is dropped if the channel is full.
    around.events.try_send(event).ok();
}

#[cfg(test)]
mod tests;
