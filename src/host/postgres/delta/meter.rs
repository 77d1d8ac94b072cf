//! Counts the copier's bytes, limits their rate and prints its progress.
use std::io::Write;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use surus_pure::postgres::delta::protocol::{Phase, Progress};
use surus_pure::problem::{Problem, ResultExt};

const REPORT_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Meter {
    /// The limit for all jobs together, in bytes per second.
    pub max_rate: Option<u64>,
    progress: Mutex<Progress>,
    /// The time at which the bytes received so far are within the limit.
    within_limit_at: Mutex<Instant>,
}

impl Meter {
    /// Creates a meter and a thread that prints the progress until the process exits.
    pub fn start(max_rate: Option<u64>) -> Result<Arc<Meter>, Problem> {
        let (progress, within_limit_at) = (Mutex::default(), Mutex::new(Instant::now()));
        let meter = Arc::new(Meter { max_rate, progress, within_limit_at });
        let reporter = meter.clone();
        let report = move || {
            loop {
                std::thread::sleep(REPORT_INTERVAL);
                reporter.update(|progress| print(progress));
            }
        };
        std::thread::Builder::new().spawn(report).context("could not start a thread")?;
        Ok(meter)
    }

    pub fn update(&self, change: impl FnOnce(&mut Progress)) {
        change(&mut self.progress.lock().unwrap_or_else(PoisonError::into_inner));
    }

    pub fn enter(&self, phase: Phase) {
        self.update(|progress| {
            progress.phase = phase;
            print(progress);
        });
    }

    /// Counts a unit of work that began at `began`, and waits until the rate is within the limit.
    pub async fn count(&self, began: Instant, compared: u64, fetched: u64) {
        self.update(|progress| {
            progress.fetched += fetched;
            // The total does not include WAL.
            progress.compared = (progress.compared + compared).min(progress.total);
        });
        let Some(rate) = self.max_rate else { return };
        let until = {
            let mut at = self.within_limit_at.lock().unwrap_or_else(PoisonError::into_inner);
            *at = began.max(*at) + Duration::from_secs_f64(fetched as f64 / rate as f64);
            *at
        };
        tokio::time::sleep_until(until.into()).await;
    }
}

/// Prints one line. Exits if nobody reads it, so that the copier does not outlive its daemon.
fn print(progress: &Progress) {
    let line = serde_json::to_string(progress).unwrap_or_default();
    if writeln!(std::io::stdout(), "{line}").is_err() {
        std::process::exit(1);
    }
}
