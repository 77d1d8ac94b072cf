//! Writes the dirty buffers while clients are served, so that the following shutdown is short.
//!
//! The operations measure their progress. The timeout of their flow's state ends a standstill.
use std::convert::Infallible;
use std::time::{Duration, Instant};

use crate::node::NodeContext;
use crate::operations::recovery_target;
use crate::os::procfs::{blocking, read};
use crate::postgres::Server;
use crate::postgres::process::checkpointer::{is_checkpointer, sample};
use crate::progress::RunningStep;
use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::cluster::stop::{Interruption, commits_wait, writes_buffers_first};
use surus_pure::flow::node::State;
use surus_pure::operation::Report;
use surus_pure::postgres::checkpoints::is_worth_another;
use surus_pure::problem::Problem;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Writes checkpoints while that shortens the shutdown. Reports the location of the last one, or
/// no location if the request for a switchover was withdrawn.
///
/// # Errors
/// Returns an error if PostgreSQL is not running, its control file cannot be read, or the stop has
/// become urgent.
pub async fn checkpoint(context: &NodeContext) -> Result<Report, Problem> {
    let server = context.server()?;
    let is_switchover = context.flows.borrow().cutover().is_none()
        && context.seen.borrow().node_state == Some(State::SwitchingOver);
    let request = context.view().cluster.failover.clone();
    let interruption = || {
        let view = context.view();
        let own = context.reports(&view).get(context.id);
        Interruption::of(request.as_ref(), &view.cluster, own).filter(|_| is_switchover)
    };
    let interrupted = async {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if let Some(interruption) = interruption() {
                return interruption;
            }
        }
    };
    let interruption = tokio::select! {
        written = write(context, &server) => {
            written.map(|()| interruption().filter(|it| *it == Interruption::Withdrawn))?
        }
        interruption = interrupted => Some(interruption),
    };
    match interruption {
        Some(Interruption::Withdrawn) => return Ok(Report::Done),
        Some(Interruption::CommitsWait) => {
            return Err("commits wait for a missing standby; not waiting for the checkpoint".into());
        }
        None => {}
    }
    recovery_target::mark_end_of_history(context).await?;
    let control = server.control().await?;
    Ok(Report::At { timeline: control.timeline, lsn: control.checkpoint })
}

/// Executes [`WorkUnit::WriteBuffers`](surus_pure::operation::WorkUnit::WriteBuffers).
pub(crate) async fn write_buffers(context: &NodeContext) -> Result<Report, Problem> {
    if !writes_buffers_first(&context.facts(0)) {
        return Ok(Report::Done);
    }
    let server = context.server()?;
    let blocks_commits = async {
        while !commits_wait(context.reports(&context.view()).get(context.id)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Problem::new("commits wait for a missing standby")
    };
    let written = tokio::select! {
        written = write(context, &server) => written,
        problem = blocks_commits => Err(problem),
    };
    if let Err(problem) = written {
        tracing::info!("stopping PostgreSQL without a preceding checkpoint: {problem}");
    }
    Ok(Report::Done)
}

async fn write(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    let step = RunningStep::begin(Step::Checkpoint);
    let hurried = async {
        loop {
            if let Err(problem) = super::check_signals(context) {
                return problem;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        written = repeat_checkpoint(server) => written,
        problem = hurried => Err(problem),
        never = measure(server, &step) => match never {},
    }
}

async fn repeat_checkpoint(server: &Server) -> Result<(), Problem> {
    let mut took_ms = Vec::new();
    while is_worth_another(&took_ms) {
        let begun = Instant::now();
        match server.checkpoint().await {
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
