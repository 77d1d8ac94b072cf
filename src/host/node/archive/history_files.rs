//! Archives the history files of the timelines below the leader's timeline after a promotion.
use std::rc::Rc;

use crate::node::NodeContext;
use crate::node::state::local::ArchivedHistories;
use crate::os::clock;
use crate::postgres::Server;
use crate::postgres::recovery::timelines::{Passage, name};
use surus_pure::cluster::Millis;
use surus_pure::problem::Problem;

/// Number of failed archiving attempts after which Surus gives up.
const ATTEMPTS: u32 = 3;
/// Interval between archiving attempts.
const PAUSE_MS: Millis = 10_000;

/// Starts archiving the history files below the leader's timeline in the background. Called by
/// housekeeping; returns immediately.
pub fn keep_histories(context: &Rc<NodeContext>) {
    let Ok(server) = context.server() else { return };
    let leads = context.view().lease.held;
    let mut seen = context.seen.borrow_mut();
    let Some(sql) = seen.server.sql.as_ref().filter(|sql| leads && !sql.in_recovery) else {
        return;
    };
    let of = (sql.timeline, sql.postmaster_start_time.clone());
    if seen.upkeep.histories.of != of {
        seen.upkeep.histories =
            ArchivedHistories { of: of.clone(), ..ArchivedHistories::default() };
    }
    let now = clock::now();
    if of.0 < 2 || seen.upkeep.histories.rests || now < seen.upkeep.histories.not_before {
        return;
    }
    seen.upkeep.histories.rests = true;
    let context = context.clone();
    actix::spawn(async move {
        let outcome = complete(&server, of.0).await;
        note(&context, &of, outcome);
    });
}

async fn complete(server: &Server, timeline: u32) -> Result<Passage, Problem> {
    let archiving = server.archiving().await?;
    server.archive_way_to(timeline, &archiving).await
}

fn note(context: &NodeContext, of: &(u32, String), outcome: Result<Passage, Problem>) {
    let mut seen = context.seen.borrow_mut();
    let progress = &mut seen.upkeep.histories;
    if progress.of != *of {
        return;
    }
    match outcome {
        Ok(Passage::Whole) => return,
        Ok(Passage::NotYet) => {}
        Ok(Passage::Lost) => {
            tracing::error!(
                file = name(of.0),
                "the history file of the leader's timeline is missing from pg_wal, so no replica \
                 can be built; restore it from the archive or from pg_wal of another member"
            );
            return;
        }
        Ok(Passage::Lacks(numbers, problem)) => {
            progress.attempts += 1;
            if progress.attempts >= ATTEMPTS {
                tracing::warn!(
                    files = names(&numbers),
                    problem,
                    "could not archive these timeline history files; unless the archive has all \
                     of them, a restore to `latest` stops before these timelines; see \
                     docs/operations.md"
                );
                return;
            }
            progress.not_before = clock::now() + PAUSE_MS;
        }
        Err(problem) => {
            tracing::warn!(%problem, "could not archive the history files of skipped timelines");
            progress.not_before = clock::now() + PAUSE_MS;
        }
    }
    progress.rests = false;
}

/// Returns the names of the files that the operator must copy to the archive.
fn names(timelines: &[u32]) -> String {
    timelines.iter().map(|timeline| name(*timeline)).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::testing::MadeUp;
    use surus_pure::cluster::facts::sql::SqlFacts;

    #[actix::test]
    async fn leader_past_first_timeline_archives_history_files() {
        let node = MadeUp::new("");
        let offers = |timeline: u32, in_recovery: bool, not_before: Millis| {
            let of = (timeline, String::new());
            let known = ArchivedHistories { of, not_before, ..ArchivedHistories::default() };
            node.context.seen.borrow_mut().upkeep.histories = known;
            node.answer(SqlFacts { timeline, in_recovery, ..SqlFacts::default() });
            keep_histories(&node.context);
            node.context.seen.borrow().upkeep.histories.rests
        };
        assert!(!offers(2, false, 0), "the node is not the leader");
        node.lease(1);
        assert!(offers(2, false, 0) && offers(3, false, 0));
        assert!(!offers(1, false, 0) && !offers(2, true, 0));
        assert!(!offers(2, false, clock::now() + 60_000), "the last attempt has just failed");
    }

    /// Otherwise a restore to `latest` stops at the second promotion.
    #[actix::test]
    async fn abandoned_archiving_is_retried_after_next_promotion() {
        let node = MadeUp::new("");
        node.lease(1);
        let (of, attempts) = ((2, String::new()), ATTEMPTS);
        let known = ArchivedHistories { of, attempts, not_before: 0, rests: true };
        node.context.seen.borrow_mut().upkeep.histories = known;
        node.answer(SqlFacts { timeline: 3, ..SqlFacts::default() });
        keep_histories(&node.context);
        let begun = ArchivedHistories { of: (3, String::new()), rests: true, ..Default::default() };
        assert_eq!(node.context.seen.borrow().upkeep.histories, begun);
    }

    /// A file named with the decimal number would belong to a different timeline.
    #[test]
    fn missing_history_files_use_hexadecimal_names() {
        assert_eq!(names(&[17, 16, 9]), "00000011.history 00000010.history 00000009.history");
    }

    #[actix::test]
    async fn archiving_is_abandoned_after_three_failures() {
        let node = MadeUp::new("");
        let of = (2, String::from("its start"));
        let known = ArchivedHistories { of: of.clone(), ..ArchivedHistories::default() };
        node.context.seen.borrow_mut().upkeep.histories = known;
        let after = |outcome: Result<Passage, Problem>| {
            node.context.seen.borrow_mut().upkeep.histories.rests = true;
            note(&node.context, &of, outcome);
            let progress = &mut node.context.seen.borrow_mut().upkeep.histories;
            let soon = clock::now() + 1..=clock::now() + PAUSE_MS;
            (progress.rests, soon.contains(&std::mem::take(&mut progress.not_before)))
        };
        let lacks = || Ok(Passage::Lacks(vec![3], String::new()));
        assert_eq!(after(Ok(Passage::NotYet)), (false, false), "the next attempt is not delayed");
        assert_eq!((after(lacks()), after(lacks())), ((false, true), (false, true)));
        assert!(after(lacks()).0);
        assert_eq!(after(Err("it does not answer".into())), (false, true));
        assert!(after(Ok(Passage::Whole)).0, "nothing is left to do");
        assert!(after(Ok(Passage::Lost)).0, "the loss is logged only once");
        note(&node.context, &(3, String::new()), Err("of another server".into()));
        assert!(node.context.seen.borrow().upkeep.histories.rests);
    }
}
