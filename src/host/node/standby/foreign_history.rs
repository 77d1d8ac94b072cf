//! Detects timeline history files of other servers and keeps a standby from following them, by the
//! rules in [`surus_pure::node::standby::recovery_timeline`].
use std::rc::Rc;
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::node::config_files::StartLimits;
use crate::node::standby::check::Check;
use crate::node::standby::repair;
use crate::node::task::Scope;
use crate::os::clock;
use crate::postgres::Server;
use crate::postgres::conf::files::ConfFiles;
use crate::postgres::recovery::timelines::name;
use surus_pure::backoff::{Backoff, Limits};
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::Phase;
use surus_pure::cluster::facts::sql::SqlFacts;
use surus_pure::doctor::Finding;
use surus_pure::doctor::wal::foreign_history;
use surus_pure::node::standby::recovery_timeline::{
    Known, Target, foreign_before, is_outdated, last_reachable,
};
use surus_pure::node::standby::repair::Symptom;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::problem::Problem;

/// Timeouts for one run of restore_command: before a start with an upstream, before a start that
/// an election may be waiting for, and in the background.
const START_TIMEOUT: Duration = Duration::from_secs(5);
const URGENT_START_TIMEOUT: Duration = Duration::from_secs(2);
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between checks of the archive while neither the server nor the timeline changes.
const CHECK_INTERVAL_MS: Millis = 30_000;
/// The delays while a standby waits for the history of the leader's timeline.
const HISTORY_DELAYS: Limits = Limits { first_ms: 500, longest_ms: CHECK_INTERVAL_MS };
/// The interval at which a replica build compares its fixed target with the cluster's timeline.
const BUILD_INTERVAL: Duration = Duration::from_secs(1);
const ARCHIVE: &str = "the WAL archive";
const SETTINGS_QUERY: &str = "SELECT pg_catalog.current_setting('recovery_target_timeline'), \
    pg_catalog.current_setting('restore_command')";

/// Returns the limits with which a standby that is about to start follows no foreign timeline.
/// `command` is its restore_command, if it starts with one.
pub(crate) async fn limits_at_start(
    context: &NodeContext,
    server: &Server,
    command: Option<String>,
    has_upstream: bool,
) -> StartLimits {
    let timeout = if has_upstream { START_TIMEOUT } else { URGENT_START_TIMEOUT };
    // The future is large, and would otherwise be part of every start's stack frame.
    let find = |command| Box::pin(find_target(context, server, command, timeout));
    let mut found = find(command.as_deref()).await;
    let collides = matches!(&found, Ok(Some((_, target))) if target.collides());
    match &found {
        Ok(Some((_, target))) => finding(target).iter().for_each(log),
        Ok(None) => {}
        Err(problem) => {
            context.warn_once(&format!("could not check the timeline history files: {problem}"));
        }
    }
    if collides || found.is_err() && command.is_some() {
        found = find(None).await;
    }
    let fixed = match found {
        Ok(None) => Box::pin(target_before_fork(context, server, command.as_deref())).await,
        found => found.ok().flatten().and_then(|(_, target)| target.fixed()),
    };
    if let Some(timeline) = fixed {
        tracing::info!("starting PostgreSQL with recovery_target_timeline = {timeline}");
    }
    StartLimits { without_archive: collides, last_timeline: fixed }
}

/// Waits until the cluster is on a later timeline than the fixed target of the running server. If
/// the server follows `latest`, this never completes.
pub(crate) async fn until_target_is_outdated(context: &NodeContext, server: &Server) {
    let fixed = loop {
        tokio::time::sleep(BUILD_INTERVAL).await;
        // A new copy accepts no connections until it is consistent.
        match recovery_settings(server).await {
            Ok((Some(fixed), _)) => break fixed,
            Ok((None, _)) => return std::future::pending().await,
            Err(problem) => tracing::debug!(%problem, "could not read the target timeline"),
        }
    };
    while !known(context, 0).is_some_and(|known| is_outdated(fixed, &known)) {
        tokio::time::sleep(BUILD_INTERVAL).await;
    }
}

/// Returns the running server's fixed target timeline and its restore_command, if it has them.
async fn recovery_settings(server: &Server) -> Result<(Option<u32>, Option<String>), Problem> {
    let rows = server.session("Surus timelines").await?.rows(SETTINGS_QUERY).await?;
    let row = rows.first().ok_or("PostgreSQL did not report its recovery settings")?;
    let command = row.get(1).filter(|command| !command.is_empty()).map(str::to_owned);
    Ok((row.get(0).and_then(|text| text.parse().ok()), command))
}

/// Returns the restore_command that `files` set, unless it is empty.
pub(crate) fn command_in(files: &ConfFiles) -> Option<String> {
    let command = setting_in(files.postgresql_conf.as_deref()?, "restore_command")?;
    (!command.is_empty()).then_some(command)
}

/// Returns the target with which a standby cluster's diverged member can start, so that it serves
/// reads and can be promoted or reinitialized. The archive is read only after a failed start.
async fn target_before_fork(
    context: &NodeContext,
    server: &Server,
    command: Option<&str>,
) -> Option<u32> {
    let phase = context.seen.borrow().phase();
    let has_failed = context.seen.borrow().server.failures.start.is_some();
    // A new copy that has diverged is replaced instead.
    if !has_failed || matches!(phase, Phase::Building | Phase::Initialising) {
        return None;
    }
    context.dynamic().standby_cluster.as_ref()?;
    let position = server.control_summary().await.or_unknown("read the control file")?.position();
    let found = server.histories_from(position.0, command, BACKGROUND_TIMEOUT).await;
    last_reachable(position, &found.or_unknown("check the timeline history files")?)
}

