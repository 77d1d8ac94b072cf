//! Checks a restored backup before its recovery starts, and examines a recovery that has exited.
use std::time::Duration;

use super::archive::{Archive, setting};
use super::options::with_options;
use crate::node::NodeContext;
use crate::postgres::datadir::bootstrap_marker::RestoreRecord;
use crate::postgres::{Server, TOOL_TIMEOUT};
use surus_pure::operation::Report;
use surus_pure::postgres::format::controldata;
use surus_pure::postgres::guc::recovery_target::{PARAMETERS, Target};
use surus_pure::postgres::guc::settings::raised_arguments;
use surus_pure::postgres::restore::ancestry;
use surus_pure::postgres::restore::backup::Backup;
use surus_pure::postgres::restore::server_log::{
    advice, blames_data, ended_before_target, lacks_first_wal,
};
use surus_pure::postgres::wal::timeline_history;
use surus_pure::problem::{Problem, problem};

/// Reads the state of a backup on which PostgreSQL has not been started.
pub(crate) async fn read_backup(server: &Server) -> Result<Backup, Problem> {
    let program = server.tool("pg_controldata").env("TZ", "UTC0").arg("-D").arg(&server.data_dir);
    let text = program.timeout(TOOL_TIMEOUT).run().await?.stdout;
    Ok(Backup::new(&controldata::parse(&text)?, &text))
}

/// Records where a server that is started with `arguments` will end its recovery. Returns the
/// reason for rejecting the backup, if it is newer than the target. Precondition: the configuration
/// files are written.
///
/// # Errors
/// Returns an error if the settings cannot be read, or if recovery has no target and the archive
/// does not work. PostgreSQL would then promote the server at the end of the backup.
pub(crate) async fn check_before_start(
    server: &Server,
    arguments: &[String],
    record: &mut RestoreRecord,
) -> Result<Option<Problem>, Problem> {
    let exists = |name: &str| server.files().exists(&server.data_dir.join(name));
    let is_standby = exists("standby.signal")?;
    if !is_standby && !exists("recovery.signal")? {
        return Ok(None);
    }
    record.target = None;
    for name in PARAMETERS {
        let value = setting(server, arguments, name).await?;
        if !value.is_empty() {
            record.target = Some(Target { name: name.to_owned(), value });
        }
    }
    record.must_reach_end = record.target.is_none() && !is_standby;
    let archive = Archive::of(server, arguments).await?;
    let timeline = setting(server, arguments, "recovery_target_timeline").await?;
    if let Some(archive) = archive.as_ref().filter(|_| timeline == "latest") {
        Box::pin(server.bridge_skipped_timelines(&archive.command, Duration::MAX)).await?;
    }
    if let Some(archive) = archive.filter(|_| record.must_reach_end) {
        record.archived = archive.last_segment(&record.backup, &timeline).await?;
        if record.archived.is_none()
            && let Some(failure) = archive.failure(&record.backup).await?
        {
            return Err(problem!(
                "recovery would lose all changes after the backup (to accept that, set \
                 restore_command to /bin/false), because {failure}"
            ));
        }
    }
    server.write_restore_record(record).await?;
    Ok(record.target.as_ref().and_then(|target| record.backup.check(target).err()))
}

/// Returns true if the WAL has raised a limit such as `max_connections` above the value of the
/// latest start. PostgreSQL updates the control file, and then pauses or exits.
pub(super) async fn has_low_limits(server: &Server) -> Result<bool, Problem> {
    let options = server.files().read(&server.data_dir.join("postmaster.opts"))?;
    let given: Vec<String> = options.unwrap_or_default().split('"').map(str::to_owned).collect();
    let mut needed = server.control().await?.settings;
    if given.iter().any(|argument| argument == "--max_worker_processes=0") {
        // An isolated server has no workers. Recovery without hot standby does not need them.
        needed.remove("max_worker_processes");
    }
    let raised = raised_arguments(&given, &needed);
    if !raised.is_empty() {
        let raised = raised.join(" ");
        tracing::warn!("the WAL needs higher limits; restarting the recovery with {raised}");
    }
    Ok(!raised.is_empty())
}

/// Reports [`Report::Rejected`] if the restored data is the cause of `exit`.
///
/// # Errors
/// Returns an error in all other cases, in which recovery can continue after a repair.
pub(crate) async fn examine_exit(
    context: &NodeContext,
    server: &Server,
    exit: Problem,
) -> Result<Report, Problem> {
    let log = server.log().log_lines();
    if !blames_data(&log) {
        return Err(exit);
    }
    if has_low_limits(server).await? {
        return Ok(Report::LimitsTooLow);
    }
    let Some(record) = server.data().restore_record()? else { return Ok(Report::Rejected(exit)) };
    if let Some(why) = foreign_backup(server, &record.backup).await? {
        return Ok(Report::Rejected(with_options(context, why)));
    }
    let exists = |name: &str| server.files().exists(&server.data_dir.join(name));
    let (archive, recovers) =
        (Archive::of(server, &[]).await?, exists("recovery.signal")? || exists("standby.signal")?);
    if lacks_first_wal(&log) && (archive.is_none() || !recovers) {
        return Err(problem!(
            "the backup needs WAL from the archive; set restore_command in the method's \
             recovery_conf, and add `recovery_target: immediate` to restore only the backup"
        ));
    }
    if let Some(archive) = archive
        && let Some(failure) = archive.failure(&record.backup).await?
    {
        return Err(problem!("PostgreSQL exited during recovery, and {failure}"));
    }
    let why = match advice(&log, &record.backup, record.target.as_ref()) {
        Some(advice) => problem!("{}; {exit}", with_options(context, advice.into())),
        None => exit,
    };
    // Another restore would end at the same place, and the archive may still receive the target.
    if ended_before_target(&log) && is_last_bootstrap_method(context, server)? {
        return Err(why);
    }
    Ok(Report::Rejected(why))
}

fn is_last_bootstrap_method(context: &NodeContext, server: &Server) -> Result<bool, Problem> {
    let (config, marker) = (context.config(), server.data().bootstrap_marker()?);
    let last = config.bootstrap.as_ref().and_then(|section| section.methods.last());
    let is_last = last.zip(marker).is_some_and(|(last, marker)| last.name() == marker.method);
    Ok(is_last && context.restore().is_none())
}

/// Returns a rejection if the backup is not an ancestor of the timeline that recovery has tried to
/// follow. PostgreSQL keeps the history file of that timeline in pg_wal.
async fn foreign_backup(server: &Server, backup: &Backup) -> Result<Option<Problem>, Problem> {
    let wanted = setting(server, &[], "recovery_target_timeline").await?;
    let followed = match wanted.parse::<u32>() {
        Ok(1) => return Ok(ancestry::check(backup, 1, &[]).err()),
        Ok(timeline) => server.wal().history_text(timeline)?.map(|text| (timeline, text)),
        Err(_) if wanted == "latest" => {
            server.wal().newest_history()?.filter(|(timeline, _)| *timeline > backup.timeline)
        }
        Err(_) => None,
    };
    let Some((timeline, text)) = followed else { return Ok(None) };
    Ok(ancestry::check(backup, timeline, &timeline_history::parse(&text)?).err())
}
