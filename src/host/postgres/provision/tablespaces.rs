//! Places the tablespaces and the WAL of a base backup, and tracks them while it runs.
//!
//! pg_basebackup requires empty directories, but PostgreSQL does not: a mount point has
//! `lost+found`, and pg_upgrade leaves the previous version's files. Such a tablespace is copied
//! into a staging directory inside it and then moved up.
//!
//! pg_basebackup populates the tablespaces before it creates their symlinks, and leaves them behind
//! if it fails. A directory is attributed to the base backup if it contained no cluster of this
//! version, or no WAL, beforehand. Invariant: nothing else is removed.
use std::fs;
use std::path::{Path, PathBuf};
use std::slice::from_ref;

use crate::os::fs::is_absent;
use crate::postgres::client::session::Session;
use crate::postgres::datadir::external_dirs::{ExternalDir, external_dirs, wal_in};
use crate::postgres::datadir::move_aside::{move_entries, retarget_symlink};
use crate::postgres::datadir::remove::{STAGING, remove, remove_durably};
use crate::postgres::process::backends::real_path;
use crate::postgres::{Connection, DataDir, Server};
use crate::state_files::TABLESPACES;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Takes the place of the prefix in the line for the WAL directory. Earlier versions read it as a
/// prefix that matches no file.
const WAL_KEY: &str = "WAL/";
const LOCATIONS_QUERY: &str = "SELECT string_agg(pg_tablespace_location(oid), E'\\n') FROM pg_catalog.pg_tablespace \
     WHERE pg_tablespace_location(oid) LIKE '/%'";

/// Returns the locations of a server's tablespaces. The result is empty if they cannot be queried.
pub async fn tablespaces_of(to: &Connection) -> Vec<PathBuf> {
    let query = async {
        let session = Session::open(to, "Surus tablespaces").await?;
        session.value(LOCATIONS_QUERY).await
    };
    match query.await {
        Ok(locations) => locations.unwrap_or_default().lines().map(PathBuf::from).collect(),
        Err(problem) => {
            tracing::info!(%problem, "could not query the tablespaces of the source server");
            Vec::new()
        }
    }
}

/// Returns the local path of the source's tablespace `location`, per `--tablespace-mapping`.
pub(crate) fn mapped(location: &Path, options: &[String]) -> PathBuf {
    let pairs = options.iter().filter_map(|option| option.strip_prefix("--tablespace-mapping="));
    let mut pairs = pairs.filter_map(|pair| pair.split_once('='));
    let found = pairs.find(|(from, _)| Path::new(from) == location);
    found.map_or_else(|| location.to_owned(), |(_, to)| to.into())
}

/// Returns the `--waldir` in the options of pg_basebackup or initdb.
pub(crate) fn waldir_of(options: &[String]) -> Option<PathBuf> {
    options.iter().rev().find_map(|option| option.strip_prefix("--waldir=")).map(PathBuf::from)
}

/// A tablespace that pg_basebackup writes to a staging directory.
#[derive(Clone, Debug)]
pub(crate) struct StagedTablespace {
    /// The location on the source.
    location: PathBuf,
    staging: PathBuf,
    /// The location on this host.
    dir: PathBuf,
}

impl StagedTablespace {
    /// Returns the option for pg_basebackup, which uses the first mapping of a location.
    pub(crate) fn mapping(&self) -> String {
        let [from, to] = [&self.location, &self.staging]
            .map(|path| path.display().to_string().replace('=', "\\="));
        format!("--tablespace-mapping={from}={to}")
    }
}

impl Server {
    /// Replaces the `--waldir` in `options` with the result of [`DataDir::usable_waldir`], and
    /// removes what backup tools have left there.
    pub(crate) async fn with_usable_waldir(
        &self,
        mut options: Vec<String>,
    ) -> Result<Vec<String>, Problem> {
        let Some(waldir) = waldir_of(&options) else { return Ok(options) };
        let server = self.clone();
        let prepare = move || {
            let usable = server.data().usable_waldir(&waldir)?;
            server.data().remove_tool_dirs(&usable).map(|()| usable)
        };
        let usable = self.held.changing(prepare).await??;
        options.retain(|option| !option.starts_with("--waldir="));
        options.push(format!("--waldir={}", usable.display()));
        Ok(options)
    }
}

