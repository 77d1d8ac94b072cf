//! Converts the files that Surus 0.1.0 left next to the data directory and in the state directory.
//!
//! When running as root, Surus 0.1.0 created its files as root with mode 0600. These files are now
//! accessed as the PostgreSQL OS user wherever that user can modify the path (see
//! [`crate::os::fs`]). That user could also move a different root-owned file to such a path. The
//! files are therefore replaced instead of changing their owner, and only text in the expected
//! format is copied.
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{AtFlags, Mode, OFlags, open, openat, unlinkat};

use super::inspect::{CLEARING, COPIED, STARTED};
use crate::os::procfs::{identity, with_suffix};
use crate::postgres::{DataDir, Server};
use surus_pure::problem::{Problem, ResultExt};

/// Maximum size of a marker in bytes. The longest marker contains one path.
const MARKER_BYTES_MAX: u64 = 8192;

impl Server {
    /// Replaces the files of 0.1.0 that the PostgreSQL OS user cannot read. Failures are logged and
    /// do not prevent startup. This call blocks.
    pub(crate) fn convert_legacy_files(&self) {
        let [beside_data, in_state_dir] = self.data().marker_paths();
        let results = [
            self.data().convert_marker(&in_state_dir, None),
            self.data().convert_marker(&beside_data, Some(&in_state_dir)),
            self.data().convert_postmaster_identity(),
            self.data().move_log_aside(&self.log().log_path()),
            self.data().move_log_aside(&with_suffix(&self.log().log_path(), ".1")),
        ];
        for problem in results.into_iter().filter_map(Result::err) {
            tracing::warn!(
                "could not convert a file written by Surus 0.1.0: {problem}; make the PostgreSQL \
                 OS user its owner"
            );
        }
    }
}

impl DataDir<'_> {
    /// Rewrites a marker, or moves it to `fallback` if only root can write to its directory.
    fn convert_marker(&self, path: &Path, fallback: Option<&Path>) -> Result<(), Problem> {
        let Some(file) = self.open_root_file(path)? else { return Ok(()) };
        let text = format!("{}\n", known_operation(&file.line));
        match (self.files().write_state_file(path, &text), fallback) {
            (Err(_), Some(fallback)) => {
                self.files().write_state_file(fallback, &text)?;
                file.remove(path).context(format_args!("could not remove {}", path.display()))
            }
            (written, _) => written,
        }
    }

    fn convert_postmaster_identity(&self) -> Result<(), Problem> {
        let path = self.started_marker_path();
        let Some(file) = self.open_root_file(&path)? else { return Ok(()) };
        let pid = file.line.split(' ').next().and_then(|pid| pid.parse().ok());
        match pid.map(identity).transpose()?.flatten() {
            Some(running) if running == file.line => self.files().write_state_file(&path, &running),
            _ => self.files().remove(&path),
        }
    }

    /// Renames a log that cannot be opened. A running postmaster continues to write to it.
    fn move_log_aside(&self, path: &Path) -> Result<(), Problem> {
        if !self.is_unreadable(path) {
            return Ok(());
        }
        let renamed = self.files().at(path, || fs::rename(path, with_suffix(path, ".old")));
        renamed.context(format_args!("could not rename {}", path.display()))
    }

    /// Returns true if the daemon runs as root and the file exists, but [`Server::files`] is denied
    /// access to it.
    fn is_unreadable(&self, path: &Path) -> bool {
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let opened = self.files().at(path, || Ok(open(path, flags, Mode::empty())?));
        self.run_as.is_some()
            && opened.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
            && path.symlink_metadata().is_ok()
    }

    fn open_root_file(&self, path: &Path) -> Result<Option<RootFile>, Problem> {
        if !self.is_unreadable(path) {
            return Ok(None);
        }
        RootFile::open(path).map(Some).context(format_args!("could not read {}", path.display()))
    }
}

/// Returns the text for a converted marker. The name of a custom replica method cannot be
/// distinguished from a secret, and is replaced.
fn known_operation(line: &str) -> &str {
    let is_known = ["basebackup", "rewind", CLEARING, COPIED, STARTED].contains(&line)
        || line.starts_with("bootstrap ")
        || line.starts_with("move-aside /");
    if is_known { line } else { "replica method" }
}

/// A root-owned file that consists of one line.
struct RootFile {
    directory: File,
    line: String,
}

