//! Remembers why PostgreSQL last crashed, failed to start or failed to stream, for `doctor`.
use crate::os::clock;
use surus_pure::cluster::Millis;
use surus_pure::cluster::state::command::Command;
use surus_pure::cluster::sync::confirmation::Confirmations;
use surus_pure::doctor::Finding;
use surus_pure::dump::first_failures::Moment;
use surus_pure::node::source_check::fault::Reported;
use surus_pure::node::standby::foreign_wal::ForeignSegment;

/// How long PostgreSQL must run after a crash before the crash is forgotten, in ms. A server in a
/// crash loop can be healthy for a moment after each start.
pub(crate) const CRASH_MEMORY_MS: Millis = 60_000;

/// Returns the current time, for the first failures of lasting faults.
pub(crate) fn moment() -> Moment {
    Moment { ms: clock::now(), wall: clock::wall() }
}

/// The recent failures of the local PostgreSQL.
#[derive(Debug, Default)]
pub(crate) struct Failures {
    /// The error of the last start, until PostgreSQL responds again.
    pub start: Option<String>,
    /// Whether a step has made progress since the last failed attempt to return to service.
    pub is_superseded: bool,
    pub confirmations: Confirmations,
    /// The number of commits that were waiting for a standby in the last poll, if it is known.
    pub waiting_commits: Option<u32>,
    /// The message of the last crash of the postmaster or of one of its children.
    pub crash: Option<String>,
    /// The reason why this replica is not streaming, if Surus has found it.
    pub streaming: Option<String>,
    /// Set while this replica needs WAL that its upstream has removed.
    pub wal_removed: Option<Finding>,
    /// Set while this member of a standby cluster cannot follow its source.
    pub source: Option<Reported>,
    /// Set while a new replica receives no WAL for a reason other than its data.
    pub build_stalled: Option<Finding>,
    /// Set while the archive rejects a history file of this leader, or pg_wal lacks its own.
    pub history_not_archived: Option<Finding>,
    /// Set if the last check found a history file of another server.
    pub foreign_history: Option<Finding>,
    /// Set if the last check found a segment of another cluster in the archive.
    pub foreign_segment: Option<ForeignSegment>,
    /// PostgreSQL's errors, while it refuses to create physical slots.
    pub physical_slots: Option<String>,
    /// PostgreSQL's errors, while it refuses to create logical slots on this primary.
    pub logical_slots: Option<String>,
    /// The time (CLOCK_BOOTTIME, ms) of the first successful poll since the last crash.
    running_since: Option<Millis>,
    /// The event of a crash, until it is queued for the Raft log.
    pub crash_event: Option<Command>,
    /// The time (CLOCK_BOOTTIME, ms) of the last crash.
    crashed_at: Option<Millis>,
}

impl Failures {
    pub fn record_crash(&mut self, message: String) {
        (self.crash, self.running_since) = (Some(message), None);
    }

    /// Keeps only the first event of a crash loop, which would otherwise displace all other events.
    pub fn record_crash_event(&mut self, event: Command, now: Millis) {
        if self.crashed_at.replace(now).is_none_or(|last| now >= last + CRASH_MEMORY_MS) {
            self.crash_event = Some(event);
        }
    }

    /// Records a successful poll of PostgreSQL.
    pub fn record_running(&mut self, now: Millis) {
        self.start = None;
        if now >= *self.running_since.get_or_insert(now) + CRASH_MEMORY_MS {
            self.crash = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crash_is_remembered_until_server_has_run_for_a_minute() {
        let mut failures = Failures { start: Some("no library".into()), ..Failures::default() };
        failures.record_running(0);
        assert_eq!(failures.start, None);
        failures.record_crash("PANIC".into());
        for (now, is_remembered) in [(500_000, true), (559_999, true), (560_000, false)] {
            failures.record_running(now);
            assert_eq!(failures.crash.is_some(), is_remembered, "at {now}");
        }
    }

    #[test]
    fn crash_loop_has_one_event() {
        let mut failures = Failures::default();
        let has_event = [0, 50_000, 100_000, 160_000].map(|now| {
            failures.record_crash_event(Command::NoteEvent { event: Default::default() }, now);
            failures.crash_event.take().is_some()
        });
        assert_eq!(has_event, [true, false, false, true]);
    }
}
