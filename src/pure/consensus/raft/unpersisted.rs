//! Holds back messages until the writes that they acknowledge are durable.
//!
//! Invariant: while a term or a vote is being written, no message is sent. While entries are being
//! written, only messages that do not acknowledge them and a follower's heartbeat responses are
//! sent.
use std::collections::VecDeque;

use raft::eraftpb::{Message, MessageType};

use crate::cluster::Millis;

/// The pending writes and the messages that wait for each.
#[derive(Default)]
pub struct HeldBack {
    pending: VecDeque<Pending>,
}

struct Pending {
    number: u64,
    since: Millis,
    wrote: bool,
    vote: bool,
    snapshot: Option<u64>,
    messages: Vec<Message>,
}

/// The properties of a raft-rs `Ready` that determine when its messages may be sent.
pub struct ReadyBatch {
    /// The sequence number of the `Ready`.
    pub number: u64,
    /// Whether the `Ready` requires a disk write.
    pub wrote: bool,
    /// Whether the write contains a new term or vote.
    pub vote: bool,
    /// The index of the snapshot received from the leader, if any.
    pub snapshot: Option<u64>,
    /// Messages that do not depend on this node's write.
    pub at_once: Vec<Message>,
    /// Messages that depend on this node's write.
    pub later: Vec<Message>,
}

/// Writes that became durable.
#[derive(Default)]
pub struct Released {
    /// The number of the last `Ready` that became durable, or `None` if none did.
    pub last: Option<u64>,
    /// The index of the newest snapshot among these writes.
    pub installed: Option<u64>,
    /// Messages that may now be sent.
    pub messages: Vec<Message>,
}

impl HeldBack {
    /// Returns the time at which the oldest pending write was issued.
    pub fn stuck_since(&self) -> Option<Millis> {
        self.pending.iter().find(|p| p.wrote).map(|p| p.since)
    }

    /// Returns true if a snapshot from the leader is still being written.
    pub fn installs_snapshot(&self) -> bool {
        self.pending.iter().any(|p| p.snapshot.is_some())
    }

    /// Returns the messages that may be sent immediately, and true if no write is pending.
    pub fn admit(&mut self, now: Millis, batch: ReadyBatch) -> (Vec<Message>, bool) {
        // Fast path: usually no write is pending and all messages are of one kind.
        let is_durable = !batch.wrote && self.pending.is_empty();
        if is_durable && batch.later.is_empty() {
            return (batch.at_once, true);
        }
        if is_durable && batch.at_once.is_empty() && batch.later.len() == 1 {
            return (batch.later, true);
        }
        let vote_pending = batch.vote || self.pending.iter().any(|p| p.vote);
        let (mut sendable, mut held) = (Vec::new(), Vec::new());
        for message in batch.at_once {
            if vote_pending { held.push(message) } else { sendable.push(message) }
        }
        for message in batch.later {
            let is_heartbeat_response = message.get_msg_type() == MessageType::MsgHeartbeatResponse;
            if is_heartbeat_response && !vote_pending {
                sendable.push(message)
            } else {
                held.push(message)
            }
        }
        let ReadyBatch { number, wrote, vote, snapshot, .. } = batch;
        if is_durable {
            sendable.extend(held);
        } else {
            let (since, messages) = (now, held);
            self.pending.push_back(Pending { number, since, wrote, vote, snapshot, messages });
        }
        (sendable, is_durable)
    }

    /// Releases the messages that were waiting for write `number` or an earlier write.
    pub fn release(&mut self, number: u64) -> Released {
        let mut released = Released::default();
        while let Some(front) = self.pending.front() {
            if front.number > number && front.wrote {
                break;
            }
            let front = self.pending.pop_front().expect("the queue is not empty");
            released.last = Some(front.number);
            released.installed = front.snapshot.or(released.installed);
            released.messages.extend(front.messages);
        }
        released
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a batch of an independent message, a heartbeat response and an append response.
    fn batch(number: u64, wrote: bool, vote: bool) -> ReadyBatch {
        let message = |kind| {
            let mut message = Message::default();
            message.set_msg_type(kind);
            message
        };
        let at_once = vec![message(MessageType::MsgAppend)];
        let responses = [MessageType::MsgHeartbeatResponse, MessageType::MsgAppendResponse];
        ReadyBatch {
            number,
            wrote,
            vote,
            snapshot: None,
            at_once,
            later: responses.map(message).into(),
        }
    }

    #[test]
    fn only_independent_messages_are_sent_before_write() {
        let sent_counts = |wrote, vote| {
            let mut held = HeldBack::default();
            let (sendable, is_durable) = held.admit(5, batch(1, wrote, vote));
            (sendable.len(), is_durable, held.release(1).messages.len())
        };
        assert_eq!(sent_counts(false, false), (3, true, 0));
        assert_eq!(sent_counts(true, false), (2, false, 1));
        assert_eq!(
            sent_counts(true, true),
            (0, false, 3),
            "an unpersisted vote could be cast again for another node"
        );
    }

    #[test]
    fn single_kind_messages_wait_only_for_a_write() {
        let sent_counts = |wrote, is_later| {
            let mut made = batch(1, wrote, false);
            made.later.remove(0);
            if is_later {
                made.at_once.clear()
            } else {
                made.later.clear()
            }
            let (sendable, is_durable) = HeldBack::default().admit(5, made);
            (sendable.len(), is_durable)
        };
        assert_eq!([sent_counts(false, false), sent_counts(false, true)], [(1, true); 2]);
        assert_eq!([sent_counts(true, false), sent_counts(true, true)], [(1, false), (0, false)]);
    }

    #[test]
    fn later_batch_waits_for_pending_write() {
        let mut held = HeldBack::default();
        assert!(held.pending.is_empty() && held.stuck_since().is_none());
        held.admit(5, batch(1, true, true));
        let (sendable, is_durable) = held.admit(6, batch(2, false, false));
        assert_eq!((sendable.len(), is_durable, held.stuck_since()), (0, false, Some(5)));
        assert_eq!(held.release(0).last, None);
        let released = held.release(1);
        assert_eq!((released.last, released.messages.len()), (Some(2), 6));
        assert!(held.pending.is_empty() && !held.installs_snapshot());
        held.admit(7, ReadyBatch { snapshot: Some(9), ..batch(3, true, false) });
        assert!(held.installs_snapshot());
        assert_eq!(held.release(3).installed, Some(9));
    }
}
