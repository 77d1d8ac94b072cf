//! State of the local PostgreSQL as last observed, and notes of the node on its own work.
use std::time::Duration;

use tokio::task::AbortHandle;

use crate::log::rate_limit::Complaints;
use crate::node::diagnostics::certificate_expiry;
use crate::node::health::disk_space::Room;
use crate::node::slots::logical;
use crate::node::state::notices::Remarks;
use crate::node::state::warn_once::Warnings;
use crate::postgres::conf::validate::Verdict;
use crate::postgres::datadir::copy_id::Beside;
use crate::postgres::provision::progress::CopyProgress;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::poll_sequence::PollSequence;
use surus_pure::cluster::facts::sql::{SqlFacts, SqlFailure};
use surus_pure::cluster::facts::{DataDirectory, Phase, RemoteFacts};
use surus_pure::cluster::failover::reception::Reception;
use surus_pure::cluster::slots::Orphans;
use surus_pure::cluster::state::CopyId;
use surus_pure::cluster::sync::waits_for_nobody;
use surus_pure::flow::node::State;
use surus_pure::node::status;
use surus_pure::postgres::guc::recovery_target::RecoveryProgress;
use surus_pure::postgres::guc::settings::Parameters;
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::Switch;

/// State of the local PostgreSQL as last observed, and notes of the node on its own work.
#[derive(Default)]
pub struct LocalState {
    /// PostgreSQL and its data directory, by the last polls.
    pub server: Observed,
    /// State and role that are published.
    pub shown: Shown,
    /// The callbacks that were called last.
    pub called: Called,
    /// Progress of a bootstrap method that restores a cluster.
    pub creation: Creation,
    /// Settings as PostgreSQL has them.
    pub settings: SettingsState,
    /// The copy in the data directory.
    pub local_copy: LocalCopy,
    /// Notes of the housekeeping.
    pub upkeep: Upkeep,
    /// Versions of the replicated configuration.
    pub versions: Versions,
    /// Sentences about this node for the list of members.
    pub remarks: Remarks,
    /// Free room of the disks in the last minutes.
    pub room: Room,
    /// Time limit of the restart that was ordered, in ms; `None`: the usual one.
    pub restart_timeout_ms: Option<u64>,
    /// The time at which `pre_promote` failed last, and for people the wall clock then.
    pub pre_promote_failed: Option<(Millis, String)>,
    /// The time (CLOCK_BOOTTIME, ms) of this daemon's first HA cycle; `None` before it.
    pub started_at: Option<Millis>,
    /// Number of the latest facts of this node; each new set has the next one.
    pub serial: u64,
    /// The last sentence of [`NodeContext::warn_once`](super::NodeContext::warn_once).
    pub warned: String,
    /// Its sentences that are not logged again.
    pub warnings: Warnings,
    /// Failures of the flow `node` that were logged within the last minute.
    pub complaints: Complaints,
    /// Pause after the next attempt to run pg_rewind, if that has to be put off; zero: the last one had not.
    pub rewind_pause: Duration,
    /// State of the flow `node`; `None` until it has begun.
    pub node_state: Option<State>,
    /// Facts of the last inspection of the remote; `None` unless this node leads a standby cluster.
    pub remote: Option<RemoteFacts>,
}

