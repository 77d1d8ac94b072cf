//! Waits for a fast shutdown while it makes progress, and handles one that is blocked by a hung
//! archive_command or by a client that does not read its WAL.
//!
//! Once the control file shows that the server is shut down, it can no longer accept writes, and
//! its shutdown checkpoint is the end of the WAL. It only sends and archives existing WAL. If that
//! makes no progress, the remaining processes are terminated without losing any local data.
mod activity;
mod lagging_replicas;

use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::os::clock;
use crate::os::procfs::{blocking, read};
use crate::postgres::Server;
use crate::postgres::client::session::Session;
use crate::postgres::process::pidfd::ProcessHandle;
use crate::progress::RunningStep;
use activity::{Activity, fingerprint};
use lagging_replicas::{LAGGING_QUERY, LaggingWalsender, REPLICA_TIMEOUT};
use surus_pure::cluster::Millis;
use surus_pure::cluster::progress::{Measure, Progress, Step};
use surus_pure::cluster::stop::Transfers;
use surus_pure::postgres::format::controldata::Control;
use surus_pure::problem::{Problem, problem};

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

/// What the caller of a fast shutdown decides. `()` sets no limit and awaits no transfer.
pub(crate) trait StopPolicy {
    /// Returns the reason to end a shutdown that has lasted `elapsed_ms`, whatever its progress.
    fn check(&self, _elapsed_ms: Millis) -> Result<(), Problem> {
        Ok(())
    }

    /// Returns the transfers whose progress extends the shutdown after the checkpoint in `control`.
    fn transfers(&self, _control: &Control) -> Transfers {
        Transfers::default()
    }
}

impl StopPolicy for () {}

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

    /// Waits for a fast shutdown to finish.
    ///
    /// # Errors
    /// Returns the reason for an immediate shutdown: no progress for `standstill`, a stall after
    /// everything has been written, or a decision of `policy`.
    pub(crate) async fn await_shutdown(
        &self,
        postmaster: &ProcessHandle,
        clients: Clients,
        (standstill, policy): (Duration, &impl StopPolicy),
    ) -> Result<(), Problem> {
        let (step, started) = (RunningStep::begin(Step::Shutdown), clock::now());
        // An inspection blocks if the disk is hung, so the limits are checked separately.
        let inspecting = async {
            let mut watch = Watch::new(clients);
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                step.observe(watch.inspect(self, policy).await?);
            }
        };
        let limiting = async {
            loop {
                policy.check(clock::now().saturating_sub(started))?;
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let ended = async {
            tokio::select! {
                biased;
                () = postmaster.exited() => Ok(()),
                stalled = inspecting => stalled,
                overdue = limiting => overdue,
            }
        };
        step.supervise((POLL_INTERVAL, standstill), async || Measure::default(), ended).await?
    }
}

/// The observations of one shutdown.
struct Watch {
    clients: Clients,
    started: Instant,
    last: Activity,
    /// The lowest number of processes so far. Each rejected login adds a process for a moment.
    fewest: usize,
    /// The number of inspections that have found progress.
    work: u64,
    /// The progress of the transfers, once the shutdown checkpoint is written.
    transfers: Option<(Progress, u64)>,
    /// Whether the archiver is awaited and has proved to work.
    archives: bool,
}

impl Watch {
    fn new(clients: Clients) -> Watch {
        let (started, last) = (Instant::now(), Activity::default());
        Watch {
            clients,
            started,
            last,
            fewest: usize::MAX,
            work: 0,
            transfers: None,
            archives: false,
        }
    }

    /// Measures the shutdown, and terminates the walsenders that block its checkpoint: for logical
    /// decoding after [`LOGICAL_CLIENT_TIMEOUT`], for replicas after [`REPLICA_TIMEOUT`], and for
    /// other clients by [`Clients::terminate_stalled_receivers`].
    async fn inspect(
        &mut self,
        server: &Server,
        policy: &impl StopPolicy,
    ) -> Result<Measure, Problem> {
        if self.started.elapsed() >= LOGICAL_CLIENT_TIMEOUT {
            terminate_all(&mut self.clients.logical);
        }
        let control = server.control().await.unwrap_or_default();
        // Once the shutdown checkpoint has started, walsenders no longer block it.
        if !control.clean() && control.state != "shutting down" {
            self.clients.terminate_stalled_receivers();
            self.clients.terminate_stalled_replicas(self.started.elapsed());
        }
        let awaited = control.clean().then(|| policy.transfers(&control));
        let server = server.clone();
        match blocking(move || Activity::of(&server, &control)).await {
            Ok(Ok(activity)) => self.record(activity, awaited, clock::now()),
            _ => Ok(Measure::default()),
        }
    }

    /// Compares `activity` with the previous one. `awaited` is `None` until the shutdown checkpoint
    /// is written.
    fn record(
        &mut self,
        activity: Activity,
        awaited: Option<Transfers>,
        now: Millis,
    ) -> Result<Measure, Problem> {
        let before = std::mem::replace(&mut self.last, activity);
        let activity = &self.last;
        let mut has_advanced =
            activity.processes < self.fewest || activity.has_checkpointed_since(&before);
        self.fewest = self.fewest.min(activity.processes);
        if let Some(awaited) = awaited {
            let has_streamed = activity.has_streamed_since(&before);
            let has_archived = awaited.archiving && activity.has_archived_since(&before);
            has_advanced |= has_archived || awaited.streaming && has_streamed;
            self.archives = awaited.archiving && (self.archives || has_archived);
            let (transfers, count) =
                self.transfers.get_or_insert((Progress::begin(Step::Shutdown, now), 0));
            *count += u64::from(has_streamed || has_archived);
            transfers.observe(Measure::of_work(*count), now);
            let timeout = stall_timeout(&activity.walsenders).filter(|_| !self.archives);
            if timeout.is_some_and(|it| Duration::from_millis(transfers.idle_ms(now)) >= it) {
                return Err(problem!(
                    "the archiver or a walsender makes no progress; walsenders: {:?}",
                    activity.walsenders
                ));
            }
        }
        self.work += u64::from(has_advanced && !activity.is_ignored);
        Ok(Measure::of_work(self.work))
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
            if receiver.is_stalled(clock::now()) {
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
    progress: Progress,
}

impl Receiver {
    fn new(handle: ProcessHandle) -> Receiver {
        Receiver { handle, progress: Progress::begin(Step::Shutdown, clock::now()) }
    }

    /// Returns true if the title shows that the walsender has sent nothing for
    /// [`RECEIVER_TIMEOUT`]. With `update_process_title` off, the title shows nothing.
    fn is_stalled(&mut self, now: Millis) -> bool {
        let title = read(self.handle.pid, "cmdline").ok().flatten().unwrap_or_default();
        let title = String::from_utf8_lossy(&title);
        self.progress.observe(Measure::of_work(fingerprint(&title)), now);
        shows_progress(&title)
            && Duration::from_millis(self.progress.idle_ms(now)) >= RECEIVER_TIMEOUT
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
