//! Deduplicates warnings that the HA loop repeats. Each is logged once while its cause persists.
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Time without a repetition after which a message counts as new, as its cause must have ended.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);

/// The messages of the last ten minutes, each with the time of its last repetition.
#[derive(Default)]
pub struct Warnings(BTreeMap<String, Instant>);

impl Warnings {
    /// Returns true if `message` should be logged.
    pub fn is_new(&mut self, message: &str, now: Instant) -> bool {
        self.0.retain(|_, at| now < *at + FORGOTTEN_AFTER);
        self.0.insert(message.to_owned(), now).is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_is_logged_again_after_cause_was_gone() {
        let (mut warnings, now) = (Warnings::default(), Instant::now());
        let mut is_new =
            |halves: u32| warnings.is_new("no room", now + FORGOTTEN_AFTER / 2 * halves);
        assert!(is_new(0) && !is_new(1) && !is_new(2), "the cause persists");
        assert!(is_new(4), "the cause has returned");
    }
}
