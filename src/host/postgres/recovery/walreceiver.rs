//! Stops the WAL receiver, through which a standby receives and acknowledges WAL.
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::postgres::Server;
use surus_pure::problem::{Problem, problem};

/// Polling interval.
const STEP: Duration = Duration::from_millis(10);
/// Timeout for the WAL receiver to exit.
const END_MAX: Duration = Duration::from_secs(5);
/// Time after the first SIGTERM at which an unresponsive WAL receiver is killed, because it could
/// resume and acknowledge commits. PostgreSQL then terminates all sessions and restarts recovery.
/// The WAL that the standby had received is still taken into account ([`Server::held_wal`]).
const REACTS_WITHIN: Duration = Duration::from_secs(3);
/// Number of consecutive polls that must find no WAL receiver. Recovery may have requested one just
/// as the reload arrived, and that process appears slightly later.
const LOOKS: u32 = 3;

/// Queries primary_conninfo as a new statement sees it, and the PID of the WAL receiver.
const RECEIVER: &str = "SELECT pg_catalog.current_setting('primary_conninfo'),
    (SELECT pid FROM pg_catalog.pg_stat_activity WHERE backend_type = 'walreceiver' LIMIT 1)";

impl Server {
    /// Waits until a standby whose configuration has no upstream stops receiving WAL. Recovery only
    /// stops the WAL receiver when it needs more WAL, which a long query or paused replay can
    /// delay, so this function terminates it.
    ///
    /// # Errors
    /// Returns an error if the configuration does not take effect, the process does not exit in
    /// time, or PostgreSQL does not respond.
    pub async fn end_receiver(&self) -> Result<(), Problem> {
        let begun = Instant::now();
        // Open a new session despite the cost, because an existing backend may have reloaded the
        // files before the postmaster did.
        let session = self.session("Surus detach").await?;
        let (mut absent, mut ordered) = (0, None);
        loop {
            let rows = session.rows(RECEIVER).await?;
            let row =
                rows.first().ok_or("PostgreSQL did not report whether it is receiving WAL")?;
            let is_pointed = row.get(0).is_some_and(|upstream| !upstream.is_empty());
            let receiver: Option<i32> = row.get(1).and_then(|pid| pid.parse().ok());
            absent = if is_pointed || receiver.is_some() { 0 } else { absent + 1 };
            if absent == LOOKS {
                return Ok(());
            }
            if let Some(pid) = receiver.filter(|_| !is_pointed) {
                self.end_child(pid, next_order(&mut ordered)).await?;
            }
            if ordered.unwrap_or(begun).elapsed() > END_MAX {
                return Err(problem!(
                    "the standby is still receiving WAL {END_MAX:?} after the reload"
                ));
            }
            tokio::time::sleep(STEP).await;
        }
    }

    /// Signals a child process of this server. It is not an error if the process has already
    /// exited.
    async fn end_child(&self, pid: i32, signal: Signal) -> Result<(), Problem> {
        let Some(postmaster) = self.hold_postmaster().await? else { return Ok(()) };
        if let Some(child) = postmaster.child(pid)? {
            child.signal(signal).ok();
        }
        Ok(())
    }
}

/// Returns the next signal to send. `first_signal` is the time of the first signal, if any. The
/// timeout starts only then, because a busy server may take seconds to report the process.
fn next_order(ordered: &mut Option<Instant>) -> Signal {
    let reacts = ordered.get_or_insert_with(Instant::now).elapsed() < REACTS_WITHIN;
    if reacts { Signal::TERM } else { Signal::KILL }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;
    use crate::postgres::testing::{Process, answering};

    /// Until PostgreSQL has reloaded its files, it may stream from the old leader again and
    /// acknowledge commits that the next leader lacks. Promise P2.
    #[tokio::test]
    async fn detach_waits_until_primary_conninfo_is_cleared() {
        let dir = tempfile::tempdir().expect("a directory");
        let looks = Arc::new(AtomicU32::new(0));
        let seen = looks.clone();
        let connection = answering(move |question| {
            let is_look = question.contains("primary_conninfo");
            let number = looks.fetch_add(u32::from(is_look), Ordering::SeqCst);
            let upstream = if number < 5 { "host=n1" } else { "" };
            vec![upstream.to_owned(), String::new()]
        });
        let server = Server { connection: connection.await, ..Server::example(dir.path()) };
        server.end_receiver().await.expect("the standby stops receiving");
        assert_eq!(seen.load(Ordering::SeqCst), 8, "three more polls find no WAL receiver");
    }

    /// SIGKILL terminates all sessions of a healthy standby, and makes it ineligible for leadership
    /// until it has recovered.
    #[test]
    fn receiver_is_killed_only_after_sigterm_timeout() {
        let mut ordered = None;
        assert!(next_order(&mut ordered) == Signal::TERM && ordered.is_some());
        let mut long_ago = Instant::now().checked_sub(REACTS_WITHIN);
        assert!(long_ago.is_some(), "the uptime exceeds the timeout");
        assert!(next_order(&mut long_ago) == Signal::KILL);
    }

    /// The PID that PostgreSQL reported may have been reused by another process.
    #[tokio::test]
    async fn only_child_of_postmaster_is_signaled() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let _postmaster = Process::start(&server, "postgres", "");
        let mut other =
            std::process::Command::new("sleep").arg("60").spawn().expect("sleep starts");
        server
            .end_child(other.id().cast_signed(), Signal::TERM)
            .await
            .expect("there is nothing to do");
        let ended = other.kill().and_then(|()| other.wait()).expect("sleep exits");
        assert_eq!(
            ended.signal(),
            Some(libc::SIGKILL),
            "the process must not have received SIGTERM"
        );
    }
}
