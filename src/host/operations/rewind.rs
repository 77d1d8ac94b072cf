//! Compares the local WAL with a source's timeline history.
mod delayed;
pub(super) mod other_site;

use std::rc::Rc;
use std::time::Duration;

use super::propose::propose;
use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::node::health::{monitor, second_primary};
use crate::node::provision::free_space;
use crate::node::source;
use crate::node::standby::repair;
use crate::node::standby_cluster::remote_choice::narrowed;
use crate::node::standby_cluster::remote_monitor;
use crate::os::clock;
use crate::postgres::Server;
use surus_pure::cluster::divergence::{Collision, Counterpart, HistoryComparison, decide};
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::cluster::failover::data_loss::{Found, Loss, divergence_point};
use surus_pure::cluster::standby_cluster::remote::leader_lacks_timeline;
use surus_pure::cluster::state::command::Command;
use surus_pure::node::standby::recovery::{is_ready, may_rejoin};
use surus_pure::node::standby::repair::Symptom;
use surus_pure::operation::{Report, Source, StartAs};
use surus_pure::postgres::state::PgState;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::postgres::wal::timeline_history::{Divergence, Lineage, Switch, passed_fork};
use surus_pure::problem::{Problem, ResultExt, problem};
use surus_pure::view::View;

/// Maximum interval between checks of a server that is not ready for the comparison.
const WAIT_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for counting the commits that the leader lacks and recording them in the Raft log. The
/// rejoin continues without that record.
const REPORT_MAX: Duration = Duration::from_secs(8);
/// Limit for the last attempt to count the loss, immediately before pg_rewind removes the WAL.
const LAST_REPORT_MAX: Duration = Duration::from_secs(120);

/// Waits until the source has left recovery, then compares the local WAL with the source's history.
/// There is no timeout; the flow's delay cancels the operation.
///
/// # Errors
/// Returns an error if the source does not respond or no longer leads, the standby leader is behind
/// this node, or there is not enough free space for the required pg_rewind. None of these implies
/// divergence.
pub async fn check_divergence(
    context: &Rc<NodeContext>,
    mut source: Source,
) -> Result<Report, Problem> {
    let server = context.server()?;
    if source.is_remote() {
        let facts = remote_monitor::must_be_same_cluster(context).await?;
        if !other_site::may_repair_from(context, &server, &facts).await? {
            let because = "the remote is itself a standby and is not used as a repair source";
            return Ok(Report::Diverged { yes: false, because: because.into() });
        }
        source = narrowed(source, &facts);
    } else if let Some(report) = other_site::await_repair(context).await? {
        return Ok(report);
    }
    await_crash_recovery(context, &server).await?;
    leader_is_ready(context, &source).await?;
    let remote = source::replication_remote(context, &source).await?;
    let lineage = server.lineage(&remote).await?;
    let follows = context.dynamic().standby_cluster.is_some();
    let ours = context.seen.borrow().server.sql.as_ref().map_or(0, |sql| sql.timeline);
    wait_for_standby_leader(context, &source, (lineage.timeline, ours))?;
    let local = server.local_wal(&lineage, replayed(context, &lineage).await?).await?;
    let collision = collision(context, &server, (&source, &lineage), false).await?.evidence();
    let (is_another, view) = (collision.is_some(), context.view());
    let named = |name| context.reports(&view).named(name);
    let (report, leader) = (named(&source.member), view.cluster.leader().and_then(named));
    let counterpart = match source.is_remote() {
        true => Counterpart::Remote,
        false => Counterpart::Member { report, leader, in_standby_cluster: follows },
    };
    let Some(divergence) = decide(&local, collision, (counterpart, &lineage)) else {
        return other_site::undecided(context, &source.member);
    };
    let because = &divergence.because;
    match divergence.yes {
        true => tracing::info!("the local WAL has diverged from the leader's history: {because}"),
        false => tracing::debug!("the local WAL is part of the leader's history: {because}"),
    }
    let keeps_delay =
        delayed::keep_delay(context, &server, (&remote, &lineage), &local, divergence.yes);
    let skips_restartpoint = Box::pin(keeps_delay).await? && !is_another;
    // A crashed primary that can follow without a rewind is the evidence that nothing was lost.
    let crashed = if divergence.yes { None } else { repair::findings(context).crashed };
    let crashed_on = crashed.and_then(|crash| crash.timeline);
    repair::report(context, Symptom::HistoryCompared { skips_restartpoint });
    if (divergence.yes || crashed_on.is_some()) && !follows && !source.is_remote() {
        report_loss(context, &server, (&lineage, is_another), crashed_on, REPORT_MAX).await;
    }
    if divergence.yes {
        // Ignore a failure here. The check is enforced before pg_rewind, after pending WAL has been
        // archived.
        free_space::for_wal(context, &server, (&source, &lineage)).await.ok();
        free_space::for_rewind(context, &server).await?;
    }
    publish_blocked_upstream(context, &source, &divergence);
    Ok(Report::Diverged { yes: divergence.yes, because: divergence.because })
}

