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
use crate::postgres::process::pidfd::Hold;
use lagging_replicas::{BEHIND, Behind, REPLICA_MAX};
use surus_pure::problem::Problem;

/// Polling interval.
const STEP: Duration = Duration::from_millis(300);
/// Timeout for the archiver when it is the only process left. Any remaining WAL is archived later.
const ARCHIVER_MAX: Duration = Duration::from_secs(3);
/// Timeout for logical decoding clients, measured from the start of the shutdown. The shutdown
/// checkpoint waits for these clients, and their slots keep their positions if they are
/// disconnected.
const LOGICAL_MAX: Duration = Duration::from_secs(5);
/// Queries the logical walsenders through their slots, because their titles do not distinguish them
/// from physical walsenders.
const LOGICAL: &str = "SELECT active_pid FROM pg_catalog.pg_replication_slots \
    WHERE slot_type OPERATOR(pg_catalog.=) 'logical' AND active_pid IS NOT NULL";
/// Queries the clients that receive WAL without replaying it, such as pg_receivewal or a backup
/// tool.
const RECEIVERS: &str = "SELECT pid FROM pg_catalog.pg_stat_replication \
    WHERE replay_lsn IS NULL AND state OPERATOR(pg_catalog.=) 'streaming'";
/// Maximum time for which such a client may make no progress. It receives the remaining WAL on its
/// next connection.
const RECEIVER_MAX: Duration = Duration::from_secs(5);

impl Server {
    /// Returns the clients that could block a shutdown. Call it before the shutdown starts. The
    /// result is empty if PostgreSQL does not respond.
    pub(crate) async fn clients(&self, postmaster: &Hold) -> Clients {
        let Ok(session) = self.session("Surus stop").await else { return Clients::default() };
        let logical = walsenders_of(&session, LOGICAL, postmaster).await;
        let mut receivers = walsenders_of(&session, RECEIVERS, postmaster).await;
        receivers.retain(|one| logical.iter().all(|other| other.pid != one.pid));
        let receivers = receivers.into_iter().map(Receiver::new).collect();
        Clients { logical, receivers, behind: behind(&session, postmaster).await }
    }