/// PostgreSQL and its data directory, by the last polls.
#[derive(Default)]
pub struct Observed {
    /// Content of the data directory, by the last inspection.
    pub data: DataDirectory,
    /// True when PostgreSQL runs and its control file is no longer in the data directory.
    pub data_is_gone: bool,
    /// True when the node waits for a copy, and somebody else has put a cluster into the data directory.
    pub data_is_back: bool,
    /// True while a write beside the WAL has been waiting for longer than the ttl.
    pub disk_hangs: bool,
    /// True while no further segment of WAL fits on the disk.
    pub lacks_segment: bool,
    /// True while a new client has been waiting for any answer for longer than the ttl.
    pub postmaster_hangs: bool,
    /// True while a postmaster of the data directory is known to live.
    pub postmaster_alive: bool,
    /// Time at which the postmaster ended while no operation ran; `None`: it ended otherwise, or a
    /// start has taken account of it.
    pub died_at: Option<tokio::time::Instant>,
    /// Order of the polls, which may overlap.
    pub looks: PollSequence,
    /// Facts of the last poll; `None`: it brought none, or no postmaster lives.
    pub sql: Option<SqlFacts>,
    /// Reason why the last poll of a server that accepts connections brought no facts; `None`: it
    /// brought some, or the server accepts none.
    pub sql_failure: Option<SqlFailure>,
    /// A timeline, and the only synchronous_standby_names under which commits were acknowledged on it; `None`: unknown.
    pub first_names: Option<(u32, String)>,
    /// The timeline of the server with this start time, and the switch from its parent if it has one; `None`: not read
    /// yet.
    pub left: Option<((u32, String), Option<Switch>)>,
    /// The number of the copy whose note was read, and where that was a second primary if it was one; `None`: not read
    /// yet.
    pub beside: Option<(CopyId, Option<Beside>)>,
    /// The end of the WAL that a standby held when its recovery began; `None`: not looked for yet.
    pub held_wal: Option<HeldWal>,
    /// Progress of a standby's WAL reception.
    pub(crate) reception: Reception,
}

/// The end of the WAL that a standby held when its recovery began.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldWal {
    /// The start time of the server.
    pub started: String,
    /// The process that recovers.
    pub recovery_pid: u32,
    /// Position behind the last record; `None`: it is being looked for.
    pub end: Option<Lsn>,
}

impl HeldWal {
    /// True when both are about the same recovery.
    pub fn is_of(&self, other: &HeldWal) -> bool {
        (&self.started, self.recovery_pid) == (&other.started, other.recovery_pid)
    }
}

impl Observed {
    /// True where its disk keeps this server from leading. A primary goes on in the segments that it has.
    pub fn takes_no_writes(&self) -> bool {
        let recovers = self.sql.as_ref().is_some_and(|sql| sql.in_recovery);
        self.disk_hangs || recovers && self.lacks_segment
    }

    /// The timeline on which nothing was acknowledged yet, as its commits have only waited for a name
    /// that no standby has. Forgets it, as the names are about to change.
    pub fn take_first_names(&mut self) -> Option<u32> {
        let shown = self.sql.as_ref().filter(|sql| self.knows_from_the_start(sql));
        let waits = shown.is_some_and(|sql| waits_for_nobody(&sql.synchronous_standby_names));
        self.first_names.take().filter(|_| waits).map(|(timeline, _)| timeline)
    }

    /// True when all that `sql` shows acknowledged since its promotion was under its present names.
    pub fn knows_from_the_start(&self, sql: &SqlFacts) -> bool {
        self.first_names.as_ref().is_some_and(|first| sql.has_first_names(first))
    }
}

/// State and role that are published.
#[derive(Default)]
pub struct Shown {
    /// State while an operation runs; `None`: the observed one is shown.
    pub doing: Option<(u64, PgState)>,
    /// State while PostgreSQL is down and no operation runs.
    pub rest: PgState,
    /// Role of PostgreSQL here, by the last poll or operation.
    pub role: Role,
    /// Cause of the last wait before another attempt; empty once the node leads or follows.
    pub failure: String,
    /// The sentence that was logged last.
    pub sentence: String,
}

/// The callbacks that were called last.
#[derive(Default)]
pub struct Called {
    /// Role of the last one for a start or a change of role; `None`: none was called yet.
    pub role: Option<Role>,
    /// True when `on_stop` was called since the last start.
    pub stop: bool,
}

/// Progress of a bootstrap method that restores a cluster.
#[derive(Default)]
pub struct Creation {
    /// True when the cluster was made of the data that were here: PostgreSQL ran in another role
    /// before.
    pub adopts: bool,
    /// True when the data directory holds its finished restore, which is not published as the
    /// cluster yet.
    pub is_finished: bool,
    /// Progress of the restored cluster's recovery; `None`: none is waited for.
    pub recovery: Option<RecoveryProgress>,
}

