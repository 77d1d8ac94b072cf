//! Converts events on peer connections into inputs for the core.
//!
//! A message is accepted according to how its sender has authenticated. Most messages require a
//! confirmed sender (SEC-9).
use std::collections::BTreeMap;
use std::time::Instant;

use super::Consensus;
use crate::daemon::panics::catch;
use crate::peer::frame::{Frame, check_peer_message, check_raft_message};
use crate::peer::{Hello, PeerEvent};
use serde::Deserialize;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::consensus::io::Input;
use surus_pure::consensus::message::{Greeting, PeerMessage};
use surus_pure::problem::Problem;

impl Consensus {
    pub(super) fn peer_event(&mut self, event: PeerEvent) {
        match event {
            PeerEvent::Up { addr, hello } => {
                self.connected.insert(addr.to_string(), hello.raft_id);
                self.handle_hello(&hello);
            }
            PeerEvent::Hello { hello, confirmed: true } => self.handle_hello(&hello),
            PeerEvent::Hello { .. } => {}
            PeerEvent::Frame { from, confirmed, token, frame } => {
                self.frame((from, token), confirmed, frame);
            }
            PeerEvent::Down { raft_id, .. } => {
                self.connected.retain(|_, id| *id != raft_id);
                self.log_disconnection(raft_id);
                self.handle_input(Input::Gone { id: raft_id });
            }
            PeerEvent::Refused { addr, reason, is_partner: true } => {
                self.handle_input(Input::Refused { addr, reason });
            }
            // Any client can trigger this, so the connection layer has logged it with a rate limit.
            PeerEvent::Refused { addr, reason, .. } => tracing::debug!(addr, %reason, "refused"),
            PeerEvent::TurnedAway { by, reason } => {
                let message = PeerMessage::JoinRefused { reason: reason.into(), is_running: false };
                self.handle_input(Input::Peer { from: by, message });
            }
            PeerEvent::LeftBehind { addr, member, reason } => {
                self.handle_input(Input::LeftBehind { addr: addr.to_string(), member, reason });
            }
            PeerEvent::Copied { reason } => self.handle_input(Input::Copied { reason }),
        }
    }

    fn handle_hello(&mut self, hello: &Hello) {
        if let Some(greeting) = greeting(hello, &self.connected) {
            self.handle_input(Input::Greeted(greeting));
        }
    }

    /// Handles a frame. An unconfirmed sender may be any process that knows the password or has a
    /// token, so it may only request to join or to form the cluster (SEC-9).
    pub(super) fn frame(
        &mut self,
        (from, token): (u64, Option<NodeKey>),
        confirmed: bool,
        frame: Frame,
    ) {
        match frame {
            Frame::Raft(_) if !confirmed => {}
            Frame::Raft(bytes) => {
                match parse(|| check_raft_message(&bytes, from, self.core.id())) {
                    Ok(message) => {
                        self.handle_input(Input::Raft { from, message: Box::new(message) })
                    }
                    Err(reason) => self.log_dropped_message(from, &reason),
                }
            }
            Frame::Peer(bytes) => match parse(|| check_peer_message(&bytes, from)) {
                Ok(message) => {
                    if let Some(message) = authenticated(message, (from, token), confirmed) {
                        self.over_rest.record_raft_message(from, &message);
                        match message {
                            PeerMessage::Facts(facts) => self.handle_report(from, facts),
                            message => self.handle_input(Input::Peer { from, message }),
                        }
                    }
                }
                Err(reason) => self.log_dropped_message(from, &reason),
            },
            Frame::Challenge(_) | Frame::Echo(_) => {}
        }
    }

    /// Warns about the loss of a member, unless that member or this node is shutting down.
    fn log_disconnection(&self, id: u64) {
        let view = self.view.borrow();
        let is_leaving = |id: u64| view.facts.get(&id).is_some_and(|heard| heard.facts.leaving);
        if let Some(member) = self.core.cluster().members.get(&id)
            && !(member.left || is_leaving(id) || is_leaving(view.own_id))
        {
            tracing::warn!("{} has disconnected without announcing a shutdown", member.name);
        }
    }

