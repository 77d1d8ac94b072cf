//! The parts of a comparison that apply only in a current or former standby cluster.
//!
//! Two sites assign timeline IDs independently. If both are promoted at the same LSN, even their
//! history files are equal, and only the WAL shows that they have diverged.
use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::node::{NodeContext, remote_choice, source};
use crate::postgres::Server;
use surus_pure::cluster::standby::repair::{is_under_repair, may_be_timeline_of_other_site};
use surus_pure::operation::{Report, Source};
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::position::replay_limit;
use surus_pure::postgres::wal::timeline_history::{Lineage, timeline_collision};
use surus_pure::problem::{Problem, problem};

/// The time for which one comparison waits for the repair of the standby leader. The flow's
/// timeout is longer.
const REPAIR_WAIT: Duration = Duration::from_secs(20);

/// Waits while the standby leader is under repair. A stopped server gets a report instead, so that
/// it starts and serves reads.
///
/// # Errors
/// Returns an error if the repair continues, after which the flow repeats the comparison.
pub(super) async fn await_repair(context: &NodeContext) -> Result<Option<Report>, Problem> {
    let repaired_leader = || {
        let view = context.view();
        let leader = context.reports(&view).named(view.cluster.leader()?)?;
        let follows = context.dynamic().standby_cluster.is_some();
        (follows && is_under_repair(leader)).then(|| leader.name.clone())
    };
    let started = Instant::now();
    while let Some(leader) = repaired_leader() {
        if !context.seen.borrow().server.postmaster_alive || started.elapsed() > REPAIR_WAIT {
            return undecided(context, &leader).map(Some);
        }
        context.until_view_changes(Duration::from_secs(1)).await;
    }
    Ok(None)
}

/// Returns the result of a comparison that must wait for `member`. A stopped server is compared
/// again after its start.
pub(super) fn undecided(context: &NodeContext, member: &str) -> Result<Report, Problem> {
    let primary = context.dynamic().standby_cluster.as_ref().map_or("primary", |_| "remote server");
    let because = format!("keeping the local data until {member} follows the {primary}");
    match context.seen.borrow().server.postmaster_alive {
        true => Err(problem!("{because}")),
        false => Ok(Report::Diverged { yes: false, because }),
    }
}

/// Returns the local timeline and the end of its WAL.
async fn local_position(context: &NodeContext, server: &Server) -> Result<(u32, Lsn), Problem> {
    // The control file of a running standby dates from its last restartpoint.
    let running = context.seen.borrow().server.sql.as_ref().map(|it| (it.timeline, it.replay_lsn));
    Ok(server.control().await?.position().max(running.unwrap_or_default()))
}

/// Like [`collision`], after the promotion of a standby cluster. This node may have received a
/// timeline from the other site that the promoted leader never saw.
pub(super) async fn former_collision(
    context: &Rc<NodeContext>,
    server: &Server,
    (source, lineage): (&Source, &Lineage),
) -> Result<Option<String>, Problem> {
    let (timeline, _) = local_position(context, server).await?;
    let history = server.own_history(timeline)?.unwrap_or_default();
    if !may_be_timeline_of_other_site(&context.view().cluster, &history) {
        return Ok(None);
    }
    collision(context, server, (source, lineage)).await
}

/// Describes how the local timeline differs from the source's timeline with the same ID.
pub(super) async fn collision(
    context: &Rc<NodeContext>,
    server: &Server,
    (source, lineage): (&Source, &Lineage),
) -> Result<Option<String>, Problem> {
    let (timeline, end) = local_position(context, server).await?;
    let found = timeline_collision(timeline, server.own_history(timeline)?.as_deref(), lineage);
    if found.is_some() {
        return Ok(found);
    }
    if source.is_remote() && timeline == lineage.timeline {
        if let Some(conflict) = server.was_second_primary(lineage, |_, _| true).await? {
            return Ok(Some(conflict));
        }
        // A standby is never ahead of its primary. The first query preceded the local position.
        if end > lineage.position {
            let now = server.lineage(&source::replication_remote(context, source).await?).await?;
            let limit = replay_limit(now.position, server.control().await?.wal_segment_bytes);
            if now.timeline == timeline && end > limit {
                let at = now.position;
                return Ok(Some(format!(
                    "the remote writes at {at} on timeline {timeline}, but the local WAL extends to {end}"
                )));
            }
        }
    }
    let mut same = has_same_wal(context, server, (source, Some(lineage)), timeline).await;
    // A leader that was just copied has no older WAL, but the remote may have it.
    let dynamic = context.dynamic();
    if let Some(section) = dynamic.standby_cluster.as_ref().filter(|_| same.is_none())
        && let Some(hosts) = section.host.as_deref().filter(|_| !source.is_remote())
        && !context.seen.borrow().server.sql.as_ref().is_some_and(|it| it.streams_on(timeline))
    {
        let remote = Source::remote(hosts, section.port.unwrap_or(5432), None);
        let asking = has_same_wal(context, server, (&remote, None), timeline);
        same = tokio::time::timeout(Duration::from_secs(5), asking).await.ok().flatten();
    }
    let text = format!("both sites have a timeline {timeline}, but their WAL differs");
    Ok((same == Some(false)).then_some(text))
}

/// Returns `None` if the WAL could not be compared, which leaves the decision to the history files.
async fn has_same_wal(
    context: &Rc<NodeContext>,
    server: &Server,
    (source, lineage): (&Source, Option<&Lineage>),
    timeline: u32,
) -> Option<bool> {
    let compare = async {
        let source = remote_choice::resolve(context, source.clone()).await?;
        let lineage = match lineage {
            Some(lineage) => lineage.clone(),
            None => server.lineage(&source::replication_remote(context, &source).await?).await?,
        };
        let session = source::rewind_session(&context.postgresql()?, &source).await?;
        server.has_same_wal(&session, &lineage, timeline).await
    };
    let log = |problem: &Problem| tracing::debug!(%problem, "could not compare the WAL");
    compare.await.inspect_err(log).ok().flatten()
}
