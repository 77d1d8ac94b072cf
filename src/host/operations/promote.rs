//! Promotes a standby that the Raft log has designated as leader.
mod elected_wal;
pub mod restart;

use std::convert::Infallible;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use crate::guard::deadline::lock;
use crate::log::warn_once::OrUnknown;
use crate::node::health::monitor;
use crate::node::hooks::callbacks;
use crate::node::slots::{logical, physical};
use crate::node::standby::restore_command::RECOVERY_MAX;
use crate::node::task::detach;
use crate::node::{NodeContext, config_files};
use crate::operations::{guard, start_stop, sync};
use crate::os::clock;
use crate::postgres::Server;
use crate::postgres::client::session::Session;
use crate::postgres::recovery::progress::Recovery;
use surus_pure::cluster::facts::Phase;
use surus_pure::cluster::facts::wait::CommandKind;
use surus_pure::cluster::failover::lost_wal::Evidence;
use surus_pure::cluster::failover::lost_wal::elected::Elected;
use surus_pure::cluster::failover::promotion_progress::{PromotionTimeouts, has_led_before};
use surus_pure::cluster::progress::Step;
use surus_pure::cluster::sync::STRICT_PLACEHOLDER;
use surus_pure::node::promotion_restarts::{
    ARCHIVE_RETRY_DELAY_MS, Obstacle, PromotionRestarts, Restart,
};
use surus_pure::operation::Report;
use surus_pure::postgres::state::Role;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, problem};

/// Maximum interval between checks whether this node's lease is known.
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for `pre_promote`, after which another member is tried. Fencing scripts can be slow.
const PRE_PROMOTE_MAX: Duration = Duration::from_secs(30);
/// Time after which a promotion that waits for the archive logs a warning.
const WARN_AFTER: Duration = Duration::from_secs(10);
/// Timeout for checking that commits wait for a standby after a promotion.
const COMMIT_WAIT_CHECK_TIMEOUT: Duration = Duration::from_millis(500);

/// Promotes the standby, and waits as long as the promotion makes progress.
///
/// # Errors
/// Returns an error if the promotion stands still, if a server that accepts no connections yet must
/// give way, or for the same reasons as [`promote`].
pub async fn promote_unless_stalled(
    context: &Rc<NodeContext>,
    timeline: u32,
) -> Result<Report, Problem> {
    let server = context.server()?;
    let limit = time_limit(context, &server).await?.standstill_ms;
    let (promotion, sql) =
        (Recovery::begin(Step::Promotion), || context.seen.borrow().server.sql.clone());
    let promoting = Box::pin(promote(context, timeline));
    tokio::select! {
        biased;
        promoted = promotion.supervise((&server, sql), limit, promoting) => promoted,
        problem = start_stop::until_it_gives_way(context) => Err(problem),
    }
}

async fn time_limit(context: &NodeContext, server: &Server) -> Result<PromotionTimeouts, Problem> {
    let needs_archive = config_files::needs_former_archive(context, server).await?;
    Ok(PromotionTimeouts::new(needs_archive, context.dynamic().retry_timeout_ms))
}

