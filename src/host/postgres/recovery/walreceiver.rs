//! Stops the WAL receiver, through which a standby receives and acknowledges WAL.
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::postgres::Server;
use crate::postgres::client::{probe, urgent};
use surus_pure::problem::{Problem, problem};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
/// Time after the first SIGTERM at which an unresponsive WAL receiver is killed, because it could
/// resume and acknowledge commits. PostgreSQL then terminates all sessions and restarts recovery.
/// The WAL that the standby had received is still taken into account ([`Server::held_wal`]).
const SIGTERM_TIMEOUT: Duration = Duration::from_secs(3);
/// Number of consecutive polls that must find no WAL receiver. Recovery may have requested one just
/// as the reload arrived, and that process appears slightly later.
const ABSENT_POLLS: u32 = 3;

impl Server {
    /// Waits until a standby whose configuration has no upstream stops receiving WAL. Recovery only
    /// stops the WAL receiver when it needs more WAL, which a long query or paused replay can
    /// delay, so this function terminates it.
    ///
    /// # Errors
    /// Returns an error if the configuration does not take effect, the process does not exit in
    /// time, or PostgreSQL does not respond.
    pub async fn stop_wal_receiver(&self) -> Result<(), Problem> {
        let started = Instant::now();
        probe::await_reload(&self.connection, EXIT_TIMEOUT).await?;
        let session = self.urgent_session().await?;
        let (mut absent, mut first_signal) = (0, None);
        loop {
            let rows = session.rows(urgent::RECEIVER).await?;
            let row =
                rows.first().ok_or("PostgreSQL did not report whether it is receiving WAL")?;
            let has_upstream = row.get(0) != Some("f");
            let receiver: Option<i32> = row.get(1).and_then(|pid| pid.parse().ok());
            absent = if has_upstream || receiver.is_some() { 0 } else { absent + 1 };
            if absent == ABSENT_POLLS {
                return Ok(());
            }
            if let Some(pid) = receiver.filter(|_| !has_upstream) {
                self.signal_child(pid, next_signal(&mut first_signal)).await?;
            }
            if first_signal.unwrap_or(started).elapsed() > EXIT_TIMEOUT {
                return Err(problem!(
                    "the standby is still receiving WAL {EXIT_TIMEOUT:?} after the reload"
                ));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Signals a child process of this server. It is not an error if it has already exited.
    pub(crate) async fn signal_child(&self, pid: i32, signal: Signal) -> Result<(), Problem> {
        let Some(postmaster) = self.postmaster_handle().await? else { return Ok(()) };
        if let Some(child) = postmaster.child(pid)? {
            child.signal(signal).ok();
        }
        Ok(())
    }
}

/// Returns the next signal to send. `first_signal` is the time of the first signal, if any. The
/// timeout starts only then, because a busy server may take seconds to report the process.
fn next_signal(first_signal: &mut Option<Instant>) -> Signal {
    let reacts = first_signal.get_or_insert_with(Instant::now).elapsed() < SIGTERM_TIMEOUT;
    if reacts { Signal::TERM } else { Signal::KILL }
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;
    use crate::postgres::testing::{Process, server_with_row};

    /// Until PostgreSQL has reloaded its files, it may stream from the old leader again and
    /// acknowledge commits that the next leader lacks. Promise P2.
    #[tokio::test]
    async fn detach_waits_until_primary_conninfo_is_cleared() {
        let dir = tempfile::tempdir().expect("a directory");
        let polls = Arc::new(AtomicU32::new(0));
        let poll_count = polls.clone();
        let connection = server_with_row(move |query| {
            let is_poll = query.contains("primary_conninfo");
            let number = polls.fetch_add(u32::from(is_poll), Ordering::SeqCst);
            let upstream = if number < 5 { "t" } else { "f" };
            vec![upstream.to_owned(), String::new()]
        });
        let server = Server { connection: connection.await, ..Server::example(dir.path()) };
        server.stop_wal_receiver().await.expect("the standby stops receiving");
        assert_eq!(poll_count.load(Ordering::SeqCst), 8, "three more polls find no WAL receiver");
    }

    /// SIGKILL terminates all sessions of a healthy standby, and makes it ineligible for leadership
    /// until it has recovered.
    #[test]
    fn receiver_is_killed_only_after_sigterm_timeout() {
        let mut first_signal = None;
        assert!(next_signal(&mut first_signal) == Signal::TERM && first_signal.is_some());
        let mut long_ago = Instant::now().checked_sub(SIGTERM_TIMEOUT);
        assert!(long_ago.is_some(), "the uptime exceeds the timeout");
        assert!(next_signal(&mut long_ago) == Signal::KILL);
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
            .signal_child(other.id().cast_signed(), Signal::TERM)
            .await
            .expect("there is nothing to do");
        let status = other.kill().and_then(|()| other.wait()).expect("sleep exits");
        assert_eq!(
            status.signal(),
            Some(libc::SIGKILL),
            "the process must not have received SIGTERM"
        );
    }
}
