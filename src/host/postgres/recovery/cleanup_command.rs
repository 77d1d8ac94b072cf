//! Terminates a hung archive_cleanup_command.
//!
//! The checkpointer waits for this command, and every checkpoint and shutdown waits for the
//! checkpointer. If the command is killed, PostgreSQL only logs the failure and runs the command
//! again after the next restartpoint.
//!
//! PostgreSQL 18 asks the checkpointer to shut down with SIGINT, which system(3) ignores while the
//! command runs. The request is then lost, and the shutdown never finishes unless it is repeated.
use std::convert::Infallible;
use std::time::Duration;

use rustix::process::Signal;

use crate::os::procfs::{blocking, kill_process_tree, read};
use crate::postgres::process::checkpointer::is_checkpointer;
use crate::postgres::process::pidfd::ProcessHandle;
use crate::postgres::{Postmaster, Server};
use surus_pure::problem::Problem;

/// Timeout for the command while an operation is waiting for the checkpointer.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before a repeated shutdown request, so that the postmaster sends its request first.
const REPEAT_DELAY: Duration = Duration::from_secs(1);
/// Parts of the titles of the processes that the postmaster stops only after the checkpointer.
const STOPPED_LAST: [&str; 4] = [": io worker", ": walsender ", ": archiver", ": logger"];

impl Server {
    /// Kills every archive_cleanup_command that runs longer than [`CLEANUP_TIMEOUT`], until the
    /// future is dropped.
    pub(crate) async fn kill_slow_cleanups(&self) -> Infallible {
        loop {
            let child = self
                .wait_for_hang(CLEANUP_TIMEOUT, |server| {
                    server.postmaster().child_of(is_checkpointer)
                })
                .await;
            tracing::warn!(
                child,
                "archive_cleanup_command is hung and blocks the checkpointer; terminating it"
            );
            let server = self.clone();
            let result = blocking(move || server.postmaster().kill_cleanup(child))
                .await
                .and_then(|result| result);
            if let Err(problem) = result {
                tracing::warn!(%problem, child, "could not terminate archive_cleanup_command");
            }
        }
    }

    /// Repeats the shutdown request to the checkpointer of a standby that is shutting down, until the
    /// future is dropped. The signal is harmless in earlier versions, and if the first has arrived.
    pub(crate) async fn repeat_lost_shutdown_request(
        &self,
        postmaster: &ProcessHandle,
    ) -> Infallible {
        let mut previous = None;
        loop {
            tokio::time::sleep(REPEAT_DELAY).await;
            let server = self.clone();
            // If the processes cannot be inspected, the shutdown ends by its timeout.
            let found = blocking(move || server.postmaster().awaited_checkpointer())
                .await
                .and_then(|it| it);
            let current = found.ok().flatten();
            if let Some(pid) = current.filter(|_| current == previous)
                && let Ok(Some(checkpointer)) = postmaster.child(pid)
            {
                checkpointer.signal(Signal::INT).ok();
            }
            previous = current;
        }
    }
}

impl Postmaster<'_> {
    /// Returns the checkpointer of a standby if every process that precedes it in a shutdown has
    /// exited. An earlier request would write the last restartpoint too soon. This call blocks.
    fn awaited_checkpointer(&self) -> Result<Option<i32>, Problem> {
        let mut checkpointer = None;
        for pid in self.presence()?.others {
            let title =
                String::from_utf8_lossy(&read(pid, "cmdline")?.unwrap_or_default()).into_owned();
            if is_checkpointer(&title) {
                checkpointer = Some(pid);
            } else if !STOPPED_LAST.iter().any(|part| title.contains(part)) {
                return Ok(None);
            }
        }
        let is_standby = self.files().exists(&self.data_dir.join("standby.signal"))?;
        Ok(checkpointer.filter(|_| is_standby))
    }

    fn kill_cleanup(&self, child: i32) -> Result<(), Problem> {
        match self.child_of(is_checkpointer)? {
            Some((pid, _)) if pid == child => kill_process_tree(child),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::process::backends::is_alive;
    use crate::postgres::testing::Process;

    #[test]
    fn checkpointer_is_identified_by_process_title() {
        assert!(is_checkpointer("postgres: demo: checkpointer \0\0"));
        assert!(is_checkpointer("postgres: checkpointer performing shutdown restartpoint"));
        assert!(!is_checkpointer("postgres: demo: checkpointer postgres 127.0.0.1(5) idle"));
        assert!(!is_checkpointer("postgres: demo: background writer "));
    }

    /// The PID of a hung command may have been reused by the time it is killed.
    #[test]
    fn only_child_of_checkpointer_is_killed() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let _checkpointer = Process::start(&server, "postgres: demo: checkpointer", "sleep 60 &");
        let child = loop {
            if let Some((pid, _)) =
                server.postmaster().child_of(is_checkpointer).expect("processes can be listed")
            {
                break pid;
            }
            std::thread::sleep(Duration::from_millis(5));
        };
        let mut other =
            std::process::Command::new("sleep").arg("60").spawn().expect("sleep starts");
        server.postmaster().kill_cleanup(other.id().cast_signed()).expect("there is nothing to do");
        assert_eq!(other.try_wait().expect("our child"), None);
        assert_eq!(is_alive(child), Ok(true));
        server.postmaster().kill_cleanup(child).expect("the child is killed");
        while is_alive(child) != Ok(false) {
            std::thread::sleep(Duration::from_millis(5));
        }
        other.kill().and_then(|()| other.wait()).expect("sleep exits");
    }
}