    fn log_dropped_message(&mut self, from: u64, reason: &Problem) {
        if self.complaints.is_due(&reason.to_string(), Instant::now()) {
            tracing::warn!("dropped a message from peer {from:016x}: {reason}");
        }
    }
}

/// Runs a parser of untrusted bytes. It changes no state, so a panic in it drops only the message.
fn parse<T>(parser: impl FnOnce() -> Result<T, Problem>) -> Result<T, Problem> {
    catch("a peer message", parser).unwrap_or_else(|| Err("the message parser panicked".into()))
}

/// Restricts the message to what its sender has authenticated. `None` means it must be ignored.
fn authenticated(
    message: PeerMessage,
    (from, token): (u64, Option<NodeKey>),
    confirmed: bool,
) -> Option<PeerMessage> {
    let is_allowed = confirmed || message.is_allowed_from_non_member(from);
    is_allowed.then(|| message.with_verified_token(from, token))
}

/// Builds the greeting for a handshake, or `None` without an outgoing connection to the sender. An
/// address belongs to the node that responds at it, not to every node that claims it.
fn greeting(hello: &Hello, connected: &BTreeMap<String, u64>) -> Option<Greeting> {
    let of_sender = connected.iter().filter(|(_, id)| **id == hello.raft_id);
    let mut addrs: Vec<String> = of_sender.map(|(addr, _)| addr.clone()).collect();
    // Prefer the advertised address. A locally configured one may lead elsewhere next time.
    addrs.sort_by_key(|addr| *addr != hello.raft_addr);
    let mut addrs = addrs.into_iter();
    Some(Greeting {
        id: hello.raft_id,
        name: hello.name.clone(),
        addr: addrs.next()?,
        aliases: addrs.collect(),
        raft_addr: hello.raft_addr.clone(),
        standing: Deserialize::deserialize(&hello.state).unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use surus_pure::cluster::state::Member;

    /// A node's own configuration may use a different address for it than its peers' configurations
    /// do, and any peer can claim a member's address in its handshake.
    /// Spec: SEC-9.
    #[test]
    fn peer_is_identified_by_addresses_it_responds_at() {
        let connected = [("10.0.0.2:1", 2), ("10.0.0.9:1", 9), ("n2:1", 2)];
        let connected: BTreeMap<String, u64> =
            connected.map(|(addr, id)| (addr.to_owned(), id)).into();
        let addrs = |id, claimed: &str| {
            let greeting = greeting(&Hello::new("s", id, "n", claimed), &connected)?;
            Some([vec![greeting.addr], greeting.aliases].concat())
        };
        assert_eq!(addrs(2, "n2:1"), Some(vec!["n2:1".into(), "10.0.0.2:1".into()]));
        assert_eq!(
            addrs(9, "n2:1"),
            Some(vec!["10.0.0.9:1".into()]),
            "the claimed address belongs to another node"
        );
        assert_eq!(addrs(7, "n2:1"), None);
    }

    /// Otherwise a node could join with a token that it merely knows of but does not hold.
    #[test]
    fn join_token_is_taken_from_authenticated_connection() {
        let key = |number: u8| Some(NodeKey([number; 32]));
        let claims = || PeerMessage::join(7, Member::default()).with_verified_token(7, key(1));
        for proved in [None, key(2)] {
            let accepted_token = match authenticated(claims(), (7, proved), false) {
                Some(PeerMessage::Join { token, .. }) => token,
                other => panic!("{other:?}"),
            };
            assert_eq!(accepted_token, proved);
        }
        assert!(
            authenticated(claims(), (3, None), false).is_none(),
            "the request is on behalf of another node"
        );
    }
}
