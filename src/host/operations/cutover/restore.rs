//! The steps of a restore around the `bootstrap` flow, which restores and recovers the backup.
use std::rc::Rc;

use surus_pure::cluster::cutover::purpose::{Findings, Purpose};
use surus_pure::cluster::cutover::{Restore, Restored, Step};
use surus_pure::config::CommandOption;
use surus_pure::config::section::restore;
use surus_pure::doctor::preflight::{self as findings, Action};
use surus_pure::node::cutover_files::Goal;
use surus_pure::operation::Assignment;
use surus_pure::operation::{Report, StopMode};
use surus_pure::postgres::restore::disk_space::writable_bytes;
use surus_pure::problem::{Problem, problem};
use surus_pure::quoting::CommandLine;

use super::directories::arrange;
use super::{dropped_table, lost_rows, record, trial};
use crate::node::provision::preflight::{self, PlannedCopy};
use crate::node::standby::foreign_history;
use crate::node::state::context::NodeContext;
use crate::operations::bootstrap::Mode;
use crate::operations::{bootstrap, inspect, recovery_target, start_stop};
use crate::os::procfs::blocking;
use crate::postgres::provision::tablespaces::waldir_of;
use crate::storage::durable::reserve;

pub(super) async fn check(context: &Rc<NodeContext>, job: &Restore) -> Result<Report, Problem> {
    let (config, server) = (context.config(), context.server()?);
    let method = restore::method(&config, &context.settings(), job)?;
    for command in [method.command.as_str()].into_iter().chain(config.restore.check.as_deref()) {
        if let Some(shown) = server.script(command)?.missing() {
            return Err(problem!(
                "`{shown}` does not exist or is not executable on {}",
                config.name
            ));
        }
    }
    if preflight::is_serving(context) {
        preflight::for_running(context, Action::Restart).await.result()?;
        trial::check_rules(context, &server).await?;
    }
    // A mount point inside the data directory would move with it, and could not be moved back.
    let mounts = server.obstacles_to_removal().await;
    findings::Report::new(Action::Copy { replaces: true }, &mounts).result()?;
    server.ensure_exclusive().await?;
    let source = context.flows.borrow().upstream_in_use().flatten();
    let copy = PlannedCopy::survey(context, &server, source.as_ref()).await?;
    match copy.lack_of_space(job.overwrite).await {
        Some(problem) if job.overwrite => Err(problem),
        Some(problem) => Err(problem!("{problem}; or let --overwrite delete this replica's data")),
        None => Ok(Report::Done),
    }
}

pub(super) async fn set_aside(
    context: &Rc<NodeContext>,
    part: &Assignment,
    job: &Restore,
) -> Result<Report, Problem> {
    let server = context.server()?;
    server.kill_orphaned_commands().await?;
    let waldir = waldir_of(&CommandOption::arguments(&context.postgresql()?.basebackup));
    let (saver, id) = (server.clone(), part.id);
    blocking(move || saver.save_member_files(id, waldir.as_deref())).await??;
    // A method that updates the files in place would delete the hidden entries.
    let can_reuse = restore::keeps_data(&context.config(), job)
        && !server.has_hidden_entries(&server.data_dir)?;
    let goal = Goal::MakeRoom { overwrite: job.overwrite, can_reuse };
    arrange(context, (&part.job, part.id), goal).await?;
    inspect::inspect_and_record(context).await.map(|_| Report::Done)
}

/// Runs `work`, but ends it and everything that writes the restored data if a disk becomes full.
pub(crate) async fn while_space_remains(
    context: &Rc<NodeContext>,
    work: impl Future<Output = Result<Report, Problem>>,
) -> Result<Report, Problem> {
    let server = context.server()?;
    let problem = tokio::select! {
        problem = server.until_disk_is_full(writable_bytes) => problem,
        result = work => match server.check_disks(writable_bytes).await {
            Ok(_) => return result,
            Err(problem) => problem,
        },
    };
    // If a process cannot be ended here, the deletion of the restored data reports that.
    server.kill_bootstrap_method().await.ok();
    if !matches!(server.postmaster_handle().await, Ok(None)) {
        start_stop::stop(context, StopMode::Immediate).await.ok();
    }
    let state_dir = context.config().raft.data_dir.clone();
    blocking(move || reserve::make_room(&state_dir)).await.ok();
    Err(problem)
}

