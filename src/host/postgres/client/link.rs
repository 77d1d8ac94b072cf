//! The connection behind a session, and what happens to a statement whose caller has given up.
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_postgres::{CancelToken, Client, SimpleQueryMessage};

use super::connect::{self, Open};
use super::error::statement_error;
use super::permits;
use crate::postgres::Connection;
use surus_pure::problem::{Problem, ResultExt};

/// The time that a statement gets to finish before each request to cancel it.
const CANCEL_DELAY: Duration = Duration::from_millis(250);
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);

/// What happens to an unfinished statement when its connection is dropped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnDrop {
    Disconnect,
    /// Its backend holds a [permit](permits) until the statement ends.
    Await,
    /// Like `Await`, after a request to cancel it.
    Cancel,
}

/// How a statement uses a shared connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// It waits for its turn, and runs to its end.
    Short,
    /// It is canceled when its caller gives up.
    Long,
    /// Like `Long`, and it cancels the statements that keep it waiting.
    Preemptive,
}

pub(super) struct Link {
    pub(super) client: Client,
    driver: Option<JoinHandle<()>>,
    pub(super) to: Connection,
    on_drop: OnDrop,
    /// True from the start of a statement until its result has arrived.
    is_unfinished: AtomicBool,
    /// True from a client-side timeout until the next result.
    pub(super) is_overdue: AtomicBool,
    /// Held by the running statement of a shared connection.
    turn: Arc<Mutex<()>>,
}

impl Link {
    pub(super) fn new((client, driver): Open, to: &Connection, on_drop: OnDrop) -> Link {
        let (is_unfinished, is_overdue, turn) = Default::default();
        let (driver, to) = (Some(driver), to.clone());
        Link { client, driver, to, on_drop, is_unfinished, is_overdue, turn }
    }

    /// Returns true if a statement that has made a caller time out is still running.
    pub(super) fn is_stuck(&self) -> bool {
        self.is_overdue.load(Ordering::Relaxed) && self.is_unfinished.load(Ordering::Relaxed)
    }

    pub(super) async fn query(&self, sql: &str) -> Result<Vec<SimpleQueryMessage>, Problem> {
        self.is_unfinished.store(true, Ordering::Relaxed);
        let messages = self.client.simple_query(sql).await;
        self.is_unfinished.store(false, Ordering::Relaxed);
        self.is_overdue.store(false, Ordering::Relaxed);
        messages.map_err(|error| statement_error(&error))
    }

    /// Sends the statement only when the backend is idle. Otherwise statements would queue behind a
    /// hung one, and would run long after their callers have given up.
    pub(super) async fn query_in_turn(
        self: Arc<Self>,
        sql: String,
        access: Access,
    ) -> Result<Vec<SimpleQueryMessage>, Problem> {
        let turn = tokio::select! {
            turn = self.turn.clone().lock_owned() => turn,
            never = self.keep_canceling(), if access == Access::Preemptive => match never {},
        };
        let (mut sender, result) = oneshot::channel();
        tokio::spawn(async move {
            let abandoned = async {
                sender.closed().await;
                self.keep_canceling().await
            };
            let messages = tokio::select! {
                messages = self.query(&sql) => messages,
                never = abandoned, if access != Access::Short => match never {},
            };
            drop(turn);
            sender.send(messages).ok();
        });
        result.await.context("the statement was interrupted")?
    }

    async fn keep_canceling(&self) -> Infallible {
        loop {
            sleep(CANCEL_DELAY).await;
            Box::pin(cancel(&self.to, self.client.cancel_token())).await;
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        let Some(driver) = self.driver.take() else { return };
        let lingers = *self.is_unfinished.get_mut() && self.on_drop != OnDrop::Disconnect;
        let Some(runtime) = tokio::runtime::Handle::try_current().ok().filter(|_| lingers) else {
            return driver.abort();
        };
        let token = (self.on_drop == OnDrop::Cancel).then(|| self.client.cancel_token());
        let to = std::mem::take(&mut self.to);
        runtime.spawn(async move {
            if let Some(token) = token {
                cancel(&to, token).await;
            }
            // The driver closes the connection once the result has arrived.
            let mut driver = pin!(driver);
            tokio::select! {
                _ = &mut driver => {}
                _permit = permits::acquire(&to) => drop(driver.await),
            }
        });
    }
}

async fn cancel(to: &Connection, token: CancelToken) {
    let sent = timeout(CANCEL_TIMEOUT, connect::cancel(to, &token)).await;
    if let Err(problem) = sent.unwrap_or_else(|_| Err("timed out".into())) {
        tracing::debug!(%problem, "could not cancel a statement");
    }
}
