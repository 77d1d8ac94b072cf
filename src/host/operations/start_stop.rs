//! Starts PostgreSQL. The operations that stop it are in `shutdown`.
mod lost_wal;
mod shutdown;

use std::rc::Rc;
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::node::archive::pending_wal;
use crate::node::diagnostics::adoption;
use crate::node::health::{monitor, shutdown_watch};
use crate::node::hooks::callbacks;
use crate::node::slots::logical;
use crate::node::source;
use crate::node::standby::{recovery, restore_command};
use crate::node::state::copy_id;
use crate::node::{NodeContext, config_files};
use crate::operations::replica::catch_up::missing_segment;
use crate::operations::{bootstrap, guard, rewind};
use crate::os::clock;
use crate::os::procfs::{blocking, is_pg_ctl_stopping};
use crate::postgres::Server;
use crate::postgres::postmaster::start::Ready;
use crate::postgres::recovery::progress::MEASURE_INTERVAL;
use crate::postgres::recovery::unlogged;
use surus_pure::cluster::facts::Phase;
use surus_pure::node::standby::recovery::start_gives_way;
use surus_pure::operation::{Report, StartAs, StopMode};
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::postgres::version::{Feature, Version};
use surus_pure::problem::{Problem, problem};

pub use shutdown::checkpoints::checkpoint;
pub(super) use shutdown::checkpoints::write_buffers;
pub(crate) use shutdown::checkpoints::write_checkpoints;
pub use shutdown::{ship_wal, stop};

/// Time within which `pg_ctl stop` polls at least once more: slightly more than twice its interval.
const PG_CTL_POLL_WAIT: Duration = Duration::from_millis(250);
/// Maximum wait for a `pg_ctl stop` that is delayed by a busy host.
const PG_CTL_POLL_WAIT_MAX: Duration = Duration::from_secs(3);
/// The maximum number of retries. Both phases of `pg_ctl restart` can make an attempt fail.
const INTERFERENCES_MAX: u32 = 2;
/// Timeout for a child process to notice, at its first wait, that its postmaster has exited.
const CHILD_EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Starts PostgreSQL with the configuration files for its role. An already running server is left
/// as it is and awaited. A postmaster that outlives a cancelled start is found by the next start.
///
/// # Errors
/// Returns an error if the guard is not armed for a primary, the data directory holds no cluster or
/// a different cluster, PostgreSQL exits, an elected standby gives way, or, during a build,
/// required WAL is missing.
pub async fn start(context: &Rc<NodeContext>, start_as: StartAs) -> Result<Report, Problem> {
    if let StartAs::Restored { epoch, method } = &start_as {
        return bootstrap::start_restored(context, &bootstrap::Mode::Member, *epoch, method).await;
    }
    let _doing = context.override_state(PgState::Starting);
    start_as_step(context, start_as).await.inspect_err(|problem| {
        let mut seen = context.seen.borrow_mut();
        seen.shown.rest = PgState::StartFailed;
        seen.server.failures.start = Some(problem.to_string());
        seen.server.failures.is_superseded = false;
    })
}

/// Starts PostgreSQL as a running step, whose progress postpones the timeout of the flow's state.
async fn start_as_step(context: &Rc<NodeContext>, start_as: StartAs) -> Result<Report, Problem> {
    let (server, recovery) = (context.server()?, recovery::join(context));
    let starting = Box::pin(async {
        rewind::remember_crashed_primary(context, &start_as).await;
        start_or_adopt(context, start_as.clone()).await
    });
    let measure = async || recovery.measure(&server, None).await;
    tokio::select! {
        started = recovery.step.measure_during(MEASURE_INTERVAL, measure, starting) => started,
        problem = until_it_gives_way(context) => Err(problem),
    }
}

/// Waits until a leader's standby must give way to another member. Never returns once the server
/// has accepted connections.
pub(super) async fn until_it_gives_way(context: &NodeContext) -> Problem {
    let began = clock::now();
    while matches!(context.pg_state(), PgState::Starting | PgState::Restarting) {
        let (phase, elapsed_ms) = (context.seen.borrow().phase(), clock::now() - began);
        if start_gives_way(phase, elapsed_ms, &context.dynamic(), context.view().another_can_lead) {
            return problem!(
                "PostgreSQL has not started within primary_start_timeout, and another member can \
                 lead"
            );
        }
        tokio::time::sleep(MEASURE_INTERVAL).await;
    }
    std::future::pending().await
}

/// Repeats a start that failed because `pg_ctl` stopped the server meanwhile, or because another
/// program started the server first. The next attempt finds that server and waits for it.
async fn start_or_adopt(context: &Rc<NodeContext>, start_as: StartAs) -> Result<Report, Problem> {
    let server = context.server()?;
    for _ in 0..INTERFERENCES_MAX {
        let known = server.held.alive().map(|held| held.pid);
        let started = start_or_await(context, start_as.clone()).await;
        if started.is_ok() {
            return started;
        }
        // During `pg_ctl restart`, either pg_ctl or the server that it started is running.
        if blocking(is_pg_ctl_stopping).await? == Ok(true) {
            tracing::info!("the start has failed while pg_ctl was stopping a server; trying again");
        } else if server.was_started_by_another(known).await {
            tracing::info!("another program has started PostgreSQL; taking over that server");
        } else {
            return started;
        }
    }
    start_or_await(context, start_as).await
}

