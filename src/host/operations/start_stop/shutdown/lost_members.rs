//! Keeps a fast shutdown from waiting for the confirmation of a member that is known to be gone.
use std::convert::Infallible;
use std::time::Duration;

use rustix::process::Signal;

use crate::node::NodeContext;
use crate::postgres::Server;
use crate::postgres::process::pidfd::ProcessHandle;
use crate::postgres::replication::shared_monitor::session_after_poll;

const QUERY: &str = "SELECT application_name, pid FROM pg_catalog.pg_stat_replication";
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// The time in which a standby that runs without its daemon can still confirm the last WAL.
const GRACE_TIME: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the walsenders by standby name. Call it before the shutdown. The result is empty if
/// PostgreSQL does not respond, and the shutdown then relies on its timeouts.
pub(super) async fn walsenders(
    context: &NodeContext,
    server: &Server,
) -> Vec<(String, ProcessHandle)> {
    let query = async {
        context.seen.borrow().server.sql.as_ref().filter(|sql| !sql.replication.is_empty())?;
        let (postmaster, session) = (server.held.alive()?, session_after_poll().await?);
        let rows = session.rows(QUERY).await.ok()?;
        let senders = rows.iter().filter_map(|row| {
            Some((row.get(0)?.to_owned(), postmaster.child(row.get(1)?.parse().ok()?).ok()??))
        });
        Some(senders.collect())
    };
    tokio::time::timeout(QUERY_TIMEOUT, query).await.ok().flatten().unwrap_or_default()
}

/// Terminates the walsender of each member whose report has expired, until the future is dropped.
/// The signal is repeated, because a walsender can block while it sends its last message.
pub(super) async fn disconnect(
    context: &NodeContext,
    senders: &[(String, ProcessHandle)],
) -> Infallible {
    tokio::time::sleep(GRACE_TIME).await;
    loop {
        let view = context.view();
        for (name, sender) in senders.iter().filter(|(_, sender)| !sender.has_exited()) {
            if view.cluster.member_named(name).is_some()
                && context.reports(&view).named(name).is_none()
            {
                context.warn_once(&format!(
                    "{name} does not respond; the shutdown does not wait for it"
                ));
                sender.signal(Signal::TERM).ok();
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
