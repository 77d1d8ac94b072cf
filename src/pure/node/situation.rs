//! The situation of this node in the cluster: the level-triggered input that every flow receives
//! repeatedly.
//!
//! [`compute`] assembles it from the replicated state, the live lease and the facts that
//! the members have sent. It makes no decisions. The drivers obtain it from [`builder`], which
//! adds what a request or a step must wait for.
use std::collections::BTreeMap;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::cluster::facts::Facts;
use crate::cluster::rollout::Cue;
use crate::cluster::standby_cluster::remote::RemoteRelation;
use crate::cluster::state::{ClusterState, CopyId, FailoverRequest, Sync};
use crate::cluster::sync::SyncStep;
use crate::cluster::{Millis, RaftId};
use crate::config::{Dynamic, PostgresSettings};
use crate::operation::{Method, Offer, ReinitOptions, RejoinRules, Remote, Source};

pub mod builder;
mod compute;
mod rollout;
mod standby_cluster;
mod upstream;

pub use compute::compute;

/// A snapshot of everything that can cause a flow to make a transition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Situation {
    /// The lease, as seen by this node.
    pub lease: LeaseStatus,
    /// The part of the replicated state that the flows need.
    pub cluster: KnownCluster,
    /// PostgreSQL and the guard on this node.
    pub local: LocalServer,
    /// The server to stream from. `None` without a leader or a cluster, or with the tag `nostream`.
    /// Also `None` while a standby must keep its upstream ([`super::lease_in_pause`]).
    pub upstream: Option<Source>,
    /// The servers from which a base backup can be taken, best first.
    pub clone_offers: Vec<Offer>,
    /// The timeline to which the leader has moved or was rewound while this replica is not
    /// streaming. `None` if the replica is streaming or is on that timeline.
    pub timeline_behind_since: Option<LeaderTimeline>,
    /// The leader's timeline, if this replica has replayed WAL that is not in that timeline's
    /// history and therefore can never stream, or if its timeline may be another with that ID.
    pub timeline_diverged_from: Option<u32>,
    /// A switchover whose time has come. Always `None` unless this node is the leader.
    pub hand_over: Option<HandOver>,
    pub requests: Requests,
    /// The progress of the `planned_stop` flow, for which some requests must wait.
    pub preparation: Preparation,
    /// The next step for the synchronous set.
    pub sync: SyncStatus,
    /// The standby cluster status. It has default values in a primary cluster.
    pub standby: StandbyStatus,
    /// The effective settings.
    pub policy: Policy,
    /// This node's part in a rolling restart. It is not journaled, because the `node` flow does not
    /// read it and the `rollout` flow records its own event.
    #[serde(skip)]
    pub rollout: RolloutStatus,
}

/// The timeline of a leader from which this replica does not stream. It is stored as a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "u32", into = "u32")]
pub enum LeaderTimeline {
    Known(u32),
    /// The standby leader is being rewound or copied.
    UnderRepair,
}

impl LeaderTimeline {
    pub(crate) fn known(self) -> Option<u32> {
        match self {
            LeaderTimeline::Known(timeline) => Some(timeline),
            LeaderTimeline::UnderRepair => None,
        }
    }
}

/// What a planned stop or a leader change is waiting for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Preparation {
    /// Every request may be carried out.
    #[default]
    Done,
    /// The clients of slots cannot continue from the successor yet.
    AwaitingClients,
    /// A checkpoint is being written, which shortens the shutdown.
    Checkpointing,
    /// The switchover would cut off a client of a slot, or its shutdown would hang.
    SwitchoverRefused,
}

/// This node's part in a rolling restart.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RolloutStatus {
    /// What the rolling restart must do next. `None` unless this node holds the lease.
    pub cue: Option<Box<Cue>>,
    /// The version of the record that requires this node to restart now, if it does.
    pub own_turn: Option<u64>,
}

impl RolloutStatus {
    /// Returns true if the driver must start the `rollout` flow, unless it is running.
    pub fn has_work(&self) -> bool {
        self.cue.as_ref().is_some_and(|cue| cue.has_work())
    }
}

