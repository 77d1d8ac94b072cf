//! Defines the replicated state: the contents of Patroni's DCS keys, the lease and the membership.
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::RaftId;
use super::cutover::{Cutover, DrillReport, PastSwitch};
use super::failover::data_loss::Loss;
use super::failover::phases::LeaderChange;
use super::failover::timelines::Timelines;
use super::membership::node_key::NodeKey;
use super::membership::tokens::IssuedToken;
use super::sort_order::RecordedOrder;
use super::standby_cluster::handover::Token;
use crate::config::SafeDefaults;
use crate::postgres::wal::lsn::Lsn;
use crate::shared::Shared;
use events::Event;
use lease_end::LeaseEnd;
use peers::Peers;
use rollout::RollingRestart;

pub mod apply;
pub mod command;
pub mod config_patch;
pub(crate) mod digest;
pub mod event_log;
pub mod events;
pub(crate) mod feature_level;
mod leadership;
pub mod lease_end;
mod member;
pub mod nesting;
pub mod peers;
pub(crate) mod rollout;
pub(crate) mod size_limits;

pub use leadership::{
    CopyId, Decision, FailoverRequest, Failsafe, Lease, MemberVerdict, Purpose, Sync,
};
pub use member::{Member, RejectedRemoval};

/// Everything the nodes have agreed on. Changed only by a [`command::Command`].
/// `stored/state.rs` declares the encoding of each field.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterState {
    /// Index of the last applied Raft log entry, including rejected commands.
    pub applied: u64,
    /// Members by Raft ID, including learners and witnesses.
    pub members: BTreeMap<RaftId, Member>,
    /// System identifier of the cluster, once it is initialized.
    pub initialize: Initialize,
    /// Number of the last lease grant, or 0 before the first. Never decreases.
    pub epoch: u64,
    /// The current leader lease. While it is `None`, no node may write.
    pub lease: Option<Lease>,
    /// The dynamic configuration as the operator wrote it. `None` before initialization.
    pub config: Option<Value>,
    /// Index of the entry that last changed `config`.
    pub config_version: u64,
    /// The last leader's WAL position, as last recorded in the Raft log.
    pub status: Status,
    /// The synchronous set. `None` if synchronous mode is off or no leader has named a set yet.
    pub sync: Option<Sync>,
    /// Index of the entry that last set `sync`, even if the value did not change.
    pub sync_version: u64,
    /// The history of the current timeline as far as leaders recorded it, oldest switch first.
    pub history: Vec<HistoryRow>,
    /// The parent and the switch point of each known timeline, including abandoned timelines.
    pub timelines: Timelines,
    /// The members that may lead next while `failsafe_mode` is on. `None` allows any member.
    pub failsafe: Option<Failsafe>,
    /// The pending switchover or failover request, if any.
    pub failover: Option<FailoverRequest>,
    /// The site to which that request restricts the candidates, if any.
    pub failover_site: Option<String>,
    /// True if the leader handed over for this request, or if there was no leader when it was made.
    /// Until the next grant, the request then overrides the limits of automatic failover (HA-2).
    /// False for a request that is waiting for its scheduled time, or whose leader failed first.
    pub failover_in_force: bool,
    /// True if the requested switchover is abandoned unless all poolers are drained.
    pub only_if_drained: bool,
    /// The most recent decisions, newest last, at most [`DECISIONS_MAX`]. Always includes the last
    /// decision that chose a leader.
    pub decisions: Vec<Decision>,
    /// The most recent leader changes with the times of their phases, newest last.
    pub leader_changes: Vec<LeaderChange>,
    /// WAL of previous leaders that their successors lacked, most recently updated last.
    pub losses: Vec<Loss>,
    /// Operator requests and membership changes, newest last, at most
    /// [`EVENTS_MAX`](event_log::EVENTS_MAX).
    pub events: Vec<Shared<Event>>,
    /// Wall-clock time at which each member joined, in ISO 8601. Empty until it is known. The
    /// initial members have no entry.
    pub member_since: BTreeMap<RaftId, String>,
    /// The last failed attempt to create the cluster. `None` once the cluster is initialized.
    pub initialize_failure: Option<InitializeFailure>,
    /// The remote that this cluster follows, or followed until `standby_cluster` was removed.
    pub standby: Option<Standby>,
    /// The newest timeline reserved for a leader, or 0 before the first. The reservation ensures
    /// that no timeline ID is used twice, even if an earlier leader started a timeline that no
    /// other member knows of.
    pub timeline: u32,
    /// The oldest timeline whose leader's position still limits data loss. WAL written before this
    /// cluster became a standby cluster is abandoned. Zero if it never was a standby cluster.
    pub binds_from: u32,
    /// The end of this cluster's WAL when it was demoted to a standby cluster, if it was.
    pub handover: Option<Token>,
    /// The active pause, or the pause whose end is waiting for the lease holder.
    pub pause: Option<Pause>,
    /// Index of the entry that started the last pause, or that withdrew the declaration that the
    /// leader is down during that pause. Zero if the cluster was never paused.
    pub last_pause: u64,
    /// IDs and names of the members whose requested removal the arbiter has not yet performed.
    pub removing: BTreeMap<RaftId, String>,
    /// The members in `removing` that are to be removed even though they are reachable.
    pub removing_alive: BTreeSet<RaftId>,
    /// The last removal that the arbiter rejected since the last request, if any.
    pub kept: Option<RejectedRemoval>,
    /// IDs that can never be members again, oldest first, at most [`REMOVED_MAX`].
    pub removed: Vec<RaftId>,
    /// Keys of removed members, oldest first, at most [`REMOVED_MAX`].
    pub revoked: Vec<NodeKey>,
    /// Join tokens, oldest first, including tokens that are no longer valid.
    pub tokens: Vec<IssuedToken>,
    /// Members that remain non-voting until the operator promotes them.
    pub without_vote: BTreeSet<RaftId>,
    /// The current or last rolling restart. `None` if there has never been one.
    pub rollout: Option<Box<RollingRestart>>,
    /// The current or last restore or major upgrade.
    pub cutover: Option<Shared<Cutover>>,
    /// The recent switches of all restores and major upgrades, oldest first.
    pub cutover_history: Option<Shared<Vec<PastSwitch>>>,
    /// The reports of the recent restore drills, oldest first.
    pub drills: Option<Shared<Vec<DrillReport>>>,
    /// The last end of a lease that was recorded.
    pub lease_end: Option<Shared<LeaseEnd>>,
    /// The other sites. `None` until this cluster learns the first one.
    pub peers: Option<Box<Peers>>,
    /// The defaults of the replication mode. `None` until every member runs 0.11.0.
    pub safe_defaults: Option<SafeDefaults>,
    /// The order in which the indexes were built. `None` until a collation that depends on the host
    /// is in use.
    pub sort_order: Option<Shared<RecordedOrder>>,
}