impl DataDir<'_> {
    /// Returns the tablespaces that pg_basebackup cannot write to directly when it copies into
    /// `target`. A directory with a cluster of this version is not among them, so that
    /// pg_basebackup rejects it. This call blocks.
    pub(crate) fn stage_tablespaces(
        &self,
        (locations, options): (&[PathBuf], &[String]),
        target: &Path,
        major: u32,
    ) -> Result<Vec<StagedTablespace>, Problem> {
        let mut staged = Vec::new();
        for (number, location) in locations.iter().enumerate() {
            let dir = mapped(location, options);
            let staging = if dir.starts_with(self.data_dir) {
                // The source also sends this directory as part of its data directory, and
                // pg_basebackup fails if it exists by then.
                target.join(STAGING).join(number.to_string())
            } else if self.entry_count(&dir)? > 0
                && self.versions_in(&dir, &format!("PG_{major}_"))?.is_empty()
            {
                remove(self.files(), &dir.join(STAGING))?;
                dir.join(STAGING)
            } else {
                continue;
            };
            staged.push(StagedTablespace { location: location.clone(), staging, dir });
        }
        Ok(staged)
    }

    /// Moves the staged tablespaces of the finished copy in `target` into place. This call blocks.
    pub(crate) fn place_tablespaces(
        &self,
        staged: &[StagedTablespace],
        target: &Path,
    ) -> Result<(), Problem> {
        if staged.is_empty() {
            return Ok(());
        }
        let (files, links) = (self.files(), target.join("pg_tblspc"));
        for link in files.entries(&links)? {
            let to = files.at(&link, || fs::read_link(&link)).ok();
            let Some(one) = staged.iter().find(|one| Some(&one.staging) == to.as_ref()) else {
                continue;
            };
            // `target` may itself be a staging directory, whose contents are moved up afterwards.
            let inside = one.dir.strip_prefix(self.data_dir);
            let dir = inside.map_or_else(|_| one.dir.clone(), |rest| target.join(rest));
            let created = files.make_dir_like(&dir, target);
            created.context(format_args!("could not create {}", dir.display()))?;
            move_entries(files, &files.entries(&one.staging)?, (&one.staging, &dir))?;
            retarget_symlink(files, &link, &one.dir)?;
        }
        staged.iter().try_for_each(|one| remove_durably(files, from_ref(&one.staging)))?;
        remove_durably(files, &[target.join(STAGING)])
    }

    /// Returns the files of a cluster of this version in a tablespace directory, unless they are
    /// removed or moved aside before the next copy. This call blocks.
    pub(crate) fn foreign_cluster_in(
        &self,
        dir: &Path,
        major: u32,
    ) -> Result<Option<PathBuf>, Problem> {
        let found = self.versions_in(&real_path(dir)?, &format!("PG_{major}_"))?;
        self.first_foreign(found)
    }

    /// Returns the first of these resolved paths that belongs neither to the data directory being
    /// replaced, nor to a manually emptied one, nor to an interrupted base backup.
    pub(crate) fn first_foreign(&self, paths: Vec<PathBuf>) -> Result<Option<PathBuf>, Problem> {
        let mut ours = self.left_behind()?;
        ours.extend(self.copy_leftovers()?);
        for dir in [self.data_dir.to_owned(), self.data_dir.join(STAGING)] {
            let external = external_dirs(self.files(), &dir, None)?;
            ours.extend(external.into_iter().flat_map(|one| one.ours));
        }
        Ok(paths.into_iter().find(|path| !ours.contains(path)))
    }

    /// Returns the number of entries in a directory, including hidden ones.
    pub(crate) fn entry_count(&self, dir: &Path) -> Result<usize, Problem> {
        match self.files().below(dir, || Ok(fs::read_dir(dir)?.count())) {
            Ok(count) => Ok(count),
            Err(error) if is_absent(&error) => Ok(0),
            Err(error) => Err(problem!("could not read {}: {error}", dir.display())),
        }
    }

    /// Records the tablespaces and the WAL directory that a base backup is about to populate. This
    /// call blocks.
    pub(crate) fn record_tablespaces(
        &self,
        location: &[PathBuf],
        options: &[String],
        major: u32,
    ) -> Result<(), Problem> {
        let prefix = format!("PG_{major}_");
        let mut lines = String::new();
        for dir in location.iter().map(|location| mapped(location, options)) {
            if self.versions_in(&dir, &prefix)?.is_empty() {
                lines.push_str(&format!("{prefix} {}\n", dir.display()));
            }
        }
        if let Some(dir) = waldir_of(options)
            && wal_in(self.files(), &dir)?.is_empty()
        {
            lines.push_str(&format!("{WAL_KEY} {}\n", dir.display()));
        }
        match lines.is_empty() {
            true => self.forget_tablespaces(),
            false => self.files().write_state_file(&self.state_dir.join(TABLESPACES), &lines),
        }
    }

    /// Records that the WAL in `dir` belongs to the copy that is about to begin. This call blocks.
    pub(super) fn claim_waldir(&self, dir: &Path) -> Result<(), Problem> {
        let line = format!("{WAL_KEY} {}\n", dir.display());
        self.files().write_state_file(&self.state_dir.join(TABLESPACES), &line)
    }

    /// Returns the external directories of an interrupted base backup. This call blocks.
    pub(crate) fn recorded_tablespaces(&self) -> Result<Vec<PathBuf>, Problem> {
        let record = self.files().read(&self.state_dir.join(TABLESPACES))?.unwrap_or_default();
        Ok(record.lines().filter_map(|line| Some(line.split_once(' ')?.1.into())).collect())
    }

    /// Removes the record. Call it when the base backup has created its symlinks or has found a
    /// directory in use. This call blocks.
    pub(crate) fn forget_tablespaces(&self) -> Result<(), Problem> {
        // Nothing would refer to a staging directory afterwards. A failure only wastes disk space.
        for dir in self.recorded_dirs().unwrap_or_default().iter().filter(|dir| !dir.wal) {
            remove_durably(self.files(), &[dir.target.join(STAGING)]).ok();
        }
        self.files().remove_durably(&self.state_dir.join(TABLESPACES))
    }

    /// Removes the files that an interrupted base backup left in its tablespaces and its WAL
    /// directory, even if no symlink leads to them. This call blocks.
    pub(crate) fn clear_tablespaces(&self) -> Result<(), Problem> {
        let recorded = self.recorded_dirs()?;
        if recorded.is_empty() {
            return Ok(());
        }
        for dir in recorded {
            self.refuse_shared(from_ref(&dir))?;
            if !dir.ours.is_empty() {
                tracing::warn!(dir = %dir.target.display(), "removing files left by an interrupted base backup");
            }
            remove_durably(self.files(), &dir.ours)?;
        }
        self.forget_tablespaces()
    }

    /// Returns the paths that [`DataDir::clear_tablespaces`] would remove. This call blocks.
    pub(crate) fn copy_leftovers(&self) -> Result<Vec<PathBuf>, Problem> {
        Ok(self.recorded_dirs()?.into_iter().flat_map(|dir| dir.ours).collect())
    }

    fn recorded_dirs(&self) -> Result<Vec<ExternalDir>, Problem> {
        let record = self.files().read(&self.state_dir.join(TABLESPACES))?.unwrap_or_default();
        let mut found = Vec::new();
        for (prefix, dir) in record.lines().filter_map(|line| line.split_once(' ')) {
            let (target, wal) = (real_path(Path::new(dir))?, prefix == WAL_KEY);
            let mut ours = match wal {
                true => wal_in(self.files(), &target)?,
                false => self.versions_in(&target, prefix)?,
            };
            let staging = target.join(STAGING);
            if !wal && self.files().exists(&staging)? {
                ours.push(staging);
            }
            found.push(ExternalDir { link: dir.into(), target, ours, wal });
        }
        Ok(found)
    }

    /// Returns the directories in a tablespace that belong to a cluster of this version.
    fn versions_in(&self, dir: &Path, prefix: &str) -> Result<Vec<PathBuf>, Problem> {
        let mut found = self.files().entries(dir)?;
        found.retain(|path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            name.strip_prefix(prefix)
                .is_some_and(|rest| rest.bytes().all(|byte| byte.is_ascii_digit()))
        });
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// pg_basebackup creates the symlinks of the tablespaces last, and an operator may have removed
    /// the symlink of the WAL directory.
    #[tokio::test]
    async fn leftovers_without_symlinks_are_removed_with_data_directory() {
        let home = tempfile::tempdir().expect("a directory");
        let server = Server::example(home.path());
        let [space, wal] = ["space", "wal"].map(|name| home.path().join(name));
        fs::create_dir_all(space.join("lost+found")).expect("mkdir");
        let options = [format!("--waldir={}", wal.display())];
        server.data().mark_unfinished("basebackup").expect("marked");
        server
            .data()
            .record_tablespaces(std::slice::from_ref(&space), &options, 15)
            .expect("recorded");
        for left in [space.join(".surus-copy/PG_15_1"), wal.join("archive_status")] {
            fs::create_dir_all(left).expect("mkdir");
        }
        for name in ["000000010000000000000002.partial", "notes"] {
            fs::write(wal.join(name), "").expect("written");
        }
        server.clear_data_directory().await.expect("cleared");
        assert_eq!([&space, &wal].map(|dir| server.data().entry_count(dir)), [Ok(1), Ok(1)]);
        assert!(space.join("lost+found").exists() && wal.join("notes").exists());
    }

    #[test]
    fn only_files_of_interrupted_backup_are_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let (fresh, used) = (dir.path().join("fresh"), dir.path().join("used"));
        let make = |path: &Path, name: &str| fs::create_dir_all(path.join(name)).expect("mkdir");
        make(&fresh, "theirs");
        make(&used, "PG_15_1");
        let options = [format!("--tablespace-mapping=/there={}", fresh.display())];
        let location = [PathBuf::from("/there"), used.clone()];
        server.data().record_tablespaces(&location, &options, 15).expect("noted");
        [&fresh, &used].iter().for_each(|path| make(path, "PG_15_2"));
        make(&fresh, "PG_14_1");
        server.data().clear_tablespaces().expect("cleared");
        assert!(!fresh.join("PG_15_2").exists());
        assert!(fresh.join("theirs").exists() && fresh.join("PG_14_1").exists());
        assert!(
            used.join("PG_15_1").exists() && used.join("PG_15_2").exists(),
            "the tablespace was in use"
        );
        make(&fresh, "PG_15_3");
        server.data().clear_tablespaces().expect("nothing is recorded");
        assert!(fresh.join("PG_15_3").exists());
    }

    /// Otherwise pg_basebackup would reject them on every attempt.
    #[tokio::test]
    async fn tablespaces_are_cleared_before_next_copy() {
        for by_method in [false, true] {
            let dir = tempfile::tempdir().expect("a directory");
            let server = Server::example(dir.path());
            fs::remove_dir_all(&server.data_dir).expect("the data directory is removed");
            let staging = server.data_dir.join(".surus-copy");
            fs::create_dir_all(staging.join("base")).expect("mkdir");
            let path = dir.path().join("tablespace");
            fs::create_dir(&path).expect("mkdir");
            server.data().record_tablespaces(std::slice::from_ref(&path), &[], 15).expect("noted");
            fs::create_dir(path.join("PG_15_1")).expect("mkdir");
            let result = match by_method {
                true => server.begin_restore("method").await,
                false => server.begin_populate("copy").await,
            };
            result.expect("begun");
            assert!(!path.join("PG_15_1").exists() && !staging.exists(), "{by_method}");
        }
    }
}
