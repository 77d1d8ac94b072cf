//! Promotes a standby that the Raft log has designated as leader.
pub mod restart;

use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::guard::deadline::lock;
use crate::node::health::monitor;
use crate::node::hooks::callbacks;
use crate::node::slots::{logical, physical};
use crate::node::{NodeContext, config_files};
use crate::operations::{guard, start_stop};
use crate::os::clock;
use crate::postgres::Server;
use crate::postgres::client::session::Session;
use surus_pure::cluster::Millis;
use surus_pure::cluster::failover::promotion_progress::{
    PromotionTimeouts, ReplayProgress, has_led_before,
};
use surus_pure::cluster::sync::STRICT_PLACEHOLDER;
use surus_pure::operation::Report;
use surus_pure::postgres::state::Role;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, problem};

/// Timeout for a promotion, shorter than the flow's timeout. A stalled promotion is abandoned much
/// earlier.
const PROMOTE_MAX: Duration = Duration::from_secs(24 * 3600);
/// Interval between checks of replay progress.
const REPLAY_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum interval between checks whether this node's lease is known.
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for `pre_promote`, after which another member is tried. Scripts that fence the old
/// leader can be slow.
const PRE_PROMOTE_MAX: Duration = Duration::from_secs(30);
/// Time after which a promotion that waits for the archive logs a warning.
const WARN_AFTER: Duration = Duration::from_secs(10);
/// Delay before retrying a file that may still be being copied to the archive.
const ARCHIVE_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Timeout for recovery_end_command. PostgreSQL accepts no writes until the command exits.
const END_COMMAND_MAX: Duration = Duration::from_secs(30);
/// Timeout for checking that commits wait for a standby after a promotion.
const COMMIT_WAIT_CHECK_TIMEOUT: Duration = Duration::from_millis(500);

/// Promotes the standby, and waits as long as replay makes progress.
///
/// # Errors
/// Returns an error if replay stalls, or for the same reasons as [`promote`].
pub async fn promote_unless_stalled(
    context: &Rc<NodeContext>,
    timeline: u32,
) -> Result<Report, Problem> {
    let server = context.server()?;
    let limit = time_limit(context, &server).await?.standstill_ms;
    tokio::select! {
        done = promote(context, timeline) => done,
        () = until_replay_stalls(&server, limit) => Err(problem!(
            "PostgreSQL is not accepting writes and has replayed nothing for {} s", limit / 1000
        )),
    }
}

async fn time_limit(context: &NodeContext, server: &Server) -> Result<PromotionTimeouts, Problem> {
    let needs_archive = config_files::needs_former_archive(context, server).await?;
    Ok(PromotionTimeouts::new(needs_archive, context.dynamic().retry_timeout_ms))
}

/// Returns once replay has been stalled for `limit` ms.
async fn until_replay_stalls(server: &Server, limit: Millis) {
    let mut replay = ReplayProgress::begin(clock::now());
    loop {
        tokio::time::sleep(REPLAY_POLL_INTERVAL).await;
        let (position, segment) = server.replay_progress().await;
        if replay.observe(clock::now(), position, segment) >= limit {
            return;
        }
    }
}

/// Promotes the standby. Precondition: the guard is armed for the current lease. If restore_command
/// or recovery_end_command hangs, or restore_command may have caused PostgreSQL to exit, PostgreSQL
/// is restarted without that command. A checkpoint is started afterwards but not awaited.
///
/// # Errors
/// Returns an error if the guard is not armed, the data belongs to a different cluster, or
/// PostgreSQL stays in recovery.
pub async fn promote(context: &Rc<NodeContext>, timeline: u32) -> Result<Report, Problem> {
    let server = context.server()?;
    guard::must_be_armed(context, own_epoch(context).await)?;
    // Clients are waiting, so reuse the session and the control data. A login takes as long as the
    // promotion, and each read of the control file starts a process.
    let (session, control) = server.before_promotion(monitor::session()).await?;
    start_stop::ensure_same_cluster_with(context, &server, &control).await?;
    if has_led(context, timeline) {
        tracing::info!(
            "this node has already led under the same lease; releasing the lease for a new \
             election"
        );
        return Ok(Report::HasLed);
    }
    server.skip_timelines_by(session.as_deref(), &control, timeline).await?;
    let files = config_files::apply_as_primary(context, &server).await?;
    logical::drop_unready(context, &server, timeline).await;
    let first = match context.view().cluster.waits_from_the_start(&context.dynamic()) {
        true => server.next_transaction().await.ok(),
        false => None,
    };
    let (timeline, _) = leave_recovery(context, (&server, session), timeline).await?;
    let server = context.server()?; // a restart may have changed its port
    let history = server.own_history(timeline)?.unwrap_or_default();
    context.seen.borrow_mut().shown.role = Role::Primary;
    monitor::poll(context, 0).await;
    if let Some(first) = first {
        record_commits_wait(context, &server, (timeline, first)).await;
    }
    logical::check_slots_after_promotion(context, &server).await;
    physical::maintain_slots(context).await;
    callbacks::started(context, Role::Primary);
    let context = context.clone();
    actix::spawn(async move {
        // Other members rewind against this node, so the control file must contain the new timeline
        // soon.
        if let Err(problem) = server.checkpoint().await {
            tracing::warn!(%problem, "the checkpoint after the promotion failed");
        }
        if let Some(files) = files {
            monitor::pending_restart(&context, &server, &files).await;
        }
    });
    Ok(Report::Promoted { timeline, way: history })
}

