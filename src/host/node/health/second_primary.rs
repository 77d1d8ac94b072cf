//! Tracks a second primary that an operator created on this node during a pause. Its writes must
//! still be known once it is a standby again, during or after the pause, because it may be on the
//! leader's timeline and would follow with rows that no other node has.
use crate::guard::deadline::lock;
use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::postgres::datadir::copy_id::SecondPrimary;
use surus_pure::cluster::facts::sql::ANY_TIMELINE;
use surus_pure::cluster::state::CopyId;
use surus_pure::postgres::wal::timeline_history::Switch;
use surus_pure::problem::Problem;

/// Records that the local PostgreSQL accepts writes without a lease. Call this after each poll.
pub async fn record_writes(context: &NodeContext) {
    if let Some(timeline) = unleased_write_timeline(context) {
        record(context, timeline).await;
    }
}

/// Records that the local data was a second primary on `timeline`.
pub(crate) async fn record(context: &NodeContext, timeline: u32) {
    let copy = context.seen.borrow().local_copy.id;
    let recorded = async { context.server()?.record_second_primary(timeline).await };
    match recorded.await {
        Ok(()) => cache_record(context, copy, Some(timeline)),
        Err(problem) => context.warn_once(&format!(
            "could not record that this node is a second primary; reinitialize it if you make it \
             a standby: {problem}"
        )),
    }
}

/// Returns the timeline on which the current data was a second primary, or 0 if there is none or
/// this node has since led on it. The arbiter must not mistake it for a leader's. Returns
/// [`ANY_TIMELINE`] if the record is unreadable; the node may lead again once it is readable.
pub async fn second_primary_timeline(context: &NodeContext) -> u32 {
    read_record(context).await.unwrap_or_else(|problem| {
        context.warn_once(&format!(
            "could not determine whether this node was a second primary: {problem}"
        ));
        ANY_TIMELINE
    })
}

async fn read_record(context: &NodeContext) -> Result<u32, Problem> {
    let copy = context.seen.borrow().local_copy.id;
    let known = || context.seen.borrow().server.beside.clone().filter(|(of, _)| *of == copy);
    if known().is_none() {
        let recorded = context.server()?.second_primary_timeline(copy).await?;
        // A concurrent poll may have cached the record in the meantime.
        if known().is_none() {
            cache_record(context, copy, recorded);
        }
    }
    let Some(beside) = known().and_then(|(_, recorded)| recorded) else { return Ok(0) };
    let timeline = beside.timeline;
    let history = match beside.way {
        Some(history) => history,
        None => read_history(context, (copy, timeline)).await,
    };
    let remembers = context.flows.borrow().led_on() == timeline;
    let has_led = context.view().cluster.has_led(&context.config().name, &history, remembers);
    Ok(if has_led { 0 } else { timeline })
}

/// Caches the record for `copy`, and keeps the timeline's history if it has already been read.
fn cache_record(context: &NodeContext, copy: CopyId, recorded: Option<u32>) {
    let seen = &mut context.seen.borrow_mut().server.beside;
    let is_same = |(of, known): &(CopyId, Option<SecondPrimary>)| {
        *of == copy && known.as_ref().map(|known| known.timeline) == recorded
    };
    if !seen.as_ref().is_some_and(is_same) {
        *seen = Some((copy, recorded.map(|timeline| SecondPrimary { timeline, way: None })));
    }
}

/// Returns the history of `timeline` in this data directory. Every poll needs it, and a hanging
/// disk must not block the thread that reports the hang, so it is read once and on another thread.
/// An unreadable history is treated as empty until the next poll, so a node that is not known to
/// have led on the timeline is not treated as its leader.
async fn read_history(context: &NodeContext, (copy, timeline): (CopyId, u32)) -> Vec<Switch> {
    let read = async {
        let server = context.server()?;
        blocking(move || server.own_history(timeline)).await?
    };
    let history = match read.await {
        Ok(history) => history.unwrap_or_default(),
        Err(problem) => {
            context.warn_once(&format!(
                "could not determine whether this node has been the leader: {problem}"
            ));
            return Vec::new();
        }
    };
    if let Some((of, Some(known))) = &mut context.seen.borrow_mut().server.beside
        && (*of, known.timeline) == (copy, timeline)
    {
        known.way = Some(history.clone());
    }
    history
}

fn unleased_write_timeline(context: &NodeContext) -> Option<u32> {
    let (view, seen) = (context.view(), context.seen.borrow());
    view.cluster.timeline_written_without_lease(
        context.id,
        is_guarded(context),
        seen.server.sql.as_ref(),
    )
}

