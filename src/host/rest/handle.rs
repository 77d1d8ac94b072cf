//! Requests from the REST API to the running daemon, and their replies.
//!
//! Reads never wait, because they use the latest published [`View`]. Changes are sent to the node
//! over a channel, and the reply comes back on a oneshot channel.
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use serde_json::Value;
use tokio::sync::{mpsc, oneshot, watch};

use crate::storage::journal::Reader;
use surus_pure::api::failsafe::PromiseRequest;
use surus_pure::api::metrics::storage::DirectorySpace;
use surus_pure::cluster::backups::Listing;
use surus_pure::cluster::backups::source::Source;
use surus_pure::cluster::backups::summary::Summary;
use surus_pure::cluster::diverged_wal::saved::SavedWal;
use surus_pure::cluster::membership::node_key::NodeKey;
use surus_pure::cluster::state::command::{Command, Outcome};
use surus_pure::cluster::{Millis, RaftId};
use surus_pure::config::{Config, Dynamic};
use surus_pure::consensus::recovery::snapshot_file::SnapshotKey;
use surus_pure::doctor::HostFacts;
use surus_pure::doctor::preflight::Report;
use surus_pure::dump::first_failures::FirstFailures;
use surus_pure::operation::ReinitOptions;
use surus_pure::problem::Problem;
use surus_pure::shared::Shared;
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
    /// Lists the backups for a restore. The reply is sent within the time limits of the commands.
    ListBackups { source: Source, reply: oneshot::Sender<Result<Listing, Problem>> },
    /// Runs the preflight check for a promotion of this node.
    CheckPromotion { reply: oneshot::Sender<Report> },
}

/// What the node reports about its files and its server, for the metrics and for `doctor`.
#[derive(Clone, Default)]
pub(crate) struct FileStatus {
    /// The setting that names each certificate file, and its last valid second (Unix time). The
    /// certificates of the REST API and of Raft are in the views instead.
    pub(crate) certificates: Vec<(&'static str, i64)>,
    /// The file systems of the data, the WAL and `raft.data_dir`.
    pub(crate) spaces: Vec<DirectorySpace>,
    /// True while the primary's archiver makes no progress.
    pub(crate) is_archive_failing: bool,
    /// True if the last check found a history file of another server.
    pub(crate) has_foreign_timeline: bool,
    /// The Unix time of the last backup, if a backup job has recorded it.
    pub(crate) last_backup_at: Option<i64>,
    /// What this member knows about the backups while it is the leader.
    pub(crate) backups: Option<Shared<Summary>>,
    /// The number of crashes of PostgreSQL since the daemon started.
    pub(crate) crashes: u64,
    /// The errors of the last reload.
    pub(crate) reload_problems: Vec<String>,
    /// The diverged WAL that this member has saved.
    pub(crate) saved_wal: Option<Shared<Vec<SavedWal>>>,
}

/// The connection between the REST API and the daemon.
#[derive(Clone)]
pub struct Handle {
    /// The contents of the configuration file. A reload replaces them.
    pub config: Arc<RwLock<Arc<Config>>>,
    /// The latest view of the cluster.
    pub view: watch::Receiver<Arc<View>>,
    /// The latest view of this node's state machines.
    pub local: watch::Receiver<Arc<LocalView>>,
    /// The effective dynamic configuration.
    pub dynamic: watch::Receiver<Arc<Dynamic>>,
    /// Requests to the node. A sender waits while the queue is full.
    pub requests: mpsc::Sender<Request>,
    /// The journal of the node's flows, if there is one.
    pub(crate) journal: Reader,
    pub(crate) files: Arc<Mutex<FileStatus>>,
    pub(crate) first_failures: Arc<Mutex<FirstFailures>>,
}

impl Handle {
    pub fn new(
        config: Arc<RwLock<Arc<Config>>>,
        view: watch::Receiver<Arc<View>>,
        local: watch::Receiver<Arc<LocalView>>,
        dynamic: watch::Receiver<Arc<Dynamic>>,
        requests: mpsc::Sender<Request>,
    ) -> Handle {
        let (journal, files, first_failures) = Default::default();
        Handle { config, view, local, dynamic, requests, journal, files, first_failures }
    }

    /// Returns a handle without a node. It shows empty views and accepts no requests.
    pub fn unconnected(config: Config) -> Handle {
        Handle::new(
            Arc::new(RwLock::new(Arc::new(config))),
            watch::channel(Arc::default()).1,
            watch::channel(Arc::default()).1,
            watch::channel(Arc::default()).1,
            mpsc::channel(1).0,
        )
    }

    /// Returns a handle without a node, whose configuration file has this text.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn fake(file: &str) -> Handle {
        let config = surus_pure::config::load("surus.yml".as_ref(), file, &Default::default());
        Handle::unconnected(config.expect("the configuration is valid"))
    }

    pub(crate) fn first_failures(&self) -> MutexGuard<'_, FirstFailures> {
        self.first_failures.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn files(&self) -> MutexGuard<'_, FileStatus> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