/// Returns the epoch of this node's lease, or 0 if it is unknown. A daemon that has just restarted
/// waits for the first acknowledged renewal, while the guard that it found protects the server.
async fn own_epoch(context: &NodeContext) -> u64 {
    loop {
        let epoch = lock(&context.guarding.deadline).epoch;
        if !guard::is_lease_awaited(context, epoch) {
            return epoch;
        }
        context.until_view_changes(LEASE_POLL_INTERVAL).await;
    }
}

/// Returns true if this node is a standby that has already led under its current lease.
fn has_led(context: &NodeContext, reserved: u32) -> bool {
    let (view, seen) = (context.view(), context.seen.borrow());
    let sql = seen.server.sql.as_ref();
    let is_standby = sql.is_none_or(|sql| sql.in_recovery);
    let own = sql.map_or(0, |sql| sql.timeline);
    is_standby && has_led_before(&view.cluster, &view.own_name, reserved, own)
}

/// Records whether commits have waited for a standby since the first transaction, as they should in
/// strict mode. If so, no other member lacks a commit of this leader. `first` is a lower bound for
/// the ID of the first transaction.
async fn record_commits_wait(
    context: &Rc<NodeContext>,
    server: &Server,
    (timeline, first): (u32, u64),
) {
    let names = context.seen.borrow().server.sql.clone().map(|sql| sql.synchronous_standby_names);
    if names.as_deref() != Some(STRICT_PLACEHOLDER) {
        return;
    }
    match server.await_commits_wait(COMMIT_WAIT_CHECK_TIMEOUT, Some(first)).await {
        Ok(true) => {
            let names = Some((timeline, STRICT_PLACEHOLDER.to_owned()));
            context.seen.borrow_mut().server.first_names = names;
        }
        Ok(false) => tracing::info!(
            "some commits were acknowledged before synchronous replication took effect"
        ),
        Err(problem) => {
            tracing::info!(%problem, "could not verify after the promotion that commits wait for a standby")
        }
    }
}

/// Promotes the standby, bypassing a restore_command that hangs or may have caused PostgreSQL to
/// exit.
async fn leave_recovery(
    context: &Rc<NodeContext>,
    (server, session): (&Server, Option<Arc<Session>>),
    timeline: u32,
) -> Result<(u32, Lsn), Problem> {
    let patience = Duration::from_millis(time_limit(context, server).await?.restore_ms);
    tokio::select! {
        promoted = end_recovery_with_archive(context, (server, session), timeline, patience) => {
            if let Some(promoted) = promoted? {
                return Ok(promoted);
            }
            let log = server.log_path();
            tracing::warn!(
                log = %log.display(),
                "PostgreSQL exited during the promotion; restarting it without restore_command \
                 and promoting it again; if its log reports an archive file of the wrong size, \
                 replace that file with the copy in pg_wal"
            );
        }
        never = warn_about_slow_restore(context, server, WARN_AFTER, patience) => match never {},
        child = server.restore_command_hangs(patience) => {
            tracing::warn!(
                child,
                "recovery is blocked by a restore_command that does not return; restarting \
                 PostgreSQL without it and promoting it again"
            );
        }
    }
    restart::restart_without_archive(context).await?;
    end_recovery_again(context, timeline).await
}

/// Logs once which restore_command process is delaying the promotion. A command that may fetch
/// another site's WAL is allowed several minutes.
async fn warn_about_slow_restore(
    context: &NodeContext,
    server: &Server,
    after: Duration,
    time_limit: Duration,
) -> Infallible {
    let child = server.restore_command_hangs(after).await;
    context.warn_once(&format!(
        "the promotion is waiting for restore_command (PID {child}); it will continue without the \
         archive if one run takes longer than {time_limit:?}"
    ));
    std::future::pending().await
}