async fn start_or_await(context: &Rc<NodeContext>, start_as: StartAs) -> Result<Report, Problem> {
    let server = context.server()?;
    adoption::warn_before_start(context, &server).await?;
    let found = await_running(context, &server, &start_as).await?;
    if found == Found::Ready {
        context.record_applied_version(None); // its files are unknown
        return started(context, &context.server()?, &start_as).await;
    }
    restore_command::reset_restore_override(context);
    let (standby, ready) = match &start_as {
        StartAs::Primary { epoch } | StartAs::Restored { epoch, .. } => {
            guard::must_be_armed(context, *epoch)?;
            (None, Ready::ReadWrite)
        }
        StartAs::Standby { source } => (Some(source), Ready::Accepting),
    };
    if !server.files().exists(&server.data_dir.join("PG_VERSION"))? {
        // Surus's configuration files in an otherwise empty directory would look like foreign data.
        return Err(problem!("{} contains no cluster to start", server.data_dir.display()));
    }
    ensure_same_cluster(context, &server).await?;
    if standby.is_none() {
        lost_wal::check(context, &server).await?;
    }
    let (config, server) = (context.postgresql()?, context.listening_as_configured()?);
    config_files::prepare_first_start(context, &server, standby, || match &start_as {
        StartAs::Primary { epoch } => guard::must_be_armed(context, *epoch),
        _ => Ok(()),
    })
    .await?;
    match standby {
        Some(source) => prepare_former_primary(context, &server, source.is_some()).await?,
        None => config_files::require_standby_at_start(context, &server).await?,
    }
    let version = context.seen.borrow().versions.dynamic;
    let mut files = config_files::files(context, &server, standby).await?;
    if context.replace_flushed(false)
        && !config_files::may_be_set(context, &server, "recovery_init_sync_method").await
    {
        files.arguments.extend(syncfs_argument(server.version().await?));
    }
    if let StartAs::Standby { source: Some(source) } = &start_as {
        server.write_passfile(&source::passfile(&config, source)).await?;
    }
    if standby.is_some() {
        // If this node leads again, it must not wait for its former synchronous standbys.
        context.sync_names.take();
        logical::install(context, &server, &files).await;
    }
    wait_for_pg_ctl_stop(context, &server).await?;
    if let StartAs::Primary { epoch } = &start_as {
        // Check again, because the guard may have exited during the preceding reads and writes.
        guard::must_be_armed(context, *epoch)?;
    }
    context.seen.borrow_mut().server.start_is_unreported = standby.is_some();
    // Each enclosing future copies this large one, which overflows the stack of a debug build.
    let begun = Box::pin(async {
        match (found, standby) {
            (Found::Blocked, Some(upstream)) => {
                let started = restore_command::start_without(context, &server, upstream, &files);
                started.await.map(|()| false)
            }
            _ => restore_command::start(context, &server, &files, (standby, ready)).await,
        }
    });
    if until_ready(context, begun, missing_segment(context, &server, &start_as)).await? {
        // A change that arrived meanwhile found no server to reload, so housekeeping must apply it.
        context.record_applied_version(version);
    }
    started(context, &server, &start_as).await
}

/// The outcome of the wait for a server that was already running.
#[derive(Clone, Copy, PartialEq)]
enum Found {
    /// No server was running, or it has shut down.
    Nothing,
    Ready,
    /// The server was stopped, because its restore_command hung.
    Blocked,
}

/// Waits for a server that this operation has not started, with the limits of the step that it is in.
async fn await_running(
    context: &Rc<NodeContext>,
    server: &Server,
    start_as: &StartAs,
) -> Result<Found, Problem> {
    if let Some(stopping) = shutdown_watch::stopping_postmaster(context).await? {
        stopping.exited().await;
        // This only removes the remaining processes.
        server.stop(StopMode::Immediate, None).await?;
    }
    let Some(held) = server.postmaster_handle().await? else { return Ok(Found::Nothing) };
    // A child forked just before its postmaster exited looks like a postmaster until it exits.
    let named = server.postmaster().pid_file().ok().flatten().filter(|file| file.pid == held.pid);
    if named.is_none() && held.exited_within(CHILD_EXIT_TIMEOUT).await {
        return Ok(Found::Nothing);
    }
    let server = context.listening_at(named.and_then(|file| file.port))?;
    ensure_same_cluster(context, &server).await?;
    let is_primary = matches!(start_as, StartAs::Primary { .. });
    let ready = if is_primary { Ready::ReadWrite } else { Ready::Accepting };
    let begun = server.await_ready(&held, ready);
    let begun = until_ready(context, begun, missing_segment(context, &server, start_as));
    let is_ready = match start_as {
        StartAs::Standby { source } => {
            restore_command::await_or_stop(context, &server, source.is_some(), begun).await?
        }
        _ => begun.await.map(|()| true)?,
    };
    Ok(if is_ready { Found::Ready } else { Found::Blocked })
}