/// Returns the cluster's knowledge and the resulting target, or `None` if the cluster cannot
/// distinguish its own timelines from others.
async fn find_target(
    context: &NodeContext,
    server: &Server,
    command: Option<&str>,
    timeout: Duration,
) -> Result<Option<(Known, Target)>, Problem> {
    if known(context, u32::MAX).is_none() {
        return Ok(None);
    }
    let control = server.control_summary().await?;
    let own = control.timeline.max(control.min_recovery_timeline);
    let found = server.histories_from(own, command, timeout).await?;
    let local_wal = server.timeline_reachable_from(control.position()).await?;
    // Read the cluster state last, because a leader may have started a timeline meanwhile.
    Ok(known(context, local_wal.max(own)).map(|known| {
        let target = known.target(own, &found);
        (known, target)
    }))
}

fn known(context: &NodeContext, local_wal: u32) -> Option<Known> {
    let (view, dynamic, seen) = (context.view(), context.dynamic(), context.seen.borrow());
    let leader = view.cluster.leader().and_then(|name| context.reports(&view).named(name));
    let remote = seen.remote.as_ref().or_else(|| leader?.remote.as_deref());
    Known::of((&view.cluster, &dynamic), leader, remote, local_wal)
}

fn finding(target: &Target) -> Option<Finding> {
    // A server that starts now ignores an older history, so the operator need not remove it.
    let harmful = || target.foreign.iter().filter(|it| it.timeline >= target.timeline);
    let names: Vec<String> = harmful().map(|it| name(it.timeline)).collect();
    let is_archived = harmful().any(|history| history.is_archived);
    let place = if is_archived { ARCHIVE } else { "pg_wal" };
    (!names.is_empty()).then(|| foreign_history(&names.join(" "), place))
}

/// Returns the finding for the foreign timelines that the recovery of a drill has found, given the
/// timeline that it has `started`.
pub(crate) fn found_by_drill(context: &NodeContext, started: u32) -> Option<Finding> {
    let (known, reserved) = (known(context, 0), context.view().cluster.timeline);
    let names: Vec<String> = foreign_before(started, known.as_ref(), reserved).map(name).collect();
    (!names.is_empty()).then(|| foreign_history(&names.join(" "), ARCHIVE))
}

fn log(finding: &Finding) {
    tracing::warn!("{}; {}", finding.sentence, finding.remedy);
}

/// Checks a server in service after each start or timeline change, and periodically.
#[derive(Default)]
pub(crate) struct TimelineCheck {
    /// The server's start time and the cluster's timeline at the last check.
    checked: Option<(String, u32)>,
    due_at: Millis,
    history_backoff: Backoff,
}

impl Check for TimelineCheck {
    const SCOPE: Scope = Scope::Epoch;

    fn is_due(&self, context: &NodeContext) -> bool {
        subject(context).is_some_and(|(sql, timeline)| {
            self.checked != Some((sql.postmaster_start_time, timeline))
                || clock::now() >= self.due_at
        })
    }

    async fn run(&mut self, context: &Rc<NodeContext>) -> Result<(), Problem> {
        let Some((sql, timeline)) = subject(context) else { return Ok(()) };
        let current = Some((sql.postmaster_start_time.clone(), timeline));
        let result = check(context, &sql).await.unwrap_or_else(|problem| {
            tracing::debug!(%problem, "could not check the timeline history files");
            None
        });
        if self.checked != current {
            self.history_backoff.record_success();
        }
        (self.checked, self.due_at) = (current, clock::now() + CHECK_INTERVAL_MS);
        let Some((running, target)) = result.filter(|_| sql.in_recovery) else { return Ok(()) };
        let repair = repair::report(context, Symptom::TargetTimeline { running, target: &target });
        // The history of the leader's new timeline is about to arrive.
        if repair.is_none() && running.is_some() && target.timeline < timeline {
            self.history_backoff.record_failure(clock::now(), HISTORY_DELAYS, 0);
            self.due_at = self.history_backoff.due_at();
        }
        Ok(())
    }
}

/// Returns the facts of a server in service and the cluster's timeline, if that is confirmed.
fn subject(context: &NodeContext) -> Option<(SqlFacts, u32)> {
    let timeline = known(context, 0).filter(|known| known.is_confirmed)?.timeline;
    let seen = context.seen.borrow();
    Some((seen.server.sql.clone().filter(|_| seen.phase().serves())?, timeline))
}

/// Updates the finding. Returns the server's fixed target timeline, if any, and the right target.
async fn check(
    context: &NodeContext,
    sql: &SqlFacts,
) -> Result<Option<(Option<u32>, Target)>, Problem> {
    let server = context.server()?;
    let (running, command) = recovery_settings(&server).await?;
    let command = if sql.in_recovery { command } else { context.configured_restore_command() };
    let found = find_target(context, &server, command.as_deref(), BACKGROUND_TIMEOUT).await;
    let found = found.or_unknown("check the timeline history files").flatten();
    let Some((_, target)) = found.filter(|(known, _)| known.is_confirmed) else { return Ok(None) };
    let (new, failures) = (finding(&target), &mut context.seen.borrow_mut().server.failures);
    new.iter().filter(|_| new != failures.foreign_history).for_each(log);
    context.rest.handle.files().has_foreign_timeline = new.is_some();
    failures.foreign_history = new;
    Ok(Some((running, target)))
}
