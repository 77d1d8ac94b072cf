//! The order of polls of PostgreSQL that overlap: the result of one that began earlier is older,
//! whenever it ends.
//!
//! Else a slow poll that began before a setting was changed would report, after the change, that
//! the old value is in force, and a standby would be counted on for which no commit waits.

/// The order in which polls began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PollSequence {
    begun: u64,
    told: u64,
}

impl PollSequence {
    /// A poll begins; returns its number.
    pub fn begin(&mut self) -> u64 {
        self.begun += 1;
        self.begun
    }

    /// The poll of this number is over: is its result newer than all before?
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
    fn what_began_earlier_is_no_news_after_what_began_later() {
        let mut looks = PollSequence::default();
        let (slow, quick) = (looks.begin(), looks.begin());
        assert!(looks.is_news(quick));
        assert!(!looks.is_news(slow) && !looks.is_news(quick), "each counts once");
        let next = looks.begin();
        assert!(looks.is_news(next));
    }
}
