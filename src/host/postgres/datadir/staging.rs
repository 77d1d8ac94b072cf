//! Populates the data directory, which stays marked as unfinished until the result is in place.
use std::path::{Path, PathBuf};

use rustix::fs::syncfs;

use super::external_dirs::external_dirs;
use super::inspect::COPIED;
use super::remove::{STAGING, make_data_dir};
use crate::os::fs::{Files, sync_name};
use crate::os::procfs::blocking;
use crate::postgres::{DataDir, Postmaster, Server};
use surus_pure::cluster::progress::Step;
use surus_pure::problem::{Problem, ResultExt, problem};

/// A directory that is being populated. This is the data directory itself, or a staging directory
/// inside it if it contains entries that Surus ignores but the tools reject.
pub struct CopyTarget {
    /// Directory that the tool writes to.
    pub path: PathBuf,
    staged: bool,
}

impl Server {
    /// Marks the data directory as unfinished, and returns a directory that every tool accepts as
    /// empty.
    pub async fn begin_populate(&self, work: &str) -> Result<CopyTarget, Problem> {
        let (server, work) = (self.clone(), work.to_owned());
        self.held.changing(move || server.data().begin_populate_blocking(&work)).await?
    }

    /// Marks the data directory as unfinished without changing it. A missing directory is not
    /// created, because the script that receives its path creates it.
    pub async fn begin_restore(&self, work: &str) -> Result<CopyTarget, Problem> {
        let (server, work) = (self.clone(), work.to_owned());
        self.held
            .changing(move || {
                server.postmaster().refuse_running()?;
                server.data().refuse_missing_disk()?;
                server.data().ensure_exclusive_blocking()?;
                server.data().clear_staging()?;
                server.data().clear_tablespaces()?;
                server.data().move_leftovers_aside();
                server.data().mark_unfinished(&work)?;
                Ok(CopyTarget { path: server.data_dir, staged: false })
            })
            .await?
    }

    /// Finishes a base backup. The data is complete, but stays marked until a server has run on it.
    pub async fn finish_copy(&self, target: CopyTarget) -> Result<(), Problem> {
        self.finish_populate(target, COPIED.to_owned()).await
    }

    /// Finishes a restore by the operator's command. The data is synced first, because the command
    /// may not have done so, and a power failure would leave empty files under a marker that
    /// declares them complete.
    ///
    /// # Errors
    /// Also returns an error if the command copied symlinks to another cluster's WAL or
    /// tablespaces, which this server would then write to.
    pub async fn finish_restore(&self, target: CopyTarget, mark: String) -> Result<(), Problem> {
        let server = self.clone();
        let check = move || {
            server.data().refuse_shared(&external_dirs(server.files(), &server.data_dir, None)?)
        };
        blocking(check).await??;
        self.claim_restored_data().await?;
        self.flush().await?;
        self.finish_populate(target, mark).await
    }

    /// Marks the restored data as the result of this operation. Otherwise a daemon that starts
    /// during the sync, which can take minutes, would preserve the data as a manual restore and
    /// have no space for the next base backup.
    async fn claim_restored_data(&self) -> Result<(), Problem> {
        let server = self.clone();
        let mark = move || match server.data().unfinished()? {
            Some(work) => server.data().mark_unfinished(&work),
            None => Ok(()),
        };
        self.held.changing(mark).await?
    }

    /// Creates the data directory if a failed method did not leave one. pgBackRest restores only
    /// into an existing directory, so the next attempt can then succeed. A failure is only logged.
    pub(crate) async fn make_absent_data_dir(&self) {
        let server = self.clone();
        let make = move || match server.files().exists(&server.data_dir)? {
            true => Ok(()),
            false => make_data_dir(&server.data_dir, server.run_as.as_ref()),
        };
        let made = self.held.changing(make).await.and_then(|made| made);
        if let Err(problem) = made {
            tracing::warn!(%problem, "could not create the data directory for the next attempt");
        }
    }