    /// Waits for a fast shutdown to finish. Returns false if it does not finish within `limit`, or
    /// if it stalls after everything has been written.
    ///
    /// Walsenders that block the shutdown checkpoint are terminated: for logical decoding after
    /// [`LOGICAL_MAX`], for replicas after [`REPLICA_MAX`], and for other clients by
    /// [`Clients::end_receivers`].
    pub(crate) async fn shuts_down_within(
        &self,
        postmaster: &Hold,
        mut clients: Clients,
        limit: Duration,
    ) -> bool {
        let begun = Instant::now();
        let mut standstill = Standstill::default();
        while let Some(left) = limit.checked_sub(begun.elapsed()) {
            if postmaster.ended_within(left.min(STEP)).await {
                return true;
            }
            if begun.elapsed() >= LOGICAL_MAX {
                end_all(&mut clients.logical);
            }
            // Reading the control file blocks if the disk is hung.
            let left = limit.saturating_sub(begun.elapsed());
            let Ok(control) = tokio::time::timeout(left, self.control()).await else { break };
            let control = control.unwrap_or_default();
            if !control.clean() {
                // Once the shutdown checkpoint has started, walsenders no longer block it.
                if control.state != "shutting down" {
                    clients.end_receivers();
                    clients.end_behind(begun.elapsed());
                }
                continue;
            }
            let Ok(walsenders) = self.walsenders().await else {
                standstill = Standstill::default();
                continue;
            };
            if standstill.is_over(&walsenders, Instant::now()) {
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

    /// Returns the titles of all walsenders. The title of a physical walsender contains the LSN
    /// that it has sent.
    async fn walsenders(&self) -> Result<Vec<String>, Problem> {
        let server = self.clone();
        let look = move || {
            let mut titles = Vec::new();
            for pid in server.presence()?.others {
                let bytes = read(pid, "cmdline")?.unwrap_or_default();
                let title = String::from_utf8_lossy(&bytes);
                titles
                    .extend(title.contains("walsender ").then(|| title.trim_matches('\0').into()));
            }
            Ok(titles)
        };
        blocking(look).await?
    }
}

/// Handles of the walsenders whose clients may block a shutdown.
#[derive(Default)]
pub(crate) struct Clients {
    logical: Vec<Hold>,
    receivers: Vec<Receiver>,
    behind: Vec<Behind>,
}

impl Clients {
    /// Terminates the walsenders whose clients have made no progress for [`RECEIVER_MAX`].
    fn end_receivers(&mut self) {
        for receiver in self.receivers.iter_mut().filter(|receiver| !receiver.held.is_ended()) {
            if receiver.stands_still(Instant::now()) {
                end(&receiver.held, "a WAL streaming client");
            }
        }
    }

    /// Terminates the walsenders of stalled replicas. `since` is the time since the start of the
    /// shutdown.
    fn end_behind(&self, since: Duration) {
        let given_up = self.behind.iter().filter(|one| one.is_given_up(since));
        given_up.for_each(|one| end(&one.held, "a replica"));
    }
}

/// The walsender of a client that only receives WAL.
struct Receiver {
    held: Hold,
    standstill: Standstill,
}

impl Receiver {
    fn new(held: Hold) -> Receiver {
        Receiver { held, standstill: Standstill::default() }
    }

    /// Returns true if the title shows that the walsender has sent nothing for [`RECEIVER_MAX`].
    fn stands_still(&mut self, now: Instant) -> bool {
        let title = read(self.held.pid, "cmdline").ok().flatten().unwrap_or_default();
        let title = String::from_utf8_lossy(&title).into_owned();
        self.standstill.lasts(&[title], now) >= RECEIVER_MAX
    }
}

/// Returns handles of the walsenders that `query` lists, if they are children of this postmaster.
async fn walsenders_of(session: &Session, question: &str, postmaster: &Hold) -> Vec<Hold> {
    let rows = session.rows(question).await.unwrap_or_default();
    rows.iter().filter_map(|row| child(row.get(0)?, postmaster)).collect()
}

async fn behind(session: &Session, postmaster: &Hold) -> Vec<Behind> {
    let rows = session.rows(BEHIND).await.unwrap_or_default();
    let held = rows.iter().filter_map(|row| Some((child(row.get(0)?, postmaster)?, row.get(1)?)));
    held.map(|(held, sent)| Behind::new(held, sent)).collect()
}

fn child(pid: &str, postmaster: &Hold) -> Option<Hold> {
    postmaster.child(pid.parse().ok()?).ok().flatten()
}

/// Sends SIGTERM, like pg_terminate_backend. It is repeated on every call, because after the first
/// signal a walsender may block while sending its last message to a client that does not read.
fn end_all(walsenders: &mut Vec<Hold>) {
    walsenders.retain(|walsender| !walsender.is_ended());
    walsenders.iter().for_each(|walsender| end(walsender, "a logical decoding client"));
}

fn end(walsender: &Hold, client: &str) {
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
struct Standstill {
    seen: Option<(Vec<String>, Instant)>,
}

impl Standstill {
    /// Returns true if no title has changed within the [`patience`].
    fn is_over(&mut self, walsenders: &[String], now: Instant) -> bool {
        let lasts = self.lasts(walsenders, now);
        patience(walsenders).is_some_and(|patience| lasts >= patience)
    }

    /// Returns how long these titles have been unchanged.
    fn lasts(&mut self, walsenders: &[String], now: Instant) -> Duration {
        match &self.seen {
            Some((known, since)) if known == walsenders => now.duration_since(*since),
            _ => {
                self.seen = Some((walsenders.to_vec(), now));
                Duration::ZERO
            }
        }
    }
}

/// Returns the time without progress after which the shutdown is stalled, or `None` if a walsender
/// does not show its progress.
fn patience(walsenders: &[String]) -> Option<Duration> {
    if walsenders.is_empty() {
        return Some(ARCHIVER_MAX);
    }
    walsenders.iter().all(|title| title.contains(" streaming ")).then_some(REPLICA_MAX)
}

#[cfg(test)]
mod tests;
