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
const BACKOFF_MAX: Duration = Duration::from_secs(1);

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
    until: Instant,
    backoff: Duration,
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

    async fn log_in(&self, refused: &mut Option<Refused>) -> Result<Arc<Session>, Refusal> {
        if let Some(session) = self.current() {
            return Ok(session);
        }
        if let Some(refused) = refused.as_ref().filter(|it| Instant::now() < it.until) {
            return Err(refused.reason.clone());
        }
        let opened = Box::pin(Session::open_shared(&self.to, self.name, LOGIN_TIMEOUT)).await;
        let backoff = refused.take().map_or(BACKOFF_MIN, |it| (it.backoff * 2).min(BACKOFF_MAX));
        let reason = opened.as_ref().err().filter(|reason| reason.is_denied()).cloned();
        *refused =
            reason.map(|reason| Refused { reason, until: Instant::now() + backoff, backoff });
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

    /// A longer backoff would leave the node without facts for minutes after the cause is fixed.
    #[tokio::test]
    async fn login_backoff_is_bounded() {
        let kept = Kept::new(&refusing_server("28P01").await, "test", String::new());
        let mut backoffs = Vec::new();
        for _ in 0..6 {
            assert!(kept.get().await.is_err_and(|reason| reason.is_denied()));
            let mut refused = kept.refused.lock().await;
            let refused = refused.as_mut().expect("the refusal is recorded");
            refused.until = Instant::now();
            backoffs.push(refused.backoff.as_millis());
        }
        assert_eq!(backoffs, [100, 200, 400, 800, 1000, 1000]);
    }
}
