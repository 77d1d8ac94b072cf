//! Reports crashes of PostgreSQL in the log, the events, the metrics and the findings of `doctor`.
//!
//! If a child crashes, the postmaster restarts all of its children, often between two polls.
//! Nothing else replaces the checkpointer of a running postmaster, so a new one proves a crash.
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use serde::Deserialize;

use crate::node::NodeContext;
use crate::node::task::{Schedule, Scope, Task, detach};
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::client::session::Session;
use surus_pure::cluster::state::command::Command;
use surus_pure::dump::first_failures::SERVICE;
use surus_pure::problem::{Problem, ResultExt};
use surus_pure::why::milestones::note_crash;

const INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Since version 15, the first checkpointer starts together with the postmaster.
const CHECKPOINTER: &str = r#"SELECT pg_catalog.json_build_object(
    'postmaster', pg_catalog.pg_postmaster_start_time() AT TIME ZONE 'UTC',
    'started', pg_catalog.to_char(backend_start AT TIME ZONE 'UTC',
        'YYYY-MM-DD"T"HH24:MI:SS.US') || '+00:00',
    'is_recent_replacement', backend_start > pg_catalog.now() - interval '1 min'
        AND backend_start > pg_catalog.pg_postmaster_start_time() + interval '10 s'
        AND pg_catalog.current_setting('server_version_num')::int >= 150000)
    FROM pg_catalog.pg_stat_activity WHERE backend_type = 'checkpointer'"#;

#[derive(Deserialize)]
struct Checkpointer {
    /// The start time of the postmaster.
    postmaster: String,
    started: String,
    /// Reveals a crash from just before the daemon's start.
    is_recent_replacement: bool,
}

/// Detects a crash from which the postmaster has recovered. A crash ends the monitoring session,
/// so one query in each session suffices.
#[derive(Default)]
pub(crate) struct CrashCheck {
    session: Weak<Session>,
    last: Option<Checkpointer>,
}

impl CrashCheck {
    fn is_due(&self, context: &NodeContext) -> bool {
        context.seen.borrow().server.sql.is_some()
            && self.session.upgrade().is_none_or(|session| session.is_closed())
    }
}

impl Task for CrashCheck {
    const SCOPE: Scope = Scope::Always;

    fn schedule(&self, _: &NodeContext) -> Schedule {
        Schedule::Every(INTERVAL)
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        if !self.is_due(context) {
            return Ok(());
        }
        let Some(monitoring) = super::session() else { return Ok(()) };
        let Ok(session) = context.server()?.session("Surus crash").await else { return Ok(()) };
        // The next round repeats the query, and the poll reports a session that keeps failing.
        let Ok(Some(row)) = session.value(CHECKPOINTER).await else { return Ok(()) };
        self.session = Arc::downgrade(&monitoring);
        drop((session, monitoring));
        let found = serde_json::from_str::<Checkpointer>(&row)
            .context("could not check whether PostgreSQL has crashed")?;
        let has_crashed = match &self.last {
            Some(last) => last.postmaster == found.postmaster && last.started != found.started,
            None => found.is_recent_replacement,
        };
        let at = self.last.insert(found).started.clone();
        if has_crashed {
            let server = context.server()?;
            let reason = blocking(move || server.log().reason_of_restart()).await?;
            report(context, &format!("ended all sessions because a process crashed{reason}"), at);
        }
        Ok(())
    }
}

/// Reports a crash with the message `PostgreSQL {what}`.
fn report(context: &NodeContext, what: &str, at: String) {
    let message = format!("PostgreSQL {what}");
    tracing::warn!("{message}");
    context.report_failure(SERVICE, &message);
    context.rest.handle.files().crashes += 1;
    let event = note_crash(&context.config().name, what, at);
    let failures = &mut context.seen.borrow_mut().server.failures;
    failures.record_crash(message);
    failures.record_crash_event(event, clock::now());
}

/// Returns the event of a crash that has not been proposed yet.
pub(crate) fn take_event(context: &NodeContext) -> Option<Command> {
    context.seen.borrow_mut().server.failures.crash_event.take()
}

/// Records an unexpected exit at once, and logs it after PostgreSQL's log has been read. The flows
/// do not wait for this, because the disk may hang.
pub(super) fn report_exit(context: &Rc<NodeContext>) {
    const EXITED: &str = "exited unexpectedly";
    let Ok(server) = context.server() else { return };
    // A start that has just failed has reported the exit itself.
    if context.seen.borrow().server.failures.start.is_some() {
        return;
    }
    // During a pause, an operator may stop the server.
    let is_crash = !context.view().cluster.is_paused();
    if is_crash {
        context.seen.borrow_mut().server.failures.record_crash(format!("PostgreSQL {EXITED}"));
    }
    let (context, at) = (context.clone(), clock::wall());
    detach(async move {
        let reason = blocking(move || server.log().reason_since(0)).await.unwrap_or_default();
        if is_crash {
            report(&context, &format!("{EXITED}{reason}"), at);
        } else {
            tracing::warn!("PostgreSQL {EXITED}{reason}");
        }
    });
}

/// Reports a crash recovery that is still in progress. Call it when a server has stopped
/// responding.
pub(super) async fn report_internal_restart(context: Rc<NodeContext>) {
    // Wait first, because an exit of the postmaster or a stop by Surus is reported elsewhere.
    tokio::time::sleep(RETRY_DELAY).await;
    let is_starting = || {
        let seen = context.seen.borrow();
        seen.server.postmaster_alive && seen.server.sql.is_none() && seen.phase().serves()
    };
    let Some(server) = context.server().ok().filter(|_| is_starting()) else { return };
    let reason = blocking(move || server.log().reason_since(0)).await.unwrap_or_default();
    if is_starting() && !context.view().cluster.is_paused() {
        let message = format!("PostgreSQL has stopped accepting connections{reason}");
        tracing::warn!("{message}");
        context.report_failure(SERVICE, &message);
        context.seen.borrow_mut().server.failures.record_crash(message);
    }
}
