//! The situation of this node in the cluster: the level that every flow is given again and again.
//!
//! Put together in [`compute`] from the replicated state, the live lease and the facts that the
//! members have sent; decides nothing.
use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::cluster::facts::Facts;
use crate::cluster::standby::remote::RemoteRelation;
use crate::cluster::state::{ClusterState, CopyId, FailoverRequest, Sync};
use crate::cluster::sync::SyncStep;
use crate::cluster::{Millis, RaftId};
use crate::config::{Dynamic, PostgresSettings};
use crate::operation::{Method, Offer, ReinitOptions, RejoinRules, Remote, Source};

mod compute;
mod standby;
mod upstream;

/// Everything that may move a flow, as of one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Situation {
    /// The lease, from this node's side.
    pub lease: LeaseStatus,
    /// The replicated state, as far as the flows need it.
    pub cluster: KnownCluster,
    /// PostgreSQL and the guard on this node.
    pub local: LocalServer,
    /// The server to stream from; `None` while no member leads, before the cluster exists, and
    /// where the tag `nostream` is set.
    pub upstream: Option<Source>,
    /// The servers that a copy can be made from, best first.
    pub clone_offers: Vec<Offer>,
    /// The timeline that the leader went on to, or was rewound to, while this replica does not stream; `None`: it
    /// streams, or is on that timeline.
    pub timeline_behind_since: Option<u32>,
    /// The same, where this replica has replayed WAL that is not on the way to the leader's timeline:
    /// it will never stream.
    pub timeline_diverged_from: Option<u32>,
    /// A change of leader that is due; `None` unless this node leads.
    pub hand_over: Option<HandOver>,
    /// The operator's orders for this node.
    pub requests: OperatorRequests,
    /// The next step of the synchronous set.
    pub sync: SyncStatus,
    /// The remote of a standby cluster; all defaults in a primary cluster.
    pub standby: StandbyStatus,
    /// The settings in force.
    pub policy: Policy,
}

/// The replicated state, as far as the flows need it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct KnownCluster {
    /// `None` until the cluster was created or adopted.
    pub system_identifier: Option<String>,
    /// Version of the dynamic configuration: the log index of its last change.
    pub config_version: u64,
    /// The newest timeline that was reserved for a leader; 0: none was yet. While this node leads,
    /// it is the one for its promotion.
    pub reserved_timeline: u32,
    /// The log names this node the leader, and no arbiter has confirmed that yet: its daemon has just come back, or a
    /// majority is missing.
    pub lease_is_awaited: bool,
}

/// The PostgreSQL of this node's data directory, and the guard beside it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LocalServer {
    /// A postmaster of this data directory is alive.
    pub postmaster_alive: bool,
    /// PostgreSQL runs, and its data directory was removed under it.
    pub data_is_gone: bool,
    /// The node waits for a copy, and somebody else has put a cluster into its data directory.
    pub data_is_back: bool,
    /// `pg_is_in_recovery()`; `None` while PostgreSQL does not answer.
    pub in_recovery: Option<bool>,
    /// It accepts connections, also where it refuses Surus's own login or query: then `in_recovery` is unknown.
    pub accepts_connections: bool,
    /// The timeline that the server is on; zero while it does not answer.
    pub timeline: u32,
    /// The server's system identifier is another than the cluster's.
    pub foreign: bool,
    /// A guard is armed here for the latest lease, and its deadline is ahead.
    pub guarded: bool,
    /// The lease of an armed guard, also when its deadline has passed; `None`: no guard is armed.
    pub armed: Option<u64>,
}

/// The synchronous set: the next step towards the wanted one.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SyncStatus {
    /// `None` while nothing has to change.
    pub step: Option<SyncStep>,
    /// Version of the synchronous set that the step was found for.
    pub version: u64,
    /// The present set, to be published once more before PostgreSQL may wait for others, where an
    /// earlier proposal may still be on its way; `None` while PostgreSQL waits for no standby.
    pub barrier: Option<Sync>,
    /// Index of the entry since which no standby may confirm commits of the last leader; 0: a member leads, or
    /// none has to mind.
    pub ended_at: u64,
}

/// The standby cluster that this is, if it is one: the remote, and the conditions of a promotion.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StandbyStatus {
    /// The cluster that the leader follows; `None` for a primary cluster.
    pub remote: Option<Remote>,
    /// The relation of the remote to this cluster, by this node's own poll.
    pub relation: RemoteRelation,
    /// This server does not stream, and the remote writes on another timeline.
    pub behind_remote: bool,
    /// The remote answers and accepts writes: the other site's primary.
    pub remote_writes: bool,
    /// The timeline that the other site's server is on; 0 while it does not answer.
    pub remote_timeline: u32,
    /// The section was taken out, and no condition of the promotion is open.
    pub may_be_promoted: bool,
    /// The section was taken out before this cluster followed any other.
    pub never_followed: bool,
    /// Progress of a former primary cluster that is to follow another one.
    pub demotion: Demotion,
}

impl StandbyStatus {
    /// True for a cluster that follows no other one, or is to and still owes its demotion.
    pub fn is_primary_cluster(&self) -> bool {
        self.remote.is_none() || self.demotion == Demotion::Owed
    }
}

/// A leader's orderly end as a primary, by which the log learns how far its cluster was.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Demotion {
    /// It is done, or the cluster was never a primary one, or the remote accepts writes already.
    #[default]
    Settled,
    /// No leader has stepped down yet.
    Owed,
    /// The same, while the remote was not polled yet or does not answer: it may write.
    Unknown,
}

