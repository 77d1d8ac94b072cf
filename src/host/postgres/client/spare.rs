//! Leaves the last free connection of the daemon's server to the administrator.
use std::cell::RefCell;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio_postgres::SimpleQueryMessage;

use super::error::Refusal;
use super::link::{Access, Link};
use super::permits;
use crate::postgres::Connection;
use surus_pure::problem::problem;

pub(crate) const FREE_CONNECTIONS: &str = "SELECT \
    GREATEST(0, current_setting('max_connections')::int - count(*)) \
    FROM pg_stat_get_activity(NULL) WHERE backend_type = 'client backend'";
pub(crate) const TOO_MANY_CONNECTIONS: &str = "53300";
const COUNT_TIMEOUT: Duration = Duration::from_secs(1);

thread_local! {
    static COUNTER: RefCell<Weak<Link>> = const { RefCell::new(Weak::new()) };
}

/// Sets the kept session that counts the connections.
pub(super) fn count_with(link: &Arc<Link>) {
    COUNTER.set(Arc::downgrade(link));
}

/// Refuses a login that would take the last connection. Without a count, PostgreSQL decides.
pub(super) async fn ensure(to: &Connection) -> Result<(), Refusal> {
    if free_connections(to).await.is_none_or(|free| free > 1) {
        return Ok(());
    }
    let Connection { host, port, .. } = to;
    let problem = problem!(
        "{host}:{port} has too many clients; Surus leaves the last connection to the administrator"
    );
    Err(Refusal::Denied(problem.with_sqlstate(TOO_MANY_CONNECTIONS)))
}

async fn free_connections(to: &Connection) -> Option<usize> {
    let link = COUNTER.with_borrow(Weak::upgrade);
    let link = link.filter(|it| (&it.to.host, it.to.port) == (&to.host, to.port))?;
    let query = Box::pin(link.clone().query_in_turn(FREE_CONNECTIONS.into(), Access::Short));
    let messages = tokio::time::timeout(COUNT_TIMEOUT, query).await.ok()?.ok()?;
    let free: usize = messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.try_get(0).ok()??.parse().ok(),
        _ => None,
    })?;
    // A backend that has not completed its login is missing from the count.
    Some(free.saturating_sub(permits::held(&link.to)))
}
