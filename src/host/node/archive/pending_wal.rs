//! Archives the WAL that a former primary has not archived yet, before its data directory is
//! changed.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::os::clock;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::recovery::timelines::Archiving;
use crate::postgres::wal::archive_pending::{Handed, Originals};
use surus_pure::cluster::Millis;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::postgres::guc::recovery::setting_in;
use surus_pure::postgres::guc::settings::parameter_text;
use surus_pure::postgres::state::Role;
use surus_pure::problem::{Problem, problem};

/// Total timeout for archiving all files. The remainder is retained in a separate directory, so
/// that a faulty archive cannot keep a node out of service.
pub const HAND_OVER_MAX: Duration = Duration::from_secs(60);
/// The same timeout while there is no leader. This node may have the only data that can lead, so
/// its start must not wait for a hanging archive.
const HAND_OVER_ALONE_MAX: Duration = Duration::from_secs(3);
/// Timeout without a leader for archiving and for copying the files that the archive does not
/// accept.
const KEEP_ALONE_MAX: Duration = Duration::from_secs(5);
/// Time that one attempt to archive retained files may spend on rejected files. The archive may
/// already have them, and other files are queued behind them.
const REFUSED_MAX: Duration = Duration::from_secs(10);
/// Interval between attempts to archive retained WAL.
const OFFER_PAUSE_MS: Millis = 10_000;
/// Backoff after archive_library rejects a file. PostgreSQL archives no other WAL while it retries
/// a failing file.
const LIBRARY_PAUSE_MS: Millis = 600_000;

/// Returns the completed segments that this stopped server has not archived and that have no
/// archive status file.
///
/// # Errors
/// Returns an error if this cannot be determined.
pub async fn without_note(context: &NodeContext, server: &Server) -> Result<Vec<String>, Problem> {
    let looks = server.clone();
    let found = blocking(move || looks.segments_without_note()).await??;
    if found.is_empty() || server.hold_postmaster().await?.is_some() {
        return Ok(Vec::new());
    }
    // A standby's segments are archived by its primary.
    let data = server.inspect().await?.data;
    let was_primary = matches!(data, DataDirectory::Present { was_primary: true, .. });
    let waits = was_primary && archive(context, server).await != Archiving::Off;
    Ok(if waits { found } else { Vec::new() })
}

/// Archives the pending WAL and retains any file that the archive rejects. Call this before a
/// stopped server is rewound, started as a standby, moved or removed. Archiving is limited to
/// `at_most`.
///
/// # Errors
/// Returns an error if WAL could be neither archived nor retained.
pub async fn hand_over(
    context: &NodeContext,
    server: &Server,
    at_most: Duration,
) -> Result<(), Problem> {
    hand_over_or_keep(context, server, at_most, Originals::Stay, || Ok(())).await
}

/// Like [`archive_pending`], for a data directory that is about to be removed. Archiving can take a
/// long time, so `may_remove` is called afterwards, before any file is moved out of the data
/// directory.
///
/// # Errors
/// Returns an error if WAL could be neither archived nor retained, or if the data directory may no
/// longer be removed.
pub async fn hand_over_all(
    context: &NodeContext,
    server: &Server,
    may_go: impl Fn() -> Result<(), Problem>,
) -> Result<(), Problem> {
    hand_over_or_keep(context, server, HAND_OVER_MAX, Originals::Go, may_go).await
}

/// Like [`archive_pending`], for use while there is no leader. This node may have the only data
/// that can lead, and would then archive the WAL itself. An unavailable archive or a lack of space
/// for copies therefore does not prevent the start.
pub async fn hand_over_alone(context: &NodeContext, server: &Server) {
    let handed =
        tokio::time::timeout(KEEP_ALONE_MAX, hand_over(context, server, HAND_OVER_ALONE_MAX));
    let handed = handed
        .await
        .unwrap_or_else(|_| Err("timed out because too much WAL is waiting to be archived".into()));
    if let Err(problem) = handed {
        tracing::error!(
            %problem,
            "could not archive or retain pending WAL; starting anyway because there is no leader; \
             if another node becomes leader, the archive may lack this WAL"
        );
    }
}

async fn hand_over_or_keep(
    context: &NodeContext,
    server: &Server,
    at_most: Duration,
    originals: Originals,
    may_go: impl Fn() -> Result<(), Problem>,
) -> Result<(), Problem> {
    let lost = without_note(context, server).await?;
    if !lost.is_empty() {
        tracing::info!(segments = lost.len(), "recreating missing archive status files");
        let notes = server.clone();
        server.held.changing(move || notes.note_waiting(&lost)).await??;
    }
    let looks = server.clone();
    let waiting = blocking(move || looks.waiting_for_archive()).await??;
    if waiting.is_empty() || server.hold_postmaster().await?.is_some() {
        return Ok(());
    }
    let handed = match archive(context, server).await {
        Archiving::Off => return Ok(()),
        Archiving::Command(command) => {
            let files = waiting.len();
            tracing::info!(files, "archiving the WAL that this server has not archived yet");
            server.hand_to_archive(&command, waiting, at_most).await?
        }
        Archiving::Library | Archiving::Waiting => left_to_library(waiting),
    };
    if handed.left.is_empty() {
        return Ok(());
    }
    may_go()?;
    let place = server.keep_unarchived(&handed.left, originals).await?;
    tracing::warn!(
        files = ?handed.left,
        place = %place.display(),
        problem = handed.problem,
        "could not archive this WAL, and no other node will archive it; it is retained in the \
         given directory and will be retried"
    );
    let offer_at = &mut context.seen.borrow_mut().upkeep.offer_at;
    // A running attempt schedules the next one when it finishes.
    if *offer_at != Millis::MAX {
        *offer_at = clock::now() + OFFER_PAUSE_MS;
    }
    Ok(())
}

