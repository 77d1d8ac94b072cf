//! The last observed state of the local PostgreSQL, and the state of this node's callbacks,
//! bootstrap and settings.
use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::{Notify, watch};

use crate::log::rate_limit::LogRateLimiter;
use crate::log::warn_once::Warnings;
use crate::node::state::adoption::Adoption;
use crate::node::state::failures::Failures;
use crate::node::state::notices::Notices;
use crate::postgres::conf::validate::SettingsCheck;
use crate::postgres::datadir::copy_id::SecondPrimary;
use crate::postgres::process::pidfd::ProcessHandle;
use crate::postgres::provision::progress::CopyProgress;
use surus_pure::backoff::Backoff;
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::contradiction::Contradictions;
use surus_pure::cluster::facts::outage::{Outage, Symptom};
use surus_pure::cluster::facts::poll_sequence::PollSequence;
use surus_pure::cluster::facts::sql::{SqlFacts, SqlFailure};
use surus_pure::cluster::facts::unlogged_rows::UnloggedRows;
use surus_pure::cluster::facts::{DataDirectory, Phase, RemoteFacts};
use surus_pure::cluster::failover::reception::Reception;
use surus_pure::cluster::pooler::PoolerFacts;
use surus_pure::cluster::rewind::Retries;
use surus_pure::cluster::slots::Orphans;
use surus_pure::cluster::slots::logical::LogicalSlotTracker;
use surus_pure::cluster::slots::retention::Space;
use surus_pure::cluster::standby_cluster::activity::{Activity, UnlistedPrimary, Watch};
use surus_pure::cluster::standby_cluster::choice::Preference;
use surus_pure::cluster::standby_cluster::peer::PeerState;
use surus_pure::cluster::standby_cluster::remote_slot::RemoteSlot;
use surus_pure::cluster::standby_cluster::unused_slots::UnusedSlots;
use surus_pure::cluster::state::CopyId;
use surus_pure::cluster::stop::StopSignals;
use surus_pure::cluster::sync::stalled::Confirmations;
use surus_pure::cluster::sync::waits_for_nobody;
use surus_pure::config::Dynamic;
use surus_pure::doctor::Trend;
use surus_pure::flow::node::State;
use surus_pure::node::requests::preparation::StopPreparation;
use surus_pure::node::situation::builder::SituationBuilder;
use surus_pure::node::standby::supervisor::Supervisor;
use surus_pure::node::status;
use surus_pure::postgres::guc::recovery_target::RecoveryProgress;
use surus_pure::postgres::guc::settings::Parameters;
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::postgres::version::Version;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::Switch;
use surus_pure::problem::Problem;

/// The last observed state of the local PostgreSQL, and the state of this node's callbacks,
/// bootstrap and settings.
#[derive(Default)]
pub struct LocalState {
    /// PostgreSQL and its data directory, as of the latest polls.
    pub server: Observed,
    /// The published state and role.
    pub shown: PublishedState,
    /// The most recently invoked callbacks.
    pub called: CallbackState,
    /// Progress of a bootstrap method that restores a cluster.
    pub creation: Creation,
    pub(crate) adoption: Adoption,
    pub(crate) situations: SituationBuilder,
    /// The version of the installed `postgres`; `None` if it is unknown.
    pub(crate) installed: Option<Version>,
    pub settings: SettingsState,
    /// The identity and flush state of the data directory's contents.
    pub local_copy: LocalCopy,
    pub upkeep: HousekeepingState,
    /// The state of this node's pooler, and its hold as the leader.
    pub(crate) pooler: PoolerFacts,
    /// Versions of the replicated configuration.
    pub versions: Versions,
    /// Notices about this node for the member list.
    pub remarks: Notices,
    /// Recent history of the free space on each disk.
    pub room: FreeSpaceHistory,
    /// The file system of pg_wal at the last check.
    pub(crate) wal_space: Option<Space>,
    pub(crate) stop_signals: StopSignals,
    pub(crate) preparation: StopPreparation,
    /// The dropped slots that must not be created again before a checkpoint has removed their WAL.
    pub(crate) released_slots: Vec<String>,
    /// Timeout of the requested restart in ms; `None` for the default.
    pub restart_timeout_ms: Option<u64>,
    /// The time of the last `pre_promote` failure, and the wall-clock time for display.
    pub pre_promote_failed: Option<(Millis, String)>,
    /// The time (CLOCK_BOOTTIME, ms) of this daemon's first HA loop iteration; `None` before it.
    pub started_at: Option<Millis>,
    /// Sequence number of this node's latest facts.
    pub serial: u64,
    /// The last message passed to [`crate::node::NodeContext::warn_once`].
    pub warned: String,
    /// The warnings that are currently suppressed as repeats.
    pub warnings: Warnings,
    /// Failures of the `node` flow that were logged within the last minute.
    pub complaints: LogRateLimiter,
    pub(crate) rewind_retries: Retries,
    /// The number of successful reloads of the configuration file.
    pub(crate) reloads: u64,
    /// The failed rewinds and replica methods that are still to be recorded as events.
    pub(crate) fallbacks: Vec<String>,
    /// State of the `node` flow; `None` until it has started.
    pub node_state: Option<State>,
    /// The time of the last commit that the recovery of a restored backup has replayed.
    pub(crate) last_restored_commit: Option<String>,
    /// Facts from the remote server's last inspection; `None` unless this node is a standby leader.
    pub remote: Option<RemoteFacts>,
    pub(crate) remote_hosts: RemoteHosts,
    pub(crate) peer: PeerState,
    /// The `standby` flow.
    pub(crate) standby: Supervisor,
    /// Notified when housekeeping has applied the configuration to the server.
    pub(crate) housekeeping: Arc<Notify>,
}

