//! Detects that a restore is about to fill a disk. The size of a backup and of its WAL is not known
//! in advance.
use std::path::PathBuf;
use std::time::Duration;

use rustix::fs::statvfs;
use surus_pure::postgres::restore::disk_space::writable_bytes;
use surus_pure::problem::Problem;

use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::datadir::remove::STAGING;

const MB: u64 = 1024 * 1024;
/// The highest expected write rate, which determines the interval between two checks.
const BYTES_PER_MS_MAX: u64 = 4 * MB;

impl Server {
    /// Returns an error message once a file system of the restored data is almost full.
    pub(crate) async fn until_disk_is_full(&self) -> Problem {
        loop {
            match self.check_restore_space().await {
                Ok(bytes) => {
                    let ms = (bytes / BYTES_PER_MS_MAX).clamp(2, 200);
                    tokio::time::sleep(Duration::from_millis(ms)).await;
                }
                Err(problem) => return problem,
            }
        }
    }

    /// Returns the bytes that the restore may still write to its fullest file system.
    ///
    /// # Errors
    /// Returns an error if there are none.
    pub(crate) async fn check_restore_space(&self) -> Result<u64, Problem> {
        let server = self.clone();
        let Some((free, dir)) = blocking(move || server.fullest_dir()).await? else {
            return Ok(u64::MAX);
        };
        writable_bytes(free, &dir)
    }

    /// Returns the least free space of the directories that exist so far, and that directory.
    fn fullest_dir(&self) -> Option<(u64, PathBuf)> {
        let mut dirs = Vec::new();
        for root in [self.data_dir.clone(), self.data_dir.join(STAGING)] {
            let tablespaces = self.files().entries(&root.join("pg_tblspc")).unwrap_or_default();
            let wal = root.join("pg_wal");
            dirs.extend([root, wal].into_iter().chain(tablespaces));
        }
        let measure = |dir: PathBuf| Some((self.free_bytes(&dir)?, dir));
        dirs.into_iter().filter_map(measure).min()
    }

    /// Returns `None` if the file system cannot be queried or reports no size.
    fn free_bytes(&self, dir: &std::path::Path) -> Option<u64> {
        let space = self.files().at(dir, || Ok(statvfs(dir)?)).ok()?;
        (space.f_blocks > 0).then(|| space.f_bavail.saturating_mul(space.f_frsize))
    }
}
