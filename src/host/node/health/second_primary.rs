//! A second primary that a person has made here in a pause. What it wrote has to be known, too, when it is a standby
//! again, before the pause is over or after it: it may be on the leader's own timeline, and would follow with rows that
//! no other node has.
use crate::guard::deadline::lock;
use crate::node::NodeContext;
use crate::os::procfs::blocking;
use crate::postgres::datadir::copy_id::Beside;
use surus_pure::cluster::facts::sql::ANY_TIMELINE;
use surus_pure::cluster::state::CopyId;
use surus_pure::postgres::wal::timeline_history::Switch;
use surus_pure::problem::Problem;

/// Remembers a PostgreSQL that accepts writes here without a lease; call it after each poll.
pub async fn note_writes(context: &NodeContext) {
    let Some(timeline) = writes_beside(context) else { return };
    let copy = context.seen.borrow().local_copy.id;
    let noted = async { context.server()?.note_beside(timeline).await };
    match noted.await {
        Ok(()) => keep(context, copy, Some(timeline)),
        Err(problem) => context.warn_once(&format!(
            "this second primary is not noted: reinit it if you make it a standby: {problem}"
        )),
    }
}

/// The timeline that was noted so of the present copy, unless this node has led there; 0: none. The arbiter must not
/// take it for a leader's. [`ANY_TIMELINE`] where that cannot be read: the node may lead again when it can.
pub async fn beside_on(context: &NodeContext) -> u32 {
    read_note(context).await.unwrap_or_else(|problem| {
        context.warn_once(&format!("cannot see whether this was a second primary: {problem}"));
        ANY_TIMELINE
    })
}

async fn read_note(context: &NodeContext) -> Result<u32, Problem> {
    let copy = context.seen.borrow().local_copy.id;
    let known = || context.seen.borrow().server.beside.clone().filter(|(of, _)| *of == copy);
    if known().is_none() {
        let noted = context.server()?.beside_on(copy).await?;
        // A poll beside this one may have noted it just now.
        if known().is_none() {
            keep(context, copy, noted);
        }
    }
    let Some(beside) = known().and_then(|(_, noted)| noted) else { return Ok(0) };
    let timeline = beside.timeline;
    let way = match beside.way {
        Some(way) => way,
        None => read_way(context, (copy, timeline)).await,
    };
    let remembers = context.flows.borrow().led_on() == timeline;
    let has_led = context.view().cluster.has_led(&context.config().name, &way, remembers);
    Ok(if has_led { 0 } else { timeline })
}

/// Keeps what is noted of this copy, and the history of that timeline if it was read already.
fn keep(context: &NodeContext, copy: CopyId, noted: Option<u32>) {
    let seen = &mut context.seen.borrow_mut().server.beside;
    let is_same = |(of, known): &(CopyId, Option<Beside>)| {
        *of == copy && known.as_ref().map(|known| known.timeline) == noted
    };
    if !seen.as_ref().is_some_and(is_same) {
        *seen = Some((copy, noted.map(|timeline| Beside { timeline, way: None })));
    }
}

/// The history of this timeline of the copy. Each poll needs it, and a disk that hangs must not hold up the thread that
/// is to tell of it: it is read once, and by another. One that cannot be read counts as empty until the next poll: a
/// node that is not known to have led there is not taken for a leader.
async fn read_way(context: &NodeContext, (copy, timeline): (CopyId, u32)) -> Vec<Switch> {
    let read = async {
        let server = context.server()?;
        blocking(move || server.own_history(timeline)).await?
    };
    let way = match read.await {
        Ok(way) => way.unwrap_or_default(),
        Err(problem) => {
            context.warn_once(&format!("cannot see whether this node has led: {problem}"));
            return Vec::new();
        }
    };
    if let Some((of, Some(known))) = &mut context.seen.borrow_mut().server.beside
        && (*of, known.timeline) == (copy, timeline)
    {
        known.way = Some(way.clone());
    }
    way
}

fn writes_beside(context: &NodeContext) -> Option<u32> {
    let (view, seen) = (context.view(), context.seen.borrow());
    view.cluster.written_beside(context.id, is_guarded(context), seen.server.sql.as_ref())
}

