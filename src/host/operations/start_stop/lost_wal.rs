//! Checks before the start of a primary that it still has all WAL that it wrote. The rules are in
//! [`surus_pure::cluster::failover::lost_wal`].
use std::time::Duration;

use crate::node::NodeContext;
use crate::os::clock;
use crate::postgres::Server;
use surus_pure::cluster::failover::lost_wal::Evidence;
use surus_pure::consensus::io::Input;
use surus_pure::problem::{Problem, ResultExt};

/// The interval at which a member is asked for its report.
const ASK_INTERVAL: Duration = Duration::from_millis(20);

/// Compares the WAL of the stopped primary with the members' reports. This normally reads one page,
/// however long the crash recovery will take.
///
/// # Errors
/// Returns an error if WAL is missing or cannot be read.
pub(super) async fn check(context: &NodeContext, server: &Server) -> Result<(), Problem> {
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
