//! Handles a fast shutdown that is blocked by a hung archive_command or by a client that does not
//! read its WAL.
//!
//! Once the control file shows that the server is shut down, it can no longer accept writes, and
//! its shutdown checkpoint is the end of the WAL. It only sends and archives existing WAL. If that
//! makes no progress, the remaining processes are terminated without losing any local data.
mod lagging_replicas;

use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::os::procfs::{blocking, read};
use crate::postgres::Server;
use crate::postgres::client::session::Session;
use crate::postgres::process::pidfd::ProcessHandle;
use lagging_replicas::{LAGGING_QUERY, LaggingWalsender, REPLICA_TIMEOUT};
use surus_pure::problem::Problem;

const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// Timeout for the archiver when it is the only process left. Any remaining WAL is archived later.
const ARCHIVER_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for logical decoding clients, from the start of the shutdown. The shutdown checkpoint
/// waits for these clients, and their slots keep their positions if they are disconnected.
const LOGICAL_CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
/// Queries the logical walsenders through their slots, because their titles do not distinguish them
/// from physical walsenders.
const LOGICAL_WALSENDERS_QUERY: &str = "SELECT active_pid FROM pg_catalog.pg_replication_slots \
    WHERE slot_type OPERATOR(pg_catalog.=) 'logical' AND active_pid IS NOT NULL";
/// Queries the clients that receive WAL without replaying it, like pg_receivewal or a backup tool.
const RECEIVERS_QUERY: &str = "SELECT pid FROM pg_catalog.pg_stat_replication \
    WHERE replay_lsn IS NULL AND state OPERATOR(pg_catalog.=) 'streaming'";
/// Timeout without progress for such a client. It gets the remaining WAL on its next connection.
const RECEIVER_TIMEOUT: Duration = Duration::from_secs(5);

impl Server {
    /// Returns the clients that could block a shutdown. Call it before the shutdown starts. The
    /// result is empty if PostgreSQL does not respond.
    pub(crate) async fn clients(&self, postmaster: &ProcessHandle) -> Clients {
        let Ok(session) = self.session("Surus stop").await else { return Clients::default() };
        let logical = walsenders_of(&session, LOGICAL_WALSENDERS_QUERY, postmaster).await;
        let mut receivers = walsenders_of(&session, RECEIVERS_QUERY, postmaster).await;
        receivers.retain(|one| logical.iter().all(|other| other.pid != one.pid));
        let receivers = receivers.into_iter().map(Receiver::new).collect();
        Clients { logical, receivers, behind: behind(&session, postmaster).await }
    }

    /// Waits for a fast shutdown to finish. Returns false if it does not finish within `limit`, or
    /// if it stalls after everything has been written.
    ///
    /// Walsenders that block the shutdown checkpoint are terminated: for logical decoding after
    /// [`LOGICAL_CLIENT_TIMEOUT`], for replicas after [`REPLICA_TIMEOUT`], and for other clients by
    /// [`Clients::terminate_stalled_receivers`].
    pub(crate) async fn shuts_down_within(
        &self,
        postmaster: &ProcessHandle,
        mut clients: Clients,
        limit: Duration,
    ) -> bool {
        let started = Instant::now();
        let mut stall = StallDetector::default();
        while let Some(left) = limit.checked_sub(started.elapsed()) {
            if postmaster.exited_within(left.min(POLL_INTERVAL)).await {
                return true;
            }
            if started.elapsed() >= LOGICAL_CLIENT_TIMEOUT {
                terminate_all(&mut clients.logical);
            }
            // Reading the control file blocks if the disk is hung.
            let left = limit.saturating_sub(started.elapsed());
            let Ok(control) = tokio::time::timeout(left, self.control()).await else { break };
            let control = control.unwrap_or_default();
            if !control.clean() {
                // Once the shutdown checkpoint has started, walsenders no longer block it.
                if control.state != "shutting down" {
                    clients.terminate_stalled_receivers();
                    clients.terminate_stalled_replicas(started.elapsed());
                }
                continue;
            }
            let Ok(walsenders) = self.walsenders().await else {
                stall = StallDetector::default();
                continue;
            };
            if stall.has_timed_out(&walsenders, Instant::now()) {
                tracing::warn!(
                    ?walsenders,
                    "the control file shows that PostgreSQL has shut down, but the archiver or a \
                     walsender makes no progress; terminating the remaining processes"
                );
                return false;
            }
        }
        false
    }

    /// Returns the titles of all walsenders. A physical walsender's title contains its sent LSN.
    async fn walsenders(&self) -> Result<Vec<String>, Problem> {
        let server = self.clone();
        let read_titles = move || {
            let mut titles = Vec::new();
            for pid in server.postmaster().presence()?.others {
                let bytes = read(pid, "cmdline")?.unwrap_or_default();
                let title = String::from_utf8_lossy(&bytes);
                titles
                    .extend(title.contains("walsender ").then(|| title.trim_matches('\0').into()));
            }
            Ok(titles)
        };
        blocking(read_titles).await?
    }
}

