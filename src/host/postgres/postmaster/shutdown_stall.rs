//! A fast shutdown that is held up from outside: by a hanging archive_command, or a client that
//! receives nothing.
//!
//! Once the control file says that it is shut down, this server takes no write any more, whatever
//! happens: its shutdown checkpoint is the end of the WAL. It only sends and archives existing WAL.
//! Where that makes no progress the remaining processes are ended, and nothing is missing here.
mod lagging_replicas;

use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::os::procfs::{blocking, read};
use crate::postgres::Server;
use crate::postgres::client::session::Session;
use crate::postgres::process::pidfd::Hold;
use lagging_replicas::{BEHIND, Behind, REPLICA_MAX};
use surus_pure::problem::Problem;

/// Pause between two polls.
const STEP: Duration = Duration::from_millis(300);
/// Time for the archiver when only it is left; WAL that it leaves is archived later.
const ARCHIVER_MAX: Duration = Duration::from_secs(3);
/// Time for clients of logical decoding, from the begin of the stop: the shutdown checkpoint waits
/// for them, and their slots keep their positions.
const LOGICAL_MAX: Duration = Duration::from_secs(5);
/// Their walsenders, by their slots: titles do not tell them from physical ones.
const LOGICAL: &str = "SELECT active_pid FROM pg_catalog.pg_replication_slots \
    WHERE slot_type OPERATOR(pg_catalog.=) 'logical' AND active_pid IS NOT NULL";
/// Clients that only receive WAL: pg_receivewal, a backup tool. They replay nothing, as a standby
/// does.
const RECEIVERS: &str = "SELECT pid FROM pg_catalog.pg_stat_replication \
    WHERE replay_lsn IS NULL AND state OPERATOR(pg_catalog.=) 'streaming'";
/// Longest time that such a client may receive nothing; its next connection gets the rest.
const RECEIVER_MAX: Duration = Duration::from_secs(5);

impl Server {
    /// The clients that a shutdown may wait for in vain, asked for before it; none where PostgreSQL
    /// does not answer.
    pub(crate) async fn clients(&self, postmaster: &Hold) -> Clients {
        let Ok(session) = self.session("Surus stop").await else { return Clients::default() };
        let logical = walsenders_of(&session, LOGICAL, postmaster).await;
        let mut receivers = walsenders_of(&session, RECEIVERS, postmaster).await;
        receivers.retain(|one| logical.iter().all(|other| other.pid != one.pid));
        let receivers = receivers.into_iter().map(Receiver::new).collect();
        Clients { logical, receivers, behind: behind(&session, postmaster).await }
    }

    /// Waits for the end of a fast shutdown. `false`: it did not end within `limit`, or everything
    /// is written and it is held up. Walsenders that hold it up before that are ended: those of
    /// logical decoding after [`LOGICAL_MAX`], those of replicas after [`REPLICA_MAX`], others by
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
            // On a disk that hangs it cannot be read.
            let left = limit.saturating_sub(begun.elapsed());
            let Ok(control) = tokio::time::timeout(left, self.control()).await else { break };
            let control = control.unwrap_or_default();
            if !control.clean() {
                // Its checkpoint has begun: no walsender holds it up any more.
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
                    "PostgreSQL has shut down by its control file, but its archiver or a walsender gets no \
                     further: what is left of it is ended"
                );
                return false;
            }
        }
        false
    }

    /// Titles of all walsenders; that of a physical one names the position it has sent.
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

/// Walsenders, held, whose clients may hold up a shutdown.
#[derive(Default)]
pub(crate) struct Clients {
    logical: Vec<Hold>,
    receivers: Vec<Receiver>,
    behind: Vec<Behind>,
}

impl Clients {
    /// Ends the walsenders whose clients have taken nothing for [`RECEIVER_MAX`].
    fn end_receivers(&mut self) {
        for receiver in self.receivers.iter_mut().filter(|receiver| !receiver.held.is_ended()) {
            if receiver.stands_still(Instant::now()) {
                end(&receiver.held, "a client that receives WAL");
            }
        }
    }

    /// The same for replicas, `since` the begin of the stop.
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

    /// True when it has sent nothing for [`RECEIVER_MAX`], by its title.
    fn stands_still(&mut self, now: Instant) -> bool {
        let title = read(self.held.pid, "cmdline").ok().flatten().unwrap_or_default();
        let title = String::from_utf8_lossy(&title).into_owned();
        self.standstill.lasts(&[title], now) >= RECEIVER_MAX
    }
}

/// The walsenders that `question` names, as far as they are this postmaster's.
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

/// Sends SIGTERM as pg_terminate_backend does, on every call: at the first a walsender may be
/// blocked in its last message to a client that receives nothing.
fn end_all(walsenders: &mut Vec<Hold>) {
    walsenders.retain(|walsender| !walsender.is_ended());
    walsenders.iter().for_each(|walsender| end(walsender, "a client of logical decoding"));
}

fn end(walsender: &Hold, client: &str) {
    let pid = walsender.pid;
    tracing::warn!(pid, "{client} takes nothing and holds up the shutdown: its walsender is ended");
    if let Err(error) = walsender.signal(Signal::TERM) {
        tracing::debug!(%error, pid, "could not end a walsender");
    }
}

/// The last titles of the walsenders, and since when they are unchanged.
#[derive(Default)]
struct Standstill {
    seen: Option<(Vec<String>, Instant)>,
}

impl Standstill {
    /// True when no title has changed for longer than its [`patience`].
    fn is_over(&mut self, walsenders: &[String], now: Instant) -> bool {
        let lasts = self.lasts(walsenders, now);
        patience(walsenders).is_some_and(|patience| lasts >= patience)
    }

    /// Time since which these titles are unchanged.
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

/// Time without progress that counts as a standstill; `None`: a walsender does not show its
/// progress.
fn patience(walsenders: &[String]) -> Option<Duration> {
    if walsenders.is_empty() {
        return Some(ARCHIVER_MAX);
    }
    walsenders.iter().all(|title| title.contains(" streaming ")).then_some(REPLICA_MAX)
}

#[cfg(test)]
mod tests;