/// Settings as PostgreSQL has them.
#[derive(Default)]
pub struct SettingsState {
    /// Those that wait for a restart: by name an object of `old_value` and `new_value`.
    pub pending_restart: serde_json::Map<String, serde_json::Value>,
    /// True from a reload that names other addresses to listen at until PostgreSQL is started there.
    pub listens_elsewhere: bool,
    /// The postmaster's arguments that go by the configuration.
    pub arguments: Vec<String>,
    /// Time at which PostgreSQL had read its files when it last said which of them wait; empty: it has not said so yet,
    /// or not when it was asked last.
    pub loaded: String,
    /// Those that a standby must run with higher than configured: (name, configured, raised).
    pub raised: Vec<(String, String, String)>,
    /// True when the files written last keep the restore_command of a site that this cluster followed.
    pub keeps_left_archive: bool,
    /// True while PostgreSQL runs without the restore_command with which it did not start: a reload would give it back.
    pub lacks_archive: bool,
    /// The task that gives it back; `None`: PostgreSQL was not started without it.
    pub giving_back: Option<AbortHandle>,
    /// The `synchronized_standby_slots` that this leader is to have; `None`: no consumer waits for a standby, or it was
    /// not looked at yet.
    pub awaited_slots: Option<String>,
    /// Those that PostgreSQL's binary has checked last, without those it refused; `None`: none yet.
    pub vetted: Option<Parameters>,
    /// The result of the last check of the settings and rules that were to be written.
    pub verdict: Verdict,
}

/// The copy in the data directory.
#[derive(Default)]
pub struct LocalCopy {
    /// Its number; 0: the data directory has none.
    pub id: CopyId,
    /// True when it was flushed after it was made or rewound, and no server has started on it.
    pub is_flushed: bool,
}

/// Notes of the housekeeping.
#[derive(Default)]
pub struct Upkeep {
    /// Unclaimed replication slots, each with the time since when.
    pub orphans: Orphans,
    /// The permanent logical slots.
    pub logical: logical::Upkeep,
    /// Progress of archiving the histories below our own timeline.
    pub histories: ArchivedHistories,
    /// Time (CLOCK_BOOTTIME, ms) from which WAL that was kept aside is offered to the archive
    /// again; the maximum while an offer runs.
    pub offer_at: u64,
    /// Time (CLOCK_BOOTTIME, ms) from which archive_library is offered that WAL again, after a refusal; 0: at once.
    pub library_at: Millis,
    /// Name of the kept file at which the last offer ran out of time; empty: it came to all of them.
    pub refused_last: String,
    /// The primaries beside the leader that were logged last.
    pub second_primaries: String,
    /// The certificates whose end was logged.
    pub certificates: certificate_expiry::Warned,
    /// True while the upstream is asked why this replica does not stream.
    pub asks_upstream: bool,
    /// True from the restart that was ordered because restore_command hung, until this replica streams.
    pub leaves_archive: bool,
    /// True when this replica streamed at the last look.
    pub streamed: bool,
    /// True while PostgreSQL's own log is looked at, and shortened where it is long.
    pub shortens_log: bool,
}

/// Versions of the replicated configuration.
#[derive(Default)]
pub struct Versions {
    /// The one in force on the node; `None`: none is replicated.
    pub dynamic: Option<u64>,
    /// The one that was last applied to PostgreSQL, or tried; `None`: none was.
    pub applied: Option<u64>,
}

impl LocalState {
    /// Phase of this node, by the state of its flow.
    pub fn phase(&self) -> Phase {
        self.node_state.map(status::phase).unwrap_or_default()
    }
}

/// Progress of archiving the histories of the timelines below the leader's own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchivedHistories {
    /// The leader's timeline, and the start time of its server: after another start archive_mode
    /// may be another.
    pub of: (u32, String),
    /// Number of offers that the archive refused.
    pub attempts: u32,
    /// Time (CLOCK_BOOTTIME, ms) before which nothing is offered; 0: at once.
    pub not_before: Millis,
    /// True when nothing is left to do, or an attempt runs.
    pub rests: bool,
}

/// Progress and output of a copy.
#[derive(Clone, Debug, Default)]
pub struct CopyOutput {
    /// Progress by the last report.
    pub seen: CopyProgress,
    /// Last lines of the tool's output, oldest first.
    pub lines: Vec<String>,
}

#[cfg(test)]
mod tests;