/// Remembers the timeline of a crashed primary that is started without an upstream. The start
/// overwrites that state in the control file.
pub(super) async fn remember_crashed_primary(context: &NodeContext, start_as: &StartAs) {
    let found = match (start_as, context.server()) {
        (StartAs::Standby { source: None }, Ok(server)) => {
            server.inspect().await.or_unknown("check whether the primary has crashed")
        }
        _ => None,
    };
    let control = found.filter(|found| found.backup_label.is_none()).and_then(|it| it.control);
    let crashed = control.filter(|control| control.out_of_recovery() && !control.clean());
    if let Some(control) = crashed {
        repair::report(context, Symptom::CrashedPrimary { timeline: control.position().0 });
    }
}

/// Publishes why this standby is not following, because a pause suspends automatic rewinds.
fn publish_blocked_upstream(context: &NodeContext, source: &Source, found: &Divergence) {
    let waits = found.yes && !source.is_remote() && context.view().cluster.is_paused();
    let upstream = waits.then_some((&*source.member, &*found.because));
    context.seen.borrow_mut().remarks.set_blocked_upstream(upstream);
}

/// Describes the timeline ID collision that forbids pg_rewind, if there is one.
///
/// # Errors
/// Returns an error if that is unknown.
pub(super) async fn timeline_collision(
    context: &Rc<NodeContext>,
    server: &Server,
    (source, lineage): (&Source, &Lineage),
) -> Result<Option<String>, Problem> {
    let verdict = collision(context, server, (source, lineage), true).await?;
    if verdict != HistoryComparison::Unknown {
        return Ok(verdict.evidence());
    }
    match source::rewind_session(&context.postgresql()?, source).await {
        // pg_rewind uses the same login, so it fails before it changes anything.
        Err(refusal) if !refusal.is_transient() => Ok(None),
        Err(refusal) => Err(refusal.into()),
        Ok(_) => Err("could not compare the WAL with the source; see the daemon's log".into()),
    }
}

/// Collects the observations for [`Collision::verdict`].
async fn collision(
    context: &Rc<NodeContext>,
    server: &Server,
    (source, lineage): (&Source, &Lineage),
    is_rewinding: bool,
) -> Result<HistoryComparison<String>, Problem> {
    let (view, control) = (context.view(), server.control().await?);
    // The control file of a running standby dates from its last restartpoint.
    let running = context.seen.borrow().server.sql.as_ref().map(|it| (it.timeline, it.replay_lsn));
    let (timeline, end) = control.position().max(running.unwrap_or_default());
    let lineage = &match source.is_remote() && end > lineage.position {
        true => server.lineage(&source::replication_remote(context, source).await?).await?,
        false => lineage.clone(),
    };
    let (own, led_on) = (context.config(), context.flows.borrow().led_on());
    let has_led =
        |on: u32, history: &[Switch]| view.cluster.has_led(&own.name, history, on == led_on);
    let concurrent_writes = server.was_second_primary(lineage, has_led).await?;
    let source_writes = source.is_remote()
        || concurrent_writes.is_some() && writes_on(context, server, (source, lineage)).await?;
    let (history, copy) = (server.own_history(timeline)?, context.seen.borrow().local_copy.id);
    let mut known = context.seen.borrow().server.contradictions.clone();
    // A stopped server is not polled, so it has not adopted the latest findings.
    let report = context.reports(&view).named(&source.member);
    known.ahead.extend(report.iter().flat_map(|it| it.contradictions.ahead.clone()));
    let is_disputed = is_rewinding && known.disputes(copy, timeline);
    let observed = Collision {
        cluster: &view.cluster,
        in_standby_cluster: context.dynamic().standby_cluster.is_some(),
        source: (!source.is_remote()).then_some(source.member.as_str()),
        lineage,
        source_beside_on: reported_sql(&view, source).map_or(0, |sql| sql.beside_on),
        source_writes,
        timeline,
        history: history.as_deref(),
        end,
        segment_bytes: control.wal_segment_bytes,
        concurrent_writes,
        is_disputed,
    };
    if let Some(timeline) = observed.written_beside_leader() {
        second_primary::record(context, timeline).await;
    }
    let same_wal = match observed.needs_wal() {
        true => other_site::compare_wal(context, server, (source, lineage), timeline).await,
        false => Ok(None),
    };
    if let Err(problem) = &same_wal {
        context.warn_once(&format!("could not compare the WAL with the source: {problem}"));
    }
    Ok(observed.verdict(&same_wal))
}

