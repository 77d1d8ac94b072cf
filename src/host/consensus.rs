//! Consensus and lease on a thread of their own: never behind a flow, SQL or a disk.
//!
//! Gives the inputs of peers, log and node to [`consensus::Consensus`] and carries out its outputs
//! in order. Moves the guard's deadline by a plain store to shared memory.
pub mod key_rotation;
pub mod keyring;
mod mailbox;
mod over_rest;
mod peer_event;
pub mod snapshot_key;
pub(crate) mod start;
pub(crate) mod state_dir_advice;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::prelude::*;
use tokio::sync::{mpsc, oneshot, watch};

pub use mailbox::{
    GiveUpVote, PeerHeard, Propose, SetMember, SetPki, Tell, Tick, WatchdogOpened, Written,
    keep_ticking,
};
pub use over_rest::{AskOverRest, OverRest, PromiseOverRest};

use crate::consensus::keyring::Keyring;
use crate::fatal::{fence, halt};
use crate::guard::deadline::{SharedDeadline, lock};
use crate::guard::watchdog_device::Watchdog;
use crate::log::rate_limit::Complaints;
use crate::os::clock;
use crate::peer::frame::Frame;
use crate::peer::{Hello, Peers};
use crate::storage::raft_log::{Identity, LogWrite, LogWriter};
use protobuf::Message as _;
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::command::Outcome;
use surus_pure::config::HostPort;
use surus_pure::consensus;
use surus_pure::consensus::event::ConsensusEvent;
use surus_pure::consensus::io::{Input, Output};
use surus_pure::consensus::membership::founding::FoundingRecord;
use surus_pure::consensus::message::FoundingStatus;
use surus_pure::consensus::raft::group;
use surus_pure::problem::Problem;
use surus_pure::view::View;
use surus_pure::watchdog::{Step, step};

/// Writes numbered above this are founding records, whose results are waited for.
pub const KEEP_NUMBERS: u64 = 1 << 62;

/// Number of a write of the node's keys; nothing waits for it meanwhile.
pub const KEYS_WRITTEN: u64 = KEEP_NUMBERS;

/// Interval in which the core gets the wall clock; that stands only in texts for operators.
const WALL_EVERY_MS: Millis = 100;

/// Longest time for which a daemon that has to end waits for the guard of an earlier one to be found.
const GUARD_MAX: Duration = Duration::from_secs(30);
/// Pause between two looks whether it is.
const GUARD_PAUSE: Duration = Duration::from_millis(10);

/// A request of the consensus to the node.
pub enum Word {
    /// Poll PostgreSQL now; the facts shall carry this round.
    AskFresh(u64),
}

/// The actor of this node's consensus.
pub struct Consensus {
    /// The value that decides.
    pub core: consensus::Consensus,
    /// Connections to the other nodes.
    pub peers: Peers,
    /// Thread that writes the Raft log.
    pub writer: LogWriter,
    /// Results of the writes of founding records.
    pub kept: std::sync::mpsc::Receiver<std::io::Result<Duration>>,
    /// Greeting of this node, as its peers have it.
    pub hello: Hello,
    /// Channel of the published view.
    pub view: watch::Sender<Arc<View>>,
    /// Deadline of the lease, shared with the node.
    pub deadline: SharedDeadline,
    /// Channel of the requests to the node.
    pub words: mpsc::UnboundedSender<Word>,
    /// Callers that wait for an outcome, by ticket.
    pub receipts: BTreeMap<u64, oneshot::Sender<Result<Outcome, Problem>>>,
    /// Ticket that was given last. Each life of the daemon begins with another number: what the last one has proposed
    /// may be committed only now, and would pass for the answer to a proposal of this one.
    pub next_ticket: u64,
    /// Number of founding records written since the start.
    pub keeps: u64,
    /// Keys of this node.
    pub keyring: Keyring,
    /// Raft ids of the connected peers, by each address at which they answer.
    pub connected: BTreeMap<String, u64>,
    /// Figures of the log's writes.
    pub disk: Disk,
    /// Time (CLOCK_BOOTTIME, ms) from which the core gets the wall clock again.
    pub wall_due: Millis,
    /// Log lines that peers caused lately.
    pub complaints: Complaints,
    /// The way to members whose Raft port is cut off.
    pub over_rest: OverRest,
}