/// The part of the replicated state that the flows need.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct KnownCluster {
    /// The system identifier, or `None` until the cluster has been created or adopted.
    pub system_identifier: Option<String>,
    /// The version of the dynamic configuration, which is the Raft log index of its last change.
    pub config_version: u64,
    /// The newest timeline reserved for a leader, or 0 if there is none yet. While this node is the
    /// leader, it is the timeline for its promotion.
    pub reserved_timeline: u32,
    /// Whether the Raft log names this node as the leader but no arbiter has confirmed it yet,
    /// because the daemon has just restarted or there is no majority.
    pub lease_is_awaited: bool,
    /// Whether clients may be waiting for this node, because the cluster lacks a primary or commits
    /// need this standby (P10).
    pub awaits_member: bool,
    /// Whether the cluster cannot start from this node's existing data yet. The arbiter may have
    /// granted the lease for its creation on earlier facts.
    pub adoption_is_blocked: bool,
}

/// The state of this node's PostgreSQL server and its guard.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LocalServer {
    /// Whether a postmaster is running on this data directory.
    pub postmaster_alive: bool,
    /// Whether the data directory was removed while PostgreSQL is running.
    pub data_is_gone: bool,
    /// Whether something else put a cluster into the data directory while a base backup is awaited.
    pub data_is_back: bool,
    /// The result of `pg_is_in_recovery()`, or `None` while PostgreSQL does not respond.
    pub in_recovery: Option<bool>,
    /// Whether the server accepts connections. This is also true if it refuses Surus's login or
    /// query, in which case `in_recovery` is unknown.
    pub accepts_connections: bool,
    /// The server's timeline, or 0 while it does not respond.
    pub timeline: u32,
    /// Whether the server's system identifier differs from the cluster's.
    pub foreign: bool,
    /// Whether a guard is armed for the latest lease, and either its deadline has not passed or it
    /// has suspended the server until that lease is renewed.
    pub guarded: bool,
    /// The armed guard's lease epoch, even if its deadline has passed. `None` if no guard is armed.
    pub armed: Option<u64>,
}

impl LocalServer {
    /// Returns true if clients may be writing. A login or query that fails or times out is no
    /// evidence against that: the server must have exited, be in recovery or accept no connections.
    pub(crate) fn may_serve_writes(&self) -> bool {
        self.postmaster_alive && self.in_recovery.map_or(self.accepts_connections, |it| !it)
    }
}

/// The state of the synchronous set and the next step toward the desired set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct SyncStatus {
    /// The next step, or `None` if no change is needed.
    pub step: Option<SyncStep>,
    /// Whether the step must wait for newer facts, for the adoption of the standbys, or for the
    /// delay after its failure.
    pub is_postponed: bool,
    /// The version of the synchronous set for which the step was computed.
    pub version: u64,
    /// The current set. If an earlier proposal may still be in flight, it must be republished
    /// before PostgreSQL may wait for other standbys. `None` while PostgreSQL waits for no standby.
    pub barrier: Option<Sync>,
    /// The index of the entry since which no standby may acknowledge commits of the last leader. It
    /// is 0 if there is a leader or no standby needs to detach.
    pub ended_at: u64,
}

/// The remote server and the promotion conditions, if this is a standby cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StandbyStatus {
    /// The cluster that the leader follows, or `None` for a primary cluster.
    pub remote: Option<Remote>,
    /// The relation of the remote to this cluster, according to this node's poll.
    pub relation: RemoteRelation,
    /// Whether this server is not streaming while the remote accepts writes, or has the newer
    /// timeline of the awaited handover token.
    pub behind_remote: bool,
    /// Whether the remote responds and accepts writes, which makes it the remote cluster's primary.
    pub remote_writes: bool,
    /// The remote server's timeline, or 0 while it does not respond.
    pub remote_timeline: u32,
    /// Whether the `standby_cluster` section was removed and all promotion conditions are met.
    pub may_be_promoted: bool,
    /// Whether `standby_cluster` was removed before this cluster ever followed the remote.
    pub never_followed: bool,
    /// Whether another site has taken over from this primary cluster.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_taken_over: bool,
    /// The progress of a former primary cluster that is becoming a standby cluster.
    pub demotion: Demotion,
}

