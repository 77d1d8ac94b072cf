//! Writes the dirty buffers while clients are served, so that the following shutdown is short.
//!
//! The HA loop normally writes them in the background before a flow begins. Otherwise the flow's
//! operation writes them, and the timeout of its state ends a standstill.
use std::convert::Infallible;
use std::time::{Duration, Instant};

use crate::node::NodeContext;
use crate::operations::recovery_target;
use crate::os::procfs::{blocking, read};
use crate::postgres::Server;
use crate::postgres::process::checkpointer::{is_checkpointer, sample};
use crate::progress::RunningStep;
use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::cluster::stop::writes_buffers_first;
use surus_pure::flow::planned_stop::Outcome;
use surus_pure::operation::Report;
use surus_pure::postgres::checkpoints::{has_shortened_work, is_worth_another, statement};
use surus_pure::postgres::version::Version;
use surus_pure::problem::Problem;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Counts changed pages. The first change of a page after the start of a checkpoint logs its image.
const PAGE_IMAGES: &str = "SELECT wal_fpi FROM pg_catalog.pg_stat_wal \
    WHERE pg_catalog.current_setting('full_page_writes')::bool \
    AND NOT pg_catalog.pg_is_in_recovery()";

/// Writes checkpoints while that shortens the shutdown, unless they have run in the background.
/// Reports the location of the last one.
///
/// # Errors
/// Returns an error if PostgreSQL is not running, its control file cannot be read, or the stop has
/// become urgent.
pub async fn checkpoint(context: &NodeContext) -> Result<Report, Problem> {
    match background_outcome(context) {
        Some(Outcome::Written) => {}
        Some(Outcome::Failed | Outcome::Stalled) => {
            return Err("the checkpoint before the stop failed".into());
        }
        None => write_checkpoints(context, &RunningStep::begin(Step::Checkpoint)).await?,
    }
    recovery_target::mark_end_of_history(context).await?;
    let control = context.server()?.control().await?;
    Ok(Report::At { timeline: control.timeline, lsn: control.checkpoint })
}

/// Executes [`Operation::WriteBuffers`](surus_pure::operation::Operation::WriteBuffers).
pub(crate) async fn write_buffers(context: &NodeContext) -> Result<Report, Problem> {
    if background_outcome(context).is_none() && writes_buffers_first(&context.own_facts()) {
        let step = RunningStep::begin(Step::Checkpoint);
        if let Err(problem) = write_checkpoints(context, &step).await {
            tracing::info!("stopping PostgreSQL without a preceding checkpoint: {problem}");
        }
    }
    Ok(Report::Done)
}

fn background_outcome(context: &NodeContext) -> Option<Outcome> {
    context.seen.borrow().preparation.outcome()
}

/// Writes checkpoints while that shortens the shutdown, and records their progress in `step`.
pub(crate) async fn write_checkpoints(
    context: &NodeContext,
    step: &RunningStep,
) -> Result<(), Problem> {
    let server = context.server()?;
    let hurried = async {
        loop {
            if let Err(problem) = super::check_signals(context) {
                return problem;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        written = repeat_checkpoint(context, &server) => written,
        problem = hurried => Err(problem),
        never = measure(&server, step) => match never {},
    }
}

async fn repeat_checkpoint(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    let version = context.seen.borrow().server.sql.as_ref().map(|sql| Version(sql.server_version));
    let version = version.unwrap_or_default();
    let (mut took_ms, mut before) = (Vec::new(), None::<(u64, u64)>);
    while is_worth_another(&took_ms) {
        let now = count_pages(server, version).await;
        let pages = now
            .zip(before)
            .and_then(|(now, before)| now.0.checked_sub(before.0).zip(now.1.checked_sub(before.1)));
        let daemon_stops = context.asked.requests.borrow().stop;
        if !took_ms.is_empty() && !has_shortened_work(pages.filter(|it| it.0 > 0), daemon_stops) {
            break;
        }
        before = now;
        let begun = Instant::now();
        match server.checkpoint_with(statement(version)).await {
            Ok(()) => took_ms.push(begun.elapsed().as_millis() as u64),
            Err(problem) if took_ms.is_empty() => return Err(problem),
            Err(problem) => {
                tracing::info!(%problem, "another checkpoint failed; the shutdown may take longer");
                break;
            }
        }
    }
    tracing::debug!(?took_ms, "wrote the checkpoints that shorten the shutdown");
    Ok(())
}

/// Returns the totals of the pages that the checkpointer has written and that clients have changed,
/// or `None` if one is unknown. PostgreSQL 14 added `pg_stat_wal`.
async fn count_pages(server: &Server, version: Version) -> Option<(u64, u64)> {
    if version.major() < 14 {
        return None;
    }
    let session = server.session("Surus checkpoint").await.ok()?;
    let changed = session.value(PAGE_IMAGES).await.ok()??.parse().ok()?;
    let server = server.clone();
    let found = blocking(move || find_checkpointer(&server).and_then(sample)).await.ok()??;
    Some((found.written_pages, changed))
}

/// Records the work of the checkpointer in `step`, until the future is dropped.
async fn measure(server: &Server, step: &RunningStep) -> Infallible {
    let (mut last, mut work) = (None, 0);
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let (server, known) = (server.clone(), last.map(|(pid, _)| pid));
        let found = blocking(move || {
            let pid = known.or_else(|| find_checkpointer(&server))?;
            Some((pid, sample(pid)?))
        });
        let found = found.await.ok().flatten();
        if let (Some((_, now)), Some((_, before))) = (found, last)
            && now.has_worked_since(&before, true)
        {
            work += 1;
            step.observe(Measure::of_work(work));
        }
        last = found;
    }
}

/// This call blocks.
fn find_checkpointer(server: &Server) -> Option<i32> {
    server.postmaster().presence().ok()?.others.into_iter().find(|pid| {
        let title = read(*pid, "cmdline").ok().flatten().unwrap_or_default();
        is_checkpointer(&String::from_utf8_lossy(&title))
    })
}
