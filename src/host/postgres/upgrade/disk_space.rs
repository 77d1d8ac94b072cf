//! Ends the work on a new cluster before it fills a disk that the member needs.
//!
//! The space that a schema needs is not known in advance, so the disks are watched instead.
use std::path::Path;

use surus_pure::problem::{Problem, problem};

use super::NewCluster;

/// The space that remains for the running server and for the Raft log: two default WAL segments.
const FREE_BYTES_MIN: u64 = 32 << 20;

impl NewCluster {
    /// Runs `work`, and cancels it if a disk of the cluster is nearly full. The caller must then
    /// discard the new cluster.
    pub(super) async fn unless_disk_fills(
        &self,
        work: impl Future<Output = Result<(), Problem>>,
    ) -> Result<(), Problem> {
        self.old.check_disks(writable_bytes).await?;
        let failure = tokio::select! {
            done = Box::pin(work) => match done {
                Ok(()) => return Ok(()),
                Err(failure) => failure,
            },
            problem = self.old.until_disk_is_full(writable_bytes) => return Err(problem),
        };
        // A program often cannot log that the disk is full.
        match self.old.check_disks(writable_bytes).await {
            Ok(_) => Err(failure),
            Err(problem) => Err(problem!("{problem}; {failure}")),
        }
    }
}

fn writable_bytes(free: u64, dir: &Path) -> Result<u64, Problem> {
    free.checked_sub(FREE_BYTES_MIN).ok_or_else(|| {
        problem!(
            "not enough disk space in {}: the catalogs and the WAL of the new version would leave \
             less than {} MB; free some space there",
            dir.display(),
            FREE_BYTES_MIN >> 20
        )
    })
}