/// Only a running primary can call its archive library. History files are left in place, because
/// each leader archives those of its ancestor timelines.
fn left_to_library(waiting: Vec<String>) -> Handed {
    let left = waiting.into_iter().filter(|name| !name.ends_with(".history")).collect();
    let problem = String::from("archive_library will archive it once this member is the leader");
    Handed { left, problem, ..Handed::default() }
}

/// Returns the archiving configuration that currently applies to a primary, because a primary wrote
/// the pending WAL. The files may still contain an older setting. As in PostgreSQL, a value from
/// ALTER SYSTEM overrides Surus's, which may be a command that archives nothing.
async fn archive(context: &NodeContext, server: &Server) -> Archiving {
    match configured_archive(context, server).await {
        Ok(archive) => archive,
        // The configuration is unknown, so retain the pending WAL rather than lose it.
        Err(problem) => {
            tracing::warn!(%problem, "could not determine this server's archiving configuration");
            Archiving::Command(String::from("false"))
        }
    }
}

async fn configured_archive(context: &NodeContext, server: &Server) -> Result<Archiving, Problem> {
    let own = server.auto_conf().await?;
    let settings = context.settings().in_role(Role::Primary);
    let given = |name: &str| {
        setting_in(&own, name).or_else(|| parameter_text(name, settings.parameter(name)?))
    };
    if let Some(library) = given("archive_library")
        && !library.is_empty()
    {
        return Ok(Archiving::Library);
    }
    let archives = given("archive_mode").is_some_and(is_on);
    let command = match given("archive_command").filter(|_| archives) {
        None => server.archive_command().await?,
        command => command,
    };
    Ok(command.map_or(Archiving::Off, Archiving::Command))
}

fn is_on(mode: String) -> bool {
    ["on", "always", "true", "yes", "1"].contains(&mode.to_lowercase().as_str())
}

/// Starts an attempt to archive the retained WAL in the background. Called by housekeeping; returns
/// immediately.
pub fn keep_offering(context: &Rc<NodeContext>) {
    let Ok(server) = context.server() else { return };
    let now = clock::now();
    if now < context.seen.borrow().upkeep.offer_at {
        return;
    }
    context.seen.borrow_mut().upkeep.offer_at = Millis::MAX;
    let context = context.clone();
    actix::spawn(async move {
        if let Err(problem) = offer(&context, &server).await {
            let told = format!("could not archive retained WAL: {problem}");
            context.warn_once(&told);
        }
        context.seen.borrow_mut().upkeep.offer_at = clock::now() + OFFER_PAUSE_MS;
    });
}

async fn offer(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    let poll = server.clone();
    if blocking(move || poll.kept_for_archive()).await??.is_empty() {
        return Ok(());
    }
    let archiving = archive(context, server).await;
    let refused_max = match archiving {
        Archiving::Off => return Ok(()),
        Archiving::Library if !leads(context) => {
            return Err(problem!(
                "archive_library will archive the files in {} once this member is the leader; \
                 alternatively, copy them to the archive and remove them from that directory",
                server.unarchived_dir().display()
            ));
        }
        Archiving::Library if clock::now() < context.seen.borrow().upkeep.library_at => {
            return Ok(());
        }
        Archiving::Library => Duration::ZERO,
        _ => REFUSED_MAX,
    };
    let mut last = std::mem::take(&mut context.seen.borrow_mut().upkeep.refused_last);
    let handed = server.offer_kept(&archiving, refused_max, &mut last).await;
    context.seen.borrow_mut().upkeep.refused_last = last;
    let handed = handed?;
    if archiving == Archiving::Library && !handed.left.is_empty() {
        context.seen.borrow_mut().upkeep.library_at = clock::now() + LIBRARY_PAUSE_MS;
    }
    if !handed.archived.is_empty() {
        tracing::info!(files = ?handed.archived, "archived retained WAL");
    }
    match handed.left.len() {
        0 => Ok(()),
        left => Err(problem!(
            "{left} files in {} are not in the archive: {}",
            server.unarchived_dir().display(),
            handed.problem
        )),
    }
}

/// Returns true if the local PostgreSQL archiver is active. A standby leaves all archiving to the
/// leader.
fn leads(context: &NodeContext) -> bool {
    let seen = context.seen.borrow();
    context.view().lease.held && seen.server.sql.as_ref().is_some_and(|sql| !sql.in_recovery)
}

#[cfg(test)]
mod tests;
