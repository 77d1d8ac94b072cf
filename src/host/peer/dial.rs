//! Outbound peer connections. One task per address connects, handshakes, sends and reconnects.
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use super::access::Access;
use super::connection::{self, ConnectionContext};
use super::handshake::{self, Established, Failure, HANDSHAKE_TIMEOUT};
use super::hello::{self, End};
use super::outage::{PROBE_INTERVAL, Socket, await_reachable};
use super::queue::Queue;
use super::{PeerEvent, set_socket_options};
use crate::daemon::panics::contain;
use crate::log::rate_limit::REPEAT_AFTER;
use surus_pure::config::HostPort;
use surus_pure::problem::problem;

pub const BACK_OFF_MIN: Duration = Duration::from_millis(50);
const BACK_OFF_MAX: Duration = Duration::from_secs(2);
/// Connect timeout for one IP address. A host name may resolve to several.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection that lasted this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(1);
/// Time for which the address of a lost peer is probed during the backoff. It covers the longest
/// stall that a primary survives.
const PROBE_FOR: Duration = Duration::from_secs(120);

/// Names the connection in the log line of a panic.
const SUBJECT: &str = "an outbound peer connection";
const PANICKED: &str = "the connection was closed after an internal error";

pub struct Dial {
    /// The address to connect to. A host name may resolve to several IP addresses.
    pub addr: HostPort,
    /// Frames to send to that address.
    pub queue: Arc<Queue>,
    /// Notified when the peer connects to this node, which shows that it is reachable again.
    pub redial: Arc<Notify>,
    /// The admission policy, which also applies to outbound connections.
    pub access: watch::Receiver<Access>,
    /// State shared by all connections.
    pub around: ConnectionContext,
}

/// An outbound connection whose handshake succeeded.
struct Link {
    live: Established,
    socket: Socket,
}

/// Keeps connecting until `stop` is dropped, which closes any open connection with a `Down` event.
/// `back_off` is the initial delay between attempts.
pub async fn dial_loop(dial: Dial, mut back_off: Duration, mut stop: oneshot::Receiver<()>) {
    let mut last_failure = LastLogged::default();
    let mut lost: Option<(Instant, SocketAddr)> = None;
    let mut is_first = true;
    loop {
        let back_off_now = (!std::mem::take(&mut is_first)).then_some(&mut back_off);
        let attempt = async {
            let stream = next_stream(&dial, back_off_now, lost).await?;
            let access = dial.access.borrow().clone();
            Ok((introduce(&dial, stream, &access).await?, access))
        };
        let outcome = tokio::select! {
            _ = &mut stop => return,
            outcome = contain(SUBJECT, attempt) => {
                outcome.unwrap_or_else(|| Err(Failure::Unreachable(PANICKED.into())))
            }
        };
        let other_cluster = match &outcome {
            Err(Failure::OtherCluster { cluster_id, .. }) => Some(cluster_id.as_str()),
            _ => None,
        };
        dial.around.routes.set_other_cluster(&dial.addr, other_cluster);
        match outcome {
            Ok((link, access)) => {
                let (since, address) = (Instant::now(), link.socket.address);
                last_failure = LastLogged::default();
                if serve(&dial, link, &access, &mut stop).await.is_none() {
                    return;
                }
                lost = Some((Instant::now(), address));
                if since.elapsed() >= STABLE_AFTER {
                    back_off = BACK_OFF_MIN;
                }
            }
            // The loss of the connection has just been logged.
            Err(Failure::Unreachable(why))
                if lost.is_some_and(|(at, _)| at.elapsed() < REPEAT_AFTER) =>
            {
                debug!("no connection to the peer at {}: {why}", dial.addr);
            }
            Err(failure) => {
                // A peer that refuses this node is reachable, so a probe would cancel every backoff.
                lost.take_if(|_| !matches!(failure, Failure::Unreachable(_)));
                report_failure(&dial, failure, &mut last_failure).await;
            }
        }
    }
}

