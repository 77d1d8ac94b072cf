//! Orders to a running server: leave recovery, read the configuration again, checkpoint.
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::timelines::skip;
use crate::os::procfs::{blocking, handles_hangup};
use crate::postgres::Server;
use crate::postgres::client::error::Refusal;
use crate::postgres::client::session::{Session, literal};
use crate::postgres::process::pidfd::Hold;
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, ResultExt, problem};

/// Pause between two polls of a server that leaves recovery.
const STEP: Duration = Duration::from_millis(10);
/// Time in which a process that was started just now surely handles signals; the node's cycle waits for it.
const BEGINS_MAX: Duration = Duration::from_secs(5);

/// Asks for timeline and position; needs a transaction id, which a server in recovery or shutdown
/// refuses. It is rolled back: a commit would be the new leader's first. One message, so that no other question on the
/// same session comes between.
const POSITION: &str = "BEGIN; SELECT pg_catalog.txid_current() IS NOT NULL, \
    ('x' || pg_catalog.substr(pg_catalog.pg_walfile_name(\
        pg_catalog.pg_current_wal_insert_lsn()), 1, 8))::bit(32)::int, \
    pg_catalog.pg_current_wal_flush_lsn(); ROLLBACK";

/// The timeline of the last checkpoint.
const CHECKPOINTED: &str = "SELECT timeline_id FROM pg_catalog.pg_control_checkpoint()";

/// The timeline that a standby streams.
const RECEIVED: &str = "SELECT received_tli FROM pg_catalog.pg_stat_get_wal_receiver()";

impl Server {
    /// Promotes the server; done when it accepts writes. Returns its new timeline and position.
    pub async fn promote(&self, timeout: Duration) -> Result<(u32, Lsn), Problem> {
        self.promote_with(None, timeout).await
    }

    /// The same with a session that is open already: clients wait, and a login takes as long as the promotion.
    pub async fn promote_with(
        &self,
        open: Option<Arc<Session>>,
        timeout: Duration,
    ) -> Result<(u32, Lsn), Problem> {
        let (begun, log_start) = (Instant::now(), self.log_bytes());
        let postmaster = self.running().await?;
        let mut session = match open.filter(|open| !open.is_closed()) {
            None => self.promotion_session().await,
            open => open,
        };
        if !in_recovery(session.as_deref()).await.is_ok_and(|answer| !answer) {
            let server = self.clone();
            let pid = postmaster.pid;
            let order = move || {
                server.held.note_promotion(pid)?;
                server.files().signal(&server.data_dir.join("promote"))
            };
            // In its turn: written late, the file would promote the server that is started next.
            self.held.changing(order).await??;
            postmaster.signal(Signal::USR1).context(format_args!(
                "could not signal the postmaster, process {}",
                postmaster.pid
            ))?;
        }
        let mut problem = String::new();
        while begun.elapsed() < timeout {
            if postmaster.ended_within(Duration::ZERO).await {
                let said = self.reason_since(log_start);
                return Err(problem!("PostgreSQL died while it was promoted{said}"));
            }
            if session.as_deref().is_none_or(Session::is_closed) {
                let opened = Session::open(&self.connection, "Surus promote").await;
                if opened.as_ref().is_err_and(Refusal::is_denied)
                    && let Some(position) = self.written_position().await?
                {
                    return Ok(position);
                }
                session = opened.ok().map(Arc::new);
            }
            match in_recovery(session.as_deref()).await {
                // A question that is lost now says nothing of the promotion: it is asked again.
                Ok(false) => match self.position(session.as_deref()).await {
                    Ok(position) => return Ok(position),
                    Err(text) => (problem, session) = (format!(": {text}"), None),
                },
                Ok(true) => {}
                Err(text) => (problem, session) = (format!(": {text}"), None),
            }
            tokio::time::sleep(STEP).await;
        }
        Err(problem!("PostgreSQL does not accept writes {timeout:?} after the order{problem}"))
    }

    /// Timeline and last checkpoint of a server that accepts writes, by its files: it may have no
    /// connection left for us. `None`: it is still in recovery.
    async fn written_position(&self) -> Result<Option<(u32, Lsn)>, Problem> {
        let control = self.control().await?;
        if control.state != "in production" {
            return Ok(None);
        }
        let server = self.clone();
        let newest = blocking(move || server.newest_timeline()).await??;
        Ok(Some((newest.max(control.timeline), control.checkpoint)))
    }

    /// The highest timeline among the segments in pg_wal; 0 where there are none. Blocks.
    fn newest_timeline(&self) -> Result<u32, Problem> {
        let segments = self.files().entries(&self.data_dir.join("pg_wal"))?;
        let timeline = |path: &PathBuf| {
            let name = path.file_name()?.to_str().filter(|name| name.len() == 24)?;
            u32::from_str_radix(name.get(..8)?, 16).ok()
        };
        Ok(segments.iter().filter_map(timeline).max().unwrap_or(0))
    }

    /// Makes the promotion that follows begin the timeline that was set aside for this lease:
    /// PostgreSQL takes the first number that has no history file. The files written for the
    /// numbers between do not continue our timeline, so that a running recovery ignores them.
    /// Returns the session that it had, for [`Server::promote_with`].
    ///
    /// # Errors
    /// A higher number would be begun: under this lease the number was used before.
    pub async fn skip_timelines(&self, wanted: u32) -> Result<Option<Arc<Session>>, Problem> {
        let (session, control) = self.before_promotion(None).await?;
        self.skip_timelines_by(session.as_deref(), &control, wanted).await.map(|()| session)
    }

