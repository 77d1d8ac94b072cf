//! Decides when a delta copy runs, and gives the contents of the data directory to it.
use std::rc::Rc;
use std::time::Duration;

use crate::node::NodeContext;
use crate::node::archive::pending_wal;
use crate::node::provision::{delta, free_space};
use crate::node::source::transient_refusal;
use crate::operations::cutover::upgrade;
use crate::operations::data_directory::{self, await_leader, ensure_replaceable};
use crate::postgres::Server;
use surus_pure::cluster::facts::DataDirectory;
use surus_pure::operation::{Report, Source, WipePermission};
use surus_pure::problem::Problem;

/// The time for the copier's check within another method's check, which has 60 s in all.
const RESUMPTION_CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// Checks the built-in method, and reports whether it could use the current contents.
pub(super) async fn check(
    context: &Rc<NodeContext>,
    server: &Server,
    source: &Source,
) -> Result<Report, Problem> {
    delta::check(context, server, source).await?;
    free_space::for_copy(context, server, Some(source)).await?;
    Ok(if is_reusable(context, server)? { Report::Resumable } else { Report::Done })
}

/// Reports whether a delta copy can finish an interrupted copy, which another method would remove.
/// Fails while the source is down or has no free connection, so that the copy is kept.
pub(super) async fn check_resumption(
    context: &NodeContext,
    server: &Server,
    source: Option<&Source>,
) -> Result<Report, Problem> {
    let Some(source) = source else { return Ok(Report::Done) };
    if !is_resumable(context, server).await? {
        return Ok(Report::Done);
    }
    let checked = delta::check(context, server, source);
    match tokio::time::timeout(RESUMPTION_CHECK_TIMEOUT, checked).await {
        // A source with many files takes long to list, which is no reason to discard the copy.
        Ok(Ok(())) | Err(_) => Ok(Report::Resumable),
        Ok(Err(problem)) => {
            if let Some(refusal) = transient_refusal(&context.postgresql()?, source).await {
                return Err(refusal);
            }
            tracing::warn!(%problem, "could not resume the interrupted copy; starting over");
            Ok(Report::Done)
        }
    }
}

/// Returns true if the data directory holds this node's interrupted copy, and finishing it is
/// preferable to starting over.
pub(super) async fn is_resumable(context: &NodeContext, server: &Server) -> Result<bool, Problem> {
    Ok(server.has_resumable_copy().await? && is_reusable(context, server)?)
}

fn is_reusable(context: &NodeContext, server: &Server) -> Result<bool, Problem> {
    Ok(server.data().has_reusable_contents()? && !free_space::must_preserve(context, server)?)
}

/// Gives the contents of the data directory to a delta copy, under the conditions for emptying it
/// (P4). Pending WAL is archived first. Any other contents are left to [`data_directory::clear`].
///
/// # Errors
/// Returns an error if PostgreSQL is running, the permission does not cover the contents, no other
/// member leads any longer, or WAL could be neither archived nor retained.
pub(crate) async fn reuse_data_directory(
    context: &Rc<NodeContext>,
    permission: WipePermission,
) -> Result<Report, Problem> {
    let server = context.server()?;
    server.kill_orphaned_commands().await?;
    let is_covered =
        permission != WipePermission::OwnLeftovers || server.data().unfinished()?.is_some();
    if !is_covered || !is_reusable(context, &server)? {
        return data_directory::clear(context, permission).await;
    }
    server.postmaster().refuse_running()?;
    server.ensure_exclusive().await?;
    let may_overwrite = || ensure_replaceable(context, &server, &permission);
    await_leader(context, &permission, may_overwrite).await?;
    let old = upgrade::of_other_version(context, &server).await?;
    let archived = old.as_ref().unwrap_or(&server);
    pending_wal::archive_pending(context, archived, pending_wal::ARCHIVE_TIMEOUT).await?;
    // Check again, because archiving may take minutes and the leader may have failed meanwhile.
    may_overwrite()?;
    tracing::info!("reusing the data directory for a delta copy: {permission}");
    context.replace_flushed(false);
    match old {
        Some(old) => upgrade::reuse_data_directory(context, &old).await?,
        None => server.reuse_for_delta().await?,
    }
    context.record_data(DataDirectory::Incomplete);
    Ok(Report::Done)
}

/// Makes the data directory ready for the copier. Only this node's unfinished copy is reused.
pub(super) async fn prepare(context: &Rc<NodeContext>, server: &Server) -> Result<(), Problem> {
    if server.data().has_delta_copy()? && is_reusable(context, server)? {
        // The daemon may have died before the last step of this call.
        return server.reuse_for_delta().await;
    }
    reuse_data_directory(context, WipePermission::OwnLeftovers).await?;
    if server.files().is_empty(&server.data_dir)? {
        server.begin_empty_delta().await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::Facts;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::operation::REINITIALIZE;

    /// Spec: CPY-8.
    #[actix::test]
    async fn data_is_reused_only_if_it_could_be_removed() {
        let node = FakeNode::new("  parameters: {archive_mode: 'on', archive_command: 'true'}\n");
        let version = node.has_data();
        let server = node.context.server().expect("the node has a server");
        let ready = "pg_wal/archive_status/000000010000000000000001.ready";
        std::fs::write(server.data_dir.join(ready), "").expect("written");
        let reuses = async |permission| reuse_data_directory(&node.context, permission).await;
        let operator = WipePermission::Operator { what: REINITIALIZE.into() };
        reuses(operator.clone()).await.expect_err("there is no leader");
        node.lease(2);
        let sql = Some(SqlFacts::default());
        node.receive_facts(Facts { raft_id: 2, sql, ..Facts::default() });
        reuses(WipePermission::OwnLeftovers).await.expect_err("the cluster is complete");
        assert_eq!(server.data().unfinished(), Ok(None));
        reuses(operator).await.expect("n2 is the leader");
        assert_eq!((version.exists(), server.data().has_delta_copy()), (true, Ok(true)));
        assert_eq!(server.wal().waiting_for_archive(), Ok(Vec::new()));
    }

    /// Promise P4.
    #[actix::test]
    async fn result_of_failed_rewind_is_not_overwritten() {
        let node = FakeNode::new("");
        let version = node.has_data();
        let server = node.context.server().expect("the node has a server");
        server.data().mark_unfinished("rewind").expect("marked");
        prepare(&node.context, &server).await.expect("the data is moved aside");
        assert_eq!((version.exists(), server.moved_aside_count("rewind")), (false, 1));
    }

    #[actix::test]
    async fn interrupted_copy_is_kept_while_source_is_down() {
        let node = FakeNode::new("");
        node.has_data();
        let server = node.context.server().expect("the node has a server");
        server.reuse_for_delta().await.expect("marked");
        let (listener, to) = crate::postgres::testing::listening().await;
        drop(listener);
        let source = Source { member: "n2".into(), host: to.host, port: to.port, slot: None };
        let checked = check_resumption(&node.context, &server, Some(&source)).await;
        checked.expect_err("any report other than `Resumable` discards the copy");
    }
}