/// Handles of the walsenders whose clients may block a shutdown.
#[derive(Default)]
pub(crate) struct Clients {
    logical: Vec<ProcessHandle>,
    receivers: Vec<Receiver>,
    behind: Vec<LaggingWalsender>,
}

impl Clients {
    /// Terminates the walsenders whose clients have made no progress for [`RECEIVER_TIMEOUT`].
    fn terminate_stalled_receivers(&mut self) {
        for receiver in self.receivers.iter_mut().filter(|receiver| !receiver.handle.has_exited()) {
            if receiver.is_stalled(Instant::now()) {
                terminate(&receiver.handle, "a WAL streaming client");
            }
        }
    }

    /// Terminates the walsenders of stalled replicas. `since` is the time since the shutdown began.
    fn terminate_stalled_replicas(&self, since: Duration) {
        let stalled = self.behind.iter().filter(|one| one.is_stalled(since));
        stalled.for_each(|one| terminate(&one.held, "a replica"));
    }
}

/// The walsender of a client that only receives WAL.
struct Receiver {
    handle: ProcessHandle,
    stall: StallDetector,
}

impl Receiver {
    fn new(handle: ProcessHandle) -> Receiver {
        Receiver { handle, stall: StallDetector::default() }
    }

    /// Returns true if the title shows that the walsender has sent nothing for
    /// [`RECEIVER_TIMEOUT`]. With `update_process_title` off, the title shows nothing.
    fn is_stalled(&mut self, now: Instant) -> bool {
        let title = read(self.handle.pid, "cmdline").ok().flatten().unwrap_or_default();
        let title = String::from_utf8_lossy(&title).into_owned();
        shows_progress(&title) && self.stall.unchanged_for(&[title], now) >= RECEIVER_TIMEOUT
    }
}

/// Returns handles of the walsenders that `query` lists, if they are children of this postmaster.
async fn walsenders_of(
    session: &Session,
    query: &str,
    postmaster: &ProcessHandle,
) -> Vec<ProcessHandle> {
    let rows = session.rows(query).await.unwrap_or_default();
    rows.iter().filter_map(|row| child(row.get(0)?, postmaster)).collect()
}

async fn behind(session: &Session, postmaster: &ProcessHandle) -> Vec<LaggingWalsender> {
    let rows = session.rows(LAGGING_QUERY).await.unwrap_or_default();
    let handle = rows.iter().filter_map(|row| Some((child(row.get(0)?, postmaster)?, row.get(1)?)));
    handle.map(|(handle, sent)| LaggingWalsender::new(handle, sent)).collect()
}

fn child(pid: &str, postmaster: &ProcessHandle) -> Option<ProcessHandle> {
    postmaster.child(pid.parse().ok()?).ok().flatten()
}

/// Sends SIGTERM, like pg_terminate_backend. It is repeated on every call, because after the first
/// signal a walsender may block while sending its last message to a client that does not read.
fn terminate_all(walsenders: &mut Vec<ProcessHandle>) {
    walsenders.retain(|walsender| !walsender.has_exited());
    walsenders.iter().for_each(|walsender| terminate(walsender, "a logical decoding client"));
}

fn terminate(walsender: &ProcessHandle, client: &str) {
    let pid = walsender.pid;
    tracing::warn!(
        pid,
        "{client} makes no progress and blocks the shutdown; terminating its walsender"
    );
    if let Err(error) = walsender.signal(Signal::TERM) {
        tracing::debug!(%error, pid, "could not terminate a walsender");
    }
}

/// The most recent walsender titles, and the time since which they have been unchanged.
#[derive(Default)]
struct StallDetector {
    last: Option<(Vec<String>, Instant)>,
}

impl StallDetector {
    /// Returns true if no title has changed within the [`stall_timeout`].
    fn has_timed_out(&mut self, walsenders: &[String], now: Instant) -> bool {
        let unchanged_for = self.unchanged_for(walsenders, now);
        stall_timeout(walsenders).is_some_and(|patience| unchanged_for >= patience)
    }

    /// Returns how long these titles have been unchanged.
    fn unchanged_for(&mut self, walsenders: &[String], now: Instant) -> Duration {
        match &self.last {
            Some((known, since)) if known == walsenders => now.duration_since(*since),
            _ => {
                self.last = Some((walsenders.to_vec(), now));
                Duration::ZERO
            }
        }
    }
}

/// Returns the time without progress after which the shutdown is stalled, or `None` if a walsender
/// does not show its progress.
fn stall_timeout(walsenders: &[String]) -> Option<Duration> {
    if walsenders.is_empty() {
        return Some(ARCHIVER_TIMEOUT);
    }
    walsenders.iter().all(|title| shows_progress(title)).then_some(REPLICA_TIMEOUT)
}

/// Returns true if a walsender's title contains the LSN that it has sent.
fn shows_progress(title: &str) -> bool {
    title.contains(" streaming ")
}

#[cfg(test)]
mod tests;