/// An earlier daemon's guard may not be found yet.
fn is_guarded(context: &NodeContext) -> bool {
    let deadline = lock(&context.guarding.deadline);
    deadline.guard.is_some() || !deadline.knows_guard
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::guard::GuardHandle;
    use crate::node::testing::MadeUp;
    use surus_pure::cluster::facts::sql::SqlFacts;
    use surus_pure::flow::node::Node;
    use surus_pure::machine::Machine;

    /// Spec: PA-46, PA-55.
    #[actix::test]
    async fn a_primary_beside_the_leader_is_remembered() {
        let node = MadeUp::new("");
        let server = node.context.server().expect("it has one");
        let copy = server.name_copy().await.expect("it gets a number");
        let noted = async |holder, is_guarded: bool, in_recovery| {
            node.lease(holder);
            lock(&node.context.guarding.deadline).guard = is_guarded.then(GuardHandle::unread);
            node.answer(SqlFacts { timeline: 3, in_recovery, ..SqlFacts::default() });
            note_writes(&node.context).await;
            server.beside_on(copy).await.expect("it reads")
        };
        assert_eq!(noted(2, false, false).await, None, "its guard may not be found yet");
        lock(&node.context.guarding.deadline).knows_guard = true;
        assert_eq!(noted(1, false, false).await, None, "it leads");
        assert_eq!(noted(2, true, false).await, None, "it has just lost its lease");
        assert_eq!(noted(2, false, true).await, None, "it follows");
        assert_eq!(noted(2, false, false).await, Some(3));
        assert_eq!(noted(2, false, true).await, Some(3), "it is a standby again");
    }

    /// Else its commits would pass for those of a leader that began the same timeline. Promise P2.
    #[actix::test]
    async fn what_a_second_primary_wrote_is_known_until_it_leads() {
        let node = MadeUp::new("");
        let server = node.context.server().expect("it has one");
        let copy = server.name_copy().await.expect("it gets a number");
        server.note_beside(3).await.expect("noted");
        let wrote = async |copy, led_on| {
            node.context.seen.borrow_mut().local_copy.id = copy;
            let known = Node { led_on, ..Node::default() };
            node.context.flows.borrow_mut().note(&Machine::start(known).0);
            beside_on(&node.context).await
        };
        assert_eq!(wrote(copy, 2).await, 3);
        assert_eq!(wrote(copy, 3).await, 0, "it has led there since");
        assert_eq!(wrote(copy ^ 1, 2).await, 0, "another copy lies there");
        assert_eq!(wrote(copy, 2).await, 3);
    }

    /// A node that was a second primary on timeline 3, and took that over for the cluster; the file with its history.
    async fn took_over(text: &str) -> (MadeUp, PathBuf) {
        let node = MadeUp::new("");
        let file = node.dir.path().join("data/pg_wal/00000003.history");
        std::fs::write(&file, text).expect("written");
        let server = node.context.server().expect("it has one");
        let copy = server.name_copy().await.expect("it gets a number");
        server.note_beside(3).await.expect("noted");
        node.context.seen.borrow_mut().local_copy.id = copy;
        node.promoted("n1", 2, 0x500_0000);
        (node, file)
    }

    /// A disk that hangs would have held up the thread that is to tell of it.
    #[actix::test]
    async fn no_poll_reads_the_history_of_a_second_primary_again() {
        let (node, file) = took_over("2\t0/5000000\tx\n").await;
        assert_eq!(beside_on(&node.context).await, 0, "it has led there");
        std::fs::remove_file(file).expect("removed");
        assert_eq!(beside_on(&node.context).await, 0, "that is known");
    }

    /// Else it may not lead again before the next start of its daemon.
    #[actix::test]
    async fn a_history_that_could_not_be_read_is_read_again() {
        let (node, file) = took_over("2\t").await;
        assert_eq!(beside_on(&node.context).await, 3, "it is not known that it has led there");
        std::fs::write(file, "2\t0/5000000\tx\n").expect("written");
        assert_eq!(beside_on(&node.context).await, 0);
    }

    /// It would be chosen for a leader by commits that no other member has. Promise P2.
    #[actix::test]
    async fn a_note_that_cannot_be_read_may_be_of_any_timeline() {
        let node = MadeUp::new("");
        let note = node.context.server().expect("it has one").state_dir.join("beside");
        std::os::unix::fs::symlink(&note, &note).expect("a link that cannot be followed");
        assert_eq!(beside_on(&node.context).await, ANY_TIMELINE);
        std::fs::remove_file(note).expect("it was there");
        assert_eq!(beside_on(&node.context).await, 0);
    }

    /// It was read before.
    #[actix::test]
    async fn a_second_primary_is_known_from_its_note_on() {
        let node = MadeUp::new("");
        assert_eq!(beside_on(&node.context).await, 0);
        node.lease(2);
        lock(&node.context.guarding.deadline).knows_guard = true;
        node.answer(SqlFacts { timeline: 3, ..SqlFacts::default() });
        note_writes(&node.context).await;
        assert_eq!(beside_on(&node.context).await, 3);
    }
}
