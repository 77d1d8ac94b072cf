//! Empties the data directory by removing the cluster's files, and creates new data directories.
//!
//! A symlinked data directory remains a symlink, and a mount point remains mounted. Files that
//! PostgreSQL did not create are never removed.
use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, open, openat2};

use super::external_dirs::external_dirs;
use super::inspect::CLEARING;
use crate::os::account::Account;
use crate::os::fs::{Files, create_dirs};
use crate::postgres::{DataDir, Server};
use surus_pure::cluster::progress::Step;
use surus_pure::doctor::preflight::{Action, Obstacle, Report};
use surus_pure::problem::{Problem, ResultExt, problem};
use surus_pure::quoting::CommandLine;

/// Staging subdirectory for a base backup into a data directory that Surus treats as empty but the
/// tools do not. The name starts with a dot so that the data directory is still treated as empty.
pub(crate) const STAGING: &str = ".surus-copy";

impl Server {
    /// Removes the cluster: first external tablespaces and WAL, then the data directory's contents.
    ///
    /// Fails while a PostgreSQL process uses the directory, or if the directory contains neither a
    /// cluster nor an unfinished copy. If a move aside was interrupted, completes that move
    /// instead.
    pub async fn clear_data_directory(&self) -> Result<(), Problem> {
        self.save_local_files().await;
        let catalog = self.catalog_version().await;
        let server = self.clone();
        let clearing = self.held.changing(move || server.data().clear(catalog.as_deref()));
        self.as_disk_step(Step::Removal, clearing).await?
    }

    pub(crate) async fn catalog_version(&self) -> Option<String> {
        self.control().await.ok().map(|control| control.catalog_version)
    }
}

impl DataDir<'_> {
    fn clear(&self, catalog: Option<&str>) -> Result<(), Problem> {
        self.refuse_in_use()?;
        self.clear_staging()?;
        self.clear_tablespaces()?;
        let files = self.files();
        if files.is_empty(self.data_dir)? {
            self.forget_disk()?;
            return self.mark_finished();
        }
        if let Some(interrupted) = self.interrupted_move()? {
            return self.finish_move(&interrupted, catalog).map(drop);
        }
        let is_cluster = files.exists(&self.data_dir.join("PG_VERSION"))?
            || files.exists(&self.data_dir.join("global/pg_control"))?;
        if !is_cluster && self.unfinished()?.is_none() {
            return Err(problem!(
                "{} contains files that do not belong to PostgreSQL; move them away or correct \
                 data_dir",
                self.data_dir.display()
            ));
        }
        // A mount point cannot be removed, and the rest would be gone by the time that is noticed.
        let mounts: Vec<_> = self.mounts_inside()?.into_iter().map(Obstacle::Mount).collect();
        Report::new(Action::Copy { replaces: true }, &mounts).result()?;
        // Resolve the symlinks before marking. The marker declares that parts are missing, which
        // allows the rest to be removed even without a leader.
        let elsewhere = external_dirs(files, self.data_dir, catalog)?;
        self.mark_unfinished(CLEARING)?;
        elsewhere.iter().try_for_each(|outside| remove_durably(files, &outside.ours))?;
        remove_durably(files, &files.entries(self.data_dir)?)?;
        self.record_locations();
        self.mark_finished()
    }

    /// Removes an interrupted base backup from the staging directory, together with its external
    /// WAL and tablespaces.
    pub(crate) fn clear_staging(&self) -> Result<(), Problem> {
        let (files, staging) = (self.files(), self.data_dir.join(STAGING));
        if !files.exists(&staging)? {
            return Ok(());
        }
        let elsewhere = external_dirs(files, &staging, None)?;
        self.refuse_shared(&elsewhere)?;
        elsewhere.iter().try_for_each(|outside| remove_durably(files, &outside.ours))?;
        remove_durably(files, &[staging])
    }

    /// Fails if a PostgreSQL process uses the data directory or another cluster shares its files.
    /// Call it before removing or moving them.
    pub(crate) fn refuse_in_use(&self) -> Result<(), Problem> {
        let presence = self.postmaster().presence()?;
        match presence.postmaster.or_else(|| presence.others.first().copied()) {
            Some(pid) => Err(problem!(
                "PostgreSQL process {pid} is using {}; stop it first",
                self.data_dir.display()
            )),
            None => self.ensure_exclusive_blocking(),
        }
    }
}

