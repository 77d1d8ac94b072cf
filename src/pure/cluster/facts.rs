//! The facts that a node reports about itself. They are soft state that is sent by gossip and never
//! stored in the Raft log.
pub mod candidacy;
pub mod contradiction;
mod data_directory;
mod derived;
pub mod failure;
pub mod outage;
pub mod peer_poll;
pub mod poll_sequence;
pub(super) mod pooler;
pub mod promotion_hold;
pub mod remote_activity;
pub mod slot_copies;
pub mod slot_gap;
pub mod sql;
pub mod unlogged_rows;
pub mod wait;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::backups::summary::Summary;
use super::diverged_wal::saved::SavedWal;
use super::encryption::TlsFacts;
use super::failover::last_leader::LastLeader;
use super::progress::StepReport;
use super::slots::retention::Space;
use super::sort_order::OrderReport;
use super::state::CopyId;
use super::{Millis, RaftId};
use crate::config::Tags;
use crate::postgres::guc::recovery_target::RecoveryProgress;
use crate::postgres::state::{PgState, Role};
use crate::postgres::wal::archiving::progress::Progress;
use crate::postgres::wal::lsn::Lsn;
use crate::problem::Problem;
use crate::shared::Shared;
use contradiction::Contradictions;
use failure::Failure;
use outage::{Component, Outage};
use pooler::PoolerFacts;
use remote_activity::Activity;
use slot_copies::{CopyState, SlotCopies};
use slot_gap::SlotGap;
use sql::{SqlFacts, SqlFailure};
use unlogged_rows::UnloggedRows;
use wait::{CommandReport, WaitingFlow};

pub use data_directory::DataDirectory;
pub use derived::Derived;