/// Promotes the standby. Precondition: the guard is armed for the current lease. If restore_command
/// or recovery_end_command hangs, or restore_command may have caused PostgreSQL to exit, PostgreSQL
/// is restarted without that command. A checkpoint is started afterwards but not awaited.
///
/// # Errors
/// Returns an error if the guard is not armed, the data belongs to a different cluster, WAL has been
/// lost since the election, or PostgreSQL stays in recovery.
pub async fn promote(context: &Rc<NodeContext>, timeline: u32) -> Result<Report, Problem> {
    let server = context.server()?;
    guard::must_be_armed(context, own_epoch(context).await)?;
    let (session, control) = server.before_promotion(None).await?;
    start_stop::ensure_same_cluster_with(context, &server, &control).await?;
    let is_standby = server.files().exists(&server.data_dir.join("standby.signal"))?;
    if has_led(context, timeline, if is_standby { control.position().0 } else { 0 }) {
        tracing::info!(
            "this node has already led under the same lease; releasing the lease for a new \
             election"
        );
        return Ok(Report::HasLed);
    }
    server.skip_timelines_by(session.as_deref(), &control, timeline).await?;
    let files = config_files::apply_as_primary(context, &server).await?;
    Box::pin(sync::name_first_standbys(context, &server, timeline)).await?;
    logical::drop_unready(context, &server, timeline).await;
    let first = match context.view().cluster.waits_from_the_start(&context.dynamic()) {
        true => server.next_transaction().await.ok(),
        false => None,
    };
    let promotion = leave_recovery(context, (&server, session), timeline);
    let (timeline, _) = logical::promote_with_gap(context, &server, promotion).await?;
    let server = context.server()?; // a restart may have changed its port
    let history = server.own_history(timeline)?.unwrap_or_default();
    let history = context.view().cluster.timelines.abbreviate(history);
    context.show_role(Role::Primary);
    monitor::poll(context, 0).await;
    if let Some(first) = first {
        record_commits_wait(context, &server, (timeline, first)).await;
    }
    logical::check_slots_after_promotion(context, &server).await;
    physical::maintain_slots(context).await;
    callbacks::started(context, Role::Primary);
    let context = context.clone();
    detach(async move {
        if let Some(files) = files {
            monitor::pending_restart(&context, &server, &files).await;
        }
        sync::await_first_standby(&context).await;
        // Other members rewind against this node, so the control file needs the new timeline soon.
        if let Err(problem) = server.checkpoint().await
            && context.seen.borrow().phase() == Phase::Leading
        {
            tracing::warn!(%problem, "the checkpoint after the promotion failed");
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

/// Returns true if this node is a standby that has already led under its current lease. `on_disk`
/// is the timeline of a standby that is still in recovery and reports none, or 0.
fn has_led(context: &NodeContext, reserved: u32, on_disk: u32) -> bool {
    let (view, seen) = (context.view(), context.seen.borrow());
    let sql = seen.server.sql.as_ref();
    let is_standby = sql.is_none_or(|sql| sql.in_recovery);
    let own = sql.map_or(on_disk, |sql| sql.timeline);
    let end = sql.map(|sql| sql.position()).unwrap_or_default();
    is_standby
        && (has_led_before(&view.cluster, &view.own_name, reserved, own)
            || Evidence::of(&view).has_led(reserved, (own, end)))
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
        Ok(false) => tracing::warn!(
            "some commits were acknowledged before synchronous replication took effect"
        ),
        Err(problem) => {
            tracing::warn!(%problem, "could not verify after the promotion that commits wait for a standby")
        }
    }
}

/// Promotes the standby, and restarts it as [`PromotionRestarts`] decides. `timeline` is the
/// timeline reserved for this lease.
async fn leave_recovery(
    context: &Rc<NodeContext>,
    (server, mut session): (&Server, Option<Arc<Session>>),
    timeline: u32,
) -> Result<(u32, Lsn), Problem> {
    let timeouts = time_limit(context, server).await?;
    let patience = Duration::from_millis(timeouts.restore_ms);
    let mut slow_warning = pin!(warn_about_slow_restore(context, server, WARN_AFTER, patience));
    let (mut restarts, mut restart) = (PromotionRestarts::new(clock::now(), timeouts), None);
    let elected = elected_wal::expected(context);
    loop {
        // A failed restart or lost WAL is the outer error, which ends the promotion.
        let attempt = async {
            match restart {
                None => end_recovery(context, (server, session.take()), elected).await,
                Some(restart) => restart_and_promote(context, restart, timeline, elected).await,
            }
        };
        let (obstacle, problem) = tokio::select! {
            attempted = attempt => match attempted? {
                Ok(promoted) => return Ok(promoted),
                Err(problem) => (exit_cause(context, server, timeline).await?, problem),
            },
            obstacle = hanging_command(server, restarts) => {
                (Some(obstacle), problem!("a command blocks the promotion"))
            }
            never = &mut slow_warning => match never {},
        };
        let Some(obstacle) = obstacle else { return Err(problem) };
        let next = restarts.next(clock::now(), obstacle).ok_or(problem)?;
        log_exit(context, server, (obstacle, next), patience);
        restart = Some(next);
    }
}

/// Waits until restore_command or recovery_end_command exceeds its timeout.
async fn hanging_command(server: &Server, restarts: PromotionRestarts) -> Obstacle {
    let restore_max = restarts.restore_timeout_ms().map(Duration::from_millis);
    let end_max = restarts.end_command_timeout_ms().map(Duration::from_millis);
    tokio::select! {
        Some(child) = async { Some(server.restore_command_hangs(restore_max?).await) } => {
            tracing::warn!(
                child,
                "recovery is blocked by a restore_command that does not return; restarting \
                 PostgreSQL without it and promoting it again"
            );
            Obstacle::RestoreCommandHangs
        }
        Some(child) = async { Some(server.recovery_end_command_hangs(end_max?).await) } => {
            tracing::warn!(
                child,
                "recovery_end_command did not finish within {:?}; abandoning it and restarting \
                 PostgreSQL as the primary",
                end_max.unwrap_or_default()
            );
            Obstacle::EndCommandHangs
        }
        else => std::future::pending().await,
    }
}

/// Returns the stage at which PostgreSQL exited during a failed promotion, or `None` if the failure
/// has another or an unknown cause.
async fn exit_cause(
    context: &NodeContext,
    server: &Server,
    reserved: u32,
) -> Result<Option<Obstacle>, Problem> {
    let action = "determine why PostgreSQL exited";
    if server.exited_on_new_timeline(reserved).await.or_unknown(action) == Some(true) {
        return Ok(Some(Obstacle::ExitedOnNewTimeline));
    }
    if server.exited_in_archive_recovery().await.or_unknown(action) != Some(true) {
        return Ok(None);
    }
    let needs_archive = config_files::needs_former_archive(context, server).await?;
    Ok(Some(Obstacle::ExitedInArchiveRecovery { needs_archive }))
}

/// Logs the restart after an exit of PostgreSQL. A hanging command is logged when it is detected.
fn log_exit(context: &NodeContext, server: &Server, step: (Obstacle, Restart), limit: Duration) {
    let log = server.log().log_path();
    match step {
        (Obstacle::RestoreCommandHangs | Obstacle::EndCommandHangs, _) => {}
        (_, Restart::WithArchive) => context.warn_once(&format!(
            "PostgreSQL exited during the promotion and needs the other site's archive; retrying \
             for {limit:?}; if {} reports an archive file of the wrong size, put the complete \
             file into the archive",
            log.display()
        )),
        (_, Restart::WithoutArchive) => tracing::warn!(
            log = %log.display(),
            "PostgreSQL exited during the promotion; restarting it without restore_command and \
             promoting it again; if its log reports an archive file of the wrong size, replace \
             that file with the copy in pg_wal"
        ),
        (_, Restart::AsPrimary) => tracing::warn!(
            log = %log.display(),
            "PostgreSQL exited on its new timeline before accepting writes, possibly because \
             recovery_end_command was killed by a signal; restarting it as the primary"
        ),
    }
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

/// Restarts PostgreSQL and returns the result of the next promotion attempt.
///
/// # Errors
/// Returns the outer error if the restart fails or WAL has been lost.
async fn restart_and_promote(
    context: &Rc<NodeContext>,
    restart: Restart,
    timeline: u32,
    elected: Option<Elected>,
) -> Result<Result<(u32, Lsn), Problem>, Problem> {
    match restart {
        Restart::WithArchive => {
            restart::restart_with_archive(context).await?;
            tokio::time::sleep(Duration::from_millis(ARCHIVE_RETRY_DELAY_MS)).await;
        }
        Restart::WithoutArchive => restart::restart_without_archive(context).await?,
        Restart::AsPrimary => {
            restart::restart_without_end_command(context).await?;
            return Ok(context.server()?.promote(None, RECOVERY_MAX).await);
        }
    }
    // The restart has removed the files of the skipped timelines and may have changed the port.
    let server = context.server()?;
    match server.skip_timelines(timeline).await {
        Ok(session) => end_recovery(context, (&server, session), elected).await,
        Err(problem) => Ok(Err(problem)),
    }
}

/// Promotes the standby, and terminates sessions that block replay.
///
/// # Errors
/// Returns the outer error if the standby must not be promoted.
async fn end_recovery(
    context: &Rc<NodeContext>,
    (server, session): (&Server, Option<Arc<Session>>),
    elected: Option<Elected>,
) -> Result<Result<(u32, Lsn), Problem>, Problem> {
    if let Some(elected) = elected {
        Box::pin(elected_wal::check(context, server, elected)).await?;
    }
    // Check again, because the guard may have exited during the preceding queries and writes.
    guard::must_be_armed(context, lock(&context.guarding.deadline).epoch)?;
    tokio::select! {
        promoted = server.promote(session, RECOVERY_MAX) => Ok(promoted),
        never = server.terminate_conflicting_sessions() => match never {},
    }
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
    if let Err(problem) = script.reported_as(CommandKind::PrePromote, "pre_promote").run().await {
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