/// What a standby leader knows about the hosts of its remote, besides the chosen host's facts.
#[derive(Default)]
pub(crate) struct RemoteHosts {
    pub(crate) preference: Preference,
    pub(crate) watch: Watch,
    pub(crate) unlisted: UnlistedPrimary,
    pub(crate) activity: Option<Activity>,
    /// The standby leader of the other site, if that site is a standby cluster too.
    pub(crate) relay: Option<String>,
    pub(crate) slot: RemoteSlot,
    pub(crate) unused_slots: UnusedSlots,
}

/// PostgreSQL and its data directory, as of the latest polls.
#[derive(Default)]
pub struct Observed {
    /// Contents of the data directory at the last inspection.
    pub data: DataDirectory,
    /// True if PostgreSQL is running but its control file is no longer in the data directory.
    pub data_is_gone: bool,
    /// True if someone else put a cluster into the data directory while the node awaits a build.
    pub data_is_back: bool,
    /// True while one of `outages` concerns a disk.
    pub disk_hangs: bool,
    /// True while the disk has no space for another WAL segment.
    pub lacks_segment: bool,
    /// True while one of `outages` does not concern a disk.
    pub postmaster_hangs: bool,
    /// The symptoms because of which clients cannot work.
    pub(crate) outages: BTreeMap<Symptom, Outage>,
    /// True while a postmaster is known to be running on the data directory.
    pub postmaster_alive: bool,
    /// The postmaster whose PID file has shown a shutdown. It may have exited since.
    pub(crate) stopping: Option<Arc<ProcessHandle>>,
    /// Time at which the postmaster exited while no operation was running. `None` if it exited
    /// during an operation or a start has already handled the exit.
    pub died_at: Option<tokio::time::Instant>,
    /// Ordering of the polls, which may overlap.
    pub looks: PollSequence,
    /// Facts from the last poll; `None` if it returned none or no postmaster is running.
    pub sql: Option<SqlFacts>,
    /// Why the last poll of a server that accepts connections returned no facts; `None` if it
    /// returned facts or the server accepts no connections.
    pub sql_failure: Option<SqlFailure>,
    /// The SQLSTATE of `sql_failure`, if it has one.
    pub(crate) sqlstate: Option<String>,
    /// A timeline and the only synchronous_standby_names value under which commits were
    /// acknowledged on it; `None` if unknown.
    pub first_names: Option<(u32, String)>,
    /// Cached switch point from the parent timeline (if any), keyed by the server's timeline and
    /// start time; `None` if not read yet.
    pub left: Option<((u32, String), Option<Switch>)>,
    /// The data directory's cached second-primary record, by copy ID; `None` if not read yet.
    pub beside: Option<(CopyId, Option<SecondPrimary>)>,
    /// A standby's end of WAL when its recovery started; `None` if not determined yet.
    pub held_wal: Option<HeldWal>,
    /// The time until which polls wait for the search for `held_wal`, and a channel that closes
    /// when the search ends.
    pub(crate) wal_search: Option<(tokio::time::Instant, watch::Receiver<()>)>,
    /// The timeline and the end of the WAL in pg_wal, while the last lease holder's server is down.
    pub(crate) wal_end: Option<(u32, Lsn)>,
    pub(crate) unlogged_rows: UnloggedRows,
    /// The start time of a server and the size of its WAL segments; `None` if not read yet.
    pub(crate) segment_bytes: Option<(String, u64)>,
    /// The timeline that a standby is replaying; `None` if not determined yet.
    pub(crate) replay: Option<Replay>,
    /// The evidence that a standby does not have the primary's data.
    pub(crate) contradictions: Contradictions,
    /// Progress of a standby's WAL reception.
    pub(crate) reception: Reception,
    /// Progress of the standbys, as a primary sees it.
    pub(crate) confirmations: Confirmations,
    /// The causes of the last crash and of the last failed start.
    pub(crate) failures: Failures,
    /// True from the launch of a standby until a callback has reported its start. The recovery may
    /// outlast the operation.
    pub(crate) start_is_unreported: bool,
}

