//! Runs a peer connection after its handshake: reads until it closes, writes queued frames and
//! keeps the `Hello` of both sides up to date.
mod early_vote;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior};

use super::PeerEvent;
use super::handshake::{self, Established, HelloUpdate, check_credentials};
use super::hello::{self, Hello, NONCE_BYTES};
use super::identity::{Own, PeerCredentials, Session};
use super::queue::Queue;
use super::report_delta::LastReport;
use super::routes::Routes;
use super::tls::Tls;
use super::wire::{HANDSHAKE_BYTES_MAX, Reader, Wire, Writer};
use crate::peer::frame::Frame;
use early_vote::EarlyVote;
use surus_pure::cluster::membership::known_keys::KnownKeys;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Shared state that a connection needs in addition to its socket.
#[derive(Clone)]
pub struct ConnectionContext {
    /// This node's `Hello`, keys and certificate. A change is sent on every open connection.
    pub own: watch::Receiver<Own>,
    /// The keys of all members. Open connections are validated again after every change.
    pub known: watch::Receiver<KnownKeys>,
    /// Receives all events of the connection.
    pub events: mpsc::Sender<PeerEvent>,
    /// The outbound connections, on which challenges and their echoes are sent.
    pub routes: Routes,
    pub tls: Tls,
}

#[cfg(test)]
impl ConnectionContext {
    /// Returns the context of node 1, which has no peers yet.
    pub fn for_tests() -> ConnectionContext {
        let (keys, pki) = Default::default();
        let own = Own { hello: Hello::new("s", 1, "n1", "n1:1"), keys, pki, addresses: Vec::new() };
        ConnectionContext {
            own: watch::channel(own).1,
            known: watch::channel(KnownKeys::default()).1,
            events: mpsc::channel(1).0,
            routes: Routes::default(),
            tls: Tls::new().expect("a key"),
        }
    }

    /// Returns the test context with an outbound connection to peer 2 that uses this queue.
    pub fn with_peer(queue: &Arc<Queue>) -> ConnectionContext {
        queue.set_open(Some(2));
        let context = ConnectionContext::for_tests();
        let addr = surus_pure::config::HostPort { host: "n2".into(), port: 1 };
        context.routes.set(vec![addr], |_| super::routes::Target {
            queue: queue.clone(),
            redial: Arc::default(),
            _stop: tokio::sync::oneshot::channel().0,
        });
        context
    }
}

/// Interval between challenges on an unconfirmed connection.
const CHALLENGE_INTERVAL: Duration = Duration::from_millis(50);
/// Minimum interval between echoes, because they share a queue with Raft messages.
const ECHO_INTERVAL_MIN: Duration = Duration::from_millis(20);

/// Confirmation state of an inbound connection.
pub struct Inbound {
    nonce: Vec<u8>,
    confirmed: Arc<AtomicBool>,
    echoed_at: Option<Instant>,
}

impl Inbound {
    /// Creates a challenge. `confirmed` is set once the peer has returned it.
    ///
    /// # Errors
    /// Returns an error if the kernel provides no random bytes.
    pub fn new(confirmed: Arc<AtomicBool>) -> std::io::Result<Inbound> {
        Ok(Inbound { nonce: handshake::nonce()?, confirmed, echoed_at: None })
    }

    fn is_confirmed(&self) -> bool {
        self.confirmed.load(Ordering::Relaxed)
    }
}

/// Runs an outbound connection until it closes, and returns the reason.
pub async fn run_dialled(
    live: Established,
    queue: Arc<Queue>,
    context: ConnectionContext,
) -> String {
    run(live, Some(queue), None, context).await
}

/// Runs an inbound connection until it closes, and returns the reason.
pub async fn run_accepted(
    live: Established,
    inbound: Inbound,
    context: ConnectionContext,
) -> String {
    run(live, None, Some(inbound), context).await
}

