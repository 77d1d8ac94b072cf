//! The body of `GET /cluster`.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::cutover::Progress;
use super::diagnosis::Diagnosis;
use super::is_default;
use crate::cluster::facts::BuildProgress;
use crate::cluster::progress::StepReport;
use crate::config::SafeDefaults;
use crate::config::{HostPort, Tags};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cluster {
    pub members: Vec<Row>,
    #[serde(skip_serializing_if = "is_default")]
    pub scheduled_switchover: Option<ScheduledSwitchover>,
    #[serde(skip_serializing_if = "is_default")]
    pub pause: bool,
    pub scope: String,
    /// The consequences of losing each site.
    #[serde(skip_serializing_if = "is_default")]
    pub sites: Vec<Value>,
    /// The default value in a response of Patroni.
    pub surus: Extension,
}

/// A member in Patroni's list.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Row {
    pub name: String,
    pub role: String,
    pub state: String,
    pub api_url: String,
    #[serde(skip_serializing_if = "is_default")]
    pub host: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub port: Option<u16>,
    #[serde(skip_serializing_if = "is_default")]
    pub timeline: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    pub pending_restart: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub pending_restart_reason: Map<String, Value>,
    #[serde(skip_serializing_if = "is_default")]
    pub scheduled_restart: Option<Value>,
    #[serde(skip_serializing_if = "is_default")]
    pub tags: Value,
    #[serde(skip_serializing_if = "is_default")]
    pub site: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub receive_lag: Option<Lag>,
    #[serde(skip_serializing_if = "is_default")]
    pub receive_lsn: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub replay_lag: Option<Lag>,
    #[serde(skip_serializing_if = "is_default")]
    pub replay_lsn: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub lag: Option<Lag>,
    #[serde(skip_serializing_if = "is_default")]
    pub lsn: Option<String>,
}

impl Row {
    pub fn is_leader(&self) -> bool {
        self.is_primary() || self.is_standby_leader()
    }

    pub fn is_primary(&self) -> bool {
        self.role == "leader"
    }

    pub fn is_standby_leader(&self) -> bool {
        self.role == "standby_leader"
    }

    pub fn nofailover(&self) -> bool {
        Tags::from(&self.tags).nofailover()
    }

    pub fn address(&self) -> Option<HostPort> {
        Some(HostPort { host: self.host.clone()?, port: self.port? })
    }
}

/// A number of bytes, or the text `unknown`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Lag {
    Bytes(u64),
    Unknown(Value),
}

impl Lag {
    pub fn bytes(lag: &Option<Lag>) -> Option<u64> {
        if let Some(Lag::Bytes(bytes)) = lag { Some(*bytes) } else { None }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScheduledSwitchover {
    pub at: String,
    #[serde(skip_serializing_if = "is_default")]
    pub from: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub to: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub site: Option<String>,
}

/// The part of the body that Patroni does not have.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Extension {
    /// The name of the responding member.
    pub node: String,
    /// The ID of the Raft group; empty until the responding member has joined.
    #[serde(skip_serializing_if = "is_default")]
    pub cluster_id: String,
    /// The system identifier; empty during the bootstrap, and `None` before it.
    pub initialize: Option<String>,
    pub quorum: Option<bool>,
    pub quorum_age_s: Option<u64>,
    pub votes: Votes,
    /// All members by name, including witnesses and those that are down.
    pub members: BTreeMap<String, MemberDetails>,
    #[serde(skip_serializing_if = "is_default")]
    pub switchover: Option<LeaderChange>,
    #[serde(skip_serializing_if = "is_default")]
    pub no_leader: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub no_leader_members: Option<Vec<MemberObstacle>>,
    #[serde(skip_serializing_if = "is_default")]
    pub no_leader_remedy: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub parallel_primaries: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub resume_waits_for: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub no_synchronous: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub no_synchronous_remedy: Option<String>,
    /// The values of the replication keys that the dynamic configuration does not set.
    #[serde(skip_serializing_if = "is_default")]
    pub defaults: Option<SafeDefaults>,
    /// The names of the leader's logical slots, except for temporary ones.
    #[serde(skip_serializing_if = "is_default")]
    pub logical_slots: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub rollout: Option<Rollout>,
    #[serde(skip_serializing_if = "is_default")]
    pub cutover: Option<Progress>,
    #[serde(skip_serializing_if = "is_default")]
    pub joining: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub standby: Option<Remote>,
    /// The addresses of each site that the cluster has learned.
    #[serde(skip_serializing_if = "is_default")]
    pub peers: Vec<Vec<String>>,
    #[serde(skip_serializing_if = "is_default")]
    pub initialize_failure: Option<FailedBootstrap>,
    /// The members that Patroni would not list, because they are down.
    pub silent_members: Vec<Row>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Votes {
    pub voters: usize,
    pub majority: usize,
    pub can_lose: usize,
    pub dead: Vec<String>,
    pub sentence: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberDetails {
    pub api_url: String,
    pub version: String,
    pub vote: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub witness: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub left: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub diagnosis: Option<Diagnosis>,
    /// `None` if the member has never reported, like the following fields.
    #[serde(skip_serializing_if = "is_default")]
    pub heard_s_ago: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    pub paused: Option<bool>,
    #[serde(skip_serializing_if = "is_default")]
    pub node_state: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub sentence: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub sql_failure: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub certificate: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub watchdog_failed: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub remarks: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub logical_slots_not_ready: usize,
    #[serde(skip_serializing_if = "is_default")]
    pub slots_without_copy: Vec<String>,
    /// The collations in use that the member sorts differently from the cluster's indexes.
    #[serde(skip_serializing_if = "is_default")]
    pub differing_collations: Vec<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub slots_need_restart: Option<Vec<String>>,
    #[serde(skip_serializing_if = "is_default")]
    pub recovery: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub build: Option<BuildProgress>,
    #[serde(skip_serializing_if = "is_default")]
    pub step: Option<StepReport>,
    /// The first segment that this former primary has not archived.
    #[serde(skip_serializing_if = "is_default")]
    pub unarchived_wal: Option<String>,
}

/// The current step of a leader change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaderChange {
    pub phase: String,
    pub since: Option<String>,
}

/// The reason why a member cannot be promoted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberObstacle {
    pub member: String,
    pub reason: String,
    pub lag_bytes: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rollout {
    pub state: String,
    pub version: u64,
    pub options: Value,
    pub done: Vec<String>,
    pub member: Option<String>,
    pub step: Option<String>,
    pub waiting_for: Option<String>,
    pub plan: Vec<Value>,
    pub reason: Option<String>,
}

/// The remote server of a standby cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Remote {
    pub remote: String,
    pub slot: Option<String>,
    pub problems: Vec<String>,
    #[serde(flatten)]
    pub answer: Option<RemoteAnswer>,
    #[serde(skip_serializing_if = "is_default")]
    pub handover_token: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub promotion_waits_for: Option<String>,
    /// The version of the configuration while the promotion is held. Each hold has a new version.
    #[serde(skip_serializing_if = "is_default")]
    pub promotion_hold: Option<u64>,
}

impl Remote {
    pub fn accepts_writes(&self) -> Option<bool> {
        self.answer.as_ref()?.accepts_writes
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RemoteAnswer {
    pub answered_by: Option<String>,
    pub system_identifier: String,
    pub timeline: u32,
    pub server_version: u32,
    pub accepts_writes: Option<bool>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailedBootstrap {
    pub node: String,
    pub reason: String,
    pub attempts: u32,
    pub at: String,
}
