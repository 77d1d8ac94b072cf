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

use super::access::{Access, AuthRequirement};
use super::connection::{self, ConnectionContext, Inbound};
use super::handshake::{self, Established, Failure, HANDSHAKE_TIMEOUT};
use super::hello::{self, End};
use super::{PeerEvent, set_socket_options};
use crate::daemon::panics::contain;
use crate::log::rate_limit::LogRateLimiter;
use crate::rest::server::connection_limit::network_of;
use surus_pure::problem::Problem;

/// Maximum number of inbound connections, including those still in the handshake.
pub const INBOUND_MAX: usize = 64;
/// Maximum number of inbound connections from unknown clients, meaning unconfirmed connections from
/// an address that this node does not connect to.
pub const UNKNOWN_CLIENTS_MAX: usize = 16;
/// Maximum number of unknown clients per non-loopback address.
const UNKNOWN_PER_ADDRESS_MAX: usize = 2;
/// Maximum number of unknown clients per IPv6 network, which may contain all joining nodes.
const UNKNOWN_PER_NETWORK_MAX: usize = 8;
/// Handshake timeout while more than half of the slots for unknown clients are in use.
const HANDSHAKE_TIMEOUT_CROWDED: Duration = Duration::from_secs(1);
/// Maximum number of connections from one node. A node connects to each of this node's addresses,
/// and a network outage leaves stale connections behind.
const PER_NODE_MAX: usize = 8;

/// One inbound connection.
struct Slot {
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
    peer_id: AtomicU64,
    confirmed: Arc<AtomicBool>,
}

impl Slot {
    fn is_unknown(&self) -> bool {
        !self.known && !self.state.confirmed.load(Ordering::Relaxed)
    }

    /// Returns true until the handshake completes. Even a member's host may never complete it.
    fn is_in_handshake(&self) -> bool {
        self.state.peer_id.load(Ordering::Relaxed) == 0
    }
}

