//! Selects the log lines about waiting flows and running commands. The lines about one wait become
//! rarer while it lasts or recurs (P12).
use std::collections::BTreeMap;

use tracing::Level;

use surus_pure::api::format::strip_output::with_last_output;
use surus_pure::backoff::{Backoff, Conditions, Limits};
use surus_pure::cluster::Millis;
use surus_pure::why::wait::Wait;

const INTERVALS: Limits = Limits { first_ms: 60_000, longest_ms: 3_600_000 };

#[derive(Default)]
pub(super) struct WaitLog {
    /// The waits by subject, and by whether they are stalled. A standstill is thus logged at once.
    logged: BTreeMap<(String, bool), Logged>,
}

#[derive(Default)]
struct Logged {
    backoff: Backoff,
    seen_at: Millis,
}

impl WaitLog {
    /// Returns the lines that are due for the current `waits`.
    pub(super) fn lines(&mut self, waits: Vec<Wait>, now: Millis) -> Vec<(Level, String)> {
        self.logged.retain(|_, logged| now < logged.seen_at + INTERVALS.longest_ms);
        let mut lines = Vec::new();
        for wait in waits {
            let logged = self.logged.entry((wait.subject.clone(), wait.is_stalled)).or_default();
            logged.seen_at = now;
            if !logged.backoff.is_due(now, Conditions::default()) {
                continue;
            }
            logged.backoff.record_failure(now, INTERVALS, 0);
            let text = format!("{}; {}", wait.text, wait.remedy());
            let level = if wait.is_stalled { Level::WARN } else { Level::INFO };
            lines.push((level, with_last_output(text, &wait.last_lines)));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Promise P12.
    #[test]
    fn recurring_wait_with_changing_output_is_logged_at_decreasing_rate() {
        let (mut log, mut logged) = (WaitLog::default(), Vec::new());
        for second in 0..86_400 {
            let wait = Wait {
                subject: "fetch".into(),
                text: "fetch is running".into(),
                exit: None,
                left_s: None,
                last_lines: vec![format!("attempt {second}")],
                is_command: true,
                is_stalled: second >= 30,
            };
            let waits = if second % 100 == 99 { Vec::new() } else { vec![wait] };
            logged.extend(log.lines(waits, second * 1000));
        }
        assert_eq!(
            logged[0],
            (Level::INFO, "fetch is running; wait; last output: attempt 0".into())
        );
        assert!(logged[1].0 == Level::WARN && logged[1].1.ends_with("attempt 30"));
        assert_eq!(logged.len(), 30);
    }
}
