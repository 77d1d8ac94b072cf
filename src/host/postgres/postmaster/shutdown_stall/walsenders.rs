//! Observes the walsenders during a fast shutdown, and terminates the walsenders that
//! [`surus_pure::cluster::stop::senders`] does not wait for.
use rustix::process::Signal;

use crate::os::activity::{family, waits_to_write};
use crate::os::clock;
use crate::os::procfs::{blocking, read};
use crate::postgres::Server;
use crate::postgres::client::urgent;
use crate::postgres::process::pidfd::ProcessHandle;
use surus_pure::cluster::Millis;
use surus_pure::cluster::stop::senders::{Client, Moment, Needs, Reason, Sender, SenderDecision};
use surus_pure::postgres::wal::lsn::Lsn;

/// The walsenders that were running when a shutdown began.
#[derive(Default)]
pub(crate) struct Walsenders(Vec<Walsender>);

impl Server {
    /// Returns the walsenders. Call it before the shutdown starts.
    pub(crate) async fn walsenders(&self, postmaster: &ProcessHandle) -> Walsenders {
        if let Some(found) = self.query_walsenders(postmaster).await {
            return found;
        }
        let is_walsender = |pid: &i32| title_of(*pid).contains(": walsender ");
        let root = postmaster.pid;
        let pids = blocking(move || Vec::from_iter(family(root).into_iter().filter(is_walsender)));
        let open = |pid: i32| Walsender::open(postmaster, pid, pid.to_string(), Client::Unknown);
        Walsenders(pids.await.unwrap_or_default().into_iter().filter_map(open).collect())
    }

    async fn query_walsenders(&self, postmaster: &ProcessHandle) -> Option<Walsenders> {
        let rows = self.urgent_session().await.ok()?.rows(urgent::WALSENDERS).await.ok()?;
        let found = rows.iter().filter_map(|row| {
            let column = |index: usize| row.try_get(index).ok().flatten();
            let client = match column(2) {
                Some("logical") => Client::Logical,
                Some("backup") => Client::Backup,
                Some("receiver") => Client::Receiver,
                _ => Client::Replica,
            };
            let name = column(1).unwrap_or_default().to_owned();
            let walsender = Walsender::open(postmaster, column(0)?.parse().ok()?, name, client)?;
            Some(Walsender { slot: column(3).map(str::to_owned), ..walsender })
        });
        Some(Walsenders(found.collect()))
    }
}

impl Walsenders {
    /// Returns true if all walsenders have exited.
    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(|it| it.handle.has_exited())
    }

    /// Returns each slot in use, and whether an exit of its walsender means that the client has all
    /// WAL. A walsender that exits with a full socket has lost its connection.
    pub(super) fn slots(&self) -> impl Iterator<Item = (&str, bool)> {
        let is_served = |it: &Walsender| !it.is_ended && !it.sender.is_blocked;
        self.0.iter().filter_map(move |it| Some((it.slot.as_deref()?, is_served(it))))
    }

    /// Carries out the verdicts of `needs`, and returns the clients that are awaited.
    pub(super) async fn review(&mut self, needs: &Needs, at: Moment) -> Vec<String> {
        self.0.retain(|it| !it.handle.has_exited());
        for walsender in &mut self.0 {
            walsender.observe(needs, at).await;
        }
        let senders = Vec::from_iter(self.0.iter().map(|it| it.sender.clone()));
        let mut awaited = Vec::new();
        for (walsender, verdict) in self.0.iter_mut().zip(needs.judge(&senders, at)) {
            match verdict {
                _ if walsender.is_ended => {}
                SenderDecision::Keep => {}
                SenderDecision::Await => awaited.push(walsender.sender.describe()),
                SenderDecision::End(reason) => walsender.end(reason),
            }
            // The signal is repeated, because a walsender can block while it sends its last message.
            if walsender.is_ended
                && let Err(error) = walsender.handle.signal(Signal::TERM)
            {
                tracing::debug!(%error, "could not terminate a walsender");
            }
        }
        awaited
    }
}

