//! Deduplicates repeated warnings. Each is logged once while its cause persists.
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Time without a repetition after which a message counts as new, as its cause must have ended.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(600);

/// The recent messages, each with the time of its last repetition.
#[derive(Default)]
pub struct Warnings {
    seen: BTreeMap<String, Instant>,
    /// The time at which the old messages were last removed.
    pruned_at: Option<Instant>,
}

impl Warnings {
    /// Returns true if `message` should be logged.
    pub fn is_new(&mut self, message: &str, now: Instant) -> bool {
        let is_old = |at: Instant| now >= at + FORGOTTEN_AFTER;
        if self.pruned_at.is_none_or(is_old) {
            self.seen.retain(|_, at| !is_old(*at));
            self.pruned_at = Some(now);
        }
        self.seen.insert(message.to_owned(), now).is_none_or(is_old)
    }
}

/// The failed checks that have been logged.
static FAILED_CHECKS: Mutex<Warnings> =
    Mutex::new(Warnings { seen: BTreeMap::new(), pruned_at: None });

/// Replaces `Result::ok` for a check whose caller can continue without an answer.
pub(crate) trait OrUnknown<T> {
    /// Returns the answer. On failure, logs `could not ACTION: CAUSE` once and returns `None`.
    fn or_unknown(self, action: impl Display) -> Option<T>;
}

impl<T, E: Display> OrUnknown<T> for Result<T, E> {
    fn or_unknown(self, action: impl Display) -> Option<T> {
        let log = |cause: &E| {
            let message = format!("could not {action}: {cause}");
            if is_new_failure(&message) {
                tracing::warn!("{message}");
            }
        };
        self.inspect_err(log).ok()
    }
}

/// Ignores digits, because a program's output may contain a time or a PID.
fn is_new_failure(message: &str) -> bool {
    let key = message.replace(|it: char| it.is_ascii_digit(), "");
    FAILED_CHECKS.lock().unwrap_or_else(PoisonError::into_inner).is_new(&key, Instant::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_check_is_logged_once_per_cause() {
        assert_eq!(Err::<u8, _>("PID 7 exited").or_unknown("count"), None);
        assert!(!is_new_failure("could not count: PID 18 exited"));
        assert!(is_new_failure("could not count: permission denied"));
    }

    #[test]
    fn warning_is_logged_again_after_cause_was_gone() {
        let (mut warnings, now) = (Warnings::default(), Instant::now());
        let mut is_new =
            |halves: u32| warnings.is_new("no room", now + FORGOTTEN_AFTER / 2 * halves);
        assert!(is_new(0) && !is_new(1) && !is_new(2), "the cause persists");
        assert!(is_new(4), "the cause has returned");
    }
}