impl StandbyStatus {
    /// Returns true if the cluster follows no other cluster, or has not completed its demotion.
    pub fn is_primary_cluster(&self) -> bool {
        self.remote.is_none() || self.demotion == Demotion::Owed
    }
}

/// The state of the leader's clean step-down, which records the final WAL position in the Raft log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Demotion {
    /// The demotion is complete, the cluster was never a primary cluster, or the remote already
    /// accepts writes.
    #[default]
    Settled,
    /// No leader has stepped down yet.
    Owed,
    /// No leader has stepped down yet, and the remote may accept writes because it has not been
    /// polled or does not respond.
    Unknown,
}

/// The settings that the flows need, and what they permit.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Policy {
    /// The configured handling of diverged data, and the replica creation methods.
    pub rejoin: RejoinRules,
    pub pre_promote: bool,
    /// Whether this node is the leader but accepts no writes, and another member could take over
    /// according to the latest facts.
    pub another_can_lead: bool,
    /// Whether the cluster is paused, so that PostgreSQL is changed only on request.
    pub paused: bool,
    /// Whether the operator has resumed the cluster and the leader is reachable, or has declared
    /// this leader down during the pause. A server that is left running is then stopped at its
    /// guard's deadline.
    pub pause_ends: bool,
    /// Whether this daemon has just started and may not know of a pause yet. A stopped server stays
    /// stopped during that time.
    pub is_returning: bool,
}

/// The lease as seen by this node. It is `Mine` only until the confirmed deadline.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum LeaseStatus {
    /// No member is known to hold the lease.
    #[default]
    Nobody,
    /// Another member holds the lease. The name is absent while the cluster is being created.
    Theirs { leader: Option<String> },
    /// This node holds the lease.
    Mine {
        epoch: u64,
        /// Whether the lease was granted to create the cluster.
        creates: bool,
    },
}

/// A switchover that is due.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HandOver {
    /// The operator's request.
    pub request: FailoverRequest,
    /// The member that takes over. `None` if no member can, in which case the request is dropped.
    pub candidate: Option<String>,
}

/// The requests for this node, kept until the node flow accepts them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requests {
    /// Whether the operator has requested a restart of PostgreSQL.
    pub restart: bool,
    /// Whether the `standby` flow needs a restart for a repair.
    #[serde(default)]
    pub repair_restart: bool,
    /// Whether it is this node's turn in a rolling restart, and its preflight check has passed.
    #[serde(default)]
    pub rolling_restart: bool,
    /// Whether a reinitialization of the data is requested.
    pub reinitialize: bool,
    /// The options of the reinitialization. They have default values unless `reinitialize` is set.
    #[serde(default)]
    pub build: ReinitOptions,
    /// Whether cancellation of the running build is requested.
    #[serde(default)]
    pub cancel_build: bool,
    /// Whether a shutdown of the daemon is requested.
    pub stop: bool,
}

impl Requests {
    /// Returns true if a restart is requested for any reason.
    pub fn wants_restart(&self) -> bool {
        self.restart || self.repair_restart || self.rolling_restart
    }
}

