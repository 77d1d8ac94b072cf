//! A common schedule for periodic tasks, so that they share their wakeups.
//!
//! The idle CPU time of a daemon depends mostly on how often its threads wake up. A task that
//! sleeps for its interval drifts away from all other tasks, and each of its timers wakes the
//! thread about twice. A pulse is a multiple of the interval since the Unix epoch, so a task with
//! an interval of two seconds runs together with every task that has an interval of one second. On
//! hosts with synchronized clocks, the peers' reports arrive at the same pulse.
//!
//! The wall clock is read once and determines only the phase, so setting it delays no task.
use std::sync::LazyLock;
use std::time::{Duration, Instant, UNIX_EPOCH};

/// An instant, and the time since the Unix epoch at that instant.
static ORIGIN: LazyLock<(Instant, Duration)> =
    LazyLock::new(|| (Instant::now(), UNIX_EPOCH.elapsed().unwrap_or_default()));

/// Waits until the next pulse of `interval`. The wait may be much shorter than `interval`.
pub(crate) async fn wait(interval: Duration) {
    tokio::time::sleep_until(next(interval).into()).await;
}

/// Returns the time until the next pulse of `interval`, which is at most `interval`.
pub(crate) fn remaining(interval: Duration) -> Duration {
    next(interval).saturating_duration_since(Instant::now())
}

fn next(interval: Duration) -> Instant {
    let (origin, since_epoch) = *ORIGIN;
    origin + (next_multiple(since_epoch + origin.elapsed(), interval) - since_epoch)
}

/// Returns the first multiple of `interval` after `elapsed`.
fn next_multiple(elapsed: Duration, interval: Duration) -> Duration {
    let interval = interval.max(Duration::from_millis(1));
    let past_ns = elapsed.as_nanos() % interval.as_nanos();
    elapsed + interval - Duration::from_nanos(past_ns as u64)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Each task starts at another time and takes a different time to run.
    #[test]
    fn periodic_tasks_share_one_wakeup_per_second() {
        let mut wakeups = BTreeSet::new();
        for (interval_s, start_ms, work_ms) in [(1, 0, 3), (1, 410, 0), (2, 77, 40), (5, 903, 1)] {
            let (interval, mut now) =
                (Duration::from_secs(interval_s), Duration::from_millis(start_ms));
            for _ in 0..60 / interval_s {
                let next = next_multiple(now, interval);
                assert!(now < next && next <= now + interval);
                wakeups.insert(next);
                now = next + Duration::from_millis(work_ms);
            }
        }
        assert_eq!(wakeups.len(), 60);
    }
}
