//! Stops the postmaster, and detects immediately when it exits unexpectedly.
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::shutdown_stall::StopPolicy;
use crate::log::warn_once::OrUnknown;
use crate::os::procfs::{self, blocking};
use crate::postgres::datadir::inspect::{Presence, is_there};
use crate::postgres::process::backends::is_server;
use crate::postgres::process::command::Program;
use crate::postgres::process::pidfd::ProcessHandle;
use crate::postgres::{Postmaster, Server};
use surus_pure::cluster::facts::wait::CommandKind;
use surus_pure::operation::StopMode;
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::wal::expand_archive_command;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt, problem};

/// A stopped cluster's state from its control file. All fields are defaults if it is unreadable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stopped {
    pub system_identifier: String,
    /// Timeline of the latest checkpoint, or 0 if the control file is unreadable.
    pub timeline: u32,
    /// LSN of the latest checkpoint. After a clean shutdown of a primary, this is the shutdown
    /// checkpoint.
    pub checkpoint: Lsn,
    /// Whether the shutdown was clean, in or out of recovery. False if the file is unreadable.
    pub clean: bool,
    /// The most forceful method that was needed to stop the server.
    pub by: StoppedBy,
}

/// The method by which a server was stopped, from least to most forceful.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoppedBy {
    /// PostgreSQL was not running.
    #[default]
    Nothing,
    Fast,
    Immediate,
    Kill,
}

/// Timeout for an immediate shutdown, after which SIGKILL is sent.
const IMMEDIATE_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for processes left after a shutdown, such as an archiver whose command ignores signals.
const REMAINING_TIMEOUT: Duration = Duration::from_secs(1);
const KILL_WAIT: Duration = Duration::from_secs(30);
/// Time for which a stop keeps retrying while it cannot determine whether a server is running.
const SCAN_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between those retries.
const SCAN_RETRY_INTERVAL: Duration = Duration::from_millis(100);

impl Server {
    /// Stops PostgreSQL, and returns only when no process of this data directory is left.
    ///
    /// A fast shutdown escalates to immediate when it has made no progress for `escalate_after`, and
    /// an immediate shutdown escalates to SIGKILL after at most 5 s. If `escalate_after` is `None`,
    /// a fast shutdown never escalates. Otherwise a shutdown that has written everything but is
    /// blocked by the archiver or a client is cut short, and is still clean.
    pub async fn stop(
        &self,
        mode: StopMode,
        escalate_after: Option<Duration>,
    ) -> Result<Stopped, Problem> {
        Ok(Box::pin(self.stop_with(mode, escalate_after, &())).await?.0)
    }

    /// Like [`Server::stop`]. Also returns the reason why a fast shutdown escalated, if it did.
    pub(crate) async fn stop_with(
        &self,
        mode: StopMode,
        escalate_after: Option<Duration>,
        policy: &impl StopPolicy,
    ) -> Result<(Stopped, Option<Problem>), Problem> {
        let (mut by, mut escalation) = (StoppedBy::Nothing, None);
        let mut first_scan = None;
        // Repeat until a complete scan finds neither the tracked postmaster nor its children.
        loop {
            if let Some(postmaster) = self.find_postmaster_with_retry().await? {
                let (how, why) = self.shut_down(&postmaster, mode, escalate_after, policy).await?;
                (by, escalation) = (by.max(how), escalation.or(why));
            }
            let server = self.clone();
            let left = blocking(move || server.postmaster().remaining_after_orphans()).await??;
            if left == Presence::default() {
                break;
            }
            if first_scan.get_or_insert_with(Instant::now).elapsed() > SCAN_TIMEOUT {
                return Err(problem!(
                    "could not stop PostgreSQL because it keeps being restarted; still running: \
                     {left:?}"
                ));
            }
        }
        // If the cluster is broken there is no state to report, but the stop has succeeded.
        let control = match self.control_summary().await {
            Err(_) if by == StoppedBy::Nothing => Control::default(),
            control => {
                control.or_unknown("check whether the shutdown was clean").unwrap_or_default()
            }
        };
        let clean = control.clean();
        let Control { system_identifier, timeline, checkpoint, .. } = control;
        Ok((Stopped { system_identifier, timeline, checkpoint, clean, by }, escalation))
    }

