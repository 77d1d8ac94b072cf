//! The facts that the released `Facts` cannot get as fields.
use serde::{Deserialize, Serialize};

use super::candidacy::Candidacy;
use super::contradiction::Contradictions;
use super::failure::Failure;
use super::outage::{self, Outage};
use super::remote_activity::Activity;
use super::slot_gap::SlotGap;
use super::wait::{CommandReport, WaitingFlow};
use crate::cluster::failover::bounds::saved::{HandoverPoint, SavedPosition};
use crate::cluster::progress::StepReport;
use crate::cluster::slots::retention::Space;
use crate::cluster::standby_cluster::hold;
use crate::postgres::wal::lsn::Lsn;

/// The newer part of a member's report. [`FactAdditions::of`] returns it.
///
/// The fields are transmitted next to those of `Facts`. An earlier version ignores them and does
/// not send them, so each default must mean "unknown".
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct FactAdditions {
    /// Why the daemon could not use its Raft disk, in the last report before it exits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_reason: Option<String>,
    /// Whether the member's configuration differs from its record in the replicated state. The
    /// consensus sets it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_outdated_record: bool,
    /// The number of reloads of the member's configuration file, while the cluster does not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reloads: Option<u64>,
    /// The file system of pg_wal, while a slot retains WAL from before the last checkpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wal_space: Option<Space>,
    /// The evidence that this member or another standby does not have the primary's data.
    #[serde(skip_serializing_if = "Contradictions::is_empty")]
    pub contradictions: Contradictions,
    /// The timeline and the end of the WAL in pg_wal, on the last lease holder while its server is
    /// down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wal_end: Option<(u32, Lsn)>,
    /// The primary's position that an earlier daemon has saved, until a primary reports its own.
    /// The consensus sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub saved_position: Option<SavedPosition>,
    /// The point of the handover by which this site became the primary site. The consensus sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub handover: Option<HandoverPoint>,
    /// Whether the promotion of this standby cluster is held. The consensus sets it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promotion_hold: Option<hold::Record>,
    /// What the standbys of the other site show to a standby leader that finds no primary there.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remote_activity: Option<Activity>,
    /// Whether a primary that `standby_cluster.host` lacks has answered the last poll.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unlisted_primary_responds: bool,
    /// Whether the member must poll `peer_cluster` before it starts a primary, because it has seen
    /// no leader in service since its start or a loss of the majority. The consensus sets it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub awaits_leader: bool,
    /// The long step that the member is running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<StepReport>,
    /// The flow that has been in one waiting state for long.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_flow: Option<WaitingFlow>,
    /// The external commands that have been running for long, the oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub commands: Vec<CommandReport>,
    /// The clients or the process that a planned stop waits for, such as `replica "pg2"`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shutdown_waits_for: Option<String>,
    /// The symptoms because of which the clients of the running server cannot work.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "outage::known")]
    pub outages: Vec<Outage>,
    /// The error that keeps the member out of service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<Failure>,
    /// Whether this primary's synchronous standbys have stopped confirming its WAL.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lacks_confirmation: bool,
    /// The number of sessions whose commits have waited for a standby for seconds. Only a primary
    /// with `synchronous_standby_names` reports it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting_commits: Option<u32>,
    /// What the `standby` flow is doing, unless the standby is simply replicating.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub supervision: Option<String>,
    /// The SQLSTATE of `sql_failure`, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sqlstate: Option<String>,
    /// Why the last planned stop of PostgreSQL was not clean, for an hour after that stop.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unclean_stop: Option<String>,
    /// Why the member abandoned the last switchover, for an hour after that switchover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub abandoned_switchover: Option<String>,
    /// The leader's physical slots whose clients could not continue from this replica.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub slot_gaps: Vec<SlotGap>,
    /// The permanent slots whose clients this daemon has seen disconnect within `member_slots_ttl`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub disconnected_slots: Vec<String>,
    /// The member's prospects in a Raft election, while it has had no quorum for `ttl`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub candidacy: Option<Candidacy>,
    /// The first segment that a stopped or former primary has not archived, and their number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unarchived_wal: Option<(String, usize)>,
    /// The newest timeline whose leader is known to have archived all histories up to its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archived_histories: Option<u32>,
    /// The newest timeline that a server is known to have begun without a grant, as in a manual
    /// promotion. The consensus sets it until a later timeline is reserved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreserved_timeline: Option<u32>,
    /// True if a write to the Raft log has been pending for `ttl`. The member cannot apply a grant.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub raft_log_hangs: bool,
}
