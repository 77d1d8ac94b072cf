//! Waits for a new replica to catch up, and determines whether a failure is the copy's fault.
use std::rc::Rc;
use std::time::Duration;

use crate::node::health::monitor;
use crate::node::provision::progress;
use crate::node::standby::stalled_replay::{self, Obstacle, ReplayWatch};
use crate::node::standby::{foreign_history, repair};
use crate::node::standby_cluster::remote_choice;
use crate::node::{NodeContext, config_files, source};
use crate::os::clock;
use crate::postgres::Server;
use crate::progress::RunningStep;
use surus_pure::cluster::Millis;
use surus_pure::cluster::progress::{Measure, Step};
use surus_pure::cluster::standby_cluster::choice::Preference;
use surus_pure::cluster::standby_cluster::remote_slot::SlotVerdict;
use surus_pure::doctor::Finding;
use surus_pure::doctor::wal::build_stalled;
use surus_pure::node::standby::archive_bypass::RUNNING_RESTORE_MS_MAX;
use surus_pure::node::standby::catch_up::{Completion, Supply, patience_ms};
use surus_pure::node::standby::repair::{FailedCopy, Symptom};
use surus_pure::operation::{Report, Source, StartAs};
use surus_pure::postgres::format::controldata::Control;
use surus_pure::postgres::format::process_title::awaited_file;
use surus_pure::postgres::wal::lsn::Lsn;
use surus_pure::problem::{Problem, problem};

/// Bounds of the polling interval, which grows because replaying an archive can take long.
const POLL_MS_MIN: Millis = 20;
const POLL_MS_MAX: Millis = 500;

/// Waits until the new replica is built, as [`Completion`] defines it. There is no timeout except
/// the flow's delay. A restore_command that does not return also ends the wait, because it may
/// delay the replica on purpose, and otherwise only the `node` flow can bypass it. So does an
/// outdated target timeline, because a server is restarted for a new target only while it serves.
///
/// # Errors
/// Returns an error if PostgreSQL exits, or if the copy can never catch up with its upstream.
pub async fn watch_replay(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let (server, upstream) = (context.server()?, build_upstream(context));
    let restore_max = Duration::from_millis(RUNNING_RESTORE_MS_MAX);
    tokio::select! {
        built = until_built(context) => built?,
        _ = server.restore_command_hangs(restore_max) => {}
        () = Box::pin(foreign_history::until_target_is_outdated(context, &server)) => {}
        obstacle = Box::pin(until_stranded(context, upstream.as_ref())) => {
            let member = upstream.as_ref().map_or("", |source| &source.member);
            let reason = match obstacle {
                Stranded::Removed(segment) => format!(
                    "it has removed WAL segment {segment}, and no restore_command provides it"
                ),
                Stranded::Diverged(reason) => reason,
            };
            return Err(problem!("the new replica cannot catch up with {member}: {reason}"));
        }
    }
    progress::record_method_success(context);
    Ok(Report::Done)
}

fn build_upstream(context: &NodeContext) -> Option<Source> {
    let flows = context.flows.borrow();
    match flows.running_build() {
        Some((_, build)) => build.upstream.clone(),
        None => flows.cutover().and_then(|(_, flow)| flow.upstream().cloned()),
    }
}

async fn until_built(context: &Rc<NodeContext>) -> Result<(), Problem> {
    let (mut completion, started) = (Completion::default(), clock::now());
    let (step, mut first) = (RunningStep::begin(Step::Recovery), None);
    loop {
        monitor::poll(context, 0).await;
        if is_built(context, &mut completion) {
            return Ok(());
        }
        if let Some(sql) = &context.seen.borrow().server.sql {
            let first = *first.get_or_insert(sql.replay_lsn);
            let total = upstream_end(context).map_or(0, |end| end.since(first));
            step.observe(Measure::of_share(sql.replay_lsn.since(first), total));
        }
        if !context.seen.borrow().server.postmaster_alive {
            return Err("PostgreSQL exited before it started streaming".into());
        }
        let interval = (clock::now().saturating_sub(started) / 50).clamp(POLL_MS_MIN, POLL_MS_MAX);
        tokio::time::sleep(Duration::from_millis(interval)).await;
    }
}

fn upstream_end(context: &NodeContext) -> Option<Lsn> {
    let (view, upstream) = (context.view(), build_upstream(context)?);
    let reported = context.reports(&view).named(&upstream.member)?;
    reported.sql.as_ref().map(|sql| sql.position())
}

fn is_built(context: &NodeContext, completion: &mut Completion) -> bool {
    let supply = match build_upstream(context) {
        _ if context.config().tags.nostream() => Supply::NoStream,
        Some(_) => Supply::Stream,
        None => Supply::Archive,
    };
    let end = upstream_end(context);
    let seen = context.seen.borrow();
    seen.server.sql.as_ref().is_some_and(|sql| completion.observe(clock::now(), sql, supply, end))
}

/// The reason why a copy can never catch up.
enum Stranded {
    /// The upstream has removed the WAL segment with this name.
    Removed(String),
    Diverged(String),
}

/// Withdraws the finding about a stalled build when the wait ends or is canceled.
struct StallReport<'a>(&'a NodeContext);

impl StallReport<'_> {
    fn set(&self, finding: Option<Finding>) {
        self.0.seen.borrow_mut().server.failures.build_stalled = finding;
    }
}

impl Drop for StallReport<'_> {
    fn drop(&mut self) {
        self.set(None);
    }
}

