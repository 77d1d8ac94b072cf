//! Locks the data directory. Two daemons that shared one would stop each other's PostgreSQL.
//!
//! The lock is a file next to the data directory, because the directory itself can be renamed and
//! recreated. If no file can ever be created there, the directory cannot be renamed either, and is
//! locked directly. The kernel releases either lock when the daemon exits.
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use rustix::fs::{FlockOperation, flock};

use crate::os::procfs::{blocking, with_suffix};
use crate::postgres::process::backends::real_path;
use crate::postgres::{DataDir, Server};
use surus_pure::problem::{Problem, problem};

/// Timeout for acquiring the lock, so that a hung disk does not keep the node from voting.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);

impl Server {
    /// Locks the data directory for as long as a clone of this value exists. If locking is
    /// impossible, as on a file system without lock support, the daemon continues without the lock.
    ///
    /// # Errors
    /// Returns an error if another daemon holds the lock or the lock file cannot currently be
    /// opened.
    pub async fn lock_data_dir(&self) -> Result<(), Problem> {
        let server = self.clone();
        let locking = blocking(move || server.data().lock_data_dir_blocking());
        match tokio::time::timeout(LOCK_TIMEOUT, locking).await {
            Ok(locked) => locked?,
            Err(_) => {
                tracing::warn!(dir = %self.data_dir.display(), "timed out locking the data directory because the disk is slow; continuing \
                     without the lock");
                Ok(())
            }
        }
    }
}

impl DataDir<'_> {
    fn lock_data_dir_blocking(&self) -> Result<(), Problem> {
        let dir = real_path(self.data_dir).unwrap_or_else(|_| self.data_dir.to_owned());
        let files = self.files();
        let path = with_suffix(&dir, ".surus-lock");
        let opened = match files.at(&path, || open(&path)) {
            Err(error) if is_permanent(&error) => files.at(&dir, || File::open(&dir)),
            Err(error) => {
                return Err(problem!(
                    "postgresql.data_dir: could not open lock file {}: {error}; fix the cause and \
                     start Surus again",
                    path.display()
                ));
            }
            opened => opened,
        };
        let locked = opened.and_then(|file| {
            flock(&file, FlockOperation::NonBlockingLockExclusive)?;
            Ok(file)
        });
        match locked {
            Ok(file) => self.held.keep_lock(file),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                return Err(problem!(
                    "postgresql.data_dir: another Surus daemon is using {} and has locked {}; \
                     stop that daemon or configure a different data directory",
                    dir.display(),
                    path.display()
                ));
            }
            Err(error) => {
                tracing::warn!(%error, dir = %dir.display(), "could not lock the data directory; make sure that no other daemon uses it");
            }
        }
        Ok(())
    }
}

/// Returns true if every other daemon gets the same error and therefore also locks the directory.
/// After a transient error, such as running out of file descriptors or disk space, the next daemon
/// could open the file, and the two daemons would hold different locks.
fn is_permanent(error: &io::Error) -> bool {
    use ErrorKind::{IsADirectory, PermissionDenied, ReadOnlyFilesystem};
    matches!(error.kind(), PermissionDenied | ReadOnlyFilesystem | IsADirectory)
}

fn open(path: &Path) -> io::Result<File> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    File::options().write(true).create(true).truncate(false).mode(0o600).open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second daemon would stop the primary that the first daemon runs.
    #[tokio::test]
    async fn second_daemon_cannot_lock_data_directory() {
        for can_create_lock_file in [true, false] {
            let dir = tempfile::tempdir().expect("a directory");
            let daemon = || Server::example(dir.path());
            if !can_create_lock_file {
                fs::create_dir(dir.path().join("data.surus-lock"))
                    .expect("a directory blocks the lock file");
            }
            let (first, second) = (daemon(), daemon());
            first.lock_data_dir().await.expect("the lock is free");
            let refused =
                second.lock_data_dir().await.expect_err("the first daemon holds the lock");
            assert!(refused.says("another Surus daemon"), "{refused}");
            if can_create_lock_file {
                fs::rename(&first.data_dir, dir.path().join("data.failed")).expect("moved aside");
                assert!(
                    second.lock_data_dir().await.is_err(),
                    "the lock also covers the next data directory"
                );
            }
            drop(first);
            // A process that another test is spawning briefly inherits our file descriptors.
            let mut locked = second.lock_data_dir().await;
            for _ in 0..1000 {
                if locked.is_err() {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                    locked = second.lock_data_dir().await;
                }
            }
            locked.expect("the first daemon has exited");
        }
    }

    /// Otherwise each daemon would find its own lock free.
    #[tokio::test]
    async fn lock_applies_through_symlinks() {
        let dir = tempfile::tempdir().expect("a directory");
        let first = Server::example(dir.path());
        let link = dir.path().join("link");
        std::os::unix::fs::symlink(&first.data_dir, &link).expect("a link");
        let second = Server { data_dir: link, ..Server::example(dir.path()) };
        first.lock_data_dir().await.expect("the lock is free");
        assert!(second.lock_data_dir().await.is_err());
    }

    /// A symlink loop represents any failure that may not recur for the next daemon.
    #[tokio::test]
    async fn transient_lock_error_has_no_fallback() {
        let dir = tempfile::tempdir().expect("a directory");
        let lock = dir.path().join("data.surus-lock");
        std::os::unix::fs::symlink(&lock, &lock).expect("a link");
        let refused = Server::example(dir.path()).lock_data_dir().await;
        assert!(
            refused
                .is_err_and(|why| why.says("data.surus-lock: Too many levels of symbolic links"))
        );
    }
}
