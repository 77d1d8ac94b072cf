//! The recovery state of a standby: its sources of WAL, and what can block it, such as a hanging
//! command, limits that are lower than the primary's, or a timeline switch.
use surus_pure::cluster::Millis;
use surus_pure::node::standby::wal_sources::WalSources;
use surus_pure::operation::Source;

/// What the startup process is waiting for. Most waits last until the server exits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocker {
    RestoreCommand,
    EndCommand,
    /// Replay has paused because the primary's `max_connections` exceeds the standby's.
    Limits,
    /// Replay waits for the rest of a record that the former primary did not finish.
    TornRecord,
    /// Replay waits for a query, and the standby has lost its connection. Terminating the query
    /// ends this wait.
    Conflict,
    /// The server was started with a target timeline that the cluster has left.
    OldTarget,
}

/// The recovery state of one server.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recovery {
    /// The upstream that a flow has selected, even if the standby must not stream from it.
    pub selected: Option<Source>,
    /// The sources that Surus has configured, or `None` if the server was started without Surus.
    pub sources: Option<WalSources>,
    /// The recovery_target_timeline of this start, or `None` for `latest`.
    pub target_timeline: Option<u32>,
    /// The real time in ms from which the server asks its archive again.
    pub retries_at: Millis,
    /// Whether restore_command is empty.
    pub lacks_archive: bool,
    /// The upstream that sent the last message, and the real time in ms of that message. A reload
    /// that keeps the upstream does not interrupt the stream.
    pub received: Option<(usize, Millis)>,
    /// The blocker and the real time in ms at which the wait began.
    pub blocked: Option<(Blocker, Millis)>,
}

impl Recovery {
    pub fn blocker(&self) -> Option<Blocker> {
        self.blocked.map(|(blocker, _)| blocker)
    }

    pub fn end_conflict(&mut self) {
        self.blocked.take_if(|(blocker, _)| *blocker == Blocker::Conflict);
    }

    /// Returns true if `blocker` has blocked recovery for at least `timeout` ms.
    pub fn has_timed_out(&self, blocker: Blocker, timeout: Option<Millis>, now: Millis) -> bool {
        let since = self.blocked.filter(|(found, _)| *found == blocker).map(|(_, since)| since);
        since.zip(timeout).is_some_and(|(since, timeout)| now >= since + timeout)
    }
}
