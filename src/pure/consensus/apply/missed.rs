//! Recognizes the entries that were committed while this node was absent, so that its log does not
//! present them as current events. No decision depends on this.
use raft::eraftpb::Message;

use crate::cluster::Millis;

/// A node that has received no Raft message for this long was absent.
const SILENCE_MS: Millis = 3_000;
/// The time in which a node catches up. A follower that lags later logs every entry.
const CATCH_UP_MS: Millis = 10_000;
/// The time in which a daemon reads the messages that were queued while it was frozen.
const BACKLOG_MS: Millis = 1_000;

#[derive(Default)]
pub(in crate::consensus) struct Missed {
    heard_at: Option<Millis>,
    returned_at: Millis,
    ran_at: Option<Millis>,
    backlog_until: Millis,
    last_index: u64,
}

impl Missed {
    /// Detects that the daemon was frozen. Call it for every input.
    pub(in crate::consensus) fn record_input(&mut self, now: Millis) {
        if self.ran_at.replace(now).is_some_and(|at| now >= at + SILENCE_MS) {
            self.backlog_until = now + BACKLOG_MS;
        }
    }

    /// The arbiter sends a current entry before it commits that entry.
    pub(in crate::consensus) fn observe(&mut self, now: Millis, message: &Message) {
        if self.heard_at.replace(now).is_none_or(|at| now >= at + SILENCE_MS) {
            self.returned_at = now;
        }
        let was_queued = now < self.backlog_until;
        let old = message.entries.iter().rfind(|entry| was_queued || entry.index <= message.commit);
        if let Some(entry) = old.filter(|_| now < self.returned_at + CATCH_UP_MS) {
            self.last_index = self.last_index.max(entry.index);
        }
    }

    pub(in crate::consensus) fn contains(&self, index: u64) -> bool {
        index <= self.last_index
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::Entry;

    use super::*;

    #[test]
    fn entries_that_waited_for_a_frozen_daemon_are_missed() {
        let mut missed = Missed::default();
        let found = [(1, 5_000), (2, 25_000), (3, 25_300), (4, 27_000)].map(|(index, now)| {
            let mut message = Message::default();
            message.entries.push(Entry { index, ..Entry::default() });
            missed.record_input(now);
            missed.observe(now, &message);
            missed.contains(index)
        });
        assert_eq!(found, [false, true, true, false]);
    }
}
