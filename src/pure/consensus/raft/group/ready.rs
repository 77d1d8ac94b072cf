//! Processes the `Ready` batches of raft-rs and releases their messages once the writes are
//! durable.
//!
//! The required order (raft-rs, `RawNode::ready`) is that entries and hard state are written first,
//! and messages that acknowledge them are sent only after [`Group::persisted`]. There are three
//! refinements:
//! - A leader sends its appends before its own write completes (Raft thesis 10.2.1). If the write
//!   also carries a new term or vote, all messages wait.
//! - A follower's heartbeat responses wait for a pending term or vote, but not for pending
//!   *entries*, because a slow disk must not look like a dead node.
//! - While a write is stalled, a node does not campaign, and a leader steps down after a time
//!   limit.
use protobuf::Message as _;
use raft::eraftpb::{Entry, Message, Snapshot};

use super::Group;
use crate::cluster::Millis;
use crate::consensus::raft::entry::{LogWrite, write_of};
use crate::consensus::raft::log::{SNAPSHOT_EVERY, SNAPSHOT_EVERY_BYTES};
use crate::consensus::raft::unpersisted::{ReadyBatch, Released};

/// The result of processing all pending `Ready` batches.
#[derive(Default)]
pub struct Round {
    /// Messages that may be sent immediately.
    pub messages: Vec<Message>,
    /// Writes to persist, in order.
    pub writes: Vec<LogWrite>,
    /// Committed entries to apply, in order.
    pub committed: Vec<Entry>,
    /// The leader's snapshot, which replaces the whole state. Apply it before `committed`.
    pub installed: Option<Vec<u8>>,
    /// Contexts of majority-confirmed renewals, each with the index that must be applied first.
    pub confirmed: Vec<(u64, Vec<u8>)>,
}

impl Group {
    /// Returns true if raft-rs has a pending `Ready` or has requested a snapshot.
    pub fn is_ready(&self) -> bool {
        self.raw.has_ready() || self.raw.store().snapshot_is_wanted()
    }

    /// Returns all pending work, in the order in which it must be handled.
    pub fn round(&mut self, now: Millis) -> Round {
        let mut round = Round::default();
        while self.raw.has_ready() {
            self.process_ready(now, &mut round);
        }
        round
    }

    fn process_ready(&mut self, now: Millis, round: &mut Round) {
        let mut ready = self.raw.ready();
        let number = ready.number();
        let write = write_of(&ready, &self.raw.store().hard_state);
        let snapshot = ready.snapshot().get_metadata().index;
        let snapshot = (!ready.snapshot().is_empty()).then_some(snapshot);
        let vote = ready.hs().is_some() && ready.must_sync() && {
            let old = &self.raw.store().hard_state;
            ready.hs().is_some_and(|hs| hs.term != old.term || hs.vote != old.vote)
        };
        self.store_ready(&ready, round);
        let batch = ReadyBatch {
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
        let (sendable, is_durable) = self.held.admit(now, batch);
        match round.messages.is_empty() {
            true => round.messages = sendable,
            false => round.messages.extend(sendable),
        }
        if is_durable {
            self.raw.on_persist_ready(number);
        }
        if let Some(last) = committed.last().map(|entry| entry.index) {
            round.committed.extend(committed);
            self.applied_to(last);
        }
    }

    /// Copies the contents of a `Ready` into the storage that raft-rs reads.
    fn store_ready(&mut self, ready: &raft::Ready, round: &mut Round) {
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

    /// Returns the time at which the oldest pending write was issued.
    pub fn stuck_since(&self) -> Option<Millis> {
        self.held.stuck_since()
    }

    /// Returns true if the other voters have committed an entry that this node has not written.
    pub(crate) fn has_unwritten_commit(&self) -> bool {
        self.commit() > self.raw.raft.raft_log.persisted
    }

    /// Marks all writes up to `number` as durable, and returns the messages waiting for them.
    pub fn persisted(&mut self, number: u64) -> Vec<Message> {
        let Released { last, installed, messages } = self.held.release(number);
        if let Some(number) = last {
            self.raw.on_persist_ready(number);
        }
        // raft-rs does not mark a snapshot as applied by itself, and would otherwise try to read
        // the entries that it covers.
        if let Some(index) = installed.filter(|index| *index > self.raw.raft.raft_log.applied) {
            self.applied_to(index);
        }
        messages
    }

    /// Snapshots the applied state if the log has grown enough, and returns the write to persist.
    ///
    /// Earlier writes may still be pending. This is safe because the new write is queued behind
    /// them, and raft-rs does not return an entry for applying before it is durable on this node.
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