/// Promotes with restore_command enabled. Returns `None` if PostgreSQL exited. PostgreSQL tries the
/// archive first, even for a segment that it has, and exits if the archived file is too short. If
/// the newest WAL may exist only in the archive, the file may still be being copied there, so it is
/// retried until `time_limit` expires.
async fn end_recovery_with_archive(
    context: &Rc<NodeContext>,
    (server, session): (&Server, Option<Arc<Session>>),
    timeline: u32,
    time_limit: Duration,
) -> Result<Option<(u32, Lsn)>, Problem> {
    let started = Instant::now();
    let mut promoted = end_recovery(context, (server, session), timeline).await;
    while promoted.is_err() && server.exited_in_archive_recovery().await.unwrap_or(false) {
        let needs_archive = config_files::needs_former_archive(context, server).await?;
        if !needs_archive || started.elapsed() >= time_limit {
            return Ok(None);
        }
        context.warn_once(&format!(
            "PostgreSQL exited during the promotion and needs the other site's archive; retrying \
             for {time_limit:?}; if {} reports an archive file of the wrong size, put the complete \
             file into the archive",
            server.log_path().display()
        ));
        restart::restart_with_archive(context).await?;
        tokio::time::sleep(ARCHIVE_RETRY_DELAY).await;
        promoted = end_recovery_again(context, timeline).await;
    }
    promoted.map(Some)
}

/// Promotes after a restart, which has removed the files of the skipped timelines and may have
/// changed the port.
async fn end_recovery_again(
    context: &Rc<NodeContext>,
    timeline: u32,
) -> Result<(u32, Lsn), Problem> {
    let server = context.server()?;
    let session = server.skip_timelines(timeline).await?;
    end_recovery(context, (&server, session), timeline).await
}

/// Promotes the standby, terminates sessions that block replay, and abandons a recovery_end_command
/// that hangs or has caused PostgreSQL to exit. `reserved` is the timeline reserved for this lease.
async fn end_recovery(
    context: &Rc<NodeContext>,
    (server, session): (&Server, Option<Arc<Session>>),
    reserved: u32,
) -> Result<(u32, Lsn), Problem> {
    // Check again, because the guard may have exited during the queries and writes since the first
    // check.
    guard::must_be_armed(context, lock(&context.guarding.deadline).epoch)?;
    let promoted = tokio::select! {
        promoted = server.promote_with(session, PROMOTE_MAX) => promoted,
        never = server.terminate_conflicting_sessions() => match never {},
        child = server.recovery_end_command_hangs(END_COMMAND_MAX) => {
            tracing::warn!(
                child,
                "recovery_end_command did not finish within {END_COMMAND_MAX:?}; abandoning it \
                 and restarting PostgreSQL as the primary"
            );
            return restart_as_primary(context).await;
        }
    };
    if promoted.is_err() && server.exited_on_new_timeline(reserved).await.unwrap_or(false) {
        tracing::warn!(
            log = %server.log_path().display(),
            "PostgreSQL exited on its new timeline before accepting writes, possibly because \
             recovery_end_command was killed by a signal; restarting it as the primary"
        );
        return restart_as_primary(context).await;
    }
    promoted
}

async fn restart_as_primary(context: &Rc<NodeContext>) -> Result<(u32, Lsn), Problem> {
    restart::restart_without_end_command(context).await?;
    context.server()?.promote(PROMOTE_MAX).await
}

/// Runs `pre_promote` if it is set. If it fails, this node may not lead for one ttl.
///
/// # Errors
/// Returns an error if the script exits with a non-zero code or does not finish within
/// `PRE_PROMOTE_MAX`.
pub async fn pre_promote(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    pre_promote_within(context, PRE_PROMOTE_MAX).await
}

async fn pre_promote_within(context: &Rc<NodeContext>, limit: Duration) -> Result<Report, Problem> {
    let Some(command) = context.settings().pre_promote else { return Ok(Report::Done) };
    let script = context.server()?.script(&command)?.timeout(limit);
    if let Err(problem) = script.run().await {
        tracing::warn!(%problem, "pre_promote failed; leaving the promotion to another member");
        context.seen.borrow_mut().pre_promote_failed = Some((clock::now(), clock::wall()));
        // The arbiter must learn of the failure before the lease is released.
        monitor::poll(context, 0).await;
        return Err(problem);
    }
    Ok(Report::Done)
}

#[cfg(test)]
mod tests;
