//! Restarts a server during its promotion when an operator-supplied command blocks the promotion.
use std::rc::Rc;
use std::time::Duration;

use crate::guard::deadline::lock;
use crate::node::standby::restore_command::RECOVERY_MAX;
use crate::node::standby::{foreign_history, restore_command};
use crate::node::{NodeContext, config_files};
use crate::operations::guard;
use crate::operations::start_stop::{ensure_same_cluster, until_it_gives_way};
use crate::postgres::Server;
use crate::postgres::conf::files::ConfFiles;
use crate::postgres::postmaster::start::Ready;
use surus_pure::config::FAST_STOP_MS_MAX;
use surus_pure::operation::StopMode;
use surus_pure::postgres::state::PgState;
use surus_pure::problem::Problem;

const FAST_STOP_MAX: Duration = Duration::from_millis(FAST_STOP_MS_MAX);

/// Restarts a standby that is being promoted without its restore_command, which hangs or may have
/// made PostgreSQL exit. The next operation that repoints or starts the server restores it.
///
/// # Errors
/// Returns an error if the server does not stop, the guard is no longer armed, or the server does
/// not start again.
pub async fn restart_without_archive(context: &Rc<NodeContext>) -> Result<(), Problem> {
    restart(context, RestartAs::StandbyWithoutArchive).await
}

/// Restarts a standby that exited during its promotion and needs its restore_command.
///
/// # Errors
/// See [`restart_without_archive`].
pub async fn restart_with_archive(context: &Rc<NodeContext>) -> Result<(), Problem> {
    restart(context, RestartAs::Standby).await
}

/// Restarts a server that has finished recovery except for its recovery_end_command, which hangs or
/// made it exit. The server continues as a primary on its new timeline without rerunning it.
///
/// # Errors
/// Returns an error if the server does not stop, the guard is no longer armed, or the server does
/// not start again.
pub async fn restart_without_end_command(context: &Rc<NodeContext>) -> Result<(), Problem> {
    restart(context, RestartAs::Primary).await
}

#[derive(Clone, Copy, PartialEq)]
enum RestartAs {
    Primary,
    Standby,
    StandbyWithoutArchive,
}

async fn restart(context: &Rc<NodeContext>, role: RestartAs) -> Result<(), Problem> {
    let server = context.server()?;
    let _doing = context.override_state(PgState::Restarting);
    server.stop(StopMode::Fast, Some(FAST_STOP_MAX)).await?;
    restore_command::reset_restore_override(context);
    let server = context.listening_as_configured()?;
    ensure_same_cluster(context, &server).await?;
    let (files, ready) = match role {
        RestartAs::Primary => {
            (config_files::files(context, &server, None).await?, Ready::ReadWrite)
        }
        _ => (Box::pin(standby_files(context, &server, role)).await?, Ready::Accepting),
    };
    // Check again, because the shutdown took time and the new server is about to accept writes.
    guard::must_be_armed(context, lock(&context.guarding.deadline).epoch)?;
    tokio::select! {
        started = Box::pin(server.start(&files, RECOVERY_MAX, ready)) => { started?; }
        problem = until_it_gives_way(context), if role != RestartAs::Primary => return Err(problem),
    }
    context.seen.borrow_mut().server.postmaster_alive = true;
    context.wake.postmaster.notify_one();
    Ok(())
}

async fn standby_files(
    context: &NodeContext,
    server: &Server,
    role: RestartAs,
) -> Result<ConfFiles, Problem> {
    let files = config_files::files(context, server, Some(&None)).await?;
    let without_archive = role == RestartAs::StandbyWithoutArchive;
    let command = if without_archive { None } else { foreign_history::command_in(&files) };
    let mut limits = foreign_history::limits_at_start(context, server, command, false).await;
    limits.without_archive |= without_archive;
    config_files::files_with_limits(context, server, &None, &files, limits).await
}
