//! A node's view of itself and its cluster: the one value that REST, `ctl`, metrics and `dump`
//! read.
//!
//! Assembled by the consensus thread and the node's actor; never waits for Raft.
mod promises;
mod recorded;
mod reports;

use std::collections::{BTreeMap, BTreeSet};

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
    /// CLOCK_BOOTTIME of this node when the view was made.
    pub now: Millis,
    /// This node's id in Raft.
    pub own_id: RaftId,
    /// This node's configured `name`.
    pub own_name: String,
    /// The replicated state, as far as it is applied here.
    pub cluster: ClusterState,
    /// This node's place in Raft's group.
    pub raft: RaftView,
    /// The lease, as this node knows it.
    pub lease: LeaseView,
    /// Latest facts of every member that sent any, by Raft id; our own included.
    pub facts: BTreeMap<RaftId, Heard>,
    /// The obstacle on this node's way into a cluster, in words; `None` once it is in one.
    pub joining: Option<String>,
    /// This node holds the lease and does not write, and by the latest facts another member could take over.
    #[serde(default)]
    pub another_can_lead: bool,
    /// This node has just come back, and may not know yet what was agreed on meanwhile.
    #[serde(default)]
    pub is_returning: bool,
}

/// A member's facts, with the time of their arrival.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Heard {
    /// The facts as the member sent them.
    pub facts: Shared<Facts>,
    /// Arrival of the last facts that came directly from the member, on this node's clock.
    pub heard_at: Millis,
}

/// The shortest silence by which a member counts as gone, in ms.
const SILENCE_MS_MIN: Millis = 10_000;

impl Heard {
    /// Returns true if the facts are at most 10 s or three `loop_wait` old.
    ///
    /// This function, [`silent`], [`absent`] and [`others`] are kept for API compatibility. In the
    /// daemon, a report expires after `ttl` instead.
    pub fn is_fresh(&self, now: Millis, loop_wait_ms: Millis) -> bool {
        now <= self.heard_at + SILENCE_MS_MIN.max(3 * loop_wait_ms)
    }
}

/// The members whose latest facts are too old to decide by.
pub fn silent(facts: &BTreeMap<RaftId, Heard>, now: Millis, loop_wait_ms: Millis) -> Vec<RaftId> {
    let old = facts.iter().filter(|(_, heard)| !heard.is_fresh(now, loop_wait_ms));
    old.map(|(id, _)| *id).collect()
}

/// The other members of which no facts have arrived for a while, or none at all.
pub fn absent(
    own: RaftId,
    cluster: &ClusterState,
    facts: &BTreeMap<RaftId, Heard>,
    now: Millis,
    loop_wait_ms: Millis,
) -> BTreeSet<RaftId> {
    let is_heard = |id: &RaftId| facts.get(id).is_some_and(|h| h.is_fresh(now, loop_wait_ms));
    cluster.members.keys().filter(|id| **id != own && !is_heard(id)).copied().collect()
}

/// The latest facts of the other members that are young enough to decide by.
pub fn others(
    own: RaftId,
    facts: &BTreeMap<RaftId, Heard>,
    now: Millis,
    loop_wait_ms: Millis,
) -> Vec<&Facts> {
    let fresh = facts.iter().filter(|(_, heard)| heard.is_fresh(now, loop_wait_ms));
    fresh.filter(|(id, _)| **id != own).map(|(_, heard)| &*heard.facts).collect()
}

/// Raft, as this node sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RaftView {
    /// Identity of Raft's group, drawn at its founding; empty before.
    pub cluster_id: String,
    /// This node's id.
    pub id: RaftId,
    /// `leader`, `follower`, `candidate`, `pre_candidate`, `outside` (no group yet).
    pub role: String,
    /// Its current term.
    pub term: u64,
    /// The arbiter's id; 0 when unknown.
    pub leader: RaftId,
    /// The last index that is known to be committed.
    pub commit: u64,
    /// The last index whose entry is applied here.
    pub applied: u64,
    /// The first index that the log still holds.
    pub first_index: u64,
    /// The last index of the log, committed or not.
    pub last_index: u64,
    /// The term of its last entry.
    #[serde(default)]
    pub last_term: u64,
    /// Ids of the members with a vote.
    pub voters: Vec<RaftId>,
    /// Ids of the members without a vote.
    pub learners: Vec<RaftId>,
    /// All other members.
    pub peers: Vec<PeerView>,
    /// A majority confirmed the arbiter within the last ttl, as far as this node knows.
    pub quorum: bool,
    /// The last time (own clock) that this node had proof of a quorum; 0: never.
    pub quorum_at: Millis,
    /// The same by the wall clock, in seconds of the Unix epoch: Patroni's `dcs_last_seen`. 0: never.
    pub quorum_at_epoch_s: u64,
    /// Number of durable writes of the Raft log since the daemon started.
    pub fsync_count: u64,
    /// Duration of the last one, in µs.
    pub fsync_last_us: u64,
    /// Duration of the slowest one, in µs.
    pub fsync_max_us: u64,
    /// The last second, counted from 1970, at which the certificate counts that this node shows to the others; `None`:
    /// it shows none.
    pub certificate_ends_at: Option<i64>,
}

