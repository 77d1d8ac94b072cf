//! Detects that a restore or an upgrade is about to fill a disk. Neither knows in advance how much
//! space it needs.
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use surus_pure::problem::Problem;

use super::remove::STAGING;
use crate::os::procfs::blocking;
use crate::postgres::Server;

/// The highest expected write rate, which determines the interval between two checks.
const BYTES_PER_MS_MAX: u64 = 4 << 20;

/// Takes the free bytes in a directory. Returns the bytes that the work may still write there, or
/// the error with which the work must end.
type Limit = fn(u64, &Path) -> Result<u64, Problem>;

impl Server {
    /// Returns the error of `limit` once the data, the WAL or a tablespace reaches that limit.
    pub(crate) async fn until_disk_is_full(&self, limit: Limit) -> Problem {
        loop {
            match self.check_disks(limit).await {
                Ok(bytes) => {
                    let ms = (bytes / BYTES_PER_MS_MAX).clamp(2, 200);
                    tokio::time::sleep(Duration::from_millis(ms)).await;
                }
                Err(problem) => return problem,
            }
        }
    }

    /// Applies `limit` to the fullest file system of the data, the WAL and the tablespaces.
    pub(crate) async fn check_disks(&self, limit: Limit) -> Result<u64, Problem> {
        let server = self.clone();
        let fullest = blocking(move || server.fullest_dir()).await?;
        fullest.map_or(Ok(u64::MAX), |(free, dir)| limit(free, &dir))
    }

    /// Returns the least free space, and its directory. The work creates and moves directories, so
    /// a missing one is no failure. A failed query is repeated by the next check.
    fn fullest_dir(&self) -> Option<(u64, PathBuf)> {
        let mut dirs = Vec::new();
        for root in [self.data_dir.clone(), self.data_dir.join(STAGING)] {
            let tablespaces = self.files().entries(&root.join("pg_tblspc"));
            let tablespaces = tablespaces.or_unknown("watch the free space of the tablespaces");
            let wal = root.join("pg_wal");
            dirs.extend([root, wal].into_iter().chain(tablespaces.unwrap_or_default()));
        }
        let measure = |dir: PathBuf| {
            let space = match self.files().disk_space(&dir) {
                Err(error) if error.kind() == ErrorKind::NotFound => return None,
                space => {
                    space.or_unknown(format_args!("watch the free space in {}", dir.display()))?
                }
            };
            (space.size > 0).then_some((space.free, dir))
        };
        dirs.into_iter().filter_map(measure).min()
    }
}
