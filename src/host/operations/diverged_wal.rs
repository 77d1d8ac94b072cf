//! Saves the diverged WAL of a stopped server before its data is replaced (P4).
//! [`surus_pure::cluster::diverged_wal`] has the rules.
use std::rc::Rc;

use super::rewind::timeline_collision;
use crate::log::warn_once::OrUnknown;
use crate::node::maintenance::saved_wal;
use crate::node::provision::free_space;
use crate::node::standby_cluster::remote_choice;
use crate::node::{NodeContext, source};
use crate::os::clock;
use crate::postgres::Server;
use crate::postgres::wal::saved::{Original, name_of};
use surus_pure::cluster::diverged_wal::Replaced;
use surus_pure::cluster::diverged_wal::saved::SavedWal;
use surus_pure::operation::Source;
use surus_pure::postgres::wal::Segment;
use surus_pure::postgres::wal::timeline_history::Lineage;
use surus_pure::problem::{Problem, problem};

const SOURCE_FILES_QUERY: &str = "SELECT pg_catalog.pg_ls_dir('pg_wal', true, false)";

/// What happens to the files in pg_wal after the save.
#[derive(Clone, Copy)]
pub(super) enum Before<'a> {
    /// pg_rewind runs against this source, whose timeline IDs do not collide with the local ones.
    Rewind(&'a Source, &'a Lineage),
    /// The running rejoin removes the files or moves them aside.
    Copy,
}

/// Saves the WAL that the source lacks, unless it has no commit or the operator has confirmed
/// discarding it.
///
/// # Errors
/// Returns an error if the WAL could not be saved. It names the command that discards the WAL.
pub(super) async fn save(
    context: &Rc<NodeContext>,
    server: &Server,
    before: Before<'_>,
) -> Result<(), Problem> {
    Box::pin(try_save(context, server, before)).await.map_err(|problem| {
        let reinit = free_space::discard(context);
        problem!(
            "waiting until the diverged WAL can be saved (to discard it with its commits, run \
             `{reinit}`): {problem}"
        )
    })
}

/// Like [`save`], for data that is kept in any case.
pub(super) async fn try_save(
    context: &Rc<NodeContext>,
    server: &Server,
    before: Before<'_>,
) -> Result<(), Problem> {
    // A marker follows the save. pg_wal may since contain the source's files under the same names.
    if server.data().unfinished()?.is_some() {
        return Ok(());
    }
    let mut segments = server.written_segments().await?;
    if segments.is_empty() {
        return Ok(());
    }
    let (timeline, config, view) = (server.own_timeline().await?, context.config(), context.view());
    let history = server.own_history(timeline)?.unwrap_or_default();
    let own = Replaced { member: &config.name, timeline, history: &history };
    // After a major upgrade, the source's timelines are not comparable.
    if own.is_abandoned(&view.cluster) {
        return Ok(());
    }
    let (lineage, collides) = match before {
        Before::Rewind(_, lineage) => (lineage.clone(), false),
        Before::Copy => compare(context, server).await?,
    };
    let Some(wal) = own.diverged_wal(&view.cluster, &lineage, collides) else { return Ok(()) };
    segments.retain(|segment| wal.includes(*segment));
    let Some(last) = segments.last().copied() else { return Ok(()) };
    let commits = match wal.countable_from(&history, &segments) {
        Some(begin) => server.commits_from(begin, last).await.or_unknown("count the lost commits"),
        None => None,
    };
    let count = commits.map(|it| it.count);
    if count == Some(0) {
        return Ok(());
    }
    let (control, led_on) = (server.control().await?, context.flows.borrow().led_on());
    let record = SavedWal {
        was_primary: led_on == timeline,
        system_identifier: control.system_identifier,
        timeline,
        fork: wal.fork,
        has_twin: wal.has_twin,
        commits,
        bytes: segments.iter().map(Segment::bytes).sum(),
        saved_at: clock::epoch_s(),
        may_be_acknowledged: wal.may_be_acknowledged(&view.cluster, count),
        ..SavedWal::default()
    };
    let theirs = match before {
        Before::Rewind(source, _) => files_of(context, source).await.ok(),
        Before::Copy => None,
    };
    let original = |segment: Segment| {
        let name = name_of(segment);
        let source_has = theirs.as_ref().is_none_or(|names| names.contains(&name));
        let survives = wal.survives_rewind(segment, &lineage, source_has);
        Original { name, may_link: survives || matches!(before, Before::Copy) }
    };
    let copy = context.seen.borrow().local_copy.id;
    let saved = server.save_wal(copy, record, segments.into_iter().map(original).collect()).await?;
    tracing::warn!("saved the diverged WAL of timeline {timeline} in {}", saved.path);
    saved_wal::refresh(context).await.or_unknown("list the saved WAL");
    Ok(())
}