    /// Syncs the file systems of the data directory, its WAL and its tablespaces.
    pub(crate) async fn flush(&self) -> Result<(), Problem> {
        let server = self.clone();
        self.as_disk_step(Step::Sync, blocking(move || server.data().flush_blocking())).await?
    }

    /// Moves any staged files into place and replaces the marker with `mark`.
    pub async fn finish_populate(&self, target: CopyTarget, mark: String) -> Result<(), Problem> {
        let server = self.clone();
        self.held
            .changing(move || {
                if target.staged {
                    move_up(server.files(), &target.path, &server.data_dir)?;
                }
                server.data().sync_external_names()?;
                server.data().mark_unfinished(&mark)
            })
            .await?
    }
}

impl Postmaster<'_> {
    pub(crate) fn refuse_running(&self) -> Result<(), Problem> {
        match self.presence()?.postmaster {
            Some(pid) => {
                Err(problem!("PostgreSQL is running as process {pid}; stop it before copying"))
            }
            None => self.refuse_single_user(),
        }
    }
}

impl DataDir<'_> {
    fn begin_populate_blocking(&self, work: &str) -> Result<CopyTarget, Problem> {
        self.postmaster().refuse_running()?;
        if !self.files().is_empty(self.data_dir)? {
            return Err(problem!("{} is not empty", self.data_dir.display()));
        }
        self.refuse_missing_disk()?;
        let files = self.files();
        self.mark_unfinished(work)?;
        self.clear_staging()?;
        // A failed pg_basebackup empties the data directory, but not the tablespace directories.
        self.clear_tablespaces()?;
        self.move_leftovers_aside();
        make_data_dir(self.data_dir, self.run_as)?;
        let any = || Ok(std::fs::read_dir(self.data_dir)?.next().is_some());
        let hidden = files.below(self.data_dir, any).unwrap_or(false);
        if !hidden {
            return Ok(CopyTarget { path: self.data_dir.to_owned(), staged: false });
        }
        let path = self.data_dir.join(STAGING);
        make_data_dir(&path, self.run_as)?;
        Ok(CopyTarget { path, staged: true })
    }

    /// initdb and pg_basebackup sync the contents of a WAL or tablespace directory that they have
    /// created, but not its name.
    fn sync_external_names(&self) -> Result<(), Problem> {
        for outside in external_dirs(self.files(), self.data_dir, None)? {
            let (dir, files) = (&outside.target, self.files());
            let synced = files.at(dir, || sync_name(dir));
            synced.context(format_args!("could not fsync the parent of {}", dir.display()))?;
        }
        Ok(())
    }

    /// Blocking implementation of [`Server::flush`].
    fn flush_blocking(&self) -> Result<(), Problem> {
        let files = self.files();
        let elsewhere =
            external_dirs(files, self.data_dir, None)?.into_iter().map(|one| one.target);
        for dir in std::iter::once(self.data_dir.to_owned()).chain(elsewhere) {
            if files.exists(&dir)? {
                self.sync_file_system(&dir)?;
            }
        }
        Ok(())
    }

    /// Syncs the file system that contains `dir`. This call blocks.
    pub(super) fn sync_file_system(&self, dir: &Path) -> Result<(), Problem> {
        let flushed = self.files().below(dir, || Ok(syncfs(std::fs::File::open(dir)?)?));
        flushed.context(format_args!("could not sync the file system of {}", dir.display()))
    }
}

/// Returns true if syncfs reports write errors, which it does since Linux 5.8. fsync on a single
/// file reports them on every kernel. Source: syncfs(2).
pub(crate) fn syncfs_reports_errors() -> bool {
    release_reports_errors(&rustix::system::uname().release().to_string_lossy())
}

fn release_reports_errors(release: &str) -> bool {
    let mut numbers = release.split(['.', '-']).map_while(|part| part.parse::<u32>().ok());
    (numbers.next(), numbers.next()) >= (Some(5), Some(8))
}