/// Another member, as this node's Raft sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PeerView {
    /// Its id in Raft.
    pub id: RaftId,
    /// Its configured `name`.
    pub name: String,
    /// `host:port` of its Raft port.
    pub addr: String,
    /// It is connected and has greeted.
    pub connected: bool,
    /// The last index that it has replicated; `None` unless this node is the arbiter.
    pub matched: Option<u64>,
    /// Arrival of its latest facts, on this node's clock; `None`: none arrived. It is later than
    /// [`Heard::heard_at`] if the arbiter relayed them.
    pub last_heard: Option<Millis>,
}

impl RaftView {
    /// The members that this node has no connection to.
    pub fn disconnected(&self) -> impl Iterator<Item = RaftId> {
        self.peers.iter().filter(|peer| !peer.connected).map(|peer| peer.id)
    }
}

/// The leader lease, as this node knows it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LeaseView {
    /// This node is the holder, its deadline has not passed, and it knows all that was agreed on before.
    pub held: bool,
    /// Number of the lease in force, else of the last one.
    pub epoch: u64,
    /// Time (own clock) until which this node's PostgreSQL may write; `None`: it holds no confirmed lease.
    pub deadline: Option<Millis>,
    /// The earliest time (own clock) at which the lease may be declared over; `None` unless this node is the arbiter.
    pub not_before: Option<Millis>,
    /// No arbiter answers, and the leader goes on by the promises of all members that could lead: this
    /// node is that leader, or has promised.
    #[serde(default)]
    pub failsafe: bool,
    /// The promises that this leader has while no arbiter answers it; `None`: one does, or it does not lead.
    #[serde(default)]
    pub promises: Option<Promises>,
}

/// The node's running flows and its guard; published by the node's actor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LocalView {
    /// The running flows, sorted by name.
    pub machines: Vec<MachineView>,
    /// The HA cycle's one sentence, in Patroni's manner.
    pub sentence: String,
    /// The guard beside PostgreSQL; all zero without one.
    pub guard: GuardView,
    /// The kernel's watchdog behind the guard.
    #[serde(default)]
    pub watchdog: WatchdogView,
    /// Patroni's name of the restart, reinitialise or other long task that is running; `None`: none is.
    pub busy: Option<String>,
    /// The last second, counted from 1970, at which the certificate of the REST interface counts; `None`: it shows
    /// none.
    #[serde(default)]
    pub rest_certificate_ends_at: Option<i64>,
}

/// The guard process.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct GuardView {
    /// Its process id; `None`: it does not run.
    pub pid: Option<u32>,
    /// It stops PostgreSQL at its deadline.
    pub armed: bool,
    /// The lease that it was last armed for; 0: none.
    pub epoch: u64,
    /// Time (own clock) at which it stops PostgreSQL; `None` unless it is armed.
    pub deadline: Option<Millis>,
    /// The number of times that it had to stop PostgreSQL.
    pub fenced_count: u64,
    /// Duration of the last of these stops in ms; `None`: there was none.
    pub fence_last_ms: Option<u64>,
}

/// The kernel's watchdog, which resets the machine when no renewal is answered any more.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WatchdogView {
    /// `off`, `automatic` or `required`.
    pub mode: String,
    /// Path of the device.
    pub device: String,
    /// Seconds after the last renewal at which the machine resets; `None`: the device is not open.
    pub timeout_s: Option<i64>,
    /// Time (own clock) at which it was fed last; `None`: the device is not open.
    pub fed_at: Option<Millis>,
    /// Reason for which it could not be opened, or cannot be; `None`: there was none.
    pub problem: Option<String>,
}

/// The machine of one running flow.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MachineView {
    /// Id of the flow's chart.
    pub flow: String,
    /// Name of the state that it is in.
    pub state: String,
    /// Time (own clock) of its last transition.
    pub since: Millis,
    /// The same by the wall clock, ISO 8601.
    pub since_wall: String,
    /// The running operation, or the events that would move it.
    pub waiting_for: String,
    /// Time (own clock) at which its delay ends; `None`: no delay runs.
    pub until: Option<Millis>,
    /// The data that the flow keeps, as JSON.
    pub knowledge: serde_json::Value,
    /// The last transitions, oldest first; at most 50.
    pub transitions: Vec<TransitionView>,
}

/// One transition of a machine.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TransitionView {
    /// Number of its record, counted from 1 by each run of the flow.
    pub seq: u64,
    /// Time (own clock) of the transition.
    pub at: Millis,
    /// The same by the wall clock, ISO 8601.
    pub at_wall: String,
    /// Name of the state before; empty for the first record.
    pub from: String,
    /// Name of the state after.
    pub to: String,
    /// The event, delay or report that caused it, in a few words.
    pub cause: String,
    /// The journal's record with its input, for `surus replay`.
    #[serde(default)]
    pub record: Recorded,
}
