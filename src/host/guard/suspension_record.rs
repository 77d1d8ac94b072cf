//! The part of the shared page that concerns suspension: the daemon's order, and the guard's record
//! of what it did. The guard has no log, and it also acts while the daemon is frozen or dead.
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use surus_pure::cluster::Millis;
use surus_pure::suspension::episode::{Cause, Episode};
use surus_pure::suspension::{GuardOrder, StopReason};

/// The number of episodes that the page holds until the daemon reads them.
const EPISODES_MAX: u64 = 8;

/// What the guard has done about the current deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The guard has not acted, or has not completed a suspension yet.
    Running = 0,
    /// No process of the server can run.
    Suspended = 1,
    Stopping = 2,
}

/// All zeros is valid, and means that the guard stops PostgreSQL at its deadline.
#[repr(C)]
pub(super) struct SuspensionRecord {
    /// The [`GuardOrder`]. The daemon writes this field and the next two.
    order: AtomicU64,
    /// The time by which a running daemon will have written this field again (CLOCK_BOOTTIME, ms).
    pub(super) daemon_due_by: AtomicU64,
    /// The number of episodes that a daemon has read.
    taken: AtomicU64,
    /// The number of finished episodes. The guard writes this field and all following ones.
    finished: AtomicU64,
    state: AtomicU64,
    /// The number of the [`super::freezer::Method`] for the current server.
    pub(super) method: AtomicU64,
    /// The end of the last suspension (CLOCK_BOOTTIME, ms), or 0 if there was none.
    pub(super) resumed_at: AtomicU64,
    /// A ring that `finished` indexes. The slot at that index holds the episode in progress.
    episodes: [[AtomicU64; 5]; EPISODES_MAX as usize],
}

impl SuspensionRecord {
    pub(super) fn order(&self) -> GuardOrder {
        GuardOrder::of_word(self.order.load(SeqCst))
    }

    /// Gives an order. See [`GuardOrder::followed_by`].
    pub(super) fn give(&self, order: GuardOrder) {
        let next = |word| Some(GuardOrder::of_word(word).followed_by(order).word());
        self.order.fetch_update(SeqCst, SeqCst, next).ok();
    }

    pub(super) fn reset_order(&self) {
        self.order.store(GuardOrder::INITIAL.word(), SeqCst);
    }

    pub(super) fn state(&self) -> State {
        match self.state.load(SeqCst) {
            0 => State::Running,
            1 => State::Suspended,
            _ => State::Stopping,
        }
    }

    pub(super) fn set_state(&self, state: State) {
        self.state.store(state as u64, SeqCst);
    }

    /// Stores the episode in progress.
    pub(super) fn update(&self, episode: &Episode) {
        // An optional value is stored as the value plus 1, or as 0.
        let words = [
            episode.began,
            episode.cause as u64,
            episode.stall_ms,
            episode.suspended_ms.map_or(0, |ms| ms + 1),
            episode.stop.map_or(0, |reason| reason as u64 + 1),
        ];
        let slot = self.slot(self.finished.load(SeqCst));
        slot.iter().zip(words).for_each(|(to, word)| to.store(word, SeqCst));
    }

    /// Stores the episode and makes it available to [`SuspensionRecord::take_finished`].
    pub(super) fn finish(&self, episode: &Episode) {
        self.update(episode);
        self.finished.fetch_add(1, SeqCst);
    }

    /// Returns the suspension in progress, with its duration until `now`.
    pub(super) fn current(&self, now: Millis) -> Option<Episode> {
        let episode = self.episode(self.finished.load(SeqCst));
        let suspended_ms = Some(now.saturating_sub(episode.began));
        (self.state() == State::Suspended).then_some(Episode { suspended_ms, ..episode })
    }

    /// Returns the finished episodes that no daemon has read yet, oldest first.
    pub(super) fn take_finished(&self) -> Vec<Episode> {
        let finished = self.finished.load(SeqCst);
        let oldest = finished.saturating_sub(EPISODES_MAX - 1);
        let first = self.taken.swap(finished, SeqCst).max(oldest);
        (first..finished).map(|number| self.episode(number)).collect()
    }

    fn slot(&self, number: u64) -> &[AtomicU64; 5] {
        &self.episodes[(number % EPISODES_MAX) as usize]
    }

    fn episode(&self, number: u64) -> Episode {
        let words = self.slot(number).each_ref().map(|word| word.load(SeqCst));
        let [began, cause, stall_ms, suspended_ms, stop] = words;
        Episode {
            began,
            cause: Cause::ALL.get(cause as usize).copied().unwrap_or(Cause::NoMajority),
            stall_ms,
            suspended_ms: suspended_ms.checked_sub(1),
            stop: stop.checked_sub(1).map(StopReason::of_number),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::guard::shared_page::Memory;

    #[test]
    fn finished_episodes_are_taken_once_and_oldest_are_dropped() {
        let (page, _fd) = Memory::create(b"/data").expect("a page");
        let record = &page.suspension;
        let episode = |began: u64| Episode {
            began,
            cause: Cause::ALL[began as usize % Cause::ALL.len()],
            stall_ms: 7,
            suspended_ms: began.checked_sub(1),
            stop: began.checked_sub(1).map(StopReason::of_number),
        };
        (0..2).for_each(|began| record.finish(&episode(began)));
        assert_eq!(record.take_finished(), [episode(0), episode(1)]);
        assert_eq!(record.take_finished(), []);
        (2..11).for_each(|began| record.finish(&episode(began)));
        record.update(&episode(11));
        assert_eq!(record.take_finished(), (4..11).map(episode).collect::<Vec<_>>());
        assert_eq!(record.current(20), None);
        record.set_state(State::Suspended);
        assert_eq!(record.current(20), Some(Episode { suspended_ms: Some(9), ..episode(11) }));
    }
}