/// Figures of the durable writes of the Raft log, for the view.
#[derive(Default)]
pub struct Disk {
    count: u64,
    last_us: u64,
    max_us: u64,
}

impl Actor for Consensus {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.set_mailbox_capacity(4096);
        // Applies the log before a peer is dialled: that proves itself by the keys there, and may say that this node
        // was left behind, which has to know by then whether it leads.
        self.tell(Input::Tick);
        let outputs = vec![Output::Targets(self.core.targets().to_vec())];
        self.carry_out(outputs);
        self.publish();
    }
}

impl Consensus {
    fn tell(&mut self, input: Input) {
        let outputs = self.outputs_of(input);
        self.carry_out(outputs);
    }

    /// The outputs that follow from an input; what they depend on is durable by now.
    fn outputs_of(&mut self, input: Input) -> Vec<Output> {
        let now = clock::now();
        if now >= self.wall_due {
            self.wall_due = now + WALL_EVERY_MS;
            self.core.set_wall(clock::wall());
        }
        let step = self.core.handle(now, input);
        match step.persist(|record| self.keep(&record)) {
            Ok(outputs) => outputs,
            Err(why) => fence("the promise could not be written", &why),
        }
    }

    fn carry_out(&mut self, outputs: Vec<Output>) {
        let (mut changed, mut receipts) = (false, Vec::new());
        for output in outputs {
            match output {
                Output::SendRaft { addr, message } => match message.write_to_bytes() {
                    Ok(bytes) => self.send(&addr, Frame::Raft(bytes)),
                    Err(error) => tracing::error!(%error, "a Raft message could not be written"),
                },
                Output::SendPeer { addr, message } => {
                    self.ask_over_rest(&addr, &message);
                    let bytes = serde_json::to_vec(&message).expect("a message is plain data");
                    self.send(&addr, Frame::Peer(bytes));
                }
                Output::Write(write) => self.write(write),
                Output::Record(record) => self.writer.submit(0, self.stored(&record)),
                Output::Deadline { epoch, deadline } => self.move_deadline(epoch, deadline),
                Output::Receipt { ticket, outcome } => receipts.push((ticket, outcome)),
                Output::AskFresh { round } => {
                    self.words.send(Word::AskFresh(round)).ok();
                }
                Output::Greeting(standing) => self.greet(standing),
                Output::Targets(addrs) => {
                    self.peers
                        .set_targets(addrs.iter().filter_map(|addr| addr.parse().ok()).collect());
                }
                Output::Changed => changed = true,
                Output::Keys(keys) => self.peers.set_known_keys(keys),
                Output::Halt(sentence) => {
                    self.await_guard();
                    halt(&sentence)
                }
                Output::Event(event) => self.note(&event),
            }
        }
        if changed {
            self.publish();
        }
        // Not before: a client that has its answer may look for the change at once.
        for (ticket, outcome) in receipts {
            self.answer(ticket, outcome);
        }
    }

    /// Where PostgreSQL has to end now: waits until the node, on its own thread, has found the guard of an earlier
    /// daemon. One that was left in a pause has no deadline, and a recovered cluster has another leader.
    fn await_guard(&self) {
        let begun = Instant::now();
        while lock(&self.deadline).awaits_guard(clock::now()) && begun.elapsed() < GUARD_MAX {
            std::thread::sleep(GUARD_PAUSE);
        }
    }

    fn note(&mut self, event: &ConsensusEvent) {
        use ConsensusEvent::{MessageRejected, NameRefused};
        let is_of_a_peer = matches!(event, MessageRejected { .. } | NameRefused { .. });
        if !is_of_a_peer || self.complaints.is_due(&event.to_string(), Instant::now()) {
            tracing::info!(what = %event, "consensus");
        }
    }

    /// Two addresses may lead to one node, and either may stop to.
    fn send(&self, addr: &str, frame: Frame) {
        let Ok(at) = addr.parse::<HostPort>() else { return };
        if let Some(id) = self.connected.get(addr).filter(|_| !self.peers.is_open(&at)) {
            self.peers.send_to_id(*id, &frame);
        } else {
            self.peers.send(&at, frame);
        }
    }

    /// Makes the founding record durable before it returns; a few times in a node's life.
    ///
    /// # Errors
    /// The write failed, or the log's thread has ended.
    fn keep(&mut self, founding_record: &FoundingRecord) -> Result<(), Problem> {
        self.keeps += 1;
        self.writer.submit(KEEP_NUMBERS + self.keeps, self.stored(founding_record));
        match self.kept.recv() {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(error.to_string().into()),
            Err(_) => Err("the log's thread is gone".into()),
        }
    }

