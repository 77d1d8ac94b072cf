//! Sends commands to a running server: promote, reload and checkpoint.
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::timelines::skip;
use crate::os::procfs::handles_hangup;
use crate::postgres::Server;
use crate::postgres::client::error::Refusal;
use crate::postgres::client::session::Session;
use crate::postgres::client::{bytes, probe, urgent};
use crate::postgres::process::pidfd::ProcessHandle;
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::wal::first_segment::Occasion;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Polling interval while the server leaves recovery.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout for a new process to install its signal handlers. The HA loop is blocked meanwhile.
const SIGNAL_HANDLER_TIMEOUT: Duration = Duration::from_secs(5);

/// Queries the timeline of the last checkpoint.
const CHECKPOINT_TIMELINE_QUERY: &str =
    "SELECT timeline_id FROM pg_catalog.pg_control_checkpoint()";

impl Server {
    /// Promotes the server and waits until it accepts writes. Returns its new timeline and LSN.
    ///
    /// `open` is a session to reuse. Clients are waiting, and a login takes as long as the
    /// promotion itself.
    pub async fn promote(
        &self,
        open: Option<Arc<Session>>,
        timeout: Duration,
    ) -> Result<(u32, Lsn), Problem> {
        let (started, log_start) = (Instant::now(), self.log().log_bytes());
        let postmaster = self.running_postmaster().await?;
        let mut session = match open.filter(|open| !open.is_closed()) {
            None => self.urgent_session().await.ok(),
            open => open,
        };
        if !in_recovery(session.as_deref()).await.is_ok_and(|recovering| !recovering) {
            let server = self.clone();
            let pid = postmaster.pid;
            let request = move || {
                server.wal().complete_first_segments(Occasion::Promotion);
                server.held.record_promotion(pid)?;
                server.files().signal(&server.data_dir.join("promote"))
            };
            // Write the file under the lock, because a late write would promote the next server.
            self.held.changing(request).await??;
            postmaster.signal(Signal::USR1).context(format_args!(
                "could not signal the postmaster, process {}",
                postmaster.pid
            ))?;
        }
        let mut problem = String::new();
        while started.elapsed() < timeout {
            if postmaster.exited_within(Duration::ZERO).await {
                let reason = self.log().reason_since(log_start);
                return Err(problem!("PostgreSQL exited during promotion{reason}"));
            }
            if session.as_deref().is_none_or(Session::is_closed) {
                let opened = self.urgent_session().await;
                if opened.as_ref().is_err_and(Refusal::is_denied)
                    && let Some(position) = self.position_from_files().await?
                {
                    return Ok(position);
                }
                session = opened.ok();
            }
            match in_recovery(session.as_deref()).await {
                // A failed query does not mean that the promotion failed, so retry it.
                Ok(false) => match self.position(session.as_deref()).await {
                    Ok(position) => return Ok(position),
                    Err(text) => (problem, session) = (format!(": {text}"), None),
                },
                Ok(true) => {}
                Err(text) => (problem, session) = (format!(": {text}"), None),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(problem!(
            "PostgreSQL does not accept writes {timeout:?} after the promotion request{problem}"
        ))
    }

    /// Returns the timeline and the last checkpoint of a primary from its files, for a server that
    /// may have no free connection slot. Returns `None` if it is still in recovery.
    async fn position_from_files(&self) -> Result<Option<(u32, Lsn)>, Problem> {
        let control = self.control().await?;
        if control.state != "in production" {
            return Ok(None);
        }
        Ok(Some((self.timeline_reachable_from(control.position()).await?, control.checkpoint)))
    }

    /// Makes the next promotion start the timeline that was reserved for this lease, and returns
    /// the session for [`Server::promote`].
    ///
    /// PostgreSQL chooses the first timeline ID that has no history file, so history files are
    /// written for the IDs in between. They do not continue the current timeline, so a running
    /// recovery ignores them.
    ///
    /// # Errors
    /// Returns an error if PostgreSQL would choose a higher ID, because the reserved ID was already
    /// used under this lease.
    pub async fn skip_timelines(&self, wanted: u32) -> Result<Option<Arc<Session>>, Problem> {
        let (session, control) = self.before_promotion(None).await?;
        self.skip_timelines_by(session.as_deref(), &control, wanted).await.map(|()| session)
    }

    /// Returns a session and the identity, state and positions in the control file. The session is
    /// `open` or the daemon's, or `None` if the server refuses the connection.
    pub async fn before_promotion(
        &self,
        open: Option<Arc<Session>>,
    ) -> Result<(Option<Arc<Session>>, Control), Problem> {
        let session =
            async { if open.is_some() { open } else { self.urgent_session().await.ok() } };
        let (session, control) = tokio::join!(session, self.control_summary());
        Ok((session, control?))
    }

    /// Like [`Server::skip_timelines`], using the results of [`Server::before_promotion`].
    pub async fn skip_timelines_by(
        &self,
        session: Option<&Session>,
        control: &Control,
        wanted: u32,
    ) -> Result<(), Problem> {
        // Without a session, use the control file. A primary may have no free connection slot.
        let by_file = control.state != "in production";
        let recovers = in_recovery(session).await.unwrap_or(by_file);
        if wanted == 0 || !recovers {
            return Ok(()); // reserved by an older version, or promoted before the daemon died
        }
        let received = match session {
            Some(session) => session.value(urgent::RECEIVED_TIMELINE).await.ok().flatten(),
            None => None,
        };
        let received = received.and_then(|text| text.parse().ok()).unwrap_or(0);
        let own = control.position().0.max(received);
        let server = self.clone();
        let skips = move || skip(&server.data_dir.join("pg_wal"), own, wanted, server.files());
        self.held.changing(skips).await?
    }

    async fn position(&self, session: Option<&Session>) -> Result<(u32, Lsn), Problem> {
        let session = session.ok_or("the connection was lost")?;
        let rows = session.rows(urgent::POSITION).await?;
        let row = rows.first().ok_or("PostgreSQL did not report its WAL position")?;
        let timeline = row.get(0).and_then(|text| text.parse().ok());
        let lsn = row.get(1).and_then(|text| text.parse().ok());
        timeline.zip(lsn).ok_or_else(|| "PostgreSQL did not report its WAL position".into())
    }

    /// Makes the server reload its configuration files. Waits until a newly started server handles
    /// SIGHUP, because the signal would otherwise terminate it.
    pub async fn reload(&self) -> Result<(), Problem> {
        let postmaster = self.running_postmaster().await?;
        await_handler(&postmaster, SIGNAL_HANDLER_TIMEOUT).await?;
        postmaster.signal(Signal::HUP).context("could not reload PostgreSQL")
    }

    /// Writes new configuration files and reloads, leaving the signal files unchanged. Returns
    /// false if the files were up to date or newer files have been written.
    ///
    /// Periodic maintenance and operations write these files concurrently. An outdated
    /// synchronous_standby_names would let commits complete without the synchronous replication
    /// that the Raft log relies on.
    pub async fn reload_with(
        &self,
        files: &crate::postgres::conf::files::ConfFiles,
    ) -> Result<bool, Problem> {
        let (server, mut files) = (self.clone(), files.clone());
        files.signal = crate::postgres::conf::files::Signal::Keep;
        let write = move || match server.held.has_newer_conf(files.number) {
            true => Ok(false),
            false => {
                server.held.written.check(server.files()).ok();
                server.write_conf_files(&files)
            }
        };
        let changed = self.held.changing(write).await??;
        self.reload().await.map(|()| changed)
    }

    /// Waits until a reload has set `name` to `value`, as seen by every new statement.
    pub async fn await_setting(
        &self,
        name: &str,
        value: &str,
        timeout: Duration,
    ) -> Result<(), Problem> {
        let started = Instant::now();
        probe::await_reload(&self.connection, timeout).await?;
        let (session, query) = (self.urgent_session().await?, urgent::setting(name));
        loop {
            let now = bytes::text(&session.value(&query).await?.unwrap_or_default());
            if now == value {
                return Ok(());
            }
            if started.elapsed() > timeout {
                return Err(problem!("{name} is still `{now}` {timeout:?} after the reload"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Runs a checkpoint without a timeout. An archive_cleanup_command that blocks it is killed.
    pub async fn checkpoint(&self) -> Result<(), Problem> {
        self.checkpoint_with("CHECKPOINT").await
    }

    /// Like [`Server::checkpoint`], for a statement with options.
    pub(crate) async fn checkpoint_with(&self, statement: &str) -> Result<(), Problem> {
        self.checkpoint_in(self.long_session("Surus checkpoint").await?, statement).await
    }

    /// Like [`Server::checkpoint_with`], in a session that has no timeout.
    pub(crate) async fn checkpoint_in(
        &self,
        session: Session,
        statement: &str,
    ) -> Result<(), Problem> {
        tokio::select! {
            done = session.run(statement) => done,
            never = self.kill_slow_cleanups() => match never {},
        }
    }

    /// Runs a checkpoint unless the last checkpoint was on `timeline`. An unnecessary checkpoint
    /// would add load to a busy server and delay the caller.
    pub async fn checkpoint_on(&self, timeline: u32) -> Result<(), Problem> {
        let last = match self.session("Surus checkpoint").await {
            Ok(session) => session.value(CHECKPOINT_TIMELINE_QUERY).await.ok().flatten(),
            Err(_) => None,
        };
        if last == Some(timeline.to_string()) {
            return Ok(());
        }
        self.checkpoint().await
    }

    pub(crate) async fn running_postmaster(&self) -> Result<Arc<ProcessHandle>, Problem> {
        self.postmaster_handle()
            .await?
            .ok_or_else(|| problem!("PostgreSQL is not running on {}", self.data_dir.display()))
    }
}

/// Waits until the process handles SIGHUP or has exited.
async fn await_handler(postmaster: &ProcessHandle, limit: Duration) -> Result<(), Problem> {
    let started = Instant::now();
    while !handles_hangup(postmaster.pid) && !postmaster.exited_within(POLL_INTERVAL).await {
        if started.elapsed() > limit {
            return Err(problem!(
                "PostgreSQL (process {}) is still starting and cannot be reloaded yet",
                postmaster.pid
            ));
        }
    }
    Ok(())
}

async fn in_recovery(session: Option<&Session>) -> Result<bool, Problem> {
    let session = session.ok_or("no connection")?;
    let value = session.value(urgent::IN_RECOVERY).await?;
    Ok(value.as_deref() != Some("f"))
}

#[cfg(test)]
mod tests;
