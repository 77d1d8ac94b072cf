//! Checks that commits wait for synchronous standbys.
use std::time::{Duration, Instant};

use crate::postgres::Server;
use crate::postgres::client::session::Session;
use surus_pure::cluster::sync::waits_for_nobody;
use surus_pure::problem::{Problem, problem};

/// Interval for polling whether the test commit is waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Maximum interval between two test commits.
const BACKOFF_MAX: Duration = Duration::from_millis(100);
const STANDBY_NAMES_QUERY: &str = "SELECT pg_catalog.current_setting('synchronous_standby_names')";
/// The smallest transaction that waits for a standby. Its cancellation is not logged.
const COMMIT: &str = "SET synchronous_commit TO on; SET log_min_messages TO error; \
    SELECT pg_catalog.pg_logical_emit_message(true, 'surus', '')";
/// The same transaction without waiting. Standbys send a status report once they have received it.
const LOCAL_COMMIT: &str = "SET synchronous_commit TO local; \
    SELECT pg_catalog.pg_logical_emit_message(true, 'surus', '')";
const IS_ANY_WAITING: &str =
    "SELECT EXISTS (SELECT FROM pg_catalog.pg_stat_activity WHERE wait_event = 'SyncRep')";
/// Maximum number of standby status reports that are triggered to release waiting commits.
const REPORTS_MAX: usize = 10;
/// Queries a transaction ID above all that a standby has replayed. Returns NULL on a primary.
const NEXT_TRANSACTION: &str = "SELECT CASE WHEN pg_catalog.pg_is_in_recovery() THEN \
    pg_catalog.txid_snapshot_xmax(pg_catalog.txid_current_snapshot()) END";
/// Maximum number of transactions to examine. If there are more, some count as committed.
const TRANSACTIONS_MAX: u32 = 10_000;

impl Server {
    /// Returns true if `synchronous_standby_names` is empty or contains only the placeholder, so
    /// that no standby can have acknowledged a commit.
    pub async fn may_wait_for_nobody(&self) -> Result<bool, Problem> {
        let names = self.session("Surus reload").await?.value(STANDBY_NAMES_QUERY).await?;
        Ok(names.is_none_or(|names| waits_for_nobody(&names)))
    }

    /// Returns a lower bound for the ID of the next transaction if this standby is promoted now.
    ///
    /// # Errors
    /// Returns an error if the server does not respond or is not a standby.
    pub async fn next_transaction(&self) -> Result<u64, Problem> {
        let next = self.session("Surus promote").await?.value(NEXT_TRANSACTION).await?;
        next.and_then(|next| next.parse().ok()).ok_or_else(|| "the server is not a standby".into())
    }

    /// Releases waiting commits that the newly listed synchronous standbys have already received.
    ///
    /// PostgreSQL only checks waiting commits when a standby sends a status report
    /// (SyncRepReleaseWaiters in syncrep.c). A caught-up standby does so every 10 s
    /// (wal_receiver_status_interval), so clients would hang for that long after a leader change.
    /// New WAL makes the standby report immediately.
    ///
    /// # Errors
    /// Returns an error if PostgreSQL does not respond.
    pub async fn release_waiting(&self) -> Result<(), Problem> {
        let session = self.session("Surus commit").await?;
        for _ in 0..REPORTS_MAX {
            if session.value(IS_ANY_WAITING).await?.as_deref() != Some("t") {
                break;
            }
            session.run(LOCAL_COMMIT).await?;
            tokio::time::sleep(2 * POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Waits until commits are observed to wait for a synchronous standby.
    /// `synchronous_standby_names` must not name an existing standby. Returns true if no
    /// transaction with an ID of `first` or higher has committed until then.
    ///
    /// A transaction that is waiting for a standby is reported as in progress. A transaction whose
    /// wait was canceled is treated as committed, although its client was notified of the
    /// cancellation.
    ///
    /// The setting can be visible before it is in effect. Backends check a flag in shared memory
    /// that only the checkpointer sets when it reloads the configuration, and the checkpointer may
    /// be blocked in a flush for as long as the disk hangs (SyncRepUpdateSyncStandbysDefined in
    /// PostgreSQL's syncrep.c).
    ///
    /// # Errors
    /// Returns an error if commits do not wait within `timeout`, or PostgreSQL does not respond.
    pub async fn await_commits_wait(
        &self,
        timeout: Duration,
        first: Option<u64>,
    ) -> Result<bool, Problem> {
        let started = Instant::now();
        let (watcher, committer) =
            tokio::try_join!(self.session("Surus reload"), self.session("Surus commit"))?;
        let mut backoff = POLL_INTERVAL;
        while started.elapsed() < timeout {
            let rest = timeout.saturating_sub(started.elapsed());
            if let Some(is_first) = probe_commit(&watcher, &committer, rest, first).await? {
                return Ok(is_first);
            }
            tokio::time::sleep(backoff).await;
            backoff = BACKOFF_MAX.min(backoff * 2);
        }
        Err(problem!(
            "commits are still not waiting for synchronous standbys {timeout:?} after the reload"
        ))
    }
}

/// Runs a test commit, and cancels it if it waits. Returns `None` if it did not wait, and otherwise
/// whether no transaction from `first` on had committed by then.
async fn probe_commit(
    watcher: &Session,
    committer: &Session,
    limit: Duration,
    first: Option<u64>,
) -> Result<Option<bool>, Problem> {
    let pid = committer.value("SELECT pg_catalog.pg_backend_pid()").await?.unwrap_or_default();
    let observed = tokio::select! {
        done = committer.run(COMMIT) => return done.map(|()| None),
        observed = tokio::time::timeout(limit, wait_for_sync_rep(watcher, &pid, first)) => match observed {
            Ok(observed) => observed?,
            Err(_) => return Ok(None),
        },
    };
    // Cancel only after the check, so that the test commit is not mistaken for a client's.
    watcher.run(&format!("SELECT pg_catalog.pg_cancel_backend({pid})")).await?;
    Ok(Some(observed))
}

/// Waits until the test commit is waiting, and returns whether no transaction from `first` on had
/// committed by then. The test commit itself would be included once it is canceled.
async fn wait_for_sync_rep(
    watcher: &Session,
    pid: &str,
    first: Option<u64>,
) -> Result<bool, Problem> {
    let event = format!("SELECT wait_event FROM pg_catalog.pg_stat_activity WHERE pid = {pid}");
    while watcher.value(&event).await?.as_deref() != Some("SyncRep") {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let Some(first) = first else { return Ok(false) };
    Ok(watcher.value(&none_committed_query(first)).await?.as_deref() == Some("t"))
}

/// Returns the query that checks that no transaction from `first` on was committed or prepared.
fn none_committed_query(first: u64) -> String {
    format!(
        "SELECT CASE WHEN next - {first} > {TRANSACTIONS_MAX} THEN false ELSE NOT EXISTS (
            SELECT FROM pg_catalog.generate_series({first}, next - 1) AS id
                WHERE pg_catalog.txid_status(id) = 'committed')
            AND NOT EXISTS (SELECT FROM pg_catalog.pg_prepared_xacts
                WHERE (transaction::text::bigint - {first}) & 4294967295 < 2147483648) END
        FROM pg_catalog.txid_snapshot_xmax(pg_catalog.txid_current_snapshot()) AS next"
    )
}
