//! The replicated state: the content of Patroni's keys, the lease, and who the members are.
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::RaftId;
use super::failover::data_loss::Loss;
use super::failover::phases::LeaderChange;
use super::failover::timelines::Timelines;
use super::membership::node_key::NodeKey;
use super::membership::tokens::IssuedToken;
use super::standby::handover::Token;
use crate::postgres::wal::lsn::Lsn;
use crate::shared::Shared;
use events::Event;

pub mod apply;
pub mod command;
pub mod config_patch;
pub(crate) mod digest;
pub mod event_log;
pub mod events;
pub(crate) mod feature_level;
mod leadership;
pub(crate) mod legacy;
mod member;
pub mod nesting;
pub(crate) mod size_limits;

pub use leadership::{CopyId, Decision, FailoverRequest, Failsafe, Lease, Purpose, Sync, Verdict};
pub use member::{Kept, Member};

/// Everything the nodes have agreed on. Changed only by [`super::command::Command`]s.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterState {
    /// Index of the last entry of the log that was applied, refused commands included.
    pub applied: u64,
    /// Members by their Raft id, learners and witnesses included.
    pub members: BTreeMap<RaftId, Member>,
    /// Identity of the cluster, once it is initialised.
    pub initialize: Initialize,
    /// Number of the last grant, 0 before the first; never falls.
    pub epoch: u64,
    /// The leader lease in force; `None`: no node may write.
    pub lease: Option<Lease>,
    /// The dynamic configuration as the operator wrote it; absent before initialisation.
    pub config: Option<Value>,
    /// Index of the entry that last changed `config`.
    pub config_version: u64,
    /// The last leader's position, as it last wrote it into the log.
    pub status: Status,
    /// The synchronous set; `None`: synchronous mode is off, or no leader has named one yet.
    pub sync: Option<Sync>,
    /// Index of the entry that last set `sync`, be it to the same value.
    #[serde(default)]
    pub sync_version: u64,
    /// The way to the present timeline, oldest switch first, as far as leaders recorded it.
    pub history: Vec<HistoryRow>,
    /// The parent and the switch point of each known timeline, abandoned ones too.
    #[serde(default)]
    pub timelines: Timelines,
    /// The members that may lead next while `failsafe_mode` is on; `None`: any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failsafe: Option<Failsafe>,
    /// The switchover or failover that is requested; `None`: none is.
    pub failover: Option<FailoverRequest>,
    /// The leader handed over by this very request, or no node led when it was given: until the
    /// next grant the request may do what nothing automatic may (HA-2). One that waits for its time
    /// may not, nor one that its leader's death overtook.
    #[serde(default)]
    pub failover_in_force: bool,
    /// The last decisions, newest last, and always the last one that named a leader; at most [`DECISIONS_MAX`].
    pub decisions: Vec<Decision>,
    /// The last changes of leader with the times of their phases, newest last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leader_changes: Vec<LeaderChange>,
    /// WAL that new leaders lacked of those before them; the latest knowledge last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub losses: Vec<Loss>,
    /// What operators asked for, and members that came and went, newest last; at most
    /// [`EVENTS_MAX`](super::event_log::EVENTS_MAX).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<Shared<Event>>,
    /// Wall clock, ISO 8601, at which members were let in; empty until it is known. The founders have none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub member_since: BTreeMap<RaftId, String>,
    /// The last failed attempt to create the cluster; `None` once it is initialised.
    pub initialize_failure: Option<InitializeFailure>,
    /// The remote that this cluster follows, or did until it lost its section; `None`: none.
    #[serde(default)]
    pub standby: Option<Standby>,
    /// The newest timeline that was reserved for a leader, 0 before the first. So no timeline is
    /// begun twice, not even one of an earlier leader that no other member knows of.
    #[serde(default)]
    pub timeline: u32,
    /// The oldest timeline whose leader's position still bounds what may be lost: what was written
    /// before this cluster followed another one is given up. 0: it never did.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub binds_from: u32,
    /// The end of our WAL when this cluster was demoted to a standby cluster; `None` for any other.
    #[serde(default)]
    pub handover: Option<Token>,
    /// The pause that is in force, or whose end waits for the holder; `None`: there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause: Option<Pause>,
    /// Index of the entry that began the last pause, or that took back in it that the leader is down; 0: there never
    /// was a pause.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub last_pause: u64,
    /// Members that the operator wants removed, with their names, until the arbiter has done it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub removing: BTreeMap<RaftId, String>,
    /// Those of them that go although they answer.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub removing_alive: BTreeSet<RaftId>,
    /// The last removal that the arbiter did not carry out; `None`: none since the last order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<Kept>,
    /// Ids that are never members again, oldest first; at most [`REMOVED_MAX`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed: Vec<RaftId>,
    /// Keys of members that are no more, oldest first; at most [`REMOVED_MAX`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revoked: Vec<NodeKey>,
    /// Join tokens, oldest first, those that ended included.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tokens: Vec<IssuedToken>,
    /// Members that get no vote until the operator promotes them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub without_vote: BTreeSet<RaftId>,
}