async fn run(
    live: Established,
    queue: Option<Arc<Queue>>,
    inbound: Option<Inbound>,
    context: ConnectionContext,
) -> String {
    let Established { hello, shown, session, reader, writer, own, .. } = live;
    let context = ConnectionContext { own: own.clone(), ..context };
    let peer = Peer { hello, shown, session };
    tokio::select! {
        why = read(reader, peer, inbound, context) => why,
        why = write(writer, queue, (own, session)) => why,
    }
}

/// The remote node, as of its latest `Hello`.
struct Peer {
    hello: Hello,
    shown: PeerCredentials,
    session: Session,
}

impl Peer {
    /// Checks that the two nodes may still communicate after either of them has changed.
    fn check(&self, context: &mut ConnectionContext) -> Result<(), Problem> {
        let Own { hello, pki, .. } = context.own.borrow_and_update().clone();
        hello::check(&hello, &self.hello)?;
        hello::check_cluster(&hello, &self.hello)?;
        let certificate = self.shown.certificate.as_ref();
        if pki.requires_certificate() && certificate.is_none() {
            return Err(
                "this connection was opened before raft.tls.cafile required certificates".into()
            );
        }
        let known = context.known.borrow_and_update();
        pki.check(&known, &self.hello, certificate)?;
        check_credentials(&known, &self.hello, &self.shown)
    }

    /// Handles a new `Hello`, which the peer sends when its state or key has changed.
    fn handle_hello(
        &mut self,
        bytes: &[u8],
        context: &mut ConnectionContext,
    ) -> Result<(), Problem> {
        #[cfg(test)]
        crate::daemon::panics::tests::inject(bytes, "greeting");
        // Each `Hello` is validated, reported and stored, and must fit into the next handshake.
        if bytes.len() > HANDSHAKE_BYTES_MAX {
            return Err(problem!(
                "the peer's handshake message is too large ({} bytes)",
                bytes.len()
            ));
        }
        let card: HelloUpdate = serde_json::from_slice(bytes)
            .context("could not parse the peer's handshake message")?;
        let (before, now) = (self.hello.raft_id, card.hello.raft_id);
        if before != now {
            return Err(problem!("the peer's Raft ID changed from {before} to {now}"));
        }
        (self.shown.keys, self.hello) = (self.session.proved(&card.keys)?, card.hello);
        self.check(context)
    }
}

async fn read(
    mut reader: Reader,
    mut peer: Peer,
    mut inbound: Option<Inbound>,
    mut context: ConnectionContext,
) -> String {
    let mut challenge = tokio::time::interval(CHALLENGE_INTERVAL);
    challenge.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut received, mut early) = (LastReport::default(), EarlyVote::default());
    loop {
        let open = inbound.as_ref().filter(|inbound| !inbound.is_confirmed());
        let nonce = open.map(|inbound| inbound.nonce.clone());
        if let Some(event) = early.take_due(nonce.is_none()) {
            context.events.send(event).await.ok();
        }
        let wire = tokio::select! {
            _ = challenge.tick(), if nonce.is_some() => {
                let frame = Frame::Challenge(nonce.unwrap_or_default());
                context.routes.send_to_id(peer.hello.raft_id, &frame);
                early.count_challenge();
                continue;
            }
            changed = changed(&mut context) => {
                match changed.and_then(|()| peer.check(&mut context)) {
                    Ok(()) => continue,
                    Err(why) => return why.into(),
                }
            }
            wire = reader.next() => wire.and_then(|wire| received.decode(wire)),
        };
        let event =
            match wire.and_then(|wire| handle_frame(wire, &mut peer, &mut inbound, &mut context)) {
                Ok(Some(event)) => event,
                Ok(None) => continue,
                Err(why) => return why.into(),
            };
        let Some(event) = early.filter(event) else { continue };
        if context.events.send(event).await.is_err() {
            return "this node is shutting down".to_owned();
        }
    }
}

