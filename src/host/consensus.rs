//! Runs consensus and the lease on a dedicated thread, so that no flow, SQL or disk blocks them.
//!
//! Passes inputs from peers, the Raft log and the node to [`consensus::Consensus`] and executes its
//! outputs in order. The guard's deadline is updated with a plain store to shared memory.
mod event_log;
mod forked_log;
pub mod key_rotation;
pub mod keyring;
mod mailbox;
mod over_rest;
mod peer_event;
mod repeated_report;
pub mod snapshot_key;
pub(crate) mod start;
pub(crate) mod state_dir_advice;
mod ticks;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use actix::prelude::*;
use tokio::sync::{mpsc, oneshot, watch};

pub(crate) use mailbox::OtherClusters;
pub use mailbox::{
    CoreInput, GiveUpVote, PeerNotification, Propose, SetMember, SetPki, WatchdogOpened, Written,
};
pub use over_rest::{AskOverRest, OverRest, PromiseOverRest};

use crate::consensus::keyring::Keyring;
use crate::fatal::{fence, halt};
use crate::guard::deadline::{SharedDeadline, lock};
use crate::guard::lead;
use crate::guard::suspension::instruct_guard;
use crate::guard::watchdog_device::Watchdog;
use crate::log::{self, rate_limit::LogRateLimiter};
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

/// Writes with a number above this are founding records, whose completion is awaited synchronously.
pub const FOUNDING_WRITE_BASE: u64 = 1 << 62;

/// The write number used for the node's keys. Nothing blocks on that write.
pub const KEYS_WRITTEN: u64 = FOUNDING_WRITE_BASE;

/// Interval at which the core gets the wall-clock time, used only in texts for operators.
const WALL_EVERY_MS: Millis = 100;

/// Maximum time that an exiting daemon waits for the guard of an earlier run to be found.
const GUARD_MAX: Duration = Duration::from_secs(30);
/// Interval between checks whether that guard has been found.
const GUARD_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A request from consensus to the node.
pub enum NodeRequest {
    /// Poll PostgreSQL now and tag the facts with this round.
    AskFresh(u64),
}

pub struct Consensus {
    /// The pure state machine that makes the decisions.
    pub core: consensus::Consensus,
    pub peers: Peers,
    pub writer: LogWriter,
    /// Results of founding record writes.
    pub kept: std::sync::mpsc::Receiver<std::io::Result<Duration>>,
    /// The handshake message that this node has sent to its peers.
    pub hello: Hello,
    /// Channel that publishes the view.
    pub view: watch::Sender<Arc<View>>,
    /// The lease deadline, shared with the node.
    pub deadline: SharedDeadline,
    /// Channel for requests to the node.
    pub words: mpsc::UnboundedSender<NodeRequest>,
    /// Callers that are waiting for an outcome, keyed by ticket.
    pub receipts: BTreeMap<u64, oneshot::Sender<Result<Outcome, Problem>>>,
    /// The last issued ticket. Each daemon run starts at a different number, because a late commit
    /// of the previous run's proposal would be mistaken for the result of a proposal of this run.
    pub next_ticket: u64,
    /// Number of founding records written since the daemon started.
    pub keeps: u64,
    pub keyring: Keyring,
    /// Raft IDs of the connected peers, keyed by each address at which they respond.
    pub connected: BTreeMap<String, u64>,
    /// Statistics of Raft log writes.
    pub disk: WriteStats,
    /// Time (CLOCK_BOOTTIME, ms) at which the core is next given the wall-clock time.
    pub wall_due: Millis,
    /// Rate limiter for log messages that peers trigger.
    pub complaints: LogRateLimiter,
    /// The REST fallback for members whose Raft port is unreachable.
    pub over_rest: OverRest,
}

/// Statistics of durable Raft log writes, for the view.
#[derive(Default)]
pub struct WriteStats {
    count: u64,
    last_us: u64,
    max_us: u64,
}

impl Actor for Consensus {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.set_mailbox_capacity(4096);
        let own = actix::AsyncContext::address(ctx).downgrade();
        let notify = move |reason| {
            own.upgrade()
                .into_iter()
                .for_each(|it| it.do_send(mailbox::ExitNotice(String::clone(&reason))))
        };
        crate::fatal::NOTIFIER.get_or_init(|| Box::new(notify));
        // Apply the Raft log before connecting to any peer. A peer authenticates with the keys in
        // the log and may report that this node was excluded by a recovery, by which time this node
        // must know whether it is the leader.
        self.handle_input(Input::Tick);
        let outputs = vec![Output::Targets(self.core.targets().to_vec())];
        self.execute_outputs(outputs);
        self.publish();
    }
}

