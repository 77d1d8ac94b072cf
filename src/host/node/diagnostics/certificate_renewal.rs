//! Loads the renewed certificates of PostgreSQL and Raft. The REST server loads its own.
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use super::certificate_files::{Inspection, SERVER_CERTIFICATE};
use crate::config;
use crate::consensus::SetPki;
use crate::node::NodeContext;
use crate::os::procfs::blocking;
use surus_pure::problem::{Problem, ResultExt};

/// The inode and the time of the last change of each file, or `None` for a missing file.
type Versions = Vec<Option<(u64, i64, i64)>>;

/// Watches the files of certificates and keys, and loads each version at most once. A certificate
/// that is written before its key is rejected at first, and loaded when the key arrives.
#[derive(Default)]
pub(crate) struct Renewal {
    server: Watched,
    raft: Watched,
}

#[derive(Default)]
struct Watched {
    files: Vec<PathBuf>,
    seen: Versions,
    loaded: Versions,
}

impl Watched {
    async fn versions(&self) -> Versions {
        if self.files.is_empty() {
            return Vec::new();
        }
        let files = self.files.clone();
        let version =
            |file| fs::metadata(file).ok().map(|it| (it.ino(), it.ctime(), it.ctime_nsec()));
        blocking(move || files.into_iter().map(version).collect()).await.unwrap_or_default()
    }

    async fn has_changed(&mut self) -> bool {
        let versions = self.versions().await;
        std::mem::replace(&mut self.seen, versions) != self.seen
    }

    /// Returns true once for each version of the files.
    fn begin_load(&mut self) -> bool {
        std::mem::replace(&mut self.loaded, self.seen.clone()) != self.seen
    }
}

impl Renewal {
    /// Returns true if a file has changed since the last call.
    pub(super) async fn has_changed(&mut self) -> bool {
        self.server.has_changed().await | self.raft.has_changed().await
    }

    /// Loads the certificates that have changed.
    ///
    /// # Errors
    /// Returns an error if the new files are unusable. The previous certificate stays in use.
    pub(super) async fn load(
        &mut self,
        context: &NodeContext,
        found: Inspection,
    ) -> Result<(), Problem> {
        let config = context.config();
        let raft = config.raft.tls.iter().flat_map(|tls| [&tls.certfile, &tls.keyfile]);
        (self.server.files, self.raft.files) = (found.server_files, raft.cloned().collect());
        if found.is_renewed && self.server.begin_load() {
            tracing::info!(
                "the certificate in {SERVER_CERTIFICATE} has changed; reloading PostgreSQL"
            );
            context.server()?.reload().await?;
        }
        if config.raft.tls.is_some() && self.raft.begin_load() {
            // A reload may be replacing the configuration, and must not be overtaken.
            let _lock = context.asked.reloading.lock().await;
            let config = context.config();
            let pki = blocking(move || config::raft_pki(&config)).await?;
            let pki = pki.context("could not load the changed files of raft.tls")?;
            context.consensus.do_send(SetPki(pki));
        }
        Ok(())
    }
}
