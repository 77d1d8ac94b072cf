//! Checks the libraries that PostgreSQL loads at startup or for each session. If one is missing,
//! PostgreSQL does not start or rejects all connections.
use std::fs;
use std::path::Path;

use crate::os::procfs::with_suffix;
use crate::postgres::Server;

pub(crate) const LIBRARY_PATH: &str = "dynamic_library_path";
pub(crate) const DEFAULT_LIBRARY_PATH: &str = "$libdir";
/// Possible library directories, relative to the parent of the binary directory.
const LIBRARY_DIRS: [&str; 4] = ["lib", "lib/postgresql", "lib64/pgsql", "lib/pgsql"];
/// A library that ships with PostgreSQL, used to identify the library directory.
const BUNDLED_LIBRARY: &str = "libpqwalreceiver.so";
/// The setting that any role can set, and the subdirectory from which its libraries are loaded.
const LOCAL_PRELOAD: (&str, &str) = ("local_preload_libraries", "plugins");

impl Server {
    /// Returns the first library in `named`, a value for `setting`, that is not installed. Also
    /// returns `None` if the library directory is unknown or cannot be checked.
    pub async fn missing_library(&self, setting: &str, named: &str) -> Option<String> {
        self.missing_library_in(&self.configured(LIBRARY_PATH).await.ok()?, setting, named)
    }

    /// Like [`Server::missing_library`], for this value of `dynamic_library_path`.
    pub(crate) fn missing_library_in(
        &self,
        path: &str,
        setting: &str,
        named: &str,
    ) -> Option<String> {
        let programs = fs::canonicalize(self.program("postgres")).ok()?;
        let prefix = programs.parent()?.parent()?;
        let mut candidates = LIBRARY_DIRS.iter().map(|lib_dir| prefix.join(lib_dir));
        let dir = candidates.find(|dir| may_exist(&dir.join(BUNDLED_LIBRARY)))?;
        // As in PostgreSQL, a relative path starts in the data directory.
        let expand = |path: &str| match path.strip_prefix(DEFAULT_LIBRARY_PATH) {
            Some(inside) => dir.join(inside.trim_start_matches('/')),
            None => self.data_dir.join(path),
        };
        let is_missing = |name: &&str| {
            let files: Vec<_> = match name.contains('/') {
                true => vec![expand(name)],
                false if setting == LOCAL_PRELOAD.0 => vec![dir.join(LOCAL_PRELOAD.1).join(name)],
                false => path.split(':').map(|dir| expand(dir).join(name)).collect(),
            };
            let exists =
                |file: &std::path::PathBuf| may_exist(file) || may_exist(&with_suffix(file, ".so"));
            !name.is_empty() && !files.iter().any(exists)
        };
        let mut names = named.split(',').map(|name| name.trim().trim_matches('"'));
        names.find(is_missing).map(str::to_owned)
    }
}

/// Returns false only if the OS reports that the file does not exist.
fn may_exist(file: &Path) -> bool {
    file.try_exists().unwrap_or(true)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::postgres::testing::with_programs;

    /// Otherwise a valid configuration change would be rejected.
    #[tokio::test]
    async fn inaccessible_library_is_not_reported_missing() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = with_programs(dir.path(), &[("postgres", "echo '$libdir'")]);
        let lib_dir = dir.path().join("lib");
        fs::create_dir(&lib_dir).expect("mkdir");
        fs::write(lib_dir.join(BUNDLED_LIBRARY), "").expect("written");
        let hidden = lib_dir.join("hidden.so");
        symlink(&hidden, &hidden).expect("a symlink loop");
        let missing = async |named: &str| {
            server.missing_library("shared_preload_libraries", named).await.unwrap_or_default()
        };
        assert_eq!(missing("hidden").await, "");
        assert_eq!(missing("hidden, gone").await, "gone");

        fs::write(dir.path().join("extra.so"), "").expect("written");
        let path = format!("$libdir:{}", dir.path().display());
        let missing = |named| server.missing_library_in(&path, "archive_library", named);
        assert_eq!((missing("extra"), missing("gone")), (None, Some("gone".into())));
    }
}
