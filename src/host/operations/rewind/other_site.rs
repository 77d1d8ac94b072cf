//! The parts of a comparison that apply only in a current or former standby cluster.
use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::node::standby_cluster::remote_choice;
use crate::node::{NodeContext, source};
use crate::postgres::Server;
use surus_pure::cluster::facts::RemoteFacts;
use surus_pure::cluster::standby_cluster::repair::{is_repair_source, is_under_repair};
use surus_pure::operation::{Report, Source};
use surus_pure::postgres::wal::timeline_history::Lineage;
use surus_pure::problem::{Problem, problem};

/// The time for which one comparison waits for the repair of the standby leader. The flow's
/// timeout is longer.
const REPAIR_WAIT: Duration = Duration::from_secs(20);

/// Returns true if the local data may be rewound to the polled `remote`.
///
/// # Errors
/// Returns an error if the control file cannot be read.
pub(crate) async fn may_repair_from(
    context: &NodeContext,
    server: &Server,
    remote: &RemoteFacts,
) -> Result<bool, Problem> {
    let stored = server.control().await?.position().0;
    // The control file of a running standby dates from its last restartpoint.
    let running = context.seen.borrow().server.sql.as_ref().map_or(0, |sql| sql.timeline);
    Ok(is_repair_source(&context.view().cluster, remote, stored.max(running)))
}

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

/// Compares a WAL record of `timeline` with the source. Returns `None` if there is none to compare.
pub(super) async fn compare_wal(
    context: &Rc<NodeContext>,
    server: &Server,
    (source, lineage): (&Source, &Lineage),
    timeline: u32,
) -> Result<Option<bool>, Problem> {
    let same = has_same_wal(context, server, (source, Some(lineage)), timeline).await;
    // A leader that was just copied has no older WAL, but the remote may have it.
    let dynamic = context.dynamic();
    if let Some(section) = dynamic.standby_cluster.as_ref().filter(|_| !matches!(same, Ok(Some(_))))
        && let Some(hosts) = section.host.as_deref().filter(|_| !source.is_remote())
        && !context.seen.borrow().server.sql.as_ref().is_some_and(|it| it.streams_on(timeline))
    {
        let remote = Source::remote(hosts, section.port.unwrap_or(5432), None);
        let asking = has_same_wal(context, server, (&remote, None), timeline);
        if let Ok(found @ Ok(Some(_))) = tokio::time::timeout(Duration::from_secs(5), asking).await
        {
            return found;
        }
    }
    same
}

async fn has_same_wal(
    context: &Rc<NodeContext>,
    server: &Server,
    (source, lineage): (&Source, Option<&Lineage>),
    timeline: u32,
) -> Result<Option<bool>, Problem> {
    let source = remote_choice::resolve(context, source.clone()).await?;
    let lineage = match lineage {
        Some(lineage) => lineage.clone(),
        None => server.lineage(&source::replication_remote(context, &source).await?).await?,
    };
    let session = source::rewind_session(&context.postgresql()?, &source).await?;
    server.has_same_wal(&session, &lineage, timeline).await
}