fn is_zero<N: Default + PartialEq>(number: &N) -> bool {
    *number == N::default()
}

/// A pause, from the configuration that asked for it until the holder's guard has a deadline again.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pause {
    /// Index of the entry that took `pause` out of the configuration; `None`: it is in force.
    pub resumed: Option<u64>,
    /// A leader handed over by order, and nobody was promoted since: the next lease may be granted.
    pub handing_over: bool,
    /// The lease that ends by time all the same, as the operator says that its holder is down and has named the next
    /// leader; `None`: the request for a change of leader, if any, does not say so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_is_down: Option<u64>,
}

/// Removed ids that are remembered, to refuse them with a sentence.
pub const REMOVED_MAX: usize = 1000;

/// Members of a cluster at most. All of them are dialled, and no node takes connections of so many.
pub const MEMBERS_MAX: usize = 128;

/// Decisions kept for `dump`, `history` and metrics.
pub const DECISIONS_MAX: usize = 20;

/// The part of Patroni's `initialize` key that is replicated. That the key is empty while the
/// cluster is created follows from the lease: [`ClusterState::initialize_key`].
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
    /// The last leader's position at the end of its lease, as far as it is known; not sampled each
    /// cycle.
    pub optime: Lsn,
    /// The timeline of `optime`; 0: no leader has recorded any.
    pub timeline: u32,
}

/// One row of Patroni's `history` key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HistoryRow {
    /// The parent timeline, which was left.
    pub timeline: u32,
    /// Position at which the parent was left.
    pub lsn: Lsn,
    /// The reason, in the words of PostgreSQL's history file.
    pub reason: String,
    /// Wall clock at the promotion, ISO 8601, for people.
    pub timestamp: String,
    /// Name of the member that was promoted.
    pub new_leader: String,
}

/// A failed attempt to create the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InitializeFailure {
    /// Name of the node that tried.
    pub node: String,
    /// The problem, with the last output of the program that failed.
    pub reason: String,
    /// Failed attempts so far, this one included.
    pub attempts: u32,
    /// Wall clock, ISO 8601, for people.
    pub at: String,
}

impl ClusterState {
    pub fn member_named(&self, name: &str) -> Option<(RaftId, &Member)> {
        self.members.iter().find(|(_, m)| m.name == name).map(|(id, m)| (*id, m))
    }

    pub fn name_of(&self, id: RaftId) -> Option<&str> {
        self.members.get(&id).map(|m| m.name.as_str())
    }

    /// Patroni's `leader` key: the holder's name, absent while the cluster is being created.
    pub fn leader(&self) -> Option<&str> {
        let lease = self.lease.as_ref().filter(|l| l.purpose == Purpose::Lead)?;
        self.name_of(lease.holder)
    }

    /// The request whose privileges count now.
    pub fn order_in_force(&self) -> Option<&FailoverRequest> {
        self.failover.as_ref().filter(|_| self.failover_in_force && self.lease.is_none())
    }

    /// The request that names this member and must not count: in words for a verdict.
    pub fn idle_order_to(&self, name: &str) -> Option<String> {
        let request = self.failover.as_ref().filter(|_| self.order_in_force().is_none())?;
        let named = request.candidate.as_deref() == Some(name);
        named.then(|| match &request.scheduled_at {
            Some(at) => format!("it waits for {at}"),
            None => String::from("its leader did not hand over"),
        })
    }

    pub fn system_identifier(&self) -> Option<&str> {
        match &self.initialize {
            Initialize::Absent => None,
            Initialize::Done { system_identifier } => Some(system_identifier),
        }
    }

    /// Patroni's `initialize` key: absent, empty while a node creates the cluster, or the identity.
    pub fn initialize_key(&self) -> Option<String> {
        match (&self.initialize, &self.lease) {
            (Initialize::Done { system_identifier }, _) => Some(system_identifier.clone()),
            (Initialize::Absent, Some(_)) => Some(String::new()),
            (Initialize::Absent, None) => None,
        }
    }
}

/// The remote that this cluster follows, or followed until its section was taken out.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Standby {
    /// `standby_cluster` as it was last written.
    pub section: Value,
    /// The terms of a promotion that the operator ordered; `None`: it is not ordered, or the
    /// section was only edited out.
    pub order: Option<Order>,
    /// It was a primary cluster when the section came, and no leader has been demoted yet: what was
    /// acknowledged here still binds the next leader.
    #[serde(default)]
    pub owes_demotion: bool,
}

/// The terms of a promotion.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Order {
    /// Position that must be replayed first; `None`: no such term.
    pub token: Option<Token>,
    /// Promote also while the remote accepts writes, or while that is unknown.
    pub even_if_remote_writes: bool,
}

#[cfg(test)]
mod tests;
