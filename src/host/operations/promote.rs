//! Promotion of a standby, as the leader that the log names.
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
use surus_pure::cluster::failover::promotion_progress::{Patience, Replay, has_led_before};
use surus_pure::cluster::sync::STRICT_PLACEHOLDER;
use surus_pure::operation::Report;
use surus_pure::postgres::state::Role;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, problem};

/// Limit for a promotion, below that of the flow: one that stands still is given up long before.
const PROMOTE_MAX: Duration = Duration::from_secs(24 * 3600);
/// Pause between two looks at the progress of replay.
const LOOK_PAUSE: Duration = Duration::from_secs(1);
/// Longest pause between two looks whether our lease is known.
const LEASE_PAUSE: Duration = Duration::from_millis(50);
/// Limit for `pre_promote`; then another member has its turn. Scripts that cut off the old leader
/// take their time.
const PRE_PROMOTE_MAX: Duration = Duration::from_secs(30);
/// Time after which a promotion that waits for the archive says so.
const TOLD_AFTER: Duration = Duration::from_secs(10);
/// Pause before the archive is asked again for a file that may be on its way there.
const FILE_PAUSE: Duration = Duration::from_secs(5);
/// Time for recovery_end_command; until it ends, PostgreSQL accepts no writes.
const END_COMMAND_MAX: Duration = Duration::from_secs(30);
/// Limit for a look at whether commits wait after a promotion.
const SEEN_WAITING_MAX: Duration = Duration::from_millis(500);

/// Promotes the standby, and waits for as long as replay gets on.
///
/// # Errors
/// Replay stands still, or as for [`promote`].
pub async fn promote_patiently(
    context: &Rc<NodeContext>,
    timeline: u32,
) -> Result<Report, Problem> {
    let server = context.server()?;
    let limit = patience(context, &server).await?.standstill_ms;
    tokio::select! {
        done = promote(context, timeline) => done,
        () = stands_still(&server, limit) => Err(problem!(
            "PostgreSQL accepts no writes, and has replayed nothing for {} s", limit / 1000
        )),
    }
}

async fn patience(context: &NodeContext, server: &Server) -> Result<Patience, Problem> {
    let needs_archive = config_files::needs_left_archive(context, server).await?;
    Ok(Patience::new(needs_archive, context.dynamic().retry_timeout_ms))
}

/// Returns once replay has stood still for `limit` ms.
async fn stands_still(server: &Server, limit: Millis) {
    let mut replay = Replay::begin(clock::now());
    loop {
        tokio::time::sleep(LOOK_PAUSE).await;
        let (position, segment) = server.replay_progress().await;
        if replay.note(clock::now(), position, segment) >= limit {
            return;
        }
    }
}

