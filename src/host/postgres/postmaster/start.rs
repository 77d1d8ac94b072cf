//! Starts the postmaster directly and in a new session, so that it outlives the daemon.
mod oom_score;
mod reserved_slot;
mod stale_state;

use std::io;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::process::Command;
use tokio::sync::watch;

use super::server_log::CURRENT_LOGFILES;
use crate::log::warn_once::OrUnknown;
use crate::os::environment::{clean_environment, remove_libpq_overrides};
use crate::os::procfs::{self, blocking};
use crate::postgres::client::error::Refusal;
use crate::postgres::client::session::Session;
use crate::postgres::conf::files::{ConfFiles, Signal};
use crate::postgres::datadir::inspect::Presence;
use crate::postgres::process::pidfd::ProcessHandle;
use crate::postgres::{DataDir, Postmaster, Server};
use crate::state_files;
use surus_pure::postgres::format::postmaster_pid::Status;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::postgres::guc::settings::directories;
use surus_pure::postgres::wal::first_segment::Occasion;
use surus_pure::problem::{Problem, ResultExt, problem};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ready {
    /// PostgreSQL accepts connections, or is a standby with hot_standby off.
    Accepting,
    /// PostgreSQL is out of recovery.
    ReadWrite,
    /// The postmaster has read its configuration and is running. Recovery may still take hours.
    LeaseStatus,
}

/// The exit status of a postmaster, or `None` if it could not be determined.
type Exit = Option<ExitStatus>;

/// Polling interval for a starting server.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The interval during the first [`QUICK_START`] of a primary's start. Its first commits wait for
/// the replicas, which reconnect when they learn that it is ready.
const QUICK_POLL_INTERVAL: Duration = Duration::from_millis(2);
const QUICK_START: Duration = Duration::from_millis(500);
/// Timeout for a failed postmaster's children to exit. On a busy host they may stall for seconds.
const CHILD_EXIT_TIMEOUT: Duration = Duration::from_secs(5);
/// The setting that lists the socket directories.
const SOCKETS: &str = "unix_socket_directories";
/// The socket directories that distributions compile into PostgreSQL.
const BUILT_IN_SOCKET_DIRS: [&str; 2] = ["/var/run/postgresql", "/run/postgresql"];

impl Server {
    /// Writes the configuration files and starts PostgreSQL. Returns its PID once it is `ready`.
    ///
    /// After `timeout`, returns an error and leaves the server running.
    pub async fn start(
        &self,
        files: &ConfFiles,
        timeout: Duration,
        ready: Ready,
    ) -> Result<i32, Problem> {
        let started = Instant::now();
        let (server, wanted) = (self.clone(), files.clone());
        let prepared = self.held.changing(move || server.prepare_start(&wanted)).await?;
        let log_start = prepared.context("could not start PostgreSQL")?;
        for dir in BUILT_IN_SOCKET_DIRS {
            self.create_built_in_socket_dir(files, Path::new(dir)).await;
        }
        let (pid, exit) = self.launch(files)?;
        let server = self.clone();
        if let Err(problem) = blocking(move || server.data().record_started(pid)).await? {
            // Only warn, because the server is running and an error would imply that it is not.
            tracing::warn!(
                %problem,
                "could not record that Surus started this server; after a restart the daemon will \
                 treat it as started externally"
            );
        }
        loop {
            let outcome = *exit.borrow();
            if let Some(status) = outcome {
                self.wait_for_children().await;
                let server = self.clone();
                return Err(blocking(move || server.explain_exit(log_start, status)).await?);
            }
            if self.is_ready(pid, ready).await? {
                return Ok(pid);
            }
            if started.elapsed() > timeout {
                let details = self.log().log_since(log_start);
                return Err(problem!(
                    "PostgreSQL is not ready after {timeout:?} but is still running{details}"
                ));
            }
            let is_urgent = ready == Ready::ReadWrite && started.elapsed() < QUICK_START;
            tokio::time::sleep(if is_urgent { QUICK_POLL_INTERVAL } else { POLL_INTERVAL }).await;
        }
    }

    /// Returns the error of a failed start, with the cluster that holds the port. This call blocks.
    fn explain_exit(&self, log_start: u64, status: Exit) -> Problem {
        let error = self.log().start_error(log_start, status);
        match crate::os::debian::port_hint(self.connection.port, &self.data_dir) {
            Some(hint) => problem!("{error}; {hint}"),
            None => error,
        }
    }

