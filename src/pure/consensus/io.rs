//! The ends of a node's consensus: [`Input`], [`Output`], and the [`Step`] that keeps outputs from
//! leaving before the writes that they depend on are durable.
//!
//! Invariant: a founding record is durable before any output of its step leaves. Outputs are
//! private to the step, and [`Step::persist`] is the only way to them. The log is written without
//! waiting: [`Output::Write`] is answered by [`Input::Persisted`], and `group` keeps back what
//! depends on it.
use raft::eraftpb::Message;
use serde::{Deserialize, Serialize};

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

/// Limit in ms for one attempt to put a command into the log; then it is proposed again.
pub const PROPOSE_MS_MAX: Millis = 1_500;

/// The start of a node's consensus.
pub struct Options {
    /// Drawn once for each state directory.
    pub id: RaftId,
    /// This node, as the others shall know it.
    pub member: Member,
    /// Configured raft addresses of the others.
    pub partners: Vec<String>,
    /// Members beyond this number stay learners; at least 1.
    pub voters_max: usize,
    /// The ttl in ms that counts before there is a configuration (from `bootstrap.dcs`).
    pub ttl_ms: Millis,
    /// Randomness, as a value.
    pub seed: u64,
    /// As it was on disk; the default if there was none.
    pub founding_record: FoundingRecord,
    /// The log as it was on disk; `None`: this node was never in a group.
    pub log: Option<MemoryLog>,
    /// The node's own clock, in ms.
    pub now: Millis,
}

/// Every input of a node's consensus.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// About [`Consensus::tick_every`](super::Consensus::tick_every) has passed.
    Tick,
    /// A peer's greeting arrived or changed; we are connected to it.
    Greeted(Greeting),
    /// The last connection to a node was lost.
    Gone { id: RaftId },
    /// Another node answers at an address that is dialled, and one of the two refused the other.
    Refused { addr: String, reason: Problem },
    /// The node at an address says that its cluster goes on in place of ours, by the operator's word; the
    /// reason says what to do. `member`: the one whose key it has proved, or that has signed the snapshot with
    /// which it began.
    LeftBehind { addr: String, member: Option<RaftId>, reason: Problem },
    /// Another node runs with our id and our key: one of the two machines was copied with its state directory.
    Copied { reason: Problem },
    /// A message of raft-rs; its sender is confirmed.
    Raft { from: RaftId, message: Box<Message> },
    /// A message beside raft-rs's own. Its sender is confirmed, or the message is one that a node
    /// without membership may send.
    Peer { from: RaftId, message: PeerMessage },
    /// The write of this number, and all before it, are durable.
    Persisted { number: u64 },
    /// The latest facts about this node itself.
    Local(Box<Facts>),
    /// Put a command into the log; answered by a receipt with this ticket.
    Propose { ticket: u64, command: Command },
    /// Ask a member for facts that are fresh; they come with the next view.
    AskMember { id: RaftId },
    /// Make this node a learner before it stops; answered by a receipt with this ticket.
    GiveUpVote { ticket: u64 },
    /// This voter is to be the arbiter in place of this node; the view shows whether it is.
    MoveArbiter { to: RaftId },
    /// The operator says that no member goes back to the version before: this node tells its key now.
    EndUpgrade,
    /// The operator says that a member answers at another address than the log has.
    MemberMoved { id: RaftId, addr: String },
}