    /// Finds the postmaster, retrying for [`SCAN_TIMEOUT`] while the scan fails. No scan is needed
    /// if the postmaster is already tracked.
    async fn find_postmaster_with_retry(&self) -> Result<Option<Arc<ProcessHandle>>, Problem> {
        let started = Instant::now();
        loop {
            match self.postmaster_handle().await {
                Err(problem) if started.elapsed() < SCAN_TIMEOUT => {
                    tracing::debug!(%problem, "could not find the server to stop; retrying");
                    tokio::time::sleep(SCAN_RETRY_INTERVAL).await;
                }
                result => return result,
            }
        }
    }

    /// Like [`Server::stop_with`], but only for this postmaster.
    pub(crate) async fn shut_down(
        &self,
        postmaster: &ProcessHandle,
        mode: StopMode,
        escalate_after: Option<Duration>,
        policy: &impl StopPolicy,
    ) -> Result<(StoppedBy, Option<Problem>), Problem> {
        if mode == StopMode::Immediate {
            let limit = escalate_after.unwrap_or(IMMEDIATE_TIMEOUT);
            return Ok((self.shut_down_immediately(postmaster, limit).await?, None));
        }
        let walsenders = self.walsenders(postmaster).await;
        signal(postmaster, Signal::INT)?;
        let Some(standstill) = escalate_after else {
            tokio::select! {
                () = postmaster.exited() => return Ok((StoppedBy::Fast, None)),
                never = self.repeat_lost_shutdown_request(postmaster) => match never {},
            }
        };
        let ended = tokio::select! {
            ended = self.await_shutdown(postmaster, walsenders, (standstill, policy)) => ended,
            never = self.kill_slow_cleanups() => match never {},
            never = self.repeat_lost_shutdown_request(postmaster) => match never {},
        };
        let Err(reason) = ended else { return Ok((StoppedBy::Fast, None)) };
        // Reading the control file blocks if the disk is hung.
        let control = tokio::time::timeout(REMAINING_TIMEOUT, self.control()).await;
        let control = control.ok().and_then(Result::ok).unwrap_or_default();
        match control.clean() {
            true => tracing::warn!(
                "the control file shows that PostgreSQL has shut down, but {reason}; terminating \
                 the remaining processes"
            ),
            false => tracing::warn!("{reason}; requesting an immediate shutdown of PostgreSQL"),
        }
        let limit = immediate_timeout(&control, standstill);
        Ok((self.shut_down_immediately(postmaster, limit).await?, Some(reason)))
    }

    async fn shut_down_immediately(
        &self,
        postmaster: &ProcessHandle,
        limit: Duration,
    ) -> Result<StoppedBy, Problem> {
        // Find the server's external commands first. A command that the archiver is waiting for
        // would outlive the server and archive a file whose contents have changed. PostgreSQL kills
        // the command's process group, but `timeout` creates a separate group. The intermediate
        // shell exits immediately, after which the command can no longer be traced to this server.
        let started = Instant::now();
        let scan =
            tokio::time::timeout((limit / 2).min(REMAINING_TIMEOUT), commands(postmaster.pid));
        let commands = scan.await.unwrap_or_default();
        let kill_commands = || commands.iter().for_each(|it| drop(it.signal(Signal::KILL)));
        signal(postmaster, Signal::QUIT)?;
        let limit = limit.saturating_sub(started.elapsed());
        if postmaster.exited_within(limit.min(IMMEDIATE_TIMEOUT)).await {
            kill_commands();
            return Ok(StoppedBy::Immediate);
        }
        let pid = postmaster.pid;
        tracing::warn!(
            pid,
            "PostgreSQL did not complete an immediate shutdown in time; killing it"
        );
        let descendants = blocking(move || procfs::process_tree(pid)).await.and_then(|found| found);
        signal(postmaster, Signal::KILL)?;
        descendants.iter().flatten().skip(1).for_each(|pid| procfs::kill_one(*pid, false));
        kill_commands();
        let server = self.clone();
        let find = move || {
            let presence = server.postmaster().presence()?;
            Ok(presence.postmaster.into_iter().chain(presence.others).collect())
        };
        blocking(move || procfs::kill_all(find, false, KILL_WAIT)).await??;
        Ok(StoppedBy::Kill)
    }

