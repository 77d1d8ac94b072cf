//! When a scheduled action is not carried out any more.
use jiff::Timestamp;

/// Shortest lateness in ms at which a scheduled action is dropped.
const LATE_MS: u64 = 15_000;

/// True when the time of a scheduled action has passed by too much: the cluster was down, or the
/// clock was set. Who planned it for the night does not expect it at noon.
pub fn is_stale(at: Timestamp, now: Timestamp, loop_wait_ms: u64) -> bool {
    let late_ms = now.as_millisecond() - at.as_millisecond();
    u64::try_from(late_ms).is_ok_and(|late| late > LATE_MS.max(loop_wait_ms * 3 / 2))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Spec: SD-4, SD-11.
    #[test]
    fn what_is_long_overdue_is_stale() {
        let at = Timestamp::from_second(1_795_332_227).expect("a time");
        let stale = |after_s: i64, loop_wait_ms| {
            let now = Timestamp::from_second(1_795_332_227 + after_s).expect("a time");
            is_stale(at, now, loop_wait_ms)
        };
        assert!(!stale(-9, 2000) && !stale(0, 2000) && !stale(15, 2000) && stale(16, 2000));
        assert!(!stale(30, 20_000) && stale(31, 20_000));
    }
}
