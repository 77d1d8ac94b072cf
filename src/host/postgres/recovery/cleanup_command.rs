//! Terminates a hung archive_cleanup_command.
//!
//! The checkpointer waits for this command, and every checkpoint and shutdown waits for the
//! checkpointer. If the command is killed, PostgreSQL only logs the failure and runs the command
//! again after the next restartpoint.
use std::convert::Infallible;
use std::time::Duration;

use crate::os::procfs::{blocking, kill_process_tree};
use crate::postgres::Server;
use surus_pure::problem::Problem;

/// Timeout for the command while an operation is waiting for the checkpointer.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);

impl Server {
    /// Kills every archive_cleanup_command that runs longer than [`CLEANUP_TIMEOUT`], until the
    /// future is dropped.
    pub(crate) async fn kill_slow_cleanups(&self) -> Infallible {
        loop {
            let child = self
                .wait_for_hang(CLEANUP_TIMEOUT, |server| server.child_of(is_checkpointer))
                .await;
            tracing::warn!(
                child,
                "archive_cleanup_command is hung and blocks the checkpointer; terminating it"
            );
            let server = self.clone();
            let result =
                blocking(move || server.kill_cleanup(child)).await.and_then(|result| result);
            if let Err(problem) = result {
                tracing::warn!(%problem, child, "could not terminate archive_cleanup_command");
            }
        }
    }

    fn kill_cleanup(&self, child: i32) -> Result<(), Problem> {
        match self.child_of(is_checkpointer)? {
            Some((pid, _)) if pid == child => kill_process_tree(child),
            _ => Ok(()),
        }
    }
}

/// Returns true for the process title of a checkpointer, such as `postgres: demo: checkpointer`.
/// The cluster_name and the current activity are optional.
fn is_checkpointer(title: &str) -> bool {
    let title = title.trim_end_matches(['\0', ' ']);
    title.starts_with("postgres:")
        && (title.ends_with(": checkpointer") || title.contains(": checkpointer performing "))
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
                server.child_of(is_checkpointer).expect("processes can be listed")
            {
                break pid;
            }
            std::thread::sleep(Duration::from_millis(5));
        };
        let mut other =
            std::process::Command::new("sleep").arg("60").spawn().expect("sleep starts");
        server.kill_cleanup(other.id().cast_signed()).expect("there is nothing to do");
        assert_eq!(other.try_wait().expect("our child"), None);
        assert_eq!(is_alive(child), Ok(true));
        server.kill_cleanup(child).expect("the child is killed");
        while is_alive(child) != Ok(false) {
            std::thread::sleep(Duration::from_millis(5));
        }
        other.kill().and_then(|()| other.wait()).expect("sleep exits");
    }
}
