//! Detects replicas that were lagging when a shutdown started and have stopped reading WAL.
//!
//! The shutdown checkpoint waits until every walsender has noticed the shutdown, which never
//! happens for a walsender that is blocked on a full socket buffer. The walsender of a fully
//! caught-up replica sends nothing either, but must be kept: that replica may be the switchover
//! candidate, which needs the shutdown checkpoint.
use std::time::Duration;

use crate::os::procfs::read;
use crate::postgres::process::pidfd::ProcessHandle;

/// Maximum time for which a replica may make no progress.
pub const REPLICA_TIMEOUT: Duration = Duration::from_secs(10);

/// Queries the walsenders of replicas that have unsent WAL, with the LSN that each has sent.
pub const LAGGING_QUERY: &str = "SELECT pid, sent_lsn FROM pg_catalog.pg_stat_replication \
    WHERE replay_lsn IS NOT NULL AND sent_lsn OPERATOR(pg_catalog.<) \
    (CASE WHEN pg_catalog.pg_is_in_recovery() THEN pg_catalog.pg_last_wal_replay_lsn() \
    ELSE pg_catalog.pg_current_wal_flush_lsn() END)";

/// A walsender that had unsent WAL.
pub struct LaggingWalsender {
    /// The walsender.
    pub held: ProcessHandle,
    /// The suffix that its process title keeps as long as it sends nothing.
    title: String,
}

impl LaggingWalsender {
    /// Creates an entry for a walsender that has sent WAL up to `sent`.
    pub fn new(held: ProcessHandle, sent: &str) -> LaggingWalsender {
        LaggingWalsender { held, title: format!(" streaming {sent}") }
    }

    /// Returns true if the walsender has sent nothing and the shutdown started at least
    /// [`REPLICA_TIMEOUT`] ago. `since` is the time since the start of the shutdown.
    pub fn is_stalled(&self, since: Duration) -> bool {
        let title = read(self.held.pid, "cmdline").ok().flatten().unwrap_or_default();
        let title = String::from_utf8_lossy(&title);
        let is_unchanged = title.trim_end_matches('\0').ends_with(&self.title);
        since >= REPLICA_TIMEOUT && is_unchanged && !self.held.has_exited()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::Server;
    use crate::postgres::testing::Process;

    #[tokio::test]
    async fn only_stalled_replica_is_disconnected() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let title = "postgres: demo: walsender boss 127.0.0.1(1) streaming 1/2";
        let walsender = Process::start(&server, title, "");
        let behind = |sent| {
            let held = ProcessHandle::open(walsender.pid())
                .expect("a pidfd can be opened")
                .expect("the process is running");
            LaggingWalsender::new(held, sent)
        };
        assert!(behind("1/2").is_stalled(REPLICA_TIMEOUT));
        assert!(!behind("1/2").is_stalled(REPLICA_TIMEOUT / 2), "the replica may just be slow");
        assert!(!behind("1/1").is_stalled(REPLICA_TIMEOUT), "the walsender has made progress");
        let exited = behind("1/2");
        drop(walsender);
        assert!(!exited.is_stalled(REPLICA_TIMEOUT));
    }
}
