//! A node's description of itself to the others: soft state, gossip, never a log entry.
mod data_directory;
pub mod poll_sequence;
pub mod sql;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::failover::last_leader::LastLeader;
use super::state::CopyId;
use super::{Millis, RaftId};
use crate::config::Tags;
use crate::postgres::guc::recovery_target::RecoveryProgress;
use crate::postgres::state::{PgState, Role};
use crate::postgres::wal::lsn::Lsn;
use sql::{SqlFacts, SqlFailure};

pub use data_directory::DataDirectory;

/// One node's latest description of itself. The receiver notes the time at which it arrived.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Facts {
    /// The sender's id in Raft.
    pub raft_id: RaftId,
    /// The sender's configured `name`.
    pub name: String,
    /// Number of this description: grows with every one that the sender makes, 0 before the first.
    pub serial: u64,
    /// The arbiter's round of questions that this answers; 0: none.
    pub round: u64,
    /// False for a witness: a node without PostgreSQL.
    pub has_postgres: bool,
    /// Patroni's state of this PostgreSQL.
    pub state: PgState,
    /// Its role, by its last answer, start or stop; [`Role::Uninitialized`] before the first.
    pub role: Role,
    /// A postmaster of this data directory is alive.
    pub postmaster_alive: bool,
    /// Content of the data directory.
    pub data: DataDirectory,
    /// Number of the copy that lies there; 0: it has none.
    #[serde(default)]
    pub copy: CopyId,
    /// Answer of the monitoring query; `None` while PostgreSQL does not answer.
    pub sql: Option<SqlFacts>,
    /// The reason why a PostgreSQL that accepts connections gave no answer; `None`: there is none.
    #[serde(default)]
    pub sql_failure: Option<SqlFailure>,
    /// Patroni's `proxy_url`: a connection pool beside this PostgreSQL; `None`: there is none.
    #[serde(default)]
    pub proxy_url: Option<String>,
    /// Tags that are in force (`nofailover`, `failover_priority`, `clonefrom`, …).
    pub tags: Tags,
    /// Settings that wait for a restart: name → old and new value.
    pub pending_restart: Map<String, Value>,
    /// The watchdog is required and cannot be used.
    pub watchdog_failed: bool,
    /// The ttl in ms of the `bootstrap` section; `None`: this node cannot create a cluster.
    pub bootstrap_ttl_ms: Option<u64>,
    /// By this node's file the cluster begins as a standby of another one.
    #[serde(default)]
    pub begins_as_standby: bool,
    /// The state of the flow `node`, for people; decisions go by `phase`.
    pub node_state: String,
    /// The node's activity, as far as others decide by it.
    #[serde(default)]
    pub phase: Phase,
    /// The HA cycle's one sentence, for people.
    pub sentence: String,
    /// Progress of the replica build; `None`: none is under way.
    pub build: Option<Box<BuildProgress>>,
    /// Progress of a restored cluster's recovery; `None`: none is under way.
    #[serde(default)]
    pub recovery: Option<Box<RecoveryProgress>>,
    /// True while the data restored by a bootstrap method is not a cluster yet.
    #[serde(default)]
    pub restored: bool,
    /// The last poll of the remote; `None` unless this node leads a standby cluster.
    #[serde(default)]
    pub remote: Option<Box<RemoteFacts>>,
    /// Patroni's `scheduled_restart`: its time and conditions; `None`: none is scheduled.
    pub scheduled_restart: Option<Value>,
    /// True from the beginning of an orderly stop.
    pub leaving: bool,
    /// The node acts as in a pause: it has applied the entry and, where it leads, its guard has no deadline.
    #[serde(default)]
    pub paused: bool,
    /// Wall clock, ISO 8601, at which its `pre_promote` failed; `None`: it did not within the last ttl.
    #[serde(default)]
    pub pre_promote_failed: Option<String>,
    /// A write to the disk under its data directory has been waiting for longer than the ttl.
    #[serde(default)]
    pub disk_hangs: bool,
    /// A new client of its postmaster has been waiting for any answer for longer than the ttl.
    #[serde(default)]
    pub postmaster_hangs: bool,
    /// Number of permanent logical slots whose consumers could go on here.
    #[serde(default)]
    pub logical_slots_ready: usize,
    /// Index of the entry that ended the last lease whose leader this standby has stopped streaming from, by its
    /// own decision; 0: none did. What it has confirmed to that leader is part of its position.
    #[serde(default)]
    pub detached_at: u64,
    /// The timeline that its last promotion was to begin, if that failed; 0: it did not.
    #[serde(default)]
    pub failed_timeline: u32,
    /// How far it remembers the last leader to have been. The consensus fills it in.
    #[serde(default)]
    pub last_leader: LastLeader,
    /// SHA-256 (hexadecimal) of the certificate that its REST interface made itself; `None`: it shows another, or none.
    #[serde(default)]
    pub certificate: Option<String>,
    /// Duration of the slowest durable write of its Raft log since its daemon started, in µs; 0: it is unknown.
    #[serde(default)]
    pub log_write_us_max: u64,
    /// Time in ms for which it had been in `node_state` when it sent this; 0 from an older version.
    #[serde(default)]
    pub phase_ms: Millis,
    /// Sentences for the list of members: what it has dropped lately, and what it cannot do in a pause.
    #[serde(default)]
    pub remarks: Vec<String>,
    /// True if the node has had no contact with a Raft majority for `ttl`. The consensus sets it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_quorum: bool,
    /// Version of Surus that the node runs.
    pub version: String,
}

