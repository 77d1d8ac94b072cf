//! Stops PostgreSQL, and writes the checkpoint that precedes a planned stop.
mod lost_members;

use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::node::NodeContext;
use crate::node::hooks::{before_stop, callbacks};
use crate::node::standby::restore_command;
use crate::operations::{propose, recovery_target, sync};
use crate::postgres::Server;
use crate::postgres::postmaster::stop::StoppedBy;
use surus_pure::flow::node::State;
use surus_pure::operation::{Report, StopMode};
use surus_pure::postgres::checkpoints::{REPEAT_MS_MAX, is_worth_another};
use surus_pure::postgres::state::{PgState, Role};
use surus_pure::postgres::wal;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::Problem;

/// Stops PostgreSQL. A requested stop first runs `before_stop`; if that script fails or hangs, this
/// is only logged. The shutdown checkpoint is reported after a clean shutdown. In a switchover, an
/// unclean shutdown reports the last byte of WAL instead.
///
/// # Errors
/// Returns an error if a process is still using the data directory, or this cannot be determined.
pub async fn stop(context: &Rc<NodeContext>, mode: StopMode) -> Result<Report, Problem> {
    let server = context.server()?;
    // A suspended server cannot shut down, so the guard must kill it.
    context.guarding.process.borrow().iter().for_each(|guard| guard.forbid_suspension());
    sync::leave_before_planned_stop(context).await;
    if !context.is_isolated() {
        before_stop::run(context, &server, mode).await;
    }
    // Do not set the state earlier, because the server is in service until this point.
    // The stop between two attempts to start does not change the state.
    let (doing, rest) = match context.pg_state() {
        PgState::StartFailed => (PgState::StartFailed, PgState::StartFailed),
        _ => (PgState::Stopping, PgState::Stopped),
    };
    let _doing = context.override_state(doing);
    context.seen.borrow_mut().shown.rest = rest;
    let hands_over = context.seen.borrow().node_state == Some(State::SwitchingOver);
    let senders = if mode == StopMode::Fast {
        lost_members::walsenders(context, &server).await
    } else {
        Vec::new()
    };
    let stopped = tokio::select! {
        never = lost_members::disconnect(context, &senders) => match never {},
        stopped = server.stop(mode, Some(limit(context))) => stopped?,
        never = propose::keep_asking_candidates(context), if hands_over => match never {},
    };
    if hands_over {
        // The response arrives while the guard is being disarmed.
        propose::ask_candidates(context);
    }
    restore_command::reset_restore_override(context); // pg_rewind may need the archive next
    let role = role_before_stop(context);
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
        let end = if hands_over {
            server.end_of_received_wal(stopped.checkpoint).await.ok()
        } else {
            None
        };
        // A switchover still loses nothing if the candidate has received the last byte of WAL.
        let end = end.filter(|end| {
            *end > stopped.checkpoint && context.seen.borrow().shown.role == Role::Demoted
        });
        let timeline = context.flows.borrow().led_on().max(stopped.timeline);
        return Ok(end.map_or(Report::Done, |end| Report::At { timeline, lsn: Lsn(end.0 - 1) }));
    }
    Ok(Report::At { timeline: stopped.timeline, lsn: stopped.checkpoint })
}

/// Returns the role of the just stopped server. As in Patroni, a server in recovery has the role
/// last passed to the callbacks, because a standby leader may have lost its lease meanwhile.
fn role_before_stop(context: &NodeContext) -> Role {
    let seen = context.seen.borrow();
    match (seen.shown.role, seen.called.role) {
        (Role::Primary, _) => Role::Primary,
        (_, Some(Role::StandbyLeader)) => Role::StandbyLeader,
        _ => Role::Replica,
    }
}

/// Writes checkpoints while that shortens the shutdown. Reports the location of the last one.
///
/// # Errors
/// Returns an error if PostgreSQL is not running or its control file cannot be read.
pub async fn checkpoint(context: &NodeContext) -> Result<Report, Problem> {
    let server = context.server()?;
    let begun = Instant::now();
    server.checkpoint().await?;
    let until = begun + Duration::from_millis(REPEAT_MS_MAX);
    let more = repeat_checkpoint(&server, begun.elapsed());
    if let Ok(Err(problem)) = tokio::time::timeout_at(until.into(), more).await {
        tracing::info!(%problem, "an additional checkpoint failed; the shutdown may take longer");
    }
    recovery_target::mark_end_of_history(context).await?;
    let control = server.control().await?;
    Ok(Report::At { timeline: control.timeline, lsn: control.checkpoint })
}

async fn repeat_checkpoint(server: &Server, first: Duration) -> Result<(), Problem> {
    let mut took_ms = vec![first.as_millis() as u64];
    while is_worth_another(&took_ms) {
        tracing::debug!(?took_ms, "writing another checkpoint to shorten the shutdown");
        let begun = Instant::now();
        server.checkpoint().await?;
        took_ms.push(begun.elapsed().as_millis() as u64);
    }
    Ok(())
}

/// Returns the timeout for a fast shutdown, after which an immediate shutdown is used.
fn limit(context: &NodeContext) -> Duration {
    let seen = context.seen.borrow();
    let hands_over = seen.node_state == Some(State::SwitchingOver);
    let writes = seen.shown.role == Role::Primary;
    Duration::from_millis(context.dynamic().fast_stop_ms(writes, hands_over))
}

/// Timeout for archive_command. The switchover that waits for it has a separate timeout.
const SHIP_MAX: Duration = Duration::from_secs(600);

/// Archives the WAL file that contains the shutdown checkpoint. Precondition: PostgreSQL is
/// stopped. Does nothing if archiving is disabled.
///
/// # Errors
/// Returns an error if archive_command fails or times out.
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
    tracing::info!(file, "archived the WAL file that contains the shutdown checkpoint");
    Ok(Report::Done)
}

#[cfg(test)]
mod tests;
