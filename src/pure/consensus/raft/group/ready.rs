//! Writes and messages of a node of raft-rs: made ready, and let go once a write is durable.
//!
//! The order that matters (raft-rs, `RawNode::ready`): entries and hard state are written, and
//! only after [`Group::persisted`] may messages leave that promise they are. Three refinements:
//! - a leader's appends leave before its own write ends (Raft thesis 10.2.1), unless the write
//!   also carries a new term or vote: then everything waits;
//! - a follower's heartbeat answers do not wait for pending *entries*, only for a pending term or
//!   vote: a slow disk must not look like a dead node (`safety.md`, Raft);
//! - while a write is stuck, a node neither campaigns nor, after a bound, stays leader.
use protobuf::Message as _;
use raft::eraftpb::{Entry, Message, Snapshot};

use super::Group;
use crate::cluster::Millis;
use crate::consensus::raft::entry::{LogWrite, write_of};
use crate::consensus::raft::log::{SNAPSHOT_EVERY, SNAPSHOT_EVERY_BYTES};
use crate::consensus::raft::unpersisted::{Made, Released};

/// The outcome of one round.
#[derive(Default)]
pub struct Round {
    /// Those that may leave at once.
    pub messages: Vec<Message>,
    /// To be made durable, in this order.
    pub writes: Vec<LogWrite>,
    /// Entries to be applied, in this order.
    pub committed: Vec<Entry>,
    /// A snapshot from the leader replaced everything; comes before `committed`.
    pub installed: Option<Vec<u8>>,
    /// Contexts of renewals that a majority confirmed, with the index to be applied first.
    pub confirmed: Vec<(u64, Vec<u8>)>,
}

impl Group {
    /// A round would bring something, or a snapshot is waited for.
    pub fn is_ready(&self) -> bool {
        self.raw.has_ready() || self.raw.store().snapshot_is_wanted()
    }

    /// Everything that is ready, in the order in which it must be handled.
    pub fn round(&mut self, now: Millis) -> Round {
        let mut round = Round::default();
        while self.raw.has_ready() {
            self.one_ready(now, &mut round);
        }
        round
    }

    fn one_ready(&mut self, now: Millis, round: &mut Round) {
        let mut ready = self.raw.ready();
        let number = ready.number();
        let write = write_of(&ready, &self.raw.store().hard_state);
        let snapshot = ready.snapshot().get_metadata().index;
        let snapshot = (!ready.snapshot().is_empty()).then_some(snapshot);
        let vote = ready.hs().is_some() && ready.must_sync() && {
            let old = &self.raw.store().hard_state;
            ready.hs().is_some_and(|hs| hs.term != old.term || hs.vote != old.vote)
        };
        self.keep(&ready, round);
        let made = Made {
            number,
            wrote: write.is_some(),
            vote,
            snapshot,
            at_once: ready.take_messages(),
            later: ready.take_persisted_messages(),
        };
        let committed = ready.take_committed_entries();
        self.bytes_since_snapshot += committed.iter().map(|entry| entry.data.len()).sum::<usize>();
        round
            .confirmed
            .extend(ready.take_read_states().into_iter().map(|r| (r.index, r.request_ctx)));
        self.raw.advance_append_async(ready);
        round.writes.extend(write);
        let (leave, is_durable) = self.held.admit(now, made);
        match round.messages.is_empty() {
            true => round.messages = leave,
            false => round.messages.extend(leave),
        }
        if is_durable {
            self.raw.on_persist_ready(number);
        }
        if let Some(last) = committed.last().map(|entry| entry.index) {
            round.committed.extend(committed);
            self.applied_to(last);
        }
    }

    /// Puts a Ready's content where raft-rs reads it back from.
    fn keep(&mut self, ready: &raft::Ready, round: &mut Round) {
        let store = self.raw.mut_store();
        if !ready.snapshot().is_empty() {
            round.committed.clear();
            round.installed = Some(ready.snapshot().data.to_vec());
            self.bytes_since_snapshot = 0;
            store.install(ready.snapshot().clone());
        }
        store.append(ready.entries());
        if let Some(hs) = ready.hs() {
            store.hard_state = hs.clone();
        }
    }

    /// Since when the oldest unfinished write waits for the disk.
    pub fn stuck_since(&self) -> Option<Millis> {
        self.held.stuck_since()
    }

    /// The write of this number, and all before it, are durable: what waited for them may leave.
    pub fn persisted(&mut self, number: u64) -> Vec<Message> {
        let Released { last, installed, messages } = self.held.release(number);
        if let Some(number) = last {
            self.raw.on_persist_ready(number);
        }
        // raft-rs does not take a snapshot for applied by itself, and looks for its entries else.
        if let Some(index) = installed.filter(|index| *index > self.raw.raft.raft_log.applied) {
            self.applied_to(index);
        }
        messages
    }

    /// A snapshot of the applied state, when the log has grown enough; to be written down.
    ///
    /// Earlier writes may still wait for the disk: this one comes behind them, and raft-rs gives out no
    /// entry to be applied that is not durable here.
    pub fn compact(&mut self, applied: u64, state: impl FnOnce() -> Vec<u8>) -> Option<LogWrite> {
        let log = self.raw.store();
        let since = applied.saturating_sub(log.snapshot.get_metadata().index);
        let is_long = since >= SNAPSHOT_EVERY || self.bytes_since_snapshot >= SNAPSHOT_EVERY_BYTES;
        let due = since > 0 && (is_long || log.snapshot_is_wanted());
        if !due || self.held.installs_snapshot() {
            return None;
        }
        let mut snapshot = Snapshot::default();
        let meta = snapshot.mut_metadata();
        meta.index = applied;
        meta.term = raft::Storage::term(log, applied).ok()?;
        meta.set_conf_state(log.conf_state.clone());
        snapshot.data = state().into();
        let bytes = snapshot.write_to_bytes().ok()?;
        let compact_to = self.raw.mut_store().compact(snapshot);
        self.bytes_since_snapshot = 0;
        Some(LogWrite {
            snapshot: Some(bytes),
            compact_to: Some(compact_to),
            ..LogWrite::default()
        })
    }
}