impl Consensus {
    fn handle_input(&mut self, input: Input) {
        let outputs = self.outputs_of(input);
        self.execute_outputs(outputs);
    }

    /// Returns the outputs for an input. Everything that they depend on is durable on return.
    fn outputs_of(&mut self, input: Input) -> Vec<Output> {
        let now = clock::now();
        if now >= self.wall_due {
            self.wall_due = now + WALL_EVERY_MS;
            self.core.set_wall(clock::wall());
        }
        let step = self.core.handle(now, input);
        match step.persist(|record| self.persist_founding_record(&record)) {
            Ok(outputs) => outputs,
            Err(why) => fence("could not write the founding record", &why),
        }
    }

    fn execute_outputs(&mut self, outputs: Vec<Output>) {
        let (mut changed, mut receipts) = (false, Vec::new());
        for output in outputs {
            match output {
                Output::SendRaft { addr, message } => match message.write_to_bytes() {
                    Ok(bytes) => self.send(&addr, Frame::Raft(bytes)),
                    Err(error) => tracing::error!("could not encode a Raft message: {error}"),
                },
                Output::SendPeer { addr, message } => {
                    self.ask_over_rest(&addr, &message);
                    let bytes = serde_json::to_vec(&message).expect("a message is plain data");
                    self.send(&addr, Frame::Peer(bytes));
                }
                Output::Write(write) => self.write(write),
                Output::Record(record) => self.writer.submit(0, self.founding_write(&record)),
                Output::Deadline { epoch, deadline } => self.move_deadline(epoch, deadline),
                Output::Receipt { ticket, outcome } => receipts.push((ticket, outcome)),
                Output::AskFresh { round } => {
                    self.words.send(NodeRequest::AskFresh(round)).ok();
                }
                Output::Greeting(status) => self.update_hello(status),
                Output::Targets(addrs) => {
                    self.peers
                        .set_targets(addrs.iter().filter_map(|addr| addr.parse().ok()).collect());
                }
                Output::Changed => changed = true,
                Output::Keys(keys) => self.peers.set_known_keys(keys),
                Output::Halt(reason) => {
                    if self.core.has_forked_log() {
                        forked_log::record();
                    }
                    self.await_guard();
                    halt(&reason)
                }
                Output::Event(event) => self.log_event(&event),
            }
        }
        instruct_guard(&mut lock(&self.deadline), &self.core);
        if changed {
            self.publish();
        }
        // Respond after publishing, because a client may then look for the change immediately.
        for (ticket, outcome) in receipts {
            self.send_receipt(ticket, outcome);
        }
    }

    /// If PostgreSQL must be fenced now, waits until the node's thread has found the guard of an
    /// earlier daemon run. A guard that was left during a pause has no deadline, and a recovered
    /// cluster has a different leader.
    fn await_guard(&self) {
        let started = Instant::now();
        while lock(&self.deadline).awaits_guard(clock::now()) && started.elapsed() < GUARD_MAX {
            std::thread::sleep(GUARD_POLL_INTERVAL);
        }
    }

    fn log_event(&mut self, event: &ConsensusEvent) {
        use ConsensusEvent::{JoinRefused, MessageRejected, NameRefused};
        let is_of_a_peer =
            matches!(event, JoinRefused { .. } | MessageRejected { .. } | NameRefused { .. });
        if is_of_a_peer && !self.complaints.is_due(&event.to_string(), Instant::now()) {
            return;
        }
        if let ConsensusEvent::Applied { index, .. } = event
            && self.core.has_missed(*index)
        {
            return tracing::debug!("while this node was absent: {event}");
        }
        let before = self.view.borrow().clone();
        let batch = event_log::Batch { before: &before, after: self.core.cluster() };
        let (level, text) = batch.describe(event);
        log::emit!(level, "{text}");
    }

    /// Sends a frame to a peer. Two addresses may lead to the same node, and either may stop doing
    /// so.
    fn send(&self, addr: &str, frame: Frame) {
        let Ok(at) = addr.parse::<HostPort>() else { return };
        if let Some(id) = self.connected.get(addr).filter(|_| !self.peers.is_open(&at)) {
            self.peers.send_to_id(*id, &frame);
        } else {
            self.peers.send(&at, frame);
        }
    }

