//! Changes or removes a standby's upstream.
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::config_files;
use crate::node::health::monitor;
use crate::node::hooks::callbacks;
use crate::node::source;
use crate::operations::start_stop;
use crate::postgres::Server;
use surus_pure::operation::{Report, Source, StartAs};
use surus_pure::postgres::conninfo::pgpass;
use surus_pure::problem::Problem;

/// Points the standby at another upstream with a reload, or starts it there if it is stopped.
///
/// # Errors
/// Returns an error if PostgreSQL is running as a primary, the data belongs to a different cluster,
/// or the reload fails.
pub async fn point_upstream(
    context: &Rc<NodeContext>,
    source: Option<Source>,
) -> Result<Report, Problem> {
    let server = context.server()?;
    if server.postmaster_handle().await?.is_none() {
        return start_stop::start(context, StartAs::Standby { source }).await;
    }
    if !server.files().exists(&server.data_dir.join("standby.signal"))? {
        return Err("PostgreSQL is running as a primary and must be stopped first".into());
    }
    start_stop::ensure_same_cluster(context, &server).await?;
    let config = context.postgresql()?;
    let files = config_files::files(context, &server, Some(&source)).await?;
    if let Some(source) = &source {
        server.write_passfile(&source::passfile(&config, source)).await?;
    }
    let changed = server.reload_with(&files).await?;
    callbacks::upstream_updated(context, changed);
    context.wake.poll.notify_one();
    Ok(Report::Done)
}

/// Removes the upstream from the standby's files and waits until no process is receiving WAL.
///
/// # Errors
/// Returns an error if no standby is running or responding, the reload fails, or streaming does not
/// stop.
pub async fn stop_streaming(context: &Rc<NodeContext>) -> Result<Report, Problem> {
    let server = context.server()?;
    let runs = server.postmaster_handle().await?.is_some();
    if !runs || !server.files().exists(&server.data_dir.join("standby.signal"))? {
        return Err("no standby is running".into());
    }
    let files = config_files::files(context, &server, Some(&None)).await?;
    server.reload_with(&files).await?;
    stop_confirming(context, &server).await?;
    // Supersede the results of earlier polls, whose LSN may not have been final.
    monitor::poll(context, 0).await;
    Ok(Report::Done)
}

/// Ends the stream of a standby whose files name no upstream, so that it confirms no further commit
/// of an earlier leader.
///
/// PostgreSQL may still start a WAL receiver with the old settings. A receiver reads the password
/// file only after its process has started, so a later receiver cannot log in. The password is
/// written again when this standby follows that member.
pub(super) async fn stop_confirming(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    let (view, config) = (context.view(), context.postgresql()?);
    let sets = std::iter::successors(view.cluster.sync.as_ref(), |set| set.before.as_deref());
    let leaders = sets.filter_map(|set| view.cluster.member_named(&set.leader)?.1.host_port());
    let lines = leaders.map(|address| pgpass(&config.replication, &address)).collect();
    server.remove_from_passfile(lines).await?;
    server.stop_wal_receiver().await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::testing::{Process, facts, server_with_columns};
    use surus_pure::postgres::state::Role;

    /// Otherwise the primary would keep accepting writes with a standby's settings.
    #[actix::test]
    async fn running_primary_is_not_repointed() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        let _running = Process::start(&server, "postgres", "");
        let refused =
            point_upstream(&node.context, None).await.expect_err("the server is not a standby");
        assert!(refused.says("is running as a primary"), "{refused}");
    }

    /// Otherwise a callback would keep the standby leader's address while the next one also has it.
    #[actix::test]
    async fn standby_leader_following_member_changes_role() {
        let node = FakeNode::new("");
        node.install_programs();
        let server = node.context.server().expect("the node has a server");
        std::fs::write(server.data_dir.join("standby.signal"), "").expect("written");
        let _running = Process::start(&server, "postgres", "trap : HUP");
        node.context.seen.borrow_mut().called.role = Some(Role::StandbyLeader);
        point_upstream(&node.context, None).await.expect("the reload succeeds");
        assert_eq!(node.context.seen.borrow().called.role, Some(Role::Replica));
    }

    /// WAL received until then may be acknowledged, and this LSN decides the next leader (P2).
    #[actix::test]
    async fn final_lsn_is_polled_after_streaming_stops() {
        let node = FakeNode::new("");
        node.install_programs();
        let server = node.context.server().expect("the node has a server");
        std::fs::write(server.data_dir.join("standby.signal"), "").expect("written");
        let _running = Process::start(&server, "postgres", "trap : HUP");
        let (query_sender, queries) = std::sync::mpsc::channel();
        let login = server_with_columns(move |query| {
            query_sender.send(query.to_owned()).ok();
            match query.contains("'walreceiver'") {
                true => vec![("has_upstream", "f".into()), ("pid", String::new())],
                false => facts(true, 1),
            }
        });
        node.runs_at(login.await);
        stop_streaming(&node.context).await.expect("streaming stops");
        let queries: Vec<String> = queries.try_iter().collect();
        let last = |text: &str| queries.iter().rposition(|query| query.contains(text));
        assert!(last("'walreceiver'").is_some(), "{queries:?}");
        assert!(last("surus_facts") > last("'walreceiver'"), "{queries:?}");
    }
}