/// Opens a TCP connection after the backoff, if any, or as soon as a recently `lost` peer is
/// reachable at its last address.
async fn next_stream(
    dial: &Dial,
    back_off: Option<&mut Duration>,
    lost: Option<(Instant, SocketAddr)>,
) -> Result<TcpStream, Failure> {
    let after_back_off = async {
        if let Some(back_off) = back_off {
            tokio::select! {
                () = dial.redial.notified() => *back_off = BACK_OFF_MIN,
                () = sleep(jittered(*back_off)) => *back_off = next_back_off(*back_off),
            }
        }
        connect(dial).await
    };
    let Some((_, address)) = lost.filter(|(at, _)| at.elapsed() < PROBE_FOR) else {
        return after_back_off.await;
    };
    let has_returned = async {
        sleep(PROBE_INTERVAL).await;
        await_reachable(address).await;
    };
    tokio::select! {
        outcome = after_back_off => outcome,
        // The probe is not used as the connection, because the address may have been reassigned.
        () = has_returned => connect(dial).await,
    }
}

fn next_back_off(back_off: Duration) -> Duration {
    (back_off * 2).min(BACK_OFF_MAX)
}

/// Opens a TCP connection. Resolves the host each time, as its addresses may change. An address from
/// which the member has recently connected comes first, because a resolver may cache an earlier one.
async fn connect(dial: &Dial) -> Result<TcpStream, Failure> {
    let HostPort { host, port } = &dial.addr;
    let source = dial.around.routes.recent_source(&dial.addr);
    let source = source.map(|source| SocketAddr::new(source.ip, *port));
    let mut last_error = "the host name has no address".to_owned();
    if let Some(address) = source {
        match connect_to(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last_error = error,
        }
    }
    let addresses = timeout(CONNECT_TIMEOUT * 3, tokio::net::lookup_host((host.as_str(), *port)))
        .await
        .map_err(|_| Failure::Unreachable("timed out resolving the host name".into()))?
        .map_err(|e| Failure::Unreachable(problem!("could not resolve the host name: {e}")))?;
    for address in addresses.filter(|address| Some(*address) != source) {
        match connect_to(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last_error = error,
        }
    }
    Err(Failure::Unreachable(last_error.into()))
}

async fn connect_to(address: SocketAddr) -> Result<TcpStream, String> {
    match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
        Ok(connected) => connected.map_err(|e| format!("could not connect: {e}")),
        Err(_) => Err("could not connect: timed out".to_owned()),
    }
}

/// Performs the handshake on a new TCP connection.
async fn introduce(dial: &Dial, stream: TcpStream, access: &Access) -> Result<Link, Failure> {
    set_socket_options(&stream);
    let socket = Socket::of(&stream)
        .map_err(|e| Failure::Unreachable(problem!("could not connect: {e}")))?;
    let address = socket.address;
    let demand = access.admits(address.ip(), &dial.around.known.borrow());
    let demand = demand.map_err(Failure::Refused)?;
    dial.around.routes.dialled(address.ip());
    let (opened, context) = (dial.around.tls.connect(stream), &dial.around);
    let side = (context.own.clone(), &context.known);
    let live = handshake::perform(opened, End::Dialled, side, &demand, HANDSHAKE_TIMEOUT).await?;
    Ok(Link { live, socket })
}

/// Runs a connection from `Up` to `Down`. Returns `None` if the task should stop. `access` is the
/// policy under which the connection was admitted.
async fn serve(
    dial: &Dial,
    link: Link,
    access: &Access,
    stop: &mut oneshot::Receiver<()>,
) -> Option<()> {
    let raft_id = link.live.hello.raft_id;
    let peer = format!("{} at {}", hello::clip(&link.live.hello.name), dial.addr);
    info!("connected to {peer}");
    announce(dial, &link).await?;
    let running = run(dial, link, access, &peer);
    let (why, keep_dialing) = tokio::select! {
        _ = stop => ("the node is no longer a peer".to_owned(), None),
        () = is_revoked(dial.access.clone(), access) => {
            ("the peer must authenticate with the current raft.password".to_owned(), Some(()))
        }
        why = contain(SUBJECT, running) => (why.unwrap_or_else(|| PANICKED.to_owned()), Some(())),
    };
    dial.queue.set_open(None);
    match keep_dialing {
        // Consensus warns, because only it knows whether the peer has announced a shutdown.
        Some(()) => info!("lost the connection to {peer}: {why}"),
        None => info!("closed the connection to {peer}: {why}"),
    }
    if dial.around.routes.is_open_to(raft_id) {
        return keep_dialing; // still connected at another address, so no new `Up` would follow
    }
    let down = PeerEvent::Down { addr: dial.addr.clone(), raft_id };
    dial.around.events.send(down).await.ok()?;
    keep_dialing
}

