//! Requests from the REST API to the running daemon, and their replies.
//!
//! Only REST handlers hold a [`Handle`]. Reads never wait, because they use the latest published
//! [`View`]. Changes are sent to the node over a channel, and the reply comes back on a oneshot
//! channel.
use std::sync::Arc;

use serde_json::Value;
use tokio::sync::{mpsc, oneshot, watch};

use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::config::{Config, Dynamic};
use surus_pure::consensus::recovery::snapshot_file::SnapshotKey;
use surus_pure::doctor::HostFacts;
use surus_pure::doctor::preflight::Report;
use surus_pure::operation::ReinitOptions;
use surus_pure::patroni::failsafe::PromiseRequest;
use surus_pure::problem::Problem;
use surus_pure::view::{LocalView, View};

/// Minimum timeout for a change. It lets a reachable majority elect an arbiter after a failure.
const PROPOSE_WAIT_MS_MIN: Millis = 10_000;

/// Returns the timeout in ms for a change that is proposed to the Raft log, based on the configured
/// `retry_timeout`. The client waits this long, and the node retries the proposal in the meantime.
pub fn propose_wait_ms(dynamic: &Dynamic) -> Millis {
    dynamic.retry_timeout_ms.max(PROPOSE_WAIT_MS_MIN)
}

pub enum Request {
    /// Proposes a command to the Raft log. The reply is sent once it is applied locally, or
    /// contains the reason for the failure (no quorum, rejected).
    Propose { command: Command, reply: oneshot::Sender<Result<Outcome, Problem>> },
    /// Validates a change to the dynamic configuration, in PATCH form, before it is stored. The
    /// error names the rejected setting.
    Vet { change: Value, reply: oneshot::Sender<Result<(), Problem>> },
    /// Restarts PostgreSQL now. The error is Patroni's reason (`restart failed`, `<task> already in
    /// progress`, …).
    Restart { timeout_ms: Option<u64>, reply: oneshot::Sender<Result<(), Problem>> },
    /// Reinitializes this replica. The reply is sent once the operation has started or was refused.
    Reinitialize {
        /// Whether to proceed even while another task is in progress.
        force: bool,
        reinit: ReinitOptions,
        reply: oneshot::Sender<Result<(), Problem>>,
    },
    /// Cancels a reinitialize. The reply is true if one was in progress.
    CancelReinitialize { reply: oneshot::Sender<Result<bool, Problem>> },
    /// Reloads and applies the configuration file. The reply has one message for each change that
    /// is not yet in effect. The error lists the file's validation errors.
    Reload { reply: oneshot::Sender<Result<Vec<String>, Problem>> },
    /// Sets or clears the `scheduled_restart` of `/patroni`. The node restarts when it is due.
    ScheduleRestart { schedule: Option<Value>, reply: oneshot::Sender<Result<bool, Problem>> },
    /// Generates a new key for this node. The reply contains the public key.
    Rekey { reply: oneshot::Sender<Result<NodeKey, Problem>> },
    /// Generates a key for a cluster state snapshot. No reply is sent if that is not possible.
    DrawSnapshotKey { reply: oneshot::Sender<SnapshotKey> },
    /// Publishes this node's key, after which no member can be downgraded to the previous version.
    /// Completion is visible in the view.
    EndUpgrade,
    /// Transfers the Raft leadership to this voter. Completion is visible in the view.
    MoveArbiter { to: RaftId },
    /// Connects to this member at an address that is not in the Raft log. The view shows when the
    /// member responds.
    MoveMember { id: RaftId, addr: String },
    /// Promises a leader that has no arbiter that this node will not become leader for a period.
    /// The reply is the promised period in ms.
    Promise { request: PromiseRequest, reply: oneshot::Sender<Result<Millis, Problem>> },
    /// Requests the facts about the node's host. The reply is sent once its disks have responded.
    HostFacts { reply: oneshot::Sender<HostFacts> },
    /// Requests the complete dump of this node as JSON.
    Dump { reply: oneshot::Sender<Value> },
    /// Runs the checks of `Reinitialize` and changes nothing. The error is the reason why the
    /// request would be refused regardless of the preflight check.
    CheckReinitialize {
        force: bool,
        reinit: ReinitOptions,
        reply: oneshot::Sender<Result<Report, Problem>>,
    },
    /// Runs the preflight check for a promotion of this node.
    CheckPromotion { reply: oneshot::Sender<Report> },
}

#[derive(Clone)]
pub struct Handle {
    /// The contents of the configuration file. A reload replaces them.
    pub config: Arc<std::sync::RwLock<Arc<Config>>>,
    /// The latest view of the cluster.
    pub view: watch::Receiver<Arc<View>>,
    /// The latest view of this node's state machines.
    pub local: watch::Receiver<Arc<LocalView>>,
    /// The effective dynamic configuration.
    pub dynamic: watch::Receiver<Arc<Dynamic>>,
    /// Requests to the node. A sender waits while the queue is full.
    pub requests: mpsc::Sender<Request>,
}

#[cfg(any(test, feature = "testing"))]
impl Handle {
    /// Returns a handle to a fake node with this configuration, which publishes nothing and accepts
    /// no requests.
    pub(crate) fn fake(file: &str) -> Handle {
        let config = surus_pure::config::load("surus.yml".as_ref(), file, &Default::default());
        Handle {
            config: Arc::new(std::sync::RwLock::new(Arc::new(
                config.expect("the configuration is valid"),
            ))),
            view: watch::channel(Default::default()).1,
            local: watch::channel(Default::default()).1,
            dynamic: watch::channel(Default::default()).1,
            requests: mpsc::channel(1).0,
        }
    }
}
