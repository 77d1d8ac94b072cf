//! Fixes file permissions that prevent PostgreSQL from starting. Remounting a volume can give a
//! group access to the data directory and the private key in it. With `fsGroup`, Kubernetes does
//! this at every pod start.
mod group_access;

use std::fs::{self, Metadata, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use crate::os::fs::inside;
use crate::postgres::DataDir;
use surus_pure::postgres::guc::recovery::setting_in;

/// Permission bits that PostgreSQL rejects on the data directory: group write and any for others.
const DIRECTORY_REFUSED: u32 = 0o027;
/// Permission bits that PostgreSQL rejects on the private key: any access except the owner's.
const KEY_REFUSED: u32 = 0o077;

impl DataDir<'_> {
    /// Removes only the permissions that would prevent PostgreSQL from starting. `conf` is the text
    /// of its configuration. If a mode cannot be changed, PostgreSQL itself reports the problem.
    /// This call blocks.
    pub(crate) fn restrict_permissions(&self, conf: &str) {
        let (files, dir) = (self.files(), self.data_dir);
        let Ok(meta) = files.at(dir, || fs::metadata(dir)) else { return };
        self.restrict(dir, &meta, DIRECTORY_REFUSED);
        let named = setting_in(conf, "ssl_key_file").unwrap_or_else(|| "server.key".into());
        let Some(inside) = inside(dir, &named) else { return };
        let key = dir.join(inside);
        // Root's key may be group-readable, and a symlink's target does not belong to the cluster.
        let own = files.at(&key, || fs::symlink_metadata(&key)).ok();
        if let Some(own) = own.filter(|own| own.is_file() && own.uid() == meta.uid()) {
            self.restrict(&key, &own, KEY_REFUSED);
        }
    }

    fn restrict(&self, path: &Path, meta: &Metadata, refused: u32) {
        let mode = meta.mode() & 0o7777;
        if mode & refused == 0 {
            return;
        }
        let restrict = || fs::set_permissions(path, Permissions::from_mode(mode & !refused));
        let (result, path) = (self.files().at(path, restrict), path.display());
        match result {
            Ok(()) => {
                tracing::info!(%path, "removed permissions that would prevent PostgreSQL from starting")
            }
            Err(error) => {
                tracing::warn!(%path, %error, "could not restrict permissions; PostgreSQL may refuse to start")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::Server;

    /// Source: patroni/patroni#1361, zalando/postgres-operator#834.
    #[test]
    fn permissions_widened_by_mount_are_restricted() {
        let home = tempfile::tempdir().expect("a directory");
        let server = Server::example(home.path());
        let at = |name: &str| server.data_dir.join(name);
        let mode = |path: &Path| fs::metadata(path).expect("there").mode() & 0o777;
        let set_mode = |path: &Path, mode| {
            fs::set_permissions(path, Permissions::from_mode(mode)).expect("chmod");
        };
        for name in ["server.key", "own.key", "../key"] {
            fs::write(at(name), "a key").expect("written");
        }
        for (before, wanted) in [(0o770, 0o750), (0o755, 0o750), (0o750, 0o750), (0o700, 0o700)] {
            set_mode(&server.data_dir, before);
            server.data().restrict_permissions("");
            assert_eq!(mode(&server.data_dir), wanted, "{before:o}");
        }
        for (conf, key, wanted) in [
            ("", "server.key", 0o600),
            ("ssl_key_file = 'own.key'\n", "own.key", 0o600),
            ("ssl_key_file = 'own.key'\n", "server.key", 0o660),
            ("ssl_key_file = '../key'\n", "../key", 0o660),
        ] {
            set_mode(&at(key), 0o660);
            server.data().restrict_permissions(conf);
            assert_eq!(mode(&at(key)), wanted, "{conf} {key}");
        }
    }
}
