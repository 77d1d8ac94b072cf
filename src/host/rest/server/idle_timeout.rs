//! Closes idle REST connections (SEC-41).
//!
//! The HTTP library limits the time for a request head and the interval between two requests. This
//! timeout covers all other cases, such as a client that never reads its response.
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// Time from the end of a request within which the client must read the response and send the
/// complete head of its next request.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Request activity on one connection.
struct Requests {
    in_progress: Cell<u32>,
    /// When the last request finished or, before any request, when the connection was opened.
    ended_at: Cell<Instant>,
}

tokio::task_local! {
    static REQUESTS: Rc<Requests>;
}

/// Marks a request as in progress on the current connection until this value is dropped.
pub struct InProgress(Option<Rc<Requests>>);

impl InProgress {
    pub fn begin() -> InProgress {
        let requests = REQUESTS.try_with(Rc::clone).ok();
        if let Some(requests) = &requests {
            requests.in_progress.set(requests.in_progress.get() + 1);
        }
        InProgress(requests)
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        if let Some(requests) = &self.0 {
            requests.in_progress.set(requests.in_progress.get() - 1);
            requests.ended_at.set(Instant::now());
        }
    }
}

/// Serves a connection until it closes. Returns `None` if it was idle for `limit`.
pub async fn with_idle_timeout<T>(
    limit: Duration,
    connection: impl Future<Output = T>,
) -> Option<T> {
    let now = Instant::now();
    let requests = Rc::new(Requests { in_progress: Cell::new(0), ended_at: Cell::new(now) });
    tokio::select! {
        biased;
        outcome = REQUESTS.scope(requests.clone(), connection) => Some(outcome),
        () = until_idle(limit, &requests) => None,
    }
}

async fn until_idle(limit: Duration, requests: &Requests) {
    loop {
        let since = match requests.in_progress.get() {
            0 => requests.ended_at.get(),
            _ => Instant::now(),
        };
        if since.elapsed() >= limit {
            return;
        }
        sleep_until(since + limit).await;
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::sleep;

    use super::*;

    const LIMIT: Duration = Duration::from_millis(5);

    /// The response to a PostgreSQL restart can take minutes.
    /// Spec: SEC-41.
    #[tokio::test]
    async fn connection_times_out_only_while_idle() {
        assert_eq!(with_idle_timeout(LIMIT, pending::<()>()).await, None);
        let slow_request = async {
            let _in_progress = InProgress::begin();
            sleep(20 * LIMIT).await;
        };
        assert_eq!(with_idle_timeout(LIMIT, slow_request).await, Some(()));
        let goes_idle = async {
            drop(InProgress::begin());
            pending::<()>().await;
        };
        assert_eq!(with_idle_timeout(LIMIT, goes_idle).await, None);
    }
}
