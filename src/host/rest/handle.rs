//! Requests of the REST interface to the running daemon, and their replies.
//!
//! Only REST handlers hold a [`Handle`]. Reads never wait: they take the latest published [`View`].
//! Changes go over a channel to the node and come back on a oneshot.
use std::sync::Arc;

use serde_json::Value;
use tokio::sync::{mpsc, oneshot, watch};

use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::config::{Config, Dynamic};
use surus_pure::consensus::recovery::snapshot_file::SnapshotKey;
use surus_pure::doctor::HostFacts;
use surus_pure::operation::ReinitOptions;
use surus_pure::patroni::failsafe::PromiseRequest;
use surus_pure::problem::Problem;
use surus_pure::view::{LocalView, View};

/// Shortest wait for a change in ms: by then a majority that is there has an arbiter, also after a failure.
const PROPOSE_WAIT_MS_MIN: Millis = 10_000;

/// Longest wait in ms for a change that is put into the log: as long as the operator gives a store. Its client waits so
/// long, and the node proposes it again meanwhile.
pub fn propose_wait_ms(dynamic: &Dynamic) -> Millis {
    dynamic.retry_timeout_ms.max(PROPOSE_WAIT_MS_MIN)
}

/// A request that the node's actor answers.
pub enum Request {
    /// Put a command into the log; answered when it is applied here, or with the reason for a
    /// failure (no quorum, refused).
    Propose { command: Command, reply: oneshot::Sender<Result<Outcome, Problem>> },
    /// Check a change of the dynamic configuration, written as a PATCH, before it is stored; `Err` names the setting
    /// that is refused.
    Vet { change: Value, reply: oneshot::Sender<Result<(), Problem>> },
    /// Restart PostgreSQL now. `Err` is Patroni's reason (`restart failed`, `<task> already in
    /// progress`, …).
    Restart { timeout_ms: Option<u64>, reply: oneshot::Sender<Result<(), Problem>> },
    /// Rebuild this replica. Answered when started or refused.
    Reinitialize {
        /// Even while another task is in progress.
        force: bool,
        reinit: ReinitOptions,
        reply: oneshot::Sender<Result<(), Problem>>,
    },
    /// Cancel a reinitialize; answered with true if there was one.
    CancelReinitialize { reply: oneshot::Sender<Result<bool, Problem>> },
    /// Read the configuration file again and apply it. Answered with the changes that are not in
    /// force yet, a sentence each; `Err` lists the faults of the file.
    Reload { reply: oneshot::Sender<Result<Vec<String>, Problem>> },
    /// Set or clear what `/patroni` shows as `scheduled_restart`; the node runs it when due.
    ScheduleRestart { schedule: Option<Value>, reply: oneshot::Sender<Result<bool, Problem>> },
    /// Draw another key for this node; answered with it.
    Rekey { reply: oneshot::Sender<Result<NodeKey, Problem>> },
    /// Draw a key for a snapshot of the cluster's state; not answered where there can be none.
    DrawSnapshotKey { reply: oneshot::Sender<SnapshotKey> },
    /// Tell this node's key, after which no member can go back to the version before; the view shows when it is done.
    EndUpgrade,
    /// Hand Raft's leadership over to this voter; the view shows when it is done.
    MoveArbiter { to: RaftId },
    /// Dial this member at an address that the log does not have; the view shows when it answers.
    MoveMember { id: RaftId, addr: String },
    /// Promise a leader without an arbiter to lead nowhere meanwhile; answered with the time in ms that is promised.
    Promise { request: PromiseRequest, reply: oneshot::Sender<Result<Millis, Problem>> },
    /// The facts about the node's host; answered when its disks have answered.
    HostFacts { reply: oneshot::Sender<HostFacts> },
    /// The whole dump of this node as JSON.
    Dump { reply: oneshot::Sender<Value> },
}

/// The REST interface's access to the daemon.
#[derive(Clone)]
pub struct Handle {
    /// The configuration file's content; a reload replaces it.
    pub config: Arc<std::sync::RwLock<Arc<Config>>>,
    /// The latest view of the cluster.
    pub view: watch::Receiver<Arc<View>>,
    /// The latest view of this node's machines.
    pub local: watch::Receiver<Arc<LocalView>>,
    /// The dynamic configuration in force.
    pub dynamic: watch::Receiver<Arc<Dynamic>>,
    /// Requests to the node; a sender waits while the queue is full.
    pub requests: mpsc::Sender<Request>,
}

#[cfg(any(test, feature = "testing"))]
impl Handle {
    /// That of a node with this file, which publishes nothing and takes no requests.
    pub(crate) fn made_up(file: &str) -> Handle {
        let config = surus_pure::config::load("surus.yml".as_ref(), file, &Default::default());
        Handle {
            config: Arc::new(std::sync::RwLock::new(Arc::new(config.expect("it is sound")))),
            view: watch::channel(Default::default()).1,
            local: watch::channel(Default::default()).1,
            dynamic: watch::channel(Default::default()).1,
            requests: mpsc::channel(1).0,
        }
    }
}
