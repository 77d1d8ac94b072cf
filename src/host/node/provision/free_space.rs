//! Checks the free disk space for a repair. A failed check changes nothing, and the flow retries.
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::archive::pending_wal;
use crate::node::provision::preflight::{PlannedCopy, has_usable_data};
use crate::node::source;
use crate::postgres::Server;
use crate::postgres::client::error::classify;
use crate::postgres::provision::rewind_space::source_files;
use crate::postgres::wal::prune::retained_wal_bytes;
use surus_pure::cluster::facts::Phase;
use surus_pure::cluster::failover::data_loss::divergence_point;
use surus_pure::doctor::preflight::{Action, Obstacle, Report};
use surus_pure::operation::{Source, WipePermission};
use surus_pure::postgres::wal::timeline_history::Lineage;
use surus_pure::problem::{Problem, problem};
use surus_pure::quoting::{CommandLine, ctl};

/// Runs the preflight check for a copy of `source` by the current method of the running build. Data
/// that will be removed counts as free space.
///
/// # Errors
/// Returns an error that lists the obstacles. For a lack of space, it lists what can be removed.
pub async fn for_copy(
    context: &Rc<NodeContext>,
    server: &Server,
    source: Option<&Source>,
) -> Result<(), Problem> {
    // Data that is moved aside keeps its disk space.
    let is_preserved = must_preserve(context, server)?;
    let copy = PlannedCopy::survey(context, server, source).await?;
    let space = copy.lack_of_space(!is_preserved).await.map(|problem| match is_preserved {
        true => problem!(
            "{problem}; the current contents of the data directory are preserved and keep their \
             disk space, unless you discard them with `{}`",
            ctl("reinit")
                .operand(&context.config().scope)
                .operand(&context.config().name)
                .flags("--force")
        ),
        false => problem,
    });
    let method =
        context.flows.borrow().running_build().and_then(|(_, build)| {
            build.methods.get(build.method).map(|method| method.name.clone())
        });
    let mut found = Vec::from_iter(space.map(Obstacle::Space));
    found.extend(copy.obstacles(&method.unwrap_or_default()).await);
    let replaces = has_usable_data(context) && !is_preserved;
    Report::new(Action::Copy { replaces }, &found).result()
}

/// Returns true if a new base backup must not replace the contents of the data directory, which are
/// then moved aside (P4). Such contents are the result of a failed pg_rewind, a restored backup, a
/// cluster that the operator put there, or the remainder of an interrupted move.
pub(crate) fn must_preserve(context: &NodeContext, server: &Server) -> Result<bool, Problem> {
    if server.data().is_partly_moved()? {
        return Ok(true);
    }
    let permission = context.flows.borrow().running_build().map(|(_, it)| it.permission.clone());
    if matches!(permission, Some(WipePermission::Operator { .. })) {
        return Ok(false);
    }
    Ok(server.data().unfinished()?.as_deref() == Some("rewind")
        || server.data().bootstrap_marker()?.is_some_and(|marker| marker.is_worth_keeping())
        || server.has_foreign_data()?)
}

/// Checks that a rejoining node has the minimum free disk space for pg_rewind. The exact
/// requirement is checked immediately before pg_rewind runs.
///
/// # Errors
/// Returns an error if there is not enough space. The message lists what can be removed.
pub async fn for_rewind(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    let rejoins = context.seen.borrow().phase() == Phase::Rejoining;
    if !rejoins || context.settings().use_pg_rewind != Some(true) {
        return Ok(());
    }
    server.check_free_space(None, false).await.map_err(|problem| with_way_out(context, &problem))
}

/// Adds the command that ends the wait of a diverged member for disk space.
fn with_way_out(context: &NodeContext, problem: &Problem) -> Problem {
    problem!("{problem}, or discard the diverged data with its commits: `{}`", discard(context))
}

/// Returns the command that replaces this member's data without saving its diverged WAL.
pub(crate) fn discard(context: &NodeContext) -> CommandLine {
    let config = context.config();
    ctl("reinit").operand(&config.scope).operand(&config.name).flags("--force")
}

/// Frees space for the source's WAL on the file system of pg_wal when a node with diverged WAL
/// rejoins. The disk may be full of WAL that will never be read again.
///
/// # Errors
/// Returns an error if there is still not enough space. The message lists what can be removed.
pub async fn for_wal(
    context: &NodeContext,
    server: &Server,
    (source, lineage): (&Source, &Lineage),
) -> Result<(), Problem> {
    if context.seen.borrow().phase() != Phase::Rejoining {
        return Ok(());
    }
    let source_wal_bytes =
        retained_wal_bytes(&source::superuser_at(&context.postgresql()?, source)).await;
    free_wal_space(context, server, lineage, source_wal_bytes).await
}

