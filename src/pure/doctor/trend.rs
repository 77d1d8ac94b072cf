//! Estimates the rate of decrease of a value that is sampled once a minute.
use std::collections::VecDeque;

/// The length of the observation window, in minutes.
const MINUTES: usize = 10;

/// The most recent samples, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Trend(VecDeque<u64>);

impl Trend {
    pub fn record(&mut self, reading: u64) {
        self.0.push_back(reading);
        let excess = self.0.len().saturating_sub(MINUTES + 1);
        self.0.drain(..excess);
    }

    /// Returns the largest decrease that occurred in at least six of the last ten minutes. Returns
    /// 0 if the value is not decreasing, decreased only in a short burst, or has been sampled for
    /// less than ten minutes.
    pub fn decrease_per_minute(&self) -> u64 {
        let pairs = self.0.iter().zip(self.0.iter().skip(1));
        let mut decrease_per_minute: Vec<u64> =
            pairs.map(|(before, after)| before.saturating_sub(*after)).collect();
        decrease_per_minute.sort_unstable();
        let is_known = decrease_per_minute.len() == MINUTES;
        decrease_per_minute.get((MINUTES - 1) / 2).copied().filter(|_| is_known).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decrease_per_minute(readings: impl Iterator<Item = u64>) -> u64 {
        let mut trend = Trend::default();
        readings.for_each(|reading| trend.record(reading));
        trend.decrease_per_minute()
    }

    /// A base backup or a large sort finishes soon, and pg_wal grows only up to max_wal_size.
    #[test]
    fn short_burst_is_not_a_trend() {
        let burst =
            |minutes: u64| (0..=10).map(move |minute: u64| 1_000 - 50 * minute.min(minutes));
        assert_eq!([burst(5), burst(6)].map(decrease_per_minute), [0, 50]);
    }

    #[test]
    fn only_last_ten_minutes_are_considered() {
        let until = |last: u64| (0..=last).map(|minute| 1_000 - 5 * minute.min(30));
        assert_eq!(
            [until(9), until(10), until(30), until(40)].map(decrease_per_minute),
            [0, 5, 5, 0]
        );
        assert_eq!(
            decrease_per_minute((0..=10).map(|minute| 7 * minute)),
            0,
            "the value is increasing"
        );
    }
}