/// Returns true if the source writes on this timeline. Otherwise it received it from this node.
async fn writes_on(
    context: &Rc<NodeContext>,
    server: &Server,
    (source, lineage): (&Source, &Lineage),
) -> Result<bool, Problem> {
    let view = context.view();
    if let Some(sql) = context.reports(&view).named(&source.member).and_then(|it| it.sql.as_ref()) {
        return Ok(sql.writes_on(lineage.timeline));
    }
    let remote = source::replication_remote(context, source).await?;
    Ok(server.probe(&remote).await?.accepts_writes)
}

/// Returns the latest SQL facts of the source, or `None` while its PostgreSQL is not responding.
/// The report may have expired, so use the facts only as a reason to reject the source.
pub(super) fn reported_sql<'a>(view: &'a View, source: &Source) -> Option<&'a SqlFacts> {
    let report = view.facts.values().find(|report| report.facts.name == source.member);
    report.and_then(|report| report.facts.sql.as_ref())
}

/// Records in the Raft log how much local WAL the leader lacks, before that WAL is discarded.
/// Otherwise the cluster knows only what the former leader last reported. `is_another` means that
/// the leader has a different timeline with the same ID. `timeline` defaults to the current one.
async fn report_loss(
    context: &Rc<NodeContext>,
    server: &Server,
    (leader, is_another): (&Lineage, bool),
    timeline: Option<u32>,
    limit: Duration,
) {
    let reporting = try_report_loss(context, server, (leader, is_another), timeline);
    match tokio::time::timeout(limit, reporting).await {
        Ok(Ok(())) => {}
        Ok(Err(problem)) => {
            context.warn_once(&format!(
                "could not determine how much WAL the leader lacks: {problem}"
            ));
        }
        Err(_) => context.warn_once("timed out determining how much WAL the leader lacks"),
    }
}

/// Counts the commits that pg_rewind is about to discard, unless the cluster has recorded them. The
/// first attempt, during the comparison, has a short time limit.
pub(super) async fn ensure_loss_reported(
    context: &Rc<NodeContext>,
    server: &Server,
    (source, leader): (&Source, &Lineage),
) -> Result<(), Problem> {
    if source.is_remote() || context.dynamic().standby_cluster.is_some() {
        return Ok(());
    }
    let timeline = server.control().await?.position().0;
    let left = divergence_point(timeline, server.own_history(timeline)?.as_deref(), leader, false);
    let is_counted = |loss: &Loss| Some(loss.left) == left && loss.found.is_some();
    if !context.view().cluster.losses.iter().any(is_counted) {
        report_loss(context, server, (leader, false), None, LAST_REPORT_MAX).await;
    }
    Ok(())
}

async fn try_report_loss(
    context: &Rc<NodeContext>,
    server: &Server,
    (leader, is_another): (&Lineage, bool),
    timeline: Option<u32>,
) -> Result<(), Problem> {
    // The control file of a running standby dates from its last restartpoint.
    let running = context.seen.borrow().server.sql.as_ref().map_or(0, |sql| sql.timeline);
    let timeline = timeline.unwrap_or(server.control().await?.position().0.max(running));
    let ours = server.own_history(timeline)?;
    let Some(left) = divergence_point(timeline, ours.as_deref(), leader, is_another) else {
        return Ok(());
    };
    // A timeline's files contain no WAL from before its start.
    let began =
        ours.and_then(|history| history.last().copied()).map_or(left.at, |parent| parent.at);
    let (end, commits) = server.wal_from(timeline, began.max(left.at)).await?;
    // WAL that ends before the fork, as after a revert to a snapshot, does not show what was lost.
    if end == left.at
        && let Some(bytes) = server.segment_bytes().await?
        && !server.read_wal((left.timeline, bytes), move |wal| wal.reaches(end)).await?
        && server.stored_position().await?.1 < end
    {
        return Ok(());
    }
    let found = Some(Found { member: context.config().name.clone(), commits });
    let loss = Loss { at: clock::wall(), left, bytes: end.since(left.at), found };
    if context.view().cluster.check_loss(&loss).is_ok() {
        let unrecorded = format!("could not record that {loss}");
        propose(context, Command::NoteLoss { loss }).await.context(unrecorded)?;
    }
    Ok(())
}

