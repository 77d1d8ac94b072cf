//! Finds out whether the archive has a file that it has refused, or that a member has set aside.
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use super::progress;
use crate::log::warn_once::OrUnknown;
use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::postgres::Server;
use crate::postgres::wal::archive_pending::ArchiveOutcome;
use surus_pure::postgres::wal::archiving::segments::SegmentId;
use surus_pure::problem::Problem;

/// Timeout for one run of restore_command.
const FETCH_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of different or missing files after which a comparison with the archive ends.
const MISSES_MAX: usize = 2;

/// Returns true if restore_command returns the bytes of the file `name` in `dir`.
pub(super) async fn is_in_archive(
    context: &NodeContext,
    server: &Server,
    (dir, name): (&Path, &str),
) -> bool {
    // The command writes into pg_wal, which may be replaced while the server is stopped.
    let is_running = context.seen.borrow().server.sql.is_some();
    let command = context.configured_restore_command().filter(|_| is_running);
    let Some(command) = command else { return false };
    let compared = server.has_identical(&command, (dir, name), FETCH_TIMEOUT).await;
    compared.or_unknown(format_args!("compare {name} with the archive")) == Some(true)
}

/// The segments of this cluster in `<data_dir>.unarchived`, by name. That directory can also
/// contain the WAL of an earlier cluster.
pub(super) struct SetAside(BTreeMap<String, SegmentId>);

impl SetAside {
    pub(super) async fn find(context: &NodeContext, server: &Server) -> Result<SetAside, Problem> {
        let (server, progress) = (server.clone(), progress::current(context));
        let Some(backlog) = progress.backlog() else { return Ok(SetAside(BTreeMap::new())) };
        blocking(move || {
            let own = |name: String| {
                let id = SegmentId::parse(&name, backlog.segment_bytes)?;
                let of = server
                    .wal()
                    .system_identifier_in(&server.wal().unarchived_dir().join(&name))?;
                (of == progress.system_identifier).then_some((name, id))
            };
            Ok(SetAside(server.preserved_files()?.into_iter().filter_map(own).collect()))
        })
        .await?
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes the segments that another member has archived.
    pub(super) async fn remove_archived(
        &self,
        context: &NodeContext,
        server: &Server,
    ) -> Result<(), Problem> {
        let progress = progress::current(context);
        let archived: Vec<_> = self.0.iter().filter(|(_, id)| progress.has(**id)).collect();
        for (name, _) in &archived {
            server.remove_preserved(name).await?;
        }
        if !archived.is_empty() {
            let files = archived.len();
            tracing::info!(files, "removed retained WAL that another member has archived");
            server.remove_unarchived_dir_if_empty().await?;
        }
        Ok(())
    }

    /// Completes an attempt. The refused files count as archived if the archive has their bytes.
    pub(super) async fn settle(
        &self,
        context: &NodeContext,
        server: &Server,
        mut outcome: ArchiveOutcome,
    ) -> Result<ArchiveOutcome, Problem> {
        let dir = server.wal().unarchived_dir();
        for name in std::mem::take(&mut outcome.left) {
            if outcome.left.len() < MISSES_MAX
                && is_in_archive(context, server, (&dir, &name)).await
            {
                server.remove_preserved(&name).await?;
                outcome.archived.push(name);
            } else {
                outcome.left.push(name);
            }
        }
        self.record_removed(context, server).await?;
        server.remove_unarchived_dir_if_empty().await?;
        Ok(outcome)
    }

    /// Records the segments that an attempt has archived, and has therefore removed.
    pub(super) async fn record_removed(
        &self,
        context: &NodeContext,
        server: &Server,
    ) -> Result<(), Problem> {
        let server = server.clone();
        let left = BTreeSet::from_iter(blocking(move || server.preserved_files()).await??);
        let removed = self.0.iter().filter(|(name, _)| !left.contains(*name));
        progress::update(context, |it| removed.for_each(|(_, id)| it.record_archived(*id)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::testing::write_segment;
    use crate::postgres::wal::archive_pending::Originals;
    use surus_pure::cluster::facts::sql::SqlFacts;

    #[actix::test]
    async fn refused_segment_counts_as_archived_only_with_identical_bytes() {
        let node = FakeNode::new("  recovery_conf: {restore_command: 'cp DIR/%f %p'}\n");
        node.set_sql_facts(SqlFacts::default());
        let server = node.context.server().expect("the node has a server");
        let names = [1, 2, 3].map(|number| write_segment(&server, number));
        server.preserve_unarchived(&names, Originals::Stay).await.expect("retained");
        fs::write(node.dir.path().join(&names[0]), "other bytes").expect("written");
        fs::copy(server.wal().wal_dir().join(&names[1]), node.dir.path().join(&names[1]))
            .expect("copied");
        let refused = ArchiveOutcome { left: names.to_vec(), ..ArchiveOutcome::default() };
        let outcome = SetAside(BTreeMap::new()).settle(&node.context, &server, refused).await;
        assert_eq!(outcome.map(|it| it.archived), Ok(vec![names[1].clone()]));
        assert_eq!(server.preserved_files(), Ok(vec![names[0].clone(), names[2].clone()]));
    }
}
