//! Checks before a promotion that pg_wal still has the WAL for which this member was elected. The
//! rules are in [`surus_pure::cluster::failover::lost_wal::elected`].
use crate::node::NodeContext;
use crate::postgres::Server;
use surus_pure::cluster::failover::lost_wal::elected::Elected;
use surus_pure::problem::{Problem, ResultExt};

/// Returns the WAL that the promotion must keep. A standby leader is promoted without an election,
/// so its last report applies.
pub(super) fn expected(context: &NodeContext) -> Option<Elected> {
    let (view, seen) = (context.view(), context.seen.borrow());
    let sql = seen.server.sql.as_ref().filter(|sql| sql.in_recovery && sql.timeline > 0);
    let reported = sql.map(|sql| Elected { timeline: sql.timeline, lsn: sql.position() });
    Elected::of(&view.cluster, &view.own_name).or(reported)
}

/// A running server remembers positions that its files may have lost, so the files are read. This
/// normally takes one page.
///
/// # Errors
/// Returns an error if WAL is missing or cannot be read.
pub(super) async fn check(
    context: &NodeContext,
    server: &Server,
    elected: Elected,
) -> Result<(), Problem> {
    // PostgreSQL itself refuses to end recovery before the minimum recovery point.
    let (timeline, from) = server.control_summary().await?.position();
    let is_standby = server.files().exists(&server.data_dir.join("standby.signal"))?;
    if !is_standby || elected.lost_bytes((timeline, from)) == 0 {
        return Ok(());
    }
    let lsn = elected.lsn;
    if let Some(bytes) = server.segment_bytes().await? {
        let is_complete = server.read_wal((elected.timeline, bytes), move |wal| {
            Ok(wal.contiguous_end(from, lsn)? == lsn && wal.ends_record(lsn)? != Some(false))
        });
        if is_complete.await? {
            return Ok(());
        }
    }
    let end = server.end_of_received_wal(from).await;
    let end = end.context(format_args!("could not check that the local WAL reaches {lsn}"))?;
    elected.check(&context.config().name, (timeline, end))
}
