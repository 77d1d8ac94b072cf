//! A session that stays open, and is replaced only after its backend has exited.
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Mutex, watch};

use super::error::Refusal;
use super::session::{Session, login_timeout};
use crate::postgres::Connection;

/// The time for which a caller waits for a login.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// The time for which a login continues, so that a slow server also gets its session.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Backoff after a refused login. It doubles with each refusal, from the minimum to the maximum.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// The maximum if the server lacks a resource, or if clients wait for this member (P10).
const URGENT_BACKOFF_MAX: Duration = Duration::from_secs(1);

pub(crate) struct Kept {
    to: Connection,
    name: &'static str,
    /// The statements that run after each login.
    setup: String,
    session: watch::Sender<Option<Arc<Session>>>,
    /// The last refusal. A login in progress holds the lock.
    refused: Arc<Mutex<Option<Refused>>>,
}

struct Refused {
    reason: Refusal,
    at: Instant,
    backoff: Duration,
}

impl Refused {
    fn hasten(&mut self) {
        self.backoff = self.backoff.min(URGENT_BACKOFF_MAX);
    }
}

impl Kept {
    pub(crate) fn new(to: &Connection, name: &'static str, setup: String) -> Arc<Kept> {
        let (session, refused) = Default::default();
        Arc::new(Kept { to: login_of(to), name, setup, session, refused })
    }

    /// Returns true if `to` describes the same login.
    pub(crate) fn serves(&self, to: &Connection) -> bool {
        self.to == login_of(to)
    }

    /// Returns the session if it is open.
    pub(crate) fn current(&self) -> Option<Arc<Session>> {
        self.session.borrow().clone().filter(|session| !session.is_closed())
    }

    /// Returns the session, and logs in if there is none.
    ///
    /// # Errors
    /// Returns a [`Refusal`]. During the backoff after a refused login, it is that login's.
    pub(crate) async fn get(self: &Arc<Self>) -> Result<Arc<Session>, Refusal> {
        if let Some(session) = self.current() {
            return Ok(session);
        }
        let opening = async {
            let (kept, mut refused) = (self.clone(), self.refused.clone().lock_owned().await);
            tokio::spawn(async move { kept.log_in(&mut refused).await }).await.ok()
        };
        let opened = tokio::time::timeout(WAIT_MAX, opening).await.ok().flatten();
        opened.unwrap_or_else(|| Err(login_timeout(&self.to)))
    }

    /// Shortens the current backoff, unless a login is in progress.
    pub(crate) fn hasten(&self) {
        if let Ok(mut refused) = self.refused.try_lock() {
            refused.iter_mut().for_each(Refused::hasten);
        }
    }

    async fn log_in(&self, refused: &mut Option<Refused>) -> Result<Arc<Session>, Refusal> {
        if let Some(session) = self.current() {
            return Ok(session);
        }
        if let Some(refused) = refused.as_ref().filter(|it| it.at.elapsed() < it.backoff) {
            return Err(refused.reason.clone());
        }
        let opened = Box::pin(Session::open_shared(&self.to, self.name, LOGIN_TIMEOUT)).await;
        let backoff = refused.take().map_or(BACKOFF_MIN, |it| (it.backoff * 2).min(BACKOFF_MAX));
        let reason = opened.as_ref().err().filter(|reason| reason.is_denied()).cloned();
        *refused = reason.map(|reason| Refused { reason, at: Instant::now(), backoff });
        refused.iter_mut().filter(|it| it.reason.is_transient()).for_each(Refused::hasten);
        let session = Arc::new(opened?);
        session.run(&self.setup).await.map_err(Refusal::Failed)?;
        self.session.send_replace(Some(session.clone()));
        Ok(session)
    }
}

fn login_of(to: &Connection) -> Connection {
    Connection { statement_ms: None, ..to.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::refusing_server;

    async fn backoffs(code: &'static str, is_urgent: bool) -> Vec<u128> {
        let kept = Kept::new(&refusing_server(code).await, "test", String::new());
        let mut backoffs = Vec::new();
        for _ in 0..9 {
            assert!(kept.get().await.is_err_and(|reason| reason.is_denied()));
            if is_urgent {
                kept.hasten();
            }
            let mut refused = kept.refused.lock().await;
            let refused = refused.as_mut().expect("the refusal is recorded");
            refused.at -= refused.backoff;
            backoffs.push(refused.backoff.as_millis());
        }
        backoffs
    }

    /// A longer backoff would leave the node without facts for minutes after the cause is fixed.
    #[tokio::test]
    async fn login_backoff_is_bounded() {
        assert_eq!(backoffs("28P01", false).await[3..], [800, 1600, 3200, 6400, 10_000, 10_000]);
        assert_eq!(backoffs("28P01", true).await[8], 1000);
        assert_eq!(backoffs("53300", false).await[8], 1000);
    }
}