/// The end of the WAL that a standby had when its recovery started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldWal {
    /// The start time of the server.
    pub started: String,
    /// PID of the startup process.
    pub recovery_pid: u32,
    /// The LSN after the last record; `None` while the search is running.
    pub end: Option<Lsn>,
}

impl HeldWal {
    /// Returns true if both values refer to the same recovery.
    pub fn is_same_recovery(&self, other: &HeldWal) -> bool {
        (&self.started, self.recovery_pid) == (&other.started, other.recovery_pid)
    }
}

/// The newest timeline that a standby's replay is known to have entered.
#[derive(Clone, Debug)]
pub(crate) struct Replay {
    /// The start time of the postmaster and the PID of its startup process.
    pub(crate) recovery: (String, u32),
    pub(crate) timeline: u32,
    /// The replay LSN at which PostgreSQL last named the timeline.
    pub(crate) asked_at: Option<Lsn>,
}

impl Observed {
    /// Returns true if the postmaster admits no client because it is shutting down.
    pub(crate) fn is_shutting_down(&self) -> bool {
        self.stopping.as_ref().is_some_and(|postmaster| !postmaster.has_exited())
    }

    /// Returns true if the disk makes this server ineligible to lead. A primary continues with its
    /// existing segments.
    pub fn disk_prevents_leading(&self) -> bool {
        let recovers = self.sql.as_ref().is_some_and(|sql| sql.in_recovery);
        self.disk_hangs || recovers && self.lacks_segment
    }

    /// Returns the timeline on which no commit has been acknowledged yet, as all waited for a name
    /// that matches no standby. Clears the record, because the names are about to change.
    pub fn take_first_names(&mut self) -> Option<u32> {
        let shown = self.sql.as_ref().filter(|sql| self.names_unchanged_since_promotion(sql));
        let waits = shown.is_some_and(|sql| waits_for_nobody(&sql.synchronous_standby_names));
        self.first_names.take().filter(|_| waits).map(|(timeline, _)| timeline)
    }

    /// Returns true if every commit that the server in `sql` has acknowledged since its promotion
    /// was acknowledged under its current standby names.
    pub fn names_unchanged_since_promotion(&self, sql: &SqlFacts) -> bool {
        self.first_names.as_ref().is_some_and(|first| sql.has_first_names(first))
    }
}

#[derive(Default)]
pub struct PublishedState {
    /// The state while an operation runs; `None` if the observed state is published.
    pub doing: Option<(u64, PgState)>,
    /// The state while PostgreSQL is down and no operation is running.
    pub rest: PgState,
    /// The role of the local PostgreSQL, according to the last poll or operation.
    pub role: Role,
    /// The cause of the last retry delay; empty once the node leads or follows.
    pub failure: String,
    /// The most recently logged status message.
    pub sentence: String,
}

/// The most recently invoked callbacks.
#[derive(Default)]
pub struct CallbackState {
    /// The role passed to the last start or role change callback; `None` before the first.
    pub role: Option<Role>,
    /// True if `on_stop` has been invoked since the last start.
    pub stop: bool,
}

/// Progress of a bootstrap method that restores a cluster.
#[derive(Default)]
pub struct Creation {
    /// True if the cluster was created from existing data, so PostgreSQL had another role before.
    pub adopts: bool,
    /// True if the data directory holds a completed restore not yet published as the cluster.
    pub is_finished: bool,
    /// Progress of the restored cluster's recovery; `None` if no recovery is being awaited.
    pub recovery: Option<RecoveryProgress>,
}