/// The raw inputs from which the situation is computed. None of them is derived from the situation.
pub struct Sources<'a> {
    /// This node's Raft ID.
    pub own: RaftId,
    /// The copy ID of this node's data directory, or 0 if it has none.
    pub copy: CopyId,
    /// The replicated state as applied on this node.
    pub cluster: &'a ClusterState,
    pub dynamic: &'a Dynamic,
    /// The PostgreSQL settings, in which the local file overrides the dynamic configuration.
    pub settings: &'a PostgresSettings,
    /// The epoch of this node's unexpired lease, or `None` if it holds none.
    pub live_epoch: Option<u64>,
    /// The latest facts of each member, including this node.
    pub heard: &'a BTreeMap<RaftId, &'a Facts>,
    /// The other members that have not reported for `ttl`.
    pub silent: Vec<RaftId>,
    /// The peers to which this node has no connection. They may be down despite recent facts.
    pub disconnected: Vec<RaftId>,
    /// The operator's requests, as received through the REST API and signals.
    pub requests: Requests,
    /// The configured replica creation methods, in order.
    pub methods: Vec<Method>,
    /// Whether a postmaster is running on this data directory.
    pub postmaster_alive: bool,
    /// Whether the data directory was removed while PostgreSQL is running.
    pub data_is_gone: bool,
    /// Whether something else put a cluster into the data directory while a base backup is awaited.
    pub data_is_back: bool,
    /// The lease epoch and deadline of the armed guard, or `None` if no guard is armed.
    pub guard: Option<(u64, Millis)>,
    /// Whether the guard has suspended PostgreSQL.
    pub is_suspended: bool,
    /// This host's clock (CLOCK_BOOTTIME, in ms), against which deadlines are measured.
    pub now: Millis,
    /// The wall clock, against which the operator's schedules are measured.
    pub wall_clock: Timestamp,
    /// Whether this node is the leader but accepts no writes, and another member could take over
    /// according to the latest facts.
    pub another_can_lead: bool,
    /// Whether this node may not yet know what was committed while its daemon was down.
    pub is_returning: bool,
}

impl Sources<'_> {
    fn uses_slots(&self) -> bool {
        self.settings.use_slots != Some(false)
    }

    /// Returns a member's facts if they are recent enough to base decisions on.
    fn fresh(&self, id: RaftId) -> Option<&Facts> {
        self.heard.get(&id).copied().filter(|_| id == self.own || !self.silent.contains(&id))
    }

    /// Returns the lease epoch of an armed guard whose deadline has not passed, or that has
    /// suspended the server. A later lease supersedes it, because a guard left over from a pause has
    /// no deadline.
    fn guarded(&self) -> Option<u64> {
        let is_current = |(epoch, deadline): &(u64, Millis)| {
            (self.now < *deadline || self.is_suspended) && *epoch >= self.cluster.epoch
        };
        self.guard.filter(is_current).map(|(epoch, _)| epoch)
    }
}

impl Situation {
    /// Returns the epoch of this node's lease.
    pub fn epoch(&self) -> Option<u64> {
        match self.lease {
            LeaseStatus::Mine { epoch, .. } => Some(epoch),
            LeaseStatus::Nobody | LeaseStatus::Theirs { .. } => None,
        }
    }

    /// Returns true unless a planned stop is still being prepared.
    pub(crate) fn is_prepared(&self) -> bool {
        !matches!(self.preparation, Preparation::AwaitingClients | Preparation::Checkpointing)
    }

    pub(crate) fn stop_is_due(&self) -> bool {
        self.requests.stop && self.is_prepared()
    }

    pub(crate) fn restart_is_due(&self) -> bool {
        self.requests.wants_restart() && self.is_prepared()
    }

    /// Returns the switchover on which a primary must act now. It has no candidate if the leader
    /// must reject it.
    pub(crate) fn due_hand_over(&self) -> Option<HandOver> {
        self.hand_over_if(self.is_prepared())
    }

    /// Returns the same for a standby leader, whose switchover needs no checkpoint.
    pub(crate) fn due_standby_hand_over(&self) -> Option<HandOver> {
        self.hand_over_if(self.preparation != Preparation::AwaitingClients)
    }

    fn hand_over_if(&self, is_prepared: bool) -> Option<HandOver> {
        let mut due = self.hand_over.clone().filter(|it| is_prepared || it.candidate.is_none())?;
        due.candidate.take_if(|_| self.preparation == Preparation::SwitchoverRefused);
        Some(due)
    }

    /// Returns true if this node holds a lease that it can use.
    pub(crate) fn can_use_lease(&self) -> bool {
        match self.lease {
            LeaseStatus::Mine { creates, .. } => !(creates && self.cluster.adoption_is_blocked),
            LeaseStatus::Nobody | LeaseStatus::Theirs { .. } => false,
        }
    }
}

#[cfg(test)]
mod tests;