/// Returns the timeline and replay LSN of the local server, if it is a running standby.
async fn replayed(context: &NodeContext, source: &Lineage) -> Result<Option<(u32, Lsn)>, Problem> {
    let sql = context.seen.borrow().server.sql.clone().filter(|sql| sql.in_recovery);
    let Some(sql) = sql else { return Ok(None) };
    let theirs = (source.timeline, source.history.as_slice());
    let is_past = |timeline| passed_fork((timeline, &[]), sql.replay_lsn, theirs).is_some();
    let replay = monitor::replay_timeline::find(context, &sql, is_past).await?;
    Ok(Some((replay.timeline, sql.replay_lsn)))
}

/// Rejects the comparison while the standby leader can still receive this node's timeline.
fn wait_for_standby_leader(
    context: &NodeContext,
    source: &Source,
    (theirs, ours): (u32, u32),
) -> Result<(), Problem> {
    let (view, dynamic) = (context.view(), context.dynamic());
    let leader = view.cluster.leader();
    let report = view.facts.values().find(|report| Some(report.facts.name.as_str()) == leader);
    let remote = report.and_then(|report| report.facts.remote.as_deref());
    let polled = (remote, view.cluster.system_identifier());
    let section = dynamic.standby_cluster.as_ref();
    if !source.is_remote() && leader_lacks_timeline(section, polled, (theirs, ours)) {
        return Err(problem!(
            "{} is still on timeline {theirs}, but this node is on timeline {ours}",
            source.member
        ));
    }
    Ok(())
}

/// Waits until the leader is ready. A source that is not the leader is compared without waiting.
///
/// # Errors
/// Returns an error if the source stops being the leader, because it is then the wrong server to
/// compare with.
async fn leader_is_ready(context: &NodeContext, source: &Source) -> Result<(), Problem> {
    let follows = context.dynamic().standby_cluster.is_some();
    let ready = || {
        let view = context.view();
        context.reports(&view).named(&source.member).is_some_and(|facts| is_ready(facts, follows))
    };
    let leads = || context.view().cluster.leader() == Some(source.member.as_str());
    if !leads() {
        return Ok(());
    }
    while !ready() {
        if !leads() {
            return Err(problem!("{} is no longer the leader", source.member));
        }
        context.until_view_changes(WAIT_INTERVAL).await;
    }
    Ok(())
}

/// Waits until a rejoin with `source` can begin. There is no timeout; the flow's delay cancels the
/// operation.
pub(super) async fn await_leader(context: &NodeContext, source: Source) -> Result<Report, Problem> {
    let may_begin = || {
        let (view, follows) = (context.view(), context.dynamic().standby_cluster.is_some());
        context.reports(&view).named(&source.member).is_some_and(|it| may_rejoin(it, follows))
    };
    if context.view().cluster.leader() == Some(source.member.as_str()) {
        while !may_begin() {
            context.until_view_changes(WAIT_INTERVAL).await;
        }
    }
    Ok(Report::Done)
}

/// Waits while a former primary is in crash recovery. The end of its WAL is unknown until then, so
/// it would count as diverged, and pg_rewind would have to repeat that recovery.
async fn await_crash_recovery(context: &Rc<NodeContext>, server: &Server) -> Result<(), Problem> {
    while context.pg_state() == PgState::Starting
        && server.control_summary().await?.out_of_recovery()
    {
        tokio::time::sleep(WAIT_INTERVAL).await;
        monitor::poll(context, 0).await;
    }
    Ok(())
}

#[cfg(test)]
mod second_primary_tests;
#[cfg(test)]
mod tests;