    /// The control file, and a session unless the server refuses one: `open`, or a new one.
    pub async fn before_promotion(
        &self,
        open: Option<Arc<Session>>,
    ) -> Result<(Option<Arc<Session>>, Control), Problem> {
        let session = async { if open.is_some() { open } else { self.promotion_session().await } };
        let (session, control) = tokio::join!(session, self.control());
        Ok((session, control?))
    }

    async fn promotion_session(&self) -> Option<Arc<Session>> {
        self.session("Surus promote").await.ok().map(Arc::new)
    }

    /// As [`Server::skip_timelines`], with the results of [`Server::before_promotion`].
    pub async fn skip_timelines_by(
        &self,
        session: Option<&Session>,
        control: &Control,
        wanted: u32,
    ) -> Result<(), Problem> {
        // Without a session the control file shows it: a primary may have no connection left for us.
        let by_file = control.state != "in production";
        let recovers = in_recovery(session).await.unwrap_or(by_file);
        if wanted == 0 || !recovers {
            return Ok(()); // set aside by an older version, or promoted before the daemon died
        }
        let received = match session {
            Some(session) => session.value(RECEIVED).await.ok().flatten(),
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
        let rows = session.rows(POSITION).await;
        if rows.is_err() {
            // An error ends the message before its last statement.
            session.run("ROLLBACK").await?;
        }
        let rows = rows?;
        let row = rows.first().ok_or("PostgreSQL did not say where it is")?;
        let timeline = row.get(1).and_then(|text| text.parse().ok());
        let lsn = row.get(2).and_then(|text| text.parse().ok());
        timeline.zip(lsn).ok_or_else(|| "PostgreSQL did not say where it is".into())
    }

    /// Makes the server read its configuration files again. One that was started just now is waited for: until it
    /// handles the signal it would end by it.
    pub async fn reload(&self) -> Result<(), Problem> {
        let postmaster = self.running().await?;
        await_handler(&postmaster, BEGINS_MAX).await?;
        postmaster.signal(Signal::HUP).context("could not reload")
    }

    /// Writes new configuration files and reloads; the signal files stay as they are. False when the
    /// files were the same, or newer ones are there: housekeeping and operations write them at the same
    /// time, and old synchronous_standby_names would let commits pass that the log counts on.
    pub async fn reload_with(
        &self,
        files: &crate::postgres::conf::files::ConfFiles,
    ) -> Result<bool, Problem> {
        let (server, mut files) = (self.clone(), files.clone());
        files.signal = crate::postgres::conf::files::Signal::Keep;
        let write = move || match server.held.has_newer_files(files.number) {
            true => Ok(false),
            false => server.write_conf_files(&files),
        };
        let changed = self.held.changing(write).await??;
        self.reload().await.map(|()| changed)
    }

    /// Waits until a reload has put `name` to `value`, as every new statement sees it.
    pub async fn await_setting(
        &self,
        name: &str,
        value: &str,
        timeout: Duration,
    ) -> Result<(), Problem> {
        let begun = Instant::now();
        let session = self.session("Surus reload").await?;
        let question = format!("SELECT pg_catalog.current_setting({})", literal(name));
        loop {
            let now = session.value(&question).await?.unwrap_or_default();
            if now == value {
                return Ok(());
            }
            if begun.elapsed() > timeout {
                return Err(problem!("{name} is still `{now}` {timeout:?} after the reload"));
            }
            tokio::time::sleep(STEP).await;
        }
    }

    /// Runs a checkpoint, without a time limit; an archive_cleanup_command that holds it up is
    /// ended.
    pub async fn checkpoint(&self) -> Result<(), Problem> {
        let session = Session::open_patient(&self.connection, "Surus checkpoint").await?;
        tokio::select! {
            done = session.run("CHECKPOINT") => done,
            never = self.end_slow_cleanups() => match never {},
        }
    }

    /// Runs a checkpoint unless the last one was on this timeline: it would burden a loaded server, and keep the caller
    /// waiting.
    pub async fn checkpoint_on(&self, timeline: u32) -> Result<(), Problem> {
        let last = match self.session("Surus checkpoint").await {
            Ok(session) => session.value(CHECKPOINTED).await.ok().flatten(),
            Err(_) => None,
        };
        if last == Some(timeline.to_string()) {
            return Ok(());
        }
        self.checkpoint().await
    }

    /// Opens a session with short limits.
    pub async fn session(&self, application_name: &str) -> Result<Session, Problem> {
        Ok(Session::open(&self.connection, application_name).await?)
    }

    async fn running(&self) -> Result<Arc<Hold>, Problem> {
        self.hold_postmaster()
            .await?
            .ok_or_else(|| problem!("PostgreSQL does not run on {}", self.data_dir.display()))
    }
}

/// Waits until the process handles SIGHUP, or has ended.
async fn await_handler(postmaster: &Hold, limit: Duration) -> Result<(), Problem> {
    let begun = Instant::now();
    while !handles_hangup(postmaster.pid) && !postmaster.ended_within(STEP).await {
        if begun.elapsed() > limit {
            return Err(problem!(
                "PostgreSQL, process {}, is still starting: it cannot be reloaded yet",
                postmaster.pid
            ));
        }
    }
    Ok(())
}

async fn in_recovery(session: Option<&Session>) -> Result<bool, Problem> {
    let session = session.ok_or("no connection")?;
    let value = session.value("SELECT pg_catalog.pg_is_in_recovery()").await?;
    Ok(value.as_deref() != Some("f"))
}

#[cfg(test)]
mod tests;