#[derive(Default)]
pub struct SettingsState {
    /// Pending-restart settings by name, each an object with `old_value` and `new_value`.
    pub pending_restart: serde_json::Map<String, serde_json::Value>,
    /// True from a reload that changes the listen addresses until PostgreSQL is started on them.
    pub listens_elsewhere: bool,
    /// The postmaster arguments that are derived from the configuration.
    pub arguments: Vec<String>,
    /// PostgreSQL's configuration load time at the last query of pending-restart settings; empty if
    /// there has been no query yet or the last one failed.
    pub loaded: String,
    /// Settings that a standby must raise above the configured value: (name, configured, raised).
    pub raised: Vec<(String, String, String)>,
    /// Whether the operator's files set `synchronous_standby_names`, as of the last rendering.
    pub has_own_standby_names: Option<bool>,
    /// True if the last written files keep the restore_command of a formerly followed site.
    pub keeps_left_archive: bool,
    /// True if the last written files set `wal_init_zero = off` for the timeline of a new primary.
    pub skips_wal_zeroing: bool,
    /// The desired `synchronized_standby_slots` of this leader; `None` if no consumer waits for a
    /// standby or the value has not been computed yet.
    pub awaited_slots: Option<String>,
    /// The parameters that the PostgreSQL binary checked last, excluding the rejected ones; `None`
    /// before the first check.
    pub vetted: Option<Parameters>,
    /// The result of the last check of the settings and rules that were to be written.
    pub verdict: SettingsCheck,
}

/// The identity and flush state of the data directory's contents.
#[derive(Default)]
pub struct LocalCopy {
    /// The copy ID; 0 if the data directory has none.
    pub id: CopyId,
    /// True if the data was flushed after the build or rewind and no server has run on it since.
    pub is_flushed: bool,
}

#[derive(Default)]
pub struct HousekeepingState {
    /// Unclaimed replication slots, each with the time since which it has been unclaimed.
    pub orphans: Orphans,
    /// The permanent logical slots.
    pub logical: SlotMaintenance,
}

/// Housekeeping state for the logical slots.
#[derive(Default)]
pub struct SlotMaintenance {
    /// The cached slot record; `None` if not read yet.
    pub(in crate::node) known: Option<LogicalSlotTracker>,
    /// True while the state file is out of date because it could not be written.
    pub(in crate::node) is_unwritten: bool,
    /// The backoff and the last error of each step that has failed, by step and slot name.
    pub(in crate::node) failures: BTreeMap<(&'static str, String), (Backoff, Problem)>,
}

/// Per-minute history of each disk's free bytes, keyed by device number.
pub type FreeSpaceHistory = BTreeMap<u64, Trend>;

/// Versions of the replicated configuration.
#[derive(Default)]
pub struct Versions {
    /// The version in effect on this node; `None` if no configuration has been replicated.
    pub dynamic: Option<u64>,
    /// The version that was last applied to PostgreSQL, or attempted; `None` if there is none.
    pub applied: Option<u64>,
    /// The version in `patroni.dynamic.json`, and the ID of the copy to which it was written.
    pub saved: Option<(u64, u64)>,
    /// The record for other sites that housekeeping has last written to the files.
    pub site_record: Option<String>,
}

impl LocalState {
    /// Returns the reasons for a restart: changed settings, and as `server_version` another minor
    /// release that has been installed.
    pub(crate) fn pending_restart(&self) -> serde_json::Map<String, serde_json::Value> {
        let mut pending = self.settings.pending_restart.clone();
        let running = self.server.sql.as_ref().map(|sql| Version(sql.server_version));
        if let Some((old, new)) = running.zip(self.installed)
            && old != new
            && old.major() == new.major()
        {
            let change =
                serde_json::json!({"old_value": old.to_string(), "new_value": new.to_string()});
            pending.insert("server_version".into(), change);
        }
        pending
    }

    /// Returns the last poll of the remote of a standby cluster, or else of the peers.
    pub(crate) fn other_site(&self, dynamic: &Dynamic) -> Option<RemoteFacts> {
        if dynamic.standby_cluster.is_some() { self.remote.clone() } else { self.peer.report() }
    }

    /// Returns true while an operation is stopping or restarting PostgreSQL.
    pub(crate) fn is_stopping(&self) -> bool {
        matches!(self.shown.doing, Some((_, PgState::Stopping | PgState::Restarting)))
    }

    /// Returns this node's phase, derived from the state of its flow.
    pub fn phase(&self) -> Phase {
        self.node_state.map(status::phase).unwrap_or_default()
    }
}

/// Progress and output of a replica method.
#[derive(Clone, Debug, Default)]
pub struct CopyOutput {
    /// The most recently reported progress.
    pub seen: CopyProgress,
    /// The last lines of the method's output, oldest first.
    pub lines: Vec<String>,
    /// The bytes that a delta copy has received, or `None` for another method.
    pub bytes_fetched: Option<u64>,
}

#[cfg(test)]
mod tests;