    /// Returns the archive_command of the stopped server, or `None` if archiving is disabled. The
    /// command is empty if an archive_library is used or archiving is paused. An empty command
    /// archives nothing, and the WAL keeps waiting.
    pub async fn archive_command(&self) -> Result<Option<String>, Problem> {
        let mode = self.configured("archive_mode").await?;
        if mode != "on" && mode != "always" {
            return Ok(None);
        }
        self.configured("archive_command").await.map(Some)
    }

    /// Returns the value of a setting according to the configuration files of the stopped server.
    pub(crate) async fn configured(&self, name: &str) -> Result<String, Problem> {
        let program = self.tool("postgres").args(["-C", name, "-D"]).arg(&self.data_dir);
        let program = program.args(self.conf().conf_argument());
        Ok(program.timeout(crate::postgres::TOOL_TIMEOUT).run().await?.stdout.trim().to_owned())
    }

    /// Runs archive_command for a file in pg_wal, from the data directory, as PostgreSQL does.
    pub async fn archive(
        &self,
        command: &str,
        file: &str,
        timeout: Duration,
    ) -> Result<(), Problem> {
        self.archive_from(command, &format!("pg_wal/{file}"), file, timeout).await
    }

    /// Like [`Server::archive`], for `path`, which is absolute or relative to the data directory.
    pub async fn archive_from(
        &self,
        command: &str,
        path: &str,
        file: &str,
        timeout: Duration,
    ) -> Result<(), Problem> {
        self.archive_program(command, path, file)?.timeout(timeout).run().await.map(drop)
    }

    pub(crate) fn archive_program(
        &self,
        command: &str,
        path: &str,
        file: &str,
    ) -> Result<Program, Problem> {
        let quoted = |text: &str| {
            let quoted = shlex::try_quote(text).map(|text| text.into_owned());
            quoted.map_err(|error| error.to_string())
        };
        let data_dir = quoted(&self.data_dir.display().to_string())?;
        // Few commands quote `%p`, because the paths that PostgreSQL passes need no quoting.
        let has_quotes = command.contains("\"%p\"") || command.contains("'%p'");
        let path = if has_quotes { path.to_owned() } else { quoted(path)? };
        // PostgreSQL derives its umask from the mode of the data directory.
        let found = self.files().at(&self.data_dir, || std::fs::metadata(&self.data_dir));
        let umask = if found.is_ok_and(|it| it.mode() & 0o750 == 0o750) { "027" } else { "077" };
        let command = expand_archive_command(command, &path, file);
        let text = format!("umask {umask}; cd {data_dir} && {command}");
        Ok(Program::new("/bin/sh", &self.state_dir, self.run_as.as_ref())
            .args(["-c".to_owned(), text])
            .reported_as(CommandKind::Other, "archive_command"))
    }

    /// Waits until the current postmaster exits and returns its PID, or `None` if there is none.
    #[cfg(feature = "testing")]
    pub async fn watch_postmaster(&self) -> Option<i32> {
        let handle = self.postmaster_handle().await.ok().flatten()?;
        handle.exited().await;
        Some(handle.pid)
    }

