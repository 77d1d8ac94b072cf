//! A node's view of itself and its cluster. REST, `ctl`, metrics and `dump` all read it.
//!
//! The consensus thread and the node's actor assemble the view. Reading it never waits for Raft.
mod promises;
mod recorded;
mod reports;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::cluster::facts::Facts;
use super::cluster::state::ClusterState;
use super::cluster::{Millis, RaftId};
use super::shared::Shared;
pub use promises::Promises;
pub use recorded::Recorded;
pub use reports::Reports;

/// The cluster as this node sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct View {
    /// This node's CLOCK_BOOTTIME when the view was created.
    pub now: Millis,
    pub own_id: RaftId,
    pub own_name: String,
    /// The replicated state as applied on this node.
    pub cluster: ClusterState,
    pub raft: RaftView,
    /// The lease, as this node knows it.
    pub lease: LeaseView,
    /// The latest facts of every member that has sent any, including this node, by Raft ID.
    pub facts: BTreeMap<RaftId, ReceivedFacts>,
    /// What prevents this node from joining a cluster, or `None` once it has joined.
    pub joining: Option<String>,
    /// Whether this node holds the lease without accepting writes while another member could take
    /// over, according to the latest facts.
    #[serde(default)]
    pub another_can_lead: bool,
    /// Whether this node has just restarted and may not yet know what was committed meanwhile.
    #[serde(default)]
    pub is_returning: bool,
}

/// A member's facts and the time at which they arrived.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ReceivedFacts {
    /// The facts as the member sent them.
    pub facts: Shared<Facts>,
    /// Arrival time of the last facts that came directly from the member, on this node's clock.
    pub heard_at: Millis,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RaftView {
    /// The Raft cluster ID, which is generated when the cluster is formed; empty before that.
    pub cluster_id: String,
    pub id: RaftId,
    /// The Raft role: `leader`, `follower`, `candidate`, `pre_candidate`, or `outside` if the node
    /// is not in a Raft cluster yet.
    pub role: String,
    pub term: u64,
    /// The arbiter's ID, or 0 if it is unknown.
    pub leader: RaftId,
    /// The last index that is known to be committed.
    pub commit: u64,
    /// The last index that this node has applied.
    pub applied: u64,
    /// The first index that is still in the Raft log.
    pub first_index: u64,
    /// The last index in the Raft log, whether committed or not.
    pub last_index: u64,
    /// The term of the last log entry.
    #[serde(default)]
    pub last_term: u64,
    pub voters: Vec<RaftId>,
    /// IDs of the non-voting members.
    pub learners: Vec<RaftId>,
    /// All other members.
    pub peers: Vec<PeerView>,
    /// The members that no voter hears, if this node holds the lease in a synchronous mode.
    #[serde(skip)]
    pub lost: Vec<RaftId>,
    /// Whether, as far as this node knows, a majority confirmed the arbiter within the last `ttl`.
    pub quorum: bool,
    /// The last local time at which this node had evidence of a quorum, or 0 if it never had.
    pub quorum_at: Millis,
    /// `quorum_at` as wall-clock seconds since the Unix epoch (Patroni's `dcs_last_seen`), or 0 if
    /// there never was a quorum.
    pub quorum_at_epoch_s: u64,
    /// Number of durable writes of the Raft log since the daemon started.
    pub fsync_count: u64,
    /// Duration of the last durable write, in µs.
    pub fsync_last_us: u64,
    /// Duration of the slowest durable write, in µs.
    pub fsync_max_us: u64,
    /// The last second, since the Unix epoch, at which this node's peer certificate is valid, or
    /// `None` if it has no certificate.
    pub certificate_ends_at: Option<i64>,
}

/// Another member's Raft status as this node sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PeerView {
    pub id: RaftId,
    pub name: String,
    /// The peer's Raft address as `host:port`.
    pub addr: String,
    /// Whether the peer is connected and has completed the handshake.
    pub connected: bool,
    /// The last index that the peer has replicated; `None` unless this node is the arbiter.
    pub matched: Option<u64>,
    /// Arrival time of the peer's latest facts on this node's clock, or `None` if none have
    /// arrived. It is later than [`ReceivedFacts::heard_at`] if the arbiter relayed them.
    pub last_heard: Option<Millis>,
}