/// A duty of the host; they are done in order.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Send a message of raft-rs. Precondition: all that it depends on is durable; raft-rs bears
    /// its loss.
    SendRaft { addr: String, message: Box<Message> },
    /// Send a message beside raft-rs's own; its loss does no harm, because it is repeated.
    SendPeer { addr: String, message: PeerMessage },
    /// Make this durable, after all earlier writes; then [`Input::Persisted`] with its number,
    /// unless that is 0. A failure ends the process.
    Write(LogWrite),
    /// Make this founding record durable, after all earlier writes and before all later ones. Nothing
    /// waits for it: after a crash before that the earlier record holds.
    Record(Box<FoundingRecord>),
    /// The time until which PostgreSQL may write under this lease, earlier or later than before;
    /// `None`: not at all. Where the guard is bound to it, [`Consensus::guard_is_bound`] is called.
    ///
    /// [`Consensus::guard_is_bound`]: super::Consensus::guard_is_bound
    Deadline { epoch: u64, deadline: Option<Millis> },
    /// The answer to the proposal or request of this ticket; once, or never. After an error it is in no log and never
    /// will be: it can be proposed again.
    Receipt { ticket: u64, outcome: Result<Outcome, Problem> },
    /// Ask PostgreSQL now and come back with facts that carry this round.
    AskFresh { round: u64 },
    /// Our greeting changed.
    Greeting(FoundingStatus),
    /// Addresses to keep connections to, all of them.
    Targets(Vec<String>),
    /// Whose key is whose from now on. Connections whose other end it refuses are ended.
    Keys(KnownKeys),
    /// The view changed in a way that may be waited for.
    Changed,
    /// An event for the log, which prints its `Display`; code that depends on it matches the value.
    Event(ConsensusEvent),
    /// An entry or a snapshot that this version does not know, or another node runs under our name:
    /// nothing is applied any more, and the process must end with this sentence. Its guard ends
    /// PostgreSQL with the lease.
    Halt(String),
}

/// A proposal as it stands in a log entry.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Proposal {
    /// The member that proposed it.
    pub origin: RaftId,
    /// Ticket of the receipt at the origin; 0: none is waited for.
    pub ticket: u64,
    /// The command to apply.
    pub command: Command,
}

/// The outcome of one input.
#[must_use = "a founding record that is not written down must not have been given"]
#[derive(Debug)]
pub struct Step {
    record: Option<Box<FoundingRecord>>,
    outputs: Vec<Output>,
}

impl Step {
    /// The only way to the outputs: first the founding record, if it changed, is made durable by
    /// `write`.
    ///
    /// # Errors
    /// Those of `write`; then there are no outputs.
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
    /// A record that nothing waits for.
    record_later: Option<Box<FoundingRecord>>,
    outputs: Vec<Output>,
    /// The last event of a kind that is noted once, however often it repeats itself.
    last_repeatable: Option<ConsensusEvent>,
    /// An entry or a snapshot is not known to this version, and nothing is done any more.
    halted: bool,
}

impl Outbox {
    pub fn is_halted(&self) -> bool {
        self.halted
    }

    pub fn push(&mut self, output: Output) {
        self.outputs.push(output);
    }

    /// Durable before any output of this step, whichever came first.
    pub fn keep(&mut self, record: FoundingRecord) {
        self.record = Some(record.into());
    }

    /// Durable some time after this step: one that forgets something which no longer counts.
    pub fn keep_later(&mut self, record: FoundingRecord) {
        self.record_later = Some(record.into());
    }

    pub fn send(&mut self, addr: &str, message: PeerMessage) {
        self.push(Output::SendPeer { addr: addr.to_owned(), message });
    }

    pub fn note(&mut self, event: ConsensusEvent) {
        self.push(Output::Event(event));
    }

    /// An event that repeats itself is noted once.
    pub fn note_once(&mut self, event: ConsensusEvent) {
        if self.last_repeatable.as_ref() != Some(&event) {
            self.note(event.clone());
            self.last_repeatable = Some(event);
        }
    }

    /// Stops for good, with this sentence.
    pub fn halt(&mut self, sentence: String) {
        self.halted = true;
        self.push(Output::Halt(sentence));
    }

    pub fn take(&mut self) -> Step {
        let (record, later) = (self.record.take(), self.record_later.take());
        // One that is durable before all outputs is the newer one, or the same.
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

    /// They are collected with every input, and what needs more than a kilobyte is slow to get.
    #[test]
    fn the_first_four_outputs_fit_into_a_kilobyte() {
        let bytes = 4 * size_of::<Output>();
        assert!(bytes <= 1024, "{bytes}: put what is large into a box");
    }

    #[test]
    fn an_event_that_repeats_itself_is_noted_once() {
        let mut out = Outbox::default();
        for term in [1, 1, 2, 1] {
            out.note_once(ConsensusEvent::BecameArbiter { term });
        }
        let outputs = out.take().persist(|_| Err("nothing is written")).expect("nothing was kept");
        assert_eq!(outputs.len(), 3);
        assert!(!out.is_halted());
        out.halt(String::from("it ends"));
        assert!(out.is_halted());
    }
}