/// Opens the queue for a new connection and reports it. Returns `None` if this node is stopping.
async fn announce(dial: &Dial, link: &Link) -> Option<()> {
    let hello = link.live.hello.clone();
    dial.queue.set_open(Some(hello.raft_id));
    dial.around.events.send(PeerEvent::Up { addr: dial.addr.clone(), hello }).await.ok()
}

/// Runs a connection and its replacements until one closes, and returns the reason. A replacement
/// causes no `Down` event, because the peer is reachable at that moment.
async fn run(dial: &Dial, mut link: Link, access: &Access, peer: &str) -> String {
    loop {
        let Link { live, socket } = link;
        let raft_id = live.hello.raft_id;
        link = tokio::select! {
            why = connection::run_dialled(live, dial.queue.clone(), dial.around.clone()) => {
                return why;
            }
            () = found_elsewhere(dial, raft_id, socket.address) => {
                return "the member with that address has connected from another host".to_owned();
            }
            next = replacement(dial, &socket, access) => next,
        };
        socket.discard_unsent();
        if link.live.hello.raft_id != raft_id {
            return "another node responds at that address".to_owned();
        }
        info!("reconnected to {peer} after a network outage");
        announce(dial, &link).await;
    }
}

/// Returns when the target's member connects from elsewhere while the node `raft_id` responds at
/// `address`. That node has been assigned the member's former IP address.
async fn found_elsewhere(dial: &Dial, raft_id: u64, address: SocketAddr) {
    loop {
        dial.redial.notified().await;
        let source = dial.around.routes.recent_source(&dial.addr);
        if source.is_some_and(|source| source.raft_id != raft_id && source.ip != address.ip()) {
            return;
        }
    }
}

/// Returns a new connection once frames wait on the stalled `socket` although the peer is
/// reachable. The socket is inspected only when a frame is sent, which needs no timer.
async fn replacement(dial: &Dial, socket: &Socket, access: &Access) -> Link {
    loop {
        dial.queue.pushed().await;
        while socket.is_stalled() {
            await_reachable(socket.address).await;
            let attempt = async { introduce(dial, connect(dial).await?, access).await };
            if socket.is_stalled()
                && let Ok(link) = attempt.await
                && socket.is_stalled()
            {
                return link;
            }
            sleep(PROBE_INTERVAL).await;
        }
    }
}

/// Waits until the policy no longer covers the one under which the connection was admitted.
async fn is_revoked(mut policy: watch::Receiver<Access>, admitted_by: &Access) {
    let revoked = policy.wait_for(|now| !now.covers(admitted_by)).await.is_ok();
    if !revoked {
        // This node is shutting down and closes its connections itself.
        std::future::pending::<()>().await;
    }
}

/// The most recently logged failure reason and its time.
#[derive(Default)]
struct LastLogged(Vec<(String, Instant)>);

impl LastLogged {
    /// Number of reasons that are remembered, because the errors of one address may alternate.
    const REASONS_MAX: usize = 4;

    /// Returns true if the failure should be logged. A new reason is logged immediately. A
    /// persistent refusal is repeated once a minute, because an operator must act.
    fn is_due(&mut self, text: String, is_refusal: bool) -> bool {
        let logged = self.0.iter().find(|(last, _)| *last == text);
        let is_due = logged.is_none_or(|(_, at)| is_refusal && at.elapsed() >= REPEAT_AFTER);
        if is_due {
            self.0.retain(|(last, _)| *last != text);
            self.0.insert(0, (text, Instant::now()));
            self.0.truncate(Self::REASONS_MAX);
        }
        is_due
    }
}