/// The settings that the flows need, and what they permit.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Policy {
    /// The operator's settings for diverged data, and the methods to make a replica.
    pub rejoin: RejoinRules,
    /// `postgresql.pre_promote` is set.
    pub pre_promote: bool,
    /// This node leads and does not write, and by the latest facts another member could take over.
    pub another_can_lead: bool,
    /// The cluster is paused: nothing happens to PostgreSQL but by an order.
    pub paused: bool,
    /// The operator has resumed, and the leader is there; or says in the pause that this leader is down: a server that
    /// is left running ends with the deadline of its guard.
    pub pause_ends: bool,
    /// This daemon has just been started and may not know of a pause yet: a stopped server stays stopped so long.
    pub is_returning: bool,
}

/// This node and the lease. `Mine` only while the confirmed deadline is ahead.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum LeaseStatus {
    /// No member holds it, as far as is known.
    #[default]
    Nobody,
    /// Another member holds it; without a name while the cluster is created.
    Theirs { leader: Option<String> },
    /// This node holds it.
    Mine {
        /// Number of the lease.
        epoch: u64,
        /// Granted to create the cluster.
        creates: bool,
    },
}

/// A change of leader that is due.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HandOver {
    /// The operator's request.
    pub request: FailoverRequest,
    /// `None`: no member can take over, and the request is dropped.
    pub candidate: Option<String>,
}

/// The operator's orders for this node, until the flow `node` takes them up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperatorRequests {
    /// PostgreSQL is to be restarted.
    pub restart: bool,
    /// The data is to be replaced by a new copy.
    pub reinitialize: bool,
    /// The options of that copy; all defaults without `reinitialize`.
    #[serde(default)]
    pub build: ReinitOptions,
    /// The running build is to be cancelled.
    #[serde(default)]
    pub cancel_build: bool,
    /// The daemon is to stop.
    pub stop: bool,
}

/// The values that the situation is computed from: what a node reads, and nothing derived from it.
pub struct Sources<'a> {
    /// This node's id in Raft.
    pub own: RaftId,
    /// Number of the copy in this node's data directory; 0: it has none.
    pub copy: CopyId,
    /// The replicated state, as far as it is applied here.
    pub cluster: &'a ClusterState,
    /// The configuration in force.
    pub dynamic: &'a Dynamic,
    /// This node's settings of PostgreSQL: its own file over the dynamic configuration.
    pub settings: &'a PostgresSettings,
    /// Number of our lease while its deadline is ahead; `None`: we hold none.
    pub live_epoch: Option<u64>,
    /// The latest facts of each member, this node's own included.
    pub heard: &'a BTreeMap<RaftId, &'a Facts>,
    /// Members that have not reported for `ttl`; never this node.
    pub silent: Vec<RaftId>,
    /// Members that this node has no connection to: their facts may be young, and they gone. Never
    /// this node.
    pub disconnected: Vec<RaftId>,
    /// The operator's orders, as REST and signals left them.
    pub requests: OperatorRequests,
    /// The configured methods to make a replica, in order.
    pub methods: Vec<Method>,
    /// A postmaster of this data directory is alive.
    pub postmaster_alive: bool,
    /// PostgreSQL runs, and its data directory was removed under it.
    pub data_is_gone: bool,
    /// The node waits for a copy, and somebody else has put a cluster into its data directory.
    pub data_is_back: bool,
    /// Lease and deadline of the armed guard; `None`: none is armed.
    pub guard: Option<(u64, Millis)>,
    /// This host's clock (CLOCK_BOOTTIME, ms), by which deadlines count.
    pub now: Millis,
    /// The wall clock, by which the operator's schedules count.
    pub wall_clock: Timestamp,
    /// This node leads and does not write, and by the latest facts another member could take over.
    pub another_can_lead: bool,
    /// This node may not know yet what was agreed on while its daemon was away.
    pub is_returning: bool,
}

impl Sources<'_> {
    fn uses_slots(&self) -> bool {
        self.settings.use_slots != Some(false)
    }

    /// Facts of a member that are young enough to decide by.
    fn fresh(&self, id: RaftId) -> Option<&Facts> {
        self.heard.get(&id).copied().filter(|_| id == self.own || !self.silent.contains(&id))
    }

    /// The lease of an armed guard whose deadline is ahead. It ends with the next lease: a guard that was left in
    /// a pause has no deadline.
    fn guarded(&self) -> Option<u64> {
        let counts = |(epoch, deadline): &(u64, Millis)| {
            self.now < *deadline && *epoch >= self.cluster.epoch
        };
        self.guard.filter(counts).map(|(epoch, _)| epoch)
    }
}

impl Situation {
    /// The epoch of this node's lease.
    pub fn epoch(&self) -> Option<u64> {
        match self.lease {
            LeaseStatus::Mine { epoch, .. } => Some(epoch),
            LeaseStatus::Nobody | LeaseStatus::Theirs { .. } => None,
        }
    }

    /// Takes out another member that leads by an entry from before `detached_at`: this node has left it
    /// since, and the log of a daemon that has just come back does not say so yet.
    pub fn forget_leader_of_before(&mut self, detached_at: u64) {
        let leads = matches!(self.lease, LeaseStatus::Theirs { .. });
        if leads && self.sync.version < detached_at {
            (self.lease, self.upstream) = (LeaseStatus::Nobody, None);
        }
    }
}

#[cfg(test)]
mod tests;