    /// Waits briefly for the children of a postmaster that has exited. The logging collector exits
    /// last and writes until then. The processes of another postmaster are not awaited.
    async fn wait_for_children(&self) {
        let deadline = Instant::now() + CHILD_EXIT_TIMEOUT;
        loop {
            let server = self.clone();
            let left = blocking(move || server.postmaster().presence()).await.and_then(|left| left);
            let is_over = left.is_ok_and(|left| left == Presence::default());
            if is_over || Instant::now() > deadline || self.was_started_by_another(None).await {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns true if the lock file names a running postmaster that Surus did not start, other than
    /// the process `known`. Returns false if this cannot be determined.
    pub(crate) async fn was_started_by_another(&self, known: Option<i32>) -> bool {
        let server = self.clone();
        let check = move || -> Result<bool, Problem> {
            let named = server.postmaster().pid_file()?.map(|file| file.pid);
            let Some(pid) = named.filter(|pid| Some(*pid) != known) else { return Ok(false) };
            let is_running = server.postmaster().presence()?.postmaster == Some(pid);
            Ok(is_running && !server.data().was_started_by_surus(pid)?)
        };
        blocking(check).await == Ok(Ok(true))
    }

    /// Waits until an already running postmaster is `ready`.
    ///
    /// # Errors
    /// Returns an error if the postmaster exits, or if it is a standby and `ready` requires it to
    /// accept writes.
    pub async fn await_ready(&self, handle: &ProcessHandle, ready: Ready) -> Result<(), Problem> {
        while !self.is_ready(handle.pid, ready).await? {
            if handle.has_exited() {
                let server = self.clone();
                let reason = blocking(move || server.log().reason_since(0)).await?;
                return Err(problem!("PostgreSQL exited during startup{reason}"));
            }
            let (server, signal) = (self.clone(), self.data_dir.join("standby.signal"));
            let standby = blocking(move || server.files().exists(&signal)).await??;
            if standby && ready == Ready::ReadWrite {
                return Err("PostgreSQL is already running as a standby".into());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn prepare_start(&self, files: &ConfFiles) -> Result<u64, Problem> {
        if let Some(pid) = self.postmaster().presence()?.postmaster {
            return Err(problem!(
                "PostgreSQL is already running as process {pid} on {}",
                self.data_dir.display()
            ));
        }
        self.postmaster().refuse_single_user()?;
        self.postmaster().kill_orphans()?;
        self.postmaster().remove_stale_lock()?;
        self.remove_stale_socket_locks(files)?;
        self.data().create_configured_dirs(files);
        self.data().restore_links();
        self.data().record_locations();
        // The tablespace directories of an interrupted base backup may belong to another cluster by
        // the time of the next base backup.
        self.data().forget_tablespaces()?;
        self.data().restrict_permissions(files.postgresql_conf.as_deref().unwrap_or_default());
        self.write_conf_files(files)?;
        if files.signal == Signal::Standby {
            self.data().discard_reserved_slot()?;
        }
        if let Err(problem) = self.data().restore_tls_files() {
            tracing::warn!(%problem, "could not restore the TLS files; the current certificate may belong to another \
                 server");
        }
        self.wal().complete_first_segments(Occasion::Start);
        // A restore has a fixed target timeline, and needs the placeholders at the end of recovery.
        let is_restore = self.data().is_unaccepted_restore()? && files.is_isolated;
        let skipped = if is_restore { Vec::new() } else { self.remove_skipped()? };
        if !skipped.is_empty() {
            tracing::info!(
                ?skipped,
                "removed the placeholder timeline history files of an incomplete promotion"
            );
        }
        if let Err(problem) = self.wal().withdraw_all() {
            tracing::warn!(%problem, "could not withdraw pending archive requests; WAL archiving may be blocked until \
                 the archive accepts a history file");
        }
        self.truncate_log()?;
        // The file names the log of an earlier start. PostgreSQL removes it too, but not if it
        // fails early.
        self.files().remove(&self.data_dir.join(CURRENT_LOGFILES))?;
        Ok(self.log().log_bytes())
    }

    /// Creates a compiled-in socket directory if it is missing and PostgreSQL uses it, because /run
    /// is emptied at boot. The configuration files must have been written.
    ///
    /// Other directories that only PostgreSQL's own files name are not created. The PostgreSQL OS
    /// user can write those files, and could make root give it a directory anywhere.
    async fn create_built_in_socket_dir(&self, files: &ConfFiles, dir: &Path) {
        let conf = files.postgresql_conf.as_deref().unwrap_or_default();
        if dir.exists() || setting_in(conf, SOCKETS).is_some() {
            return;
        }
        let used = self.configured(SOCKETS).await.unwrap_or_default();
        if directories(&used).any(|used| used == dir) {
            let (server, path) = (self.clone(), dir.to_owned());
            let made = blocking(move || server.files().make_dir(&path)).await;
            if let Err(problem) = made.and_then(|made| made.context(dir.display())) {
                tracing::warn!(%problem, "{SOCKETS}: could not create a socket directory");
            }
        }
    }

    fn launch(&self, files: &ConfFiles) -> Result<(i32, watch::Receiver<Option<Exit>>), Problem> {
        let mut child = self
            .postmaster_command(files)?
            .spawn()
            .context(format_args!("could not start {}", self.bin_dir.display()))?;
        let pid = child.id().ok_or("PostgreSQL exited immediately after it was started")? as i32;
        if let Err(problem) = self.postmaster().track_child(pid) {
            // Without a pidfd the server could not be stopped reliably, so kill it now.
            let _ = child.start_kill();
            return Err(problem);
        }
        let (report, exit) = watch::channel(None);
        // Reap the postmaster when it exits, which may be long after this start.
        tokio::spawn(async move {
            let _ = report.send(Some(child.wait().await.ok()));
        });
        Ok((pid, exit))
    }

    fn postmaster_command(&self, files: &ConfFiles) -> Result<Command, Problem> {
        let log = self.open_output()?;
        let stderr_log =
            log.try_clone().context("could not duplicate the file descriptor of the server log")?;
        let mut command = Command::new(self.program("postgres"));
        command.arg("-D").arg(&self.data_dir);
        // An included file may name another data directory, such as a distribution's cluster.
        command.arg(format!("--data_directory={}", self.data_dir.display()));
        command.args(self.conf().conf_argument());
        command.args(&files.arguments).current_dir("/");
        command.stdin(Stdio::null()).stdout(log).stderr(stderr_log);
        clean_environment(command.as_std_mut(), self.run_as.as_ref());
        if files.postgresql_conf.as_ref().is_some_and(|text| text.contains("passfile=")) {
            remove_libpq_overrides(command.as_std_mut());
        }
        oom_score::prefer_backends(command.as_std_mut());
        let run_as = self.run_as.clone();
        // SAFETY: only async-signal-safe system calls on memory prepared before the fork.
        unsafe {
            command.pre_exec(move || {
                rustix::process::setsid()?;
                run_as.as_ref().map_or(Ok(()), crate::os::account::Account::assume)
            });
        }
        Ok(command)
    }

    async fn is_ready(&self, pid: i32, ready: Ready) -> Result<bool, Problem> {
        let server = self.clone();
        let status = blocking(move || {
            let file = server.postmaster().pid_file().ok().flatten();
            file.filter(|file| file.pid == pid).and_then(|file| file.status)
        })
        .await?;
        match status {
            Some(_) if ready == Ready::LeaseStatus => Ok(true),
            Some(Status::Standby) => Ok(ready == Ready::Accepting),
            Some(Status::Ready) => Ok(self.is_responding(ready).await),
            _ => Ok(false),
        }
    }

    async fn is_responding(&self, ready: Ready) -> bool {
        match Session::open(&self.connection, "Surus start").await {
            // The server is up. A refused login is reported by the operation that needs it.
            Err(Refusal::Denied(_)) if ready == Ready::Accepting => true,
            // Hot standby also checks logins, so the control file tells whether recovery ended.
            Err(Refusal::Denied(_)) => self
                .control()
                .await
                .or_unknown("read the control file")
                .is_some_and(|at| at.out_of_recovery()),
            Err(Refusal::NotThere(_) | Refusal::Failed(_)) => false,
            Ok(_) if ready == Ready::Accepting => true,
            Ok(session) => {
                let answer = session.value("SELECT pg_catalog.pg_is_in_recovery()").await;
                answer.is_ok_and(|value| value.as_deref() == Some("f"))
            }
        }
    }
}

impl DataDir<'_> {
    /// Creates missing directories that the settings refer to. Doing this at daemon startup is not
    /// enough, because the dynamic configuration changes and other programs empty /run. A failure
    /// is only logged, because PostgreSQL may not need the directory. This call blocks.
    fn create_configured_dirs(&self, files: &ConfFiles) {
        let conf = files.postgresql_conf.as_deref().unwrap_or_default();
        let report = |name: &str, dir: &Path, made: io::Result<()>| {
            if let Err(error) = made {
                let shown = dir.display();
                tracing::warn!(%error, "postgresql.parameters.{name}: could not create {shown}");
            }
        };
        for name in [SOCKETS, "stats_temp_directory"] {
            let named = setting_in(conf, name).unwrap_or_default();
            directories(&named).for_each(|dir| report(name, dir, self.files().make_dir(dir)));
        }
        // PostgreSQL creates only the last component of the log directory, which other users cannot
        // enter, and does not start if the parents are missing.
        let log = PathBuf::from(setting_in(conf, "log_directory").unwrap_or_default());
        if log.is_absolute() {
            report("log_directory", &log, self.files().make_dir_like(&log, self.data_dir));
        }
    }

    /// Records for later runs of the daemon that Surus started this postmaster.
    fn record_started(&self, pid: i32) -> Result<(), Problem> {
        let recorded = procfs::identity(pid)?.unwrap_or_default();
        self.files().write_state_file(&self.started_marker_path(), &recorded)
    }

    /// Returns true if the running process `pid` is the postmaster that Surus started most
    /// recently. This call blocks.
    ///
    /// # Errors
    /// Returns an error if this cannot be determined.
    pub(crate) fn was_started_by_surus(&self, pid: i32) -> Result<bool, Problem> {
        let recorded = self.files().read(&self.started_marker_path())?;
        Ok(recorded.is_some() && recorded == procfs::identity(pid)?)
    }

    pub(crate) fn started_marker_path(&self) -> PathBuf {
        self.state_dir.join(state_files::STARTED)
    }
}

impl Postmaster<'_> {
    /// Starts tracking a child that is not yet reaped, so that its PID cannot have been reused.
    fn track_child(&self, pid: i32) -> Result<(), Problem> {
        let handle = ProcessHandle::open(pid).context("could not open a pidfd for PostgreSQL")?;
        handle.into_iter().for_each(|process| self.held.set(Arc::new(process)));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
