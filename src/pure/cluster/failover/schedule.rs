//! Decides when a scheduled action is too late to run.
use jiff::Timestamp;

/// Lower bound, in ms, for the delay after which a scheduled action is dropped.
const LATE_MS: u64 = 15_000;

/// Returns true if a scheduled action is long overdue, because the cluster was down or the clock
/// was changed. An operator who scheduled it for the night does not expect it to run at noon.
pub fn is_stale(at: Timestamp, now: Timestamp, loop_wait_ms: u64) -> bool {
    let late_ms = now.as_millisecond() - at.as_millisecond();
    u64::try_from(late_ms).is_ok_and(|late| late > LATE_MS.max(loop_wait_ms * 3 / 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: SD-4, SD-11.
    #[test]
    fn long_overdue_action_is_stale() {
        let at = Timestamp::from_second(1_795_332_227).expect("a time");
        let stale = |after_s: i64, loop_wait_ms| {
            let now = Timestamp::from_second(1_795_332_227 + after_s).expect("a time");
            is_stale(at, now, loop_wait_ms)
        };
        assert!(!stale(-9, 2000) && !stale(0, 2000) && !stale(15, 2000) && stale(16, 2000));
        assert!(!stale(30, 20_000) && stale(31, 20_000));
    }
}
