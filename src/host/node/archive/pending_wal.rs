//! Archives a former primary's unarchived WAL before its data directory is changed.
use std::time::Duration;

use super::progress;
use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::wal::archive_history::Archiving;
use crate::postgres::wal::archive_pending::{ArchiveOutcome, Originals, Preservation};
use crate::postgres::wal::archive_status::Listing;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::cluster::failover::movable_wal::shared_until;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::postgres::guc::settings::parameter_text;
use surus_pure::postgres::state::Role;
use surus_pure::postgres::wal::archiving::disposition::{self, Disposition};
use surus_pure::postgres::wal::archiving::segments::SegmentId;
use surus_pure::problem::{Problem, ResultExt};

/// Total timeout for archiving all files. The remainder is retained in a separate directory, so
/// that a faulty archive cannot keep a node out of service.
pub const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(60);
/// The same timeout while there is no leader. This node may have the only data that can lead, so
/// its start must not wait for a hanging archive.
const LEADERLESS_ARCHIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout without a leader for archiving and for copying the files that the archive rejects.
const LEADERLESS_TOTAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of pending files up to which copies cost less than finding out which can be moved.
const COPIED_FILES_MAX: usize = 8;

/// Returns this stopped server's completed, unarchived segments that have no archive status file.
///
/// # Errors
/// Returns an error if this cannot be determined.
pub async fn segments_without_status(
    context: &NodeContext,
    server: &Server,
) -> Result<Vec<String>, Problem> {
    Ok(list_stopped(context, server).await?.without_status(&progress::current(context)))
}

/// Lists the WAL of a stopped server. The list is empty if its status files must stay unchanged.
async fn list_stopped(context: &NodeContext, server: &Server) -> Result<Listing, Problem> {
    let mut listing = server.list_wal(disposition::Role::FormerPrimary, None).await?;
    listing.directory.archives_in_recovery = archives_in_recovery(context, server).await;
    let progress = progress::current(context);
    let has_lost = !listing.without_status(&progress).is_empty();
    if !has_lost && listing.with(&progress, Disposition::MarkArchived).is_empty() {
        return Ok(listing);
    }
    if server.postmaster_handle().await?.is_some()
        || archive(context, server).await == Archiving::Off
    {
        listing.directory.files.clear();
    } else if has_lost {
        // A standby's segments are archived by its primary.
        let data = server.inspect().await?.data;
        if !matches!(data, DataDirectory::Present { was_primary: true, .. }) {
            listing.directory.role = disposition::Role::Standby;
        }
    }
    Ok(listing)
}

/// Archives the pending WAL for up to `at_most` and retains any file that the archive rejects. Call
/// this before a stopped server is rewound, started as a standby, moved or removed.
///
/// # Errors
/// Returns an error if WAL could be neither archived nor retained.
pub async fn archive_pending(
    context: &NodeContext,
    server: &Server,
    at_most: Duration,
) -> Result<(), Problem> {
    archive_or_retain(context, server, at_most, Originals::Stay, || Ok(())).await
}

/// Like [`archive_pending`], for a data directory about to be removed. Archiving can take a long
/// time, so `may_remove` is called afterwards, before any file is moved out of the directory.
///
/// # Errors
/// Returns an error if WAL could be neither archived nor retained, or if the data directory may no
/// longer be removed.
pub async fn archive_pending_before_removal(
    context: &NodeContext,
    server: &Server,
    may_remove: impl Fn() -> Result<(), Problem>,
) -> Result<(), Problem> {
    archive_or_retain(context, server, ARCHIVE_TIMEOUT, Originals::Go, may_remove).await
}

/// Like [`archive_pending`], for use while there is no leader. This node may have the only data
/// that can lead, and would then archive the WAL itself. An unavailable archive or a lack of space
/// for copies therefore does not prevent the start.
pub async fn archive_pending_without_leader(context: &NodeContext, server: &Server) {
    let outcome = tokio::time::timeout(
        LEADERLESS_TOTAL_TIMEOUT,
        archive_pending(context, server, LEADERLESS_ARCHIVE_TIMEOUT),
    );
    let outcome = outcome
        .await
        .unwrap_or_else(|_| Err("timed out because too much WAL is waiting to be archived".into()));
    if let Err(problem) = outcome {
        tracing::error!(
            "could not archive or retain pending WAL: {problem}; starting anyway because there is \
             no leader; if another node becomes leader, the archive may lack this WAL"
        );
    }
}