/// Reports a failure. Every refusal becomes an event, while log lines are rate-limited.
async fn report_failure(dial: &Dial, failure: Failure, last: &mut LastLogged) {
    let is_partner = matches!(failure, Failure::Refused(_) | Failure::OtherCluster { .. });
    let (text, event) = match failure {
        Failure::Unreachable(why) => {
            if last.is_due(why.to_string(), false) {
                info!("no connection to the peer at {}: {why}", dial.addr);
            } else {
                debug!("no connection to the peer at {}: {why}", dial.addr);
            }
            return;
        }
        Failure::Refused(reason)
        | Failure::OtherCluster { reason, .. }
        | Failure::NoPeer(reason) => {
            let addr = dial.addr.to_string();
            (reason.to_string(), PeerEvent::Refused { addr, reason, is_partner })
        }
        Failure::TurnedAway { by, reason } => {
            (format!("the peer refused this node: {reason}"), PeerEvent::TurnedAway { by, reason })
        }
        Failure::LeftBehind { member, reason } => {
            let text = hello::left_behind_text(member, &reason);
            (text, PeerEvent::LeftBehind { addr: dial.addr.clone(), member, reason })
        }
        Failure::Copied(reason) => (reason.to_string(), PeerEvent::Copied { reason }),
    };
    if last.is_due(text.clone(), true) {
        warn!("no connection to the peer at {}: {text}", dial.addr);
    }
    dial.around.events.send(event).await.ok();
}

/// Returns a random delay between half of `back_off` and all of it, so that nodes that start
/// together do not connect in lockstep.
fn jittered(back_off: Duration) -> Duration {
    let mut bytes = [0u8; 4];
    rustix::rand::getrandom(&mut bytes[..], rustix::rand::GetRandomFlags::empty()).ok();
    let fraction = f64::from(u32::from_ne_bytes(bytes)) / f64::from(u32::MAX);
    back_off.mul_f64(0.5 + fraction / 2.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jitter_stays_between_half_and_full_backoff() {
        let delays: Vec<Duration> = (0..100).map(|_| jittered(BACK_OFF_MAX)).collect();
        assert!(delays.iter().all(|d| *d >= BACK_OFF_MAX / 2 && *d <= BACK_OFF_MAX));
        assert!(delays.iter().any(|d| *d != delays[0]));
    }

    /// The kernel backs off between SYNs, so reaching a host that is back could take a minute.
    #[tokio::test]
    async fn connect_to_unresponsive_host_times_out() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("bind succeeds");
        rustix::net::listen(&listener, 0).expect("listen succeeds");
        let at = listener.local_addr().expect("the listener is bound");
        let try_connect =
            || std::net::TcpStream::connect_timeout(&at, Duration::from_millis(100)).ok();
        let _queue: Vec<_> = std::iter::from_fn(try_connect).collect();
        let dial = Dial {
            addr: HostPort { host: at.ip().to_string(), port: at.port() },
            queue: Arc::default(),
            redial: Arc::default(),
            access: watch::channel(Access::Loopback).1,
            around: ConnectionContext::for_tests(),
        };
        let outcome = timeout(Duration::from_secs(20), connect(&dial)).await;
        assert!(matches!(outcome, Ok(Err(Failure::Unreachable(_)))), "the listen backlog is full");
    }

    /// Otherwise a peer that was down for an hour would not be retried for another hour.
    #[test]
    fn backoff_is_capped_at_two_seconds() {
        let pauses = std::iter::successors(Some(BACK_OFF_MIN), |last| Some(next_back_off(*last)));
        let pauses: Vec<u128> = pauses.take(8).map(|pause| pause.as_millis()).collect();
        assert_eq!(pauses, [50, 100, 200, 400, 800, 1_600, 2_000, 2_000]);
    }

    #[test]
    fn failure_is_logged_once_and_refusal_once_a_minute() {
        let mut logged = LastLogged::default();
        let due = |logged: &mut LastLogged, text: &str, is_refusal| {
            logged.is_due(text.into(), is_refusal)
        };
        assert!(due(&mut logged, "no answer", false) && !due(&mut logged, "no answer", false));
        assert!(
            due(&mut logged, "another scope", true) && !due(&mut logged, "another scope", true)
        );
        assert!(!due(&mut logged, "no answer", false), "two reasons alternate");
        let past = Instant::now()
            .checked_sub(REPEAT_AFTER)
            .expect("the uptime exceeds the repeat interval");
        logged = LastLogged(vec![("it is away".into(), past)]);
        assert!(!due(&mut logged, "it is away", false) && due(&mut logged, "it is away", true));
    }
}
