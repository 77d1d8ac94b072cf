//! Rate-limits log messages that other hosts can trigger at will, so that they cannot fill the
//! disk. Each message is logged once per minute, with at most ten different messages per minute.
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Time after which the same message may be logged again.
pub const REPEAT_AFTER: Duration = Duration::from_secs(60);
/// Maximum number of different messages within [`REPEAT_AFTER`].
const LINES_MAX: usize = 10;

/// The messages logged in the last minute.
#[derive(Default)]
pub struct LogRateLimiter(BTreeMap<String, Instant>);

impl LogRateLimiter {
    /// Returns true if `text` should be logged now.
    pub fn is_due(&mut self, text: &str, now: Instant) -> bool {
        self.0.retain(|_, at| now < *at + REPEAT_AFTER);
        let is_due = self.0.len() < LINES_MAX && !self.0.contains_key(text);
        if is_due {
            self.0.insert(text.to_owned(), now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: SEC-11.
    #[test]
    fn messages_are_limited_to_once_per_minute_and_ten_total() {
        let (mut limiter, now) = (LogRateLimiter::default(), Instant::now());
        let mut is_logged = |text: &str, at: Instant| limiter.is_due(text, at);
        let another_key = "n3 has another key";
        assert!(is_logged(another_key, now) && !is_logged(another_key, now + REPEAT_AFTER / 2));
        assert_eq!((0..20).filter(|n| is_logged(&n.to_string(), now)).count(), LINES_MAX - 1);
        assert!(is_logged(another_key, now + REPEAT_AFTER));
    }
}