/// Archives the segment with the shutdown checkpoint of a demoted primary, which PostgreSQL does not
/// archive. The other site may need it to take over.
///
/// # Errors
/// Returns an error if the segment was not archived. It is then retained if possible.
pub(crate) async fn archive_last_segment(
    context: &NodeContext,
    server: &Server,
    name: &str,
) -> Result<(), Problem> {
    let has_host = context.dynamic().standby_cluster.as_ref().is_some_and(|it| it.host.is_some());
    let archived = match archive(context, server).await {
        Archiving::Off => return Ok(()),
        // Only a running server can call the library, and the other site has streamed the segment.
        Archiving::Library if has_host => return Ok(()),
        // A resumed flow must not offer the segment twice.
        _ if server.is_archived_on_request(name).await? => return Ok(()),
        Archiving::Library => Err("a stopped server cannot call archive_library".into()),
        Archiving::Command(command) if !command.is_empty() => {
            server.archive_last_segment(&command, name).await
        }
        Archiving::Command(_) | Archiving::Waiting => Err("archive_command is empty".into()),
    };
    if archived.is_ok() {
        tracing::info!(file = name, "archived the WAL file that contains the shutdown checkpoint");
    } else {
        server.preserve_unarchived(&[name.to_owned()], Originals::Stay).await?;
    }
    report_unarchived(context, server).await;
    archived.context(format_args!(
        "could not archive {name}, which is retained in {} and will be retried",
        server.wal().unarchived_dir().display()
    ))
}

async fn archive_or_retain(
    context: &NodeContext,
    server: &Server,
    at_most: Duration,
    originals: Originals,
    may_remove: impl Fn() -> Result<(), Problem>,
) -> Result<(), Problem> {
    if server.data().is_unaccepted_restore()? {
        return Ok(());
    }
    progress::record_stopped(context, server).await.or_unknown("record the archived WAL");
    let listing = list_stopped(context, server).await?;
    server.update_status_files(&listing, &progress::current(context)).await?;
    let reader = server.clone();
    let waiting = blocking(move || reader.wal().waiting_for_archive()).await??;
    if waiting.is_empty() || server.postmaster_handle().await?.is_some() {
        return Ok(());
    }
    let has_backlog = waiting.len() > COPIED_FILES_MAX && originals == Originals::Stay;
    let first_needed = if has_backlog { first_needed(context, server).await } else { None };
    let how = Preservation { originals, first_needed };
    let outcome = match archive(context, server).await {
        Archiving::Off => return Ok(()),
        Archiving::Command(command) => {
            let files = waiting.len();
            tracing::info!(files, "archiving the WAL that this server has not archived yet");
            server.archive_waiting(&command, waiting, at_most, &how).await?
        }
        Archiving::Library | Archiving::Waiting => left_to_library(waiting),
    };
    if listing.is_described_by(&progress::current(context)) {
        let names = outcome.archived.iter();
        let archived = names.filter_map(|name| SegmentId::parse(name, listing.segment_bytes));
        progress::update(context, |it| archived.for_each(|id| it.record_archived(id)));
    }
    if outcome.left.is_empty() {
        report_unarchived(context, server).await;
        return Ok(());
    }
    may_remove()?;
    let dir = server.preserve_backlog(&outcome.left, &how).await?;
    let (files, dir) = (describe(&outcome.left), dir.display());
    match outcome.problem.as_str() {
        "" => {
            tracing::info!(files, %dir, "retained the remaining WAL to archive it in the background")
        }
        problem => tracing::warn!(
            files,
            %dir,
            problem,
            "could not archive this WAL; it is retained in the given directory and will be retried"
        ),
    }
    Ok(())
}

/// Returns the oldest segment that must stay in pg_wal, or `None` if all must.
async fn first_needed(context: &NodeContext, server: &Server) -> Option<String> {
    let shared_until = |timeline| {
        let view = context.view();
        let name = view.cluster.leader().filter(|name| *name != view.own_name)?;
        let leader = context.reports(&view).named(name).and_then(|facts| facts.sql.as_ref());
        shared_until(timeline, &view.cluster.history, leader)
    };
    server.first_needed_segment(shared_until).await.unwrap_or_else(|problem| {
        tracing::info!(%problem, "could not determine which WAL can be moved instead of copied");
        None
    })
}

