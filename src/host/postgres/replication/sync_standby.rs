//! Checks that commits wait for synchronous standbys.
use std::time::{Duration, Instant};

use crate::postgres::Server;
use crate::postgres::client::session::Session;
use surus_pure::cluster::sync::waits_for_nobody;
use surus_pure::problem::{Problem, problem};

/// Pause between two polls whether the commit waits.
const STEP: Duration = Duration::from_millis(5);
/// Longest pause between two test commits.
const PAUSE_MAX: Duration = Duration::from_millis(100);
const NAMES: &str = "SELECT pg_catalog.current_setting('synchronous_standby_names')";
/// The smallest transaction that waits for a standby; its cancellation is not logged.
const COMMIT: &str = "SET synchronous_commit TO on; SET log_min_messages TO error; \
    SELECT pg_catalog.pg_logical_emit_message(true, 'surus', '')";
/// The same, which waits for none: standbys report once they have it.
const LOCAL_COMMIT: &str = "SET synchronous_commit TO local; \
    SELECT pg_catalog.pg_logical_emit_message(true, 'surus', '')";
const IS_ANY_WAITING: &str =
    "SELECT EXISTS (SELECT FROM pg_catalog.pg_stat_activity WHERE wait_event = 'SyncRep')";
/// Reports that are asked for, at most, until no commit waits.
const REPORTS_MAX: usize = 10;
/// On a standby: the number below which every transaction is that it has replayed. NULL on a primary.
const NEXT_TRANSACTION: &str = "SELECT CASE WHEN pg_catalog.pg_is_in_recovery() THEN \
    pg_catalog.txid_snapshot_xmax(pg_catalog.txid_current_snapshot()) END";
/// Transactions that are looked at, at most; where there were more, some have surely ended.
const TRANSACTIONS_MAX: u32 = 10_000;

impl Server {
    /// True when `synchronous_standby_names` is empty or names only the placeholder: no standby can
    /// have confirmed a commit.
    pub async fn may_wait_for_nobody(&self) -> Result<bool, Problem> {
        let names = self.session("Surus reload").await?.value(NAMES).await?;
        Ok(names.is_none_or(|names| waits_for_nobody(&names)))
    }

    /// The number that the next transaction has at least, if this standby is promoted now.
    ///
    /// # Errors
    /// It does not answer, or is no standby.
    pub async fn next_transaction(&self) -> Result<u64, Problem> {
        let next = self.session("Surus promote").await?.value(NEXT_TRANSACTION).await?;
        next.and_then(|next| next.parse().ok()).ok_or_else(|| "it is no standby".into())
    }

    /// Ends the waiting of commits that the standbys of new names have already.
    ///
    /// PostgreSQL looks at them when a standby reports (SyncRepReleaseWaiters in its syncrep.c), and one that has
    /// everything does that every 10 s (wal_receiver_status_interval): clients hung for that time after a change of
    /// leader. New WAL has it report at once.
    ///
    /// # Errors
    /// PostgreSQL does not answer.
    pub async fn release_waiting(&self) -> Result<(), Problem> {
        let session = self.session("Surus commit").await?;
        for _ in 0..REPORTS_MAX {
            if session.value(IS_ANY_WAITING).await?.as_deref() != Some("t") {
                break;
            }
            session.run(LOCAL_COMMIT).await?;
            tokio::time::sleep(2 * STEP).await;
        }
        Ok(())
    }

    /// Returns when commits are seen to wait. `synchronous_standby_names` must name no existing
    /// standby. True: until then no transaction from the number `first` on has ended with a commit.
    ///
    /// One that waits for a standby has not ended, and shows as one in progress. One that waited in
    /// vain and was cancelled has ended, although its client was told so.
    ///
    /// A setting that is shown is not yet in force: backends ask a flag in shared memory that only
    /// the checkpointer sets, once it reads its files again, and it may hang in a flush for as long
    /// as the disk does (SyncRepUpdateSyncStandbysDefined in PostgreSQL's syncrep.c).
    ///
    /// # Errors
    /// Commits do not wait within `timeout`, or PostgreSQL does not answer.
    pub async fn await_commits_wait(
        &self,
        timeout: Duration,
        first: Option<u64>,
    ) -> Result<bool, Problem> {
        let begun = Instant::now();
        let (watcher, committer) =
            tokio::try_join!(self.session("Surus reload"), self.session("Surus commit"))?;
        let mut pause = STEP;
        while begun.elapsed() < timeout {
            let rest = timeout.saturating_sub(begun.elapsed());
            if let Some(is_first) = waits(&watcher, &committer, rest, first).await? {
                return Ok(is_first);
            }
            tokio::time::sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
        Err(problem!("commits do not wait for synchronous standbys {timeout:?} after the reload"))
    }
}

/// Commits, and watches whether that waits; a commit that waits is cancelled. `None`: it did not wait.
/// Else whether no transaction from `first` on had ended with a commit by then.
async fn waits(
    watcher: &Session,
    committer: &Session,
    limit: Duration,
    first: Option<u64>,
) -> Result<Option<bool>, Problem> {
    let pid = committer.value("SELECT pg_catalog.pg_backend_pid()").await?.unwrap_or_default();
    let seen = tokio::select! {
        done = committer.run(COMMIT) => return done.map(|()| None),
        seen = tokio::time::timeout(limit, seen_waiting(watcher, &pid, first)) => match seen {
            Ok(seen) => seen?,
            Err(_) => return Ok(None),
        },
    };
    // Not before: an end that is ordered here must not look like one that came by itself.
    watcher.run(&format!("SELECT pg_catalog.pg_cancel_backend({pid})")).await?;
    Ok(Some(seen))
}

/// Returns when that commit waits: whether by then no transaction from `first` on had ended with a commit.
/// Our own would count once it is cancelled.
async fn seen_waiting(watcher: &Session, pid: &str, first: Option<u64>) -> Result<bool, Problem> {
    let event = format!("SELECT wait_event FROM pg_catalog.pg_stat_activity WHERE pid = {pid}");
    while watcher.value(&event).await?.as_deref() != Some("SyncRep") {
        tokio::time::sleep(STEP).await;
    }
    let Some(first) = first else { return Ok(false) };
    Ok(watcher.value(&none_ended(first)).await?.as_deref() == Some("t"))
}

/// Asks whether no transaction from `first` on has ended with a commit, or was prepared for one.
fn none_ended(first: u64) -> String {
    format!(
        "SELECT CASE WHEN next - {first} > {TRANSACTIONS_MAX} THEN false ELSE NOT EXISTS (
            SELECT FROM pg_catalog.generate_series({first}, next - 1) AS id
                WHERE pg_catalog.txid_status(id) = 'committed')
            AND NOT EXISTS (SELECT FROM pg_catalog.pg_prepared_xacts
                WHERE (transaction::text::bigint - {first}) & 4294967295 < 2147483648) END
        FROM pg_catalog.txid_snapshot_xmax(pg_catalog.txid_current_snapshot()) AS next"
    )
}
