//! Detects WAL and tablespaces that the data directory shares with another cluster, so that no
//! repair deletes, moves or overwrites them (promise P4).
//!
//! A file-level copy of a data directory has the same symlinks as the original. Nothing reliably
//! identifies the owner of their targets, so the operator has to remove one of the links.
use std::path::Path;

use super::external_dirs::{ExternalDir, external_dirs};
use super::foreign_data::is_cluster;
use super::free_space::is_suffix;
use crate::os::procfs::blocking;
use crate::postgres::process::backends::{DirId, real_path};
use crate::postgres::{DataDir, Server};
use surus_pure::problem::{Problem, problem};

impl Server {
    /// Fails if replacing the data directory would damage another cluster or file system.
    pub(crate) async fn ensure_exclusive(&self) -> Result<(), Problem> {
        let server = self.clone();
        blocking(move || server.data().ensure_exclusive_blocking()).await?
    }
}

impl DataDir<'_> {
    /// Blocking form of [`Server::ensure_exclusive`].
    pub(crate) fn ensure_exclusive_blocking(&self) -> Result<(), Problem> {
        self.refuse_foreign_data_inside()?;
        self.refuse_shared(&external_dirs(self.files(), self.data_dir, None)?)
    }

    /// Fails if another cluster uses the target of one of `links`, or has a symlink into the data
    /// directory. This call blocks.
    pub(crate) fn refuse_shared(&self, links: &[ExternalDir]) -> Result<(), Problem> {
        let real = real_path(self.data_dir)?;
        let candidates = match links.is_empty() {
            true => self.sibling_clusters(&real)?,
            false => self.clusters_elsewhere(&real)?,
        };
        for dir in candidates {
            if !is_same_directory(&dir, &real) && !self.is_discarded_fragment(&dir, &real)? {
                self.refuse_shared_with(&dir, &real, links)?;
            }
        }
        Ok(())
    }

    fn refuse_shared_with(
        &self,
        other: &Path,
        real: &Path,
        links: &[ExternalDir],
    ) -> Result<(), Problem> {
        let theirs = external_dirs(self.files(), other, None)?;
        if let Some(inbound) = theirs.iter().find(|link| link.target.starts_with(real)) {
            return Err(problem!(
                "{} points to {}, which is inside the data directory; move that storage \
                 elsewhere, or remove the link if the cluster in {} is no longer needed",
                inbound.link.display(),
                inbound.target.display(),
                other.display()
            ));
        }
        for own in links {
            let is_their_wal = own.target == other.join("pg_wal")
                && self.files().exists(&other.join("PG_VERSION"))?;
            if is_their_wal || theirs.iter().any(|link| is_shared(own, link)) {
                return Err(problem!(
                    "{} points to {}, which also belongs to the cluster in {}; remove the link \
                     from the data directory that does not own these files",
                    own.link.display(),
                    own.target.display(),
                    other.display()
                ));
            }
        }
        Ok(())
    }

    /// Returns true for an incomplete copy that Surus moved aside. A symlink whose target was empty
    /// at the time of the move still points to the location that the next copy uses.
    fn is_discarded_fragment(&self, dir: &Path, real: &Path) -> Result<bool, Problem> {
        let name = dir.to_string_lossy();
        let has_our_suffix = name.strip_prefix(&*real.to_string_lossy()).is_some_and(is_suffix);
        Ok(has_our_suffix && !is_cluster(self.files(), dir)?)
    }
}

/// Returns true if both paths refer to one directory. A bind mount gives it two canonical paths.
fn is_same_directory(one: &Path, other: &Path) -> bool {
    one == other || matches!((DirId::of(one), DirId::of(other)), (Ok(a), Ok(b)) if a == b)
}