/// Prepares the first start as a standby on the data of a former primary.
async fn prepare_former_primary(
    context: &Rc<NodeContext>,
    server: &Server,
    has_upstream: bool,
) -> Result<(), Problem> {
    unlogged::keep_before_start(server, has_upstream).await?;
    if server.files().exists(&server.data_dir.join("standby.signal"))? {
        return Ok(());
    }
    match has_upstream {
        true => pending_wal::archive_pending(context, server, pending_wal::ARCHIVE_TIMEOUT).await?,
        false => pending_wal::archive_pending_without_leader(context, server).await,
    }
    logical::mark_slots_unready(context, server).await;
    Ok(())
}

/// Waits for a start. During a build, the start fails as soon as `missing_segment` returns the name
/// of a WAL segment that recovery lacks.
async fn until_ready<T>(
    context: &NodeContext,
    begun: impl Future<Output = Result<T, Problem>>,
    missing_segment: impl Future<Output = String>,
) -> Result<T, Problem> {
    let builds = may_build(context.seen.borrow().phase());
    tokio::select! {
        begun = begun => begun,
        segment = missing_segment, if builds => Err(problem!(
            "the new replica needs WAL segment {segment}, which neither the upstream nor \
             restore_command provides"
        )),
    }
}

/// Returns true in the phases in which a replica may just have been built. The first leader of a
/// standby cluster builds its own data during bootstrap.
fn may_build(phase: Phase) -> bool {
    matches!(phase, Phase::Building | Phase::Initialising)
}

/// Returns the argument that replaces the per-file fsync before recovery with one call for the
/// whole file system. The files were already flushed by the build or rewind.
fn syncfs_argument(version: Version) -> Option<String> {
    let has_it = version.has(Feature::RECOVERY_INIT_SYNC_METHOD);
    has_it.then(|| String::from("--recovery_init_sync_method=syncfs"))
}

/// Waits until an operator's `pg_ctl stop` has observed the shutdown. pg_ctl checks ten times per
/// second whether the lock file is gone, and would miss a stop that is immediately followed by a
/// start. After a crash the lock file remains and no wait is needed. On a busy host pg_ctl may
/// check late, so the start is delayed by up to a few seconds while it is running.
/// `pg_ctl restart` gets the same time to start its own server.
async fn wait_for_pg_ctl_stop(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    let Some(at) = context.seen.borrow_mut().server.died_at.take() else { return Ok(()) };
    if server.files().exists(&server.data_dir.join("postmaster.pid"))? {
        return Ok(());
    }
    tokio::time::sleep_until(at + PG_CTL_POLL_WAIT).await;
    while at.elapsed() < PG_CTL_POLL_WAIT_MAX && blocking(is_pg_ctl_stopping).await? == Ok(true) {
        tokio::time::sleep(PG_CTL_POLL_WAIT).await;
    }
    Ok(())
}

/// Checks that the data belongs to this cluster, because it may have been replaced since the last
/// inspection and two clusters must never serve under one scope (P3). Postcondition: the data has a
/// copy ID, without which the replicated state never relies on it.
///
/// # Errors
/// Returns an error if the data belongs to a different cluster or cannot be read.
pub async fn ensure_same_cluster(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    if context.view().cluster.system_identifier().is_none() {
        return Ok(());
    }
    ensure_same_cluster_with(context, server, &server.control_summary().await?).await
}

/// Like [`ensure_same_cluster`], but uses a control file that has just been read.
///
/// # Errors
/// Returns an error if the data belongs to a different cluster or no copy ID can be assigned.
pub async fn ensure_same_cluster_with(
    context: &NodeContext,
    server: &Server,
    control: &Control,
) -> Result<(), Problem> {
    let view = context.view();
    let Some(cluster) = view.cluster.system_identifier() else { return Ok(()) };
    let found = &control.system_identifier;
    if found == cluster {
        copy_id::ensure(context, server).await?;
        return Ok(());
    }
    Err(problem!(
        "{} contains data of cluster {found}, but this cluster is {cluster}; refusing to start it",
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
        (seen.server.failures.start, seen.server.start_is_unreported) = (None, false);
    }
    context.wake.postmaster.notify_one();
    if role != Role::Primary {
        let again = server.clone();
        server.held.changing(move || again.mark_started()).await??;
    }
    // Publish now, because the server is in service, load balancers rely on these facts, and the
    // remaining steps are slow. Run the callback at the same time. Otherwise the next HA loop
    // iteration would assume that the server predates this daemon and run the callback too.
    context.seen.borrow_mut().shown.doing = None;
    if role == Role::Primary && context.view().cluster.sync.is_some() {
        // The first commits wait for the replicas, which reconnect upon this report.
        context.send_report(0);
    }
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
    let control = server.control().await.or_unknown("read the control file").unwrap_or_default();
    Ok(Report::At { timeline: control.timeline, lsn: control.checkpoint })
}

#[cfg(test)]
mod tests;