/// Waits until the copy proves unable to catch up with `upstream`, and records that for
/// [`examine_copy`]. A stall with another cause is only reported.
async fn until_stranded(context: &Rc<NodeContext>, upstream: Option<&Source>) -> Stranded {
    let Some(source) = upstream else { return std::future::pending().await };
    let patience = patience_ms(context.since_last_transition());
    let (mut watch, report) = (ReplayWatch::default(), StallReport(context));
    let mut written = (Preference::default(), SlotVerdict::default());
    loop {
        tokio::time::sleep(stalled_replay::POLL_INTERVAL).await;
        if let Err(problem) = update_first_copy(context, source, &mut written).await {
            context.warn_once(&format!("could not update the new standby's upstream: {problem}"));
        }
        let found = watch.poll(context, source).await;
        report.set(None);
        let stranded = match found {
            Some((Obstacle::Removed(name), ms)) if ms >= patience => Stranded::Removed(name),
            Some((Obstacle::Diverged(why), ms)) if ms >= patience => Stranded::Diverged(why),
            Some((Obstacle::Other(problem), _)) => {
                report.set(Some(build_stalled(&source.member, &problem.to_string())));
                continue;
            }
            _ => continue,
        };
        repair::report(context, Symptom::CopyStranded);
        return stranded;
    }
}

/// Reloads the first copy of a standby cluster if the remote's host or slot differs from the
/// `written` one. Housekeeping changes no file while the cluster is being created.
async fn update_first_copy(
    context: &NodeContext,
    source: &Source,
    written: &mut (Preference, SlotVerdict),
) -> Result<(), Problem> {
    let current = {
        let hosts = &context.seen.borrow().remote_hosts;
        (hosts.preference.clone(), hosts.slot.verdict())
    };
    let server = context.server()?;
    if context.is_bootstrapping() && current != *written && server.held.alive().is_some() {
        let upstream = Some(source.clone());
        let files = Box::pin(config_files::files(context, &server, Some(&upstream))).await?;
        server.reload_with(&files).await?;
        *written = current;
    }
    Ok(())
}

/// Waits until a new replica that accepts no connections yet proves to lack a WAL segment, and
/// returns its name. Without the upstream's confirmation this takes ten minutes.
pub(crate) async fn missing_segment(
    context: &Rc<NodeContext>,
    server: &Server,
    start_as: &StartAs,
) -> String {
    let upstream = match start_as {
        StartAs::Standby { source } => source.as_ref(),
        StartAs::Primary { .. } | StartAs::Restored { .. } => None,
    };
    let timed_out = async {
        loop {
            let segment = server.wait_for_missing_segment().await;
            if !is_inaccessible(context, server, upstream).await {
                return segment;
            }
        }
    };
    // These futures are large, and would otherwise be part of every start's stack frame.
    tokio::select! {
        segment = Box::pin(timed_out) => segment,
        Stranded::Removed(segment) = Box::pin(until_stranded(context, upstream)) => segment,
    }
}

/// Returns true if `upstream` is still the leader or the remote server, but the login fails. It may
/// have the missing WAL, and another copy could not stream from it either.
async fn is_inaccessible(
    context: &Rc<NodeContext>,
    server: &Server,
    upstream: Option<&Source>,
) -> bool {
    let leads = |source: &Source| context.view().cluster.leader() == Some(source.member.as_str());
    let Some(source) = upstream.filter(|it| it.is_remote() || leads(it)) else { return false };
    let Ok(source) = remote_choice::resolve(context, source.clone()).await else { return true };
    let Ok(remote) = source::replication_remote(context, &source).await else { return true };
    server.probe(&remote).await.is_err()
}

/// Determines whether the copied data is the reason that PostgreSQL does not run or catch up. This
/// relies on the files that PostgreSQL leaves behind, because its messages may be localized or sent
/// to the logging collector.
///
/// # Errors
/// Returns an error if the data directory cannot be inspected, which implies nothing about the
/// data.
pub async fn examine_copy(context: &NodeContext) -> Result<Report, Problem> {
    Ok(Report::Examined(observe_copy(context).await?.fault()))
}

async fn observe_copy(context: &NodeContext) -> Result<FailedCopy, Problem> {
    if repair::findings(context).stranded.is_some() {
        repair::report(context, Symptom::CopyExamined);
        return Ok(FailedCopy::Stranded);
    }
    let server = context.server()?;
    let found = server.inspect().await?;
    let view = context.view();
    let cluster = view.cluster.system_identifier();
    let ours = |control: &Control| cluster.is_none_or(|it| it == control.system_identifier);
    let Some(control) = found.control.filter(|control| found.major.is_some() && ours(control))
    else {
        return Ok(FailedCopy::Invalid);
    };
    if found.postmaster.is_some() {
        let doing = server.startup_activity().await.unwrap_or_default();
        let (is_primary, awaits_wal) = (found.running_as_primary, awaited_file(&doing).is_some());
        return Ok(FailedCopy::Running { is_primary, awaits_wal });
    }
    // PostgreSQL writes this file after it has its port, memory and libraries, immediately before
    // it reads the data.
    let options = server.data_dir.join("postmaster.opts");
    let has_read = server.files().exists(&options)?;
    let label = found.backup_label.as_ref();
    let has_diverged = has_read && server.diverges_from_newest_timeline(&control, label)?;
    server.files().remove(&options)?;
    Ok(if has_read { FailedCopy::ExitedInRecovery { has_diverged } } else { FailedCopy::NotRead })
}

#[cfg(test)]
mod tests;