/// A node's latest report about itself. The receiver records its arrival time.
///
/// A member of an earlier version does not send a new field. Such a field therefore needs a default
/// that means "unknown", and is omitted while it has that default.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Facts {
    /// The sender's Raft ID.
    pub raft_id: RaftId,
    pub name: String,
    /// Sequence number, which increases with every report from the sender. 0 before the first.
    pub serial: u64,
    /// The arbiter's polling round that this report responds to, or 0 if there is none.
    pub round: u64,
    /// False for a witness, which is a node without PostgreSQL.
    pub has_postgres: bool,
    /// The PostgreSQL state, as in Patroni.
    pub state: PgState,
    /// The server's role at its last response, start or stop. Initially [`Role::Uninitialized`].
    pub role: Role,
    /// Whether a postmaster is running in this data directory.
    pub postmaster_alive: bool,
    /// The contents of the data directory.
    pub data: DataDirectory,
    /// The copy ID of the data directory, or 0 if it has none.
    #[serde(default)]
    pub copy: CopyId,
    /// The result of the monitoring query, or `None` while PostgreSQL does not respond.
    pub sql: Option<SqlFacts>,
    /// Why the monitoring query failed although PostgreSQL accepts connections, if it did.
    #[serde(default)]
    pub sql_failure: Option<SqlFailure>,
    /// Patroni's `proxy_url`: the connection pooler in front of this PostgreSQL, if there is one.
    #[serde(default)]
    pub proxy_url: Option<String>,
    /// The member's PgBouncer and the leader's hold. `None` if there is neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pooler: Option<Box<PoolerFacts>>,
    /// The effective tags (`nofailover`, `failover_priority`, `clonefrom`, …).
    pub tags: Tags,
    /// Settings that are pending a restart, by name, with their old and new values.
    pub pending_restart: Map<String, Value>,
    /// The version of the dynamic configuration that `pending_restart` reflects, or 0 if unknown.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub config_version: u64,
    /// Whether the watchdog is required but unusable.
    pub watchdog_failed: bool,
    /// The ttl of the `bootstrap` section in ms, or `None` if this node cannot create a cluster.
    pub bootstrap_ttl_ms: Option<u64>,
    /// Whether this node's configuration creates the cluster as a standby cluster.
    #[serde(default)]
    pub begins_as_standby: bool,
    /// Whether existing data is set up as the leader of that standby cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_remote: bool,
    /// Why the configuration of existing data is unknown, so that its adoption must wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adoption_obstacle: Option<Box<Problem>>,
    /// The state of the `node` flow, for display only. Decisions use `phase`.
    pub node_state: String,
    /// The node's activity, as far as it affects the decisions of other nodes.
    #[serde(default)]
    pub phase: Phase,
    /// The status message of the last HA loop iteration, for display only.
    pub sentence: String,
    /// Progress of the replica build, or `None` if none is in progress.
    pub build: Option<Box<BuildProgress>>,
    /// Progress of a restored cluster's recovery, or `None` if none is in progress.
    #[serde(default)]
    pub recovery: Option<Box<RecoveryProgress>>,
    /// Whether a bootstrap method or the operator has restored data that is not a cluster yet.
    #[serde(default)]
    pub restored: bool,
    /// A standby leader's last poll of the remote server, or the last poll of `peer_cluster`.
    #[serde(default)]
    pub remote: Option<Box<RemoteFacts>>,
    /// Patroni's `scheduled_restart` with its time and conditions, if a restart is scheduled.
    pub scheduled_restart: Option<Value>,
    /// Whether a clean shutdown of the daemon has started.
    pub leaving: bool,
    /// Whether the pause is in effect on this node: it has applied the entry and, if it is the
    /// leader, its guard has no deadline.
    #[serde(default)]
    pub paused: bool,
    /// Wall-clock time (ISO 8601) at which `pre_promote` failed, if it did within the last ttl.
    #[serde(default)]
    pub pre_promote_failed: Option<String>,
    /// Whether the storage has an outage, or a standby has no space for another WAL segment.
    #[serde(default)]
    pub disk_hangs: bool,
    /// Whether the server has any other outage. `outages` has the symptoms.
    #[serde(default)]
    pub postmaster_hangs: bool,
    /// Number of logical slots whose consumers could continue on this node.
    #[serde(default)]
    pub logical_slots_ready: usize,
    /// The state of each logical slot that needs copies. `None` if the node knows of none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slot_copies: Option<Box<SlotCopies>>,
    /// Index of the entry that ended the last lease whose holder this standby deliberately detached
    /// from, or 0 if none. Its position includes everything that it confirmed to that leader.
    #[serde(default)]
    pub detached_at: u64,
    /// The timeline of this member's last promotion if that promotion failed, otherwise 0.
    #[serde(default)]
    pub failed_timeline: u32,
    /// SHA-256 fingerprint (hexadecimal) of the REST API's self-signed certificate. `None` if it
    /// presents another certificate or none.
    #[serde(default)]
    pub certificate: Option<String>,
    /// The slowest durable Raft log write since the daemon started, in µs, or 0 if unknown.
    #[serde(default)]
    pub log_write_us_max: u64,
    /// How long the node had been in `node_state` when it sent this report.
    #[serde(default)]
    pub phase_ms: Millis,
    /// Notices for the member list: what the node dropped, what a pause prevents, and an outage.
    #[serde(default)]
    pub remarks: Vec<String>,
    /// Version of Surus that the node runs.
    pub version: String,
    /// Why the daemon could not use its Raft disk, in the last report before it exits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_reason: Option<String>,
    /// The number of reloads of the member's configuration file, while the cluster does not exist.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reloads: Option<u64>,
    /// The file system of pg_wal, while a slot retains WAL from before the last checkpoint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wal_space: Option<Space>,
    /// The evidence that this member or another standby does not have the primary's data.
    #[serde(default, skip_serializing_if = "Contradictions::is_empty")]
    pub contradictions: Contradictions,
    /// The timeline and the end of the WAL in pg_wal, on the last lease holder while its server is
    /// down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wal_end: Option<(u32, Lsn)>,
    /// What the standbys of the other site show to a standby leader that finds no primary there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote_activity: Option<Activity>,
    /// Whether a primary that `standby_cluster.host` lacks has answered the last poll.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unlisted_primary_responds: bool,
    /// The long step that the member is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<StepReport>,
    /// The flow that has been in one waiting state for long.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_flow: Option<WaitingFlow>,
    /// The external commands that have been running for long, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<CommandReport>,
    /// The clients or the process that a planned stop waits for, such as `replica "pg2"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shutdown_waits_for: Option<String>,
    /// The symptoms because of which the clients of the running server cannot work.
    #[serde(default, skip_serializing_if = "Vec::is_empty", deserialize_with = "outage::known")]
    pub outages: Vec<Outage>,
    /// The error that keeps the member out of service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    /// Whether this primary's synchronous standbys have stopped confirming its WAL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_confirmation: bool,
    /// The number of sessions whose commits have waited for a standby for seconds. Only a primary
    /// with `synchronous_standby_names` reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_commits: Option<u32>,
    /// What the `standby` flow is doing, unless the standby is simply replicating.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub supervision: Option<String>,
    /// The SQLSTATE of `sql_failure`, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sqlstate: Option<String>,
    /// Why the last planned stop of PostgreSQL was not clean, for an hour after that stop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unclean_stop: Option<String>,
    /// Why the member abandoned the last switchover, for an hour after that switchover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abandoned_switchover: Option<String>,
    /// The leader's physical slots whose clients could not continue from this replica.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slot_gaps: Vec<SlotGap>,
    /// The permanent slots whose clients this daemon has seen disconnect within `member_slots_ttl`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disconnected_slots: Vec<String>,
    /// The first segment that a stopped or former primary has not archived, and their number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unarchived_wal: Option<(String, usize)>,
    /// The newest timeline whose leader is known to have archived all histories up to its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archived_histories: Option<u32>,
    /// What the member knows about the archived segments.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive_progress: Option<Box<Progress>>,
    /// Whether a primary's unlogged tables have rows. Other members do not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unlogged_rows: Option<UnloggedRows>,
    /// The member's part in the TLS that Surus enables for PostgreSQL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Box<TlsFacts>>,
    /// How the running server sorts text. `None` if that is unknown, or if no collation in use
    /// depends on the host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sort_order: Option<Box<OrderReport>>,
    /// The diverged WAL that the member has saved. `None` if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved_wal: Option<Shared<Vec<SavedWal>>>,
    /// What the leader knows about the backups. `None` on other members, and without a listing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backups: Option<Shared<Summary>>,
    /// The facts that the consensus adds. Their keys are at the top level of the JSON object.
    #[serde(flatten)]
    pub derived: Derived,
}