/// Returns the history of the rejoin's source, and whether its timeline IDs collide with the local
/// ones.
async fn compare(context: &Rc<NodeContext>, server: &Server) -> Result<(Lineage, bool), Problem> {
    let source = context.flows.borrow().rejoin_source().cloned();
    let source = source.ok_or("there is no server to compare the WAL with")?;
    let source = remote_choice::resolve(context, source).await?;
    let lineage = server.lineage(&source::replication_remote(context, &source).await?).await?;
    let collision = timeline_collision(context, server, (&source, &lineage)).await?;
    Ok((lineage, collision.is_some()))
}

/// Lists the files in the source's pg_wal, as the user that pg_rewind uses.
async fn files_of(context: &NodeContext, source: &Source) -> Result<Vec<String>, Problem> {
    let session = source::rewind_session(&context.postgresql()?, source).await?;
    let rows = session.rows(SOURCE_FILES_QUERY).await?;
    Ok(rows.iter().filter_map(|row| row.get(0).map(String::from)).collect())
}

/// Separates the saved WAL from pg_wal before PostgreSQL starts. A failure prevents no start,
/// because this member may be the only one that can lead.
pub(super) async fn protect(context: &NodeContext) {
    let Ok(server) = context.server() else { return };
    if let Err(problem) = server.unlink_saved_wal().await {
        tracing::error!(%problem, "PostgreSQL may overwrite saved WAL; copy that WAL elsewhere");
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use super::*;
    use crate::node::testing::FakeNode;
    use crate::postgres::testing::{refusing_server, write_segment};
    use surus_pure::postgres::wal::lsn::Lsn;
    use surus_pure::postgres::wal::timeline_history::Switch;

    /// Returns a node with the segments 2 and 3, whose pg_waldump runs `script`.
    fn former_primary(script: &str) -> (FakeNode, Server) {
        let node = FakeNode::new("");
        node.install_programs();
        node.install("pg_waldump", script);
        let server = node.context.server().expect("the node has a server");
        write_segment(&server, 2);
        write_segment(&server, 3);
        (node, server)
    }

    /// Saves the WAL for a rewind to a source that forked in segment 3. Returns the reported saves.
    async fn saves(node: &FakeNode, server: &Server) -> Result<Vec<SavedWal>, Problem> {
        let to = refusing_server("28P01").await;
        let source = Source { member: "n2".into(), host: to.host, port: to.port, slot: None };
        let history = vec![Switch { timeline: 1, at: Lsn(0x300_0060) }];
        let lineage = Lineage { timeline: 2, history, ..Lineage::default() };
        save(&node.context, server, Before::Rewind(&source, &lineage)).await?;
        Ok(node.context.own_facts().saved_wal.map(|it| it.to_vec()).unwrap_or_default())
    }

    /// Promise P4.
    #[actix::test]
    async fn wal_is_saved_unless_it_is_known_to_have_no_commit() {
        for (script, count) in
            [("echo 'could not find a valid record' >&2; exit 1", 0), ("exit 9", 1)]
        {
            let (node, server) = former_primary(script);
            let saves = saves(&node, &server).await.expect("saved");
            assert_eq!(saves.len(), count, "{script}");
            assert!(saves.iter().all(|it| it.is_permanent() && it.bytes == 16 << 20));
        }
    }

    #[actix::test]
    async fn files_of_interrupted_rewind_do_not_replace_save() {
        let (node, server) = former_primary("exit 9");
        let saved = saves(&node, &server).await.expect("saved").remove(0);
        let name = "000000010000000000000003";
        server.data().mark_unfinished("rewind").expect("marked");
        let file = File::options().write(true).open(server.wal().wal_dir().join(name));
        file.and_then(|file| file.set_len(99)).expect("extended");
        saves(&node, &server).await.expect("nothing is saved");
        assert_eq!(fs::read(format!("{}/{name}", saved.path)).expect("read").len(), 40);
    }

    #[actix::test]
    async fn lack_of_space_names_command_that_discards_wal() {
        let (node, server) = former_primary("exit 9");
        let path = server.wal().wal_dir().join("000000010000000000000003");
        let file = File::options().write(true).open(path);
        file.and_then(|file| file.set_len(1 << 43)).expect("a sparse file");
        let problem = saves(&node, &server).await.expect_err("the file does not fit");
        assert!(problem.says("`surus ctl reinit demo n1 --force`"), "{problem}");
        assert_eq!(server.expire_saved_wal(0).await, Ok(Vec::new()));
    }
}
