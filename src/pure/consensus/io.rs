//! The interface of a node's consensus state machine: [`Input`], [`Output`], and the [`Step`] that
//! withholds outputs until the writes they depend on are durable.
//!
//! Invariant: a founding record is durable before any output of its step is released. Outputs are
//! private to the step and can be obtained only by persisting it. The Raft log is written
//! asynchronously: [`Output::Write`] is acknowledged by [`Input::Persisted`], and `group` holds
//! back the messages that depend on the write.
use raft::eraftpb::Message;

use super::event::ConsensusEvent;
use super::membership::founding_record::FoundingRecord;
use super::message::{FoundingStatus, Greeting, PeerMessage};
use super::raft::entry::LogWrite;
use super::raft::log::MemoryLog;
use crate::cluster::facts::Facts;
use crate::cluster::membership::known_keys::KnownKeys;
use crate::cluster::state::Member;
use crate::cluster::state::command::{Command, Outcome};
use crate::cluster::{Millis, RaftId};
use crate::problem::Problem;

/// Timeout in ms for one attempt to commit a command. After it expires, the command is proposed
/// again.
pub const PROPOSE_MS_MAX: Millis = 1_500;

/// The startup options of a node's consensus state machine.
pub struct Options {
    /// The Raft ID, generated once per state directory.
    pub id: RaftId,
    /// This node's member record, as advertised to the other nodes.
    pub member: Member,
    /// The configured Raft addresses of the other nodes.
    pub partners: Vec<String>,
    /// The maximum number of voters, at least 1. Additional members remain learners.
    pub voters_max: usize,
    /// The ttl in ms that applies until the cluster has a configuration (from `bootstrap.dcs`).
    pub ttl_ms: Millis,
    /// The seed for all random choices.
    pub seed: u64,
    /// The founding record read from disk, or the default if there was none.
    pub founding_record: FoundingRecord,
    /// The Raft log read from disk, or `None` if this node has never been in a Raft group.
    pub log: Option<MemoryLog>,
    /// The current time on this node's clock, in ms.
    pub now: Millis,
}

/// An input to a node's consensus state machine.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// Approximately [`Consensus::tick_every`](super::Consensus::tick_every) has elapsed.
    Tick,
    /// A connected peer's handshake data arrived or changed.
    Greeted(Greeting),
    /// The last connection to a node was lost.
    Gone { id: RaftId },
    /// A node responded at a dialed address, but one side refused the other.
    Refused { addr: String, reason: Problem },
    /// The node at `addr` reports that an operator made its cluster supersede this one. `reason`
    /// explains what to do. `member` is the member whose key the node authenticated with, or the
    /// member that signed the snapshot it started from.
    LeftBehind { addr: String, member: Option<RaftId>, reason: Problem },
    /// Another node runs with this node's ID and key, because a machine was cloned with its state.
    Copied { reason: Problem },
    /// A raft-rs message from an authenticated sender.
    Raft { from: RaftId, message: Box<Message> },
    /// A peer message outside the raft-rs protocol. The sender is authenticated, unless non-members
    /// may send this kind of message.
    Peer { from: RaftId, message: PeerMessage },
    /// Write `number` and all earlier writes are durable.
    Persisted { number: u64 },
    /// What the driver has observed about this node. The consensus replaces [`Facts::derived`].
    Local(Box<Facts>),
    /// Proposes a command. The result is an [`Output::Receipt`] with this ticket.
    Propose { ticket: u64, command: Command },
    /// Requests fresh facts from a member. They arrive with the next view.
    AskMember { id: RaftId },
    /// Demotes this node to a learner before it stops. The result is an [`Output::Receipt`] with
    /// this ticket.
    GiveUpVote { ticket: u64 },
    /// Transfers this node's arbiter role to the voter `to`. The view shows whether it succeeded.
    MoveArbiter { to: RaftId },
    /// The operator reports that a member's address differs from the one in the Raft log.
    MemberMoved { id: RaftId, addr: String },
}

