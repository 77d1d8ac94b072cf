//! Start and stop of PostgreSQL.
use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::node::archive::pending_wal;
use crate::node::diagnostics::adoption;
use crate::node::health::monitor;
use crate::node::hooks::{before_stop, callbacks};
use crate::node::slots::logical;
use crate::node::standby::{restore_command, source};
use crate::node::{NodeContext, config_files};
use crate::operations::{bootstrap, guard};
use crate::os::procfs::{blocking, is_pg_ctl_stopping};
use crate::postgres::Server;
use crate::postgres::postmaster::start::Ready;
use crate::postgres::postmaster::stop::StoppedBy;
use surus_pure::cluster::facts::Phase;
use surus_pure::flow::node::State;
use surus_pure::operation::{Report, StartAs, StopMode};
use surus_pure::postgres::checkpoints::{REPEAT_MS_MAX, is_worth_another};
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::postgres::version::{Feature, Version};
use surus_pure::postgres::wal;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, problem};

/// Time in which `pg_ctl stop` polls once more: twice its interval and a little.
const PG_CTL_LOOKS: Duration = Duration::from_millis(250);
/// The same of one that a busy machine keeps from it, at most.
const PG_CTL_LOOKS_MAX: Duration = Duration::from_secs(3);
/// Limit for a child to notice, at its first wait, that its postmaster has ended.
const CHILD_END_MAX: Duration = Duration::from_secs(2);

/// Starts PostgreSQL with the files of its role; one that runs already is left alone, and waited for. A
/// postmaster that outlives a cancelled start is found by the next one.
///
/// # Errors
/// The guard is not armed for a primary, there is no cluster or another one's data, PostgreSQL
/// ended, or (within a build) WAL that the copy needs is missing.
pub async fn start(context: &Rc<NodeContext>, start_as: StartAs) -> Result<Report, Problem> {
    if let StartAs::Restored { epoch, method } = &start_as {
        return bootstrap::start_restored(context, *epoch, method).await;
    }
    let server = context.server()?;
    let _doing = context.doing(PgState::Starting);
    if let Some(held) = server.hold_postmaster().await? {
        // A child that a postmaster forked just before its end looks like one until it ends.
        let named = server.pid_file().ok().flatten().filter(|file| file.pid == held.pid);
        if named.is_some() || !held.ended_within(CHILD_END_MAX).await {
            let server = context.listening_at(named.and_then(|file| file.port))?;
            must_be_ours(context, &server).await?;
            let is_primary = matches!(start_as, StartAs::Primary { .. });
            let ready = if is_primary { Ready::ReadWrite } else { Ready::Accepting };
            let begun = server.await_ready(&held, ready);
            until_ready(context, begun, server.misses_segment()).await?;
            context.seen.borrow_mut().versions.applied = None; // not known whose files it has
            return started(context, &server, &start_as).await;
        }
    }
    restore_command::forget(context);
    let (standby, ready) = match &start_as {
        StartAs::Primary { epoch } | StartAs::Restored { epoch, .. } => {
            guard::must_be_armed(context, *epoch)?;
            (None, Ready::ReadWrite)
        }
        StartAs::Standby { source } => (Some(source), Ready::Accepting),
    };
    if !server.files().is_there(&server.data_dir.join("PG_VERSION"))? {
        // Our files in an empty directory would look like foreign data.
        return Err(problem!("{} holds no cluster to start", server.data_dir.display()));
    }
    must_be_ours(context, &server).await?;
    adoption::warn_before_start(context, &server).await?;
    let config = context.postgresql()?;
    if standby.is_some() && !server.files().is_there(&server.data_dir.join("standby.signal"))? {
        match standby {
            Some(Some(_)) => {
                pending_wal::hand_over(context, &server, pending_wal::HAND_OVER_MAX).await?;
            }
            _ => pending_wal::hand_over_alone(context, &server).await,
        }
        logical::follow_on(context, &server).await;
    }
    let server = context.listening_as_configured()?;
    let version = context.seen.borrow().versions.dynamic;
    let mut files = config_files::files(context, &server, standby).await?;
    if std::mem::take(&mut context.seen.borrow_mut().local_copy.is_flushed) {
        files.arguments.extend(trust_the_flush(server.version().await?));
    }
    if let StartAs::Standby { source: Some(source) } = &start_as {
        server.write_passfile(&source::passfile(&config, source)).await?;
    }
    if standby.is_some() {
        // Who leads again later must not wait for the standbys of then.
        context.sync_names.take();
        logical::install(context, &server, &files).await;
    }
    let_pg_ctl_see(context, &server).await?;
    if let StartAs::Primary { epoch } = &start_as {
        // Much has been read and written since: the guard may have ended.
        guard::must_be_armed(context, *epoch)?;
    }
    let begun = restore_command::start(context, &server, &files, (standby, ready));
    if until_ready(context, begun, server.misses_segment()).await? {
        // A change that came meanwhile found no server to reload: the housekeeping has to do it now.
        context.seen.borrow_mut().versions.applied = version;
    }
    started(context, &server, &start_as).await
}