/// Accepts connections until the task is aborted, which also closes all accepted connections.
pub async fn accept_loop(
    listener: TcpListener,
    mut policy: watch::Receiver<Access>,
    context: ConnectionContext,
) {
    let mut access = policy.borrow_and_update().clone();
    let mut tasks = JoinSet::new();
    let mut slots: Vec<Slot> = Vec::new();
    let mut warnings = LogRateLimiter::default();
    // A separate rate limiter, because unknown clients can trigger warnings, and ten of those would
    // suppress this error.
    let mut errors = LogRateLimiter::default();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Ok(()) = policy.changed() => {
                let new = policy.borrow_and_update().clone();
                if !new.covers(&access) {
                    // Peers that know the current password reconnect immediately.
                    slots.drain(..).for_each(|slot| slot.task.abort());
                }
                access = new;
                continue;
            }
            Some(ended) = tasks.join_next() => {
                if let Ok(Some(Some((from, failure)))) = ended {
                    report_failure(&mut warnings, from, failure, &context);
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
        let known = context.routes.was_dialled(from.ip());
        let admitted = access.admits(from.ip(), &context.known.borrow());
        let reserved = admitted.and_then(|demand| {
            reserve_slot(&mut slots, from, known)?;
            Ok(demand)
        });
        let demand = match reserved {
            Ok(demand) => demand,
            Err(why) => {
                report_failure(&mut warnings, from, Failure::Refused(why), &context);
                continue;
            }
        };
        let limit = handshake_limit(&slots);
        let state = Arc::new(State::default());
        let connection = serve(stream, (from, limit), demand, context.clone(), state.clone());
        let task = tasks.spawn(contain("an inbound peer connection", connection));
        slots.push(Slot { task, from, state, known });
    }
}

fn handshake_limit(slots: &[Slot]) -> Duration {
    let unknown_count = slots.iter().filter(|slot| slot.is_unknown()).count();
    if unknown_count > UNKNOWN_CLIENTS_MAX / 2 {
        HANDSHAKE_TIMEOUT_CROWDED
    } else {
        HANDSHAKE_TIMEOUT
    }
}

/// Frees a slot for a new connection, if necessary by closing one that has not completed its
/// handshake. The error is the reason for refusing the new connection.
fn reserve_slot(slots: &mut Vec<Slot>, from: SocketAddr, known: bool) -> Result<(), Problem> {
    slots.retain(|slot| !slot.task.is_finished());
    close_surplus(slots);
    if !known {
        // A dual-stack listener reports an IPv4 address as `::ffff:127.0.0.1`.
        let address = from.ip().to_canonical();
        if !address.is_loopback() {
            enforce_address_limits(slots, address)?;
        }
        enforce_limit(slots, UNKNOWN_CLIENTS_MAX, Slot::is_unknown, "unknown clients")?;
    }
    enforce_limit(slots, INBOUND_MAX, |_| true, "peers")
}

/// Frees a slot among the unknown clients at this address and in its network. An IPv6 host can use
/// a different address for each connection.
fn enforce_address_limits(slots: &mut Vec<Slot>, address: IpAddr) -> Result<(), Problem> {
    let at = |slot: &Slot| slot.is_unknown().then(|| slot.from.ip().to_canonical());
    let here = |slot: &Slot| at(slot) == Some(address);
    enforce_limit(slots, UNKNOWN_PER_ADDRESS_MAX, here, "unknown clients from this address")?;
    let Some(network) = network_of(address) else { return Ok(()) };
    let near = |slot: &Slot| at(slot).and_then(network_of) == Some(network);
    enforce_limit(slots, UNKNOWN_PER_NETWORK_MAX, near, "unknown clients from this network")
}

/// Closes the oldest connections of a node that exceeds its limit. Confirmed connections are closed
/// last, so that an impostor that only claims the node's ID cannot displace it.
fn close_surplus(slots: &mut Vec<Slot>) {
    let mut per_node: BTreeMap<u64, usize> = BTreeMap::new();
    for confirmed in [true, false] {
        for at in (0..slots.len()).rev() {
            let state = &slots[at].state;
            let id = state.peer_id.load(Ordering::Relaxed);
            if id == 0 || state.confirmed.load(Ordering::Relaxed) != confirmed {
                continue;
            }
            let count = per_node.entry(id).or_default();
            *count += 1;
            if *count > PER_NODE_MAX {
                slots.remove(at).task.abort();
            }
        }
    }
}

/// Keeps the number of selected connections below `max` by closing the oldest one that has not
/// completed its handshake. Returns an error if there is no such connection.
fn enforce_limit(
    slots: &mut Vec<Slot>,
    max: usize,
    selects: impl Fn(&Slot) -> bool,
    what: &str,
) -> Result<(), Problem> {
    if slots.iter().filter(|slot| selects(slot)).count() < max {
        return Ok(());
    }
    let oldest = slots.iter().position(|slot| selects(slot) && slot.is_in_handshake());
    let oldest = oldest.ok_or_else(|| format!("{max} {what} are already connected"))?;
    slots.remove(oldest).task.abort();
    Ok(())
}

async fn serve(
    stream: TcpStream,
    (from, limit): (SocketAddr, Duration),
    demand: AuthRequirement,
    context: ConnectionContext,
    state: Arc<State>,
) -> Option<(SocketAddr, Failure)> {
    set_socket_options(&stream);
    let (opened, side) = (context.tls.accept(stream), (context.own.clone(), &context.known));
    let live = match handshake::perform(opened, End::Accepted, side, &demand, limit).await {
        Ok(live) => live,
        Err(failure) => return Some((from, failure)),
    };
    let inbound = match Inbound::new(state.confirmed.clone()) {
        Ok(inbound) => inbound,
        Err(e) => return Some((from, Failure::Unreachable(e.to_string().into()))),
    };
    state.peer_id.store(live.hello.raft_id, Ordering::Relaxed);
    if is_member_at_own_address(&live, from.ip(), &context) {
        context.routes.record_source(&live.hello.raft_addr, live.hello.raft_id, from.ip());
    }
    context.routes.redial_now(&live.hello.raft_addr);
    let hello = PeerEvent::Hello { hello: live.hello.clone(), confirmed: false };
    context.events.send(hello).await.ok()?;
    let name = live.hello.name.clone();
    let why = connection::run_accepted(live, inbound, context).await;
    debug!(%from, %name, "an inbound peer connection was closed: {why}");
    None
}

/// Returns true if the peer has proved a member's key, and has announced `source` as its address.
///
/// A clone of the member's host has the key too, and may resolve the member's name to itself. Two
/// nodes would share one vote and one lease if the clone were dialed, so a node announces an address
/// only with `raft.dynamic_address`.
fn is_member_at_own_address(
    live: &Established,
    source: IpAddr,
    context: &ConnectionContext,
) -> bool {
    context.known.borrow().is_authenticated(live.hello.raft_id, &live.shown.keys)
        && live.addresses.contains(&source.to_canonical())
}

/// Reports an inbound connection that was refused or failed its handshake.
fn report_failure(
    warnings: &mut LogRateLimiter,
    from: SocketAddr,
    failure: Failure,
    context: &ConnectionContext,
) {
    let (text, event) = match failure {
        Failure::Unreachable(_) => return,
        // An inbound peer may be any process that knows the password.
        Failure::Refused(reason)
        | Failure::OtherCluster { reason, .. }
        | Failure::NoPeer(reason)
        | Failure::Copied(reason) => {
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
    if warnings.is_due(&text, Instant::now()) {
        warn!("refused a connection from {from}: {text}");
    }
    // The event is dropped if the channel is full.
    context.events.try_send(event).ok();
}

#[cfg(test)]
mod tests;
