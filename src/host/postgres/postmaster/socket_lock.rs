//! Removes a stale Unix socket lock file that is empty or contains a PID that has been reused.
//! PostgreSQL would not start: it treats any live process of its OS user as the owner of the lock,
//! and always rejects an empty lock file.
use std::path::Path;
use std::time::Duration;

use rustix::process::{Pid, test_kill_process};

use crate::postgres::conf::files::ConfFiles;
use crate::postgres::process::backends::is_server;
use crate::postgres::{Postmaster, Server};
use surus_pure::postgres::format::postmaster_pid;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::problem::Problem;

/// Default socket directories of upstream PostgreSQL and of Debian.
const DEFAULT_DIRS: &str = "/tmp, /var/run/postgresql";
/// Time within which a starting server has written its PID to the lock file.
const EMPTY_LOCK_GRACE_PERIOD: Duration = Duration::from_secs(1);

impl Server {
    /// Removes the lock files in the socket directories of `files` that refer to this data
    /// directory and to a process that is not PostgreSQL. This call blocks.
    ///
    /// # Errors
    /// Returns an error if a lock file could not be read or removed.
    pub(crate) fn remove_stale_socket_locks(&self, files: &ConfFiles) -> Result<(), Problem> {
        let conf = files.postgresql_conf.as_deref().unwrap_or_default();
        let named = setting_in(conf, "unix_socket_directories");
        let dirs = named.as_deref().unwrap_or(DEFAULT_DIRS).split(',');
        // A relative path is relative to the data directory.
        for dir in dirs.map(|dir| self.data_dir.join(dir.trim().trim_matches('"'))) {
            let socket = dir.join(format!(".s.PGSQL.{}", self.connection.port));
            self.remove_stale_socket_lock(&socket)?;
        }
        Ok(())
    }

    fn remove_stale_socket_lock(&self, socket: &Path) -> Result<(), Problem> {
        let lock = socket.with_extension(format!("{}.lock", self.connection.port));
        let Some(text) = self.files().read(&lock)? else { return Ok(()) };
        if text.is_empty() {
            return self.postmaster().remove_empty_lock(&lock);
        }
        // Leave an unparsable lock file to PostgreSQL, which reports the problem.
        let Ok(file) = postmaster_pid::parse(&text) else { return Ok(()) };
        let alive = Pid::from_raw(file.pid).is_some_and(|pid| test_kill_process(pid).is_ok());
        // A base backup or a rewind may have copied the leader's lock file to the data directory.
        let is_inside = socket.parent().is_some_and(|dir| dir == self.data_dir);
        let ours = is_inside || Path::new(&file.data_dir) == self.data_dir;
        if !alive || !ours || is_server(file.pid)? {
            return Ok(());
        }
        tracing::info!(
            lock = %lock.display(),
            pid = file.pid,
            "removing a stale socket lock file whose PID has been reused by another process"
        );
        self.files().remove(&lock)?;
        self.files().remove(socket)
    }
}

impl Postmaster<'_> {
    /// Removes a lock file that stays empty. A server killed during startup can leave such a file,
    /// which prevents all later starts. A starting server fills it immediately.
    fn remove_empty_lock(&self, lock: &Path) -> Result<(), Problem> {
        std::thread::sleep(EMPTY_LOCK_GRACE_PERIOD);
        if self.files().read(lock)?.is_none_or(|text| !text.is_empty()) {
            return Ok(());
        }
        tracing::info!(lock = %lock.display(), "removing an empty socket lock file");
        self.files().remove(lock)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::Connection;
    use crate::postgres::testing::Process;

    /// PostgreSQL itself evaluates all other lock files.
    #[test]
    fn only_socket_lock_with_reused_pid_is_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let conf = Some(format!("unix_socket_directories = '\"{}\"'\n", dir.path().display()));
        let files = ConfFiles { postgresql_conf: conf, ..ConfFiles::default() };
        let [socket, lock] = ["", ".lock"].map(|end| dir.path().join(format!(".s.PGSQL.0{end}")));
        let stays = |pid: i32, data_dir: &Path| {
            std::fs::write(&socket, "").expect("written");
            std::fs::write(&lock, format!("{pid}\n{}\n", data_dir.display())).expect("written");
            server.remove_stale_socket_locks(&files).expect("the lock files are readable");
            assert_eq!(socket.exists(), lock.exists());
            lock.exists()
        };
        let running = Process::start(&server, "postgres", "");
        let mut other =
            std::process::Command::new("sleep").arg("60").spawn().expect("sleep starts");
        let (pid, own) = (other.id().cast_signed(), server.data_dir.as_path());
        assert!(stays(pid, dir.path()), "the lock belongs to another server");
        assert!(stays(running.pid(), own) && stays(i32::MAX, own));
        assert!(!stays(pid, own));
        let files = ConfFiles {
            postgresql_conf: Some("unix_socket_directories = '.'\n".into()),
            ..ConfFiles::default()
        };
        let copied = own.join(".s.PGSQL.0.lock");
        std::fs::write(&copied, format!("{pid}\n/the/leaders\n")).expect("written");
        server.remove_stale_socket_locks(&files).expect("the lock files are readable");
        assert!(!copied.exists(), "the lock was copied from the leader");
        other.kill().and_then(|()| other.wait()).expect("sleep exits");
    }

    /// A starting server writes its PID immediately. If its lock were removed, two servers could
    /// share a socket.
    #[test]
    fn only_socket_lock_that_stays_empty_is_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        let server = Server::example(dir.path());
        let stays = |text: &str| {
            let lock = dir.path().join(format!("lock{}", text.len()));
            std::fs::write(&lock, text).expect("written");
            server.postmaster().remove_empty_lock(&lock).expect("the lock file is readable");
            lock.exists()
        };
        let remaining = std::thread::scope(|scope| {
            let threads = ["", "7\n"].map(|text| scope.spawn(move || stays(text)));
            threads.map(|thread| thread.join().expect("the thread finishes"))
        });
        assert_eq!(remaining, [false, true]);
    }

    /// PostgreSQL's default directory is used if the configuration specifies none.
    #[test]
    fn stale_lock_in_default_directory_is_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        let connection = Connection { port: 9, ..Connection::default() };
        let server = Server { connection, ..Server::example(dir.path()) };
        let mut other =
            std::process::Command::new("sleep").arg("60").spawn().expect("sleep starts");
        let lock = Path::new("/tmp/.s.PGSQL.9.lock");
        let text = format!("{}\n{}\n", other.id(), server.data_dir.display());
        std::fs::write(lock, text).expect("no server uses that port");
        server
            .remove_stale_socket_locks(&ConfFiles::default())
            .expect("the lock files are readable");
        let stays = lock.exists();
        std::fs::remove_file(lock).ok();
        other.kill().and_then(|()| other.wait()).expect("sleep exits");
        assert!(!stays);
    }
}