/// Returns true if both symlinks point to the same WAL or tablespace. Clusters of different major
/// versions use different subdirectories of a tablespace location.
fn is_shared(own: &ExternalDir, other: &ExternalDir) -> bool {
    let is_same = || own.ours.iter().any(|path| other.ours.contains(path));
    own.target == other.target && (own.wal || is_same())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::path::PathBuf;
    use std::time::Duration;

    use super::*;
    use crate::postgres::testing::{control_data, with_programs};
    use surus_pure::postgres::wal::lsn::Lsn;

    const SEGMENT: &str = "000000010000000000000001";
    const TABLE: &str = "PG_15_202209061/1";

    fn put(path: PathBuf) -> PathBuf {
        fs::create_dir_all(path.parent().expect("a parent")).expect("mkdir");
        fs::write(&path, "15").expect("write");
        path
    }

    fn cluster(dir: &Path) {
        for name in ["PG_VERSION", "global/pg_control", "pg_tblspc/.keep"] {
            put(dir.join(name));
        }
    }

    fn link(target: &Path, at: &Path) {
        fs::remove_dir_all(at).ok();
        symlink(target, at).expect("symlink");
    }

    fn server(home: &Path) -> Server {
        let control = control_data("shut down");
        let server = with_programs(home, &[("pg_controldata", control.as_str())]);
        cluster(&server.data_dir);
        server
    }

    async fn assert_every_repair_fails(server: &Server, reason: &str) {
        let results = [
            ("removal", server.clear_data_directory().await),
            ("move", server.move_aside("diverged").await.map(drop)),
            (
                "pg_rewind",
                server
                    .rewind(server.tool("pg_rewind"), Duration::MAX, |_| false, |_| async { false })
                    .await,
            ),
            ("restore", server.begin_restore("delta").await.map(drop)),
            ("WAL removal", server.free_wal_space(u64::MAX, Lsn(u64::MAX), Vec::new()).await),
        ];
        for (repair, result) in results {
            let problem = result.expect_err(repair);
            assert!(problem.says(reason), "{repair}: {problem}");
        }
        assert_eq!(server.data().unfinished(), Ok(None));
    }

    #[tokio::test]
    async fn repair_with_storage_linked_from_sibling_is_refused() {
        for sibling in ["data.old", "data.diverged", "backup"] {
            for (name, file) in [("pg_wal", SEGMENT), ("pg_tblspc/16384", TABLE)] {
                let home = tempfile::tempdir().expect("a directory");
                let (server, other) = (server(home.path()), home.path().join(sibling));
                let storage = home.path().join("storage");
                let file = put(storage.join(file));
                cluster(&other);
                link(&storage, &server.data_dir.join(name));
                link(&storage, &other.join(name));
                // An earlier start does not prove ownership: the directory may have been swapped.
                server.data().record_locations();
                assert_every_repair_fails(&server, sibling).await;
                assert!(file.exists());
                fs::remove_file(other.join(name)).expect("unlink");
                assert_eq!(server.ensure_exclusive().await, Ok(()));
            }
        }
    }

    #[tokio::test]
    async fn repair_with_link_between_data_directories_is_refused() {
        for (owner, borrower) in [("data", "data.old"), ("data.old", "data")] {
            let home = tempfile::tempdir().expect("a directory");
            let server = server(home.path());
            cluster(&home.path().join("data.old"));
            let wal = home.path().join(owner).join("pg_wal");
            let segment = put(wal.join(SEGMENT));
            link(&wal, &home.path().join(borrower).join("pg_wal"));
            assert_every_repair_fails(&server, "data.old").await;
            assert!(segment.exists());
        }
    }

    #[tokio::test]
    async fn leftovers_of_failed_copy_now_used_by_sibling_are_kept() {
        for is_staged in [false, true] {
            let home = tempfile::tempdir().expect("a directory");
            let server = Server::example(home.path());
            let (storage, other) = (home.path().join("storage"), home.path().join("data.old"));
            if is_staged {
                let staging = server.data_dir.join(".surus-copy");
                cluster(&staging);
                link(&storage, &staging.join("pg_tblspc/16384"));
                fs::remove_dir_all(staging.join("global")).expect("the copy is incomplete");
            } else {
                server
                    .data()
                    .record_tablespaces(std::slice::from_ref(&storage), &[], 15)
                    .expect("noted");
            }
            let table = put(storage.join(TABLE));
            cluster(&other);
            link(&storage, &other.join("pg_tblspc/16384"));
            let problem = server.clear_data_directory().await.expect_err("the files are in use");
            assert!(problem.says("data.old") && table.exists(), "{problem}");
        }
    }

    #[tokio::test]
    async fn removal_next_to_directories_moved_aside_succeeds() {
        let home = tempfile::tempdir().expect("a directory");
        let (server, wal) = (server(home.path()), home.path().join("wal"));
        let fill = || {
            cluster(&server.data_dir);
            link(&wal, &server.data_dir.join("pg_wal"));
            put(wal.join(SEGMENT))
        };
        fill();
        server.move_aside("diverged").await.expect("moved");
        let fragment = put(home.path().join("data.failed/PG_VERSION"));
        link(&wal, &fragment.with_file_name("pg_wal"));
        let segment = fill();
        server.clear_data_directory().await.expect("no other cluster uses the WAL");
        assert!(!segment.exists() && home.path().join("wal.diverged").join(SEGMENT).exists());
    }
}