/// Promotes the standby. Precondition: the guard is armed for the lease in force. A restore_command
/// or recovery_end_command that hangs is given up: PostgreSQL is restarted without it. So is a
/// restore_command that may have ended PostgreSQL. A checkpoint follows, which is not waited for.
///
/// # Errors
/// The guard is not armed, the data is another cluster's, or PostgreSQL stays in recovery.
pub async fn promote(context: &Rc<NodeContext>, timeline: u32) -> Result<Report, Problem> {
    let server = context.server()?;
    guard::must_be_armed(context, own_epoch(context).await)?;
    // Clients wait: a login would take as long as the promotion, and each look at the control file is a process.
    let (session, control) = server.before_promotion(monitor::session()).await?;
    start_stop::must_be_ours_by(context, &server, &control).await?;
    if has_led(context, timeline) {
        tracing::info!(
            "this node has led under the same lease: it goes back, and a leader is chosen anew"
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
    let way = server.own_history(timeline)?.unwrap_or_default();
    context.seen.borrow_mut().shown.role = Role::Primary;
    monitor::poll(context, 0).await;
    if let Some(first) = first {
        note_waiting(context, &server, (timeline, first)).await;
    }
    logical::lead_on(context, &server).await;
    physical::keep_slots(context).await;
    callbacks::started(context, Role::Primary);
    let context = context.clone();
    actix::spawn(async move {
        // Other members rewind against us: the control file must name the new timeline soon.
        if let Err(problem) = server.checkpoint().await {
            tracing::warn!(%problem, "the checkpoint after the promotion failed");
        }
        if let Some(files) = files {
            monitor::pending_restart(&context, &server, &files).await;
        }
    });
    Ok(Report::Promoted { timeline, way })
}

/// The epoch of our lease; 0: it is not known. A daemon that has just come back waits for the first answered renewal,
/// while the guard that it found covers the server.
async fn own_epoch(context: &NodeContext) -> u64 {
    loop {
        let epoch = lock(&context.guarding.deadline).epoch;
        if !guard::is_lease_awaited(context, epoch) {
            return epoch;
        }
        context.until_view_changes(LEASE_PAUSE).await;
    }
}

/// True for a standby that has led under its present lease.
fn has_led(context: &NodeContext, reserved: u32) -> bool {
    let (view, seen) = (context.view(), context.seen.borrow());
    let sql = seen.server.sql.as_ref();
    let is_standby = sql.is_none_or(|sql| sql.in_recovery);
    let own = sql.map_or(0, |sql| sql.timeline);
    is_standby && has_led_before(&view.cluster, &view.own_name, reserved, own)
}

/// In strict mode commits wait from the first one on. Notes whether that was seen, `first` being the number
/// that the first transaction had at least: then no other member lacks a commit of this leader.
async fn note_waiting(context: &Rc<NodeContext>, server: &Server, (timeline, first): (u32, u64)) {
    let names = context.seen.borrow().server.sql.clone().map(|sql| sql.synchronous_standby_names);
    if names.as_deref() != Some(STRICT_PLACEHOLDER) {
        return;
    }
    match server.await_commits_wait(SEEN_WAITING_MAX, Some(first)).await {
        Ok(true) => {
            let names = Some((timeline, STRICT_PLACEHOLDER.to_owned()));
            context.seen.borrow_mut().server.first_names = names;
        }
        Ok(false) => tracing::info!("commits were acknowledged before they waited for a standby"),
        Err(problem) => tracing::info!(%problem, "not seen after the promotion"),
    }
}

/// Promotes, and gives up a restore_command that hangs, or that may have ended PostgreSQL.
async fn leave_recovery(
    context: &Rc<NodeContext>,
    (server, session): (&Server, Option<Arc<Session>>),
    timeline: u32,
) -> Result<(u32, Lsn), Problem> {
    let patience = Duration::from_millis(patience(context, server).await?.restore_ms);
    tokio::select! {
        promoted = end_recovery_with_archive(context, (server, session), timeline, patience) => {
            if let Some(promoted) = promoted? {
                return Ok(promoted);
            }
            let log = server.log_path();
            tracing::warn!(
                log = %log.display(),
                "PostgreSQL ended while it was promoted: it is started again without its restore_command, and \
                 promoted then; if its log names an archive file of the wrong size, replace that file by the one \
                 in pg_wal"
            );
        }
        never = tell_waiting(context, server, TOLD_AFTER, patience) => match never {},
        child = server.restore_command_hangs(patience) => {
            tracing::warn!(
                child,
                "recovery waits for a restore_command that does not come back: PostgreSQL is started again \
                 without it, and promoted then"
            );
        }
    }
    restart::restart_without_archive(context).await?;
    end_recovery_again(context, timeline).await
}

/// Says once which restore_command holds up the promotion: one that may have WAL of another site has minutes.
async fn tell_waiting(
    context: &NodeContext,
    server: &Server,
    after: Duration,
    patience: Duration,
) -> Infallible {
    let child = server.restore_command_hangs(after).await;
    context.warn_once(&format!(
        "the promotion waits for restore_command, process {child}, and goes on without the archive once one run \
         has taken {patience:?}"
    ));
    std::future::pending().await
}

/// Promotes with the restore_command. `None`: PostgreSQL ended. It asks the archive first, also for a
/// segment that it has, and ends where that file is too short. Where only the archive may have the
/// newest WAL, the file may still be on its way, and is asked for again until `patience` is over.
async fn end_recovery_with_archive(
    context: &Rc<NodeContext>,
    (server, session): (&Server, Option<Arc<Session>>),
    timeline: u32,
    patience: Duration,
) -> Result<Option<(u32, Lsn)>, Problem> {
    let begun = Instant::now();
    let mut promoted = end_recovery(context, (server, session), timeline).await;
    while promoted.is_err() && server.ended_in_archive_recovery().await.unwrap_or(false) {
        let needs_archive = config_files::needs_left_archive(context, server).await?;
        if !needs_archive || begun.elapsed() >= patience {
            return Ok(None);
        }
        context.warn_once(&format!(
            "PostgreSQL ended while it was promoted, and needs the archive of the other site: this is tried again for \
             {patience:?}; if {} names an archive file of the wrong size, put the whole one there",
            server.log_path().display()
        ));
        restart::restart_with_archive(context).await?;
        tokio::time::sleep(FILE_PAUSE).await;
        promoted = end_recovery_again(context, timeline).await;
    }
    promoted.map(Some)
}

/// Promotes after a restart, which has removed the files of the skipped timelines, and may have
/// changed the port.
async fn end_recovery_again(
    context: &Rc<NodeContext>,
    timeline: u32,
) -> Result<(u32, Lsn), Problem> {
    let server = context.server()?;
    let session = server.skip_timelines(timeline).await?;
    end_recovery(context, (&server, session), timeline).await
}

/// Promotes, ends clients that hold up replay, and gives up a recovery_end_command that hangs, or that has ended
/// PostgreSQL. `reserved` is the timeline that was set aside for this lease.
async fn end_recovery(
    context: &Rc<NodeContext>,
    (server, session): (&Server, Option<Arc<Session>>),
    reserved: u32,
) -> Result<(u32, Lsn), Problem> {
    // Much has been asked and written since the first look: the guard may have ended.
    guard::must_be_armed(context, lock(&context.guarding.deadline).epoch)?;
    let promoted = tokio::select! {
        promoted = server.promote_with(session, PROMOTE_MAX) => promoted,
        never = server.end_conflicts() => match never {},
        child = server.recovery_end_command_hangs(END_COMMAND_MAX) => {
            tracing::warn!(
                child,
                "recovery_end_command does not end within {END_COMMAND_MAX:?}: it is given up, and \
                 PostgreSQL started again as the primary"
            );
            return go_on_as_primary(context).await;
        }
    };
    if promoted.is_err() && server.ended_on_new_timeline(reserved).await.unwrap_or(false) {
        tracing::warn!(
            log = %server.log_path().display(),
            "PostgreSQL ended on its new timeline before it accepted writes, as it does where a signal ends \
             recovery_end_command: it is started again as the primary"
        );
        return go_on_as_primary(context).await;
    }
    promoted
}

async fn go_on_as_primary(context: &Rc<NodeContext>) -> Result<(u32, Lsn), Problem> {
    restart::restart_without_end_command(context).await?;
    context.server()?.promote(PROMOTE_MAX).await
}

/// Runs `pre_promote`, if it is set. Where it fails, this node may not lead for the ttl.
///
/// # Errors
/// It ended with another exit code than 0, or not within [`PRE_PROMOTE_MAX`].
pub async fn pre_promote(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    pre_promote_within(context, PRE_PROMOTE_MAX).await
}

async fn pre_promote_within(context: &Rc<NodeContext>, limit: Duration) -> Result<Report, Problem> {
    let Some(command) = context.settings().pre_promote else { return Ok(Report::Done) };
    let script = context.server()?.script(&command)?.timeout(limit);
    if let Err(problem) = script.run().await {
        tracing::warn!(%problem, "pre_promote said no: another member shall lead");
        context.seen.borrow_mut().pre_promote_failed = Some((clock::now(), clock::wall()));
        // The arbiter has to know it before the lease goes back.
        monitor::poll(context, 0).await;
        return Err(problem);
    }
    Ok(Report::Done)
}

#[cfg(test)]
mod tests;
