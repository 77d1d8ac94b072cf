//! Tracks the tablespaces of a running base backup. pg_basebackup populates them before it creates
//! their symlinks, and leaves them behind if it fails. Every later attempt would then reject them.
//!
//! A directory is attributed to the base backup if it contained no cluster of this version
//! beforehand. Invariant: nothing else is removed.
use std::path::{Path, PathBuf};

use crate::postgres::Connection;
use crate::postgres::Server;
use crate::postgres::client::session::Session;
use crate::postgres::datadir::external_dirs::ExternalDir;
use crate::postgres::datadir::remove::remove;
use crate::postgres::process::backends::real_path;
use surus_pure::problem::Problem;

/// State file in which each line has a directory and the prefix of the base backup's names in it.
const TABLESPACES_FILE: &str = "copied-tablespaces";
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
fn mapped(location: &Path, options: &[String]) -> PathBuf {
    let pairs = options.iter().filter_map(|option| option.strip_prefix("--tablespace-mapping="));
    let mut pairs = pairs.filter_map(|pair| pair.split_once('='));
    let found = pairs.find(|(from, _)| Path::new(from) == location);
    found.map_or_else(|| location.to_owned(), |(_, to)| to.into())
}

impl Server {
    /// Records the tablespaces that a base backup is about to populate. This call blocks.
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
        match lines.is_empty() {
            true => self.forget_tablespaces(),
            false => self.files().write_state_file(&self.state_dir.join(TABLESPACES_FILE), &lines),
        }
    }

    /// Removes the record. Call it when the base backup has created its symlinks or has found a
    /// directory in use. This call blocks.
    pub(crate) fn forget_tablespaces(&self) -> Result<(), Problem> {
        self.files().remove_durably(&self.state_dir.join(TABLESPACES_FILE))
    }

    /// Removes the files that an interrupted base backup left in its tablespaces. This call blocks.
    pub(crate) fn clear_tablespaces(&self) -> Result<(), Problem> {
        let Some(record) = self.files().read(&self.state_dir.join(TABLESPACES_FILE))? else {
            return Ok(());
        };
        for (prefix, dir) in record.lines().filter_map(|line| line.split_once(' ')) {
            let target = real_path(Path::new(dir))?;
            let ours = self.versions_in(&target, prefix)?;
            self.refuse_shared(&[ExternalDir {
                link: dir.into(),
                target,
                ours: ours.clone(),
                wal: false,
            }])?;
            for path in ours {
                tracing::warn!(path = %path.display(), "removing tablespace files left by an interrupted base backup");
                remove(self.files(), &path)?;
            }
        }
        self.forget_tablespaces()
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
    use std::fs;

    use super::*;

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
        server.record_tablespaces(&location, &options, 15).expect("noted");
        [&fresh, &used].iter().for_each(|path| make(path, "PG_15_2"));
        make(&fresh, "PG_14_1");
        server.clear_tablespaces().expect("cleared");
        assert!(!fresh.join("PG_15_2").exists());
        assert!(fresh.join("theirs").exists() && fresh.join("PG_14_1").exists());
        assert!(
            used.join("PG_15_1").exists() && used.join("PG_15_2").exists(),
            "the tablespace was in use"
        );
        make(&fresh, "PG_15_3");
        server.clear_tablespaces().expect("nothing is recorded");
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
            server.record_tablespaces(std::slice::from_ref(&path), &[], 15).expect("noted");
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
