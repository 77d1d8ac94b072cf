//! A stopwatch that excludes machine stalls, for tests with time limits. A busy machine may
//! schedule no thread for seconds, which is not a defect of the code under test.
#![allow(dead_code)] // each test uses only a part
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use rustix::process::setpriority_process;

/// Interval between two clock samples.
const STEP: Duration = Duration::from_millis(5);
/// The normal maximum scheduling delay of a sample.
const USUAL: Duration = Duration::from_millis(20);

/// Stall times in milliseconds.
#[derive(Default)]
struct Standstill {
    all: AtomicU64,
    longest: AtomicU64,
}

pub struct Stopwatch {
    began: Instant,
    /// The stall counters. The sampling thread exits when they are dropped.
    seen: Arc<Standstill>,
}

impl Stopwatch {
    /// Starts a stopwatch that excludes the time in which a normal-priority thread is not
    /// scheduled.
    pub fn start() -> Stopwatch {
        Stopwatch::with(|| ())
    }

    /// Starts a stopwatch that excludes only the time in which a highest-priority thread, like the
    /// guard's, is not scheduled.
    pub fn urgent() -> Stopwatch {
        Stopwatch::with(|| {
            setpriority_process(None, -20).ok();
        })
    }

    fn with(prepare: impl FnOnce() + Send + 'static) -> Stopwatch {
        let watch = Stopwatch { began: Instant::now(), seen: Arc::default() };
        let seen = Arc::downgrade(&watch.seen);
        std::thread::spawn(move || {
            prepare();
            while let Some(seen) = seen.upgrade() {
                let began = Instant::now();
                std::thread::sleep(STEP);
                let late = began.elapsed().saturating_sub(STEP + USUAL).as_millis() as u64;
                seen.all.fetch_add(late, SeqCst);
                seen.longest.fetch_max(late, SeqCst);
            }
        });
        watch
    }

    /// Returns the time since the start, excluding stalls.
    pub fn elapsed(&self) -> Duration {
        let all = self.began.elapsed();
        all.saturating_sub(Duration::from_millis(self.stood_still_ms()))
    }

    /// Returns the total stall time in milliseconds.
    pub fn stood_still_ms(&self) -> u64 {
        self.seen().all.load(SeqCst)
    }

    /// Returns the longest single stall.
    pub fn longest(&self) -> Duration {
        Duration::from_millis(self.seen().longest.load(SeqCst))
    }

    fn seen(&self) -> &Standstill {
        // Let the sampling thread run first, so that it records any stall in progress.
        std::thread::sleep(4 * STEP);
        &self.seen
    }
}