/// Waits for a start; one within a build fails once recovery `lacks` a segment of WAL, which is named.
async fn until_ready<T>(
    context: &NodeContext,
    begun: impl Future<Output = Result<T, Problem>>,
    lacks: impl Future<Output = String>,
) -> Result<T, Problem> {
    let builds = may_build(context.seen.borrow().phase());
    tokio::select! {
        begun = begun => begun,
        segment = lacks, if builds => Err(problem!(
            "the copy needs the WAL segment {segment}, which neither the upstream nor \
             restore_command has"
        )),
    }
}

/// True where a copy may just have been made: the first leader of a standby cluster makes its own while it creates
/// the cluster.
fn may_build(phase: Phase) -> bool {
    matches!(phase, Phase::Building | Phase::Initialising)
}

/// Argument that replaces the flush of every file before recovery by one call for the whole file
/// system: they were flushed when the copy was made or rewound.
fn trust_the_flush(version: Version) -> Option<String> {
    let has_it = version.has(Feature::RECOVERY_INIT_SYNC_METHOD);
    has_it.then(|| String::from("--recovery_init_sync_method=syncfs"))
}

/// Waits until an operator's `pg_ctl stop` has seen the end of the server. It looks ten times a
/// second for one without a lock file, and would never see a stop that a start follows at once.
/// After a crash the lock file is there, and nothing waits for it. On a busy machine pg_ctl may look
/// late: while it runs, the server is not started for a few seconds.
async fn let_pg_ctl_see(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    let Some(at) = context.seen.borrow_mut().server.died_at.take() else { return Ok(()) };
    if server.files().is_there(&server.data_dir.join("postmaster.pid"))? {
        return Ok(());
    }
    tokio::time::sleep_until(at + PG_CTL_LOOKS).await;
    while at.elapsed() < PG_CTL_LOOKS_MAX && blocking(is_pg_ctl_stopping).await? == Ok(true) {
        tokio::time::sleep(PG_CTL_LOOKS).await;
    }
    Ok(())
}

/// Checks that the data belongs to this cluster, as it may have been replaced since the last
/// inspection: two clusters never serve under one scope (promise P3). Postcondition: the copy has a
/// number, without which the log never counts on it.
///
/// # Errors
/// It is another cluster's data, or cannot be read.
pub async fn must_be_ours(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    if context.view().cluster.system_identifier().is_none() {
        return Ok(());
    }
    must_be_ours_by(context, server, &server.control().await?).await
}

/// As [`must_be_ours`], by a control file that was read just now.
///
/// # Errors
/// It is another cluster's data, or the copy cannot be numbered.
pub async fn must_be_ours_by(
    context: &NodeContext,
    server: &Server,
    control: &Control,
) -> Result<(), Problem> {
    let view = context.view();
    let Some(cluster) = view.cluster.system_identifier() else { return Ok(()) };
    let found = &control.system_identifier;
    if found == cluster {
        context.seen.borrow_mut().local_copy.id = server.number_copy().await?;
        return Ok(());
    }
    Err(problem!(
        "{} holds data of the cluster {found}, this one is {cluster}: it is not started",
        server.data_dir.display()
    ))
}

async fn started(
    context: &Rc<NodeContext>,
    server: &Server,
    start_as: &StartAs,
) -> Result<Report, Problem> {
    let role = match start_as {
        StartAs::Primary { .. } | StartAs::Restored { .. } => Role::Primary,
        StartAs::Standby { .. } => context.standby_role(),
    };
    {
        let mut seen = context.seen.borrow_mut();
        seen.server.postmaster_alive = true;
        seen.shown.role = role;
        seen.shown.rest = PgState::Crashed;
    }
    context.wake.postmaster.notify_one();
    if role != Role::Primary {
        let again = server.clone();
        server.held.changing(move || again.mark_started()).await??;
    }
    // It serves from now on, and load balancers go by these facts: what follows takes its time. The callback comes with
    // them: the next cycle would take the server for one that was here before this daemon, and call it, too.
    context.seen.borrow_mut().shown.doing = None;
    monitor::poll(context, 0).await;
    callbacks::started(context, role);
    let standby = match start_as {
        StartAs::Primary { .. } | StartAs::Restored { .. } => None,
        StartAs::Standby { source } => Some(source),
    };
    if let Ok(files) = config_files::files(context, server, standby).await {
        monitor::pending_restart(context, server, &files).await;
    }
    monitor::poll(context, 0).await;
    let control = server.control().await.unwrap_or_default();
    Ok(Report::At { timeline: control.timeline, lsn: control.checkpoint })
}