struct Walsender {
    handle: ProcessHandle,
    sender: Sender,
    slot: Option<String>,
    title: String,
    received: Option<Lsn>,
    /// The last time at which the transfer may have made progress.
    advanced_at: Millis,
    is_ended: bool,
}

impl Walsender {
    /// Returns `None` unless the process is a child of `postmaster`.
    fn open(postmaster: &ProcessHandle, pid: i32, name: String, client: Client) -> Option<Self> {
        let handle = postmaster.child(pid).ok()??;
        let sender = Sender { name, client, is_blocked: false, idle_ms: 0 };
        Some(Walsender {
            handle,
            sender,
            slot: None,
            title: String::new(),
            received: None,
            advanced_at: 0,
            is_ended: false,
        })
    }

    async fn observe(&mut self, needs: &Needs, at: Moment) {
        let pid = self.handle.pid;
        let inspect = move || (title_of(pid), waits_to_write(pid));
        let (title, is_blocked) = blocking(inspect).await.unwrap_or_default();
        let now = clock::now();
        let received = needs.received.get(&self.sender.name).copied().max(self.received);
        if title != self.title || received != self.received || !shows_progress(&title) {
            (self.title, self.received, self.advanced_at) = (title, received, now);
        }
        self.sender.idle_ms = now.saturating_sub(self.advanced_at).min(at.stage_ms);
        self.sender.is_blocked = is_blocked;
    }

    fn end(&mut self, reason: Reason) {
        let (pid, client) = (self.handle.pid, self.sender.describe());
        tracing::warn!(pid, "{client} {}; terminating its walsender", reason.text());
        self.is_ended = true;
    }
}

fn title_of(pid: i32) -> String {
    String::from_utf8_lossy(&read(pid, "cmdline").ok().flatten().unwrap_or_default()).into_owned()
}

/// Returns true if a walsender's title contains the LSN that it has sent. With
/// `update_process_title` off, it does not.
pub(super) fn shows_progress(title: &str) -> bool {
    title.contains(" streaming ")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::postgres::testing::{Process, server_with_row};
    use surus_pure::cluster::stop::senders::Stage;

    fn handle(pid: i32) -> ProcessHandle {
        ProcessHandle::open(pid).expect("a pidfd can be opened").expect("the process is running")
    }

    #[tokio::test]
    async fn own_walsender_is_terminated_only_if_its_title_shows_standstill() {
        let dir = tempfile::tempdir().expect("a directory");
        let stage = Stage::Written { timeline: 1, checkpoint: Lsn(1) };
        let (at, needs) = (Moment { stage, elapsed_ms: 9_000, stage_ms: 9_000 }, Needs::default());
        for (activity, is_ended) in [(" streaming 0/1", true), ("", false)] {
            let mut server = Server::example(dir.path());
            let process = Process::start(&server, &format!("postgres: walsender a{activity}"), "");
            let row = vec![process.pid().to_string(), "tool".into(), "receiver".into()];
            server.connection = server_with_row(move |_| row.clone()).await;
            let child = handle(process.pid());
            assert!(server.walsenders(&child).await.is_empty(), "it has another parent");
            let mut found = server.walsenders(&handle(std::process::id().cast_signed())).await;
            assert_eq!(found.review(&needs, at).await, ["WAL streaming client \"tool\""]);
            found.0[0].advanced_at -= 5_000;
            let mut advanced = needs.clone();
            advanced.received.insert("tool".into(), Lsn(1));
            assert_eq!(found.review(&advanced, at).await.len(), 1, "the client is receiving");
            found.0[0].advanced_at -= 5_000;
            assert_eq!(found.review(&needs, at).await.is_empty(), is_ended);
            assert!(!is_ended || child.exited_within(Duration::from_secs(30)).await);
        }
    }
}
