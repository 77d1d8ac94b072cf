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
const NORMAL_DELAY: Duration = Duration::from_millis(20);

/// Stall times in milliseconds.
#[derive(Default)]
struct Stalls {
    all: AtomicU64,
    longest: AtomicU64,
}

pub struct Stopwatch {
    started: Instant,
    /// The stall counters. The sampling thread exits when they are dropped.
    stalls: Arc<Stalls>,
}

impl Stopwatch {
    /// Starts a stopwatch that excludes the scheduling delays of a normal-priority thread.
    pub fn start() -> Stopwatch {
        Stopwatch::with(|| ())
    }

    /// Starts a stopwatch that excludes only the time in which a highest-priority thread, like the
    /// guard's, is not scheduled.
    pub fn high_priority() -> Stopwatch {
        Stopwatch::with(|| {
            setpriority_process(None, -20).ok();
        })
    }

    fn with(prepare: impl FnOnce() + Send + 'static) -> Stopwatch {
        let watch = Stopwatch { started: Instant::now(), stalls: Arc::default() };
        let stalls = Arc::downgrade(&watch.stalls);
        std::thread::spawn(move || {
            prepare();
            while let Some(stalls) = stalls.upgrade() {
                let started = Instant::now();
                std::thread::sleep(STEP);
                let late = started.elapsed().saturating_sub(STEP + NORMAL_DELAY).as_millis() as u64;
                stalls.all.fetch_add(late, SeqCst);
                stalls.longest.fetch_max(late, SeqCst);
            }
        });
        watch
    }

    /// Returns the time since the start, excluding stalls.
    pub fn elapsed(&self) -> Duration {
        let all = self.started.elapsed();
        all.saturating_sub(Duration::from_millis(self.stalled_ms()))
    }

    pub fn stalled_ms(&self) -> u64 {
        self.stalls().all.load(SeqCst)
    }

    pub fn longest(&self) -> Duration {
        Duration::from_millis(self.stalls().longest.load(SeqCst))
    }

    fn stalls(&self) -> &Stalls {
        // Let the sampling thread run first, so that it records any stall in progress.
        std::thread::sleep(4 * STEP);
        &self.stalls
    }
}