/// Removes a file or a directory tree if it exists. A power failure may undo the removal.
pub(crate) fn remove(files: Files<'_>, path: &Path) -> Result<(), Problem> {
    try_remove(files, path).map(drop)
}

/// Like [`remove`], but then syncs each affected directory once.
pub(crate) fn remove_durably(files: Files<'_>, paths: &[PathBuf]) -> Result<(), Problem> {
    let mut dirs = BTreeSet::new();
    for path in paths {
        if try_remove(files, path)? {
            dirs.extend(path.parent());
        }
    }
    dirs.into_iter().try_for_each(|dir| files.sync_dir(dir))
}

/// Returns false if `path` did not exist.
fn try_remove(files: Files<'_>, path: &Path) -> Result<bool, Problem> {
    let removed = files.at(path, || match fs::symlink_metadata(path)?.is_dir() {
        true => files.below(path, || fs::remove_dir_all(path)),
        false => fs::remove_file(path),
    });
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(problem!("could not remove {}: {error}", path.display()))
        }
        removed => Ok(removed.is_ok()),
    }
}

/// Creates the data directory if it is missing, owned by the PostgreSQL OS user and inaccessible to
/// others. Group read access from `initdb --allow-group-access` is preserved. This call blocks.
pub fn make_data_dir(dir: &Path, owner: Option<&Account>) -> Result<(), Problem> {
    let create_error = |error: io::Error| format!("could not create {}: {error}", dir.display());
    let files = Files::of(owner);
    if !files.at(dir, || fs::metadata(dir)).is_ok_and(|meta| meta.is_dir()) {
        let make = || {
            create_dirs(dir, 0o777)?;
            fs::set_permissions(dir, Permissions::from_mode(0o700))
        };
        files.at(dir, make).map_err(create_error)?;
    }
    let meta = files.at(dir, || fs::metadata(dir)).map_err(create_error)?;
    if let Some(account) = owner.filter(|account| meta.uid() != account.uid) {
        change_owner(files, dir, account)?;
    }
    if meta.mode() & 0o027 != 0 {
        let restrict = || fs::set_permissions(dir, Permissions::from_mode(0o700));
        files.at(dir, restrict).map_err(|error| {
            problem!(
                "could not change the mode of {}, whose owner has the UID {}: {error}; give the \
                 directory to PostgreSQL's OS user with `chown`",
                dir.display(),
                meta.uid()
            )
        })?;
    }
    Ok(())
}

