//! Checks before the start of a primary that it still has all WAL that it wrote. The rules are in
//! [`surus_pure::cluster::failover::lost_wal`].
use std::time::Duration;

use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::node::config_files::kept_restore_command;
use crate::os::clock;
use crate::postgres::Server;
use surus_pure::cluster::failover::lost_wal::{Evidence, behind_archive};
use surus_pure::consensus::io::Input;
use surus_pure::node::running_flows::previous_node_state;
use surus_pure::node::start::archive_check::PrimaryStart;
use surus_pure::problem::{Problem, ResultExt};

/// The interval at which a member is asked for its report.
const ASK_INTERVAL: Duration = Duration::from_millis(20);
/// The longest time for which the archive delays a start.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// Compares the WAL of the stopped primary with the members' reports and with the archive. An
/// archive that cannot be read does not prevent the start.
///
/// # Errors
/// Returns an error if WAL is missing or cannot be read.
pub(super) async fn check(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    check_reports(context, server).await?;
    let start = PrimaryStart {
        leads: Evidence::of(&context.view()).leads(),
        came_from: previous_node_state(&context.flows.borrow()),
        has_served: context.seen.borrow().called.role.is_some(),
    };
    if !start.needs_archive_check() {
        return Ok(());
    }
    let search = Box::pin(later_archived_file(context, server));
    let found = tokio::time::timeout(ARCHIVE_TIMEOUT, search).await;
    let found = found.unwrap_or_else(|_| Err("restore_command timed out".into()));
    let later = found.or_unknown("check whether the archive has later WAL").flatten();
    later.map_or(Ok(()), |file| Err(behind_archive(&file)))
}

async fn later_archived_file(
    context: &NodeContext,
    server: &Server,
) -> Result<Option<String>, Problem> {
    let (config, dynamic) = (context.postgresql()?, context.dynamic());
    let kept = kept_restore_command(context, &config, &dynamic)?;
    let command = match context.configured_restore_command().or(kept) {
        None => server.restore_command_in_files().await?,
        known => known,
    };
    let Some(command) = command else { return Ok(None) };
    server.later_archived_file(&command, ARCHIVE_TIMEOUT).await
}

/// This normally reads one page, however long the crash recovery will take.
async fn check_reports(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    if !Evidence::of(&context.view()).applies() {
        return Ok(());
    }
    await_reports(context).await;
    let (timeline, checkpoint) = server.control_summary().await?.position();
    let written = Evidence::of(&context.view()).written(timeline);
    let Some(written) = written.filter(|it| it.check((timeline, checkpoint)).is_err()) else {
        return Ok(());
    };
    let lsn = written.lsn;
    if let Some(bytes) = server.segment_bytes().await?
        && server.read_wal((written.timeline, bytes), move |wal| wal.reaches(lsn)).await?
    {
        return Ok(());
    }
    let end = server.end_of_received_wal(checkpoint).await;
    let end = end.context(format_args!("could not check that the local WAL reaches {lsn}"))?;
    written.check((timeline, end))
}

async fn await_reports(context: &NodeContext) {
    let started_at = context.seen.borrow().started_at.unwrap_or_else(clock::now);
    loop {
        let awaited = Evidence::of(&context.view()).awaited(started_at, clock::now());
        if awaited.is_empty() {
            return;
        }
        awaited.into_iter().for_each(|id| context.feed_consensus(Input::AskMember { id }));
        tokio::time::sleep(ASK_INTERVAL).await;
    }
}