/// A pause. It lasts from the configuration change that requested it until the holder's guard has a
/// deadline again.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pause {
    /// Index of the entry that removed `pause` from the configuration. `None` while still paused.
    pub resumed: Option<u64>,
    /// True if a leader handed over on request and no member has been promoted since, so that the
    /// next lease may be granted.
    pub handing_over: bool,
    /// Epoch of the lease that can expire despite the pause, because the operator declared its
    /// holder down and named a successor. `None` if no pending request declares this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_is_down: Option<u64>,
}

/// Maximum number of removed IDs that are retained to reject those nodes with an explanation.
pub const REMOVED_MAX: usize = 1000;

/// Maximum number of members in a cluster. Every member is dialed, and no node accepts connections
/// from this many peers.
pub const MEMBERS_MAX: usize = 128;

/// Number of decisions retained for `dump`, `history` and metrics.
pub const DECISIONS_MAX: usize = 20;

/// The replicated part of Patroni's `initialize` key. The empty value during cluster creation is
/// derived from the lease by [`ClusterState::initialize_key`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Initialize {
    #[default]
    Absent,
    Done {
        /// Decimal digits, as `pg_controldata` prints them.
        system_identifier: String,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Status {
    /// The last leader's LSN at the end of its lease, as far as it is known. Not updated in every
    /// HA loop iteration.
    pub optime: Lsn,
    /// The timeline of `optime`, or 0 if no leader has recorded one.
    pub timeline: u32,
}

/// One row of Patroni's `history` key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HistoryRow {
    /// The parent timeline.
    pub timeline: u32,
    /// The switch point on the parent timeline.
    pub lsn: Lsn,
    /// The reason as given in PostgreSQL's timeline history file.
    pub reason: String,
    /// Wall-clock time of the promotion in ISO 8601, for display only.
    pub timestamp: String,
    /// Name of the member that was promoted.
    pub new_leader: String,
}

