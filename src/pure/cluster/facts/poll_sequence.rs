//! Orders overlapping polls of PostgreSQL. The result of a poll that started earlier is treated as
//! older, regardless of when it finishes.
//!
//! Otherwise a slow poll that started before a setting was changed could report the old value after
//! the change. Surus would then treat a standby as synchronous although no commit waits for it.

/// Numbers polls in the order in which they started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PollSequence {
    last_started: u64,
    last_reported: u64,
}

impl PollSequence {
    /// Registers the start of a poll and returns its sequence number.
    pub fn begin(&mut self) -> u64 {
        self.last_started += 1;
        self.last_started
    }

    /// Records that poll `number` has completed. Returns true if its result is the newest so far.
    pub fn is_newest(&mut self, number: u64) -> bool {
        let is_newer = number > self.last_reported;
        self.last_reported = self.last_reported.max(number);
        is_newer
    }

    pub(crate) fn last_started(self) -> u64 {
        self.last_started
    }

    /// Returns the number of the poll whose result is the current one.
    pub(crate) fn last_reported(self) -> u64 {
        self.last_reported
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_poll_is_stale_after_later_poll_finishes() {
        let mut polls = PollSequence::default();
        let (slow, quick) = (polls.begin(), polls.begin());
        assert!(polls.is_newest(quick));
        assert!(
            !polls.is_newest(slow) && !polls.is_newest(quick),
            "each result is accepted at most once"
        );
        let next = polls.begin();
        assert!(polls.is_newest(next));
    }
}