/// Removes WAL that is no longer needed if `wanted` bytes do not fit on the file system of pg_wal.
async fn free_wal_space(
    context: &NodeContext,
    server: &Server,
    lineage: &Lineage,
    wanted: u64,
) -> Result<(), Problem> {
    let timeline = server.control().await?.position().0;
    let ours = server.own_history(timeline)?;
    let Some(left) = divergence_point(timeline, ours.as_deref(), lineage, false) else {
        return Ok(());
    };
    let waiting = pending_wal::segments_without_status(context, server).await?;
    let freed = server.free_wal_space(wanted, left.at, waiting).await;
    freed.map_err(|problem| with_way_out(context, &problem))
}

/// Checks that everything pg_rewind will copy from `source` fits on its file system. A pg_rewind
/// that runs out of space leaves an unusable data directory.
pub(crate) async fn for_rewind_from(
    context: &NodeContext,
    server: &Server,
    (source, lineage): (&Source, &Lineage),
) -> Result<(), Problem> {
    let listed = match source::rewind_session(&context.postgresql()?, source).await {
        Ok(session) => source_files(&session).await.map_err(classify),
        Err(refusal) => Err(refusal),
    };
    let files = match listed {
        Ok(files) => files,
        Err(refusal) if refusal.is_transient() => return Err(refusal.into()),
        // pg_rewind needs the same login and functions, and without them it fails before its first
        // change. Waiting would prevent the base backup that follows such a failure.
        Err(refusal) => {
            let problem = Problem::from(refusal);
            tracing::warn!("could not calculate the disk space that pg_rewind needs: {problem}");
            return Ok(());
        }
    };
    let mut growth = server.rewind_growth(files.clone()).await?;
    if let Some(wanted) = growth.iter().find(|one| one.holds_wal).map(|one| one.bytes) {
        free_wal_space(context, server, lineage, wanted).await?;
        // pg_rewind copies a removed segment again if the source still has it.
        growth = server.rewind_growth(files).await?;
    }
    server.check_growth(growth).await
}

/// Checks the free space for a new base backup in addition to the data to be moved aside.
///
/// # Errors
/// Returns an error if there is not enough space. The message lists what can be removed.
pub async fn for_copy_keeping_data(context: &NodeContext, server: &Server) -> Result<(), Problem> {
    let source = context.flows.borrow().upstream_in_use().flatten();
    let copy = PlannedCopy::survey(context, server, source.as_ref()).await?;
    copy.lack_of_space(false).await.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::testing::{control_data, server_with_row, write_segment};
    use surus_pure::flow::node::State;
    use surus_pure::postgres::wal::lsn::Lsn;
    use surus_pure::postgres::wal::timeline_history::Switch;

    const LOGINS: &str = "  authentication: {superuser: {username: boss, sslmode: disable}, \
        replication: {username: rep}}\n";

    /// Returns a member n2 whose PostgreSQL answers every query with `size`.
    async fn source_of_size(size: u64) -> Source {
        let to = server_with_row(move |_| vec![size.to_string()]).await;
        Source { member: "n2".into(), host: to.host, port: to.port, slot: None }
    }

    /// Otherwise the old data would be moved aside, and the backup would fill the disk for hours.
    #[actix::test]
    async fn backup_next_to_old_data_needs_space_for_source() {
        let node = FakeNode::new(LOGINS);
        node.has_full_disk();
        node.follow(&source_of_size(1000 << 20).await);
        let server = node.context.server().expect("the node has a server");
        let refused = for_copy_keeping_data(&node.context, &server)
            .await
            .expect_err("there is no free space");
        assert!(refused.says("1064 MB required"), "{refused}");
    }

    /// A power failure can lose PostgreSQL's archive status files, and no other node archives this
    /// WAL, so removing it would leave a permanent gap.
    #[actix::test]
    async fn unarchived_wal_is_not_removed_to_free_space() {
        let archive = "  parameters: {archive_mode: 'on', archive_command: 'true'}\n";
        let node = FakeNode::new(&format!("{archive}{LOGINS}"));
        node.install_programs();
        node.install("pg_controldata", &control_data("in production"));
        node.context.seen.borrow_mut().node_state = Some(State::Rejoining);
        let server = node.context.server().expect("the node has a server");
        std::fs::write(server.data_dir.join("PG_VERSION"), "16").expect("written");
        let names = [1, 2, 3].map(|number| write_segment(&server, number));
        let first = format!("pg_wal/archive_status/{}.done", names[0]);
        std::fs::write(server.data_dir.join(first), "").expect("written");
        let history = vec![Switch { timeline: 1, at: Lsn(0x400_0000) }];
        let lineage = Lineage { timeline: 2, history, ..Lineage::default() };
        let source = source_of_size(u64::MAX).await;
        for_wal(&node.context, &server, (&source, &lineage))
            .await
            .expect("the disk has enough free space");
        let left = names.map(|name| server.data_dir.join("pg_wal").join(name).exists());
        assert_eq!(left, [false, true, true]);
    }
}
