//! Recognizes the entries that were committed while this node was absent, so that its log does not
//! present them as current events. No decision depends on this.
use raft::eraftpb::Message;

use crate::cluster::Millis;

/// A node that has received no Raft message for this long was absent.
const SILENCE_MS: Millis = 3_000;
/// The time in which a node catches up. A follower that lags later logs every entry.
const CATCH_UP_MS: Millis = 10_000;

#[derive(Default)]
pub(in crate::consensus) struct Missed {
    heard_at: Option<Millis>,
    returned_at: Millis,
    last_index: u64,
}

impl Missed {
    /// The arbiter sends a current entry before it commits that entry.
    pub(in crate::consensus) fn observe(&mut self, now: Millis, message: &Message) {
        if self.heard_at.replace(now).is_none_or(|at| now >= at + SILENCE_MS) {
            self.returned_at = now;
        }
        let committed = message.entries.iter().rfind(|entry| entry.index <= message.commit);
        if let Some(entry) = committed.filter(|_| now < self.returned_at + CATCH_UP_MS) {
            self.last_index = self.last_index.max(entry.index);
        }
    }

    pub(in crate::consensus) fn contains(&self, index: u64) -> bool {
        index <= self.last_index
    }
}
