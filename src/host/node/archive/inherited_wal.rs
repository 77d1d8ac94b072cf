//! Archives the WAL that an earlier primary has not archived, and that this primary has received.
//!
//! The server's archiver gets one segment at a time, so that a refusal cannot stop it.
use std::time::Duration;

use super::pending_wal::describe;
use super::progress;
use super::set_aside::is_in_archive;
use crate::node::NodeContext;
use crate::node::task::{Scope, during};
use crate::os::clock;
use crate::postgres::Server;
use crate::postgres::recovery::timelines;
use crate::postgres::wal::archive_history::Archiving;
use crate::postgres::wal::archive_pending::{ARCHIVER_TIMEOUT, Originals};
use crate::postgres::wal::archiver::ArchiveState;
use surus_pure::backoff::{Backoff, Limits};
use surus_pure::postgres::wal::archiving::disposition::{Disposition, Kind, Role};
use surus_pure::postgres::wal::archiving::segments::SegmentId;
use surus_pure::problem::{Problem, ResultExt};

/// The time in which a former primary that is still running reports what it has archived last.
const REPORT_DELAY: Duration = Duration::from_secs(3);
const DELAYS: Limits = Limits::up_to_a_minute(10_000);
/// Number of consecutive refusals after which the archive may be unavailable.
const REFUSALS_MAX: u32 = 2;

#[derive(Default)]
pub(super) struct InheritedWal {
    backoff: Backoff,
    /// The number of segments that have reached the archive.
    archived: u64,
}

impl InheritedWal {
    /// Makes an attempt if this member is a primary with inherited WAL.
    pub(super) async fn archive(&mut self, context: &NodeContext) -> Result<(), Problem> {
        let progress = progress::current(context);
        let own = context.seen.borrow().server.sql.as_ref().map(|sql| sql.timeline);
        let (Some(timeline), Some(backlog)) = (own, progress.backlog()) else { return Ok(()) };
        let has_reported = progress.own_timeline == own;
        if !has_reported
            || backlog.next.timeline >= timeline
            || !self.backoff.is_due(clock::now(), context.backoff_conditions())
        {
            return Ok(());
        }
        let attempt = Box::pin(self.attempt(context, timeline));
        let Some(result) = during(context, Scope::Primary, attempt).await else { return Ok(()) };
        match result {
            Ok(()) => self.backoff.record_success(),
            Err(_) => self.backoff.record_failure(clock::now(), DELAYS, self.archived),
        }
        result.context("could not archive the WAL of an earlier primary")
    }

    async fn attempt(&mut self, context: &NodeContext, timeline: u32) -> Result<(), Problem> {
        tokio::time::sleep(REPORT_DELAY).await;
        let server = context.server()?;
        if !has_working_archiver(context, &server, timeline).await? {
            return Ok(());
        }
        let listing = server.list_wal(Role::Primary, Some(timeline)).await?;
        let (mut archived, mut refusals, mut result) = (Vec::new(), 0, Ok(()));
        for (name, file) in listing.with(&progress::current(context), Disposition::Archive) {
            let Kind::Segment(id) = file.kind else { continue };
            if id.timeline == timeline || progress::current(context).has(id) {
                continue;
            }
            let Err(problem) = offer(context, &server, id, &name).await else {
                (self.archived, refusals) = (self.archived + 1, 0);
                archived.push(name);
                continue;
            };
            let dir =
                server.preserve_unarchived(std::slice::from_ref(&name), Originals::Stay).await?;
            result = result
                .and(Err(problem).context(format_args!("{name} is now in {}", dir.display())));
            refusals += 1;
            if refusals >= REFUSALS_MAX {
                break;
            }
        }
        if !archived.is_empty() {
            tracing::info!(files = describe(&archived), "archived the WAL of an earlier primary");
        }
        result
    }
}

/// Returns false during an outage of the archive, in which every segment would be set aside.
async fn has_working_archiver(
    context: &NodeContext,
    server: &Server,
    timeline: u32,
) -> Result<bool, Problem> {
    let is_failing = context.rest.handle.files().is_archive_failing;
    Ok(!is_failing
        && server.archive_state(&timelines::name(timeline)).await? != ArchiveState::Waiting
        && !matches!(server.archiving().await?, Archiving::Off | Archiving::Waiting))
}

/// Offers one segment, and returns an error unless the archive has it afterwards.
async fn offer(
    context: &NodeContext,
    server: &Server,
    id: SegmentId,
    name: &str,
) -> Result<(), Problem> {
    // The former primary may have archived the segment at the same time.
    if let Err(problem) = server.archive_by_server(name, ARCHIVER_TIMEOUT).await
        && !progress::current(context).has(id)
        && !is_in_archive(context, server, (&server.wal().wal_dir(), name)).await
    {
        return Err(problem);
    }
    progress::update(context, |progress| progress.record_archived(id));
    Ok(())
}