    fn stored(&self, record: &FoundingRecord) -> LogWrite {
        let identity = Identity {
            raft_id: self.core.id(),
            cluster_id: record.cluster_id.clone(),
            cluster_epoch: record.cluster_epoch,
            voucher: self.hello.voucher.clone(),
        };
        let genesis = serde_json::to_value(record).expect("promises are plain data");
        LogWrite { identity: Some(identity), genesis: Some(genesis), ..LogWrite::default() }
    }

    fn write(&mut self, write: group::LogWrite) {
        self.writer.submit(write.number, to_store(write));
    }

    /// The lease has this deadline now, or is gone (`None`): the guard is bound to it, and an open watchdog fed.
    fn move_deadline(&mut self, epoch: u64, deadline: Option<Millis>) {
        let ttl_ms = self.core.counted_ms();
        let mut shared = lock(&self.deadline);
        (shared.epoch, shared.deadline) = (epoch, deadline);
        shared.close_watchdog_in_pause();
        let is_fed = step(deadline) == Step::Feed;
        let unfit = shared.watchdog.take_if(|watchdog| is_fed && !watchdog.follow_ttl(ttl_ms));
        unfit.into_iter().for_each(Watchdog::stand_down);
        // One that was opened, closed or changed since the renewal left moves the deadline that follows from it.
        let reserve_ms = shared.watchdog.as_ref().map_or(0, Watchdog::reserve_ms);
        let own = self.core.reserve(reserve_ms);
        let deadline = deadline.map(|at| own.unwrap_or(at));
        shared.deadline = deadline;
        if let Some(at) = deadline
            && shared.binds_guard(epoch, at)
        {
            self.core.guard_is_bound(epoch, at);
        }
        if let (Some(watchdog), Some(at)) = (&mut shared.watchdog, deadline.filter(|_| is_fed)) {
            watchdog.feed(at);
        }
    }

    fn answer(&mut self, ticket: u64, outcome: Result<Outcome, Problem>) {
        if let Some(reply) = self.receipts.remove(&ticket) {
            reply.send(outcome).ok();
        }
    }

    fn greet(&mut self, standing: FoundingStatus) {
        self.hello.cluster_id = standing.cluster_id.clone();
        self.hello.cluster_epoch = standing.cluster_epoch;
        self.hello.state = serde_json::to_value(&standing).expect("a standing is plain data");
        self.peers.set_hello(self.hello.clone());
    }

    fn publish(&mut self) {
        let mut view = self.core.view(clock::now());
        let ago_s = view.now.saturating_sub(view.raft.quorum_at) / 1000;
        if view.raft.quorum_at != 0 {
            view.raft.quorum_at_epoch_s = clock::epoch_s().saturating_sub(ago_s);
        }
        view.raft.fsync_count = self.disk.count;
        view.raft.fsync_last_us = self.disk.last_us;
        view.raft.fsync_max_us = self.disk.max_us;
        view.raft.certificate_ends_at = self.peers.certificate_ends_at();
        self.view.send_replace(Arc::new(view));
    }

    fn ticket(&mut self, reply: oneshot::Sender<Result<Outcome, Problem>>) -> u64 {
        self.receipts.retain(|_, reply| !reply.is_closed());
        self.next_ticket += 1;
        self.receipts.insert(self.next_ticket, reply);
        self.next_ticket
    }
}

/// The write as the store takes it: a snapshot that a leader sent replaces the whole log, one of our own
/// only what it makes needless.
fn to_store(write: group::LogWrite) -> LogWrite {
    let from_leader = write.number != 0 && write.snapshot.is_some();
    let compact_to = match (from_leader, write.compact_to) {
        (true, _) => Some(u64::MAX),
        (false, first_kept) => first_kept.map(|index| index.saturating_sub(1)),
    };
    LogWrite {
        snapshot: write.snapshot,
        entries: write.entries,
        hard_state: write.hard_state,
        compact_to,
        ..LogWrite::default()
    }
}

#[cfg(test)]
mod disk_tests;
#[cfg(test)]
mod peer_tests;
#[cfg(test)]
mod start_tests;
#[cfg(test)]
mod tests;
