//! Makes new data readable by the group if its cluster was created with `allow-group-access`.
//!
//! PostgreSQL derives the mode of every file that it creates from the mode of the data directory.
//! pg_basebackup and restore tools do not change the mode of a directory that already exists.
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use crate::postgres::datadir::external_dirs::external_dirs;
use crate::postgres::{DataDir, Server};
use surus_pure::problem::{Problem, ResultExt};

const DIRECTORY_MODE: u32 = 0o750;
const FILE_MODE: u32 = 0o640;
/// Size limit for the files that are searched for a private key.
const KEY_BYTES_MAX: u64 = 1 << 20;

impl Server {
    /// Gives the group read access to the data directory, WAL and tablespaces, if `is_required` or
    /// the data's own modes show that its cluster allows group access. PostgreSQL must be stopped.
    ///
    /// # Errors
    /// Returns an error if a directory cannot be read. A mode that cannot be changed is only
    /// logged, because PostgreSQL does not need it.
    pub(crate) async fn apply_group_access(&self, is_required: bool) -> Result<(), Problem> {
        let server = self.clone();
        let apply = move || {
            let has =
                |name: &str, mode| server.data().mode_of(&server.data_dir.join(name)) == Some(mode);
            if !(is_required || has("global", DIRECTORY_MODE) && has("PG_VERSION", FILE_MODE)) {
                return Ok(());
            }
            for dir in external_dirs(server.files(), &server.data_dir, None)? {
                dir.ours.iter().try_for_each(|path| server.share_tree(path, false))?;
                server.data().set_mode(&dir.target, DIRECTORY_MODE);
            }
            for path in server.files().entries(&server.data_dir)? {
                let name = path.file_name().unwrap_or_default().to_string_lossy();
                let is_standard = ["base", "global", "pg_wal"].contains(&name.as_ref());
                server.share_tree(&path, !is_standard)?;
            }
            server.data().set_mode(&server.data_dir, DIRECTORY_MODE);
            Ok(())
        };
        self.held.changing(apply).await?
    }

    /// Sets the modes of `path` and everything below it, without following symlinks. PostgreSQL and
    /// libpq reject a private key or password file that the group can read, so these are skipped.
    fn share_tree(&self, path: &Path, may_have_keys: bool) -> Result<(), Problem> {
        let meta = self.files().at(path, || fs::symlink_metadata(path));
        let meta = meta.context(format_args!("could not stat {}", path.display()))?;
        if meta.is_dir() {
            self.data().set_mode(path, DIRECTORY_MODE);
            // A directory that this OS user cannot read is not part of the cluster.
            let entries = self.files().entries(path).unwrap_or_default();
            return entries.iter().try_for_each(|path| self.share_tree(path, may_have_keys));
        }
        let is_key = || match self.files().read(path) {
            Ok(text) => text.is_some_and(|text| text.contains("PRIVATE KEY-----")),
            Err(_) => true,
        };
        let is_candidate =
            meta.is_file() && meta.mode() & 0o777 != FILE_MODE && path != self.pgpass;
        if is_candidate && !(may_have_keys && meta.len() <= KEY_BYTES_MAX && is_key()) {
            // Scripts in the data directory remain executable.
            self.data().set_mode(path, FILE_MODE | meta.mode() & 0o110);
        }
        Ok(())
    }
}

impl DataDir<'_> {
    /// Gives a file that an external command created the mode of the cluster's files. This call
    /// blocks.
    pub(crate) fn apply_file_mode(&self, path: &Path) {
        let is_shared = self.mode_of(self.data_dir) == Some(DIRECTORY_MODE);
        let meta = self.files().at(path, || fs::symlink_metadata(path));
        if meta.is_ok_and(|meta| meta.is_file()) {
            self.set_mode(path, if is_shared { FILE_MODE } else { 0o600 });
        }
    }

    fn mode_of(&self, path: &Path) -> Option<u32> {
        self.files().at(path, || fs::metadata(path)).ok().map(|meta| meta.mode() & 0o777)
    }

    /// Sets the permission bits and keeps the remaining bits, such as set-group-ID.
    fn set_mode(&self, path: &Path, mode: u32) {
        let set = || match fs::metadata(path)?.mode() & 0o7777 {
            old if old & 0o777 == mode => Ok(()),
            old => fs::set_permissions(path, Permissions::from_mode(old & !0o777 | mode)),
        };
        if let Err(error) = self.files().as_postgres_user(set) {
            tracing::warn!(%error, "could not set mode {mode:04o} on {}", path.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn group_access_follows_the_cluster_and_spares_keys() {
        for (global, is_required, is_shared) in [
            (0o750, false, true),
            (0o700, true, true),
            (0o700, false, false),
            (0o755, false, false),
        ] {
            let home = tempfile::tempdir().expect("a directory");
            let server = Server::example(home.path());
            let at = |name: &str| server.data_dir.join(name);
            for dir in ["global", "pg_tblspc", "../space/PG_16_1"] {
                fs::create_dir_all(at(dir)).expect("mkdir");
            }
            std::os::unix::fs::symlink("../../space", at("pg_tblspc/7")).expect("symlink");
            let (table, key) = ("../space/PG_16_1/8", "-----BEGIN PRIVATE KEY-----");
            for (name, text) in [("PG_VERSION", "16"), (table, ""), ("tls.pem", key)] {
                fs::write(at(name), text).expect("written");
                server.data().set_mode(&at(name), 0o600);
            }
            server.data().set_mode(&at("PG_VERSION"), global & 0o666);
            for (name, mode) in [("", 0o700), ("../space", 0o700), ("global", global)] {
                server.data().set_mode(&at(name), mode);
            }
            server.apply_group_access(is_required).await.expect("the modes are set");
            server.files().write_secret(&at("cache"), "password=x").expect("written");
            let modes = ["", "../space", table, "cache", "tls.pem"]
                .map(|it| server.data().mode_of(&at(it)));
            let (dir, file) = if is_shared { (0o750, 0o640) } else { (0o700, 0o600) };
            assert_eq!(modes, [dir, dir, file, file, 0o600].map(Some), "{global:o}");
        }
    }
}
