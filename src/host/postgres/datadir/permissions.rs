//! Modes of files for which PostgreSQL refuses to start. A volume that is mounted anew may open the data
//! directory, and the key in it, to a group: with `fsGroup` Kubernetes does so at each start of a pod.
use std::fs::{self, Metadata, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use super::tls_files::inside;
use crate::postgres::Server;
use surus_pure::postgres::guc::recovery::setting_in;

/// What PostgreSQL refuses for its data directory: that the group may write, or others do anything.
const DIRECTORY_REFUSED: u32 = 0o027;
/// The same for the key of its certificate: any access but its own.
const KEY_REFUSED: u32 = 0o077;

impl Server {
    /// Takes away the access for which PostgreSQL would refuse to start, and no other; `conf` is the text of
    /// its configuration. What cannot be changed is left to PostgreSQL, which names it. Blocks.
    pub(crate) fn close_to_others(&self, conf: &str) {
        let (files, dir) = (self.files(), &self.data_dir);
        let Ok(meta) = files.at(dir, || fs::metadata(dir)) else { return };
        self.close(dir, &meta, DIRECTORY_REFUSED);
        let named = setting_in(conf, "ssl_key_file").unwrap_or_else(|| "server.key".into());
        let Some(inside) = inside(dir, &named) else { return };
        let key = dir.join(inside);
        // A key of root's may be the group's to read, and a link's target is not the cluster's.
        let own = files.at(&key, || fs::symlink_metadata(&key)).ok();
        if let Some(own) = own.filter(|own| own.is_file() && own.uid() == meta.uid()) {
            self.close(&key, &own, KEY_REFUSED);
        }
    }

    fn close(&self, path: &Path, meta: &Metadata, refused: u32) {
        let mode = meta.mode() & 0o7777;
        if mode & refused == 0 {
            return;
        }
        let close = || fs::set_permissions(path, Permissions::from_mode(mode & !refused));
        let (closed, path) = (self.files().at(path, close), path.display());
        match closed {
            Ok(()) => tracing::info!(%path, "closed to others: PostgreSQL would not start"),
            Err(error) => tracing::warn!(%path, %error, "PostgreSQL may refuse to start"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Source: patroni/patroni#1361, zalando/postgres-operator#834.
    #[test]
    fn what_a_mount_has_opened_is_closed_again() {
        let home = tempfile::tempdir().expect("a directory");
        let server = Server::example(home.path());
        let at = |name: &str| server.data_dir.join(name);
        let mode = |path: &Path| fs::metadata(path).expect("there").mode() & 0o777;
        let open = |path: &Path, mode| {
            fs::set_permissions(path, Permissions::from_mode(mode)).expect("chmod");
        };
        for name in ["server.key", "own.key", "../key"] {
            fs::write(at(name), "a key").expect("written");
        }
        for (before, wanted) in [(0o770, 0o750), (0o755, 0o750), (0o750, 0o750), (0o700, 0o700)] {
            open(&server.data_dir, before);
            server.close_to_others("");
            assert_eq!(mode(&server.data_dir), wanted, "{before:o}");
        }
        for (conf, key, wanted) in [
            ("", "server.key", 0o600),
            ("ssl_key_file = 'own.key'\n", "own.key", 0o600),
            ("ssl_key_file = 'own.key'\n", "server.key", 0o660),
            ("ssl_key_file = '../key'\n", "../key", 0o660),
        ] {
            open(&at(key), 0o660);
            server.close_to_others(conf);
            assert_eq!(mode(&at(key)), wanted, "{conf} {key}");
        }
    }
}
