//! Detects replicas that were lagging when a shutdown started and have stopped reading WAL.
//!
//! The shutdown checkpoint waits until every walsender has noticed the shutdown, which never
//! happens for a walsender that is blocked on a full socket buffer. The walsender of a fully
//! caught-up replica sends nothing either, but must be kept: that replica may be the switchover
//! candidate, which needs the shutdown checkpoint.
use std::time::Duration;

use crate::os::procfs::read;
use crate::postgres::process::pidfd::Hold;

/// Maximum time for which a replica may make no progress.
pub const REPLICA_MAX: Duration = Duration::from_secs(10);

/// Queries the walsenders of replicas that have unsent WAL, with the LSN that each has sent.
pub const BEHIND: &str = "SELECT pid, sent_lsn FROM pg_catalog.pg_stat_replication \
    WHERE replay_lsn IS NOT NULL AND sent_lsn OPERATOR(pg_catalog.<) \
    (CASE WHEN pg_catalog.pg_is_in_recovery() THEN pg_catalog.pg_last_wal_replay_lsn() \
    ELSE pg_catalog.pg_current_wal_flush_lsn() END)";

/// A walsender that had unsent WAL.
pub struct Behind {
    /// The walsender.
    pub held: Hold,
    /// The suffix that its process title keeps as long as it sends nothing.
    title: String,
}

impl Behind {
    /// Creates an entry for a walsender that has sent WAL up to `sent`.
    pub fn new(held: Hold, sent: &str) -> Behind {
        Behind { held, title: format!(" streaming {sent}") }
    }

    /// Returns true if the walsender has sent nothing and the shutdown started at least
    /// [`REPLICA_MAX`] ago. `since` is the time since the start of the shutdown.
    pub fn is_given_up(&self, since: Duration) -> bool {
        let title = read(self.held.pid, "cmdline").ok().flatten().unwrap_or_default();
        let title = String::from_utf8_lossy(&title);
        let stands_still = title.trim_end_matches('\0').ends_with(&self.title);
        since >= REPLICA_MAX && stands_still && !self.held.is_ended()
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
            let held = Hold::open(walsender.pid())
                .expect("a pidfd can be opened")
                .expect("the process is running");
            Behind::new(held, sent)
        };
        assert!(behind("1/2").is_given_up(REPLICA_MAX));
        assert!(!behind("1/2").is_given_up(REPLICA_MAX / 2), "the replica may just be slow");
        assert!(!behind("1/1").is_given_up(REPLICA_MAX), "the walsender has made progress");
        let ended = behind("1/2");
        drop(walsender);
        assert!(!ended.is_given_up(REPLICA_MAX));
    }
}