/// Returns true if there is a guard, or if an earlier daemon run's guard may still be undiscovered.
fn is_guarded(context: &NodeContext) -> bool {
    let deadline = lock(&context.guarding.deadline);
    deadline.guard.is_some() || !deadline.knows_guard
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::guard::GuardHandle;
    use crate::node::testing::FakeNode;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::flow::node::Node;
    use surus_pure::machine::Machine;

    /// Spec: PA-46, PA-55.
    #[actix::test]
    async fn second_primary_is_recorded() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        let copy = server.assign_copy_id().await.expect("a copy ID is assigned");
        let recorded = async |holder, is_guarded: bool, in_recovery| {
            node.lease(holder);
            lock(&node.context.guarding.deadline).guard =
                is_guarded.then(GuardHandle::without_process);
            node.set_sql_facts(SqlFacts { timeline: 3, in_recovery, ..SqlFacts::default() });
            record_writes(&node.context).await;
            server.second_primary_timeline(copy).await.expect("the record is readable")
        };
        assert_eq!(recorded(2, false, false).await, None, "the guard may not have been found yet");
        lock(&node.context.guarding.deadline).knows_guard = true;
        assert_eq!(recorded(1, false, false).await, None, "the node is the leader");
        assert_eq!(recorded(2, true, false).await, None, "the node has just lost its lease");
        assert_eq!(recorded(2, false, true).await, None, "the node is a standby");
        assert_eq!(recorded(2, false, false).await, Some(3));
        assert_eq!(
            recorded(2, false, true).await,
            Some(3),
            "the record remains after the node becomes a standby again"
        );
    }

    /// Otherwise its commits would be mistaken for those of a leader of the same timeline (P2).
    #[actix::test]
    async fn second_primary_writes_are_reported_until_node_leads() {
        let node = FakeNode::new("");
        let server = node.context.server().expect("the node has a server");
        let copy = server.assign_copy_id().await.expect("a copy ID is assigned");
        server.record_second_primary(3).await.expect("noted");
        let wrote = async |copy, led_on| {
            node.context.seen.borrow_mut().local_copy.id = copy;
            let known = Node { led_on, ..Node::default() };
            node.context.flows.borrow_mut().update(&Machine::start(known).0);
            second_primary_timeline(&node.context).await
        };
        assert_eq!(wrote(copy, 2).await, 3);
        assert_eq!(wrote(copy, 3).await, 0, "the node has since led on that timeline");
        assert_eq!(wrote(copy ^ 1, 2).await, 0, "the data directory has a different copy ID");
        assert_eq!(wrote(copy, 2).await, 3);
    }

    /// Returns a node that was a second primary on timeline 3 and then became the cluster's leader
    /// on it, and the path of its history file.
    async fn took_over(text: &str) -> (FakeNode, PathBuf) {
        let node = FakeNode::new("");
        let file = node.dir.path().join("data/pg_wal/00000003.history");
        std::fs::write(&file, text).expect("written");
        let server = node.context.server().expect("the node has a server");
        let copy = server.assign_copy_id().await.expect("a copy ID is assigned");
        server.record_second_primary(3).await.expect("noted");
        node.context.seen.borrow_mut().local_copy.id = copy;
        node.promoted("n1", 2, 0x500_0000);
        (node, file)
    }

    /// Otherwise a hanging disk would block the thread that must report the hang.
    #[actix::test]
    async fn second_primary_history_is_read_only_once() {
        let (node, file) = took_over("2\t0/5000000\tx\n").await;
        assert_eq!(
            second_primary_timeline(&node.context).await,
            0,
            "the node has led on that timeline"
        );
        std::fs::remove_file(file).expect("removed");
        assert_eq!(second_primary_timeline(&node.context).await, 0, "the history is cached");
    }

    /// Otherwise the node could not lead again until its daemon restarts.
    #[actix::test]
    async fn unreadable_history_is_read_again() {
        let (node, file) = took_over("2\t").await;
        assert_eq!(
            second_primary_timeline(&node.context).await,
            3,
            "the node is not known to have led on that timeline"
        );
        std::fs::write(file, "2\t0/5000000\tx\n").expect("written");
        assert_eq!(second_primary_timeline(&node.context).await, 0);
    }

    /// Otherwise the node would be elected on the basis of commits that no other member has (P2).
    #[actix::test]
    async fn unreadable_record_matches_any_timeline() {
        let node = FakeNode::new("");
        let record_file =
            node.context.server().expect("the node has a server").state_dir.join("beside");
        std::os::unix::fs::symlink(&record_file, &record_file).expect("a symlink loop");
        assert_eq!(second_primary_timeline(&node.context).await, ANY_TIMELINE);
        std::fs::remove_file(record_file).expect("the symlink exists");
        assert_eq!(second_primary_timeline(&node.context).await, 0);
    }

    /// The absence of a record was cached earlier.
    #[actix::test]
    async fn new_second_primary_record_updates_cache() {
        let node = FakeNode::new("");
        assert_eq!(second_primary_timeline(&node.context).await, 0);
        node.lease(2);
        lock(&node.context.guarding.deadline).knows_guard = true;
        node.set_sql_facts(SqlFacts { timeline: 3, ..SqlFacts::default() });
        record_writes(&node.context).await;
        assert_eq!(second_primary_timeline(&node.context).await, 3);
    }
}
