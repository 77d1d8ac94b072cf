//! Log lines that others can cause as often as they like: each is due once a minute, and ten at most, so that
//! they cannot fill the disk.
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Time after which the same line is due again.
pub const REPEAT_AFTER: Duration = Duration::from_secs(60);
/// Limit of different lines within [`REPEAT_AFTER`].
const LINES_MAX: usize = 10;

/// The lines of the last minute.
#[derive(Default)]
pub struct Complaints(BTreeMap<String, Instant>);

impl Complaints {
    /// True when this line is to be written now.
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
    fn a_refusal_is_told_once_a_minute_and_ten_at_most() {
        let (mut complaints, now) = (Complaints::default(), Instant::now());
        let mut told = |text: &str, at: Instant| complaints.is_due(text, at);
        let another_key = "n3 has another key";
        assert!(told(another_key, now) && !told(another_key, now + REPEAT_AFTER / 2));
        assert_eq!((0..20).filter(|n| told(&n.to_string(), now)).count(), LINES_MAX - 1);
        assert!(told(another_key, now + REPEAT_AFTER));
    }
}