/// Like [`start_isolated`], but also checks that the data can serve as the primary.
pub(crate) async fn start_checked(
    context: &Rc<NodeContext>,
    mode: &Mode,
) -> Result<Report, Problem> {
    Box::pin(trial::start_as_primary(context)).await?;
    Box::pin(start_isolated(context, mode)).await?;
    trial::open_sessions(&context.server()?).await.map(|()| Report::Done)
}

pub(super) async fn start_isolated(
    context: &Rc<NodeContext>,
    mode: &Mode,
) -> Result<Report, Problem> {
    let started = match bootstrap::start_restored(context, mode, 0, "").await? {
        Report::Done => recovery_target::await_recovery(context).await?,
        other => other,
    };
    match started {
        Report::Done => Ok(Report::Done),
        Report::Rejected(why) => Err(why),
        _ => Err("the restored server has not finished its recovery".into()),
    }
}

/// Keeps the result of the restore's purpose for [`announce`]. It is not journaled, because it
/// has names from the databases.
pub(super) async fn examine(
    context: &Rc<NodeContext>,
    part: &Assignment,
    job: &Restore,
) -> Result<Report, Problem> {
    let server = context.server()?;
    let findings = match job.purpose.as_deref() {
        Some(Purpose::BeforeDrop(wanted)) => {
            Findings::Table(dropped_table::examine(context, wanted).await?)
        }
        Some(Purpose::Lost(lost)) => {
            Findings::LostRows(lost_rows::export(&server, (part.id, job.timeline), *lost).await?)
        }
        None => return Ok(Report::Done),
    };
    let mut record =
        server.data().restore_record()?.ok_or("the record of the restore is missing")?;
    record.findings = Some(Box::new(findings));
    server.write_restore_record(&record).await.map(|()| Report::Done)
}

/// Records the result. A drill follows the cluster's timeline, but a restore after the loss of the
/// cluster follows the latest one, so a foreign timeline fails the drill.
pub(super) async fn announce(
    context: &Rc<NodeContext>,
    part: &Assignment,
    job: &Restore,
) -> Result<Report, Problem> {
    let server = context.server()?;
    let end = recovery_target::recovery_end(&server).await?;
    let (cleaner, timeline) = (server.clone(), job.timeline);
    server.held.changing(move || cleaner.unstage_wal(timeline)).await??;
    if job.is_drill
        && let Some(found) = foreign_history::found_by_drill(context, end.timeline)
    {
        let problem = format!("the backup was restored, but {}; {}", found.sentence, found.remedy);
        return record(context, part, Step::Failed { problem }).await;
    }
    let at = &server.connection;
    let psql = CommandLine::new("psql").option("-h", &at.host).option("-p", at.port);
    let is_reported = job.is_drill && context.view().cluster.keeps_drill_reports();
    let known = server.data().restore_record()?.unwrap_or_default();
    let restored = Restored {
        timeline: end.timeline,
        reached: end.reached,
        last_commit: context.seen.borrow().last_restored_commit.clone(),
        psql: psql.option("-U", &at.user).option("-d", &at.database).to_string(),
        findings: known.findings,
        last_lines: known.check_output.filter(|_| is_reported),
    };
    record(context, part, Step::Restored(restored)).await
}

pub(super) async fn move_back(
    context: &Rc<NodeContext>,
    part: &Assignment,
) -> Result<Report, Problem> {
    let server = context.server()?;
    server.kill_orphaned_commands().await?;
    arrange(context, (&part.job, part.id), Goal::Return { timeline: part.timeline }).await?;
    blocking(move || server.forget_member_files()).await?;
    inspect::inspect_and_record(context).await.map(|_| Report::Done)
}
