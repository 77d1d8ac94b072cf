//! An archive_cleanup_command that hangs: the checkpointer waits for it, and every checkpoint and
//! every stop for the checkpointer. PostgreSQL takes its death for a failure that it only logs, and
//! runs it again after the next restartpoint.
use std::convert::Infallible;
use std::time::Duration;

use crate::os::procfs::{blocking, kill_family};
use crate::postgres::Server;
use surus_pure::problem::Problem;

/// Time for the command while something waits for the checkpointer.
const CLEANUP_MAX: Duration = Duration::from_secs(5);

impl Server {
    /// Ends every archive_cleanup_command that takes longer than [`CLEANUP_MAX`], until it is
    /// dropped.
    pub(crate) async fn end_slow_cleanups(&self) -> Infallible {
        loop {
            let child = self.hangs(CLEANUP_MAX, |server| server.child_of(checkpoints)).await;
            tracing::warn!(
                child,
                "archive_cleanup_command does not come back and holds up the checkpointer: it is ended"
            );
            let server = self.clone();
            let ended = blocking(move || server.end_cleanup(child)).await.and_then(|ended| ended);
            if let Err(problem) = ended {
                tracing::warn!(%problem, child, "could not end archive_cleanup_command");
            }
        }
    }

    fn end_cleanup(&self, child: i32) -> Result<(), Problem> {
        match self.child_of(checkpoints)? {
            Some((pid, _)) if pid == child => kill_family(child),
            _ => Ok(()),
        }
    }
}

/// `postgres: demo: checkpointer`, with or without a cluster_name, and with what it performs.
fn checkpoints(title: &str) -> bool {
    let title = title.trim_end_matches(['\0', ' ']);
    title.starts_with("postgres:")
        && (title.ends_with(": checkpointer") || title.contains(": checkpointer performing "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::process::backends::is_working;
    use crate::postgres::testing::Process;

    #[test]
    fn the_checkpointer_is_told_by_its_title() {
        assert!(checkpoints("postgres: demo: checkpointer \0\0"));
        assert!(checkpoints("postgres: checkpointer performing shutdown restartpoint"));
        assert!(!checkpoints("postgres: demo: checkpointer postgres 127.0.0.1(5) idle"));
        assert!(!checkpoints("postgres: demo: background writer "));
    }

    /// The pid of one that hung may be another program's by the time that it is ended.
    #[test]
    fn only_a_child_of_the_checkpointer_is_ended() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let _checkpointer = Process::start(&server, "postgres: demo: checkpointer", "sleep 60 &");
        let child = loop {
            if let Some((pid, _)) = server.child_of(checkpoints).expect("it can be seen") {
                break pid;
            }
            std::thread::sleep(Duration::from_millis(5));
        };
        let mut other = std::process::Command::new("sleep").arg("60").spawn().expect("it runs");
        server.end_cleanup(other.id().cast_signed()).expect("there is nothing to do");
        assert_eq!(other.try_wait().expect("our child"), None);
        assert_eq!(is_working(child), Ok(true));
        server.end_cleanup(child).expect("it is ended");
        while is_working(child) != Ok(false) {
            std::thread::sleep(Duration::from_millis(5));
        }
        other.kill().and_then(|()| other.wait()).expect("it ends");
    }
}
