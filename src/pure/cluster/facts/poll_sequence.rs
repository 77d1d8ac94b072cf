//! Orders overlapping polls of PostgreSQL. The result of a poll that started earlier is treated as
//! older, regardless of when it finishes.
//!
//! Otherwise a slow poll that started before a setting was changed could report the old value after
//! the change. Surus would then treat a standby as synchronous although no commit waits for it.

/// Numbers polls in the order in which they started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PollSequence {
    begun: u64,
    told: u64,
}

impl PollSequence {
    /// Registers the start of a poll and returns its sequence number.
    pub fn begin(&mut self) -> u64 {
        self.begun += 1;
        self.begun
    }

    /// Registers the completion of poll `number`. Returns true if its result is newer than all
    /// results so far.
    pub fn is_news(&mut self, number: u64) -> bool {
        let news = number > self.told;
        self.told = self.told.max(number);
        news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_poll_is_stale_after_later_poll_finishes() {
        let mut looks = PollSequence::default();
        let (slow, quick) = (looks.begin(), looks.begin());
        assert!(looks.is_news(quick));
        assert!(
            !looks.is_news(slow) && !looks.is_news(quick),
            "each result is accepted at most once"
        );
        let next = looks.begin();
        assert!(looks.is_news(next));
    }
}