pub(crate) fn move_up(files: Files<'_>, from: &Path, to: &Path) -> Result<(), Problem> {
    for path in files.entries(from)? {
        let name = path.file_name().unwrap_or_default();
        files
            .below(to, || std::fs::rename(&path, to.join(name)))
            .context(format_args!("could not move {}", path.display()))?;
    }
    files
        .below(to, || std::fs::remove_dir_all(from))
        .context(format_args!("could not remove {}", from.display()))?;
    files.sync_dir(to)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::postgres::process::pidfd::ProcessHandle;
    use crate::postgres::testing::Process;

    /// The server keeps writing to the moved directory although the original path is empty (P1).
    #[tokio::test]
    async fn populating_is_refused_while_moved_server_runs() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let running = Process::start(&server, "postgres", "");
        let hold = ProcessHandle::open(running.pid())
            .expect("a pidfd can be opened")
            .expect("the process is running");
        server.held.set(Arc::new(hold));
        std::fs::rename(&server.data_dir, dir.path().join("moved")).expect("moved");
        for result in [server.begin_populate("copy").await, server.begin_restore("method").await] {
            let refused = result.err().expect("a server is running");
            assert!(refused.says("stop it before copying"), "{refused}");
        }
        assert_eq!(server.data().unfinished(), Ok(None));
    }

    #[test]
    fn syncfs_reports_errors_only_since_linux_5_8() {
        let releases =
            ["4.18.0-553.el8", "5.4.0-216-generic", "5.8", "5.10.0-32-amd64", "6.1.0", "?"];
        assert_eq!(releases.map(release_reports_errors), [false, false, true, true, true, false]);
    }

    /// Otherwise a daemon restarted in the meantime would start PostgreSQL on an incomplete backup.
    #[tokio::test]
    async fn data_directory_is_marked_during_base_backup() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        std::fs::remove_dir_all(&server.data_dir).expect("the directory exists");
        server.begin_populate("copy").await.expect("the directory is absent");
        assert_eq!(server.data().unfinished(), Ok(Some("copy".into())));
    }

    /// This server would write to the WAL concurrently with the cluster whose data directory and
    /// symlinks were copied.
    #[tokio::test]
    async fn restore_linking_to_foreign_wal_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let target = server.begin_restore("method").await.expect("begun");
        std::fs::remove_dir_all(&server.data_dir).expect("the directory exists");
        for data in ["data", "old"].map(|name| dir.path().join(name)) {
            std::fs::create_dir(&data).expect("mkdir");
            std::os::unix::fs::symlink(dir.path(), data.join("pg_wal")).expect("a link");
        }
        let result = server.finish_restore(target, COPIED.to_owned()).await;
        let refused = result.expect_err("the WAL belongs to another cluster");
        assert!(refused.says("belongs to the cluster in"), "{refused}");
        assert_eq!(server.data().unfinished(), Ok(Some("method".into())));
    }

    /// Otherwise the data would be moved aside as a manual restore, leaving no space for the next
    /// base backup. Promise P7.
    #[tokio::test]
    async fn restored_data_is_claimed_before_sync() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        server.begin_restore("method").await.expect("begun");
        std::fs::create_dir(server.data_dir.join("global")).expect("mkdir");
        for name in ["global/pg_control", "backup_label"] {
            std::fs::write(server.data_dir.join(name), "").expect("written");
        }
        let restarted = Server { held: Default::default(), ..server.clone() };
        assert_eq!(restarted.has_foreign_data(), Ok(true), "the data could be a manual restore");
        server.claim_restored_data().await.expect("marked");
        assert_eq!(restarted.has_foreign_data(), Ok(false));
    }

    /// The backup would be mixed with the existing files. Promise P4.
    #[tokio::test]
    async fn base_backup_into_non_empty_directory_is_refused() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let refused = server.begin_populate("copy").await.err().expect("pg_wal exists");
        assert!(refused.says("is not empty"), "{refused}");
        assert_eq!(server.data().unfinished(), Ok(None));
    }
}