/// Makes `account` the owner of an empty directory or mount point that root prepared. No symlinks
/// are followed if a user other than root could have placed one in the path (rule SEC-4).
fn change_owner(files: Files<'_>, dir: &Path, account: &Account) -> Result<(), Problem> {
    let shown = dir.display();
    if !files.is_empty(dir)? {
        return Err(problem!(
            "{shown} is owned by another OS user and is not empty; correct data_dir, or run `{}`",
            CommandLine::new("chown -R").operand(&account.name).operand(&shown)
        ));
    }
    let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
    let opened = match files.may_chown(dir) {
        true => open(dir, flags, Mode::empty()),
        // This fails before Linux 5.6, and the remedy in the message still applies.
        false => openat2(CWD, dir, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS),
    };
    let opened = opened.map_err(|error| {
        format!(
            "{shown} is owned by another OS user and is reached through a symbolic link that users \
             other than root can change ({error}); correct the path, or run `{}`",
            CommandLine::new("chown").operand(&account.name).operand(&shown)
        )
    })?;
    std::os::unix::fs::fchown(opened, Some(account.uid), Some(account.gid))
        .context(format_args!("could not change the owner of {shown} to {}", account.name))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
    use std::time::Duration;

    use super::*;
    use crate::postgres::testing::Process;

    #[tokio::test]
    async fn cluster_and_staging_are_removed_once_unused() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        fs::create_dir_all(server.data_dir.join(STAGING).join("base")).expect("mkdir");
        fs::write(server.data_dir.join("PG_VERSION"), "15").expect("written");
        let running = Process::start(&server, "postgres: demo: checkpointer", "");
        let refused =
            server.clear_data_directory().await.expect_err("a process uses the directory");
        assert!(refused.says(&format!("PostgreSQL process {}", running.pid())), "{refused}");
        drop(running);
        let record = format!("data {}\nwal /elsewhere\n", server.data_dir.display());
        fs::write(dir.path().join("locations"), record).expect("written");
        server.clear_data_directory().await.expect("cleared");
        assert_eq!(fs::read_dir(&server.data_dir).expect("the directory remains").count(), 0);
        assert_eq!(
            server.data().recorded_waldir(),
            Ok(None),
            "the cluster's directories are now free for other use"
        );
    }

    #[test]
    fn data_directory_allows_at_most_group_read() {
        let dir = tempfile::tempdir().expect("a directory");
        for (mode, wanted) in
            [(None, 0o700), (Some(0o750), 0o750), (Some(0o755), 0o700), (Some(0o770), 0o700)]
        {
            let path = dir.path().join(format!("{mode:?}"));
            if let Some(mode) = mode {
                fs::create_dir(&path).expect("mkdir");
                fs::set_permissions(&path, Permissions::from_mode(mode)).expect("chmod");
            }
            make_data_dir(&path, None).expect("made");
            assert_eq!(fs::metadata(&path).expect("there").mode() & 0o777, wanted, "{mode:?}");
        }
    }

    /// The thread of a canceled base backup keeps running briefly, and would remove the files of
    /// the next one.
    #[tokio::test]
    async fn data_directory_changes_are_serialized() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        server.data().mark_unfinished("copy").expect("noted");
        let is_finished = Arc::new(AtomicBool::new(false));
        let earlier = || {
            let is_finished = is_finished.clone();
            is_finished.store(false, SeqCst);
            server.held.changing(move || {
                std::thread::sleep(Duration::from_millis(300));
                is_finished.store(true, SeqCst);
            })
        };
        let clears = async {
            server.clear_data_directory().await.expect("cleared");
            assert!(is_finished.load(SeqCst), "the removal ran concurrently with the earlier work");
        };
        tokio::join!(earlier(), clears).0.expect("the earlier work finishes");
        let fills = async {
            server.begin_populate("copy").await.expect("begun");
            assert!(
                is_finished.load(SeqCst),
                "the copy started concurrently with the earlier work"
            );
        };
        tokio::join!(earlier(), fills).0.expect("the earlier work finishes");
    }

    /// A removal takes the lock twice, and other work may run in between.
    #[tokio::test]
    async fn removal_never_overlaps_other_modifications() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        server.data().mark_unfinished("copy").expect("noted");
        let wal = server.data_dir.join("pg_wal");
        let other_work = async {
            while wal.exists() {
                let wal = wal.clone();
                let work = server.held.changing(move || {
                    let before = wal.exists();
                    std::thread::sleep(Duration::from_millis(300));
                    assert_eq!(
                        wal.exists(),
                        before,
                        "the removal ran concurrently with other work"
                    );
                });
                work.await.expect("the other work finishes");
            }
        };
        tokio::join!(other_work, async { server.clear_data_directory().await.expect("cleared") });
    }

    #[test]
    fn remove_ignores_missing_files_and_reports_failures() {
        let dir = tempfile::tempdir().expect("a directory");
        let (files, file) = (Files::of(None), dir.path().join("file"));
        fs::write(&file, "").expect("written");
        assert!(remove(files, &file.join("below")).is_err(), "the parent is not a directory");
        assert_eq!((remove(files, &file), remove(files, &file)), (Ok(()), Ok(())));
        assert!(!file.exists());
    }

    /// The rest of the cluster was meant to be preserved. Promise P4.
    #[tokio::test]
    async fn removal_completes_interrupted_move() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(&dir.path().canonicalize().expect("the directory exists"));
        fs::write(server.data_dir.join("PG_VERSION"), "15").expect("written");
        let mark = format!("move-aside diverged {}", server.data_dir.display());
        server.data().mark_unfinished(&mark).expect("noted");
        server.clear_data_directory().await.expect("finished");
        assert!(dir.path().join("data.diverged/PG_VERSION").exists());
        assert_eq!(server.data().unfinished(), Ok(None));
    }

    /// Otherwise the rest would be removed without checking that another member leads (P4).
    #[tokio::test]
    async fn removal_does_not_start_if_symlink_is_unresolvable() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        fs::write(server.data_dir.join("PG_VERSION"), "15").expect("written");
        let symlink_loop = server.data_dir.join("pg_tblspc/7");
        fs::create_dir(server.data_dir.join("pg_tblspc")).expect("mkdir");
        std::os::unix::fs::symlink(&symlink_loop, &symlink_loop).expect("a link");
        server.clear_data_directory().await.expect_err("the symlink cannot be resolved");
        assert_eq!(server.data().unfinished(), Ok(None), "the cluster is intact");
        assert!(server.data_dir.join("PG_VERSION").exists());
    }
}