    /// Writes the founding record durably before returning. A node does this only a few times.
    ///
    /// # Errors
    /// Returns an error if the write fails or the Raft log writer thread has exited.
    fn persist_founding_record(&mut self, founding_record: &FoundingRecord) -> Result<(), Problem> {
        self.keeps += 1;
        self.writer.submit(FOUNDING_WRITE_BASE + self.keeps, self.founding_write(founding_record));
        match self.kept.recv() {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(error.to_string().into()),
            Err(_) => Err("the Raft log writer thread has exited".into()),
        }
    }

    fn founding_write(&self, record: &FoundingRecord) -> LogWrite {
        let identity = Identity {
            raft_id: self.core.id(),
            cluster_id: record.cluster_id.clone(),
            cluster_epoch: record.cluster_epoch,
            voucher: self.hello.voucher.clone(),
        };
        let genesis = serde_json::to_value(record).expect("a founding record is plain data");
        LogWrite { identity: Some(identity), genesis: Some(genesis), ..LogWrite::default() }
    }

    fn write(&mut self, write: group::LogWrite) {
        self.writer.submit(write.number, to_store(write));
    }

    /// Applies the lease's new deadline, or `None` if the lease is gone. Binds the guard to the
    /// deadline and feeds an open watchdog.
    fn move_deadline(&mut self, epoch: u64, deadline: Option<Millis>) {
        let ttl_ms = self.core.renewal_ttl_ms();
        let mut shared = lock(&self.deadline);
        (shared.epoch, shared.deadline) = (epoch, deadline);
        shared.close_watchdog_in_pause();
        let is_fed = step(deadline) == Step::Feed;
        let incompatible =
            shared.watchdog.take_if(|watchdog| is_fed && !watchdog.follow_ttl(ttl_ms));
        incompatible.into_iter().for_each(Watchdog::disarm);
        // Opening, closing or changing the watchdog since the renewal was sent shifts the deadline.
        let watchdog_ms = shared.watchdog.as_ref().map_or(0, Watchdog::reserve_ms);
        let reserve_ms = watchdog_ms.max(lead::update(&shared, &self.core));
        let own = self.core.reserve(reserve_ms);
        let deadline = deadline.map(|at| own.unwrap_or(at));
        shared.deadline = deadline;
        if let Some(at) = deadline
            && shared.binds_guard(epoch, at)
        {
            self.core.guard_is_bound(epoch, at);
        }
        if let (Some(watchdog), Some(at)) = (&mut shared.watchdog, deadline.filter(|_| is_fed)) {
            // A longer lead does not shorten the device's timeout.
            watchdog.feed(at + (reserve_ms - watchdog_ms));
        }
    }

    fn send_receipt(&mut self, ticket: u64, outcome: Result<Outcome, Problem>) {
        if let Some(reply) = self.receipts.remove(&ticket) {
            reply.send(outcome).ok();
        }
    }

    fn update_hello(&mut self, status: FoundingStatus) {
        self.hello.cluster_id = status.cluster_id.clone();
        self.hello.cluster_epoch = status.cluster_epoch;
        self.hello.state = serde_json::to_value(&status).expect("a founding status is plain data");
        self.peers.set_hello(self.hello.clone());
    }

    fn publish(&mut self) {
        self.view.send_modify(|published| self.update_view(published));
    }

    /// Updates the view in place, or replaces it if a reader still holds it.
    fn update_view(&self, published: &mut Arc<View>) {
        if Arc::get_mut(published).is_none() {
            *published = Arc::default();
        }
        let view = Arc::make_mut(published);
        self.core.update_view(clock::now(), view);
        let ago_s = view.now.saturating_sub(view.raft.quorum_at) / 1000;
        if view.raft.quorum_at != 0 {
            view.raft.quorum_at_epoch_s = clock::epoch_s().saturating_sub(ago_s);
        }
        view.raft.fsync_count = self.disk.count;
        view.raft.fsync_last_us = self.disk.last_us;
        view.raft.fsync_max_us = self.disk.max_us;
        view.raft.certificate_ends_at = self.peers.certificate_expires_at();
    }

    fn ticket(&mut self, reply: oneshot::Sender<Result<Outcome, Problem>>) -> u64 {
        self.receipts.retain(|_, reply| !reply.is_closed());
        self.next_ticket += 1;
        self.receipts.insert(self.next_ticket, reply);
        self.next_ticket
    }
}

/// Converts a write to the store's format. A snapshot from the leader replaces the entire log; a
/// local snapshot replaces only the entries that it covers.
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