impl Facts {
    /// Its PostgreSQL runs, and serves no client or only reads.
    pub fn hangs(&self) -> bool {
        self.disk_hangs || self.postmaster_hangs
    }

    /// Returns what remains of this report once it has expired: the identity of the member and of
    /// its copy, and its tags. The member then counts as not running.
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

    /// How far it is as the leader of this epoch; unknown while it does not write.
    pub fn as_leader(&self, epoch: u64) -> LastLeader {
        let writes = self.sql.as_ref().filter(|sql| !sql.in_recovery);
        let heard = |sql: &SqlFacts| (sql.timeline, sql.flush_lsn, sql.left);
        let (on, at, left) = writes.map(heard).unwrap_or_default();
        LastLeader { epoch, on, at, left }
    }
}

/// A node's activity, as far as others decide by it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Nothing that others would have to know.
    #[default]
    Idle,
    Initialising,
    Building,
    /// The operator asked for a new copy; the old one is about to go.
    Rebuilding,
    Restarting,
    /// Starts a primary that crashed.
    Recovering,
    Promoting,
    Demoting,
    Rejoining,
    Leading,
    LeadingStandby,
    Following,
}

impl Phase {
    /// Patroni's name of a task that forbids another one.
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

    /// PostgreSQL here is in service, as a primary or as a standby.
    pub fn serves(self) -> bool {
        matches!(self, Phase::Leading | Phase::LeadingStandby | Phase::Following)
    }
}

/// Progress of a replica build.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BuildProgress {
    /// Name of the method in `create_replica_methods`, or `basebackup`.
    pub method: String,
    /// Place of the method, from 1.
    pub method_number: u32,
    /// Number of methods that are tried in turn.
    pub methods: u32,
    /// The round of all methods, from 1.
    pub attempt: u32,
    /// Name of the member that is copied from; empty where the method needs none.
    pub source: String,
    /// The step that is under way, in words.
    pub phase: String,
    /// Bytes that are in the copy already.
    pub bytes_done: u64,
    /// Size of the whole copy in bytes; 0 while it is unknown.
    pub bytes_total: u64,
    /// Present speed; 0 while it is unknown.
    pub bytes_per_second: u64,
    /// Estimated seconds until the copy is complete; `None` while the total or the speed is unknown.
    pub eta_s: Option<u64>,
    /// The last lines that the method printed, oldest first.
    pub last_lines: Vec<String>,
    /// The last failure in one sentence; empty while nothing has failed.
    pub problem: String,
    /// Seconds until the next round of methods, or start on a copy that is there; `None`: neither is waited for.
    pub next_attempt_s: Option<u64>,
}

impl Facts {
    /// `nofailover`, or a failover_priority of zero or less: never promoted.
    pub fn nofailover(&self) -> bool {
        self.tags.nofailover()
    }

    pub fn failover_priority(&self) -> i64 {
        self.tags.failover_priority()
    }

    /// PostgreSQL runs and can commit, by its own answer; where it accepts connections but has no answer for us,
    /// by its last one or its control file: a busy server and a changed password keep no client out.
    pub fn is_writable(&self) -> bool {
        let primary = match &self.sql {
            Some(sql) => !sql.in_recovery,
            None => {
                self.sql_failure.is_some() && self.postmaster_alive && self.role == Role::Primary
            }
        };
        self.state == PgState::Running && primary
    }
}

/// The result of one poll of the remote.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RemoteFacts {
    /// The remote that was polled, as `StandbyCluster::address` writes it.
    pub address: String,
    /// Version of the configuration that was in force then.
    pub config_version: u64,
    /// `host:port` that answered; of several the one that accepts writes. `None`: none answered.
    pub answered_by: Option<String>,
    /// Decimal digits; empty while no host answers.
    pub system_identifier: String,
    /// Its timeline; 0 while no host answers.
    pub timeline: u32,
    /// End of its WAL; zero while no host answers.
    pub position: Lsn,
    /// `server_version_num`; 0 while no host answers.
    pub server_version: u32,
    /// Out of recovery, so that a client could commit there; `None` while no host answers.
    pub accepts_writes: Option<bool>,
    /// Faults, one sentence each; the first is the gravest.
    pub problems: Vec<String>,
    /// Polls in a row that found our slot there in use by another server; counted up to
    /// [`SLOT_LOOKS`](super::remote::SLOT_LOOKS).
    #[serde(default)]
    pub slot_busy_looks: u8,
}

#[cfg(test)]
mod tests;