/// Waits until this node's `Hello` or the known member keys change.
async fn changed(context: &mut ConnectionContext) -> Result<(), Problem> {
    let changed = tokio::select! {
        changed = context.own.changed() => changed,
        changed = context.known.changed() => changed,
    };
    changed.map_err(|_| "this node is shutting down".into())
}

/// Converts a frame to an event. Returns `None` for a frame that concerns only the connection.
fn handle_frame(
    wire: Wire,
    peer: &mut Peer,
    inbound: &mut Option<Inbound>,
    context: &mut ConnectionContext,
) -> Result<Option<PeerEvent>, Problem> {
    let confirmed = inbound.as_ref().is_none_or(Inbound::is_confirmed);
    match wire {
        Wire::Payload(frame @ (Frame::Challenge(_) | Frame::Echo(_))) => {
            Ok(inbound.as_mut().and_then(|inbound| confirm(frame, &peer.hello, inbound, context)))
        }
        Wire::Payload(frame) => {
            let (from, token) = (peer.hello.raft_id, peer.shown.token);
            Ok(Some(PeerEvent::Frame { from, confirmed, token, frame }))
        }
        Wire::Hello(bytes) => {
            peer.handle_hello(&bytes, context)?;
            Ok(Some(PeerEvent::Hello { hello: peer.hello.clone(), confirmed }))
        }
        Wire::Refusal(why) => Err(problem!("the peer refused this node: {why}")),
        Wire::Proof(_) | Wire::Welcome | Wire::Certificate(_) => {
            Err("the peer repeated the handshake".into())
        }
        Wire::ReportDelta(_) => Err("a change to a report was not decoded".into()),
    }
}

/// Echoes a peer's challenge on the outbound connections, or recognizes the echo of this node's
/// challenge, which confirms the peer.
fn confirm(
    frame: Frame,
    peer: &Hello,
    inbound: &mut Inbound,
    context: &ConnectionContext,
) -> Option<PeerEvent> {
    match frame {
        Frame::Challenge(nonce) if nonce.len() == NONCE_BYTES => {
            let is_rate_limited =
                inbound.echoed_at.is_some_and(|at| at.elapsed() < ECHO_INTERVAL_MIN);
            if !is_rate_limited {
                inbound.echoed_at = Some(Instant::now());
                context.routes.send_to_id(peer.raft_id, &Frame::Echo(nonce));
            }
            None
        }
        Frame::Echo(nonce) if nonce == inbound.nonce && !inbound.is_confirmed() => {
            inbound.confirmed.store(true, Ordering::Relaxed);
            Some(PeerEvent::Hello { hello: peer.clone(), confirmed: true })
        }
        _ => None,
    }
}

/// Writes until the connection fails.
async fn write(
    mut writer: Writer,
    queue: Option<Arc<Queue>>,
    (mut own, session): (watch::Receiver<Own>, Session),
) -> String {
    let mut sent = LastReport::default();
    loop {
        let outcome = tokio::select! {
            changed = own.changed() => {
                if changed.is_err() {
                    return "this node is shutting down".to_owned();
                }
                let card = HelloUpdate::new(&own.borrow_and_update(), session);
                let card = serde_json::to_vec(&card).expect("a Hello can be serialized");
                writer.send(&Wire::Hello(card)).await
            }
            first = next(&queue) => write_all(&mut writer, first, &queue, &mut sent).await,
        };
        if let Err(e) = outcome {
            return format!("connection lost: {e}");
        }
    }
}

/// Sends all queued frames with as few system calls as possible.
async fn write_all(
    writer: &mut Writer,
    first: Frame,
    queue: &Option<Arc<Queue>>,
    sent: &mut LastReport,
) -> std::io::Result<()> {
    let mut next = Some(first);
    while let Some(frame) = next {
        writer.feed(&sent.encode(frame)).await?;
        next = queue.as_ref().and_then(|queue| queue.try_next());
    }
    writer.flush().await
}

async fn next(queue: &Option<Arc<Queue>>) -> Frame {
    match queue {
        Some(queue) => queue.next().await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests;
