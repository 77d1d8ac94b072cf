//! The body of `GET /patroni` and of every health check.
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::cluster::Remote;
use super::is_default;
use crate::cluster::facts::BuildProgress;
use crate::cluster::progress::StepReport;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Status {
    pub state: String,
    #[serde(skip_serializing_if = "is_default")]
    pub postmaster_start_time: Option<String>,
    pub role: String,
    #[serde(skip_serializing_if = "is_default")]
    pub server_version: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    pub xlog: Option<Xlog>,
    #[serde(skip_serializing_if = "is_default")]
    pub sync_standby: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub quorum_standby: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub timeline: Option<u32>,
    #[serde(skip_serializing_if = "is_default")]
    pub replication_state: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub replication: Vec<Sender>,
    #[serde(skip_serializing_if = "is_default")]
    pub cluster_unlocked: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub pause: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub failsafe_mode_is_active: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub dcs_last_seen: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub tags: Value,
    #[serde(skip_serializing_if = "is_default")]
    pub site: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub database_system_identifier: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub pending_restart: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub pending_restart_reason: Map<String, Value>,
    /// `None` if the body is not a status.
    pub patroni: Option<Identity>,
    #[serde(skip_serializing_if = "is_default")]
    pub scheduled_restart: Option<Value>,
    #[serde(skip_serializing_if = "is_default")]
    pub watchdog_failed: bool,
    /// `None` in a response of Patroni.
    pub surus: Option<Extension>,
}

/// The WAL positions of a server.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Xlog {
    Primary {
        location: u64,
    },
    Standby {
        received_location: Option<u64>,
        replayed_location: Option<u64>,
        replayed_timestamp: Option<String>,
        paused: Option<bool>,
    },
}

/// A row of `pg_stat_replication`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sender {
    pub usename: Option<String>,
    pub application_name: String,
    pub client_addr: Option<String>,
    pub state: Option<String>,
    pub sync_state: Option<String>,
    pub sync_priority: Option<i32>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Identity {
    pub version: String,
    pub scope: String,
    pub name: String,
}

/// The part of the body that Patroni does not have.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Extension {
    pub version: String,
    pub node_state: String,
    pub sentence: String,
    #[serde(skip_serializing_if = "is_default")]
    pub lease_deadline_ms: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    pub failsafe: Option<Value>,
    #[serde(skip_serializing_if = "is_default")]
    pub standby: Option<Remote>,
    #[serde(skip_serializing_if = "is_default")]
    pub watchdog: Option<Value>,
    #[serde(skip_serializing_if = "is_default")]
    pub cluster_id: String,
    #[serde(skip_serializing_if = "is_default")]
    pub joining: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub witness: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub sql_failure: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    pub recovery: Value,
    /// `recovery_min_apply_delay` while replay is waiting for it, otherwise 0.
    #[serde(skip_serializing_if = "is_default")]
    pub apply_delay_ms: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub initialize_failure: Value,
    #[serde(skip_serializing_if = "is_default")]
    pub build: Option<BuildProgress>,
    #[serde(skip_serializing_if = "is_default")]
    pub step: Option<StepReport>,
}