impl RaftView {
    /// Returns the members to which this node has no connection.
    pub fn disconnected(&self) -> impl Iterator<Item = RaftId> {
        self.peers.iter().filter(|peer| !peer.connected).map(|peer| peer.id)
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LeaseView {
    /// Whether this node is the holder, its deadline has not passed, and it has applied all earlier
    /// entries.
    pub held: bool,
    /// The epoch of the current lease, or of the last lease if there is none.
    pub epoch: u64,
    /// The time on the local clock until which this node's PostgreSQL may accept writes, or `None`
    /// if the node holds no confirmed lease.
    pub deadline: Option<Millis>,
    /// The earliest time on the local clock at which the lease may be declared expired; `None`
    /// unless this node is the arbiter.
    pub not_before: Option<Millis>,
    /// Whether this node takes part in failsafe mode, as the leader or by a promise. In that mode
    /// no arbiter responds, and the leader continues on the promises of all potential leaders.
    #[serde(default)]
    pub failsafe: bool,
    /// The promises that this leader holds while no arbiter responds. It is `None` if an arbiter
    /// responds or this node is not the leader.
    #[serde(default)]
    pub promises: Option<Promises>,
}

/// The node's running flows and its guard, as published by the node's actor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LocalView {
    /// The running flows, sorted by name.
    pub machines: Vec<MachineView>,
    /// The HA loop's status message, in Patroni's style.
    pub sentence: String,
    /// The guard of this node's PostgreSQL; all zero if there is none.
    pub guard: GuardView,
    /// The kernel watchdog that backs up the guard.
    #[serde(default)]
    pub watchdog: WatchdogView,
    /// Patroni's name for the running restart, reinitialization or other long task, if any.
    pub busy: Option<String>,
    /// The last second, since the Unix epoch, at which the REST API's certificate is valid, or
    /// `None` if it has no certificate.
    #[serde(default)]
    pub rest_certificate_ends_at: Option<i64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct GuardView {
    /// The guard's PID, or `None` if it is not running.
    pub pid: Option<u32>,
    /// Whether the guard will suspend or stop PostgreSQL at its deadline.
    pub armed: bool,
    /// The epoch of the lease for which the guard was last armed, or 0 if there is none.
    pub epoch: u64,
    /// The guard's deadline on the local clock; `None` unless the guard is armed.
    pub deadline: Option<Millis>,
    /// The number of times that the guard had to stop PostgreSQL.
    pub fenced_count: u64,
    /// Duration of the last such stop in ms, or `None` if there was none.
    pub fence_last_ms: Option<u64>,
}

/// The kernel watchdog, which resets the host when lease renewals are no longer acknowledged.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WatchdogView {
    /// `off`, `automatic` or `required`.
    pub mode: String,
    pub device: String,
    /// Seconds from the last renewal to the host's reset, or `None` if the device is not open.
    pub timeout_s: Option<i64>,
    /// The time on the local clock at which the device was last fed, or `None` if it is not open.
    pub fed_at: Option<Millis>,
    /// The reason why the device could not or cannot be opened, if any.
    pub problem: Option<String>,
}

/// The machine of one running flow.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MachineView {
    pub flow: String,
    pub state: String,
    /// Time of the last transition, on the local clock.
    pub since: Millis,
    /// Wall-clock time of the last transition, in ISO 8601 format.
    pub since_wall: String,
    /// The running operation, or the events that would cause a transition.
    pub waiting_for: String,
    /// The local time at which the current delay expires, or `None` if no delay is running.
    pub until: Option<Millis>,
    /// The flow's data, as JSON.
    pub knowledge: serde_json::Value,
    /// Up to 50 most recent transitions, oldest first.
    pub transitions: Vec<TransitionView>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TransitionView {
    /// The record's sequence number, which starts at 1 in each run of the flow.
    pub seq: u64,
    /// Time of the transition, on the local clock.
    pub at: Millis,
    /// Wall-clock time of the transition, in ISO 8601 format.
    pub at_wall: String,
    /// Name of the source state; empty for the first record.
    pub from: String,
    pub to: String,
    /// A short description of the event, delay or report that caused the transition.
    pub cause: String,
    /// The journal record with its input, for `surus replay`.
    #[serde(default)]
    pub record: Recorded,
}
