//! Ends the work on a new cluster before it fills a disk that the member needs.
//!
//! The space that a schema needs is not known in advance, so the disks are watched instead.
use std::time::Duration;

use rustix::fs::statvfs;
use surus_pure::problem::{Problem, ResultExt, problem};

use super::NewCluster;
use crate::os::procfs::blocking;
use crate::postgres::Server;

/// The space that remains for the running server and for the Raft log: two default WAL segments.
const FREE_BYTES_MIN: u64 = 32 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl NewCluster {
    /// Runs `work`, and cancels it if the disk of the data or of the WAL is nearly full. The caller
    /// must then discard the new cluster.
    pub(super) async fn unless_disk_fills(
        &self,
        work: impl Future<Output = Result<(), Problem>>,
    ) -> Result<(), Problem> {
        self.check_disks().await?;
        let watch = async {
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                if let Err(problem) = self.check_disks().await {
                    return problem;
                }
            }
        };
        let failure = tokio::select! {
            done = Box::pin(work) => match done {
                Ok(()) => return Ok(()),
                Err(failure) => failure,
            },
            problem = watch => return Err(problem),
        };
        // A program often cannot log that the disk is full.
        match self.check_disks().await {
            Ok(()) => Err(failure),
            Err(problem) => Err(problem!("{problem}; {failure}")),
        }
    }

    async fn check_disks(&self) -> Result<(), Problem> {
        let server = self.old.clone();
        blocking(move || check_free_space(&server)).await?
    }
}

fn check_free_space(server: &Server) -> Result<(), Problem> {
    for dir in [server.data_dir.clone(), server.data_dir.join("pg_wal")] {
        let space = server.files().at(&dir, || Ok(statvfs(&dir)?));
        let shown = dir.display();
        let space = space.context(format_args!("could not determine the free space in {shown}"))?;
        if space.f_bavail.saturating_mul(space.f_frsize) < FREE_BYTES_MIN {
            return Err(problem!(
                "not enough disk space in {shown}: the catalogs and the WAL of the new version \
                 would leave less than {} MB; free some space there",
                FREE_BYTES_MIN >> 20
            ));
        }
    }
    Ok(())
}
