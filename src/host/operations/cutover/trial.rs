//! Checks that the restored data can serve as the primary, before the cluster depends on it.
use std::rc::Rc;
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::doctor::preflight::{Action, Obstacle, Report};
use surus_pure::operation::StopMode;
use surus_pure::problem::{Problem, ResultExt, problem};

use crate::node::config_files;
use crate::node::state::context::NodeContext;
use crate::operations::bootstrap::isolation;
use crate::operations::start_stop;
use crate::postgres::client::session::Session;
use crate::postgres::client::{catalog, hba_rules};
use crate::postgres::conf::files::Signal;
use crate::postgres::postmaster::start::Ready;
use crate::postgres::{Connection, Server};
use crate::progress::RunningStep;

const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Fails if the running server would not start again with its pg_hba.conf, which a reload only
/// logs. A server that cannot be queried prevents nothing, because the trial start follows.
pub(super) async fn check_rules(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    let Ok(session) = Session::open(&server.connection, "Surus restore").await else {
        return Ok(());
    };
    let rules = hba_rules::invalid_at_next_start(&session, &context.settings()).await;
    rules.or_unknown("check pg_hba.conf").unwrap_or_default().first().map_or(Ok(()), |rule| {
        Err(problem!("this member's pg_hba.conf is invalid at line {}: {}", rule.line, rule.error))
    })
}

/// Starts and stops the isolated server with the files of a primary. Recovery uses neither
/// pg_hba.conf nor the logging collector, and either can prevent a start. The flow enforces the
/// time limit.
pub(super) async fn start_as_primary(context: &Rc<NodeContext>) -> Result<(), Problem> {
    let server = context.server()?;
    let mut files = config_files::files(context, &server, None).await?;
    isolation::isolate(&server, &mut files).await?;
    (files.signal, files.keep_auto_conf) = (Signal::Keep, true);
    let started = server.start(&files, Duration::MAX, Ready::Accepting).await;
    started.context("the restored data does not start with this member's configuration")?;
    start_stop::stop(context, StopMode::Fast).await.map(drop)
}

/// Surus's own sessions load no `session_preload_libraries`, so a second session has a client's
/// settings. A refusal counts there only for a fault of the host, because a login trigger may
/// reject this role.
async fn open_session(to: &Connection) -> Result<(), Problem> {
    Session::open_with_retries(to, "Surus restore").await?;
    match Session::open_within(to, "Surus restore", LOGIN_TIMEOUT).await {
        Err(refusal) if refusal.is_fault_of_host() || !refusal.is_denied() => Err(refusal.into()),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Opens a session in every database, which needs that database's locale and libraries, and checks
/// that the tablespaces exist.
pub(super) async fn open_sessions(server: &Server) -> Result<(), Problem> {
    let session = Session::open_with_retries(&server.connection, "Surus restore").await?;
    let (step, names) = (RunningStep::begin(Step::Restore), catalog::databases(&session).await?);
    let count = names.len() as u64;
    for (done, name) in (0..).zip(names) {
        step.observe(Measure::of_share(done, count));
        let database = match name {
            Ok(database) => database,
            Err(problem) => {
                tracing::warn!(%problem, "skipping the check of a restored database");
                continue;
            }
        };
        let to = Connection { database, ..server.connection.clone() };
        let opened = open_session(&to).await;
        opened.context(format_args!("the restored database {} accepts no session", to.database))?;
    }
    let mut obstacles = server.obstacles_of_running().await;
    obstacles.retain(|it| matches!(it, Obstacle::MissingTablespace(_)));
    Report::new(Action::Promotion, &obstacles).result()
}
