//! Checks that commits wait for synchronous standbys.
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::os::procfs::is_sleeping;
use crate::postgres::Server;
use crate::postgres::client::session::Session;
use crate::postgres::client::{bytes, urgent};
use surus_pure::cluster::sync::waits_for_nobody;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Interval for polling whether the test commit is waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Interval for polling the checkpointer, while clients wait for a promotion.
const CHECKPOINTER_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Maximum interval between two test commits.
const BACKOFF_MAX: Duration = Duration::from_millis(100);
/// The settings of a test commit. Its cancellation is not logged.
const WAITING: &str = "SET LOCAL synchronous_commit = on; SET LOCAL log_min_messages = fatal";
const NOT_WAITING: &str = "SET LOCAL synchronous_commit = local";
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);
/// The SQLSTATE with which PostgreSQL refuses a transaction ID at the wraparound limit.
const NO_TRANSACTION_ID: &str = "54000";
/// Maximum number of standby status reports that are triggered to release waiting commits.
const REPORTS_MAX: usize = 10;

impl Server {
    /// Returns true if `synchronous_standby_names` is empty or contains only the placeholder, so
    /// that no standby can have acknowledged a commit.
    pub async fn may_wait_for_nobody(&self) -> Result<bool, Problem> {
        let query = urgent::setting("synchronous_standby_names");
        let names = self.urgent_session().await?.value(&query).await?;
        Ok(names.is_none_or(|names| waits_for_nobody(&bytes::text(&names))))
    }

    /// Returns a lower bound for the ID of the next transaction if this standby is promoted now.
    ///
    /// # Errors
    /// Returns an error if the server does not respond or is not a standby.
    pub async fn next_transaction(&self) -> Result<u64, Problem> {
        let next = self.urgent_session().await?.value(urgent::NEXT_TRANSACTION).await?;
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
        let session = self.urgent_session().await?;
        for _ in 0..REPORTS_MAX {
            if session.value(urgent::IS_ANY_COMMIT_WAITING).await?.as_deref() != Some("t") {
                break;
            }
            let statement = format!("{NOT_WAITING}; {}", urgent::message(true));
            let commit = async { self.preemptive_session().await?.run(&statement).await };
            if !matches!(tokio::time::timeout(COMMIT_TIMEOUT, commit).await, Ok(Ok(()))) {
                // This record needs no transaction ID, but is sent only after wal_writer_delay.
                session.run(&urgent::message(false)).await?;
                break;
            }
            tokio::time::sleep(2 * POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Makes the checkpointer read the configuration files. Returns true if it is known to have
    /// done so within `timeout`. A standby cannot run the test commit of
    /// [`Server::await_commits_wait`], and a restartpoint would write all dirty buffers.
    ///
    /// The checkpointer handles a pending reload before it returns to either of its two idle
    /// sleeps (CheckpointerMain and CheckpointWriteDelay in checkpointer.c). It can miss a reload
    /// when it passes from one to the other, so it must be found in the same sleep twice.
    ///
    /// # Errors
    /// Returns an error if PostgreSQL does not respond, or the process cannot be inspected.
    pub async fn reload_checkpointer(&self, timeout: Duration) -> Result<bool, Problem> {
        let (started, session) = (Instant::now(), self.urgent_session().await?);
        let postmaster = self.postmaster_handle().await?.ok_or("PostgreSQL is not running")?;
        let idle = async || -> Result<Option<(i32, String)>, Problem> {
            let rows = session.rows(urgent::IDLE_CHECKPOINTER).await?;
            Ok(rows.first().and_then(|row| Some((row.get(0)?.parse().ok()?, row.get(1)?.into()))))
        };
        while started.elapsed() < timeout {
            let before = idle().await?;
            let Some(pid) = before.as_ref().map(|(pid, _)| *pid) else {
                tokio::time::sleep(CHECKPOINTER_POLL_INTERVAL).await;
                continue;
            };
            let process = postmaster.child(pid)?.ok_or("the checkpointer has exited")?;
            process.signal(Signal::HUP).context("could not signal the checkpointer")?;
            while !is_sleeping(pid)? {
                if started.elapsed() >= timeout {
                    return Ok(false);
                }
                tokio::time::sleep(CHECKPOINTER_POLL_INTERVAL).await;
            }
            if idle().await? == before {
                return Ok(true);
            }
        }
        Ok(false)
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
        let (watcher, committer) =
            tokio::try_join!(self.urgent_session(), self.preemptive_session())?;
        let confirming = async {
            let mut backoff = POLL_INTERVAL;
            loop {
                match probe_commit(&watcher, &committer, first).await {
                    Ok(Some(is_first)) => return Ok(is_first),
                    Ok(None) => tokio::time::sleep(backoff).await,
                    Err(problem) if problem.sqlstate() == Some(NO_TRANSACTION_ID) => {
                        // The checkpointer reads the configuration between any two checkpoints.
                        committer.run("CHECKPOINT; CHECKPOINT").await?;
                        return none_committed(&watcher, first).await;
                    }
                    Err(problem) => return Err(problem),
                }
                backoff = BACKOFF_MAX.min(backoff * 2);
            }
        };
        tokio::time::timeout(timeout, confirming).await.map_err(|_| problem!(
            "commits are still not waiting for synchronous standbys {timeout:?} after the reload"
        ))?
    }
}

/// Runs a test commit, and cancels it if it waits. Returns `None` if it did not wait, and otherwise
/// whether no transaction from `first` on had committed by then.
async fn probe_commit(
    watcher: &Session,
    committer: &Session,
    first: Option<u64>,
) -> Result<Option<bool>, Problem> {
    let pid = committer.value(urgent::BACKEND_PID).await?.unwrap_or_default();
    let commit = format!("{WAITING}; {}", urgent::message(true));
    let mut commit = std::pin::pin!(committer.run(&commit));
    let observing = async {
        while watcher.value(&urgent::wait_event(&pid)).await?.as_deref() != Some("SyncRep") {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        none_committed(watcher, first).await
    };
    let observed = tokio::select! {
        done = &mut commit => return done.map(|()| None),
        observed = observing => observed?,
    };
    // Cancel only after the check, so that the test commit is not mistaken for a client's.
    watcher.run(&urgent::cancel(&pid)).await?;
    Ok(Some(observed))
}

async fn none_committed(session: &Session, first: Option<u64>) -> Result<bool, Problem> {
    let Some(first) = first else { return Ok(false) };
    Ok(session.value(&urgent::none_committed(first)).await?.as_deref() == Some("t"))
}