    /// Returns a handle of the running postmaster. Scans for it unless it is already tracked.
    ///
    /// # Errors
    /// Returns an error if no postmaster is tracked and the scan fails.
    pub async fn postmaster_handle(&self) -> Result<Option<Arc<ProcessHandle>>, Problem> {
        if let Some(handle) = self.held.alive() {
            return Ok(Some(handle));
        }
        let Some(pid) = self.postmaster_pid().await? else { return Ok(None) };
        let opened = ProcessHandle::open(pid)
            .context(format_args!("could not open a pidfd for process {pid}"))?;
        let Some(handle) = opened else { return Ok(None) };
        // Check again, now that the pidfd prevents unnoticed PID reuse.
        let server = self.clone();
        if blocking(move || server.postmaster().presence()).await??.postmaster != Some(pid) {
            return Ok(None);
        }
        let handle = Arc::new(handle);
        self.held.set(handle.clone());
        Ok(Some(handle))
    }

    /// Returns true if no server is running here, or only a standby that has not been asked to
    /// promote. A standby is recognized by the signal file in its working directory.
    ///
    /// # Errors
    /// Returns an error if this cannot be determined.
    pub async fn cannot_write(&self) -> Result<bool, Problem> {
        // One process scan is enough for a stopped server. Clients of a switchover are waiting.
        let server = self.clone();
        if self.held.alive().is_none()
            && blocking(move || server.postmaster().presence()).await?? == Presence::default()
        {
            return Ok(true);
        }
        self.postmaster_handle().await?;
        let server = self.clone();
        blocking(move || {
            let Presence { postmaster, others } = server.postmaster().presence()?;
            let mut standby = others.is_empty();
            if let Some(pid) = postmaster {
                let signal = PathBuf::from(format!("/proc/{pid}/cwd/standby.signal"));
                standby = is_there(&signal)? && !server.held.is_promoted(pid)?;
            }
            Ok(standby)
        })
        .await?
    }

    /// Returns the PID of the running postmaster, if any.
    pub async fn postmaster_pid(&self) -> Result<Option<i32>, Problem> {
        let server = self.clone();
        Ok(blocking(move || server.postmaster().presence()).await??.postmaster)
    }

    /// Kills the commands that an earlier run of the daemon left behind, including their process
    /// groups, and returns their number. Call it before anything modifies the data directory.
    pub async fn kill_orphaned_commands(&self) -> Result<usize, Problem> {
        let mark = self.state_dir.display().to_string();
        let run_id = procfs::run_id();
        let find = move || procfs::orphaned_processes(&mark, &run_id);
        blocking(move || procfs::kill_all(find, true, KILL_WAIT)).await?
    }
}

impl Postmaster<'_> {
    /// Kills any orphans and returns the remaining processes. Needs only one scan if there are no
    /// processes. This call blocks.
    fn remaining_after_orphans(&self) -> Result<Presence, Problem> {
        if self.presence() == Ok(Presence::default()) {
            self.held.forget_exited();
            return Ok(Presence::default());
        }
        self.kill_orphans()?;
        self.presence()
    }
}

/// Returns handles of the external commands that this postmaster's processes are running. The
/// result is empty if the scan fails.
async fn commands(postmaster: i32) -> Vec<ProcessHandle> {
    let find = move || {
        let mut descendants = procfs::process_tree(postmaster)?;
        descendants.retain(|pid| is_server(*pid) == Ok(false));
        Ok::<_, Problem>(descendants)
    };
    let found = blocking(find).await.and_then(|found| found).unwrap_or_default();
    found.into_iter().filter_map(|pid| ProcessHandle::open(pid).ok().flatten()).collect()
}

/// Returns the timeout for the immediate shutdown that follows a slow fast shutdown. No client can
/// write during this time.
fn immediate_timeout(control: &Control, limit: Duration) -> Duration {
    if control.clean() { limit.min(REMAINING_TIMEOUT) } else { limit }
}

/// Signals the postmaster. It is not an error if the process has already exited.
fn signal(handle: &ProcessHandle, signal: Signal) -> Result<(), Problem> {
    match handle.signal(signal) {
        Err(error) if error.raw_os_error() != Some(libc::ESRCH) => {
            Err(problem!("could not signal the postmaster, process {}: {error}", handle.pid))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
