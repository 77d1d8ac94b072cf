//! Inbound connections: accepts, greets, reads. Unconfirmed ones cost little and cannot crowd out
//! peers: they share a few slots, and addresses that this node dials have slots of their own
//! (SEC-44).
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

/// Limit of inbound connections, handshakes included.
pub const INBOUND_MAX: usize = 64;
/// Limit of those from strangers: not confirmed, and from an address that this node does not dial.
pub const STRANGERS_MAX: usize = 16;
/// Limit of those from one address other than this host.
const STRANGERS_PER_ADDRESS_MAX: usize = 2;
/// The same for one network of IPv6, in which all nodes that join may be.
const STRANGERS_PER_NETWORK_MAX: usize = 8;
/// Limit for a handshake while more than half of the strangers' slots are taken.
const HANDSHAKE_TIMEOUT_CROWDED: Duration = Duration::from_secs(1);
/// Limit of connections from one node: it dials each name that we have, and a lost network leaves some behind.
const PER_NODE_MAX: usize = 8;

/// One inbound connection.
struct Place {
    task: AbortHandle,
    from: SocketAddr,
    state: Arc<State>,
    /// True when it comes from an address that this node dialled.
    known: bool,
}

/// Identity of the other side, set by the connection's task.
#[derive(Default)]
struct State {
    /// The raft id in its greeting; 0 before that.
    greeted: AtomicU64,
    confirmed: Arc<AtomicBool>,
}

impl Place {
    fn is_stranger(&self) -> bool {
        !self.known && !self.state.confirmed.load(Ordering::Relaxed)
    }

    /// True before its greeting; one from a member's host may stay so as well.
    fn is_silent(&self) -> bool {
        self.state.greeted.load(Ordering::Relaxed) == 0
    }
}

/// Accepts until aborted; its connections end with it.
pub async fn keep(listener: TcpListener, mut rule: watch::Receiver<Access>, around: Surroundings) {
    let mut access = rule.borrow_and_update().clone();
    let mut tasks = JoinSet::new();
    let mut places: Vec<Place> = Vec::new();
    let mut complaints = Complaints::default();
    // Apart from those: strangers cause them, and ten would hide this.
    let mut errors = Complaints::default();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Ok(()) = rule.changed() => {
                let new = rule.borrow_and_update().clone();
                if !new.covers(&access) {
                    // Those who know the password of now are back at once.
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
                let text = format!("cannot accept a connection of a peer: {e}");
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

/// Frees a slot for one more connection, by ending one that has not greeted; `Err` is the reason for a
/// refusal.
fn make_room(places: &mut Vec<Place>, from: SocketAddr, known: bool) -> Result<(), Problem> {
    places.retain(|place| !place.task.is_finished());
    end_surplus(places);
    if !known {
        // A listener on `*` names an IPv4 address as `::ffff:127.0.0.1`.
        let address = from.ip().to_canonical();
        if !address.is_loopback() {
            bound_by_address(places, address)?;
        }
        bound(places, STRANGERS_MAX, Place::is_stranger, "strangers")?;
    }
    bound(places, INBOUND_MAX, |_| true, "peers")
}

/// Frees a slot among those of the strangers at this address, and in its network: a host of IPv6 may have another
/// address for each connection.
fn bound_by_address(places: &mut Vec<Place>, address: IpAddr) -> Result<(), Problem> {
    let at = |place: &Place| place.is_stranger().then(|| place.from.ip().to_canonical());
    let here = |place: &Place| at(place) == Some(address);
    bound(places, STRANGERS_PER_ADDRESS_MAX, here, "strangers of this address")?;
    let Some(network) = network_of(address) else { return Ok(()) };
    let near = |place: &Place| at(place).and_then(network_of) == Some(network);
    bound(places, STRANGERS_PER_NETWORK_MAX, near, "strangers of this network")
}

/// Ends the oldest connections of a node that has more than its share, and confirmed ones last: a
/// peer that only greets in its name does not take its place.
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

/// Keeps the connections that `counts` selects below `max`: ends the oldest that has not greeted,
/// or refuses.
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
    let oldest = oldest.ok_or_else(|| format!("{max} {what} are connected already"))?;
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
    debug!(%from, %name, "an inbound connection ended: {why}");
    None
}

/// Tells of a connection that came to nothing.
fn note(complaints: &mut Complaints, from: SocketAddr, failure: Failure, around: &Surroundings) {
    let (text, event) = match failure {
        Failure::Unreachable(_) => return,
        // One that comes to us may be any process that knows the password.
        Failure::Refused(reason) | Failure::NoPeer(reason) | Failure::Copied(reason) => {
            let addr = from.to_string();
            (reason.to_string(), PeerEvent::Refused { addr, reason, is_partner: false })
        }
        Failure::LeftBehind { member, reason } => {
            let (text, addr) = (hello::left_behind_text(member, &reason), from.to_string());
            (text, PeerEvent::Refused { addr, reason, is_partner: false })
        }
        Failure::TurnedAway { by, reason } => {
            (format!("it refuses us: {reason}"), PeerEvent::TurnedAway { by, reason })
        }
    };
    if complaints.is_due(&text, Instant::now()) {
        warn!(%from, "refused a connection: {text}");
    }
    // Dropped when the channel is full.
    around.events.try_send(event).ok();
}

#[cfg(test)]
mod tests;
