//! Keeps the latest result of a query that may be slow, and repeats it only when it is read.
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::time::timeout;

use surus_pure::problem::Problem;

/// How long a reader waits for a query before it uses the previous result.
const WAIT: Duration = Duration::from_millis(200);

/// The results of the queries so far.
#[derive(Clone)]
pub(super) struct Reading<T> {
    /// The last successful result, and the time of its arrival.
    pub(super) value: Option<(T, Instant)>,
    /// The error of the last query, if it failed.
    pub(super) error: Option<String>,
    started: Option<Instant>,
    is_running: bool,
}

#[derive(Clone)]
pub(super) struct Latest<T>(Arc<Mutex<Reading<T>>>);

impl<T> Default for Latest<T> {
    fn default() -> Latest<T> {
        let reading = Reading { value: None, error: None, started: None, is_running: false };
        Latest(Arc::new(Mutex::new(reading)))
    }
}

impl<T: Clone + Send + 'static> Latest<T> {
    /// Returns the latest results. Starts `query` first, unless one is running or was started
    /// within `interval`. Only the reader that starts a query waits for it, and not after a failure.
    pub(super) async fn read(
        &self,
        interval: Duration,
        query: impl Future<Output = Result<T, Problem>> + Send + 'static,
    ) -> Reading<T> {
        let has_failed = {
            let mut reading = self.lock();
            if reading.is_running || reading.started.is_some_and(|at| at.elapsed() < interval) {
                return reading.clone();
            }
            (reading.is_running, reading.started) = (true, Some(Instant::now()));
            reading.error.is_some()
        };
        let latest = self.clone();
        let task = tokio::spawn(async move {
            let result = query.await;
            let mut reading = latest.lock();
            (reading.is_running, reading.error) = (false, None);
            match result {
                Ok(value) => reading.value = Some((value, Instant::now())),
                Err(error) => reading.error = Some(error.to_string()),
            }
        });
        if !has_failed {
            timeout(WAIT, task).await.ok();
        }
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Reading<T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn query_without_response_leaves_previous_value_and_is_not_repeated() {
        let latest = Latest::default();
        let value = |reading: Reading<u8>| reading.value.map(|(value, _)| value);
        assert_eq!(value(latest.read(Duration::ZERO, ready(Ok(1))).await), Some(1));
        assert_eq!(value(latest.read(Duration::MAX, ready(Ok(2))).await), Some(1));
        assert_eq!(value(latest.read(Duration::ZERO, pending()).await), Some(1));
        assert_eq!(value(latest.read(Duration::ZERO, ready(Ok(3))).await), Some(1));
    }
}
