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

/// The result of the check before a login.
#[derive(PartialEq, Eq)]
pub(super) enum Check {
    /// The login may proceed, or no session is kept on that server.
    Passed,
    /// The kept session could not count the connections, so the new session must count them.
    Postponed,
}

/// Refuses a login that would take the last connection.
pub(super) async fn before_login(to: &Connection) -> Result<Check, Refusal> {
    let counter = COUNTER.with_borrow(Weak::upgrade);
    let counter = counter.filter(|it| (&it.to.host, it.to.port) == (&to.host, to.port));
    let Some(counter) = counter else { return Ok(Check::Passed) };
    let Some(free) = free_connections(counter.clone()).await else { return Ok(Check::Postponed) };
    // A backend that has not completed its login is missing from the count.
    match free.saturating_sub(permits::held(&counter.to)) {
        0 | 1 => Err(last_connection(to)),
        _ => Ok(Check::Passed),
    }
}

/// Refuses a new session that has taken the last connection.
pub(super) async fn after_login(link: &Arc<Link>) -> Result<(), Refusal> {
    match free_connections(link.clone()).await {
        Some(0) => Err(last_connection(&link.to)),
        // A session that cannot count has a fault that its next statement reports.
        Some(_) | None => Ok(()),
    }
}

fn last_connection(to: &Connection) -> Refusal {
    let Connection { host, port, .. } = to;
    let problem = problem!(
        "{host}:{port} has too many clients; Surus leaves the last connection to the administrator"
    );
    Refusal::Denied(problem.with_sqlstate(TOO_MANY_CONNECTIONS))
}

/// Returns `None` if the query fails or times out.
async fn free_connections(link: Arc<Link>) -> Option<usize> {
    let query = Box::pin(link.query_in_turn(FREE_CONNECTIONS.into(), Access::Short));
    let messages = tokio::time::timeout(COUNT_TIMEOUT, query).await.ok()?.ok()?;
    messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.try_get(0).ok()??.parse().ok(),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;
    use crate::postgres::client::session::Session;
    use crate::postgres::testing::server_with_row;
    use surus_pure::problem::Problem;

    #[tokio::test]
    async fn new_session_counts_the_connections_if_the_kept_one_cannot() {
        let counts = Mutex::new(["failed", "1", "failed", "0"].into_iter());
        let to = server_with_row(move |sql| match sql.contains(FREE_CONNECTIONS) {
            true => Vec::from_iter(counts.lock().expect("a lock").next().map(String::from)),
            false => Vec::new(),
        })
        .await;
        let kept = Session::open(&to, "kept").await.expect("nothing counts yet");
        count_with(&kept.link);
        assert!(Session::open(&to, "second to last").await.is_ok());
        let refusal = Session::open(&to, "last").await.err().expect("no connection is left");
        assert!(Problem::from(refusal).says("the last connection"));
    }
}
