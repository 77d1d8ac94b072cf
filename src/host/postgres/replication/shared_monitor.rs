//! Shares the monitoring connection between polls and other short queries.
//!
//! A login takes several times as long as a poll, so a caller waits briefly for a connection that
//! is in use. It logs in separately only if the poll in progress is slow.
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::postgres::Connection;
use crate::postgres::client::blocked::{record_poll, unless_blocked};
use crate::postgres::client::error::Refusal;
use crate::postgres::client::session::Session;
use crate::postgres::replication::status::Monitor;
use surus_pure::cluster::facts::sql::SqlFacts;

/// Maximum wait for a poll in progress.
const BUSY_TIMEOUT: Duration = Duration::from_millis(50);

thread_local! {
    static MONITOR: Rc<Mutex<Monitor>> = Rc::default();
}

/// Returns the monitoring connection, for short queries that cannot wait for a login. Returns
/// `None` if there is no connection or a poll is using it.
pub fn session() -> Option<Arc<Session>> {
    MONITOR.with(|monitor| monitor.try_lock().ok()?.session())
}

/// Like [`session`], but waits briefly for a poll in progress.
pub(crate) async fn session_after_poll() -> Option<Arc<Session>> {
    let monitor = MONITOR.with(Rc::clone);
    timeout(BUSY_TIMEOUT, monitor.lock()).await.ok()?.session()
}

/// Runs the monitoring query.
pub(crate) async fn facts(to: &Connection) -> Result<SqlFacts, Refusal> {
    let monitor = MONITOR.with(Rc::clone);
    match timeout(BUSY_TIMEOUT, monitor.lock()).await {
        Ok(mut monitor) => {
            let result = monitor.facts(to).await;
            record_poll(&result);
            result
        }
        Err(_) => unless_blocked(Box::pin(Monitor::default().facts(to))).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::testing::server_with_facts;

    /// Entering `promoting` starts a poll, so a promotion often finds the connection in use.
    #[tokio::test]
    async fn session_is_shared_when_poll_ends() {
        facts(&server_with_facts(true, 1).await).await.expect("the server responds");
        let poll = MONITOR.with(Rc::clone);
        let poll = poll.lock().await;
        let (shared, ()) = tokio::join!(session_after_poll(), async { drop(poll) });
        assert!(shared.is_some());
    }

    #[tokio::test]
    async fn hung_poll_blocks_no_other_query() {
        let poll = MONITOR.with(Rc::clone);
        let _poll = poll.lock().await;
        assert!(session_after_poll().await.is_none());
        assert!(facts(&server_with_facts(true, 1).await).await.is_ok());
    }
}