/// An effect for the host to perform. Effects are performed in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Sends a raft-rs message. Everything that the message depends on is already durable. raft-rs
    /// tolerates its loss.
    SendRaft { addr: String, message: Box<Message> },
    /// Sends a peer message outside raft-rs. Its loss is harmless because it is repeated.
    SendPeer { addr: String, message: PeerMessage },
    /// Persists this write after all earlier writes, then reports [`Input::Persisted`] with its
    /// number, unless the number is 0. A failure terminates the process.
    Write(LogWrite),
    /// Persists this founding record after all earlier writes and before all later ones. Nothing
    /// waits for it. If the node crashes first, the previous record applies.
    Record(Box<FoundingRecord>),
    /// The time until which PostgreSQL may accept writes under this lease, or `None` if it may not
    /// accept any. The deadline can move in either direction. Once the guard enforces it, the host
    /// calls [`Consensus::guard_is_bound`].
    ///
    /// [`Consensus::guard_is_bound`]: super::Consensus::guard_is_bound
    Deadline { epoch: u64, deadline: Option<Millis> },
    /// The result of the proposal or request with this ticket, delivered at most once. After an
    /// error the proposal is not in any log and never will be, so it can be retried.
    Receipt { ticket: u64, outcome: Result<Outcome, Problem> },
    /// Queries PostgreSQL now and reports facts tagged with this round.
    AskFresh { round: u64 },
    /// This node's handshake data changed.
    Greeting(FoundingStatus),
    /// The complete list of addresses to stay connected to.
    Targets(Vec<String>),
    /// The new mapping of members to keys. Connections to peers that it rejects are closed.
    Keys(KnownKeys),
    /// The view changed in a way that a waiter may need to see.
    Changed,
    /// An event to log through `Display`. Code that depends on an event matches on the value.
    Event(ConsensusEvent),
    /// The process must exit with this message, and no further entries are applied. The cause is an
    /// entry or snapshot unknown to this version, another node running under this node's name or
    /// ID, or a cluster that has superseded this one. The guard stops PostgreSQL when the lease
    /// expires, at the latest.
    Halt(String),
}

/// The result of handling one input.
#[must_use = "the founding record must be persisted before the step takes effect"]
#[derive(Debug)]
pub struct Step {
    record: Option<Box<FoundingRecord>>,
    outputs: Vec<Output>,
}

impl Step {
    /// Persists the founding record with `write` if it changed, then returns the step's outputs.
    /// This is the only way to obtain them.
    ///
    /// # Errors
    /// Returns the error of `write`, in which case the outputs are discarded.
    pub fn persist<E>(
        self,
        write: impl FnOnce(FoundingRecord) -> Result<(), E>,
    ) -> Result<Vec<Output>, E> {
        self.record.map_or(Ok(()), |record| write(*record))?;
        Ok(self.outputs)
    }
}

/// Collects the outputs of one input.
#[derive(Default)]
pub struct Outbox {
    record: Option<Box<FoundingRecord>>,
    /// A record to persist asynchronously.
    deferred_record: Option<Box<FoundingRecord>>,
    outputs: Vec<Output>,
    /// The last event passed to the deduplicating method, used to suppress repeats.
    last_repeatable: Option<ConsensusEvent>,
    /// Whether processing has stopped, for example at an entry or snapshot unknown to this version.
    halted: bool,
}

impl Outbox {
    pub fn is_halted(&self) -> bool {
        self.halted
    }

    pub fn push(&mut self, output: Output) {
        self.outputs.push(output);
    }

    /// Schedules `record` to be persisted before any output of this step, even one queued earlier.
    pub fn save_record(&mut self, record: FoundingRecord) {
        self.record = Some(record.into());
    }

    /// Schedules `record` to be persisted after this step. Use it only to drop obsolete data.
    pub fn save_record_later(&mut self, record: FoundingRecord) {
        self.deferred_record = Some(record.into());
    }

    pub fn send(&mut self, addr: &str, message: PeerMessage) {
        self.push(Output::SendPeer { addr: addr.to_owned(), message });
    }

    pub fn emit_event(&mut self, event: ConsensusEvent) {
        self.push(Output::Event(event));
    }

    /// Emits `event` unless it repeats the previous event passed to this method.
    pub fn emit_event_once(&mut self, event: ConsensusEvent) {
        if self.last_repeatable.as_ref() != Some(&event) {
            self.emit_event(event.clone());
            self.last_repeatable = Some(event);
        }
    }

    /// Halts permanently with the given message.
    pub fn halt(&mut self, message: String) {
        self.halted = true;
        self.push(Output::Halt(message));
    }

    pub fn take(&mut self) -> Step {
        let (record, later) = (self.record.take(), self.deferred_record.take());
        // A record that is persisted before the outputs is at least as new as the deferred record.
        let later = later.filter(|_| record.is_none()).map(Output::Record);
        let mut outputs = std::mem::take(&mut self.outputs);
        if let Some(later) = later {
            outputs.insert(0, later);
        }
        Step { record, outputs }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Outputs are collected for every input, and allocations larger than a kilobyte are slow.
    #[test]
    fn four_outputs_fit_in_one_kilobyte() {
        let bytes = 4 * size_of::<Output>();
        assert!(bytes <= 1024, "{bytes} bytes; box the large variants");
    }

    #[test]
    fn repeated_event_is_emitted_once() {
        let mut out = Outbox::default();
        for term in [1, 1, 2, 1] {
            out.emit_event_once(ConsensusEvent::BecameArbiter { term });
        }
        let outputs = out
            .take()
            .persist(|_| Err("unexpected write"))
            .expect("no record needs to be persisted");
        assert_eq!(outputs.len(), 3);
        assert!(!out.is_halted());
        out.halt(String::from("it ends"));
        assert!(out.is_halted());
    }
}