/// A failed attempt to create the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InitializeFailure {
    /// Name of the node that made the attempt.
    pub node: String,
    /// The error, including the last output of the failed command.
    pub reason: String,
    /// Number of failed attempts, including this one.
    pub attempts: u32,
    /// Wall-clock time in ISO 8601, for display only.
    pub at: String,
}

impl ClusterState {
    /// Returns the newest timeline that a leader is known to have started.
    pub(crate) fn last_timeline(&self) -> u32 {
        self.timelines.newest().unwrap_or(1).max(self.status.timeline)
    }

    /// Returns the current or last restore or major upgrade.
    pub fn cutover(&self) -> Option<&Cutover> {
        self.cutover.as_deref()
    }

    pub fn member_named(&self, name: &str) -> Option<(RaftId, &Member)> {
        self.members.iter().find(|(_, m)| m.name == name).map(|(id, m)| (*id, m))
    }

    pub fn name_of(&self, id: RaftId) -> Option<&str> {
        self.members.get(&id).map(|m| m.name.as_str())
    }

    /// Returns Patroni's `leader` key: the lease holder's name, or `None` during cluster creation.
    pub fn leader(&self) -> Option<&str> {
        let lease = self.lease.as_ref().filter(|l| l.purpose == Purpose::Lead)?;
        self.name_of(lease.holder)
    }

    /// Returns the switchover or failover request whose privileges currently apply.
    pub fn active_request(&self) -> Option<&FailoverRequest> {
        self.failover.as_ref().filter(|_| self.failover_in_force && self.lease.is_none())
    }

    /// Returns why a request that names this member does not apply, formatted for a verdict.
    pub fn inactive_request_reason(&self, name: &str) -> Option<String> {
        let request = self.failover.as_ref().filter(|_| self.active_request().is_none())?;
        let named = request.candidate.as_deref() == Some(name);
        named.then(|| match &request.scheduled_at {
            Some(at) => format!("scheduled for {at}"),
            None => String::from("the leader did not hand over"),
        })
    }

    pub fn system_identifier(&self) -> Option<&str> {
        match &self.initialize {
            Initialize::Absent => None,
            Initialize::Done { system_identifier } => Some(system_identifier),
        }
    }

    /// Returns the last failed attempt to create the cluster, unless the cluster exists. A member
    /// also records a failure if the entry that creates the cluster commits after its timeout.
    pub(crate) fn failed_creation(&self) -> Option<&InitializeFailure> {
        self.initialize_failure.as_ref().filter(|_| self.initialize == Initialize::Absent)
    }

    /// Returns Patroni's `initialize` key: absent, empty during creation, or the system identifier.
    pub fn initialize_key(&self) -> Option<String> {
        match (&self.initialize, &self.lease) {
            (Initialize::Done { system_identifier }, _) => Some(system_identifier.clone()),
            (Initialize::Absent, Some(_)) => Some(String::new()),
            (Initialize::Absent, None) => None,
        }
    }
}

/// The remote that this cluster follows, or followed until `standby_cluster` was removed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Standby {
    /// `standby_cluster` as it was last written.
    pub section: Value,
    /// The conditions of a promotion that the operator requested. `None` if there is no request, or
    /// if the section was merely removed from the configuration.
    pub order: Option<PromotionOrder>,
    /// True if this was a primary cluster when the section was added and no leader has been demoted
    /// yet. Commits acknowledged here then still constrain the next leader.
    #[serde(default)]
    pub owes_demotion: bool,
}

/// The conditions of a requested promotion.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PromotionOrder {
    /// The position that must be replayed first, if any.
    pub token: Option<Token>,
    /// Whether to promote even if the remote accepts writes or its state is unknown.
    pub even_if_remote_writes: bool,
}

#[cfg(test)]
mod tests;