/// Returns a short description of a list of files, for a log message.
pub(super) fn describe(names: &[String]) -> String {
    match names {
        [first, _, .., last] => format!("{} files from {first} to {last}", names.len()),
        _ => names.join(", "),
    }
}

/// Only a running primary can call its archive library. History files are left in place, because
/// each leader archives those of its ancestor timelines.
fn left_to_library(waiting: Vec<String>) -> ArchiveOutcome {
    let left = waiting.into_iter().filter(|name| !name.ends_with(".history")).collect();
    let problem = String::from("archive_library will archive it once this member is the leader");
    ArchiveOutcome { left, problem, ..ArchiveOutcome::default() }
}

/// Returns the archiving configuration that currently applies to a primary, because a primary wrote
/// the pending WAL. The files may still contain an older setting. As in PostgreSQL, a value from
/// ALTER SYSTEM overrides Surus's, which may be a command that archives nothing.
pub(super) async fn archive(context: &NodeContext, server: &Server) -> Archiving {
    match configured_archive(context, server).await {
        Ok(archive) => archive,
        // The configuration is unknown, so retain the pending WAL rather than lose it.
        Err(problem) => {
            tracing::warn!("could not determine this server's archiving configuration: {problem}");
            Archiving::Command(String::from("false"))
        }
    }
}

/// Returns the value that ALTER SYSTEM or Surus gives to a parameter of a primary, if any.
pub(super) async fn primary_setting(
    context: &NodeContext,
    server: &Server,
    name: &str,
) -> Result<Option<String>, Problem> {
    let own = server.auto_conf().await?;
    let settings = context.settings().in_role(Role::Primary);
    Ok(setting_in(&own, name).or_else(|| parameter_text(name, settings.parameter(name)?)))
}

async fn configured_archive(context: &NodeContext, server: &Server) -> Result<Archiving, Problem> {
    let given = |name: &'static str| primary_setting(context, server, name);
    if given("archive_library").await?.is_some_and(|library| !library.is_empty()) {
        return Ok(Archiving::Library);
    }
    let archives = given("archive_mode").await?.is_some_and(is_on);
    let command = match given("archive_command").await?.filter(|_| archives) {
        None => server.archive_command().await?,
        command => command,
    };
    Ok(command.map_or(Archiving::Off, Archiving::Command))
}

/// Returns true if archive_mode is `always`, so that each member may have its own archive.
pub(super) async fn archives_in_recovery(context: &NodeContext, server: &Server) -> bool {
    // If the settings are unreadable, nothing is archived or removed.
    let mode = primary_setting(context, server, "archive_mode").await;
    mode.map_or(true, |mode| mode.is_some_and(|mode| mode.eq_ignore_ascii_case("always")))
}

fn is_on(mode: String) -> bool {
    ["on", "always", "true", "yes", "1"].contains(&mode.to_lowercase().as_str())
}

/// Tells the other members which segments are retained or are waiting in a stopped primary's pg_wal.
pub(crate) async fn report_unarchived(context: &NodeContext, server: &Server) {
    let is_running = || context.seen.borrow().server.postmaster_alive;
    let (reader, was_running) = (server.clone(), is_running());
    let list = move || -> Result<Vec<String>, Problem> {
        let mut names = reader.preserved_files()?;
        if !was_running && !reader.files().exists(&reader.data_dir.join("standby.signal"))? {
            names.extend(reader.wal().waiting_for_archive()?);
        }
        names.retain(|name| !name.contains('.'));
        Ok(names)
    };
    if !was_running {
        progress::record_stopped(context, server).await.or_unknown("record the archived WAL");
    }
    let found = blocking(list).await.and_then(|found| found);
    let Some(mut segments) = found.or_unknown("list the unarchived WAL") else { return };
    // Status files can remain from a time when archive_mode was on.
    if !segments.is_empty() && configured_archive(context, server).await == Ok(Archiving::Off) {
        segments.clear();
    }
    if is_running() == was_running {
        context.report_unarchived(&segments);
    }
}

#[cfg(test)]
mod tests;
