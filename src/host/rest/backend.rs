//! Defines [`Backend`], the complete connection between the REST API and the daemon.
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};

use actix_web::HttpRequest;
use actix_web::web::Data;
use tokio::sync::{mpsc, oneshot};

use super::handle::Handle;
use crate::storage::journal::Reader;
use surus_pure::cluster::state::command::Outcome;
use surus_pure::cluster::state::log_entry::LogEntry;
use surus_pure::config::NodeConfig;
use surus_pure::dump::first_failures::FirstFailures;
use surus_pure::patroni::metrics::storage::DirectorySpace;
use surus_pure::problem::Problem;

/// Maximum number of proposals that wait for the node's thread.
const PROPOSALS_MAX: usize = 64;

/// An entry to propose, and the channel for its outcome.
pub(crate) type Proposal = (LogEntry, oneshot::Sender<Result<Outcome, Problem>>);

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
    /// The number of crashes of PostgreSQL since the daemon started.
    pub(crate) crashes: u64,
    /// The errors of the last reload.
    pub(crate) reload_problems: Vec<String>,
}

/// The released [`Handle`], and what it cannot get as fields.
#[derive(Clone)]
pub(crate) struct Backend {
    pub(super) handle: Handle,
    /// Only the added keys are read from here. `Handle::config` has the others.
    config: Arc<RwLock<NodeConfig>>,
    pub(super) proposals: mpsc::Sender<Proposal>,
    files: Arc<Mutex<FileStatus>>,
    first_failures: Arc<Mutex<FirstFailures>>,
    /// Set once the node has been built.
    pub(crate) journal: Arc<OnceLock<Reader>>,
}

impl Backend {
    pub(crate) fn new(handle: Handle, config: NodeConfig) -> (Backend, mpsc::Receiver<Proposal>) {
        let (proposals, receiver) = mpsc::channel(PROPOSALS_MAX);
        let config = Arc::new(RwLock::new(config));
        let (files, first_failures, journal) = Default::default();
        (Backend { handle, config, proposals, files, first_failures, journal }, receiver)
    }

    pub(crate) fn first_failures(&self) -> MutexGuard<'_, FirstFailures> {
        self.first_failures.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn files(&self) -> MutexGuard<'_, FileStatus> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the backend of the server that received `request`.
    pub(super) fn of(request: &HttpRequest) -> &Backend {
        request.app_data::<Data<Backend>>().expect("every listener has a backend")
    }

    /// Returns the configuration that is in effect.
    pub(crate) fn config(&self) -> NodeConfig {
        let added = self.config.read().unwrap_or_else(PoisonError::into_inner);
        let released = self.handle.config.read().unwrap_or_else(PoisonError::into_inner).clone();
        added.clone().with_released(released)
    }

    pub(crate) fn set_config(&self, config: NodeConfig) {
        let mut added = self.config.write().unwrap_or_else(PoisonError::into_inner);
        *self.handle.config.write().unwrap_or_else(PoisonError::into_inner) =
            config.released.clone();
        *added = config;
    }
}

/// Serves the released functions that take a `Handle`. The keys that its `Config` does not carry
/// have their defaults, and proposals go through `Handle::requests`.
impl From<Handle> for Backend {
    fn from(handle: Handle) -> Backend {
        let released = handle.config.read().unwrap_or_else(PoisonError::into_inner).clone();
        Backend::new(handle, NodeConfig::with_defaults(released)).0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No file has this text. A program may also replace the configuration of its handle.
    #[test]
    fn released_config_provides_keys_of_restore() {
        let text = "scope: s\nname: n\nrestapi: {listen: '127.0.0.1:1'}\n\
            raft: {data_dir: /r, self_addr: '127.0.0.1:2'}\n\
            postgresql: {listen: '127.0.0.1:3', data_dir: /d, callbacks: {on_cutover: d}, \
            authentication: {replication: {username: r}}}\n";
        let handle = Handle::fake(&format!("{text}restore: {{method: a, args: b, check: c}}\n"));
        let backend = Backend::from(handle.clone());
        let keys = |it: NodeConfig| {
            [it.restore_method, it.restore_args, it.restore_check, it.on_cutover]
                .map(Option::unwrap_or_default)
        };
        assert_eq!(keys(backend.config()), ["a", "b", "c", "d"]);
        let other = Handle::fake(text).config.read().expect("not poisoned").clone();
        *handle.config.write().expect("not poisoned") = other;
        assert_eq!(keys(backend.config()), ["", "", "", "d"]);
    }
}