/// Stops PostgreSQL, after `before_stop` where the stop was ordered; that script may fail or hang,
/// which is only logged. Reports the shutdown checkpoint after a clean stop alone.
///
/// # Errors
/// A process of the data directory is left, or that cannot be determined.
pub async fn stop(context: &Rc<NodeContext>, mode: StopMode) -> Result<Report, Problem> {
    let server = context.server()?;
    before_stop::run(context, &server, mode).await;
    // Not earlier: until here it serves as before.
    let _doing = context.doing(PgState::Stopping);
    context.seen.borrow_mut().shown.rest = PgState::Stopped;
    let stopped = server.stop(mode, Some(limit(context))).await?;
    restore_command::forget(context); // pg_rewind may need the archive next
    let role = role_until_now(context);
    {
        let mut seen = context.seen.borrow_mut();
        (seen.server.postmaster_alive, seen.server.sql) = (false, None);
    }
    if stopped.by != StoppedBy::Nothing {
        callbacks::stopped(context, role);
    }
    if role == Role::Primary {
        context.seen.borrow_mut().shown.role = Role::Demoted;
    }
    if !stopped.clean {
        return Ok(Report::Done);
    }
    Ok(Report::At { timeline: stopped.timeline, lsn: stopped.checkpoint })
}

/// The role of the server that was just stopped. One in recovery has the role that scripts were told last, as in
/// Patroni: a standby leader may have lost its lease meanwhile.
fn role_until_now(context: &NodeContext) -> Role {
    let seen = context.seen.borrow();
    match (seen.shown.role, seen.called.role) {
        (Role::Primary, _) => Role::Primary,
        (_, Some(Role::StandbyLeader)) => Role::StandbyLeader,
        _ => Role::Replica,
    }
}

/// Writes a checkpoint, and more while that makes the stop shorter; reports where the last one is.
///
/// # Errors
/// PostgreSQL does not run, or its control file cannot be read.
pub async fn checkpoint(context: &NodeContext) -> Result<Report, Problem> {
    let server = context.server()?;
    let begun = Instant::now();
    server.checkpoint().await?;
    let until = begun + Duration::from_millis(REPEAT_MS_MAX);
    let more = repeat_checkpoint(&server, begun.elapsed());
    if let Ok(Err(problem)) = tokio::time::timeout_at(until.into(), more).await {
        tracing::info!(%problem, "a further checkpoint failed: the stop may take longer");
    }
    let control = server.control().await?;
    Ok(Report::At { timeline: control.timeline, lsn: control.checkpoint })
}

async fn repeat_checkpoint(server: &Server, first: Duration) -> Result<(), Problem> {
    let mut took_ms = vec![first.as_millis() as u64];
    while is_worth_another(&took_ms) {
        tracing::info!(?took_ms, "writes another checkpoint, so that the stop is short");
        let begun = Instant::now();
        server.checkpoint().await?;
        took_ms.push(begun.elapsed().as_millis() as u64);
    }
    Ok(())
}

/// Time for a fast stop, before the server is stopped at once.
fn limit(context: &NodeContext) -> Duration {
    let seen = context.seen.borrow();
    let hands_over = seen.node_state == Some(State::SwitchingOver);
    let writes = seen.shown.role == Role::Primary;
    Duration::from_millis(context.dynamic().fast_stop_ms(writes, hands_over))
}

/// Limit for archive_command; the switchover that waits for it has its own.
const SHIP_MAX: Duration = Duration::from_secs(600);

/// Archives the file that holds the shutdown checkpoint. Precondition: PostgreSQL is stopped. Does
/// nothing where it does not archive.
///
/// # Errors
/// archive_command failed or took too long.
pub async fn ship_wal(
    context: &Rc<NodeContext>,
    timeline: u32,
    lsn: Lsn,
) -> Result<Report, Problem> {
    let server = context.server()?;
    let command = server.archive_command().await?.filter(|command| !command.is_empty());
    let Some(command) = command else { return Ok(Report::Done) };
    let control = server.control().await?;
    let file = wal::file_name(timeline, lsn, control.wal_segment_bytes);
    server.archive(&command, &file, SHIP_MAX).await?;
    tracing::info!(file, "the archive has the WAL file of the shutdown checkpoint");
    Ok(Report::Done)
}

#[cfg(test)]
mod tests;