impl RootFile {
    fn open(path: &Path) -> io::Result<RootFile> {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(ErrorKind::InvalidInput.into());
        };
        let directory = open(parent, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = File::from(openat(&directory, name, flags, Mode::empty())?);
        let meta = file.metadata()?;
        let unexpected = || io::Error::other("Surus did not write this file");
        if !meta.is_file() || meta.uid() != 0 || meta.nlink() != 1 {
            return Err(unexpected());
        }
        let mut text = String::new();
        file.take(MARKER_BYTES_MAX).read_to_string(&mut text)?;
        if text.lines().count() > 1 {
            return Err(unexpected());
        }
        let line = text.trim_end_matches('\n').to_owned();
        Ok(RootFile { directory: directory.into(), line })
    }

    /// Removes the file durably, from the directory in which it was opened.
    fn remove(&self, path: &Path) -> io::Result<()> {
        unlinkat(&self.directory, path.file_name().unwrap_or_default(), AtFlags::empty())?;
        self.directory.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    use tempfile::TempDir;

    use super::*;
    use crate::os::account::Account;

    /// Returns a server in a directory owned by an unprivileged user, or `None` unless the test
    /// runs as root.
    fn server() -> Option<(TempDir, Server)> {
        let account = Account::by_name("nobody").expect("the OS user exists");
        if !crate::testing::prerequisite::has_root() {
            return None;
        }
        let dir = tempfile::tempdir().expect("a directory");
        account.own(dir.path()).expect("chown");
        let server = Server { run_as: Some(account), ..Server::example(dir.path()) };
        Some((dir, server))
    }

    fn write_as_root(path: &Path, text: &str) {
        fs::write(path, text).expect("written");
        fs::set_permissions(path, Permissions::from_mode(0o600)).expect("chmod");
    }

    #[test]
    fn root_owned_files_are_usable_after_conversion() {
        let Some((_dir, server)) = server() else { return };
        let pid = std::process::id().cast_signed();
        write_as_root(
            &server.data().started_marker_path(),
            &identity(pid).expect("readable").expect("running"),
        );
        write_as_root(&server.log().log_path(), "LOG:  database system is ready\n");
        let open_log = || server.log().open_log(File::options().create(true).append(true));
        assert!(server.data().was_started_by_surus(pid).is_err() && open_log().is_err());
        for marker in server.data().marker_paths() {
            write_as_root(&marker, "bootstrap restored 0a0a0a0a pitr\n");
            assert!(server.data().unfinished().is_err());
            server.convert_legacy_files();
            assert_eq!(
                server.data().unfinished(),
                Ok(Some("bootstrap restored 0a0a0a0a pitr".into()))
            );
            server.data().mark_finished().expect("removed");
        }
        assert_eq!(server.data().was_started_by_surus(pid), Ok(true));
        assert!(open_log().is_ok() && with_suffix(&server.log().log_path(), ".old").exists());
    }

    /// 0.1.0 created missing parents of the data directory as root.
    #[test]
    fn marker_in_root_owned_directory_can_be_removed_after_conversion() {
        let Some((dir, server)) = server() else { return };
        let server = Server { data_dir: dir.path().join("15/main"), ..server };
        fs::create_dir_all(&server.data_dir).expect("created");
        write_as_root(&server.data().marker_paths()[0], "basebackup\n");
        server.convert_legacy_files();
        assert_eq!(server.data().unfinished(), Ok(Some("basebackup".into())));
        server.data().mark_finished().expect("removed");
        assert_eq!(server.data().unfinished(), Ok(None));
    }

    #[test]
    fn conversion_does_not_disclose_other_root_owned_files() {
        let Some((_dir, server)) = server() else { return };
        write_as_root(&server.data().marker_paths()[0], "secret\n");
        write_as_root(&server.data().started_marker_path(), "1 secret\n");
        server.convert_legacy_files();
        assert_eq!(server.data().unfinished(), Ok(Some("replica method".into())));
        assert!(!server.data().started_marker_path().exists());
    }

    #[tokio::test]
    async fn adopted_copy_id_is_not_replaced_at_start() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        fs::write(server.data_dir.join("surus.copy"), "0000000000000007\n").expect("written");
        assert_eq!(server.knows_copy(7).await, Ok(false));
        server.adopt_copy_id().await.expect("adopted");
        assert_eq!(server.ensure_copy_id().await, Ok(7));
    }
}