impl Facts {
    /// Returns the state of a logical slot on this node, if the node reports it.
    pub(crate) fn slot_copy(&self, name: &str) -> Option<CopyState> {
        self.slot_copies.as_ref()?.0.get(name).copied()
    }

    /// Returns the member's saves of diverged WAL.
    pub(crate) fn saves(&self) -> &[SavedWal] {
        self.saved_wal.as_deref().map_or(&[], Vec::as_slice)
    }

    /// Completes a driver's observations with what the consensus has added to the node's last
    /// `published` report. Both drivers use the result for the node's own decisions.
    pub fn completed_from(mut self, published: Option<&Facts>) -> Facts {
        let Some(published) = published else { return self };
        self.derived = published.derived.clone();
        if let (Some(sql), Some(previous)) = (&mut self.sql, &published.sql) {
            sql.carry_over_waits(previous);
        }
        self
    }

    /// Returns true if a change of this primary may lose the rows of an unlogged table.
    pub(crate) fn has_unlogged_rows(&self) -> bool {
        self.unlogged_rows.is_some_and(|rows| rows.may_exist)
    }

    /// Returns true if PostgreSQL is running but serves no clients, or only reads, because of an
    /// outage.
    pub fn hangs(&self) -> bool {
        self.has_outage(Component::Storage) || self.has_outage(Component::Server)
    }

    /// Returns true if the member reports an outage of this component.
    pub(crate) fn has_outage(&self, component: Component) -> bool {
        self.outages.iter().any(|it| it.symptom.component() == component)
            || match component {
                Component::Storage => self.disk_hangs,
                Component::Server => self.postmaster_hangs,
            }
    }

    /// Returns true if PostgreSQL is up. A refused login of Surus, or a slow query, does not count
    /// against the server.
    pub(crate) fn responds(&self) -> bool {
        self.sql.is_some() || self.sql_failure.is_some()
    }

    /// Returns true if a new client can log in and work. A standby serves reads without writing to
    /// its disk.
    pub(crate) fn serves(&self) -> bool {
        let is_standby = self.sql.as_ref().is_some_and(|sql| sql.in_recovery);
        self.responds()
            && !self.has_outage(Component::Server)
            && (is_standby || !self.has_outage(Component::Storage))
    }

    /// Returns what remains of this report once it has expired: the member's identity, its copy ID
    /// and its tags. The member is then treated as not running.
    pub(crate) fn expired(&self) -> Facts {
        Facts {
            raft_id: self.raft_id,
            name: self.name.clone(),
            has_postgres: self.has_postgres,
            copy: self.copy,
            tags: self.tags.clone(),
            ..Facts::default()
        }
    }

    /// Returns the node's WAL position as the leader of this epoch. The position is unknown unless
    /// the server is writable.
    pub fn as_leader(&self, epoch: u64) -> LastLeader {
        let writes = self.sql.as_ref().filter(|sql| !sql.in_recovery);
        let position = |sql: &SqlFacts| (sql.timeline, sql.flush_lsn, sql.left);
        let (on, at, left) = writes.map(position).unwrap_or_default();
        LastLeader { epoch, on, at, left }
    }
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// A node's activity, as far as it affects the decisions of other nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// No activity that is relevant to other nodes.
    #[default]
    Idle,
    Initialising,
    Building,
    /// The operator requested a reinitialize, and the old data is about to be removed.
    Rebuilding,
    Restarting,
    /// Restarting a primary that crashed.
    Recovering,
    Promoting,
    Demoting,
    Rejoining,
    Leading,
    LeadingStandby,
    Following,
}

impl Phase {
    /// Returns Patroni's name for the task in progress, which prevents another task from starting.
    pub fn task(self) -> Option<&'static str> {
        Some(match self {
            Phase::Initialising => "bootstrap",
            Phase::Building | Phase::Rebuilding => "reinitialize",
            Phase::Restarting | Phase::Recovering => "restart",
            Phase::Promoting => "promote",
            Phase::Demoting => "demote",
            Phase::Rejoining => "rejoin",
            Phase::Idle | Phase::Leading | Phase::LeadingStandby | Phase::Following => return None,
        })
    }

    /// Returns true if PostgreSQL is in service on this node, as a primary or as a standby.
    pub fn serves(self) -> bool {
        matches!(self, Phase::Leading | Phase::LeadingStandby | Phase::Following)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BuildProgress {
    /// Name of the method in `create_replica_methods`, or `basebackup`.
    pub method: String,
    /// Position of the method in the list, starting at 1.
    pub method_number: u32,
    /// Number of methods that are tried in order.
    pub methods: u32,
    /// Number of the current pass through all methods, starting at 1.
    pub attempt: u32,
    /// Name of the source member, or empty if the method needs none.
    pub source: String,
    /// A description of the current step.
    pub phase: String,
    pub bytes_done: u64,
    /// Total size in bytes, or 0 while it is unknown.
    pub bytes_total: u64,
    /// The bytes that a delta copy has received, or `None` for another method. In a delta copy,
    /// `bytes_done` counts the compared bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_fetched: Option<u64>,
    /// Current throughput, or 0 while it is unknown.
    pub bytes_per_second: u64,
    /// Estimated seconds until completion, or `None` while the size or the throughput is unknown.
    pub eta_s: Option<u64>,
    /// The last lines of the method's output, oldest first.
    pub last_lines: Vec<String>,
    /// The last error message, or empty if nothing has failed.
    pub problem: String,
    /// Seconds until the next pass through the methods or the next attempt to start the copied
    /// data. `None` if neither is pending.
    pub next_attempt_s: Option<u64>,
}

impl Facts {
    /// Returns true if the member must never be promoted: it has `nofailover`, or a
    /// `failover_priority` of zero or less.
    pub fn nofailover(&self) -> bool {
        self.tags.nofailover()
    }

    /// Returns the member's site, if it has one. An expired report keeps it.
    pub fn site(&self) -> Option<&str> {
        self.tags.site()
    }

    pub fn failover_priority(&self) -> i64 {
        self.tags.failover_priority()
    }

    /// Returns true if PostgreSQL is running and can commit, according to the monitoring query. If
    /// the server accepts connections but the query fails, its last response or its control file
    /// decides, because a busy server or a changed password does not lock out other clients.
    pub fn is_writable(&self) -> bool {
        let primary = match &self.sql {
            Some(sql) => !sql.in_recovery,
            None => {
                self.sql_failure.is_some() && self.postmaster_alive && self.role == Role::Primary
            }
        };
        self.state == PgState::Running && primary
    }

    /// Returns true if the server is in recovery or accepts no connections. A login or a query that
    /// fails is no evidence of that.
    pub(crate) fn rejects_writes(&self) -> bool {
        self.sql.as_ref().map_or(self.sql_failure.is_none(), |sql| sql.in_recovery)
    }
}

/// The result of one poll of a standby cluster's remote server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RemoteFacts {
    /// The address that was polled, as formatted by `StandbyCluster::address`.
    pub address: String,
    /// Version of the configuration that was in effect at the time.
    pub config_version: u64,
    /// The `host:port` that responded, preferring a writable host. `None` if no host responded.
    pub answered_by: Option<String>,
    /// The system identifier in decimal, or empty if no host responded.
    pub system_identifier: String,
    /// The remote timeline, or 0 if no host responded.
    pub timeline: u32,
    /// The end of the remote WAL, or zero if no host responded.
    pub position: Lsn,
    /// `server_version_num`, or 0 if no host responded.
    pub server_version: u32,
    /// Whether the remote is out of recovery, so clients could commit. `None` if no host responded.
    pub accepts_writes: Option<bool>,
    /// Error messages, the most severe first.
    pub problems: Vec<String>,
    /// 1 if this cluster's slot on the remote may be in use by another server, and
    /// [`SLOT_BUSY_POLLS`](crate::cluster::standby_cluster::remote::SLOT_BUSY_POLLS) once that is confirmed.
    #[serde(default)]
    pub slot_busy_looks: u8,
    /// In a primary cluster, the polls of the learned peers. The other fields then describe
    /// `peer_cluster`, and have their defaults if that is not set.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peers: Vec<peer_poll::PeerPoll>,
}

#[cfg(test)]
mod tests;
